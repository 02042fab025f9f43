//! Going on when most voters are lost for good, because somebody says that they are.
//!
//! No leader can be elected then, and no node can know whether the others still answer for VIPs. This node
//! begins a new cluster with what it knows, as its only member. The nodes that are left ask it, learn that
//! they are no members, and join like removed ones. The argument is (17) in [`crate::raft`].

use super::library::fresh_id;
use super::state::{Core, Out};
use crate::model::{NodeName, SessionState};
use crate::raft::machine::Machine;

/// The lost voters may have decided things that this node never learned. Terms of claims and positions in
/// the log only grow, so the new ones begin further on than the lost ones can have come.
const AHEAD: u64 = 1 << 20;

impl Core {
    /// Does nothing while there is a leader, or may be one.
    pub(super) fn recover(&mut self, out: &mut Out) {
        if !self.hears_no_leader() || self.session.closing.is_some() {
            return;
        }
        self.pair.holds_back = false;
        self.go_on_alone(None, out);
    }

    /// Without a `last_lead` the new cluster waits before it gives anything out.
    pub(super) fn go_on_alone(&mut self, last_lead: Option<NodeName>, out: &mut Out) {
        let mut machine = self.machine.clone();
        for claim in machine.claims.values_mut() {
            (claim.holder, claim.term) = (None, claim.term + AHEAD);
        }
        machine.forgotten += if machine.forgotten > 0 { AHEAD } else { 0 };
        machine.applied += AHEAD;
        for session in machine.sessions.values_mut() {
            if session.state == SessionState::Open {
                session.state = SessionState::Revoked;
            }
        }
        let machine = Machine { last_lead, moves: [].into(), ..machine };
        let id = fresh_id(self.seed ^ self.raft.raft.id ^ self.now.as_nanos());
        self.silence(out);
        self.begin_cluster(id, machine, out);
        out.view_changed = true;
    }
}
