//! Which Services Herald gives addresses to.

use clap::ValueEnum;

use crate::observed::{BGP, HERALD, L2_ANNOUNCER, Node, Observed, Service};

/// The operator's settings for the assignment of addresses.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Config {
    /// The loadBalancerClass that Herald serves. For `None` see [`Config::serves`].
    pub class: Option<String>,
    /// What happens to Services without a class, if `class` is `None`.
    pub classless: Classless,
    /// Whether Services that no pool serves get the nodes' addresses ([`crate::node_addresses`]).
    pub at_nodes: NodeAddresses,
}

/// When Services that no pool serves get the nodes' addresses.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum NodeAddresses {
    /// In a cluster of K3s, in place of its ServiceLB.
    #[default]
    OnK3s,
    /// Everywhere.
    Always,
    /// Nowhere: they wait for a pool.
    Never,
}

/// K3s' nodes have this label with the value `k3s`.
const INSTANCE_TYPE: &str = "node.kubernetes.io/instance-type";

/// What happens to Services without a loadBalancerClass.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum Classless {
    /// They get addresses.
    #[default]
    #[value(name = "lbipam")]
    Served,
    /// They are left to other load balancers (Cilium's `default-lb-service-ipam: none`).
    #[value(name = "none")]
    Ignored,
}

impl Config {
    /// Whether the Service gets its addresses from Herald. If no class is configured, Herald serves
    /// Services without a class, with its own class and with Cilium's classes.
    pub fn serves(&self, service: &Service) -> bool {
        let is_ours = match (&self.class, service.class.as_deref()) {
            (Some(ours), class) => class == Some(ours),
            (None, None) => self.classless == Classless::Served,
            (None, Some(class)) => matches!(class, HERALD | L2_ANNOUNCER | BGP),
        };
        service.load_balancer && is_ours
    }

    /// Whether Services that no pool serves get the nodes' addresses.
    pub fn uses_nodes(&self, observed: &Observed) -> bool {
        match self.at_nodes {
            NodeAddresses::OnK3s => is_k3s(observed),
            NodeAddresses::Always => true,
            NodeAddresses::Never => false,
        }
    }
}

/// Whether the nodes are K3s' own.
pub(super) fn is_k3s(observed: &Observed) -> bool {
    let is_one = |node: &Node| node.labels.get(INSTANCE_TYPE).is_some_and(|it| it == "k3s");
    observed.nodes.values().any(is_one)
}
