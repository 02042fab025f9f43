//! The whole protocol as a function of input and time: no clock, socket, task or file.
//!
//! [`Core::handle`] takes one input and the present time and returns what is to be done, in order.
//! Raft's ticks up to the present time always come before the input: a tick that is caught up after
//! a heartbeat would shorten the promise that follows from the heartbeat. The caller must do the
//! actions in their order, and give up on the first that fails. Only writes to the log may take
//! their time ([`Input::Written`]). Read the argument in [`super`] first, then `state`. `renewing`
//! is about this node's session; `granting`, `placing`, `handover`, `leader_choice` and
//! `reconfiguration` are what only a raft leader does; `joining` is how a node becomes a member,
//! `recovering` and `pair` how it goes on without lost ones,
//! `candidacy` how it becomes leader; `ready` connects the raft library, `disk` the log.

mod action;
mod candidacy;
#[cfg(test)]
mod candidacy_tests;
mod config;
mod disk;
mod fitting;
mod granting;
mod handover;
#[cfg(test)]
mod hostile_tests;
mod joining;
#[cfg(test)]
mod joining_tests;
mod leader_choice;
mod leadership;
mod library;
mod own_session;
mod pair;
mod placing;
#[cfg(test)]
mod placing_tests;
mod proposing;
#[cfg(test)]
mod quorum_tests;
mod ready;
mod reconfiguration;
mod recovering;
mod renewing;
mod state;
#[cfg(test)]
mod tests;
mod timing;
mod versions;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

pub use self::action::{Action, Batch, Input};
pub use self::config::{CoreConfig, Patience, SPARE_CLAIMS};
pub use self::state::Core;

use self::candidacy::TRANSFER;
use self::disk::{Disk, Part};
use self::fitting::Fitting;
use self::library::{NEVER, fresh_id, raft_node};
use self::own_session::OwnSession;
use self::state::{Candidacy, Joining, Out};
use super::agreed_timing;
use super::codec::CodecError;
use super::command::Command;
use super::convert;
use super::frame::{Frame, RaftKind, RaftMessage};
use super::image::Image;
use super::machine::Machine;
use super::message_check;
use crate::error::Error;
use crate::model::{BootTime, ClaimKey, NodeName, View};
use crate::refusals::Refusal;
use crate::request::Request;

/// After a stall, at most this many ticks are caught up: enough for a leader to notice that it lost
/// its quorum (two checks, of seven ticks at most), few enough to cost nothing.
const MOST_TICKS_AT_ONCE: u32 = 24;

impl Core {
    /// The core of a node that starts with what the disk gave back. `image.epoch` must be one that
    /// no earlier process has used, and durable.
    ///
    /// # Errors
    /// If the configuration is impossible or the image cannot be one of this node.
    pub fn new(config: CoreConfig, image: &Image, now: BootTime) -> Result<Self, Error> {
        config.check()?;
        let CoreConfig {
            node: me,
            nodes,
            voters,
            timing,
            patience,
            facts,
            seed,
            versions,
            spare_claims,
        } = config;
        let machine = match &image.snapshot {
            Some(snapshot) => {
                Machine::decode(snapshot.index, &snapshot.data).map_err(Error::Snapshot)?
            }
            None => Machine::founded(&image.founders),
        };
        if !versions.include(machine.version) {
            return Err(Error::Snapshot(CodecError::NewerVersion));
        }
        let needs_id = image.id == 0;
        let mut image = image.clone();
        if needs_id {
            image.id = fresh_id(seed);
        }
        let raft = raft_node(&image, machine.applied, timing).map_err(Error::Raft)?;
        let resumes = candidacy::led_last(&image, &me);
        let (wanted_timing, entries) = (timing, image.entries.iter().map(|entry| &entry.data[..]));
        let timing = timing::in_force(wanted_timing, &machine, entries);
        let mut core = Self {
            session: OwnSession::new(image.epoch, facts, now),
            me,
            nodes,
            voters,
            seen_ids: BTreeMap::new(),
            versions,
            spoken: BTreeMap::new(),
            spare_claims,
            wanted_timing,
            timing,
            timing_due: true,
            fitting: Fitting::default(),
            pair: state::Pair::default(),
            patience,
            seed,
            joining: machine.members.is_empty().then(Joining::default),
            needs_id,
            started: false,
            compact_due: false,
            raft,
            disk: Disk::default(),
            machine,
            leadership: None,
            wanted: None,
            started_at: now,
            now,
            next_tick: now + timing.tick(),
            next_heartbeat: now + timing.heartbeat,
            heartbeat: false,
            votes_from: now + timing.promise(),
            candidacy: Candidacy::new(seed),
            led_by: (0, 0),
            deadline: None,
            resumes,
            resumed: None,
            unreadable: None,
            stopped: false,
        };
        core.leader_seen();
        Ok(core)
    }

