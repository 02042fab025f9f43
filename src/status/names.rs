//! The names of the local network in a report.

use std::collections::BTreeMap;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use crate::label::Named;
use crate::names::NameReason;

/// One name that an object asks for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Name {
    pub wanted: String,
    /// What clients can look up, if anything: the same, or with a number after a conflict.
    pub name: Option<String>,
    /// Who asks, as `Kind namespace/name`.
    pub object: String,
    pub addresses: Vec<IpAddr>,
    /// Ports by their type of DNS-SD.
    pub services: BTreeMap<String, u16>,
    /// The node that says it.
    pub node: Option<String>,
    /// Why clients cannot look the wanted name up, if so.
    pub reason: Option<Named<NameReason>>,
    pub detail: String,
}
