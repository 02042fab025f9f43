//! The protocol over API objects as a function of input and time: no clock, socket, task or file.
//!
//! [`LeaseCore::handle`] takes one input and the present time and returns what is to be done, in
//! order. It never has more than one write under way for an object, and believes nothing of a write
//! whose answer it does not know. Read the argument in [`super`] first.

mod claims;
mod forgetting;
mod input;
mod reverted;
mod sessions;
mod state;
mod view;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

pub use self::input::{LeaseAction, LeaseConfig, LeaseInput};
pub use self::state::LeaseCore;

use self::state::{Known, Pending, RETRY};
use super::object::{Answer, ClaimObject, Object, ObjectKey, SessionObject, Version, Write};
use super::timing;
use crate::error::Error;
use crate::model::{BootTime, ClaimKey, MAX_FACTS, NodeName, SessionState};
use crate::request::Request;

impl LeaseCore {
    /// The core of a process that starts now; it learns its epoch from its own session object.
    ///
    /// # Errors
    /// If the durations do not go together or the facts are too large.
    pub fn new(config: LeaseConfig, now: BootTime) -> Result<Self, Error> {
        config.timing.check()?;
        if config.facts.len() > MAX_FACTS {
            return Err(Error::FactsTooLarge { size: config.facts.len() });
        }
        Ok(Self {
            me: config.node,
            place: Arc::from(config.place),
            timing: config.timing,
            started: now,
            facts: Arc::from(config.facts),
            epoch: None,
            sessions: BTreeMap::new(),
            claims: BTreeMap::new(),
            gone: BTreeMap::new(),
            forgotten: 0,
            listed: false,
            settled_at: now,
            alive_since: None,
            wanted: None,
            releasing: BTreeMap::new(),
            moving: BTreeMap::new(),
            emptying: BTreeMap::new(),
            putting: BTreeMap::new(),
            draining: false,
            closing: None,
            pending: BTreeMap::new(),
            doubts: BTreeMap::new(),
            reverted: BTreeMap::new(),
            not_before: BTreeMap::new(),
            sent: VecDeque::new(),
            // Never a number that a process before this one has used on this boot.
            renewal: now.as_nanos(),
            renew_at: now,
            next_id: 0,
            now,
            valid: None,
            deadline: None,
            settled_life: None,
            shown: None,
            duplicate_reported: false,
            changes: 0,
            stopped: false,
        })
    }

    /// When to call [`LeaseCore::handle`] with [`LeaseInput::Tick`] if nothing happens before.
    pub fn next_deadline(&self) -> Option<BootTime> {
        let stale = self
            .sessions
            .iter()
            .filter(|(node, known)| **node != self.me && known.object.state == SessionState::Open)
            .map(|(_, known)| known.since + timing::patience(known.object.ttl));
        let waits = self.not_before.values().copied().chain(self.closing).chain(stale);
        let waits = waits.chain(self.unblocked_at());
        let next = waits.filter(|at| *at > self.now).chain([self.renew_at]).min();
        // Whatever else is due may wait for a renewal's answer; never busily.
        let soonest = self.now + Duration::from_millis(1);
        (!self.stopped).then(|| next.unwrap_or(self.renew_at).max(soonest))
    }

    /// Takes one input at the time `now`, read after the input was received, and says what to do.
    pub fn handle(&mut self, input: impl Into<LeaseInput>, now: BootTime) -> Vec<LeaseAction> {
        self.handle_all([input.into()], now)
    }

