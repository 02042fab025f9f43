//! The state of one node's protocol core: data only.
//!
//! What happens to it is in the other files of this directory, each with its own `impl Core`; start
//! at [`super`]. Every field may be read and changed there and nowhere else.

use std::collections::{BTreeMap, BTreeSet};

use ::raft::RawNode;

use super::action::Action;
use super::config::Patience;
use super::disk::{Disk, Part, Slowest};
use super::fitting::Fitting;
use super::leadership::Leadership;
use super::own_session::OwnSession;
use crate::model::{BootTime, NodeName, Wanted};
use crate::placement::fnv1a;
use crate::raft::frame::{Frame, JoinRequest};
use crate::raft::machine::Machine;
use crate::raft::membership::Voters;
use crate::raft::store::Store;
use crate::raft::version::Versions;
use crate::timing::{Durations, Timing};

/// The protocol state of one node.
pub struct Core {
    pub(super) me: NodeName,
    /// The nodes of the source.
    pub(super) nodes: BTreeSet<NodeName>,
    pub(super) voters: Voters,
    /// Ids of nodes that are no members by what is applied here, as their frames named them.
    pub(super) seen_ids: BTreeMap<NodeName, u64>,
    /// The versions that this speaker can take part in.
    pub(super) versions: Versions,
    /// Those of the others, as their connections began.
    pub(super) spoken: BTreeMap<NodeName, Versions>,
    pub(super) spare_claims: usize,
    /// What this speaker was started with. A leader brings it into force.
    pub(super) wanted_timing: Option<Timing>,
    /// What this node goes by (`timing`).
    pub(super) timing: Durations,
    /// The log may have a change of the timing that is not decided.
    pub(super) timing_due: bool,
    pub(super) fitting: Fitting,
    pub(super) pair: Pair,
    pub(super) patience: Patience,
    pub(super) seed: u64,
    /// Until this node is a member.
    pub(super) joining: Option<Joining>,
    /// The state directory has no raft id yet.
    pub(super) needs_id: bool,
    pub(super) started: bool,
    pub(super) compact_due: bool,
    pub(super) raft: RawNode<Store>,
    pub(super) disk: Disk,
    pub(super) machine: Machine,
    pub(super) session: OwnSession,
    pub(super) leadership: Option<Leadership>,
    pub(super) wanted: Option<Wanted>,
    /// When this process began.
    pub(super) started_at: BootTime,
    pub(super) now: BootTime,
    pub(super) next_tick: BootTime,
    /// When this node next does what it does once per heartbeat.
    pub(super) next_heartbeat: BootTime,
    /// It is to be done now.
    pub(super) heartbeat: bool,
    /// This node votes for nobody before this time: it promised so to a leader, or an earlier
    /// process may have.
    pub(super) votes_from: BootTime,
    pub(super) candidacy: Candidacy,
    /// Raft's leader and term as last seen.
    pub(super) led_by: (u64, u64),
    /// What the fence was last set to.
    pub(super) deadline: Option<BootTime>,
    /// The term in which this node led when its process ended, until it campaigns for the next one.
    pub(super) resumes: Option<u64>,
    /// That next term, once it has campaigned for it.
    pub(super) resumed: Option<u64>,
    /// An entry that this version does not know. Nothing is applied from there on.
    pub(super) unreadable: Option<u64>,
    pub(super) stopped: bool,
}

/// What one call of [`Core::handle`] has gathered so far.
#[derive(Default)]
pub(super) struct Out {
    pub(super) silenced: bool,
    /// Writes to the log on disk, in order.
    pub(super) writes: Vec<Action>,
    /// Frames, each with what must be on disk before it leaves.
    pub(super) frames: Vec<(Part, Action)>,
    pub(super) refused: Vec<Action>,
    pub(super) view_changed: bool,
}

/// What a node has learned while it is no member.
#[derive(Default)]
pub(super) struct Joining {
    /// Answers of other nodes that are new, to this process.
    pub(super) answers: BTreeMap<NodeName, (JoinRequest, BootTime)>,
    /// When a member last answered: there is a cluster.
    pub(super) cluster_exists: Option<BootTime>,
    /// Since when the node that this one lets found is no node of the source.
    pub(super) unlisted: Option<BootTime>,
}

/// What one of two nodes knows about the other.
#[derive(Default)]
pub(super) struct Pair {
    /// This node is the only voter, and does not lead before it knows that the other one does not.
    pub(super) holds_back: bool,
    /// The end of this node's last lease as a leader.
    pub(super) led_until: BootTime,
    /// When the other one's raft was last heard.
    pub(super) heard: Option<BootTime>,
    /// When the first and the last of the rounds in a row began in which nobody answered for a VIP.
    pub(super) silent: Option<(BootTime, BootTime)>,
}

/// When to campaign next.
pub(super) struct Candidacy {
    pub(super) at: BootTime,
    pub(super) attempts: u32,
    pub(super) random: u64,
    /// Of which term the votes were asked for last, and when.
    pub(super) asked: Option<(u64, BootTime)>,
    /// How long the others took to vote, at worst lately.
    pub(super) votes_took: Slowest,
}

impl Out {
    pub(super) fn send(&mut self, to: NodeName, frame: Frame) {
        self.frames.push((Part::Identity, Action::Send(to, frame)));
    }
}

impl Candidacy {
    pub(super) fn new(seed: u64) -> Self {
        Self {
            at: BootTime::SILENT,
            attempts: 0,
            random: seed,
            asked: None,
            votes_took: Slowest::default(),
        }
    }

    pub(super) fn not_before(&mut self, at: BootTime) {
        self.at = self.at.max(at);
    }

    /// From this core's own random numbers: the library's come from the system, and no two runs of
    /// a test would be the same.
    pub(super) fn draw(&mut self, below: u64) -> u64 {
        self.random = self.random.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = fnv1a(self.random.to_be_bytes());
        (mixed ^ (mixed >> 31)) % below.max(1)
    }
}
