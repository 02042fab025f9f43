//! Everything in a report that is not as somebody may expect, and why (pure).
//!
//! What is alike is said once: the same reason for many VIPs, nodes or endpoints is one issue.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use herald_announcer::ConflictState;
use serde::{Serialize, Serializer};

use super::reasons::{Explained, NodeReason, StateReason, VipReason};
use super::report::{Datapath, Election, Outdated, Problem, Refusal, Report, Timing, Vip};
use super::{ElectionKind, InterfaceReason, Mode, Service};
use crate::allocator::RefusalReason;
use crate::desired::{Ineligible, Uncertain, Unused};
use crate::label::Named;
use crate::observed::Subject;
use crate::problem::Level;

/// One thing that is not as somebody may expect.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Issue {
    /// Subject, verb, object.
    pub what: String,
    /// Why.
    #[serde(serialize_with = "label")]
    pub reason: Explained,
    /// What else there is to know.
    pub detail: String,
    /// Whether somebody has configured it so, or it passes by itself.
    pub is_expected: bool,
}

fn label<S: Serializer>(reason: &Explained, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(&reason.label)
}

impl Issue {
    fn new(what: String, reason: impl Into<Explained>, detail: impl Into<String>) -> Self {
        Self { what, reason: reason.into(), detail: detail.into(), is_expected: false }
    }

    fn expected(self, is_expected: bool) -> Self {
        Self { is_expected, ..self }
    }

    fn in_brief(&self) -> String {
        format!("{} ({})", self.what, self.reason.label)
    }
}

/// Why this node announces nothing, or why no VIP can get another holder: what happens, the reason,
/// and what else there is to know.
pub fn node_issue(report: &Report) -> Option<(String, Explained, String)> {
    this_node(report).map(|Issue { what, reason, detail, .. }| (what, reason, detail))
}

/// What else somebody has to know who asks why clients do not reach a Service: how old the state is by which
/// this node goes, and which interfaces are not in the wanted mode. Each with its reason.
pub fn circumstances(report: &Report) -> Vec<String> {
    let interfaces = report.datapath.iter().filter_map(interface);
    age_of_state(report).into_iter().chain(interfaces.map(|it| it.in_brief())).collect()
}

/// How old the state is by which this node goes, if the API server does not answer.
pub fn age_of_state(report: &Report) -> Option<String> {
    report.outdated.as_ref().map(|it| outdated(&report.node, it).in_brief())
}

/// All of a report, the worst first.
pub fn issues(report: &Report) -> Vec<Issue> {
    let mut issues: Vec<_> = this_node(report).into_iter().collect();
    issues.extend(report.outdated.iter().map(|it| outdated(&report.node, it)));
    issues.extend(report.refusal.iter().map(|refusal| refused(&report.node, refusal)));
    issues.extend(report.vips.iter().flat_map(vip));
    issues.extend(report.services.iter().filter(|it| !is_left(it)).filter_map(service));
    issues.extend(left(&report.services));
    issues.extend(ineligible(&report.vips));
    issues.extend(unused(&report.vips));
    issues.extend(report.election.drained.iter().map(|node| {
        let detail = format!("until `herald undrain {node}`");
        Issue::new(format!("{node} holds no VIPs"), NodeReason::Drained, detail).expected(true)
    }));
    issues.extend(report.election.timing.as_ref().and_then(|it| timing(&report.node, it)));
    issues.extend(report.datapath.iter().filter_map(interface));
    issues.extend(report.uplinks.iter().filter_map(|uplink| {
        let what = format!("replies that leave by {} do not reach clients", uplink.interface);
        Some(Issue::new(what, NodeReason::RepliesNotRestored, uplink.reason.as_ref()?))
    }));
    issues.extend(report.datapath.iter().flat_map(|it| tests(&report.node, it)));
    issues.extend(report.problems.iter().map(problem));
    issues
}

/// Why this node announces nothing, or why no VIP can get another holder.
fn this_node(report: &Report) -> Option<Issue> {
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
        let detail = if reason == NodeReason::NoLeader { missing(election) } else { String::new() };
        return Some(Issue::new(what, reason, detail));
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
    let silent = election.unreached.iter().filter(|it| is_voter(&it.node));
    let silent: Vec<_> = silent.map(|it| format!("{} at TCP {}", it.node, it.address)).collect();
    let voters = election.members.iter().filter(|it| it.voter);
    let voters: Vec<_> = voters.map(|it| it.node.as_str()).collect();
    let wanted = match voters[..] {
        [one] => format!("{one} alone decides"),
        _ => format!("more than half of {} must reach each other", voters.join(", ")),
    };
    match silent[..] {
        [] => wanted,
        [_] => format!("no answer from {}, and {wanted}", silent[0]),
        _ => format!("no answers from {}, and {wanted}", silent.join(" and ")),
    }
}