    /// Takes inputs in their order, the time being read after the last of them was received. One
    /// decision for all, since its cost grows with the number of claims.
    pub fn handle_all(
        &mut self,
        inputs: impl IntoIterator<Item = LeaseInput>,
        now: BootTime,
    ) -> Vec<LeaseAction> {
        let mut actions = Vec::new();
        if self.stopped {
            return actions;
        }
        self.now = now.max(self.now);
        let mut reads: Vec<ObjectKey> = inputs.into_iter().flat_map(|it| self.take(it)).collect();
        // It may still happen; then its version shows, or that of a later write forbids it.
        let given_up = self.now.earlier(self.timing.renew);
        let overdue = |(_, pending): &(&ObjectKey, &Pending)| pending.sent <= given_up;
        let lost: Vec<ObjectKey> =
            self.pending.iter().filter(overdue).map(|(key, _)| key.clone()).collect();
        for key in lost {
            self.pending.remove(&key);
            reads.push(key);
        }
        let now = self.now;
        self.not_before.retain(|_, at| *at > now);
        let forgotten = self.forgotten;
        self.reverted.retain(|_, it| now < it.until || it.term > forgotten);
        let mut writes = Vec::new();
        if self.listed {
            self.keep_session(&mut writes);
            self.revoke_silent(&mut writes);
            self.keep_claims(&mut writes);
            self.keep_records(&mut writes);
            self.tell_others(&mut writes);
            if writes.iter().any(|write| write.key == ObjectKey::Session(self.me.clone())) {
                self.forget_unwanted(&mut writes);
            }
        }
        self.notice_settled();
        let has_duplicate = self.has_duplicate();
        if has_duplicate && !self.duplicate_reported {
            actions.push(LeaseAction::DuplicateName);
        }
        self.duplicate_reported = has_duplicate;
        let deadline = self.deadline_now();
        if deadline < self.deadline {
            self.deadline = deadline;
            actions.push(LeaseAction::SetDeadline(deadline));
        }
        // The view changes before the deadline is extended: the announced VIPs follow from the
        // view.
        self.publish(&mut actions);
        if deadline != self.deadline {
            self.deadline = deadline;
            actions.push(LeaseAction::SetDeadline(deadline));
        }
        self.read(reads, &mut actions);
        actions.extend(writes.into_iter().map(LeaseAction::Write));
        self.finish_closing(&mut actions);
        actions
    }

    /// Whether the input may wait for others to come, in a burst: it tells of claims alone. What
    /// must be silent meanwhile is so by its deadline.
    pub fn may_wait(&self, input: &LeaseInput) -> bool {
        match input {
            LeaseInput::Seen(key, ..) | LeaseInput::Gone(key) | LeaseInput::Found(_, key, _) => {
                matches!(key, ObjectKey::Claim(_))
            }
            LeaseInput::Answered(id, _) => {
                let of = |node| self.pending.get(&ObjectKey::Session(NodeName::clone(node)));
                !self.sessions.keys().chain([&self.me]).filter_map(of).any(|it| it.write.id == *id)
            }
            LeaseInput::Request(Request::Wanted(_)) => true,
            _ => false,
        }
    }

    fn take(&mut self, input: LeaseInput) -> Vec<ObjectKey> {
        match input {
            LeaseInput::Tick => {}
            LeaseInput::Seen(key, object, version) => self.see(key, object, version),
            LeaseInput::Listed => {
                if !self.listed {
                    self.settled_at = self.now + self.timing.renew;
                }
                self.listed = true;
            }
            LeaseInput::Gone(ObjectKey::Claim(key)) => self.miss(key),
            LeaseInput::Gone(key) => self.lose(key),
            LeaseInput::Found(id, key, found) => self.take_read(id, key, found),
            LeaseInput::Answered(id, answer) => return self.take_answer(id, answer),
            LeaseInput::Request(request) => self.take_request(request),
        }
        Vec::new()
    }

    fn take_request(&mut self, request: Request) {
        match request {
            Request::Wanted(wanted) => self.wanted = Some(wanted),
            Request::Facts(facts) if facts.len() <= MAX_FACTS => self.facts = Arc::from(facts),
            // Objects of the API server have no members.
            Request::Facts(_)
            | Request::Nodes(_)
            | Request::Recover
            | Request::Witness(_)
            | Request::StandsStill
            | Request::Works => {}
            Request::Move(key, to) => {
                if let Some(known) = self.claims.get(&key) {
                    self.moving.insert(key, (to, known.object.term));
                }
            }
            Request::SetDrained(node, drained) => {
                self.emptying.insert(node, drained);
            }
            Request::Release(key) => {
                if let Some(known) = self.claims.get(&key).filter(|known| self.mine(&key, known)) {
                    self.releasing.insert(key, known.object.term);
                }
            }
            Request::Put { name, value, guard } => {
                self.putting.insert(name, (value.map(Arc::from), guard));
            }
            Request::Drain => self.draining = true,
            Request::Close => {
                self.closing = self.closing.or(Some(self.now + self.timing.ttl));
                self.valid = None;
            }
        }
    }

