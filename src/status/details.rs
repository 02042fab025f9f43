//! What the cluster says about one Service, for `herald diagnose`: the report itself knows only those
//! Services that are load balancers here.

use std::collections::BTreeMap;
use std::net::IpAddr;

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
}

/// One endpoint of a Service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EndpointDetails {
    /// The pod.
    pub address: IpAddr,
    /// Ports of the Service that lead to it.
    pub ports: Vec<u16>,
}
