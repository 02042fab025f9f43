//! `herald move`, `herald drain`, `herald undrain`, `herald retry-native`: ask the speaker on this node,
//! then follow what happens in its reports until it is done.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::bail;
use clap::Args;
use herald_leader_election::{MoveReason, SessionState};

use crate::cli::control;
use crate::label::Named;
use crate::reason::Reason;
use crate::serve::socket::{Answer, Ask};
use crate::status::{Datapath, Election, InterfaceReason, Report, RetryReason, Vip};

/// Hand a VIP over to another node, without losing a packet.
///
/// The holder stops announcing the VIP, then the node takes the claim and announces it. The old
/// holder still forwards what reaches it. Returns once the node holds the VIP.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  herald move 192.168.1.240 n2
  kubectl exec -n herald-system ds/herald -- herald move 192.168.1.240 n2

Nothing moves it back; the node keeps it until it leaves or somebody moves it again.
Exit code 1, with the reason, if the node may not hold it or does not take it in time.")]
pub struct MoveArgs {
    /// The VIP.
    vip: IpAddr,
    /// The node that is to hold it.
    node: String,
    #[command(flatten)]
    waiting: Waiting,
}

/// Have a node hand over all its VIPs, and give it none until `herald undrain`.
///
/// For work on a node: its speaker runs on, its pods are served on, and nothing is lost. It
/// stays drained when its speaker or the whole node restarts.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  herald drain            # this node
  herald drain n2 && ssh n2 reboot

Exit code 1 if a VIP is left there: no other node may hold it, or none took it in time.")]
pub struct DrainArgs {
    /// The node; without it, this one.
    node: Option<String>,
    #[command(flatten)]
    waiting: Waiting,
}

/// Let a drained node hold VIPs again. It takes nothing back by itself.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  herald undrain          # this node
  herald undrain n2")]
pub struct UndrainArgs {
    /// The node; without it, this one.
    node: Option<String>,
    #[command(flatten)]
    waiting: Waiting,
}

/// Try the mode again that this node has given up: XDP in the driver with --datapath prefer-native, else tc.
///
/// For an interface in a slower mode, for example after a new firmware of the network card. The card may
/// lose its link for a moment, so one node does it at a time: it hands its VIPs over before. Other nodes
/// test the result.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  herald retry-native          # all interfaces that are in a slower mode
  herald retry-native eth0

Exit code 1, with the reason, if an interface does not carry traffic in that mode then.")]
pub struct RetryNativeArgs {
    /// The interface; without it, all of this node that are in a slower mode.
    interface: Option<String>,
    #[command(flatten)]
    waiting: Waiting,
}

/// Where the speaker is asked, and how long it may take.
#[derive(Debug, Args)]
pub(super) struct Waiting {
    /// How long to wait until it is done.
    #[arg(long, value_name = "TIME", default_value = "30s", value_parser = super::duration)]
    timeout: Duration,
    /// Directory of the speaker's socket, as given to `herald speaker`.
    #[arg(long, value_name = "DIR", default_value = "/run/herald", env = "HERALD_RUN_DIR")]
    pub(super) run_dir: PathBuf,
}

/// How often the report is looked at.
const PACE: Duration = Duration::from_millis(20);
/// A move is asked for again when so many reports in a row do not show it: after a second.
const REPORTS_BEFORE_ASKING_AGAIN: u32 = 50;

/// Runs `herald move`.
///
/// # Errors
///
/// If the speaker refuses, or it is not done in time.
pub fn move_vip(args: &MoveArgs) -> anyhow::Result<ExitCode> {
    let MoveArgs { vip, node, waiting } = args;
    let holder = |report: &Report| holders(report).remove(vip);
    let before = holder(&control::report(&waiting.run_dir)?);
    let ask = || accepted(&waiting.run_dir, &Ask::Move { vip: *vip, node: node.clone() });
    ask()?;
    let (mut reports, mut refusal) = (0, None);
    let moved = waiting.until(&format!("{node} to take {vip}"), |report| {
        let now = holder(report);
        if now.as_ref() == Some(node) {
            return Ok(Some(()));
        }
        // The election forgets a move if the node was not ready at that moment.
        reports += 1;
        if now.is_some() && reports >= REPORTS_BEFORE_ASKING_AGAIN {
            (reports, refusal) = (0, ask().err());
        }
        Ok(None)
    });
    moved.map_err(|error| refusal.unwrap_or(error))?;
    println!("{vip} moved from {} to {node}", before.as_deref().unwrap_or("nobody"));
    Ok(ExitCode::SUCCESS)
}

