//! What only a raft leader does for the sessions of the others: grant, and revoke.
//!
//! A leader acts only while a quorum has lately confirmed it, and only after its own `Lead` is
//! applied. It revokes a session after a ttl of silence, except that of the leader before it,
//! which is silent by then (the argument is in [`crate::raft`]). It must never grant after it
//! proposed a revocation in the same term, nor after it asked another node to take over.
//!
//! A dead follower's VIPs are thus back a ttl after its last renewal came, to the millisecond
//! (`revokes_at`), and no sooner: until then that renewal's grant may still be in force. To renew
//! more often does not help. The last renewal would be younger when the node dies, and the ttl,
//! which counts from it, would end later: with 25 ms instead of 50, by 12.5 ms on average. It pays
//! only with a shorter ttl, and that has to outlast an election ([`crate::Timing::check`]).

use std::collections::{BTreeMap, BTreeSet};

use ::raft::GetEntriesContext;
use ::raft::eraftpb::Entry;

use super::leadership::{Leadership, Reconfiguration, write_context};
use super::state::{Core, Out};
use crate::model::{BootTime, ClaimKey, NodeName, SessionState};
use crate::raft::command::Command;
use crate::raft::convert;
use crate::raft::frame::{Frame, Renewal};

impl Core {
    /// Called as soon as raft made this node leader, before it sends anything as leader.
    pub(super) fn begin_leadership(&mut self, term: u64) {
        self.leadership = Some(Leadership {
            term,
            elected: self.now,
            predecessor: self.last_lead(),
            lead_applied: false,
            lease: None,
            forfeited: false,
            last_seen: BTreeMap::new(),
            answered: BTreeMap::new(),
            reconfiguration: Reconfiguration::default(),
            renewals: BTreeMap::new(),
            revoking: BTreeSet::new(),
            claiming: BTreeMap::new(),
            moving: BTreeMap::new(),
            changed: self.now,
            timing_change: None,
            read_due: false,
            place_due: true,
            look_due: true,
            inputs: None,
        });
        self.next_heartbeat = self.now + self.timing.heartbeat;
        let node = self.me.clone();
        // Nothing else is proposed yet, so the library accepts it.
        self.propose(&Command::Lead { node });
    }

    /// The last `Lead` in this node's log, decided or not.
    fn last_lead(&self) -> Option<NodeName> {
        let undecided = self.undecided();
        let lead = undecided.iter().rev().find_map(|entry| {
            match Command::decode(convert::data_of(entry)) {
                Ok(Command::Lead { node }) => Some(node),
                _ => None,
            }
        });
        lead.or_else(|| self.machine.last_lead.clone())
    }

    /// The entries of this node's log that are not applied.
    pub(super) fn undecided(&self) -> Vec<Entry> {
        let log = &self.raft.raft.raft_log;
        let first = log.first_index().max(self.machine.applied + 1);
        let context = GetEntriesContext::empty(false);
        log.slice(first, log.last_index() + 1, None, context).unwrap_or_default()
    }

    /// A member has answered this leader, so it receives what this leader sends.
    pub(super) fn answer_seen(&mut self, id: u64) {
        let now = self.now;
        if let Some(leadership) = &mut self.leadership {
            leadership.answered.insert(id, now);
        }
    }

    /// Whether a member answered this leader within a ttl. One that cannot be reached, because its
    /// address has changed, can still renew, but receives no grant: its VIPs must go to others.
    pub(super) fn is_reached(&self, id: u64) -> bool {
        self.leadership.as_ref().is_some_and(|leadership| {
            let answered = leadership.answered.get(&id).copied().unwrap_or(leadership.elected);
            self.now.since(answered) < self.timing.ttl
        })
    }

    pub(super) fn take_renewal(&mut self, from: &NodeName, renewal: Renewal) {
        self.fitting.renewed(from, self.timing().0.after, self.now);
        let Some(leadership) = &mut self.leadership else { return };
        let session = self.machine.sessions.get(from);
        // A higher epoch is a restarted process that is about to open its session.
        let current = session.is_none_or(|s| renewal.epoch >= s.epoch);
        if renewal.raft_term != leadership.term || !current {
            return;
        }
        leadership.place_due |= leadership.last_seen.insert(from.clone(), self.now).is_none();
        leadership.renewals.insert(from.clone(), renewal);
    }

