//! Everything in a report that is not as somebody may expect, and why (pure).
//!
//! What is alike is said once: the same reason for many VIPs, nodes or endpoints is one issue.

mod election;
mod issue;
mod vips;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use self::election::{disk, needed, this_node, timing};
pub use self::election::{has_no_leader, missing, unanswered};
pub use self::issue::{Issue, some};
pub use self::vips::is_without_backend;
use super::reasons::{Explained, NodeReason, StateReason};
use super::report::{Datapath, Outdated, Problem, Refusal, Report};
use super::{InterfaceReason, Mode, Service};
use crate::allocator::RefusalReason;
use crate::label::Named;
use crate::names::NameReason;
use crate::observed::Subject;
use crate::problem::Level;

/// Why this node announces nothing, or why no VIP can get another holder: what happens, the reason,
/// and what else there is to know.
pub fn node_issue(report: &Report) -> Option<(String, Explained, String)> {
    this_node(report).map(|Issue { what, reason, detail, .. }| (what, reason, detail))
}

/// What else somebody has to know who asks why clients do not reach a Service: how old the state is by which
/// this node goes, and which interfaces are not in the wanted mode. Each with its reason.
pub fn circumstances(report: &Report) -> Vec<String> {
    let interfaces = report.datapath.iter().filter_map(interface);
    let interfaces = interfaces.chain(disk(report)).chain(report.uplinks.iter().filter_map(uplink));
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
    issues.extend(disk(report));
    issues.extend(vips::unserved(report));
    issues.extend(report.services.iter().filter(|it| !is_left(it)).filter_map(service));
    issues.extend(left(&report.services));
    if report.election.unknown_since.is_none() {
        issues.extend(vips::ineligible(report.vips.iter().filter(|vip| vip.holder.is_some())));
        issues.extend(vips::unused(report.vips.iter().filter(|vip| !is_without_backend(vip))));
    }
    issues.extend(names(&report.names));
    issues.extend(needed(&report.election));
    issues.extend(report.election.drained.iter().map(|node| {
        let detail = format!("until `herald undrain {node}`");
        Issue::new(format!("{node} holds no VIPs"), NodeReason::Drained, detail).expected(true)
    }));
    issues.extend(report.election.timing.as_ref().and_then(|it| timing(&report.node, it)));
    issues.extend(report.datapath.iter().filter_map(interface));
    issues.extend(report.uplinks.iter().filter_map(uplink));
    issues.extend(report.datapath.iter().flat_map(|it| tests(&report.node, it)));
    issues.extend(report.problems.iter().map(problem));
    issues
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

fn uplink(uplink: &super::Uplink) -> Option<Issue> {
    let what = format!("replies that leave by {} do not reach clients", uplink.interface);
    Some(Issue::new(what, NodeReason::RepliesNotRestored, uplink.reason.as_ref()?))
}

/// The names that cannot be looked up, by cause.
fn names(names: &[super::Name]) -> Vec<Issue> {
    let mut found = BTreeMap::<_, Vec<_>>::new();
    for name in names {
        let Some(reason) = &name.reason else { continue };
        found
            .entry((reason, &name.detail))
            .or_default()
            .push(format!("{} of {}", name.wanted, name.object));
    }
    let issues = found.into_iter().map(|((reason, detail), names)| {
        let issue = Issue::new(format!("clients cannot look up {}", some(&names)), reason, detail);
        issue.expected(*reason == NameReason::NotYet)
    });
    issues.collect()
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