    /// Who takes part, as far as this node knows, and whether it votes: [`Machine::votes`].
    pub fn members(&self) -> BTreeMap<NodeName, bool> {
        self.machine.votes()
    }

    /// When to call [`Core::handle`] with [`Input::Tick`] if nothing happens before.
    pub fn next_deadline(&self) -> Option<BootTime> {
        let due = [self.campaigns_at(), self.revokes_at()].into_iter().flatten();
        let due = due.fold(self.next_heartbeat, BootTime::min);
        (!self.stopped).then_some(due)
    }

    /// Takes one input at the time `now` and says what is to be done, in order.
    ///
    /// `now` must have been read after the input was received: what a peer did has then happened
    /// before `now`, and waiting counted from `now` is never too short.
    pub fn handle(&mut self, input: impl Into<Input>, now: BootTime) -> Vec<Action> {
        self.handle_all([input.into()], now)
    }

    /// Takes several inputs in their order, `now` having been read after the last of them. What
    /// they ask for is written and sent together.
    pub fn handle_all(
        &mut self,
        inputs: impl IntoIterator<Item = Input>,
        now: BootTime,
    ) -> Vec<Action> {
        let mut out = Out::default();
        if self.stopped {
            return Vec::new();
        }
        self.start(&mut out);
        self.advance(now, &mut out);
        for input in inputs {
            self.take(input, &mut out);
            self.process_ready(&mut out);
        }
        self.campaign_if_due();
        loop {
            self.process_ready(&mut out);
            self.act(&mut out);
            if !self.raft.has_ready() {
                break;
            }
        }
        if let Some(index) = self.unreadable {
            self.stopped = true;
            return vec![Action::SetDeadline(None), Action::Unreadable(index)];
        }
        let mut actions = self.in_order(out);
        if self.stopped {
            actions.push(Action::Stopped);
        }
        actions
    }

    /// What comes before the first input: a raft id, and what is decided by the log on disk. Who
    /// the voters are is only known then.
    fn start(&mut self, out: &mut Out) {
        if self.started {
            return;
        }
        self.started = true;
        if self.needs_id {
            self.rewrite(Part::Identity, out);
        }
        self.process_ready(out);
        // In term 0 it has never heard of a leader.
        if self.raft.raft.term == 0 {
            self.campaign_alone();
        }
        self.hold_back_if_alone();
        self.resume_leadership();
    }

    /// Catches up with raft's ticks, before anything else of this call is looked at.
    fn advance(&mut self, now: BootTime, out: &mut Out) {
        let now = now.max(self.now);
        let stall = now.since(self.now);
        let late = self.next_deadline().map_or(Duration::ZERO, |due| now.since(due));
        if self.deadline.is_some_and(|end| self.now < end && end <= now) {
            self.lapsed(now);
        }
        self.now = now;
        if let Some(leadership) = &mut self.leadership
            && stall > self.timing.heartbeat * 2
        {
            // Frames that arrived meanwhile are not read yet: this node did not run, the peers did.
            leadership.forgive(stall, now);
        }
        if late > self.timing.heartbeat / 2 {
            self.candidacy.not_before(now + self.timing.turn());
        }
        let oldest = now.earlier(self.timing.ticks(MOST_TICKS_AT_ONCE));
        self.next_tick = self.next_tick.max(oldest);
        while self.next_tick <= now {
            self.next_tick = self.next_tick + self.timing.tick();
            self.raft.raft.set_randomized_election_timeout(NEVER);
            self.raft.tick();
            self.process_ready(out);
        }
        self.forget_silent_leader(out);
        if self.next_heartbeat <= now {
            self.heartbeat = true;
            let next = self.next_heartbeat + self.timing.heartbeat;
            self.next_heartbeat = if next > now { next } else { now + self.timing.heartbeat };
        }
    }

    /// The leader's question is this node's heartbeat, too: its renewal travels with the answer, and
    /// one packet wakes each side instead of two. If no question comes, it goes by its own clock.
    fn follow_heartbeat(&mut self) {
        let heartbeat = self.timing.heartbeat;
        // A leader may ask twice in a row.
        if self.next_heartbeat <= self.now + heartbeat {
            self.heartbeat = true;
            self.next_heartbeat = self.now + heartbeat * 3 / 2;
        }
    }

    fn take(&mut self, input: Input, out: &mut Out) {
        match input {
            Input::Tick => {}
            Input::Frame(from, frame) => {
                if let Err(reason) = self.take_frame(&from, frame, out) {
                    out.refused.push(Action::Refused(from, reason));
                }
            }
            Input::Written(count) => self.take_written(count),
            Input::Request(request) => self.take_request(request, out),
        }
    }