    pub(super) fn lead(&mut self, heartbeat: bool, out: &mut Out) {
        let Some(leadership) = &mut self.leadership else { return };
        if heartbeat && !leadership.lead_applied {
            self.raft.ping();
        } else if heartbeat || leadership.read_due {
            leadership.read_due = false;
            // A read by quorum proves that no other leader was elected before `now` (raft thesis,
            // section 6.4), and its round of heartbeats is the only one this leader sends.
            self.raft.read_index(write_context(leadership.term, self.now));
            leadership.look_due = true;
        }
        if self.leadership.as_ref().is_some_and(|leadership| leadership.confirmed(self.now)) {
            self.revoke_silent();
            self.grant(out);
            self.place();
            self.reconfigure(heartbeat, out);
        }
        if heartbeat {
            // The log alone makes this safe. It must not wait for a lease that may be too short to be had.
            if self.leadership.as_ref().is_some_and(|it| it.lead_applied && !it.forfeited) {
                self.agree_on_timing();
            }
            self.lead_where_vips_are(out);
        }
    }

    /// When the first of the silent sessions may be revoked. Waiting for the next tick instead
    /// would keep its VIPs unanswered for longer.
    pub(super) fn revokes_at(&self) -> Option<BootTime> {
        let leadership = self.leadership.as_ref()?;
        let ends = self.open_sessions_of_others(leadership);
        let ends = ends.map(|(node, _)| leadership.silent_since(node) + self.timing.patience());
        // A session that could not be revoked in time is looked at again with the next tick.
        ends.filter(|end| *end > self.now).min()
    }

    /// The open sessions, except those that this leader is about to revoke.
    fn open_sessions_of_others<'a>(
        &'a self,
        leadership: &'a Leadership,
    ) -> impl Iterator<Item = (&'a NodeName, u64)> {
        let open = self.machine.sessions.values().filter(|s| s.state == SessionState::Open);
        open.filter(move |session| session.node != self.me)
            .filter(move |s| !leadership.revoking.contains(&(s.node.clone(), s.epoch)))
            .map(|session| (&session.node, session.epoch))
    }

    fn revoke_silent(&mut self) {
        let (now, patience) = (self.now, self.timing.patience());
        let Some(leadership) = &self.leadership else { return };
        let silent: Vec<(NodeName, u64)> = self
            .open_sessions_of_others(leadership)
            .filter(|(node, _)| {
                let never_heard = !leadership.last_seen.contains_key(*node);
                let led_before = leadership.predecessor.as_ref() == Some(*node);
                (never_heard && led_before) || now >= leadership.silent_since(node) + patience
            })
            .map(|(node, epoch)| (node.clone(), epoch))
            .collect();
        for (node, epoch) in silent {
            let proposed = self.propose(&Command::Revoke { node: node.clone(), epoch });
            if let Some(leadership) = self.leadership.as_mut().filter(|_| proposed) {
                // A leader that hands on has no VIP, and may lose its session by it.
                let mut holders = self
                    .machine
                    .claims
                    .values()
                    .filter(|it| matches!(it.key, ClaimKey::Vip(_)))
                    .flat_map(|it| &it.holder);
                if holders.any(|(holder, _)| *holder == node) {
                    self.fitting.revoked(node.clone(), now);
                }
                leadership.revoking.insert((node, epoch));
            }
        }
    }

    fn grant(&mut self, out: &mut Out) {
        let Some(leadership) = &mut self.leadership else { return };
        leadership.renewals.retain(|node, renewal| {
            let granted = self.machine.is_open(node, renewal.epoch)
                && !leadership.revoking.contains(&(node.clone(), renewal.epoch));
            if granted {
                out.send(node.clone(), Frame::Grant(*renewal));
            }
            !granted
        });
    }
}
