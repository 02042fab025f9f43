//! The allocator's result: the addresses of each Service, the refusals with their reasons, and what
//! has changed.
//!
//! This is only data and its text for people. Nothing is decided here.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use super::reasons::{ChangeReason, RefusalReason};
use crate::observed::{IpFamily, ServiceName};
use crate::reason::Clause;

/// The addresses of a Service. By MetalLB's rules they are all from one pool and at most one of
/// each family; by Cilium's there may be any number, from any of its pools.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Assignment {
    /// The pool the addresses come from; the first one's, where there are several.
    pub pool: String,
    /// The VIPs, in the Service's order of families.
    pub addresses: Vec<IpAddr>,
}

impl Assignment {
    /// Whether it has an address of the family.
    pub fn has_family(&self, family: IpFamily) -> bool {
        self.addresses.iter().any(|address| IpFamily::of(*address) == family)
    }
}

impl fmt::Display for Assignment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} from pool {}", list(&self.addresses), self.pool)
    }
}

/// What should be assigned.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Plan {
    /// Every Service that has addresses.
    pub assignments: BTreeMap<ServiceName, Assignment>,
    /// Every Service that does not have what it wants. A live Service that asks for something new
    /// which is impossible is in both maps: it keeps what it has.
    pub refusals: BTreeMap<ServiceName, Refusal>,
    /// How the assignments differ from those before, in order of names.
    pub changes: Vec<Change>,
    /// Services that have addresses from Herald but are not served by it any more.
    pub released: BTreeSet<ServiceName>,
    /// kube-proxy binds the addresses of Services to every node (IPVS). Those of other nodes must not be
    /// among them.
    pub binds_addresses: bool,
}

/// Why a Service does not have what it wants.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Refusal {
    /// The named reason.
    #[serde(serialize_with = "crate::label::serialize")]
    pub reason: RefusalReason,
    /// The reason in words, with names and addresses.
    pub message: String,
}

impl Refusal {
    pub(super) fn new(reason: RefusalReason, message: impl Into<String>) -> Self {
        Self { reason, message: message.into() }
    }

    pub(super) fn input_incomplete(missing: &str, addresses: &[IpAddr]) -> Self {
        let message = format!(
            "keeps {} though its {missing} is unknown: there is none yet, or what defines it is \
             invalid",
            list(addresses)
        );
        Self::new(RefusalReason::InputIncomplete, message)
    }
}

/// One Service's assignment has changed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Change {
    pub service: ServiceName,
    /// What it had.
    pub from: Option<Assignment>,
    /// What it has.
    pub to: Option<Assignment>,
    /// Why.
    #[serde(serialize_with = "crate::label::serialize")]
    pub reason: ChangeReason,
}

impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: ", self.service)?;
        match (&self.from, &self.to) {
            (Some(from), Some(to)) => write!(f, "{from} became {to}")?,
            (None, Some(to)) => write!(f, "{to} assigned")?,
            (Some(from), None) => write!(f, "{from} released")?,
            (None, None) => f.write_str("nothing changed")?,
        }
        write!(f, ", because {}", self.reason.clause())
    }
}

/// Addresses as people read them.
pub(super) fn list(addresses: &[IpAddr]) -> String {
    let words: Vec<_> = addresses.iter().map(IpAddr::to_string).collect();
    words.join(", ")
}
