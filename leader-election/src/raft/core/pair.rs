//! Two nodes: both vote, and one goes on alone when the network shows that the other one is gone.
//!
//! Both may run and only not reach each other by raft. Then both find the same, and they must never go on at the
//! same time: the first by name does, and the second waits until it would have heard that one answer for the
//! VIPs. The argument is (18) in [`crate::raft`].

use std::time::Duration;

use super::state::{Core, Out};
use crate::model::{BootTime, NodeName, SessionState};
use crate::raft::frame::Frame;
use crate::raft::membership::Voters;
use crate::witness::{Finding, Witness};

/// A round of questions that began longer ago says nothing about the present: this node stood still.
const FRESH: Duration = Duration::from_secs(1);
/// Rounds that begin further apart than this do not count together.
const GAP: Duration = Duration::from_secs(2);
/// A round that begins within this time after the other node was missed is ahead of any that this one makes.
const PROMPT: Duration = Duration::from_millis(200);
/// How long the VIPs must be silent while the other machine runs: for the first node by name, and for the second.
const WHILE_IT_RUNS: [Duration; 2] = [Duration::from_secs(1), Duration::from_secs(3)];
/// The same while its speaker is heard: an election on slow disks may still succeed.
const WHILE_IT_SPEAKS: [Duration; 2] = [Duration::from_secs(10), Duration::from_secs(20)];

impl Core {
    /// The other one of two nodes, if there is no leader without it and nothing that one granted is left.
    pub fn missing(&self) -> Option<&NodeName> {
        let partner = self.partner().filter(|_| self.now >= self.missed_at())?;
        let votes = self.machine.voters().any(|voter| voter == self.raft.raft.id);
        let needs_it = self.pair.holds_back || !self.votes_alone();
        let can = self.session.closing.is_none() && !self.disk.hangs(self.now);
        (votes && needs_it && can).then_some(partner)
    }

    fn missed_at(&self) -> BootTime {
        self.pair.led_until.max(self.votes_from) + self.timing.patience()
    }

    /// The other node, if the source has two and there is no further member.
    fn partner(&self) -> Option<&NodeName> {
        let mut members = self.machine.members.values();
        let is_pair = self.voters == Voters::Witnessed
            && self.nodes.len() == 2
            && members.all(|member| self.nodes.contains(&member.node));
        self.nodes.iter().find(|node| is_pair && **node != self.me)
    }

    fn votes_alone(&self) -> bool {
        self.machine.voters().eq([self.raft.raft.id])
    }

    /// As a leader: whether the other one of two nodes should vote. One that leaves gives its vote up first.
    pub(super) fn both_should_vote(&self) -> bool {
        let session = self.partner().and_then(|node| self.machine.sessions.get(node));
        session.is_some_and(|session| session.state != SessionState::Closed && !session.draining)
    }

    /// Whether the other one of two nodes would be silent if this one ended now.
    pub(super) fn is_needed_by_partner(&self) -> bool {
        self.partner().is_some() && self.machine.voters().count() == 2
    }

    /// At the start. The only voter must not simply lead on: the other node may have gone on alone meanwhile.
    pub(super) fn hold_back_if_alone(&mut self) {
        let has_run = self.partner().is_some_and(|node| self.machine.sessions.contains_key(node));
        self.pair.holds_back = has_run && self.votes_alone();
    }

    /// Once per call.
    pub(super) fn follow_pair(&mut self) {
        let lease = self.leadership.as_ref().and_then(|leadership| leadership.lease);
        self.pair.led_until = self.pair.led_until.max(lease.unwrap_or_default());
        self.pair.holds_back &= self.partner().is_some() && self.votes_alone();
    }

    /// Notes what a frame says about the other one of two nodes.
    pub(super) fn hear_partner(&mut self, from: &NodeName, frame: &Frame, out: &mut Out) {
        if self.partner() != Some(from) {
            return;
        }
        match frame {
            // It has no vote, and will get none without a leader.
            Frame::JoinRequest(_) => self.pair.holds_back = false,
            // It is still a member here.
            Frame::Renew(id, _) if self.machine.id_of(from) == Some(*id) => {
                self.pair.holds_back = false;
            }
            // It leads a cluster without this node. It hears the same of this one, unless it is a member here.
            Frame::ClusterExists
                if self.votes_alone()
                    && (self.pair.holds_back
                        || self.machine.id_of(from).is_some()
                        || self.me > *from) =>
            {
                tracing::warn!(node = from.as_str(), "the other node went on alone: joining it");
                self.leadership = None;
                self.take_removed(self.raft.raft.id, out);
            }
            Frame::Raft(message) if !self.pair.holds_back && message.to == self.raft.raft.id => {
                self.pair.heard = Some(self.now);
            }
            _ => {}
        }
    }

    /// Goes on alone, if the rounds up to this one allow it.
    pub(super) fn take_witness(&mut self, Witness { asked_at, finding }: Witness, out: &mut Out) {
        let before = self.pair.silent.take();
        let Some(partner) = self.missing().cloned() else { return };
        let missed_at = self.missed_at();
        if asked_at < missed_at || self.now.since(asked_at) > FRESH {
            return;
        }
        let before = before.filter(|(_, last)| *last >= missed_at && asked_at.since(*last) < GAP);
        let since = before.map_or(asked_at, |(first, _)| first);
        let place = usize::from(self.me > partner);
        let speaks = self.pair.heard.is_some_and(|at| at >= missed_at && self.now.since(at) < GAP);
        let was_led = self.pair.led_until.max(self.votes_from) > self.started_at + FRESH;
        let wait = match finding {
            Finding::CutOff | Finding::VipAnswered => return,
            Finding::NothingToAsk if place > 0 => return,
            _ if speaks => WHILE_IT_SPEAKS[place],
            Finding::NodeSilent => Duration::ZERO,
            _ if place == 0 && was_led && since.since(missed_at) < PROMPT => Duration::ZERO,
            _ => WHILE_IT_RUNS[place] + self.disk.allowance() * 4 * u32::from(place > 0),
        };
        if asked_at.since(since) < wait {
            self.pair.silent = Some((since, asked_at));
            return;
        }
        tracing::warn!(node = partner.as_str(), ?finding, "the other node is gone: going on alone");
        if !std::mem::take(&mut self.pair.holds_back) {
            self.leadership = None;
            self.go_on_alone(Some(self.me.clone()), out);
        }
    }
}
