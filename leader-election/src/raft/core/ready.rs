//! What the raft library has ready: entries to write and to apply, messages, proofs of quorum.
//!
//! Writes take their time, and the library goes on meanwhile: it is told what is on disk only when
//! that is reported, applies nothing before, and counts no entry as stored. Messages wait for the
//! writes that they rely on (`disk`). Also notices when raft's role changed.

use std::mem;

use ::raft::eraftpb::{Entry, Message, MessageType};
use ::raft::{ReadState, SnapshotStatus, StateRole};

use super::action::{Action, Batch};
use super::disk::Part;
use super::state::{Core, Out};
use super::timing;
use crate::raft::command::Command;
use crate::raft::convert;
use crate::raft::frame::{Frame, RaftKind};
use crate::raft::machine::{Machine, Outcome};
use crate::refusals::Refusal;

/// The log is replaced by the state whenever the members change (a new one can only start from the
/// state, and who votes must be durable before it is relied on), once it has this many entries...
const COMPACT_ENTRIES: usize = 1024;
/// ...or this many bytes in them.
const COMPACT_SIZE: usize = 4 * 1024 * 1024;

impl Core {
    /// Works through what the library has ready, until it has nothing more.
    pub(super) fn process_ready(&mut self, out: &mut Out) {
        self.update_role(out);
        while self.raft.has_ready() {
            self.take_ready(out);
            self.update_role(out);
        }
    }

    fn update_role(&mut self, out: &mut Out) {
        let raft = &self.raft.raft;
        let led_by = (raft.leader_id, raft.term);
        let leads = (raft.state == StateRole::Leader).then_some(raft.term);
        if leads != self.leadership.as_ref().map(|leadership| leadership.term) {
            // Silent at once in both cases. A new leader must drop its grant as a follower before
            // others learn of its leadership; a former leader may soon vote for another one.
            self.leadership = None;
            if !self.keeps_announcing(leads) {
                self.silence(out);
            }
            if let Some(term) = leads {
                self.begin_leadership(term);
            }
        }
        if led_by != self.led_by {
            self.led_by = led_by;
            self.session.renew_due = true;
            out.view_changed = true;
        }
    }

    fn take_ready(&mut self, out: &mut Out) {
        let mut ready = self.raft.ready();
        let must_sync = ready.must_sync();
        let entries = ready.take_entries();
        self.timing_due |= entries.iter().any(|entry| timing::is_change(convert::data_of(entry)));
        let hard = ready.hs().cloned();
        let replaced = !ready.snapshot().is_empty();
        let joined = replaced && self.restore(ready.snapshot().clone(), out);
        let store = self.raft.mut_store();
        let batch_entries = entries.iter().map(convert::entry_from_raft).collect();
        store.append(entries);
        let votes = hard.is_some_and(|hard| store.set_hard(hard));
        // A commit position alone is not worth a write: a restarted node learns it again. But
        // entries are written together with what was decided before them ((8) in `crate::raft`).
        let hard = if must_sync { store.unwritten_hard() } else { None };
        let batch = Batch { entries: batch_entries, hard, epoch: None };
        let changes = match (joined, votes) {
            (true, _) => Part::Identity,
            (false, true) => Part::Vote,
            (false, false) => Part::Entries,
        };
        if replaced {
            self.rewrite(changes, out);
        } else if batch != Batch::default() {
            self.write(Action::Persist(batch), changes, out);
        }
        let mut messages = ready.take_messages();
        messages.append(&mut ready.take_persisted_messages());
        self.take_reads(&ready.take_read_states());
        let decided = ready.take_committed_entries();
        self.disk.batch(ready.number());
        self.raft.advance_append_async(ready);
        self.apply(&decided, out);
        self.follow_timing();
        self.send_all(&messages, out);
        self.follow_disk();
    }

    /// Some writes are on disk.
    pub(super) fn take_written(&mut self, count: u64) {
        let had_vote = self.disk.has_vote();
        self.disk.finish(count, self.now);
        self.follow_disk();
        if !had_vote && self.disk.has_vote() {
            self.vote_is_durable();
        }
    }

    /// Tells the library what is on disk and applied.
    fn follow_disk(&mut self) {
        if let Some(batch) = self.disk.durable_batch() {
            self.raft.on_persist_ready(batch);
        }
        // A snapshot counts as applied only once it is on disk.
        if self.machine.applied <= self.raft.raft.raft_log.persisted {
            self.raft.advance_apply();
        }
    }

    /// Whether all entries that this node knows are on disk.
    pub(super) fn is_log_durable(&self) -> bool {
        let log = &self.raft.raft.raft_log;
        log.persisted == log.last_index()
    }