/// Runs `herald drain`.
///
/// # Errors
///
/// If the speaker refuses, or a VIP is left on the node.
pub fn drain(args: &DrainArgs) -> anyhow::Result<ExitCode> {
    let waiting = &args.waiting;
    let mut before = holders(&control::report(&waiting.run_dir)?);
    let node = accepted(&waiting.run_dir, &Ask::Drain { node: args.node.clone() })?;
    before.retain(|_, holder| *holder == node);
    println!("{node} is drained; {} VIPs to hand over", before.len());
    waiting.until(&format!("{node} to be empty"), |report| {
        let now = holders(report);
        before.retain(|vip, _| match now.get(vip) {
            Some(holder) if *holder == node => true,
            Some(holder) => {
                println!("{vip} is held by {holder}");
                false
            }
            // Deleted meanwhile, or just between two holders.
            None => report_has(report, *vip),
        });
        let is_left =
            |vip: &IpAddr| now.get(vip) == Some(&node) && !others_may(report, *vip, &node);
        if !before.is_empty() && before.keys().all(is_left) {
            let left: Vec<String> = before.keys().map(ToString::to_string).collect();
            bail!("{node} keeps {}: no other node may hold that", left.join(", "));
        }
        let is_known = report.election.drained.contains(&node);
        Ok((before.is_empty() && is_known).then_some(()))
    })?;
    println!("{node} holds nothing");
    Ok(ExitCode::SUCCESS)
}

/// Runs `herald undrain`.
///
/// # Errors
///
/// If the speaker refuses, or it is not done in time.
pub fn undrain(args: &UndrainArgs) -> anyhow::Result<ExitCode> {
    let waiting = &args.waiting;
    let node = accepted(&waiting.run_dir, &Ask::Undrain { node: args.node.clone() })?;
    waiting.until(&format!("{node} to count as usable"), |report| {
        Ok((!report.election.drained.contains(&node)).then_some(()))
    })?;
    println!("{node} may hold VIPs again; it takes none back by itself");
    Ok(ExitCode::SUCCESS)
}

