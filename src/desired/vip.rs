//! A wanted VIP: who may hold it and where its traffic goes (pure data).

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;

use herald_leader_election::NodeName;

use super::reasons::{Ineligible, Uncertain, Unused};
use crate::observed::{Protocol, ServiceName};

/// Stands in [`Vip::pool`] if the VIP is one of a Service's externalIPs and from no pool. No pool
/// can have this name: names in Kubernetes have no capital letters.
pub const EXTERNAL: &str = "externalIPs";

/// One wanted VIP.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Vip {
    /// The Services that use it: more than one if they share it.
    pub services: Vec<ServiceName>,
    /// The name of its pool; [`EXTERNAL`] if it is from no pool.
    pub pool: String,
    /// The nodes that may hold it, each with the interfaces on which to announce it.
    pub eligible: Arc<BTreeMap<NodeName, BTreeSet<String>>>,
    /// The nodes that may not hold it, each with the reason.
    pub ineligible: Arc<BTreeMap<NodeName, Ineligible>>,
    /// The weight of each preferred node. Other nodes are absent.
    pub preference: BTreeMap<NodeName, u32>,
    /// The endpoints of all Services, once for each Service port.
    pub backends: Vec<Candidate>,
    /// Services whose endpoints all became unready at the same time. Their endpoints are still
    /// used: see `source::readiness`.
    pub kept: BTreeSet<ServiceName>,
    /// Services with ports whose packets Cilium's proxy takes, on whichever node they arrive.
    pub proxied: BTreeSet<ServiceName>,
    /// Set if the VIP is announced although a part of its configuration cannot be read.
    pub uncertain: Option<Uncertain>,
}

impl Vip {
    /// Whether nothing is different but where packets for it go.
    pub(super) fn differs_in_backends_alone(&self, other: &Self) -> bool {
        let Self { services, pool, eligible, ineligible, preference, uncertain, .. } = self;
        *services == other.services
            && *pool == other.pool
            && *eligible == other.eligible
            && *ineligible == other.ineligible
            && *preference == other.preference
            && *uncertain == other.uncertain
    }

    /// Whether the VIP is also the address of a node. The kernel's fence must not contain such an
    /// address: it would cut the node off.
    pub fn is_address_of_a_node(&self) -> bool {
        self.ineligible.values().any(|why| *why == Ineligible::AddressOfNode)
    }
}

/// An endpoint of one of the VIP's Services, at one Service port.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Candidate {
    /// The Service that the endpoint belongs to.
    pub service: ServiceName,
    /// The Service's port.
    pub port: u16,
    pub protocol: Protocol,
    /// The address and port of the pod.
    pub address: SocketAddr,
    /// The node of the pod, if it is known.
    pub node: Option<NodeName>,
    /// The MAC to which new flows are sent, or the reason why the backend gets none.
    pub target: Result<[u8; 6], Unused>,
    /// The MAC to which existing flows are sent, if the backend gets no new ones.
    pub draining: Option<[u8; 6]>,
    /// The share of new flows, compared with the other backends.
    pub weight: u32,
}
