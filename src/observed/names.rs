//! Which names of the local network objects ask for. All are in lower case and end with `.local`.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use serde::{Deserialize, Serialize};

/// What a Service says about its names, and about what its ports speak.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Naming {
    /// `None` if it says nothing; empty if it wants none.
    pub names: Option<BTreeSet<String>>,
    /// Ports by their type of DNS-SD, such as `_http._tcp`, in place of the well-known ones.
    pub types: Option<BTreeMap<String, u16>>,
    /// The `appProtocol` of ports, by the name of the port.
    pub protocols: BTreeMap<String, String>,
}

/// An Ingress, a Gateway or an HTTPRoute.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Route {
    pub names: BTreeSet<String>,
    /// What its controller has written into its status.
    pub addresses: BTreeSet<IpAddr>,
    /// The Gateways that have accepted it: namespace and name.
    pub gateways: BTreeSet<(String, String)>,
    /// When it was created, as text that sorts like time.
    pub created: String,
}