/// Runs `herald retry-native`.
///
/// # Errors
///
/// If the speaker refuses, or it is not done in time.
pub fn retry_native(args: &RetryNativeArgs) -> anyhow::Result<ExitCode> {
    let RetryNativeArgs { interface, waiting } = args;
    let is_slower = |row: &&Datapath| row.cause.is_some();
    let before: Vec<String> = match interface {
        Some(interface) => vec![interface.clone()],
        None => {
            let report = control::report(&waiting.run_dir)?;
            report.datapath.iter().filter(is_slower).map(|row| row.interface.clone()).collect()
        }
    };
    let node = accepted(&waiting.run_dir, &Ask::RetryNative { interface: interface.clone() })?;
    println!("{node} tries again when it is its turn");
    let mut tried = Vec::new();
    waiting.until("its turn and the tests of other nodes", |report| {
        let rows = report.datapath.iter().filter(|row| before.contains(&row.interface));
        tried = rows.cloned().collect();
        Ok(tried.iter().all(is_tried).then_some(()))
    })?;
    let is_lost = |row: &Datapath| row.tests.iter().any(|test| test.fault.is_some());
    for row in &tried {
        let reason = row.reason.as_ref().map(|reason| format!(" ({reason})")).unwrap_or_default();
        let lost = if is_lost(row) { "; test packets get lost, see `herald status`" } else { "" };
        println!("{}: {}{reason}{lost}", row.interface, row.mode);
    }
    let is_good = tried.iter().all(|row| !is_slower(&row) && !is_lost(row));
    Ok(if is_good { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Whether an interface has had its turn, and the nodes that test it have a result.
fn is_tried(row: &Datapath) -> bool {
    let waits = row.cause.as_ref().is_some_and(|cause| *cause == InterfaceReason::WaitsForTurn);
    !waits && row.tests.iter().all(|test| test.is_done)
}

/// Asks, and returns the node it is about.
pub(super) fn accepted(run_dir: &Path, ask: &Ask) -> anyhow::Result<String> {
    match control::read(&control::ask(run_dir, ask)?)? {
        Answer::Accepted { node } => Ok(node),
        Answer::Refused { reason, message } => {
            let of_move = Named::<MoveReason>::of(&reason).known().and_then(Reason::remedy);
            let of_retry = || Named::<RetryReason>::of(&reason).known().and_then(Reason::remedy);
            let remedy = of_move.or_else(of_retry);
            let remedy = remedy.map(|remedy| format!("\n  -> {remedy}")).unwrap_or_default();
            bail!("{message} ({reason}){remedy}")
        }
    }
}

impl Waiting {
    #[expect(clippy::disallowed_methods, reason = "edge: a command that a person waits for")]
    pub(super) fn until(
        &self,
        what: &str,
        mut done: impl FnMut(&Report) -> anyhow::Result<Option<()>>,
    ) -> anyhow::Result<()> {
        let start = Instant::now();
        loop {
            if done(&control::report(&self.run_dir)?)?.is_some() {
                return Ok(());
            }
            if start.elapsed() > self.timeout {
                let waited = humantime::format_duration(self.timeout);
                bail!("waited {waited} for {what}; see `herald status`");
            }
            thread::sleep(PACE);
        }
    }
}

fn holders(report: &Report) -> BTreeMap<IpAddr, String> {
    let holder = |vip: &Vip| Some((vip.address, vip.holder.clone()?));
    report.vips.iter().filter_map(holder).collect()
}

fn report_has(report: &Report, vip: IpAddr) -> bool {
    report.vips.iter().any(|found| found.address == vip)
}

/// Whether any node but this one could hold the VIP.
fn others_may(report: &Report, vip: IpAddr, node: &str) -> bool {
    let Some(found) = report.vips.iter().find(|found| found.address == vip) else {
        return false;
    };
    let Election { sessions, drained, .. } = &report.election;
    let may_not = |name: &String| {
        drained.contains(name) || found.ineligible.iter().any(|it| it.node == *name)
    };
    let mut open = sessions.iter().filter(|it| it.state == SessionState::Open);
    open.any(|session| session.node != node && !may_not(&session.node))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::desired;
    use crate::status::fixture::{healthy, vip};
    use crate::status::{Ineligible, Session};

    fn report() -> Report {
        let healthy = healthy();
        let session = |node: &str, state: SessionState| Session {
            node: node.into(),
            state: state.into(),
            epoch: 1,
            draining: false,
        };
        let vip = |address, holder, ineligible: &[&str]| Vip {
            ineligible: ineligible
                .iter()
                .map(|node| Ineligible {
                    node: (*node).into(),
                    reason: desired::Ineligible::NotInSubnet.into(),
                })
                .collect(),
            ..vip(address, "default/echo", holder)
        };
        Report {
            election: Election {
                drained: vec!["n1".into()],
                sessions: vec![
                    session("n1", SessionState::Open),
                    session("n2", SessionState::Open),
                    session("n3", SessionState::Revoked),
                    session("n4", SessionState::Open),
                ],
                ..healthy.election
            },
            vips: vec![
                vip("192.0.2.1", Some("n1"), &["n2", "n4"]),
                vip("192.0.2.2", Some("n1"), &["n4"]),
                vip("192.0.2.3", None, &[]),
            ],
            ..healthy
        }
    }

    #[test]
    fn knows_when_nobody_else_may_hold_a_vip() {
        let may = |last| others_may(&report(), IpAddr::from([192, 0, 2, last]), "n1");
        assert_eq!([1, 2, 3, 4].map(may), [false, true, true, false]);
        let from_elsewhere = |last| others_may(&report(), IpAddr::from([192, 0, 2, last]), "n2");
        assert!(!from_elsewhere(2), "n1 is drained, n3 has no session");
    }

    #[test]
    fn reads_who_holds_what() {
        let held = holders(&report());
        let shown: Vec<String> = held.iter().map(|(vip, node)| format!("{vip} {node}")).collect();
        assert_eq!(shown, ["192.0.2.1 n1", "192.0.2.2 n1"]);
        assert!(report_has(&report(), IpAddr::from([192, 0, 2, 3])));
    }
}
