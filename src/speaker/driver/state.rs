//! What the driver remembers between two rounds. Plain values.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use herald_announcer::Links;
use herald_leader_election::{BootTime, Wanted};

use crate::election::released_claims::Released;
use crate::election::urgent_claims::UrgentChanges;
use crate::facts::Facts;
use crate::gateways::Gateways;
use crate::interfaces::listening::Listening;
use crate::node_addresses::Before;
use crate::shared::Shared;
use crate::speaker::decide::{Decision, Memory, Put};
use crate::status::KernelRefusal;

#[derive(Default)]
pub(super) struct LastRound {
    /// The last decision that was carried out. None until this process has a session of its own: until
    /// then the kernel keeps what an earlier process wrote.
    pub decision: Option<Decision>,
    /// Whether this node might announce.
    pub has_session: bool,
    /// Since when it may not.
    pub without_session: Option<BootTime>,
    /// What the election was told last.
    pub wanted: Option<Shared<Wanted>>,
    /// What the other nodes were told last.
    pub facts: Option<Facts>,
    /// The gateways of this machine.
    pub gateways: Gateways,
    /// The ports at which programs of this machine listen.
    pub listening: Listening,
    /// Services that had the nodes' addresses.
    pub at_nodes: Before,
    /// The interfaces to which the data plane was attached.
    pub links: Option<Arc<Links>>,
    /// The urgent changes in its view.
    pub urgent_changes: UrgentChanges,
    /// The claims that this node has released.
    pub released: Released,
    /// What makes the next decision faster.
    pub memory: Memory,
}

/// What was begun and is not finished.
#[derive(Default)]
pub(super) struct Unfinished {
    /// Clients wait for the next round.
    pub is_urgent: bool,
    /// Why the data plane has not taken the last decision, if so.
    pub refusal: Option<(KernelRefusal, String)>,
    /// The last decision was not reported to the API server.
    pub is_unreported: bool,
    /// Records that were sent to the election and do not show yet, with the time of sending.
    pub records: BTreeMap<String, (Put, BootTime)>,
    /// When the speaker began to leave.
    pub leaving_since: Option<BootTime>,
    /// The election was told to give all claims away.
    pub is_drained: bool,
    /// It is this node's turn to attach native XDP.
    pub has_turn: bool,
}

/// How many rounds there were, and how long they took together.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Rounds {
    pub count: u64,
    pub time: Duration,
}
