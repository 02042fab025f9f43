//! The issues of VIPs (pure): each cause once, with what follows from it.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};

use herald_announcer::ConflictState;

use super::issue::{Issue, some};
use crate::desired::{Ineligible, Uncertain, Unused};
use crate::label::Named;
use crate::status::reasons::{Explained, VipReason};
use crate::status::report::{Report, Vip};

/// What keeps clients away, the worst first.
pub(super) fn unserved(report: &Report) -> Vec<Issue> {
    let mut issues = without_backend(report);
    if report.election.unknown_since.is_none() {
        issues.extend(without_holder(&report.vips));
    }
    issues.extend(report.vips.iter().flat_map(vip));
    issues
}

/// One for each Service, whatever addresses it has.
fn without_backend(report: &Report) -> Vec<Issue> {
    let mut found = BTreeMap::<_, Vec<&Vip>>::new();
    let is_known = |vip: &&Vip| report.election.unknown_since.is_none() || vip.backends.is_empty();
    for vip in report.vips.iter().filter(|vip| is_without_backend(vip)).filter(is_known) {
        found.entry(&vip.service).or_default().push(vip);
    }
    let issue = |(service, vips): (&String, Vec<&Vip>)| {
        let what = format!("{service} has no endpoint that gets traffic");
        let why: Vec<_> = unused(vips.iter().copied()).iter().map(Issue::in_brief).collect();
        let follows = vips.iter().map(|vip| match vip.holder {
            Some(_) => format!("clients of {} are refused", vip.address),
            None => format!("no node answers for {}", vip.address),
        });
        Issue {
            follows: follows.collect(),
            ..Issue::new(what, VipReason::NoBackend, why.join("; "))
        }
    };
    found.into_iter().map(issue).collect()
}

/// One for each reason for which nodes cannot hold them.
fn without_holder(vips: &[Vip]) -> Vec<Issue> {
    let lone = || vips.iter().filter(|vip| vip.holder.is_none());
    let mut issues = ineligible(lone());
    for vip in lone().filter(|vip| vip.ineligible.is_empty() && !is_without_backend(vip)) {
        let what = format!("no node answers for {}", vip.address);
        issues.push(Issue::new(what, VipReason::NoHolder, format!("for {}", vip.service)));
    }
    issues
}

/// The nodes that cannot hold these VIPs, by reason. That somebody wants it so is no comfort where a VIP
/// has no holder.
pub(super) fn ineligible<'a>(vips: impl Iterator<Item = &'a Vip>) -> Vec<Issue> {
    let mut found = BTreeMap::<_, Vec<IpAddr>>::new();
    for vip in vips {
        let mut nodes = BTreeMap::<_, Vec<&str>>::new();
        let for_endpoints = [Ineligible::NoReadyEndpoint, Ineligible::NoLocalEndpoint];
        for it in &vip.ineligible {
            if !(for_endpoints.iter().any(|why| it.reason == *why) && is_without_backend(vip)) {
                nodes.entry(&it.reason).or_default().push(&it.node);
            }
        }
        for (reason, nodes) in nodes {
            found.entry((vip.holder.is_some(), nodes, reason)).or_default().push(vip.address);
        }
    }
    let issues = found.into_iter().map(|((is_held, nodes, reason), vips)| {
        let what = format!("{} cannot hold {}", some(&nodes), some(&vips));
        let follows = (!is_held).then(|| {
            format!(
                "no node answers for {} ({})",
                some(&vips),
                Explained::from(VipReason::NoHolder).label
            )
        });
        let issue =
            Issue { follows: follows.into_iter().collect(), ..Issue::new(what, reason, "") };
        issue.expected(is_held && reason.known().is_some_and(Ineligible::is_expected))
    });
    issues.collect()
}

fn vip(vip: &Vip) -> Vec<Issue> {
    let Vip { address, .. } = vip;
    let mut issues = Vec::new();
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

/// The endpoints that get no traffic, by Service and reason.
pub(super) fn unused<'a>(vips: impl Iterator<Item = &'a Vip>) -> Vec<Issue> {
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
