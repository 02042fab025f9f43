//! What this node wants of its own session, and what it was granted: data only.
//!
//! `renewing` has what is done with it.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use crate::model::{BootTime, Claim, ClaimKey, MAX_FACTS, NodeName};
use crate::raft::command::Command;
use crate::raft::machine::Machine;

/// Renewals that may still be answered; answers to older ones are of no use.
pub(super) const MOST_OUTSTANDING: usize = 64;

/// What this node wants of its session, and what it was granted.
pub(super) struct OwnSession {
    pub(super) epoch: u64,
    pub(super) facts: Arc<[u8]>,
    /// Claims that this node releases, and in which term.
    pub(super) releasing: BTreeMap<ClaimKey, u64>,
    pub(super) draining: bool,
    /// Moves asked for here, not seen in the applied state yet: to whom, in which term of the
    /// claim, and until when it is worth repeating.
    pub(super) moving: BTreeMap<ClaimKey, (NodeName, u64, BootTime)>,
    /// The same for nodes to be emptied or used again.
    pub(super) drain_requests: BTreeMap<NodeName, (bool, BootTime)>,
    /// When to stop at the latest, once asked to.
    pub(super) closing: Option<BootTime>,
    /// The rest of this process stands still.
    pub(super) stands_still: bool,
    /// The session that is closed because of that. There is no way back: the request may be under way.
    pub(super) given_up: Option<u64>,
    /// What was last asked of which leader in which term of raft.
    pub(super) asked: Option<(Vec<Command>, (u64, u64))>,
    /// When that was.
    pub(super) asked_at: BootTime,
    pub(super) seq: u64,
    pub(super) outstanding: VecDeque<(u64, BootTime)>,
    pub(super) renew_due: bool,
    pub(super) granted: Option<BootTime>,
}

impl OwnSession {
    pub(super) fn new(epoch: u64, facts: Vec<u8>, now: BootTime) -> Self {
        Self {
            epoch,
            facts: Arc::from(facts),
            releasing: BTreeMap::new(),
            draining: false,
            moving: BTreeMap::new(),
            drain_requests: BTreeMap::new(),
            closing: None,
            stands_still: false,
            given_up: None,
            asked: None,
            asked_at: now,
            // Never a number that an earlier process has used: answers to it may still arrive.
            seq: now.as_nanos(),
            outstanding: VecDeque::new(),
            renew_due: true,
            granted: None,
        }
    }

    pub(super) fn set_facts(&mut self, facts: Vec<u8>) {
        if facts.len() <= MAX_FACTS {
            self.facts = Arc::from(facts);
        }
    }

    /// Whether this node drains or closes, so that it takes nothing more.
    pub(super) fn leaves(&self) -> bool {
        self.draining || self.ends()
    }

    /// Whether this session is being closed.
    pub(super) fn ends(&self) -> bool {
        self.closing.is_some() || self.given_up == Some(self.epoch)
    }

    /// Whether this node, if it holds the claim, is about to release it.
    pub(super) fn gives_up(&self, claim: &Claim) -> bool {
        self.leaves() || self.releasing.get(&claim.key) == Some(&claim.term)
    }

    /// Forgets what others asked for here and is done, cannot be, or was asked too long ago.
    pub(super) fn forget_asked(&mut self, machine: &Machine, now: BootTime) {
        self.moving.retain(|key, (to, term, until)| {
            let asked = machine.moves.get(key).is_some_and(|(t, of)| t == to && of == term);
            let same = machine.claims.get(key).is_some_and(|claim| claim.term == *term);
            same && !asked && now < *until
        });
        self.drain_requests.retain(|node, (drained, until)| {
            machine.drained.contains(node) != *drained && now < *until
        });
    }

    /// Forgets releases that are done.
    pub(super) fn forget_given_up(&mut self, machine: &Machine, me: &NodeName) {
        self.releasing.retain(|key, term| {
            machine.claims.get(key).is_some_and(|claim| {
                claim.term == *term && claim.holder.as_ref().is_some_and(|(node, _)| node == me)
            })
        });
    }
}
