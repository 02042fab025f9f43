//! Who takes part in raft, as far as this node knows.

use std::collections::{BTreeMap, BTreeSet};

use crate::model::{BootTime, NodeName};
use crate::raft::agreed_timing::AgreedTiming;
use crate::timing::Timing;
use crate::unreached::Unreached;
use crate::witness::Missing;

/// Who takes part in raft.
#[derive(Clone, Debug, Default)]
pub(crate) struct Group {
    /// Members, and whether each votes.
    pub(crate) members: BTreeMap<NodeName, bool>,
    /// What this node waits for, if it is no member yet.
    pub(crate) founding: Option<Founding>,
    /// The timing that was agreed on, and the one that this speaker was started with.
    pub(crate) timing: Option<(AgreedTiming, Timing)>,
    /// The other one of two nodes, while it is missing.
    pub(crate) missing: Option<Missing>,
    /// Nodes that do not answer.
    pub(crate) unreached: Unreached,
}

/// What a node waits for that is no member of any cluster yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Founding {
    /// Who could found the cluster. More than half of them must be up for that.
    pub founders: BTreeSet<NodeName>,
    /// Those of them that have not answered lately; if enough have, the one that they let found it.
    pub waiting_for: BTreeSet<NodeName>,
    /// There is a cluster, which has not taken this node in yet.
    pub cluster_exists: bool,
    /// Since when this process waits.
    pub since: BootTime,
}
