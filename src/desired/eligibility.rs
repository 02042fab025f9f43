//! Which nodes may hold a VIP, on which interfaces, and why the other nodes may not (pure).

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use herald_leader_election::{NodeName, SessionState};
use ipnetwork::IpNetwork;

use super::context::{Context, NodeEligibility, ServiceWithEndpoints};
use super::reasons::Ineligible;
use crate::facts::{Facts, Interface, Unusable};
use crate::observed::{Advertisement, Endpoint, Node, TrafficPolicy};

impl Context<'_> {
    /// Checks every node, given the advertisements that announce the VIP or the reason why there
    /// are none.
    pub(super) fn node_eligibility(
        &self,
        vip: IpAddr,
        advertisements: Result<&[&Advertisement], Ineligible>,
        services: &[ServiceWithEndpoints],
    ) -> NodeEligibility {
        let mut eligible = BTreeMap::new();
        let mut ineligible = BTreeMap::new();
        let is_routed = self.is_routed(vip);
        let interfaces =
            |name: &_, node: &_, ads: &[_]| self.interfaces_for(vip, is_routed, name, node, ads);
        for (name, node) in &self.inputs.nodes {
            let name = self.node_name(name);
            match advertisements.and_then(|ads| interfaces(&name, node, ads)) {
                Ok(interfaces) => drop(eligible.insert(name, interfaces)),
                Err(reason) => drop(ineligible.insert(name, reason)),
            }
        }
        self.exclude_without_endpoints(vip, services, &mut eligible, &mut ineligible);
        self.exclude_unwanted(&mut eligible, &mut ineligible);
        NodeEligibility {
            eligible: reuse_if_equal(&self.last_eligibility.eligible, eligible),
            ineligible: reuse_if_equal(&self.last_eligibility.ineligible, ineligible),
        }
    }

    /// Whether no node is in a network that contains the VIP. Then clients reach it if their router has a
    /// route, and any node can answer the router, as with MetalLB.
    pub(super) fn is_routed(&self, vip: IpAddr) -> bool {
        let is_node = |(name, _): &(&NodeName, _)| self.inputs.nodes.contains_key(name.as_str());
        let mut facts = self.inputs.facts.iter().filter(is_node).map(|(_, facts)| facts);
        !facts.any(|facts| {
            facts.interfaces.iter().any(|it| it.is_in_network_of(vip))
                || facts.unusable.iter().any(|it| may_be_in_network_of(vip, it))
        })
    }

    /// How much each node is preferred: the sum of all matching weights, in all advertisements that
    /// select the node. Nodes with the sum 0 are left out.
    pub(super) fn preference<'n>(
        &self,
        advertisements: &[&Advertisement],
        nodes: impl Iterator<Item = &'n NodeName>,
    ) -> BTreeMap<NodeName, u32> {
        let preference = |name: &NodeName| {
            let node = self.inputs.nodes.get(name.as_str())?;
            let selecting = advertisements.iter().filter(|ad| ad.selects_node(node));
            let weights = selecting.map(|ad| ad.preference(&node.labels));
            Some(weights.fold(0, u32::saturating_add)).filter(|sum| *sum > 0)
        };
        nodes.filter_map(|name| Some((name.clone(), preference(name)?))).collect()
    }

    /// Prefers nodes with a pod of each Service among those that use only their own pods: elsewhere
    /// kube-proxy hides the client's address.
    pub(super) fn prefer_own_pods<'n>(
        &self,
        vip: IpAddr,
        services: &[ServiceWithEndpoints],
        nodes: impl Iterator<Item = &'n NodeName>,
        preference: &mut BTreeMap<NodeName, u32>,
    ) {
        let uses_own = |node: &&NodeName| {
            let mut interfaces =
                self.inputs.facts.get(*node).into_iter().flat_map(|it| &it.interfaces);
            interfaces.any(|interface| interface.own_pods)
        };
        let has_all =
            |node: &&NodeName| services.iter().all(|service| self.has_endpoint(vip, service, node));
        for node in nodes.filter(uses_own).filter(has_all) {
            let weight = preference.entry(node.clone()).or_default();
            *weight = weight.saturating_add(1);
        }
    }

    /// Excludes cordoned nodes, and nodes that attach native XDP, if another node can take the VIP: who
    /// cordons a node wants to empty it, and the others may lose their link for a moment. If no other node
    /// can, they stay eligible, for example in a cluster of one node.
    fn exclude_unwanted(
        &self,
        eligible: &mut BTreeMap<NodeName, BTreeSet<String>>,
        ineligible: &mut BTreeMap<NodeName, Ineligible>,
    ) {
        let unwanted = |name: &NodeName| {
            let is_cordoned =
                self.inputs.nodes.get(name.as_str()).is_some_and(|node| node.cordoned);
            let attaches = self.inputs.facts.get(name).is_some_and(Facts::has_turn);
            let attaches = attaches.then_some(Ineligible::AttachesXdp);
            if is_cordoned { Some(Ineligible::Cordoned) } else { attaches }
        };
        // A drained node takes no VIP.
        let can_take =
            |name: &NodeName| unwanted(name).is_none() && !self.inputs.drained.contains(name);
        if eligible.keys().any(can_take) {
            for (name, _) in eligible.extract_if(.., |name, _| unwanted(name).is_some()) {
                ineligible.extend(unwanted(&name).map(|why| (name, why)));
            }
        }
    }

    /// For Services whose externalTrafficPolicy is Local, keeps only nodes that have endpoints of
    /// them. If several such Services share the VIP and no node has endpoints of all, it keeps the
    /// nodes that have endpoints of the most Services.
    fn exclude_without_endpoints(
        &self,
        vip: IpAddr,
        services: &[ServiceWithEndpoints],
        eligible: &mut BTreeMap<NodeName, BTreeSet<String>>,
        ineligible: &mut BTreeMap<NodeName, Ineligible>,
    ) {
        let is_local =
            |it: &&ServiceWithEndpoints| it.external_traffic_policy == TrafficPolicy::Local;
        let local: Vec<_> = services.iter().filter(is_local).collect();
        if local.is_empty() {
            return;
        }
        let count = |node: &NodeName| {
            local.iter().filter(|service| self.has_endpoint(vip, service, node)).count()
        };
        let counts: BTreeMap<_, _> =
            eligible.keys().map(|node| (node.clone(), count(node))).collect();
        let most = counts.values().copied().max().unwrap_or_default();
        // Without any such endpoint the VIP is still useful for the Services with policy Cluster.
        let is_useful = most > 0 || local.len() < services.len();
        for (name, _) in eligible.extract_if(.., |name, _| !is_useful || counts[name] < most) {
            ineligible.insert(name, Ineligible::NoLocalEndpoint);
        }
    }

    /// Whether the node has a usable endpoint of the Service. An endpoint without a known node
    /// counts for every node, because kube-proxy can reach it from everywhere. So does Cilium's
    /// proxy, if no pod serves another port of the Service.
    fn has_endpoint(&self, vip: IpAddr, service: &ServiceWithEndpoints, node: &NodeName) -> bool {
        let is_usable = |endpoint: &&Endpoint| {
            can_serve(endpoint) && endpoint.address.is_ipv4() == vip.is_ipv4()
        };
        let is_here = |endpoint: &Endpoint| {
            let endpoint_node = self.inputs.topology.node_of(endpoint);
            endpoint_node.is_none_or(|name| name == node.as_str())
        };
        let mut usable = service.endpoints().filter(is_usable).peekable();
        match usable.peek() {
            None => service.has_proxy(),
            Some(_) => usable.any(is_here),
        }
    }

    /// The interfaces on which a node may announce a VIP: those that the advertisements name. If
    /// they name none, all interfaces in a network that contains the VIP; if it is routed, simply all.
    fn interfaces_for(
        &self,
        vip: IpAddr,
        is_routed: bool,
        name: &NodeName,
        node: &Node,
        advertisements: &[&Advertisement],
    ) -> Result<BTreeSet<String>, Ineligible> {
        if node.excluded {
            return Err(Ineligible::Excluded);
        }
        if node.network_unavailable {
            return Err(Ineligible::NetworkUnavailable);
        }
        let selected: Vec<_> = advertisements.iter().filter(|ad| ad.selects_node(node)).collect();
        if selected.is_empty() {
            return Err(Ineligible::NotSelected);
        }
        let session = self.inputs.sessions.get(name);
        let session = session.filter(|session| session.state == SessionState::Open);
        let session = session.ok_or(Ineligible::NoSession)?;
        if session.draining {
            return Err(Ineligible::Draining);
        }
        let facts = self.inputs.facts.get(name);
        let usable = facts.map(|facts| &facts.interfaces[..]).unwrap_or_default();
        let mut interfaces = BTreeSet::new();
        for advertisement in &selected {
            let may = |interface: &&Interface| match advertisement.names_interfaces() {
                true => advertisement.selects_interface(&interface.name),
                false if is_routed => interface.has_family_of(vip),
                false => interface.is_in_network_of(vip),
            };
            interfaces.extend(usable.iter().filter(may).map(|interface| interface.name.clone()));
        }
        let found = !interfaces.is_empty();
        interfaces.retain(|interface| !self.inputs.exclusions.exclude(interface));
        if !interfaces.is_empty() {
            return Ok(interfaces);
        }
        if found {
            return Err(Ineligible::InterfaceExcluded);
        }
        let unusable = facts.map(|facts| &facts.unusable[..]).unwrap_or_default();
        if let Some(it) =
            unusable.iter().find(|it| selected.iter().any(|ad| would_match(vip, ad, it)))
        {
            return Err(if it.is_unreached {
                Ineligible::NotReached
            } else {
                Ineligible::NoUsableInterface
            });
        }
        match selected.iter().any(|ad| !ad.names_interfaces()) {
            true => Err(Ineligible::NotInSubnet),
            false => Err(Ineligible::NoSuchInterface),
        }
    }
}

