//! `herald recover`: have the speaker on this node go on without voters that are lost for good.

use std::io::Write;
use std::process::ExitCode;

use clap::Args;

use super::confirm::confirmed;
use super::control;
use super::steer::{Waiting, accepted};
use crate::serve::socket::Ask;
use crate::status::{ElectionKind, Report};

/// Go on without nodes that are lost for good, where the speakers elect by raft.
///
/// If more than half of the voters are gone, no address can get another holder. This node then begins
/// anew with what it knows, and the speakers that are left join it. No file has to be deleted.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  herald recover
  kubectl exec -it -n herald-system herald-x7k2p -- herald recover

Run it on one node only, and only if the missing nodes never come back. If they are switched off, start
them instead. If most of them came back with their disks, two nodes would answer for one address: empty
the speaker's --state-dir on them before (/var/lib/herald in a cluster).")]
pub struct RecoverArgs {
    /// Do not ask whether to go on.
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    waiting: Waiting,
}

/// Runs `herald recover`.
///
/// # Errors
///
/// If the speakers have a leader, or this one does not become it in time.
pub fn run(args: &RecoverArgs, out: &mut impl Write) -> anyhow::Result<ExitCode> {
    let report = control::report(&args.waiting.run_dir)?;
    let recover = || accepted(&args.waiting.run_dir, &Ask::Recover);
    if !may_recover(&report) {
        // The speaker knows why not.
        recover()?;
    }
    writeln!(out, "{}", consequences(&report))?;
    if !args.yes && !confirmed(out)? {
        writeln!(out, "Nothing was changed.")?;
        return Ok(ExitCode::FAILURE);
    }
    args.waiting.until("this node to lead", |report| {
        let leads = report.election.leader.as_ref() == Some(&report.node);
        if !leads && may_recover(report) {
            recover()?;
        }
        Ok(leads.then_some(()))
    })?;
    writeln!(out, "{} goes on alone. The other speakers that run join it now.", report.node)?;
    Ok(ExitCode::SUCCESS)
}

fn may_recover(report: &Report) -> bool {
    report.election.backend == ElectionKind::Raft && report.election.leader.is_none()
}

fn consequences(report: &Report) -> String {
    let voters = report.election.members.iter().filter(|it| it.voter && it.node != report.node);
    let mut lost: Vec<&str> = voters.map(|it| &it.node[..]).collect();
    if let Some(founding) = &report.election.founding {
        lost.extend(founding.waiting_for.iter().map(String::as_str));
    }
    format!(
        "{} goes on without {}. If any of them only cannot be reached, two nodes may answer for one address.",
        report.node,
        if lost.is_empty() { "the nodes that are lost".to_owned() } else { lost.join(", ") },
    )
}
