//! Whether the nodes reach each other in the networks over which the election does not run (pure).
//!
//! A node whose way to the clients is dead keeps its session if that goes over another network. So there two nodes ask it
//! for its own address. If neither gets an answer and another node does answer, all nodes take the interface for
//! unusable: it holds no VIP, and no traffic goes to its pods.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use herald_announcer::{Hearers, MacAddr, Target};
use herald_leader_election::NodeName;

use super::askers::Askers;
use super::knowledge::Knowledge;
use crate::facts::{Facts, Interface, Unusable};

/// The time from an answer to the next request, which only the asked node receives.
const INTERVAL: Duration = Duration::from_secs(1);

/// An interface that other nodes ask.
struct Check<'a> {
    node: &'a NodeName,
    interface: &'a Interface,
    address: IpAddr,
    askers: Vec<&'a NodeName>,
}

/// Moves the interfaces that nobody reaches to the unusable ones, and returns what this node asks for.
pub(super) fn apply(
    known: &Knowledge<'_>,
    facts: &mut BTreeMap<NodeName, Facts>,
    is_vip: impl Fn(&IpAddr) -> bool,
) -> BTreeMap<IpAddr, Target> {
    let checks = checks(known, facts, is_vip);
    let mine = checks.iter().filter(|check| check.askers.contains(&known.me));
    let asked = mine.filter_map(|check| {
        let (mac, hearers) = (MacAddr(check.interface.mac()?), Hearers::Owner);
        Some((check.address, Target { mac, hearers, delay: Duration::ZERO, interval: INTERVAL }))
    });
    let asked = asked.collect();
    // By what is published, also of this node: all nodes must come to the same end.
    let own = known.view.sessions.get(known.me).map(|session| Facts::decode(&session.facts));
    let has_failed = |check: &&Check<'_>| {
        check.askers.iter().all(|node| {
            let facts = if *node == known.me { own.as_ref() } else { facts.get(*node) };
            facts
                .and_then(|it| it.unanswered.as_ref())
                .is_some_and(|it| it.contains(&check.address))
        })
    };
    let (failed, reached): (Vec<_>, Vec<_>) = checks.iter().partition(has_failed);
    let has_better = |check: &&Check<'_>| {
        reached.iter().any(|other| other.interface.is_in_network_of(check.address))
    };
    let failed = failed.into_iter().filter(has_better);
    let failed: Vec<_> = failed.map(|it| (it.node.clone(), it.interface.name.clone())).collect();
    for (node, name) in failed {
        let Some(Facts { interfaces, unusable, .. }) = facts.get_mut(&node) else { continue };
        let moved = interfaces.extract_if(.., |interface| interface.name == name);
        unusable.extend(moved.map(|it| Unusable {
            name: it.name,
            addresses: it.addresses,
            is_unreached: true,
        }));
    }
    asked
}

fn checks<'a>(
    known: &Knowledge<'_>,
    facts: &'a BTreeMap<NodeName, Facts>,
    is_vip: impl Fn(&IpAddr) -> bool,
) -> Vec<Check<'a>> {
    let askers = Askers::new(known.view, facts);
    let mut checks = Vec::new();
    for (node, facts) in facts.iter().filter(|(node, _)| known.view.is_alive(node)) {
        let elects_at = known.observed.nodes.get(node.as_str()).and_then(|it| it.addresses.first());
        let Some(elects_at) = elects_at else { continue };
        for interface in &facts.interfaces {
            let addresses = || interface.addresses.iter().map(|network| network.ip());
            let is_link_local =
                |ip: &IpAddr| matches!(ip, IpAddr::V6(ip) if ip.is_unicast_link_local());
            let address = addresses().filter(|ip| !is_vip(ip) && !is_link_local(ip)).min();
            if let Some(address) = address.filter(|_| !addresses().any(|ip| ip == *elects_at)) {
                checks.push(Check { node, interface, address, askers: askers.of(address, node) });
            }
        }
    }
    checks.retain(|check| !check.askers.is_empty());
    checks
}
