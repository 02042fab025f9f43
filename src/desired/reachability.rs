//! At which MAC this node reaches each other node, or why it cannot (pure).
//!
//! A flow goes to the node of its pod by this MAC, out of the interface at which it came in. So the
//! node must be in a network of that interface. Behind a router nobody has its MAC: what is sent to it
//! is lost.

use std::collections::BTreeMap;
use std::net::IpAddr;

use herald_leader_election::{NodeName, View};

use super::reasons::Unused;
use crate::facts::{Facts, Forwarding, Interface};
use crate::observed::Advertisement;

/// The MAC of a node, or the reason why it cannot be used.
type Reached = Result<[u8; 6], Unused>;

/// How this node reaches the nodes that have ever had a session.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Reachability {
    /// This node's usable interfaces.
    ours: Vec<Interface>,
    nodes: BTreeMap<NodeName, Node>,
}

/// How a node is reached.
#[derive(Clone, Debug, PartialEq)]
struct Node {
    /// From those of this node's interfaces that have a network in common with it.
    from: BTreeMap<String, Reached>,
    /// From all others.
    otherwise: Reached,
}

impl Reachability {
    /// Reads the facts of all nodes. `gone` are those that do not answer on the link any more.
    pub fn of(
        me: &NodeName,
        view: &View,
        facts: &BTreeMap<NodeName, Facts>,
        is_gone: impl Fn(&NodeName) -> bool,
    ) -> Self {
        let interfaces = |node: &NodeName| match facts.get(node) {
            Some(facts) => &facts.interfaces[..],
            None => &[],
        };
        let ours = interfaces(me);
        let reached = |node: &NodeName| {
            // A node whose speaker has ended still delivers, because its programs stay in the kernel.
            // It stops only when the node itself is gone.
            if is_gone(node) {
                return Node { from: BTreeMap::new(), otherwise: Err(Unused::NodeSessionLost) };
            }
            // For this node's own pods any MAC will do. While none of its interfaces can be used it
            // sends nothing, and its tables stay as they are.
            let is_anywhere = node == me || ours.is_empty();
            let any = interfaces(node).first().and_then(Interface::mac).filter(|_| is_anywhere);
            let from = ours.iter().filter(|_| !is_anywhere).filter_map(|from| {
                Some((from.name.clone(), reached_from(from, interfaces(node))?))
            });
            Node { from: from.collect(), otherwise: any.ok_or(Unused::NoInterface) }
        };
        let nodes = view.sessions.keys().map(|node| (node.clone(), reached(node)));
        Self { ours: ours.to_vec(), nodes: nodes.collect() }
    }

    /// The interface of this node at which packets for a VIP come in while it holds the VIP.
    pub fn entrance(&self, vip: IpAddr, advertisements: &[&Advertisement]) -> Option<&str> {
        let is_announced_on =
            |it: &Interface| advertisements.iter().any(|ad| ad.selects_interface(&it.name));
        // `min_by_key` returns the first of several equal elements.
        let best =
            self.ours.iter().min_by_key(|it| (!is_announced_on(it), !it.is_in_network_of(vip)));
        best.map(|interface| &interface.name[..])
    }

    /// The MAC at which a node is reached from an interface of this node.
    pub fn mac(&self, node: &str, from: Option<&str>) -> Reached {
        let Some(node) = self.nodes.get(node) else { return Err(Unused::NodeSessionLost) };
        from.and_then(|from| node.from.get(from)).copied().unwrap_or(node.otherwise)
    }
}

/// The MAC of that interface of a node that is in a network of `from`; one with XDP, if possible.
fn reached_from(from: &Interface, theirs: &[Interface]) -> Option<Reached> {
    if from.own_pods && from.forwarding == Forwarding::Programs {
        return Some(Err(Unused::OnOtherNode));
    }
    let shared = theirs.iter().filter(|it| it.shares_network_with(from));
    let interface = shared.min_by_key(|it| it.forwarding != Forwarding::Programs)?;
    // A node without XDP cannot deliver what this node's program sends to it. If this node has no XDP
    // either, kube-proxy forwards everything.
    Some(match (interface.forwarding, from.forwarding) {
        (Forwarding::Off, Forwarding::Programs) => Err(Unused::NodeWithoutXdp),
        _ => interface.mac().ok_or(Unused::NoInterface),
    })
}

#[cfg(test)]
mod tests;
