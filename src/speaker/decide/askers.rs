//! Which nodes ask for which VIP on the link, as clients do (pure). All nodes compute the same.
//!
//! The nodes of each network are gathered once, so that the cost grows with nodes and VIPs and not
//! with their product: with 200 nodes and 10,000 VIPs a decision looked at two million pairs.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use herald_leader_election::{NodeName, View};
use ipnetwork::IpNetwork;

use crate::facts::Facts;

/// How many nodes ask for a VIP. With one alone, its own fault would look like the holder's.
const ASKERS: usize = 2;

/// The nodes that can ask for VIPs: those with a running speaker that is not too old.
pub(crate) struct Askers<'a> {
    /// By the network in which they have an address, in the order of their names.
    by_network: BTreeMap<IpNetwork, Vec<&'a NodeName>>,
    /// The prefix lengths of these networks.
    prefixes: BTreeSet<u8>,
}

impl<'a> Askers<'a> {
    pub(crate) fn new(view: &View, facts: &'a BTreeMap<NodeName, Facts>) -> Self {
        let mut by_network: BTreeMap<IpNetwork, Vec<&NodeName>> = BTreeMap::new();
        let able = facts.iter().filter(|(node, it)| it.unanswered.is_some() && view.is_alive(node));
        for (node, facts) in able {
            let addresses = facts.interfaces.iter().flat_map(|interface| &interface.addresses);
            for network in addresses.filter_map(|it| network_of(it.ip(), it.prefix())) {
                let nodes = by_network.entry(network).or_default();
                if nodes.last() != Some(&node) {
                    nodes.push(node);
                }
            }
        }
        let prefixes = by_network.keys().map(IpNetwork::prefix).collect();
        Self { by_network, prefixes }
    }

    /// The nodes that ask for a VIP: up to two that have an interface in its network and do not hold
    /// it. Empty means that nobody can test the VIP.
    pub(crate) fn of(&self, vip: IpAddr, holder: &NodeName) -> Vec<&'a NodeName> {
        let able = self.near(vip);
        let holder = able.binary_search(&holder).ok();
        let count = able.len() - usize::from(holder.is_some());
        // VIPs next to each other are asked for by different nodes.
        let first = match vip {
            IpAddr::V4(ip) => usize::from(ip.octets()[3]),
            IpAddr::V6(ip) => usize::from(ip.octets()[15]),
        };
        let places = (first..).take(ASKERS.min(count)).map(|place| place % count);
        places.map(|at| able[at + usize::from(holder.is_some_and(|it| it <= at))]).collect()
    }

    /// The nodes with an interface in the network of the VIP, in the order of their names.
    fn near(&self, vip: IpAddr) -> Cow<'_, [&'a NodeName]> {
        let networks = self.prefixes.iter().filter_map(|prefix| network_of(vip, *prefix));
        let mut found = networks.filter_map(|network| self.by_network.get(&network));
        let Some(first) = found.next() else { return Cow::Borrowed(&[]) };
        // Some nodes have a wider network than others.
        let others: BTreeSet<&NodeName> = found.flatten().copied().collect();
        if others.is_empty() {
            return Cow::Borrowed(first);
        }
        others
            .into_iter()
            .chain(first.iter().copied())
            .collect::<BTreeSet<_>>()
            .into_iter()
            .collect()
    }
}

/// `None` if an address of this family has no such prefix.
fn network_of(ip: IpAddr, prefix: u8) -> Option<IpNetwork> {
    let network = IpNetwork::new(ip, prefix).ok()?;
    IpNetwork::new(network.network(), prefix).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::facts::Interface;
    use crate::fixture::view;

    /// Nodes with these addresses; all of them live.
    fn cluster(addresses: &[&[&str]]) -> (View, BTreeMap<NodeName, Facts>) {
        let mut view = view(1);
        let session = view.sessions.values().next().unwrap().clone();
        let node = |n: usize| NodeName::from(format!("n{n:03}"));
        view.sessions = (0..addresses.len()).map(|n| (node(n), session.clone())).collect();
        let facts = addresses.iter().enumerate().map(|(n, addresses)| {
            let addresses = addresses.iter().map(|it| it.parse().unwrap()).collect();
            let name = "eth0".to_owned();
            let interface = Interface {
                port_macs: vec![],
                name,
                mac: String::new(),
                addresses,
                forwarding: crate::facts::Forwarding::Programs,
                attachment: None,
                own_pods: false,
            };
            let unanswered = Some(BTreeSet::new());
            (node(n), Facts { interfaces: vec![interface], unanswered, ..Facts::default() })
        });
        let facts = facts.collect();
        (view, facts)
    }

    /// What older speakers compute, by looking at every node for every VIP.
    fn by_all_nodes<'a>(
        vip: IpAddr,
        holder: &NodeName,
        facts: &'a BTreeMap<NodeName, Facts>,
    ) -> Vec<&'a NodeName> {
        let near = |facts: &Facts| facts.interfaces.iter().any(|it| it.is_in_network_of(vip));
        let able = facts.iter().filter(|(node, facts)| *node != holder && near(facts));
        let able: Vec<&NodeName> = able.map(|(node, _)| node).collect();
        let first = match vip {
            IpAddr::V4(ip) => usize::from(ip.octets()[3]),
            IpAddr::V6(ip) => usize::from(ip.octets()[15]),
        };
        (first..).take(ASKERS.min(able.len())).map(|place| able[place % able.len()]).collect()
    }

    #[test]
    fn speakers_of_all_versions_choose_the_same_nodes() {
        let (view, facts) = cluster(&[
            &["192.168.1.10/24", "fd00::1/64"],
            &["192.168.1.11/24", "10.0.0.1/8"],
            &["192.168.2.12/16"],
            &["10.1.0.1/16", "10.2.0.1/16"],
            &["192.168.1.14/24", "192.168.1.15/24", "fd00::5/64"],
        ]);
        let askers = Askers::new(&view, &facts);
        for vip in
            ["192.168.1.200", "192.168.1.201", "192.168.9.1", "10.1.0.9", "fd00::9", "1.1.1.1"]
        {
            let vip = vip.parse().unwrap();
            for holder in facts.keys() {
                assert_eq!(
                    askers.of(vip, holder),
                    by_all_nodes(vip, holder, &facts),
                    "{vip} {holder}"
                );
            }
        }
    }

    #[test]
    fn a_speaker_that_is_dead_or_too_old_does_not_ask() {
        let (mut view, mut facts) = cluster(&[&["10.0.0.1/8"], &["10.0.0.2/8"], &["10.0.0.3/8"]]);
        let [holder, dead, old] = ["n000", "n001", "n002"].map(NodeName::from);
        view.sessions.remove(&dead);
        facts.get_mut(&old).unwrap().unanswered = None;
        let askers = Askers::new(&view, &facts);
        assert_eq!(askers.of([10, 9, 9, 9].into(), &holder), Vec::<&NodeName>::new());
    }
}
