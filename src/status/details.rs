//! What the cluster says about one Service, for `herald diagnose`: the report itself knows only those
//! Services that are load balancers here.

use std::collections::BTreeMap;
use std::net::IpAddr;

use ipnetwork::IpNetwork;
use serde::{Deserialize, Serialize};

use crate::observed::Protocol;

/// One Service, of any type.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceDetails {
    /// `namespace/name`.
    pub name: String,
    /// Whether its type is LoadBalancer.
    pub is_load_balancer: bool,
    /// Whether Herald gives it addresses: Services can ask for another load balancer.
    pub is_served: bool,
    /// Its loadBalancerClass.
    pub class: Option<String>,
    /// The labels of its pods.
    pub selector: BTreeMap<String, String>,
    pub ports: Vec<PortDetails>,
    /// Its endpoints, as the EndpointSlices name them.
    pub endpoints: Vec<EndpointDetails>,
    /// The networks of its loadBalancerSourceRanges.
    #[serde(default)]
    pub source_ranges: Vec<String>,
    /// Whether its externalTrafficPolicy is Local.
    #[serde(default)]
    pub is_local: bool,
}

/// A port of a Service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PortDetails {
    /// The port at the VIP.
    pub port: u16,
    /// The targetPort: a number, or the name of a port of the pods.
    pub target: String,
    /// Its protocol; an older speaker does not say.
    #[serde(default)]
    pub protocol: Option<Protocol>,
    /// What it speaks, if that is known: `http`, `ssh`.
    #[serde(default)]
    pub application: Option<String>,
}

/// One endpoint of a Service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EndpointDetails {
    /// The pod.
    pub address: IpAddr,
    /// Ports of the Service that lead to it.
    pub ports: Vec<u16>,
}

/// What a test client needs to know.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NetworkDetails {
    /// The networks of this node's interfaces.
    pub subnets: Vec<Subnet>,
    /// The nodes, by their MACs.
    pub nodes: BTreeMap<String, String>,
}

/// One network of this node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Subnet {
    pub interface: String,
    pub index: u32,
    pub mac: String,
    /// With this node's address.
    pub network: IpNetwork,
    /// Addresses that nobody should have: of pools, and given to no Service.
    pub spare: Vec<IpAddr>,
    /// The gateway and the other nodes.
    pub neighbours: Vec<IpAddr>,
}