    fn take_request(&mut self, request: Request, out: &mut Out) {
        match request {
            Request::Wanted(wanted) => {
                self.wanted = Some(wanted);
                if let Some(leadership) = &mut self.leadership {
                    leadership.place_due = true;
                }
            }
            Request::Nodes(nodes) => {
                self.nodes = nodes.into_keys().collect();
                self.nodes.insert(self.me.clone());
            }
            Request::Facts(facts) => self.session.set_facts(facts),
            Request::Put { name, value, guard } => {
                let (node, epoch) = (self.me.clone(), self.session.epoch);
                self.submit(Command::Put { name, value, guard, node, epoch }, out);
            }
            Request::Move(key, node) => self.ask_to_move(key, node),
            Request::SetDrained(node, drained) => self.ask_to_drain(node, drained),
            Request::Release(key) => self.release(key, out),
            Request::Drain => self.drain(out),
            Request::Recover => self.recover(out),
            Request::Witness(witness) => self.take_witness(witness, out),
            Request::StandsStill => self.session.stands_still = true,
            Request::Works => self.session.stands_still = false,
            Request::Close => self.close(out),
        }
    }

    fn take_frame(&mut self, from: &NodeName, frame: Frame, out: &mut Out) -> Result<(), Refusal> {
        let member = self.machine.id_of(from);
        if *from == self.me || (member.is_none() && !self.nodes.contains(from)) {
            return Err(Refusal::UnknownSender);
        }
        if self.disk.hangs(self.now) {
            return Ok(());
        }
        self.hear_partner(from, &frame, out);
        match frame {
            Frame::Hello { .. } => return Err(Refusal::UnexpectedHello),
            Frame::Raft(message) => self.take_raft(from, &message, out)?,
            Frame::Propose(command) => {
                if command.proposer() != Some(from) {
                    return Err(Refusal::ForeignCommand);
                }
                if self.leadership.is_some() && member.is_some() {
                    self.propose_for(command);
                }
            }
            Frame::Renew(id, renewal) => {
                // If a name comes from two state directories, only the later one is valid.
                let is_removed = self.reply_removed(from, id, out);
                if !is_removed && member == Some(id) && self.is_reached(id) {
                    self.member_seen(id);
                    self.take_renewal(from, renewal);
                }
            }
            Frame::Grant(renewal) => {
                if let Some(id) = self.id_of(from) {
                    self.take_grant(id, renewal);
                }
            }
            Frame::JoinRequest(join_request) => self.take_join_request(from, &join_request, out)?,
            Frame::NotMember(asked, join_request) => {
                self.take_not_member(from, asked, join_request)
            }
            Frame::ClusterExists => self.take_cluster_exists(),
            // Only speakers of older versions found together.
            Frame::Founded(_) => {}
            Frame::Removed(id) => self.take_removed(id, out),
            Frame::Versions(versions) => self.take_versions(from, versions),
        }
        Ok(())
    }

    fn take_raft(
        &mut self,
        from: &NodeName,
        message: &RaftMessage,
        out: &mut Out,
    ) -> Result<(), Refusal> {
        let id = self.raft.raft.id;
        let member = self.machine.members.get(&message.from);
        if message.from == id || member.is_some_and(|member| member.node != *from) {
            return Err(Refusal::UnknownSender);
        }
        if message.to != id || self.reply_removed(from, message.from, out) {
            // For, or from, a state directory that is gone.
            return Ok(());
        }
        let checked = message_check::check(message, self.raft.raft.term, &self.raft.raft.raft_log);
        if checked == Err(Refusal::CommitBeyondLog) && self.is_member() {
            // A leader names only entries that this very member has confirmed. So its directory is an
            // old copy, which forgot votes and entries: as good as lost.
            tracing::warn!(
                leader = from.as_str(),
                "the state directory is an older copy of itself: joining afresh"
            );
            self.take_removed(id, out);
            return Ok(());
        }
        checked?;
        if !self.is_member() && !concerns_outsider(message) {
            return Ok(());
        }
        if member.is_none() {
            self.seen_ids.insert(from.clone(), message.from);
        }
        if message.kind == RaftKind::TimeoutNow && !self.is_log_durable() {
            // The library may only campaign with a log that is on disk. The leader asks again.
            return Ok(());
        }
        if message.kind == RaftKind::HeartbeatResponse && message.term == self.raft.raft.term {
            self.answer_seen(message.from);
        }
        if message.kind == RaftKind::VoteResponse {
            self.measure_vote(message.term);
        }
        let asks_for_vote = matches!(message.kind, RaftKind::Vote | RaftKind::PreVote);
        let on_behalf_of_leader = message.context == TRANSFER;
        if asks_for_vote && !on_behalf_of_leader && self.now < self.votes_from {
            return Ok(());
        }
        // What the library declines (a message of the past, a peer it does not know) needs no
        // answer.
        let _ = self.raft.step(convert::message_to_raft(message));
        if asks_for_vote {
            self.may_have_voted(message.from);
        }
        let led = self.raft.raft.leader_id == message.from && self.raft.raft.term == message.term;
        let leads =
            matches!(message.kind, RaftKind::Heartbeat | RaftKind::Append | RaftKind::Snapshot);
        if led && leads {
            self.votes_from = self.votes_from.max(self.now + self.timing.promise());
            self.leader_seen();
            if message.kind == RaftKind::Heartbeat {
                self.follow_heartbeat();
            }
        }
        Ok(())
    }