    /// Takes the state of a snapshot over. True if that made this node a member.
    fn restore(&mut self, snapshot: ::raft::eraftpb::Snapshot, out: &mut Out) -> bool {
        let index = snapshot.get_metadata().index;
        // It was decoded once before, when it was checked.
        if let Ok(machine) = Machine::decode(index, &snapshot.data) {
            self.machine = machine;
        }
        self.timing_due = true;
        let joined = self.joining.take().is_some();
        let before = self.machine.sessions.get(&self.me).map(|session| session.epoch);
        if let Some(before) = before.filter(|before| joined && *before >= self.session.epoch) {
            // An earlier state directory of this node used that epoch. The rewrite makes the new
            // one durable.
            self.session.epoch = before + 1;
        }
        self.raft.mut_store().restore(snapshot);
        self.session.forget_given_up(&self.machine, &self.me);
        self.session.renew_due = true;
        out.view_changed = true;
        joined
    }

    fn send_all(&mut self, messages: &[Message], out: &mut Out) {
        for message in messages {
            let to = self.name_of(message.to);
            if let (Some(to), Some(frame)) = (to, convert::message_from_raft(message)) {
                let part = self.relies_on(frame.kind);
                out.frames.push((part, Action::Send(to, Frame::Raft(frame))));
            }
            if message.get_msg_type() == MessageType::MsgSnapshot {
                // The transport may lose it like any frame. The library then probes, and sends
                // another one if the follower has not received it.
                self.raft.report_snapshot(message.to, SnapshotStatus::Finish);
            }
        }
    }

    /// What must be on disk before a message leaves. An answer to a heartbeat promises something
    /// that a restart does not end ((1) in [`crate::raft`]), and a question before an election
    /// nothing at all. A leader replicates entries while it writes them (raft thesis, 10.2.1).
    fn relies_on(&self, kind: RaftKind) -> Part {
        match kind {
            RaftKind::HeartbeatResponse | RaftKind::PreVote | RaftKind::PreVoteResponse => {
                Part::Identity
            }
            _ if self.leadership.is_some() => Part::Vote,
            _ => Part::Entries,
        }
    }

    fn take_reads(&mut self, reads: &[ReadState]) {
        let lease = self.timing.lease();
        if let Some(leadership) = &mut self.leadership {
            for read in reads {
                leadership.quorum_answered(&read.request_ctx, lease);
            }
        }
    }

    fn apply(&mut self, entries: &[Entry], out: &mut Out) {
        for entry in entries {
            if self.unreadable.is_some() {
                return;
            }
            out.view_changed = true;
            let data = convert::data_of(entry);
            if data.is_empty() {
                // Raft's own entry of a new leader.
                self.machine.applied = entry.index;
                continue;
            }
            let known = Command::decode(data).ok();
            let Some(command) = known.filter(|it| self.versions.include(it.version())) else {
                self.unreadable = Some(entry.index);
                return;
            };
            match (self.machine.apply(entry.index, &command), &command) {
                (Outcome::Applied, Command::Member { id, change, .. }) => {
                    self.members_changed(*id, *change);
                }
                // Older speakers know the log by its format, and say so.
                (Outcome::Applied, Command::Upgrade { .. }) => self.compact_due = true,
                (Outcome::Applied | Outcome::Stale, _) => {}
                (Outcome::Full, _) => {
                    out.refused.push(Action::Refused(self.me.clone(), Refusal::StateFull));
                }
            }
            self.applied(entry.term, &command);
        }
        if !entries.is_empty() {
            self.session.forget_given_up(&self.machine, &self.me);
        }
    }

    fn applied(&mut self, raft_term: u64, command: &Command) {
        if let Command::OpenSession { node, epoch, .. } = command
            && *node == self.me
            && *epoch == self.session.epoch
        {
            self.session.renew_due = true;
        }
        let now = self.now;
        if let Some(leadership) = &mut self.leadership {
            leadership.applied(raft_term, command, &self.me, now);
        }
    }

    /// What this node does without being asked, once per call and after each change.
    pub(super) fn act(&mut self, out: &mut Out) {
        let heartbeat = mem::take(&mut self.heartbeat);
        self.follow_pair();
        self.join(heartbeat, out);
        self.keep_session(heartbeat, out);
        self.renew(heartbeat, out);
        self.ask_whether_removed(heartbeat, out);
        self.lead(heartbeat, out);
        self.finish_closing(heartbeat, out);
        self.compact(out);
    }

    fn compact(&mut self, out: &mut Out) {
        let store = self.raft.store();
        let long = store.len() > COMPACT_ENTRIES || store.size() > COMPACT_SIZE;
        if !long && !self.compact_due {
            return;
        }
        if self.raft.has_ready() || self.machine.applied <= store.start() {
            return;
        }
        self.compact_due = false;
        self.raft.mut_store().compact(&self.machine);
        self.rewrite(Part::Entries, out);
        self.log_leadership();
    }
}
