//! What the allocator asks of each product.

use std::collections::{BTreeMap, BTreeSet};

use crate::observed::{IpFamily, Observed, Service};

pub struct Rules {
    /// The addresses of one Service may come from several pools.
    pub spans_pools: bool,
    /// A Service gets the addresses that are there, also if it requires more.
    pub assigns_in_part: bool,
    /// A Service that requests addresses has just these, however many, of whatever families.
    pub follows_requests: bool,
    /// A Service may ask for a pool by its name.
    pub has_named_pools: bool,
    /// An address that can be shared goes before a free one.
    pub shares_first: bool,
    /// The pool's field that leaves out the ends of its ranges.
    pub ends_option: &'static str,
    /// The families that a Service should have, the preferred one first; at least one.
    pub families: fn(&Service, NodeFamilies) -> Vec<IpFamily>,
    pub sharing_class: fn(&Service) -> Class<'_>,
    /// Why two Services may not share an address, even if their ports differ.
    pub sharing_conflict: fn(&Service, &Service) -> Option<&'static str>,
    /// Whether the pods of two Services with the policy Local count as different ones.
    pub have_other_pods: fn(&Service, &Service) -> bool,
}

/// Everything about a Service that matters for sharing, except its ports. Services of one class may
/// share with the same others.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Class<'a> {
    /// It shares with nobody.
    Alone,
    /// MetalLB: the key, and the pods that must be the same.
    MetalLb(&'a str, Option<&'a Labels>),
    /// Cilium: the key, the namespace, the other namespaces that may share (`None`: all), whether
    /// Services with other pods may share, and its own pods if its policy is Local.
    Cilium(&'a str, &'a str, Option<&'a BTreeSet<String>>, bool, Option<&'a Labels>),
}

pub type Labels = BTreeMap<String, String>;

/// The families of the Nodes' addresses.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct NodeFamilies {
    pub v4: bool,
    pub v6: bool,
}

impl NodeFamilies {
    /// Of all Nodes.
    pub fn of(observed: &Observed) -> Self {
        let addresses = || observed.nodes.values().flat_map(|node| &node.addresses);
        Self {
            v4: addresses().any(std::net::IpAddr::is_ipv4),
            v6: addresses().any(std::net::IpAddr::is_ipv6),
        }
    }

    pub fn enables(self, family: IpFamily, service: &Service) -> bool {
        let is_known = self.v4 || self.v6 || !service.cluster_ips.is_empty();
        let by_nodes = match family {
            IpFamily::V4 => self.v4,
            IpFamily::V6 => self.v6,
        };
        let by_service = service.cluster_ips.iter().any(|ip| IpFamily::of(*ip) == family);
        !is_known || by_nodes || by_service
    }
}
