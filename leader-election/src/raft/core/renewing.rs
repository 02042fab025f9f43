//! This node's own session: opened, renewed, drained, closed.
//!
//! All of it is level-triggered: what is wanted is compared with what is applied, and asked for
//! once per heartbeat until it is so. A grant counts only for the term of the leader that gave it,
//! for the session this process has open in its own applied state, and from the moment this node
//! sent the renewal. Nothing else may extend a deadline.

use std::sync::Arc;

use super::action::{Action, Batch};
use super::disk::Part;
use super::own_session::MOST_OUTSTANDING;
use super::state::{Core, Out};
use crate::model::{BootTime, ClaimKey, NodeName, SessionState};
use crate::raft::command::Command;
use crate::raft::frame::{Frame, Renewal};

/// A request about other nodes is repeated for this many ttl; then whoever asked has seen that it
/// had no effect.
const ASKING_TTLS: u32 = 5;

impl Core {
    pub(super) fn release(&mut self, key: ClaimKey, out: &mut Out) {
        let Some(claim) = self.machine.claims.get(&key) else { return };
        if claim.holder.as_ref().is_some_and(|(node, _)| *node == self.me) {
            self.session.releasing.insert(key, claim.term);
            out.view_changed = true;
        }
    }

    fn asks_until(&self) -> BootTime {
        self.now + self.timing.ttl * ASKING_TTLS + self.disk.allowance()
    }

    pub(super) fn ask_to_move(&mut self, key: ClaimKey, to: NodeName) {
        let until = self.asks_until();
        if let Some(claim) = self.machine.claims.get(&key) {
            self.session.moving.insert(key, (to, claim.term, until));
        }
    }

    pub(super) fn ask_to_drain(&mut self, node: NodeName, drained: bool) {
        let until = self.asks_until();
        self.session.drain_requests.insert(node, (drained, until));
    }

    pub(super) fn drain(&mut self, out: &mut Out) {
        out.view_changed |= !self.session.draining;
        self.session.draining = true;
    }

    pub(super) fn close(&mut self, out: &mut Out) {
        if self.session.closing.is_none() {
            // One of two nodes has its vote to give up as well.
            let steps = 1 + u32::from(self.is_needed_by_partner());
            let time = (self.timing.ttl * 2 + self.disk.allowance()) * steps;
            self.session.closing = Some(self.now + time);
            self.silence(out);
            out.view_changed = true;
        }
    }

    /// Compares what this node wants with the applied state, and asks for the difference.
    pub(super) fn keep_session(&mut self, heartbeat: bool, out: &mut Out) {
        if let Some(session) = self.machine.sessions.get(&self.me) {
            let ended = session.state != SessionState::Open && self.session.closing.is_none();
            // A higher epoch of this node means that its state directory was lost.
            if session.epoch > self.session.epoch || (session.epoch == self.session.epoch && ended)
            {
                self.session.epoch = session.epoch + 1;
                let epoch = Some(self.session.epoch);
                let batch = Batch { epoch, ..Batch::default() };
                self.write(Action::Persist(batch), Part::Identity, out);
                self.silence(out);
                out.view_changed = true;
            }
        }
        self.give_up_if_standing_still(out);
        self.session.forget_asked(&self.machine, self.now);
        let requests = self.requests();
        if requests.is_empty() {
            self.session.asked = None;
            return;
        }
        let asked = (requests, self.led_by);
        // A slow disk answers late; more copies of a request would only make it slower.
        let repeats_at = self.session.asked_at + self.disk.allowance();
        let repeats = heartbeat && self.now >= repeats_at;
        if !repeats && self.session.asked.as_ref() == Some(&asked) {
            return;
        }
        for request in &asked.0 {
            self.submit(request.clone(), out);
        }
        (self.session.asked, self.session.asked_at) = (Some(asked), self.now);
    }

    /// A node whose work stands still would not announce what it is given. Alone, it is better than none: its kernel
    /// goes on.
    fn give_up_if_standing_still(&mut self, out: &mut Out) {
        let takes = |node: &NodeName| *node != self.me && self.machine.takes(node);
        if self.session.stands_still
            && !self.session.ends()
            && self.machine.is_open(&self.me, self.session.epoch)
            && self.machine.sessions.keys().any(takes)
        {
            self.session.given_up = Some(self.session.epoch);
            self.silence(out);
            out.view_changed = true;
        }
    }

