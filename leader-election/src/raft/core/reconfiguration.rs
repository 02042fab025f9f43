//! How a leader changes the members; [`crate::raft::membership`] decides which change comes next.
//!
//! A change of voters waits until a quorum of the present voters has answered a question asked
//! after the last change took effect. So any quorum that confirmed this leader meets every quorum
//! that could elect another one, and the promises hold across changes.

use std::collections::BTreeSet;

use super::leadership::Leadership;
use super::state::{Core, Out};
use crate::model::{NodeName, SessionState};
use crate::raft::command::{Change, Command};
use crate::raft::convert;
use crate::raft::frame::Frame;
use crate::raft::membership::{Picture, next_change};

/// A follower that lacks no more entries than this counts as caught up.
const NEARLY: u64 = 64;

impl Core {
    pub(super) fn join_requested(&mut self, from: &NodeName, id: u64) {
        let now = self.now;
        if let Some(leadership) = &mut self.leadership {
            leadership.reconfiguration.join_requests.insert(from.clone(), (id, now));
        }
    }

    pub(super) fn member_seen(&mut self, id: u64) {
        let now = self.now;
        if let Some(leadership) = &mut self.leadership {
            leadership.reconfiguration.last_seen.insert(id, now);
        }
    }

    /// Tells a former member that it was removed, if this leader is confirmed.
    pub(super) fn reply_removed(&self, from: &NodeName, id: u64, out: &mut Out) -> bool {
        let certain =
            self.leadership.as_ref().is_some_and(|leadership| leadership.confirmed(self.now));
        let gone = certain && !self.machine.members.contains_key(&id);
        if gone {
            out.send(from.clone(), Frame::Removed(id));
        }
        gone
    }

    /// Once per heartbeat, and after each new member, while this leader is confirmed.
    pub(super) fn reconfigure(&mut self, heartbeat: bool, out: &mut Out) {
        let admitted =
            |leadership: &mut Leadership| std::mem::take(&mut leadership.reconfiguration.admitted);
        if heartbeat {
            self.invite(out);
            self.make_room();
        } else if !self.leadership.as_mut().is_some_and(admitted) {
            return;
        }
        let listed = &self.nodes;
        let now = self.now;
        let members = &self.machine.members;
        let Some(leadership) = &mut self.leadership else { return };
        leadership.reconfiguration.missing.retain(|node, _| !listed.contains(node));
        for member in members.values().filter(|member| !listed.contains(&member.node)) {
            leadership.reconfiguration.missing.entry(member.node.clone()).or_insert(now);
        }
        leadership
            .reconfiguration
            .join_requests
            .retain(|node, (_, seen)| listed.contains(node) && now.since(*seen) < self.timing.ttl);
        let settled = leadership
            .reconfiguration
            .changed
            .is_none_or(|at| leadership.reconfiguration.confirmed > Some(at));
        if !settled || self.raft.raft.has_pending_conf() {
            return;
        }
        if let Some((id, node, change)) = self.next_change() {
            // A proposal that is dropped is made again at the next heartbeat.
            self.propose(&Command::Member { id, node, change });
        }
    }

    /// Nodes of the source that are no members may not know that there is a cluster.
    fn invite(&self, out: &mut Out) {
        let members = self.machine.member_names();
        for node in self.nodes.iter().filter(|node| !members.contains(node)) {
            out.send(node.clone(), Frame::ClusterExists);
        }
    }

    fn next_change(&self) -> Option<(u64, NodeName, Change)> {
        let leadership = self.leadership.as_ref()?;
        let (now, me) = (self.now, self.raft.raft.id);
        let reconfiguration = &leadership.reconfiguration;
        let members = &self.machine.members;
        let since =
            |id: &u64| reconfiguration.last_seen.get(id).copied().unwrap_or(leadership.elected);
        let seen_lately = |id: &u64| {
            reconfiguration.last_seen.contains_key(id) && now.since(since(id)) < self.timing.ttl
        };
        let ids = |so: &dyn Fn(&u64) -> bool| -> BTreeSet<u64> {
            members.keys().filter(|id| so(id)).copied().collect()
        };
        let ended = |node: &NodeName| {
            self.machine.sessions.get(node).is_none_or(|s| s.state != SessionState::Open)
        };
        let last = self.raft.raft.raft_log.last_index();
        let caught_up = |id: &u64| {
            // With the entry that made it a member it knows the timing that was in force then.
            let since = members[id].since;
            let progress = self.raft.raft.prs().get(*id);
            progress.is_some_and(|it| it.matched + NEARLY >= last && it.matched >= since)
        };
        let forgotten = |id: &u64| {
            let node = &members[id].node;
            let missing = reconfiguration.missing.get(node);
            missing.is_some_and(|at| now.since(*at) >= self.patience.forget_after) && ended(node)
        };
        let dead = |id: &u64| *id != me && now.since(since(id)) >= self.patience.replace_after;
        let admitted =
            |node: &NodeName| self.has_room() && self.admits(node).is_ok() && ended(node);
        let join_requests = reconfiguration.join_requests.iter().filter(|(node, _)| admitted(node));
        next_change(&Picture {
            me,
            members,
            voters: &self.voters,
            listed: &self.nodes,
            is_pair: self.both_should_vote(),
            living: &ids(&|id| *id == me || seen_lately(id)),
            caught_up: &ids(&caught_up),
            dead: &ids(&dead),
            forgotten: &ids(&forgotten),
            join_requests: &join_requests.map(|(node, (id, _))| (node.clone(), *id)).collect(),
        })
    }

    /// Passes an applied change of members on to the raft library.
    pub(super) fn members_changed(&mut self, id: u64, change: Change) {
        // Fails only for changes that the state machine refuses: no voters, or several at once.
        let _ = self.raft.apply_conf_change(&convert::change_to_raft(id, change));
        self.compact_due = true;
        let now = self.now;
        let Some(leadership) = &mut self.leadership else { return };
        match change {
            Change::Learn => leadership.reconfiguration.admitted = true,
            Change::Vote | Change::Demote | Change::Remove => {
                leadership.reconfiguration.changed = Some(now);
            }
        }
    }
}
