//! A Service: what its author wrote, what the API server decided, and what was reported back.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use ipnetwork::IpNetwork;
use serde::{Deserialize, Serialize};

use super::names::Naming;
use super::range::IpFamily;
use super::service_name::ServiceName;

/// A Service, with the defaults of Kubernetes filled in.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Service {
    /// Namespace and name.
    pub name: ServiceName,
    /// Whether the type is LoadBalancer.
    pub load_balancer: bool,
    /// The loadBalancerClass: the load balancer that serves it.
    pub class: Option<String>,
    /// The ports it listens on.
    pub ports: Vec<ServicePort>,
    /// `None` for most Services.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub naming: Option<Box<Naming>>,
    /// One or two distinct families, the preferred one first.
    pub ip_families: Vec<IpFamily>,
    /// Whether it needs one or two address families.
    pub family_policy: FamilyPolicy,
    /// Whether `ip_families` are defaults, because the Service lists none.
    pub has_default_families: bool,
    /// Its cluster IPs, once the API server has assigned them.
    pub cluster_ips: Vec<IpAddr>,
    /// The addresses that it requests. Empty: any address.
    pub requested: Vec<IpAddr>,
    /// Which endpoints may carry its traffic.
    pub external_traffic_policy: TrafficPolicy,
    /// Whether a client stays with its endpoint.
    pub session_affinity: SessionAffinity,
    /// Labels, for pools and announcements that select Services.
    pub labels: BTreeMap<String, String>,
    /// The labels of its pods.
    pub selector: BTreeMap<String, String>,
    /// Whether Cilium made it for its proxy, which takes the packets of every port that no pod
    /// serves.
    pub is_for_proxy: bool,
    /// How many addresses of each family it requests.
    pub address_count: Option<usize>,
    /// The MetalLB pool that it requests.
    pub requested_pool: Option<String>,
    /// Why its requests are invalid or contradict each other, whatever the kind of the pool.
    pub contradiction: Option<String>,
    /// Why its requests contradict each other by MetalLB's rules only.
    pub metallb_contradiction: Option<String>,
    /// MetalLB's sharing key; never empty.
    pub sharing_key: Option<String>,
    pub cilium_sharing: Option<CiliumSharing>,
    /// The networks of clients that may reach it (loadBalancerSourceRanges). Empty: all clients. If
    /// the field has values but none of them is valid, these are networks without any client.
    pub source_ranges: BTreeSet<IpNetwork>,
    /// The invalid values of that field.
    pub bad_source_ranges: Vec<String>,
    /// Its externalIPs. Herald does not assign them, but may announce them.
    pub external_ips: Vec<IpAddr>,
    /// The deprecated annotations that it uses.
    #[serde(skip_deserializing)]
    pub deprecated: Vec<&'static str>,
    /// The addresses that it had when its pool disappeared. It gets them again if this is possible.
    pub previous: Vec<IpAddr>,
    /// What its status and annotations say about its addresses.
    pub reported: Reported,
    /// Somebody deletes it, and it waits for whoever is to clean up its load balancer
    /// ([`CLEANUP`]).
    #[serde(skip)]
    pub awaits_cleanup: bool,
    /// All of its finalizers but that one.
    #[serde(skip)]
    pub other_finalizers: Vec<String>,
    /// When it was created, as RFC 3339 in UTC; empty when unknown.
    pub created: String,
    /// Its UID; empty if unknown.
    pub uid: String,
    /// Its resource version, so that a write does not overwrite newer changes; empty if unknown.
    pub resource_version: String,
}

/// Cilium's annotations about sharing.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CiliumSharing {
    /// The key; never empty.
    pub key: String,
    /// Which other namespaces it shares with.
    pub grants: Grants,
    /// Whether it shares with Services of other pods though its traffic policy is Local.
    pub permits_different_pods: bool,
}

/// Namespaces that a Service shares an address with, besides its own.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Grants {
    Every,
    /// These.
    Named(BTreeSet<String>),
}

impl Default for Grants {
    fn default() -> Self {
        Self::Named(BTreeSet::new())
    }
}

/// What a Service's status and annotations say about its addresses.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reported {
    /// The addresses in its status.
    pub addresses: Vec<IpAddr>,
    /// The pool that an annotation names.
    pub pool: Option<String>,
    /// The addresses that Herald has assigned, by Herald's own annotation. `None` if the annotation
    /// is missing.
    pub assigned: Option<Vec<IpAddr>>,
    /// The conditions in its status.
    pub conditions: Vec<serde_json::Value>,
    /// Names in its status that stand in place of addresses. Herald never writes any.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub host_names: Vec<String>,
    /// Another load balancer that has written into an annotation that it serves the Service.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub marked_by: Option<String>,
    /// The program that wrote the addresses into the status, by the name that it gave to the API
    /// server.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub writer: Option<String>,
}

impl Reported {
    /// Those of the addresses that Herald has assigned.
    pub fn ours(&self) -> impl Iterator<Item = IpAddr> {
        self.addresses.iter().copied().filter(|it| self.is_assigned(*it))
    }

    /// Those of the addresses that somebody else has assigned.
    pub fn others(&self) -> impl Iterator<Item = IpAddr> {
        self.addresses.iter().copied().filter(|it| !self.is_assigned(*it))
    }

    /// Whether somebody else has assigned any part of what the status has.
    pub fn has_others(&self) -> bool {
        !self.host_names.is_empty() || self.others().next().is_some()
    }

