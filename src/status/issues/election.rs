//! The issues of the election: why this node is silent, and what would silence it (pure).

use herald_leader_election::SessionState;

use super::issue::Issue;
use crate::status::ElectionKind;
use crate::status::reasons::NodeReason;
use crate::status::report::{Election, Report, Timing};

/// Why this node announces nothing, or why no VIP can get another holder.
pub(super) fn this_node(report: &Report) -> Option<Issue> {
    let election = &report.election;
    let what = format!("{} announces no VIP", report.node);
    if let Some(waits) = &election.waits {
        return Some(Issue::new(what, &waits.reason, &waits.message));
    }
    if election.deadline_ms.is_none() {
        let is_silent = election.lease.as_ref().is_some_and(|lease| lease.silent_ms.is_some());
        let reason = match &election.founding {
            Some(_) => NodeReason::NotAMember,
            None if is_silent => NodeReason::ApiServerSilent,
            None if has_no_leader(election) => NodeReason::NoLeader,
            None => NodeReason::NoSession,
        };
        let detail = match reason {
            NodeReason::NoLeader => missing(election),
            _ => unanswered(election, |_| true).unwrap_or_default(),
        };
        let follows =
            election.unknown().map(|it| format!("who holds the VIPs, and who answers, is {it}"));
        return Some(Issue {
            follows: follows.into_iter().collect(),
            ..Issue::new(what, reason, detail)
        });
    }
    let what = "no VIP can get another holder".to_owned();
    has_no_leader(election).then(|| Issue::new(what, NodeReason::NoLeader, missing(election)))
}

/// Whether raft decides, and cannot.
pub fn has_no_leader(election: &Election) -> bool {
    election.backend == ElectionKind::Raft && election.leader.is_none()
}

/// Why there is no leader: which voters do not answer.
pub fn missing(election: &Election) -> String {
    let is_voter = |node: &str| election.members.iter().any(|it| it.voter && it.node == node);
    let voters = election.members.iter().filter(|it| it.voter);
    let voters: Vec<_> = voters.map(|it| it.node.as_str()).collect();
    let wanted = match voters[..] {
        _ if election.takes_over && voters.len() == 2 => {
            "one of two nodes goes on alone only if its gateway answers and nobody answers for the VIPs".to_owned()
        }
        [one] => format!("{one} alone decides"),
        _ => format!("more than half of {} must reach each other", voters.join(", ")),
    };
    match unanswered(election, is_voter) {
        Some(silent) => format!("{silent}, and {wanted}"),
        None => wanted,
    }
}

/// Which of these nodes do not answer by raft, and at which port.
pub fn unanswered(election: &Election, is_meant: impl Fn(&str) -> bool) -> Option<String> {
    let silent = election.unreached.iter().filter(|it| is_meant(&it.node));
    let silent: Vec<_> = silent.map(|it| format!("{} at TCP {}", it.node, it.address)).collect();
    match &silent[..] {
        [] => None,
        [one] => Some(format!("no answer from {one}")),
        _ => Some(format!("no answers from {}", silent.join(" and "))),
    }
}

/// Whether this speaker was started with another timing than the cluster goes by.
pub(super) fn timing(node: &str, timing: &Timing) -> Option<Issue> {
    let Timing { heartbeat_ms, ttl_ms, wanted_heartbeat_ms, wanted_ttl_ms, .. } = timing;
    let is_wanted = (heartbeat_ms, ttl_ms) == (wanted_heartbeat_ms, wanted_ttl_ms);
    let what = format!("{node} does not go by its own --heartbeat and --ttl");
    let detail = format!(
        "{wanted_heartbeat_ms} ms and {wanted_ttl_ms} ms; the cluster goes by {heartbeat_ms} ms and \
         {ttl_ms} ms"
    );
    (!is_wanted).then(|| Issue::new(what, NodeReason::OtherTiming, detail).expected(true))
}

pub(super) fn disk(report: &Report) -> Option<Issue> {
    let what = format!("{} cannot write its state", report.node);
    Some(Issue::new(what, NodeReason::StateNotWritable, report.election.disk_fault.as_ref()?))
}

/// Whose death would silence the VIPs of other nodes.
pub(super) fn needed(election: &Election) -> Option<Issue> {
    let open = election.sessions.iter().filter(|it| it.state == SessionState::Open);
    let open: Vec<_> = open.map(|it| it.node.as_str()).collect();
    let voters = || election.members.iter().filter(|it| it.voter).map(|it| it.node.as_str());
    let living: Vec<_> = voters().filter(|node| open.contains(node)).collect();
    if election.leader.is_none() || open.len() < 2 || living.len() != voters().count() / 2 + 1 {
        return None;
    }
    let who = living.join(" or ");
    let (what, reason) = match election.takes_over && voters().count() == 2 {
        true => (format!("if {who} dies, the other one takes over"), NodeReason::TwoNodes),
        false => (format!("if {who} dies, all VIPs fall silent"), NodeReason::VoterNeeded),
    };
    Some(Issue::new(what, reason, "").expected(true))
}
