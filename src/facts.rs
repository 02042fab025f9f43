//! What a node publishes about itself: its network interfaces. The other nodes need them to choose
//! the holders of VIPs and to forward traffic. The facts are a part of the node's session, which
//! the election carries without reading them.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use herald_announcer::{Links, MacAddr, PathFault};
use ipnetwork::IpNetwork;
use serde::{Deserialize, Serialize};

use crate::label::{Named, labels};
use crate::observed::Listener;

labels! {
    /// How far a node is that wants to attach native XDP.
    pub enum Turn {
        /// It waits for its turn.
        Waits = "waits",
        /// It has its turn: its link may go, so it should hold no VIPs.
        Taken = "taken",
    }
}

/// A node's facts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Facts {
    /// Usable interfaces, sorted by name: they are up, have a carrier and may announce VIPs.
    pub interfaces: Vec<Interface>,
    /// Interfaces that should announce VIPs but cannot now. They let `herald status` tell an
    /// unplugged cable from a node in another network.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unusable: Vec<Unusable>,
    /// The gateways of its default routes. No Service gets such an address.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub gateways: BTreeSet<IpAddr>,
    /// VIPs and addresses of other nodes that this node asked for on the link without getting an answer. `None` if
    /// its speaker is too old to ask.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unanswered: Option<BTreeSet<IpAddr>>,
    /// VIPs that this node holds and does not announce, because a machine outside the cluster uses them.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub in_use: BTreeSet<IpAddr>,
    /// What became of the packets that this node sent through the data planes of others, by their
    /// addresses. `None` if its speaker is too old to test and to answer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub paths: Option<BTreeMap<IpAddr, PathReport>>,
    /// Its data plane looks for connections that it does not know on the other nodes with pods of the Service.
    /// That of old speakers does not.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub finds_flows: bool,
    /// Nodes whose names this node asked for without getting an answer.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub names_unheard: BTreeSet<String>,
    /// Why it cannot say names, if so.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub names_fault: Option<String>,
    /// Ports that Services want at the nodes' own addresses, and that no program uses here.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub free_ports: BTreeSet<Listener>,
    /// Whether it wants to attach native XDP.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub turn: Option<Named<Turn>>,
    /// If it is the allocator: the node whose turn it is to do that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
}

impl Facts {
    /// Whether it has its turn to attach native XDP.
    pub fn has_turn(&self) -> bool {
        self.turn.as_ref().is_some_and(|turn| *turn == Turn::Taken)
    }
}

/// What became of the packets through another node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PathReport {
    /// The [`Interface::attachment`] that was tested.
    pub attachment: u32,
    /// What is wrong, if anything.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fault: Option<Named<PathFault>>,
}

/// One usable interface.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Interface {
    /// Its name on that node.
    pub name: String,
    /// Its MAC, in colon form.
    pub mac: String,
    /// Other MACs that it sends from: those of a bond's ports.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub port_macs: Vec<String>,
    /// Its addresses with their prefix lengths.
    pub addresses: Vec<IpNetwork>,
    /// What forwards its traffic. Old speakers do not publish this; they use XDP.
    #[serde(default, rename = "carrier")]
    pub forwarding: Forwarding,
    /// When the programs were attached to it: other nodes test them anew when this changes. `None` if
    /// there are none, or the speaker is too old to be tested.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub attachment: Option<u32>,
    /// What comes in here goes to no pod on another node (`--datapath own-pods`).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub own_pods: bool,
}

/// What forwards the traffic of an interface.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Forwarding {
    /// Herald's programs, in either mode. They also answer ARP and neighbour solicitations.
    #[default]
    #[serde(rename = "xdp")]
    Programs,
    /// kube-proxy; the announcer answers from userspace.
    Off,
}

/// An interface that is down, has no carrier, belongs to a bridge or bond, or does not use ARP.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Unusable {
    /// Its name on that node.
    pub name: String,
    /// Its addresses with their prefix lengths. The kernel removes the IPv6 addresses of an
    /// interface that is down.
    pub addresses: Vec<IpNetwork>,
    /// Its node takes it for usable, and other nodes get no answer there. Each node finds that out by itself.
    #[serde(skip)]
    pub is_unreached: bool,
}

impl Facts {
    /// The facts about those `served` interfaces that exist.
    pub fn of(links: &Links, served: &BTreeMap<String, Forwarding>) -> Self {
        let (unanswered, paths) = (Some(BTreeSet::new()), Some(BTreeMap::new()));
        let mut facts = Self { unanswered, paths, finds_flows: true, ..Self::default() };
        let there = served
            .iter()
            .filter_map(|(name, forwarding)| Some((links.by_name.get(name)?, *forwarding)));
        for (link, forwarding) in there {
            let (name, addresses) = (link.name.clone(), link.addresses.clone());
            match link.mac.filter(|_| link.is_usable()) {
                Some(mac) => {
                    let mac = mac.to_string();
                    let port_macs = link.port_macs.iter().map(ToString::to_string).collect();
                    let (attachment, own_pods) = (None, false);
                    let interface = Interface {
                        name,
                        mac,
                        port_macs,
                        addresses,
                        forwarding,
                        attachment,
                        own_pods,
                    };
                    facts.interfaces.push(interface);
                }
                None => facts.unusable.push(Unusable { name, addresses, is_unreached: false }),
            }
        }
        facts
    }

