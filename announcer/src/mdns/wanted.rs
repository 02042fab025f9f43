//! What the speaker wants of names, and what it learns. Plain values.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

/// All names of the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WantedNames {
    /// By name, such as `web.local`.
    pub hosts: BTreeMap<String, Host>,
    /// The addresses of all nodes. What they say is no conflict: it may be late.
    pub peers: BTreeSet<IpAddr>,
}

/// What a name stands for.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Host {
    /// Of both families.
    pub addresses: BTreeSet<IpAddr>,
    /// The ports, by their type such as `_http._tcp`.
    pub services: BTreeMap<String, u16>,
    /// What this node does about it.
    pub role: Role,
    /// Where it does that.
    pub interfaces: BTreeSet<String>,
}

/// What this node does about a name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Role {
    /// Nothing: another node says it.
    #[default]
    None,
    /// It tests once whether it can look the name up at this other node.
    Test(String),
    /// It asks whether anybody has the name, and then says it.
    Take,
    /// The same, but the cluster has the name already, so it answers meanwhile.
    Continue,
}

/// What became of the names with a role.
pub type NameStates = BTreeMap<String, NameState>;

/// What became of a name; the worse, the later.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum NameState {
    /// This node says it.
    Announced,
    /// This node asks whether anybody has it.
    Probing,
    /// This other node should say it, and no answer came.
    Unheard(String),
    /// No socket can be opened, for this reason.
    NoSocket(String),
    /// The machine with this address has it.
    Conflict(IpAddr),
}
