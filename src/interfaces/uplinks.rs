//! Interfaces that are not served, and by which replies to clients may leave all the same (edge): the
//! default route of a node may lead over another interface than the one that clients send to. The
//! egress program is attached there as well; otherwise clients would see the addresses of pods.
//!
//! Nothing is announced on them, and no XDP program runs there.

use std::collections::BTreeMap;
use std::net::IpAddr;

use herald_announcer::{Link, Links};
use herald_ebpf::Datapath;
use ipnetwork::IpNetwork;

use crate::observed::{Exclusions, Pattern};
use crate::status;

/// The uplinks that have the egress program, or should have it.
#[derive(Debug, Default)]
pub struct Uplinks(BTreeMap<String, Uplink>);

#[derive(Debug)]
struct Uplink {
    /// The index it was attached at; another one is another interface of the same name.
    index: u32,
    /// Why it has no program, if it has none.
    refusal: Option<String>,
}

impl Uplinks {
    /// Attaches the program to new uplinks, and detaches it from interfaces that are none any more.
    pub fn follow(
        &mut self,
        datapath: &mut Datapath,
        links: &Links,
        is_served: impl Fn(&str) -> bool,
    ) {
        let wanted: BTreeMap<&str, u32> =
            beside(links, is_served).map(|link| (&link.name[..], link.index)).collect();
        for (name, _) in self.0.extract_if(.., |name, _| !wanted.contains_key(&name[..])) {
            datapath.detach_from_uplink(&name);
            tracing::info!(interface = name, "replies do not leave by this interface any more");
        }
        for (name, index) in wanted {
            if self.0.get(name).is_some_and(|known| known.index == index) {
                continue;
            }
            let refusal = datapath.attach_to_uplink(name).err();
            let refusal = refusal.map(|error| format!("{:#}", anyhow::Error::new(error)));
            tracing::info!(interface = name, refusal, "replies may leave by this interface too");
            self.0.insert(name.to_owned(), Uplink { index, refusal });
        }
    }

    /// Those that have the program.
    pub fn attached(&self) -> impl Iterator<Item = &str> {
        self.0.iter().filter(|(_, uplink)| uplink.refusal.is_none()).map(|(name, _)| &name[..])
    }

    /// For status.
    pub fn report(&self) -> Vec<status::Uplink> {
        let row = |(name, uplink): (&String, &Uplink)| status::Uplink {
            interface: name.clone(),
            reason: uplink.refusal.clone(),
        };
        self.0.iter().map(row).collect()
    }
}

/// The interfaces that may lead to clients and are not served (pure): those with an address that is
/// valid beyond the link, but for interfaces of container networks.
pub fn beside(links: &Links, is_served: impl Fn(&str) -> bool) -> impl Iterator<Item = &Link> {
    let mut unlikely = Exclusions::default_patterns();
    unlikely.0.extend(OVERLAYS.iter().filter_map(|text| Pattern::new(text).ok()));
    links.by_name.values().filter(move |link| {
        // The program reads Ethernet frames; a tunnel may have none.
        let is_ethernet = link.mac.is_some() && !link.is_loopback && !link.is_enslaved;
        link.up
            && is_ethernet
            && !is_served(&link.name)
            && !unlikely.exclude(&link.name)
            && link.addresses.iter().any(is_global)
    })
}

/// Interfaces of pod networks that MetalLB's patterns do not name.
const OVERLAYS: [&str; 4] = ["^cilium_", "^vxlan", "^weave", "^antrea-"];

fn is_global(network: &IpNetwork) -> bool {
    match network.ip() {
        IpAddr::V4(ip) => !ip.is_link_local(),
        IpAddr::V6(ip) => !ip.is_unicast_link_local(),
    }
}

#[cfg(test)]
mod tests {
    use herald_announcer::MacAddr;

    use super::*;

    #[test]
    fn replies_may_leave_by_interfaces_with_an_address_that_are_not_of_pods() {
        let link = |name: &str, address: &str| Link {
            addresses: vec![address.parse().unwrap(), "fe80::1/64".parse().unwrap()],
            ..Link::ethernet(name, 2, MacAddr([2, 0, 0, 0, 0, 1]))
        };
        let mut all = vec![
            link("eth0", "192.168.1.11/24"),
            link("eth1", "10.8.0.11/24"),
            link("bond0.17", "fd00:8::1/64"),
            link("eth2", "169.254.1.1/16"),
            link("cni0", "10.244.1.1/24"),
            link("cilium_host", "10.0.1.7/32"),
            link("vxlan.calico", "10.244.1.0/32"),
            Link { mac: None, ..link("wg0", "10.9.9.1/24") },
            Link { up: false, ..link("eth3", "10.7.0.11/24") },
            Link { is_enslaved: true, ..link("eth4", "10.6.0.11/24") },
            Link { is_loopback: true, ..link("lo1", "10.5.0.11/32") },
        ];
        all.iter_mut().zip(1..).for_each(|(link, index)| link.index = index);
        let by_name = all.into_iter().map(|link| (link.name.clone(), link)).collect();
        let links = Links { by_name };
        let found: Vec<_> = beside(&links, |name| name == "eth0").map(|it| &it.name[..]).collect();
        assert_eq!(found, ["bond0.17", "eth1"]);
    }
}
