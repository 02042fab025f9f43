//! Which nodes without a running speaker still deliver to their pods (pure).
//!
//! A speaker that crashed, hangs or has ended left its programs in the kernel, which go on
//! delivering. A node without power or network does not deliver. To tell them apart, such nodes are
//! asked on the link for their own addresses, and their pods stay in the tables until a node does not
//! answer.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use herald_announcer::{Hearers, Liveness, MacAddr, Target};
use herald_leader_election::{NodeName, SessionState};

use super::knowledge::Knowledge;
use crate::facts::Facts;

/// Nodes without an open session, each with the address to ask for and its MAC address; `None` if the
/// node has no address in a network of this node. An address of `assigned` is not asked for, even if
/// it is bound on the node (kube-proxy in IPVS mode does that): another node answers for it.
pub(super) fn silent(
    known: &Knowledge<'_>,
    facts: &BTreeMap<NodeName, Facts>,
    assigned: &BTreeSet<IpAddr>,
) -> BTreeMap<NodeName, Option<(IpAddr, MacAddr)>> {
    let sessions = known.view.sessions.values();
    let silent =
        sessions.filter(|session| session.state != SessionState::Open && session.node != *known.me);
    let ours = facts.get(known.me);
    let asked = |node: &NodeName| {
        let theirs = facts.get(node).into_iter().flat_map(|facts| &facts.interfaces);
        let addresses = theirs.flat_map(|interface| {
            let mac = interface.mac().map(MacAddr);
            interface.addresses.iter().filter_map(move |network| Some((network.ip(), mac?)))
        });
        let is_near = |ip: IpAddr| {
            let mut ours = ours.into_iter().flat_map(|facts| &facts.interfaces);
            let is_ours = ours.any(|interface| interface.is_in_network_of(ip));
            is_ours
                && !assigned.contains(&ip)
                && !matches!(ip, IpAddr::V6(ip) if ip.is_unicast_link_local())
        };
        addresses.filter(|(ip, _)| is_near(*ip)).min()
    };
    silent.map(|session| (session.node.clone(), asked(&session.node))).collect()
}

/// The time from an answer of such a node to the next request.
const INTERVAL: Duration = Duration::from_millis(400);

/// The requests to the `silent` nodes.
pub(super) fn targets(
    silent: &BTreeMap<NodeName, Option<(IpAddr, MacAddr)>>,
) -> impl Iterator<Item = (IpAddr, Target)> {
    silent.values().flatten().map(|(address, mac)| {
        let (hearers, delay) = (Hearers::Owner, Duration::ZERO);
        (*address, Target { mac: *mac, hearers, delay, interval: INTERVAL })
    })
}

/// The `silent` nodes that do not answer. A node that cannot be asked counts as gone, unless its
/// speaker ended in good order.
pub(super) fn gone(
    known: &Knowledge<'_>,
    silent: &BTreeMap<NodeName, Option<(IpAddr, MacAddr)>>,
) -> BTreeSet<NodeName> {
    let is_gone = |node: &NodeName, asked: &Option<(IpAddr, MacAddr)>| match asked {
        Some((address, _)) => known.heard.liveness.get(address) == Some(&Liveness::Gone),
        None => known.view.sessions[node].state == SessionState::Revoked,
    };
    let gone = silent.iter().filter(|(node, asked)| is_gone(node, asked));
    gone.map(|(node, _)| node.clone()).collect()
}