/// Whether this speaker was started with another timing than the cluster goes by.
fn timing(node: &str, timing: &Timing) -> Option<Issue> {
    let Timing { heartbeat_ms, ttl_ms, wanted_heartbeat_ms, wanted_ttl_ms, .. } = timing;
    let is_wanted = (heartbeat_ms, ttl_ms) == (wanted_heartbeat_ms, wanted_ttl_ms);
    let what = format!("{node} does not go by its own --heartbeat and --ttl");
    let detail = format!(
        "{wanted_heartbeat_ms} ms and {wanted_ttl_ms} ms; the cluster goes by {heartbeat_ms} ms and \
         {ttl_ms} ms"
    );
    (!is_wanted).then(|| Issue::new(what, NodeReason::OtherTiming, detail).expected(true))
}

fn vip(vip: &Vip) -> Vec<Issue> {
    let Vip { address, service, .. } = vip;
    let mut issues = Vec::new();
    if vip.holder.is_none() {
        let what = format!("no node answers for {address}");
        issues.push(Issue::new(what, VipReason::NoHolder, format!("for {service}")));
    }
    if let (true, None, Some(holder)) = (vip.in_use, &vip.conflict, &vip.holder) {
        let what = format!("a machine outside the cluster uses {address} too");
        issues.push(Issue::new(what, VipReason::AddressInUse, format!("seen by {holder}")));
    }
    if !vip.unanswered_by.is_empty() && !vip.in_use {
        let holder = vip.holder.as_deref().unwrap_or("its holder");
        let what = format!("{holder} does not answer for {address}");
        let detail = format!("asked by {} on the network", vip.unanswered_by.join(" and "));
        issues.push(Issue::new(what, VipReason::NotAnswered, detail));
    }
    if let Some(conflict) = &vip.conflict {
        let what = format!("{} on {} uses {address} too", conflict.mac, conflict.interface);
        let detail = match conflict.state.known() {
            Some(ConflictState::Blocked) => "this node does not announce it",
            Some(ConflictState::Defended) => "this node announces it and defends it",
            None => conflict.state.label(),
        };
        issues.push(Issue::new(what, VipReason::AddressInUse, detail));
    }
    if is_without_backend(vip) {
        let what = format!("{address} has no endpoint that gets traffic");
        issues.push(Issue::new(what, VipReason::NoBackend, format!("for {service}")));
    }
    for service in &vip.proxied {
        let what = format!("Cilium's proxy takes the traffic of {service} at {address}");
        issues.push(Issue::new(what, VipReason::LeftToProxy, "").expected(true));
    }
    for service in &vip.kept {
        let what = format!("the endpoints of {service} count as ready for {address}");
        issues.push(Issue::new(what, VipReason::AllNotReadyTogether, ""));
    }
    if let Some(uncertain) = &vip.uncertain {
        let issue = match uncertain.known() {
            Some(Uncertain::NotInSubnet) => {
                let what = format!("{address} is in no network of the nodes");
                Issue::new(what, uncertain, "it is announced all the same").expected(true)
            }
            _ => {
                let what = format!("a part of the configuration for {address} cannot be read");
                Issue::new(what, uncertain, "it is announced as before")
            }
        };
        issues.push(issue);
    }
    issues
}

/// Whether no traffic reaches the VIP's Services, be it by kube-proxy or Cilium's proxy.
pub fn is_without_backend(vip: &Vip) -> bool {
    let by_stack = |reason: Unused| reason.may_be_reached_by_the_stack();
    vip.proxied.is_empty()
        && !vip.backends.iter().any(|backend| {
            backend.used || backend.reason.as_ref().and_then(|it| it.known()).is_some_and(by_stack)
        })
}

fn service(service: &Service) -> Option<Issue> {
    let Service { name, addresses, reason, message } = service;
    let is_unserved =
        reason.as_ref().and_then(Named::known).is_some_and(RefusalReason::is_about_service);
    let what = match addresses.is_empty() {
        _ if is_unserved => format!("{name} is not served"),
        true => format!("{name} has no address"),
        false => format!("{name} does not have the addresses it wants"),
    };
    Some(Issue::new(what, reason.as_ref()?, message.as_deref().unwrap_or_default()))
}

/// Whether somebody else has given the Service an address, and nobody has to do anything.
pub fn is_served_by_other(service: &Service) -> bool {
    is_left(service) && !service.addresses.is_empty()
}

fn is_left(service: &Service) -> bool {
    service.reason.as_ref().and_then(Named::known).is_some_and(RefusalReason::is_left)
}

/// The Services that Herald leaves to somebody else, by reason.
fn left(services: &[Service]) -> Vec<Issue> {
    let mut found = BTreeMap::<_, Vec<&Service>>::new();
    for service in services.iter().filter(|it| is_left(it)) {
        found.entry(&service.reason).or_default().push(service);
    }
    let issue = |(reason, services): (&Option<Named<RefusalReason>>, Vec<&Service>)| {
        let names: Vec<_> = services.iter().map(|it| &it.name).collect();
        let (verb, detail) = match services[..] {
            [one] => ("is", one.message.as_deref().unwrap_or_default()),
            _ => ("are", ""),
        };
        let what = format!("{} {verb} left to somebody else", some(&names));
        let is_expected = services.iter().all(|it| is_served_by_other(it));
        Some(Issue::new(what, reason.as_ref()?, detail).expected(is_expected))
    };
    found.into_iter().filter_map(issue).collect()
}