    fn requests(&self) -> Vec<Command> {
        let (node, epoch) = (self.me.clone(), self.session.epoch);
        let facts = Arc::clone(&self.session.facts);
        let session = self.machine.sessions.get(&node);
        if !self.is_latest() {
            return Vec::new();
        }
        let open = session.filter(|s| s.epoch == epoch && s.state == SessionState::Open);
        let Some(session) = open else {
            return match self.session.ends() || self.session.stands_still {
                true => Vec::new(),
                false => vec![Command::OpenSession { node, epoch, facts }],
            };
        };
        if self.session.ends() {
            return vec![Command::CloseSession { node, epoch }];
        }
        let mut requests = Vec::new();
        if session.facts != facts {
            requests.push(Command::SetFacts { node: node.clone(), epoch, facts });
        }
        if self.session.draining && !session.draining {
            requests.push(Command::Drain { node: node.clone(), epoch });
        }
        for (key, (to, term, _)) in &self.session.moving {
            let (to, by) = (to.clone(), node.clone());
            requests.push(Command::Move { key: *key, to, term: *term, by });
        }
        for (emptied, (drained, _)) in &self.session.drain_requests {
            let (drained, by) = (*drained, node.clone());
            requests.push(Command::SetDrained { node: emptied.clone(), drained, by });
        }
        for (key, term) in &self.session.releasing {
            let (key, term, node) = (*key, *term, node.clone());
            requests.push(Command::Release { key, node, epoch, term });
        }
        requests
    }

    /// Tells the leader that this node lives: once per heartbeat, and at once to a new leader or
    /// with a new session.
    pub(super) fn renew(&mut self, heartbeat: bool, out: &mut Out) {
        if !heartbeat && !self.session.renew_due {
            return;
        }
        self.session.renew_due = false;
        let (leader, raft_term) = self.led_by;
        let stops = self.session.closing.is_some() || self.disk.hangs(self.now);
        if self.leadership.is_some() || stops {
            return;
        }
        let Some(leader) = self.name_of(leader).filter(|_| self.is_member()) else { return };
        self.session.seq += 1;
        let (seq, epoch) = (self.session.seq, self.session.epoch);
        self.session.outstanding.push_back((seq, self.now));
        if self.session.outstanding.len() > MOST_OUTSTANDING {
            self.session.outstanding.pop_front();
        }
        let id = self.raft.raft.id;
        out.send(leader, Frame::Renew(id, Renewal { raft_term, epoch, seq }));
    }

    pub(super) fn take_grant(&mut self, from: u64, grant: Renewal) {
        let of_my_leader = self.leadership.is_none()
            && from == self.raft.raft.leader_id
            && grant.raft_term == self.raft.raft.term;
        let of_my_session = self.session.closing.is_none()
            && grant.epoch == self.session.epoch
            && self.machine.is_open(&self.me, grant.epoch);
        if !of_my_leader || !of_my_session {
            return;
        }
        let outstanding = &mut self.session.outstanding;
        let Some(place) = outstanding.iter().position(|(seq, _)| *seq == grant.seq) else { return };
        let (_, sent) = outstanding[place];
        outstanding.drain(..=place);
        self.session.granted = self.session.granted.max(Some(sent + self.timing.grant()));
    }

    /// Stops once there is nothing left to hand over, or no more time for it.
    pub(super) fn finish_closing(&mut self, heartbeat: bool, out: &mut Out) {
        let Some(latest) = self.session.closing else { return };
        let said_goodbye = !self.is_latest() || !self.machine.is_open(&self.me, self.session.epoch);
        let led_on = match &self.leadership {
            None => !self.is_needed_by_partner(),
            Some(_) if !said_goodbye => false,
            Some(_) => self.hand_leadership_on(heartbeat, out),
        };
        self.stopped |= (said_goodbye && led_on) || self.now >= latest;
    }
}