/// Whether the node could announce the VIP on this interface if the interface were usable.
fn would_match(vip: IpAddr, advertisement: &Advertisement, interface: &Unusable) -> bool {
    match advertisement.names_interfaces() {
        true => advertisement.selects_interface(&interface.name),
        false => may_be_in_network_of(vip, interface),
    }
}

/// The kernel removes the IPv6 addresses of an interface that is down. So an interface without IPv6
/// addresses may belong to any IPv6 network.
fn may_be_in_network_of(vip: IpAddr, Unusable { addresses, .. }: &Unusable) -> bool {
    addresses.iter().any(|network| network.contains(vip))
        || (vip.is_ipv6() && !addresses.iter().any(IpNetwork::is_ipv6))
}

/// The old value if it equals the new one, so that VIPs with equal values share one copy.
fn reuse_if_equal<T: PartialEq>(old: &Arc<T>, new: T) -> Arc<T> {
    if **old == new { Arc::clone(old) } else { Arc::new(new) }
}

/// Whether anything takes the packets of the Service: an endpoint, or Cilium's proxy.
pub(super) fn is_servable(service: &ServiceWithEndpoints) -> bool {
    service.has_proxy() || service.endpoints().any(can_serve)
}

/// Whether the endpoint can take new flows if there is no better one. A terminating pod that still
/// serves counts, as in MetalLB and kube-proxy.
fn can_serve(endpoint: &Endpoint) -> bool {
    endpoint.ready || endpoint.serving
}
