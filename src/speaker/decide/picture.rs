//! What the data plane of this node should do (pure): from the wanted VIPs to the picture that
//! `herald-ebpf` writes into the kernel's maps.
//!
//! The picture's `vips` must only have VIPs that this node announces.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::Arc;

use herald_ebpf::{
    Affinity, Backend, Locality, Network, Picture, Policy, Protocol as Carried, ServicePort,
    WhenEmpty,
};
use herald_leader_election::NodeName;
use ipnetwork::IpNetwork;

use super::knowledge::{ByVip, Database, Knowledge};
use crate::allocator::AT_NODES;
use crate::desired::{Candidate, Topology, Unused, Vip};
use crate::facts::{Facts, Forwarding, Interface};
use crate::observed::{Protocol, Service, SessionAffinity, TrafficPolicy};

type Vips = BTreeMap<IpAddr, Arc<Vip>>;

/// The ports of the VIPs of the last picture.
#[derive(Debug, Default)]
pub(super) struct Memory(BTreeMap<IpAddr, Ports>);

/// The ports of a VIP, each with its backends and its policy.
#[derive(Debug)]
struct Ports {
    /// The VIP from which the ports were computed.
    vip: Arc<Vip>,
    ports: Vec<(ServicePort, Arc<BTreeSet<Backend>>, Arc<Policy>)>,
}

/// The picture; `announced` are the VIPs to answer for, and `at_nodes` what is at nodes' own addresses. `memory` only makes it faster: the result
/// does not depend on it.
pub(super) fn picture(
    known: &Knowledge<'_>,
    facts: &BTreeMap<NodeName, Facts>,
    (vips, at_nodes): (&Vips, &Vips),
    announced: &ByVip,
    topology: &Topology,
    memory: &mut Memory,
) -> Picture {
    let is_vip = |ip: IpAddr| vips.get(&ip).is_some_and(|vip| !vip.is_address_of_a_node());
    let index = |name: &String| {
        let has_programs = known.interfaces.get(name) == Some(&Forwarding::Programs);
        known.links.by_name.get(name).filter(|_| has_programs).map(|link| link.index)
    };
    let mut picture = Picture::default();
    for (vip, interfaces) in announced {
        picture.vips.extend(interfaces.iter().filter_map(index).map(|index| (*vip, index)));
    }
    for link in known.interfaces.keys().filter_map(|name| known.links.by_name.get(name)) {
        if let (Some(mac), Some(index)) = (link.mac, index(&link.name)) {
            picture.links.insert(index, mac.0);
        }
    }
    for (_, facts) in facts.iter().filter(|(node, _)| *node != known.me) {
        for interface in &facts.interfaces {
            picture.peers.extend(interface.macs().map(|mac| (mac, addresses(interface, is_vip))));
        }
        let finds = |it: &&Interface| facts.finds_flows && it.forwarding == Forwarding::Programs;
        picture.finders.extend(facts.interfaces.iter().filter(finds).filter_map(Interface::mac));
    }
    // The kernel keeps every program on this node from announcing a VIP that the node does not hold.
    // An address of a node itself is never treated as a VIP.
    let ours = || vips.iter().filter(|(_, wanted)| !wanted.is_address_of_a_node());
    picture.all_vips = ours().map(|(vip, _)| *vip).collect();
    let mut before = std::mem::take(&mut memory.0);
    let ports = |(vip, wanted): (&IpAddr, &Arc<Vip>)| {
        let same = before.remove(vip).filter(|it| Arc::ptr_eq(&it.vip, wanted));
        (*vip, same.unwrap_or_else(|| Ports::of(known, *vip, wanted)))
    };
    memory.0 = ours().chain(at_nodes).map(ports).collect();
    let all = || memory.0.values().flat_map(|vip| &vip.ports);
    picture.services = all().map(|(port, set, _)| (*port, Arc::clone(set))).collect();
    picture.policies = all().map(|(port, _, policy)| (*port, Arc::clone(policy))).collect();
    let direct = topology.networks();
    picture.direct = direct.map(|it| it.into_iter().map(network).collect());
    // In a cluster each node has a proxy that takes its own clients to the pods. Without an API server
    // pods and nodes ask VIPs as anybody does.
    if known.database == Database::ServiceStatus {
        picture.inside = picture.direct.clone().unwrap_or_default();
    }
    picture
}

/// Gives VIPs that the picture has other backends.
pub(super) fn replace(
    known: &Knowledge<'_>,
    vips: &Vips,
    picture: &mut Picture,
    memory: &mut Memory,
) {
    for (vip, wanted) in vips.iter().filter(|(_, wanted)| !wanted.is_address_of_a_node()) {
        let new = Ports::of(known, *vip, wanted);
        for (port, set, policy) in &new.ports {
            picture.services.insert(*port, Arc::clone(set));
            picture.policies.insert(*port, Arc::clone(policy));
        }
        memory.0.insert(*vip, new);
    }
}

