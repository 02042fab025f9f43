//! Pools whose IPv6 ranges have no network (`::f0-::ff`): they are in the network that this node has now.
//!
//! Providers give another prefix now and then. Such a pool moves with it, and its Services get new addresses
//! from it. The old network counts for as long as there is no new one.

use std::net::{IpAddr, Ipv6Addr};
use std::sync::Arc;

use herald_announcer::{Link, Links};
use ipnetwork::{IpNetwork, Ipv6Network};
use tokio::sync::watch;

use crate::observed::{AddressRange, Observed};
use crate::source::Snapshot;

/// The part of an address that names the host (RFC 4291 section 2.5.1).
const HOST: u128 = u64::MAX as u128;

/// The same snapshots, with these ranges in the node's network. Ends when one of the inputs does.
pub(crate) fn follow(
    mut snapshots: watch::Receiver<Arc<Snapshot>>,
    mut links: watch::Receiver<Arc<Links>>,
    node: String,
) -> watch::Receiver<Arc<Snapshot>> {
    let mut known = None;
    let mut next = move |snapshot: &Arc<Snapshot>, links: &Links| {
        if !has_relative(&snapshot.observed) {
            return Arc::clone(snapshot);
        }
        let now = network(links, &snapshot.observed, &node);
        if now.is_some() && now != known {
            tracing::info!(network = now.map(|it| it.to_string()), "pools like ::f0-::ff are here");
            known = now;
        }
        let observed = placed(&snapshot.observed, known);
        Arc::new(Snapshot { observed, ..(**snapshot).clone() })
    };
    let first = next(&snapshots.borrow_and_update(), &links.borrow_and_update());
    let (sender, receiver) = watch::channel(first);
    tokio::spawn(async move {
        loop {
            let (changed, is_of_source) = tokio::select! {
                changed = snapshots.changed() => (changed, true),
                changed = links.changed() => (changed, false),
                () = sender.closed() => return,
            };
            if changed.is_err() {
                return;
            }
            let next = next(&snapshots.borrow_and_update(), &links.borrow_and_update());
            sender.send_if_modified(|now| {
                // To compare ten thousand Services takes longer than the rest. The source sends only what
                // is new, and where no pool depends on the links, they change nothing.
                let is_new = is_of_source || (!Arc::ptr_eq(now, &next) && *now != next);
                if is_new {
                    *now = next;
                }
                is_new
            });
        }
    });
    receiver
}

fn is_relative(range: AddressRange) -> bool {
    matches!(range.last(), IpAddr::V6(last) if last.to_bits() <= HOST)
}

fn has_relative(observed: &Observed) -> bool {
    let mut ranges = observed.pools.values().flat_map(|pool| &pool.ranges);
    ranges.any(|range| is_relative(*range))
}

/// The network in which a node has its IPv6 addresses, at the interface with its first address: one that
/// can be reached from elsewhere, if there is one.
fn network(links: &Links, observed: &Observed, node: &str) -> Option<Ipv6Network> {
    let own = observed.nodes.get(node).into_iter().flat_map(|node| &node.addresses);
    let link: &Link = own.filter_map(|own| links.with_address(*own)).next()?;
    let usable = link.addresses.iter().filter(|it| !link.deprecated.contains(it));
    let networks = usable.filter_map(|address| match address {
        IpNetwork::V6(v6) if v6.prefix() == 64 && !v6.ip().is_unicast_link_local() => Some(*v6),
        _ => None,
    });
    // Unique local addresses (RFC 4193) come last.
    let best = networks.min_by_key(|it| it.ip().is_unique_local())?;
    Ipv6Network::new(best.network(), best.prefix()).ok()
}

/// The pools in this network. Without one, Services keep the addresses that they have.
fn placed(observed: &Observed, network: Option<Ipv6Network>) -> Observed {
    let mut observed = observed.clone();
    observed.pools_incomplete |= network.is_none();
    for pool in observed.pools.values_mut() {
        pool.ranges = pool.ranges.iter().filter_map(|range| place(*range, network)).collect();
    }
    observed
}

fn place(range: AddressRange, network: Option<Ipv6Network>) -> Option<AddressRange> {
    if !is_relative(range) {
        return Some(range);
    }
    let prefix = network?.network().to_bits();
    let within = |end: IpAddr| match end {
        IpAddr::V6(end) => IpAddr::V6(Ipv6Addr::from_bits(prefix | end.to_bits())),
        IpAddr::V4(_) => end,
    };
    AddressRange::new(within(range.first()), within(range.last()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::{links, node, observed};

    /// What the pool of the fixture becomes where node 1 has these networks as well.
    fn pool(written: &str, networks: &[&str], deprecated: &[&str]) -> Option<String> {
        let (first, last) = written.split_once('-').unwrap();
        let written = AddressRange::new(first.parse().unwrap(), last.parse().unwrap()).unwrap();
        let (mut observed, mut links) = (observed(), links(1));
        observed.pools.values_mut().for_each(|pool| pool.ranges = vec![written]);
        let link = links.by_name.get_mut("eth0").unwrap();
        link.addresses.extend(networks.iter().map(|it| it.parse::<IpNetwork>().unwrap()));
        link.deprecated = deprecated.iter().map(|it| it.parse().unwrap()).collect();
        let network = network(&links, &observed, node(1).as_str());
        let placed = placed(&observed, network);
        assert_eq!(placed.pools_incomplete, network.is_none());
        Some(placed.pools.values().next()?.ranges.first()?.to_string())
    }

    #[test]
    fn a_range_without_a_network_is_in_that_of_the_node() {
        let (old, new) = ("2001:db8:1::11/64", "2001:db8:2::11/64");
        let at = |networks: &[&str], deprecated: &[&str]| pool("::f0-::ff", networks, deprecated);
        assert_eq!(at(&[old], &[]).as_deref(), Some("2001:db8:1::f0-2001:db8:1::ff"));
        assert_eq!(at(&[old, new], &[old]).as_deref(), Some("2001:db8:2::f0-2001:db8:2::ff"));
        assert_eq!(at(&["fd00::11/64", old], &[]), at(&[old], &[]), "the internet comes first");
        assert_eq!(at(&["fd00::11/64"], &[]).as_deref(), Some("fd00::f0-fd00::ff"));
        assert_eq!(at(&["fe80::1/64"], &[]), None);
    }

    #[test]
    fn other_ranges_stay_where_they_are() {
        for written in ["2001:db8::1-2001:db8::2", "192.0.2.1-192.0.2.9"] {
            assert_eq!(pool(written, &["fd00::11/64"], &[]).as_deref(), Some(written));
        }
    }
}