    /// A session is gone.
    fn lose(&mut self, key: ObjectKey) {
        let ObjectKey::Session(node) = key else { return };
        if node == self.me {
            self.valid = None;
        }
        self.sessions.remove(&node);
        self.gone.insert(node, self.now);
        self.changes += 1;
    }

    fn see(&mut self, key: ObjectKey, object: Object, version: Version) {
        let now = self.now;
        match (key, object) {
            (ObjectKey::Session(node), Object::Session(object)) => {
                let same = self.sessions.get(&node).is_some_and(|known| known.version == version);
                if same {
                    return;
                }
                if node == self.me {
                    self.see_own(&object, &version);
                }
                self.gone.remove(&node);
                self.sessions.insert(node, Known { object, version, since: now });
                self.changes += 1;
            }
            (ObjectKey::Claim(key), Object::Claim(object)) => {
                let known = self.claims.get(&key);
                let is_same = known.is_some_and(|known| known.version == version);
                let is_older = self.is_newer(&key, &object);
                // A watch that lags behind an answer must not bring back an older term; but the
                // claim may really have gone back (`reverted`).
                if is_older || (!is_same && self.is_reverted(&key, object.term)) {
                    self.doubt(key);
                } else {
                    self.learn(key, object, version);
                }
            }
            _ => {}
        }
    }

    /// This node's own session, as it is: which of its renewals are known to be written by
    /// that.
    fn see_own(&mut self, object: &SessionObject, version: &Version) {
        if Some(object.epoch) != self.epoch {
            return;
        }
        if self.is_elsewhere(object) {
            self.valid = None;
            return;
        }
        if object.state != SessionState::Open {
            self.valid = None;
            return;
        }
        let sent = self
            .sent
            .iter()
            .find(|(number, epoch, _)| *number == object.renewal && Some(*epoch) == self.epoch);
        let Some((_, _, sent)) = sent.copied() else { return };
        if self.closing.is_none() {
            self.valid = self.valid.max(Some(sent + self.grant()));
        }
        // What demands another version comes to nothing. A slow API server would tell that after half of
        // this renewal's time, which the next one needs.
        let key = ObjectKey::Session(self.me.clone());
        if self.pending.get(&key).is_some_and(|it| it.write.expected.as_ref() != Some(version)) {
            self.pending.remove(&key);
            self.renew_at = self.renew_at.min(sent + self.timing.renew);
        }
    }

    fn take_answer(&mut self, id: u64, answer: Answer) -> Vec<ObjectKey> {
        let found = self.pending.iter().find(|(_, pending)| pending.write.id == id);
        let Some(key) = found.map(|(key, _)| key.clone()) else { return Vec::new() };
        let Some(Pending { write, .. }) = self.pending.remove(&key) else { return Vec::new() };
        match answer {
            Answer::Written(version) => {
                match (key, write.object) {
                    (ObjectKey::Claim(key), None) => self.miss(key),
                    (key, None) => self.lose(key),
                    (ObjectKey::Claim(key), Some(Object::Claim(object)))
                        if !self.is_newer(&key, &object) =>
                    {
                        self.learn(key, object, version);
                    }
                    (key, Some(object)) => self.see(key, object, version),
                }
                Vec::new()
            }
            Answer::Conflict | Answer::Unknown => {
                self.not_before.insert(key.clone(), self.now + RETRY);
                vec![key]
            }
        }
    }

    /// Whether a later term than this is known.
    fn is_newer(&self, key: &ClaimKey, object: &ClaimObject) -> bool {
        self.claims.get(key).is_some_and(|known| known.object.term > object.term)
    }

    /// Whether this node holds it. A claim of a later session under its name than this process's
    /// own belongs to a duplicate, and was seen before that session itself: if this node wrote over
    /// it, the claim would be free while its holder announces it.
    fn mine(&self, key: &ClaimKey, claim: &Known<ClaimObject>) -> bool {
        let is_not_later = |epoch: u64| self.epoch.is_none_or(|own| epoch <= own);
        let holder = claim.object.holder.as_ref();
        holder.is_some_and(|(node, epoch)| *node == self.me && is_not_later(*epoch))
            && !self.is_free(claim)
            && !self.has_duplicate()
            && !self.is_blocked(key)
    }

