//! When this node campaigns to become the raft leader.
//!
//! The raft library counts ticks and draws its timeout at random. After the leader's death two
//! nodes then often ask for votes in the same moment, or one asks while another still keeps its
//! promise, and the next attempt is a whole timeout away (measured in the simulation: 1252 ms at
//! worst with default timing). So the core decides when: right after the promises have run out, one
//! node after the other by a rank that all nodes compute alike, and again soon if nobody won. A
//! node must never campaign, which is a vote for itself, before its own promise has run out.
//!
//! There is one exception: a leader's process that is started again leads on at once. Its kernel
//! still answers by the quorum lease of the process before it, and that lease ends before any
//! follower may campaign: by the rule for everybody else, the VIPs would be silent until an
//! election is over, and a speaker that was only restarted would lose them. But the promises that
//! the lease rests on were made to this very node, so they do not forbid a vote for it ((12) in
//! [`crate::raft`]). It must never campaign this way unless its own disk proves that it led in the
//! last term it knew of, and only once: whoever was elected meanwhile has the votes of the next
//! term.
//!
//! There is as much time for it as the lease has left when the process ends: the lease less the age
//! of the last question that a quorum answered, which is a heartbeat at most. That is 72 to 122 ms
//! with the fast profile and 245 to 345 ms by default; a follower has the ttl less the age of its
//! last renewal, 147 to 197 ms and 493 to 593 ms. A process that is back later finds its VIPs
//! silent.

use ::raft::StateRole;
use ::raft::eraftpb::{Message, MessageType};

use super::state::{Core, Out};
use crate::model::{BootTime, NodeName};
use crate::placement::fnv1a;
use crate::raft::command::Command;
use crate::raft::image::Image;

/// What raft puts into a vote request that its leader asked for (raft thesis, section 3.10).
pub(super) const TRANSFER: &[u8] = b"CampaignTransfer";

impl Core {
    /// When this node campaigns if nothing happens before; never if it leads, is closing, or does
    /// not vote.
    pub(super) fn campaigns_at(&self) -> Option<BootTime> {
        let may = self.raft.raft.state != StateRole::Leader
            && self.raft.raft.promotable()
            && self.session.closing.is_none()
            && !self.pair.holds_back
            && self.is_log_durable()
            && self.disk.has_vote();
        may.then(|| self.candidacy.at.max(self.votes_from))
    }

    pub(super) fn campaign_if_due(&mut self) {
        if self.campaigns_at().is_none_or(|at| self.now < at) {
            return;
        }
        if self.candidacy.attempts == 0 {
            self.lapsed(self.now);
        }
        // Fails only where this node cannot be elected.
        let _ = self.raft.campaign();
        let wait = self.timing.campaigns_again_after(self.rank(), self.candidacy.attempts);
        let most = u64::try_from(self.timing.turn().as_nanos()).unwrap_or(u64::MAX);
        let jitter = self.candidacy.draw(most);
        self.candidacy.at = self.now + wait + BootTime::from_nanos(jitter).0;
        self.candidacy.attempts = self.candidacy.attempts.saturating_add(1);
    }

    /// A leader lives: the wait begins anew, the shortest for the node that is next in rank.
    pub(super) fn leader_seen(&mut self) {
        self.candidacy.at = self.now + self.timing.campaigns_after(self.rank());
        self.candidacy.attempts = 0;
    }

    /// Who votes forgets its leader when it campaigns. All others would believe in a dead one for ever.
    pub(super) fn forget_silent_leader(&mut self, out: &mut Out) {
        if self.raft.raft.leader_id != 0 && self.hears_no_leader() {
            self.raft.raft.leader_id = 0;
            self.process_ready(out);
        }
    }

    /// If the answer to this candidate was yes, it gets the time to win.
    pub(super) fn may_have_voted(&mut self, candidate: u64) {
        let yes = self.raft.raft.msgs.last().is_some_and(|answer| {
            let kind = answer.get_msg_type();
            let votes =
                [MessageType::MsgRequestVoteResponse, MessageType::MsgRequestPreVoteResponse];
            votes.contains(&kind) && answer.to == candidate && !answer.reject
        });
        if yes {
            let wait = self.timing.campaigns_again_after(self.rank() + 1, 0);
            self.candidacy.not_before(self.now + wait + self.disk.allowance());
        }
    }

