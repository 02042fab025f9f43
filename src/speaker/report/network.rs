//! What a speaker tells the test client of `herald diagnose` (pure). It must never offer an IPv4 address that is not
//! Herald's to give.

use std::collections::BTreeSet;
use std::iter::successors;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use herald_announcer::Links;
use herald_leader_election::View;
use ipnetwork::IpNetwork;

use crate::desired;
use crate::observed::Observed;
use crate::speaker::decide::Decision;
use crate::status::{NetworkDetails, Subnet};

/// Addresses that are offered, and that are looked at in each range.
const SPARE: (usize, usize) = (4, 256);

pub fn network(
    observed: &Observed,
    view: &View,
    links: &Links,
    decision: &Decision,
) -> NetworkDetails {
    let facts = desired::facts(view);
    let interfaces =
        || facts.iter().flat_map(|(node, it)| it.interfaces.iter().map(move |it| (node, it)));
    let others =
        interfaces().filter(|(node, _)| **node != view.me).flat_map(|(_, it)| &it.addresses);
    let neighbours: BTreeSet<_> =
        others.map(IpNetwork::ip).chain(decision.facts.gateways.clone()).collect();
    let of_services = observed
        .services
        .values()
        .flat_map(|it| [&it.reported.addresses, &it.requested, &it.external_ips]);
    let of_nodes = observed.nodes.values().map(|node| &node.addresses);
    let used: BTreeSet<_> = of_services
        .chain(of_nodes)
        .flatten()
        .chain(decision.vips.keys())
        .chain(&neighbours)
        .collect();
    let mut subnets = Vec::new();
    for interface in &decision.facts.interfaces {
        let Some(link) = links.by_name.get(&interface.name) else { continue };
        for network in &interface.addresses {
            let is_free = |it: &IpAddr| {
                !used.contains(it)
                    && ![network.ip(), network.network(), network.broadcast()].contains(it)
            };
            let mut spare: Vec<_> =
                candidates(observed, *network).filter(is_free).take(SPARE.0).collect();
            // Two nodes may be asked at once.
            let first = facts.range(..view.me.clone()).count() % spare.len().max(1);
            spare.rotate_left(first);
            subnets.push(Subnet {
                interface: interface.name.clone(),
                index: link.index,
                mac: interface.mac.clone(),
                network: *network,
                spare,
                neighbours: neighbours.iter().copied().filter(|it| network.contains(*it)).collect(),
            });
        }
    }
    let macs = interfaces().flat_map(|(node, it)| {
        it.port_macs.iter().chain([&it.mac]).map(|mac| (mac.clone(), node.to_string()))
    });
    NetworkDetails { subnets, nodes: macs.collect() }
}

/// The last addresses of pools, which Services get last. In a network of IPv6 every host makes its own up.
fn candidates(observed: &Observed, network: IpNetwork) -> impl Iterator<Item = IpAddr> {
    let before = |address: &IpAddr| match address {
        IpAddr::V4(it) => Some(IpAddr::from(Ipv4Addr::from_bits(it.to_bits().checked_sub(1)?))),
        IpAddr::V6(it) => Some(Ipv6Addr::from_bits(it.to_bits().checked_sub(1)?).into()),
    };
    let pools = observed.pools.values().filter(|pool| pool.is_open());
    let of_pools = pools.flat_map(move |pool| {
        let ends = pool
            .ranges
            .iter()
            .flat_map(move |range| successors(Some(range.last()), before).take(SPARE.1));
        ends.filter(|address| pool.contains(*address))
    });
    let made_up = match network.ip() {
        IpAddr::V6(own) => Some(Ipv6Addr::from_bits(own.to_bits() ^ 0x4845_5241_4c44_0000).into()),
        IpAddr::V4(_) => None,
    };
    of_pools.chain(made_up).filter(move |address| network.contains(*address))
}