    /// Whether nobody may announce by this claim any more: it is released, or the session that
    /// holds it is *known* to have ended. Objects are seen in any order, so a claim of a session
    /// that is newer than the one seen is held.
    fn is_free(&self, claim: &Known<ClaimObject>) -> bool {
        let Some((node, epoch)) = &claim.object.holder else { return true };
        match self.sessions.get(node) {
            Some(Known { object, .. }) => {
                let ended = object.state != SessionState::Open && *epoch <= object.epoch;
                *epoch < object.since || ended
            }
            // Deleted: its last renewal was seen by nobody, so all of a ttl is waited from now.
            None => {
                let gone = self.gone.get(node).copied().unwrap_or(claim.since);
                let ttl = claim.object.ttl.max(self.timing.ttl);
                self.now >= gone.max(claim.since) + timing::patience(ttl)
            }
        }
    }

    fn takes(&self, node: &NodeName) -> bool {
        self.sessions.get(node).is_some_and(|known| {
            let session = &known.object;
            // One that does not change is not revoked yet, but is given nothing.
            let fresh = self.now < known.since + session.ttl * 2 / 3;
            session.state == SessionState::Open && !session.draining && !session.drained && fresh
        })
    }

    /// Until when this node's session is alive for certain.
    fn alive_until(&self) -> Option<BootTime> {
        let known = self.sessions.get(&self.me)?;
        let open =
            known.object.state == SessionState::Open && Some(known.object.epoch) == self.epoch;
        let open = open && !self.has_duplicate();
        self.valid.filter(|_| open && self.closing.is_none())
    }

    /// The first epoch of this node's session as it is.
    fn life(&self) -> Option<u64> {
        self.sessions.get(&self.me).map(|known| known.object.since)
    }

    /// Notes that everything inherited in this life of the session is adopted. Until then the
    /// kernel announces what an earlier process or session set, and its deadline is not extended.
    fn notice_settled(&mut self) {
        if self.alive_until().is_some() && self.inherited().is_empty() {
            self.settled_life = self.life();
        }
    }

    fn is_settled(&self) -> bool {
        self.settled_life.is_some() && self.settled_life == self.life()
    }

    fn deadline_now(&self) -> Option<BootTime> {
        let until = self.alive_until()?;
        if self.is_settled() { Some(until) } else { self.deadline }
    }

    fn write(
        &mut self,
        key: ObjectKey,
        expected: Option<Version>,
        mut object: Option<Object>,
        writes: &mut Vec<Write>,
    ) -> bool {
        if self.pending.contains_key(&key) || self.not_before.contains_key(&key) {
            return false;
        }
        self.next_id += 1;
        if let Some(Object::Claim(claim)) = &mut object {
            let holder = claim.holder.as_ref().and_then(|(node, _)| self.sessions.get(node));
            claim.ttl = holder.map_or(claim.ttl, |known| known.object.ttl);
            let is_allocator = key == ObjectKey::Claim(ClaimKey::Allocator);
            claim.forgotten = if is_allocator { self.forgotten } else { 0 };
        }
        let write = Write { id: self.next_id, key: key.clone(), expected, object };
        self.pending.insert(key, Pending { write: write.clone(), sent: self.now });
        writes.push(write);
        true
    }

    fn living(&self) -> BTreeMap<NodeName, u64> {
        let open = self.sessions.iter().filter(|(_, k)| k.object.state == SessionState::Open);
        open.map(|(node, known)| (node.clone(), known.object.epoch)).collect()
    }

    /// The claims for placement and view: a living one bears its session's present epoch.
    fn finish_closing(&mut self, actions: &mut Vec<LeaseAction>) {
        let Some(latest) = self.closing else { return };
        let open = self.sessions.get(&self.me).is_some_and(|known| {
            known.object.state == SessionState::Open && Some(known.object.epoch) == self.epoch
        });
        let open = open && !self.has_duplicate();
        if !open || self.now >= latest {
            self.stopped = true;
            actions.push(LeaseAction::Stopped);
        }
    }
}