    /// This node's vote is on disk, so it leaves now: the candidate gets the time to win. If this
    /// node is the candidate itself, its requests leave now, and votes take as long as they took
    /// before.
    pub(super) fn vote_is_durable(&mut self) {
        let raft = &self.raft.raft;
        if raft.state == StateRole::Leader || raft.leader_id != 0 {
            return;
        }
        let is_candidate = raft.vote == raft.id;
        let (rank, attempts) = match is_candidate {
            true => (self.rank(), self.candidacy.attempts.saturating_sub(1)),
            false => (self.rank() + 1, 0),
        };
        if is_candidate {
            self.candidacy.asked = Some((raft.term, self.now));
        }
        let wait = self.timing.campaigns_again_after(rank, attempts);
        let voting = self.disk.allowance().max(self.candidacy.votes_took.longest() * 2);
        self.candidacy.not_before(self.now + wait + voting);
    }

    /// A vote of this term has arrived, in time or not: the next candidacy waits long enough.
    pub(super) fn measure_vote(&mut self, term: u64) {
        if let Some((_, asked)) = self.candidacy.asked.filter(|(of, _)| *of == term) {
            self.candidacy.votes_took.measured(self.now.since(asked));
        }
    }

    /// This node's place among those that may succeed the present leader. The order differs from
    /// term to term, so that no node always comes first.
    fn rank(&self) -> u32 {
        let raft = &self.raft.raft;
        let place = |id: u64| fnv1a(id.to_be_bytes().into_iter().chain(raft.term.to_be_bytes()));
        let mine = place(raft.id);
        let voters = self.machine.voters();
        let before = voters.filter(|id| *id != raft.leader_id && place(*id) < mine);
        u32::try_from(before.count()).unwrap_or(u32::MAX)
    }

    /// Campaigns at once if the process before this one led.
    pub(super) fn resume_leadership(&mut self) {
        let Some(term) = self.resumes.take() else { return };
        if self.pair.holds_back
            || !self.is_member()
            || !self.is_latest()
            || self.raft.raft.term != term
        {
            return;
        }
        self.resumed = Some(term + 1);
        // As if the leader, which this node was, had asked it to take over: without a round of
        // questions before, and not refused on account of promises (raft thesis, section 3.10).
        let mut message = Message { to: self.raft.raft.id, ..Message::default() };
        message.set_msg_type(MessageType::MsgTimeoutNow);
        // Declined where this node cannot be elected.
        let _ = self.raft.step(message);
    }

    /// Whether the kernel still answers by the lease that the process before this one had as
    /// leader.
    pub(super) fn keeps_announcing(&self, elected_in: Option<u64>) -> bool {
        elected_in.is_some() && elected_in == self.resumed && self.deadline.is_none()
    }

    /// Keeps a `Lead` of the present term in this leader's log: a restart needs it as proof.
    pub(super) fn log_leadership(&mut self) {
        let lead = self
            .leadership
            .as_ref()
            .is_some_and(|leadership| leadership.term == self.raft.raft.term);
        if lead {
            let node = self.me.clone();
            // If it is not taken, only the next process loses its short cut.
            self.propose(&Command::Lead { node });
        }
    }
}

/// The term in which the process before this one led, if it knew of no later one.
///
/// Its `Lead` of that term has to stand in the log itself: one in the state that replaced the log's
/// begin may be of an earlier term.
pub(super) fn led_last(image: &Image, me: &NodeName) -> Option<u64> {
    let term = image.hard.term;
    let led = image.hard.vote == image.id
        && image.entries.iter().filter(|entry| entry.term == term).any(|entry| {
            matches!(Command::decode(&entry.data), Ok(Command::Lead { node }) if node == *me)
        });
    led.then_some(term)
}