/// The nodes that cannot hold VIPs, by reason. That somebody wants it so is no comfort where a VIP
/// has no holder.
fn ineligible(vips: &[Vip]) -> Vec<Issue> {
    let mut found = BTreeMap::<_, Vec<IpAddr>>::new();
    for vip in vips {
        for it in &vip.ineligible {
            let is_meant = it.reason.known().is_some_and(Ineligible::is_expected);
            let key = (vip.holder.is_some() && is_meant, &it.node, &it.reason);
            found.entry(key).or_default().push(vip.address);
        }
    }
    let issue = |((is_expected, node, reason), vips): ((_, &String, &Named<_>), Vec<IpAddr>)| {
        let what = format!("{node} cannot hold {}", some(&vips));
        Issue::new(what, reason, "").expected(is_expected)
    };
    found.into_iter().map(issue).collect()
}

/// The endpoints that get no traffic, by Service and reason.
fn unused(vips: &[Vip]) -> Vec<Issue> {
    let mut found = BTreeMap::<_, BTreeSet<_>>::new();
    for vip in vips {
        for backend in vip.backends.iter().filter(|backend| !backend.used) {
            let Some(reason) = &backend.reason else { continue };
            let endpoint = (SocketAddr::new(backend.address, backend.port), &backend.node);
            found.entry((&vip.service, reason)).or_default().insert(endpoint);
        }
    }
    let issue = |((service, reason), endpoints): ((&String, &Named<Unused>), BTreeSet<_>)| {
        let endpoints =
            endpoints.into_iter().map(|(address, node): (SocketAddr, &Option<String>)| {
                node.as_ref().map_or(address.to_string(), |node| format!("{address} on {node}"))
            });
        let endpoints: Vec<_> = endpoints.collect();
        let what = format!("no traffic of {service} goes to {}", some(&endpoints));
        Issue::new(what, reason, "").expected(reason.known().is_some_and(Unused::is_expected))
    };
    found.into_iter().map(issue).collect()
}

fn outdated(node: &str, outdated: &Outdated) -> Issue {
    let Outdated { reason, age_ms, cause } = outdated;
    let age = humantime::format_duration(Duration::from_secs(age_ms / 1000));
    let what = match reason.known() {
        Some(StateReason::Saved) => format!("{node} knows the cluster as it was saved {age} ago"),
        _ => format!("{node} knows the cluster as it was {age} ago"),
    };
    Issue::new(what, reason, cause)
}

fn refused(node: &str, refusal: &Refusal) -> Issue {
    let what = format!("{node} carries traffic by an older configuration");
    Issue::new(what, &refusal.reason, &refusal.message)
}

fn interface(datapath: &Datapath) -> Option<Issue> {
    let Datapath { interface, mode, cause, .. } = datapath;
    let what = match mode.known() {
        Some(Mode::Tc) => format!("{interface} runs the programs at tc"),
        Some(Mode::Native) => format!("{interface} still runs XDP in the driver"),
        _ => format!("{interface} runs no programs"),
    };
    let cause = cause.as_ref()?;
    let is_expected = cause.known().is_some_and(InterfaceReason::is_expected);
    Some(Issue::new(what, cause, "").expected(is_expected))
}

/// The test packets that do not come through an interface, by what is wrong.
fn tests(node: &str, datapath: &Datapath) -> Vec<Issue> {
    let mut found = BTreeMap::<_, BTreeSet<&str>>::new();
    for test in &datapath.tests {
        let Some(fault) = &test.fault else { continue };
        found.entry(fault).or_default().insert(&test.by);
    }
    let issue = |(fault, by): (&Named<_>, BTreeSet<&str>)| {
        let what = format!("test packets through {node} at {} get lost", datapath.interface);
        let by: Vec<_> = by.into_iter().collect();
        Issue::new(what, fault, format!("sent by {}", by.join(" and ")))
    };
    found.into_iter().map(issue).collect()
}

fn problem(problem: &Problem) -> Issue {
    let object = problem.object.as_ref();
    let object = object.map_or("the configuration".to_owned(), Subject::to_string);
    let what = match problem.level.known() {
        Some(Level::Error) => format!("{object} has an error"),
        Some(Level::Notice) => format!("{object} has a notice"),
        Some(Level::Warning) | None => format!("{object} has a warning"),
    };
    let detail = match &problem.location {
        None => problem.message.clone(),
        Some(location) => format!("{location}: {}", problem.message),
    };
    Issue::new(what, &problem.reason, detail).expected(problem.level == Level::Notice)
}

/// The first few of many.
pub fn some(all: &[impl ToString]) -> String {
    let first = all.iter().take(FEW).map(ToString::to_string).collect::<Vec<_>>().join(", ");
    match all.len().saturating_sub(FEW) {
        0 => first,
        more => format!("{first} and {more} more"),
    }
}

const FEW: usize = 4;
