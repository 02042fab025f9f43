//! The lines about this node: for how long it may announce, who decides, how its interfaces carry
//! traffic (pure).

use std::collections::{BTreeMap, BTreeSet};

use herald_leader_election::SessionState;

use crate::status::grid::or_dash;
use crate::status::report::{
    Datapath, EgressProgram, Election, Fence, Lease, PathTest, Report, Timing, Uplink,
};
use crate::status::{Mode, flows, peer_reasons};

pub(super) fn lines(report: &Report) -> Vec<String> {
    let mut lines = vec![heading(&report.node, &report.election)];
    lines.extend(voters(&report.election));
    lines.extend(report.election.timing.as_ref().map(timing));
    lines.extend(refused(&report.counters));
    lines.extend(report.datapath.iter().map(interface));
    lines.extend(uplinks(&report.uplinks));
    lines.push(flows::heading(&report.flows));
    lines
}

fn heading(node: &str, election: &Election) -> String {
    let deadline = match election.deadline_ms {
        Some(ms) => format!("may announce VIPs for {ms} ms more"),
        None => "may not announce VIPs now".to_owned(),
    };
    let decides = match &election.lease {
        None => {
            let leader = or_dash(election.leader.as_ref());
            format!("{} leader {leader}, term {}", election.backend, election.term)
        }
        Some(Lease { namespace, renewed_ms: Some(ms), .. }) => {
            format!("lease in {namespace}, renewed {ms} ms ago")
        }
        Some(Lease { namespace, .. }) => format!("lease in {namespace}, never renewed"),
    };
    let sessions = &election.sessions;
    let open = sessions.iter().filter(|session| session.state == SessionState::Open).count();
    format!("node {node} {deadline}; {decides}, {open} of {} sessions open", sessions.len())
}

fn voters(election: &Election) -> Option<String> {
    let of = |voter: bool| {
        let members = election.members.iter().filter(|member| member.voter == voter);
        members.map(|member| member.node.as_str()).collect::<Vec<_>>().join(", ")
    };
    let (voters, learners) = (of(true), of(false));
    let learners = match learners.is_empty() {
        true => learners,
        false => format!("; without a vote: {learners}"),
    };
    (!voters.is_empty()).then(|| format!("voters: {voters}{learners}"))
}

fn timing(timing: &Timing) -> String {
    let Timing { heartbeat_ms, ttl_ms, is_changing, .. } = timing;
    let changes = if *is_changing { ", not yet known to all members" } else { "" };
    let [heartbeat, ttl] = [*heartbeat_ms, *ttl_ms].map(std::time::Duration::from_millis);
    let is_widened = herald_leader_election::Timing::WIDENED
        .iter()
        .any(|it| (it.heartbeat, it.ttl) == (heartbeat, ttl));
    let why = if is_widened { "; widened, because nodes that lived were late" } else { "" };
    format!("timing: a heartbeat each {heartbeat_ms} ms, ttl {ttl_ms} ms{changes}{why}")
}

/// How an interface carries traffic, why not in a better way, and what the fence dropped there.
fn interface(datapath: &Datapath) -> String {
    let Datapath { interface, mode, reason, fence, no_fence, egress_others, unpinned, .. } =
        datapath;
    let tests = match datapath.own_pods {
        true => "; nothing goes to pods on other nodes".to_owned(),
        false => tests(datapath),
    };
    let reason = reason.as_ref().map(|reason| format!(" ({reason})")).unwrap_or_default();
    let fence = match (no_fence, fence) {
        (Some(why), _) => format!("; no fence: {why}"),
        (None, None | Some(Fence { arp: 0, advertisements: 0, solicitations: 0 })) => String::new(),
        (None, Some(Fence { arp, advertisements, solicitations })) => format!(
            "; the fence dropped {arp} ARP, {advertisements} NA and {solicitations} NS frames"
        ),
    };
    let others: String = egress_others.iter().map(other).collect();
    let unpinned = unpinned.as_ref().map(|unpinned| format!("; {unpinned}")).unwrap_or_default();
    format!("datapath on {interface}: {mode}{reason}{tests}{fence}{others}{unpinned}")
}

/// Which nodes tested an interface with XDP, and whether their packets came through.
fn tests(datapath: &Datapath) -> String {
    if datapath.mode == Mode::Off {
        return String::new();
    }
    let of = |is_meant: fn(&PathTest) -> bool| {
        let by = datapath.tests.iter().filter(|test| is_meant(test)).map(|test| test.by.as_str());
        by.collect::<BTreeSet<_>>().into_iter().collect::<Vec<_>>().join(", ")
    };
    let (lost, waiting) = (of(|test| test.fault.is_some()), of(|test| !test.is_done));
    match (datapath.tests.is_empty(), lost.is_empty(), waiting.is_empty()) {
        (true, ..) => "; no other node can test it".to_owned(),
        (_, false, _) => format!("; test packets of {lost} get lost"),
        (_, _, false) => format!("; not yet tested by {waiting}"),
        _ => format!("; tested by {}", of(|_| true)),
    }
}

/// By which other interfaces replies may leave; none if there are none.
fn uplinks(uplinks: &[Uplink]) -> Option<String> {
    let names = uplinks.iter().filter(|it| it.reason.is_none()).map(|it| &it.interface[..]);
    let names = names.collect::<Vec<_>>().join(", ");
    (!names.is_empty()).then(|| format!("replies may also leave by: {names}"))
}

/// Which other program sees the packets that leave.
fn other(program: &EgressProgram) -> String {
    let EgressProgram { id, name, runs } = program;
    let name = name.as_ref().map(|name| format!("{name}, ")).unwrap_or_default();
    format!("; {name}program id {id} at its egress runs {runs} Herald's")
}

/// What was refused from peers, by reason; none if nothing was.
fn refused(counters: &BTreeMap<String, u64>) -> Option<String> {
    let refused =
        peer_reasons::refused(counters).map(|(reason, count)| format!("{count} {reason}"));
    let refused = refused.collect::<Vec<_>>();
    (!refused.is_empty()).then(|| format!("refused so far from peers: {}", refused.join(", ")))
}
