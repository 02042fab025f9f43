//! `herald flows`: asks the speaker on this node for its flow samples and prints them.

use std::io::Write;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use clap::Args;

use crate::cli::{Output, control};
use crate::serve::socket::Ask;
use crate::status::{self, Flow, Recent};

/// Show which clients reach which Services through this node, and what becomes of their packets.
///
/// The speaker's programs sample one packet of many (`herald speaker --flow-samples`); this shows
/// the last 256 samples of this node, and what all of them add up to by VIP, port, verdict and the
/// node whose pod got the packets. A row's PACKETS are an estimate: how many packets its samples
/// stand for. Exact counts by verdict are in `herald status --output json`, under counters.
///
/// A verdict is the named reason of the programs: forwarded (sent to the pod's node), delivered (to
/// a pod here), delivered_from_peer (the same, sent here by a holder), rejected_no_backend,
/// drop_source_not_allowed and the like.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  herald flows
  herald flows --follow                          # a line a sample, until Ctrl-C
  herald flows --follow --output json | jq -c 'select(.service == \"default/web\")'
  kubectl exec -n herald-system ds/herald -- herald flows

Replies are not sampled: they leave from the pod's node straight to the client.")]
pub struct FlowsArgs {
    /// Directory of the speaker's socket, as given to `herald speaker`.
    #[arg(long, value_name = "DIR", default_value = "/run/herald", env = "HERALD_RUN_DIR")]
    run_dir: PathBuf,
    /// Go on with new samples, each on a line of its own.
    #[arg(long, short)]
    follow: bool,
    /// How to print it.
    #[arg(long, short, value_enum, default_value_t)]
    output: Output,
}

/// How often new samples are asked for.
const PAUSE: Duration = Duration::from_millis(500);

/// Runs the command.
///
/// # Errors
///
/// If no speaker answers at the socket within 5 seconds, or nobody reads what is printed.
pub fn run(args: &FlowsArgs, out: &mut impl Write) -> anyhow::Result<ExitCode> {
    let ask = |after| control::ask(&args.run_dir, &Ask::Flows { after });
    if !args.follow {
        let answer = ask(0)?;
        match args.output {
            Output::Json => writeln!(out, "{}", answer.trim_end())?,
            Output::Table => write!(out, "{}", status::table(&control::read(&answer)?))?,
        }
        return Ok(ExitCode::SUCCESS);
    }
    let mut after = 0;
    loop {
        let answer: Recent = control::read(&ask(after)?)?;
        after = print(&answer.recent, args.output, after, out)?;
        pause();
    }
}

/// Prints samples, a line each; returns the number of the last one.
fn print(flows: &[Flow], output: Output, after: u64, out: &mut impl Write) -> std::io::Result<u64> {
    let mut last = after;
    for flow in flows {
        match output {
            Output::Json => writeln!(out, "{}", serde_json::to_string(flow)?)?,
            Output::Table => writeln!(out, "{}", status::line(flow))?,
        }
        last = flow.number;
    }
    out.flush()?;
    Ok(last)
}

#[expect(clippy::disallowed_methods, reason = "edge: a command that waits for news")]
fn pause() {
    std::thread::sleep(PAUSE);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::status::fixture::recent;

    #[test]
    fn a_line_a_sample_and_none_twice() {
        let flow = |number| Flow { number, ..recent().recent.remove(0) };
        let printed = |flows: &[Flow], output, after| {
            let mut out = Vec::new();
            let last = print(flows, output, after, &mut out).unwrap();
            (String::from_utf8(out).unwrap(), last)
        };
        let line = status::line(&flow(0)) + "\n";
        let two = [flow(8), flow(9)];
        assert_eq!(printed(&two, Output::Table, 7), (line.repeat(2), 9));
        assert_eq!(printed(&two, Output::Json, 7).0.lines().count(), 2);
        assert_eq!(printed(&[], Output::Table, 9), (String::new(), 9));
        // The speaker began anew, and with it its numbers.
        assert_eq!(printed(&[flow(1)], Output::Table, 9).1, 1);
    }
}