    /// Whether an address that Herald has assigned is missing in the status, and nobody has put
    /// another one in its place. Herald writes both in one request, so somebody has taken it off.
    pub fn is_taken_off(&self) -> bool {
        let mut assigned = self.assigned.iter().flatten();
        !self.has_others() && assigned.any(|it| !self.addresses.contains(it))
    }

    fn is_assigned(&self, address: IpAddr) -> bool {
        self.assigned.iter().flatten().any(|it| *it == address)
    }

    /// Whether the status has Cilium's condition about requests for addresses. Cilium writes it,
    /// and so does Herald in its place.
    pub fn has_cilium_condition(&self) -> bool {
        let is_one = |it: &serde_json::Value| {
            it["type"] == REQUEST_SATISFIED || it["type"] == OLD_REQUEST_SATISFIED
        };
        self.conditions.iter().any(is_one)
    }
}

impl Service {
    /// Whether Herald may announce its externalIPs. It may not if the Service is of another load
    /// balancer's class. Only the type LoadBalancer can have a class.
    pub fn may_announce_external_ips(&self) -> bool {
        matches!(self.class.as_deref(), None | Some(HERALD | L2_ANNOUNCER))
    }

    /// Sorts Services, the oldest first.
    pub fn age(&self) -> (&str, &ServiceName) {
        (&self.created, &self.name)
    }

    /// Whether its class is one of Cilium's.
    pub fn is_of_cilium_class(&self) -> bool {
        matches!(self.class.as_deref(), Some(L2_ANNOUNCER | BGP))
    }

    /// Its labels with Cilium's pseudo labels, which overwrite those of the same name.
    pub fn labels_with_pseudo(&self) -> BTreeMap<String, String> {
        let mut labels = self.labels.clone();
        labels.insert("io.kubernetes.service.namespace".into(), self.name.namespace.clone());
        labels.insert("io.kubernetes.service.name".into(), self.name.name.clone());
        labels
    }

    /// Whether the two Services have no port in common.
    pub fn ports_differ(&self, other: &Self) -> bool {
        !other.listeners().any(|listener| self.listens_on(listener))
    }

    /// All protocols and ports on which it listens.
    pub fn listeners(&self) -> impl Iterator<Item = Listener> {
        self.ports.iter().map(|port| (port.protocol, port.port))
    }

    /// Whether it listens on this protocol and port.
    pub fn listens_on(&self, listener: Listener) -> bool {
        self.listeners().any(|ours| ours == listener)
    }
}

/// A protocol, and a port at the VIP.
pub type Listener = (Protocol, u16);

/// Herald's own loadBalancerClass.
pub const HERALD: &str = "herald.io/herald";
/// Cilium's loadBalancerClass for L2 announcements.
pub const L2_ANNOUNCER: &str = "io.cilium/l2-announcer";
/// Cilium's loadBalancerClass for BGP: addresses are assigned, and but a BGP speaker announces
/// them.
pub const BGP: &str = "io.cilium/bgp-control-plane";

/// One port of a Service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServicePort {
    /// The name. The port of an endpoint has the same one. Empty if there is only one port.
    pub name: String,
    /// The transport protocol.
    pub protocol: Protocol,
    /// The port at the VIP.
    pub port: u16,
    /// The port at the pod, as its author wrote it. The endpoints have the resulting number.
    pub target: TargetPort,
}

/// The port at the pod.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum TargetPort {
    /// By number.
    Number(u16),
    /// By the name that the pod gives to one of its ports.
    Name(String),
}

/// A transport protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub enum Protocol {
    Tcp,
    Udp,
    Sctp,
}

/// Whether a Service needs one or two address families.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum FamilyPolicy {
    /// One address.
    #[default]
    SingleStack,
    /// Two addresses where that is possible, else one.
    PreferDualStack,
    /// Two addresses or none.
    RequireDualStack,
}

/// Which endpoints may carry traffic from outside.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum TrafficPolicy {
    /// Every endpoint.
    #[default]
    Cluster,
    /// Only those on the node that the traffic enters.
    Local,
}

/// Whether a client stays with its endpoint.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum SessionAffinity {
    /// Each connection goes anywhere.
    #[default]
    None,
    /// All connections of one client address go to one endpoint.
    ClientIp {
        /// The timeout that the Service requests.
        timeout: Duration,
    },
}

/// The annotation with which a Service requests several addresses of each family. Different nodes answer for
/// them.
pub const ADDRESSES: &str = "herald.io/addresses";
/// So many at most.
pub const MOST_ADDRESSES: usize = 8;
/// The annotation with the pool of a Service.
pub const ALLOCATED_FROM: &str = "metallb.io/ip-allocated-from-pool";
/// The annotation with the addresses that Herald has assigned to a Service. When Herald stops to
/// serve a Service, it removes only these addresses from it.
pub const ASSIGNED: &str = "herald.io/assigned-addresses";
/// The name under which the API server notes what Herald has written (`managedFields`).
pub const WRITER: &str = "herald";
/// The finalizer by which a Service stays until its load balancer is cleaned up. The service controller
/// of cloud providers sets it and takes it off (kubernetes.io, "Garbage collecting load balancers"); so do
/// those of kube-vip and K3s.
pub const CLEANUP: &str = "service.kubernetes.io/load-balancer-cleanup";
/// The type of Cilium's condition that says whether a Service has the addresses it wants.
pub const REQUEST_SATISFIED: &str = "cilium.io/IPAMRequestSatisfied";
/// The name of this condition in older versions of Cilium.
pub const OLD_REQUEST_SATISFIED: &str = "io.cilium/lb-ipam-request-satisfied";
/// The annotation with the addresses that a Service had when its pool disappeared.
pub const PREVIOUS: &str = "herald.io/previous-addresses";