    /// Reads published facts. Facts of another version that cannot be read are treated as empty:
    /// such a node takes part in the election but gets no traffic.
    pub fn decode(bytes: &[u8]) -> Self {
        serde_json::from_slice(bytes).unwrap_or_default()
    }

    /// The facts as they are published.
    pub fn encode(&self) -> Vec<u8> {
        serde_json::to_vec(self).unwrap_or_default()
    }
}

impl Interface {
    /// The MAC as octets.
    pub fn mac(&self) -> Option<[u8; 6]> {
        self.mac.parse::<MacAddr>().ok().map(|mac| mac.0)
    }

    /// All MACs that it sends from.
    pub fn macs(&self) -> impl Iterator<Item = [u8; 6]> {
        let ports = self.port_macs.iter().filter_map(|mac| mac.parse::<MacAddr>().ok());
        self.mac().into_iter().chain(ports.map(|mac| mac.0))
    }

    /// Whether one of its networks contains the address.
    pub fn is_in_network_of(&self, ip: IpAddr) -> bool {
        self.addresses.iter().any(|network| network.contains(ip))
    }

    /// Whether it has an address of this family by which others reach it from elsewhere.
    pub fn has_family_of(&self, ip: IpAddr) -> bool {
        let mut addresses = self.addresses.iter().map(IpNetwork::ip);
        addresses.any(|own| own.is_ipv4() == ip.is_ipv4() && !is_link_local(own))
    }

    /// Whether the two are in one network, so that each knows the other's MAC.
    pub fn shares_network_with(&self, other: &Self) -> bool {
        let ours = self.addresses.iter().filter(|network| !is_link_local(network.ip()));
        ours.into_iter().any(|network| other.addresses.iter().any(|o| network.contains(o.ip())))
    }
}

/// Every interface has the network fe80::/64. It does not show that two nodes are in one network.
fn is_link_local(ip: IpAddr) -> bool {
    matches!(ip, IpAddr::V6(v6) if v6.is_unicast_link_local())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn facts(name: &str, mac: &str, address: &str) -> Facts {
        let addresses = vec![address.parse().unwrap(), "fe80::1/64".parse().unwrap()];
        let (name, mac, forwarding) = (name.into(), mac.into(), Forwarding::Programs);
        let (attachment, own_pods) = (None, false);
        let interfaces = vec![Interface {
            name,
            mac,
            port_macs: vec![],
            addresses,
            forwarding,
            attachment,
            own_pods,
        }];
        Facts { interfaces, ..Facts::default() }
    }

    #[test]
    fn reads_back_what_it_published() {
        let mut facts = facts("eth0", "02:00:00:00:01:0b", "192.168.1.11/24");
        assert_eq!(Facts::decode(&facts.encode()), facts);
        let addresses = vec!["10.0.0.12/24".parse().unwrap()];
        facts.unusable = vec![Unusable { is_unreached: false, name: "eth1".into(), addresses }];
        facts.interfaces[0].attachment = Some(5);
        let report = |label| PathReport { attachment: 5, fault: Some(Named::of(label)) };
        let reports = [("192.168.1.12", "not_forwarded"), ("fd00::12", "of_a_later_version")];
        let reports = reports.map(|(node, label)| (node.parse().unwrap(), report(label)));
        facts.paths = Some(reports.into());
        assert_eq!(Facts::decode(&facts.encode()), facts);
        assert_eq!(Facts::decode(b"of a later version"), Facts::default());
    }

    #[test]
    fn an_older_speaker_that_does_not_publish_the_forwarding_uses_xdp() {
        let text = |forwarding: &str| {
            let interface = r#""name":"eth0","mac":"02:00:00:00:01:0b","addresses":[]"#;
            format!(r#"{{"interfaces":[{{{interface}{forwarding}}}]}}"#)
        };
        let read =
            |published: &str| Facts::decode(text(published).as_bytes()).interfaces[0].forwarding;
        assert_eq!(read(""), Forwarding::Programs);
        assert_eq!(read(r#","carrier":"off""#), Forwarding::Off);
    }

    #[test]
    fn interfaces_that_cannot_announce_are_published_as_unusable() {
        let names = |change: fn(&mut herald_announcer::Link)| {
            let mut links = crate::fixture::links(1);
            change(links.by_name.get_mut("eth0").unwrap());
            let served = ["eth0", "eth9"].map(|name| (name.to_owned(), Forwarding::Programs));
            let facts = Facts::of(&links, &served.into());
            let usable: Vec<_> = facts.interfaces.into_iter().map(|it| it.name).collect();
            let unusable: Vec<_> = facts.unusable.into_iter().map(|it| it.name).collect();
            (usable.join(" "), unusable.join(" "))
        };
        let [usable, unusable] = [("eth0", ""), ("", "eth0")].map(|(a, b)| (a.into(), b.into()));
        assert_eq!(names(|_| {}), usable);
        assert_eq!(names(|link| link.up = false), unusable);
        assert_eq!(names(|link| link.carrier = false), unusable);
        assert_eq!(names(|link| link.is_enslaved = true), unusable);
        assert_eq!(names(|link| link.no_arp = true), unusable);
        assert_eq!(names(|link| link.mac = None), unusable);
    }
}