    /// The node with this raft id, by what is applied here, or as its frames named it.
    fn name_of(&self, id: u64) -> Option<NodeName> {
        let member = self.machine.members.get(&id).map(|member| member.node.clone());
        member.or_else(|| {
            let mut seen_ids = self.seen_ids.iter();
            seen_ids.find(|(_, known)| **known == id).map(|(node, _)| node.clone())
        })
    }

    /// The raft id of a node.
    fn id_of(&self, node: &NodeName) -> Option<u64> {
        self.machine.id_of(node).or_else(|| self.seen_ids.get(node).copied())
    }

    /// Whether this process has the latest state directory of its name.
    fn is_latest(&self) -> bool {
        self.machine.id_of(&self.me) == Some(self.raft.raft.id)
    }

    fn silence(&mut self, out: &mut Out) {
        self.session.granted = None;
        out.silenced = true;
    }

    /// Until when this node may announce, by all that is known now.
    fn deadline_now(&self) -> Option<BootTime> {
        let open = self.machine.is_open(&self.me, self.session.epoch) && self.is_latest();
        if self.session.ends() || !open {
            return None;
        }
        match &self.leadership {
            Some(leadership) => leadership.own_deadline(),
            None => self.session.granted,
        }
    }

    /// Hands a write out. What relies on it waits until [`Input::Written`].
    fn write(&mut self, write: Action, changes: Part, out: &mut Out) {
        self.disk.begin(changes, self.now);
        out.writes.push(write);
    }

    /// Replaces the log on disk by the one in memory.
    fn rewrite(&mut self, changes: Part, out: &mut Out) {
        let image = self.raft.store().image(self.session.epoch);
        self.write(Action::Rewrite(image), changes, out);
    }

    /// First silence, then what makes this node announce, then frames.
    fn in_order(&mut self, out: Out) -> Vec<Action> {
        let mut actions = Vec::new();
        let deadline = self.deadline_now();
        if out.silenced || deadline < self.deadline {
            self.deadline = None;
            actions.push(Action::SetDeadline(None));
        }
        actions.extend(out.writes);
        // The view changes before the deadline is extended: the announced VIPs follow from the
        // view.
        if out.view_changed {
            actions.push(Action::Publish(Arc::new(self.view())));
        }
        if deadline != self.deadline {
            self.deadline = deadline;
            actions.push(Action::SetDeadline(deadline));
        }
        actions.extend(self.disk.release(out.frames));
        actions.extend(out.refused);
        actions
    }

    /// Everything this node knows now.
    pub fn view(&self) -> View {
        let mut claims = self.machine.claims.clone();
        for claim in claims.values_mut() {
            let given_up = self.session.gives_up(claim);
            claim.holder.take_if(|(node, _)| *node == self.me && given_up);
        }
        let mine = |key: &ClaimKey| {
            let holder = claims.get(key).and_then(|claim| claim.holder.as_ref());
            holder.is_some_and(|(node, epoch)| *node == self.me && *epoch == self.session.epoch)
        };
        let moves = self.machine.moves.iter().filter(|(key, _)| mine(key));
        let handovers = moves.map(|(key, (to, _))| (*key, to.clone())).collect();
        let mut records = self.machine.records.clone();
        records.remove(agreed_timing::RECORD);
        View {
            me: self.me.clone(),
            epoch: self.session.epoch,
            sessions: self.machine.sessions.clone(),
            claims,
            handovers,
            drained: self.machine.drained.clone(),
            records,
            leader: self.name_of(self.raft.raft.leader_id),
            raft_term: self.raft.raft.term,
            applied: self.machine.applied,
        }
    }
}

/// Which messages reach the library of a node that is no member yet: a snapshot, which makes it
/// one, and what makes the leader send it. A log from its first entry on would lack the founders.
fn concerns_outsider(message: &RaftMessage) -> bool {
    match message.kind {
        RaftKind::Snapshot | RaftKind::Heartbeat => true,
        RaftKind::Append => message.index > 0,
        _ => false,
    }
}
