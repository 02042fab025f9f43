//! `herald status`: asks the speaker on this node and prints its report.

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use clap::Args;

use crate::cli::{Output, control};
use crate::serve::socket::Ask;
use crate::status::{Report, reasons, text};

/// Ask the speaker on this node what it does, and why not.
///
/// Says first what is wrong. Then shows the VIPs with their Services, holders, terms and backends, how each interface carries
/// traffic, and every issue with its reason, what that means and what to do.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  herald status
  herald status --reasons            # what every reason means, and what to do
  herald status --output json | jq '.vips[] | {address, holder}'
  kubectl exec -n herald-system ds/herald -- herald status")]
pub struct StatusArgs {
    /// Directory of the speaker's socket, as given to `herald speaker`.
    #[arg(long, value_name = "DIR", default_value = "/run/herald", env = "HERALD_RUN_DIR")]
    run_dir: PathBuf,
    /// How to print it.
    #[arg(long, short, value_enum, default_value_t)]
    output: Output,
    /// Wait for so long for a speaker that is just starting.
    #[arg(long, value_name = "TIME", default_value = "0s", value_parser = super::duration)]
    wait: Duration,
    /// Instead, explain every reason that status, metrics, Events and logs may name.
    #[arg(long, conflicts_with = "output")]
    reasons: bool,
}

/// Runs the command.
///
/// # Errors
///
/// If no speaker answers at the socket within 5 seconds, or its answer cannot be understood.
pub fn run(args: &StatusArgs) -> anyhow::Result<ExitCode> {
    if args.reasons {
        print!("{}", reasons::list());
        return Ok(ExitCode::SUCCESS);
    }
    control::await_speaker(&args.run_dir, args.wait);
    let report = control::ask(&args.run_dir, &Ask::Status)?;
    match args.output {
        Output::Json => println!("{}", report.trim_end()),
        Output::Table => {
            let report: Report = control::read(&report)?;
            print!("{}", text(&report));
        }
    }
    Ok(ExitCode::SUCCESS)
}
