//! A node of the cluster.

use std::collections::BTreeMap;
use std::net::IpAddr;

use ipnetwork::IpNetwork;
use serde::{Deserialize, Serialize};

/// A node of the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Node {
    pub name: String,
    /// Its internal addresses, in the order of the Node object.
    pub addresses: Vec<IpAddr>,
    /// Its external addresses, by which others know it where a router translates them.
    pub external_addresses: Vec<IpAddr>,
    /// Its labels, for advertisements that select nodes.
    pub labels: BTreeMap<String, String>,
    /// Whether it has the label `node.kubernetes.io/exclude-from-external-load-balancers`.
    pub excluded: bool,
    /// Whether its condition NetworkUnavailable is true.
    pub network_unavailable: bool,
    /// Whether it has a condition Ready that is not true.
    pub not_ready: bool,
    /// Whether it is cordoned (spec.unschedulable).
    pub cordoned: bool,
    /// The networks of its pods (spec.podCIDRs), if Kubernetes assigns them.
    pub pod_networks: Vec<IpNetwork>,
    /// The share of new flows that each of its pods gets, compared with pods of other nodes: the
    /// annotation [`WEIGHT`], from 0 to [`MOST_WEIGHT`]. A node without it has the weight 1.
    pub weight: Option<u32>,
    /// The value of the annotation, if it is not a valid weight.
    pub bad_weight: Option<String>,
}

impl Node {
    /// Whether one of the addresses is its own, internal or external.
    pub fn has_any(&self, addresses: &[IpAddr]) -> bool {
        addresses
            .iter()
            .any(|it| self.addresses.contains(it) || self.external_addresses.contains(it))
    }
}

/// The annotation with a node's weight.
pub const WEIGHT: &str = "herald.io/weight";
/// The greatest weight. A slot table has about a hundred slots for each backend. A backend with
/// less than a hundredth of the others' weight could get no slot at all.
pub const MOST_WEIGHT: u32 = 100;