impl Ports {
    /// All ports of the VIP's Services, also those without a backend: their packets are rejected or
    /// passed to the stack, and counted.
    fn of(known: &Knowledge<'_>, vip: IpAddr, wanted: &Arc<Vip>) -> Self {
        let mut ports = Vec::new();
        let mut taken = BTreeSet::new();
        for service in wanted.services.iter().filter_map(|it| known.observed.services.get(it)) {
            for port in &service.ports {
                let is_of_port = |it: &&Candidate| {
                    it.service == service.name
                        && (it.port, it.protocol) == (port.port, port.protocol)
                };
                let key = ServicePort { vip, port: port.port, protocol: carried(port.protocol) };
                // With externalIPs, and for a moment after an edit, two Services can have the same port of
                // an address. The oldest gets it.
                if !taken.insert(key) {
                    continue;
                }
                let backends: Vec<&Candidate> = wanted.backends.iter().filter(is_of_port).collect();
                let (set, mut policy) = behind(known.me, service, &backends);
                if backends.is_empty() && wanted.proxied.contains(&service.name) {
                    policy.empty = WhenEmpty::Pass;
                }
                // kube-proxy takes no packets from within the cluster there (`ipMode: Proxy`).
                policy.from_inside = wanted.pool == AT_NODES && known.binds_addresses();
                ports.push((key, set.into(), policy.into()));
            }
        }
        Self { vip: Arc::clone(wanted), ports }
    }
}

/// The backends for new flows of a port, and its policy.
fn behind(
    me: &NodeName,
    service: &Service,
    backends: &[&Candidate],
) -> (BTreeSet<Backend>, Policy) {
    let mut set = BTreeSet::new();
    let mut policy = Policy {
        affinity: match service.session_affinity {
            SessionAffinity::ClientIp { timeout } => Affinity::Client { timeout },
            SessionAffinity::None => Affinity::None,
        },
        locality: match service.external_traffic_policy {
            TrafficPolicy::Local => Locality::Local,
            TrafficPolicy::Cluster => Locality::Cluster,
        },
        sources: service.source_ranges.iter().copied().map(network).collect(),
        ..Policy::default()
    };
    let unused = || backends.iter().filter_map(|it| it.target.err());
    if unused().any(Unused::is_left_to_the_stack) {
        return (set, policy);
    }
    // If endpoints are ready to which no speaker delivers, kube-proxy may still reach them.
    if backends.iter().all(|it| it.target == Err(Unused::NotReady)) {
        policy.empty = WhenEmpty::Reject;
    }
    let counts =
        |it: &Candidate| policy.locality == Locality::Cluster || it.node.as_ref() == Some(me);
    // kube-proxy gets to those on other nodes.
    let is_ready = |it: &&&Candidate| it.target.is_ok() || it.target == Err(Unused::OnOtherNode);
    let is_any_ready = backends.iter().filter(is_ready).any(|it| counts(it));
    for backend in backends {
        let is_local = backend.node.as_ref() == Some(me);
        let to = |node_mac| Backend { address: backend.address, node_mac, is_local };
        // Without a ready pod, new flows go to pods that are terminating but still serve (KEP-1669,
        // as kube-proxy does).
        let is_needed =
            backend.target == Err(Unused::Terminating) && !is_any_ready && counts(backend);
        let target = if is_needed { backend.draining } else { backend.target.ok() };
        match target {
            Some(mac) => {
                set.insert(to(mac));
                let weight = Some(backend.weight).filter(|weight| *weight > 1);
                policy.weights.extend(weight.map(|weight| (backend.address, weight)));
            }
            None if !keeps_flows(backend) => {}
            None => policy.draining.extend(backend.draining.map(to)),
        }
    }
    (set, policy)
}

/// Whether a backend without new flows keeps those that it has. A UDP flow has no end for which a pod that does
/// not serve could wait: its packets would be lost.
fn keeps_flows(backend: &Candidate) -> bool {
    backend.protocol != Protocol::Udp || backend.target != Err(Unused::NotReady)
}

fn network(network: IpNetwork) -> Network {
    Network { address: network.network(), prefix: network.prefix() }
}

/// The data plane's value for a port's protocol.
pub(crate) const fn carried(protocol: Protocol) -> Carried {
    match protocol {
        Protocol::Tcp => Carried::Tcp,
        Protocol::Udp => Carried::Udp,
        Protocol::Sctp => Carried::Sctp,
    }
}

/// A peer's own addresses on an interface, which tell its packets from those of clients that it
/// forwards. A VIP that is bound there too (kube-proxy in IPVS mode does that) is not its own.
pub(super) fn addresses(
    interface: &Interface,
    is_vip: impl Fn(IpAddr) -> bool,
) -> (Option<Ipv4Addr>, Option<Ipv6Addr>) {
    let mut v4 = None;
    let mut v6 = None;
    for ip in interface.addresses.iter().map(|network| network.ip()).filter(|ip| !is_vip(*ip)) {
        match ip {
            IpAddr::V4(ip) => v4 = v4.or(Some(ip)),
            IpAddr::V6(ip) if ip.is_unicast_link_local() => {}
            IpAddr::V6(ip) => v6 = v6.or(Some(ip)),
        }
    }
    (v4, v6)
}

#[cfg(test)]
mod tests;
