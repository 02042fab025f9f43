//! How a node becomes a member: one new node founds the cluster alone, and all others join it.
//!
//! Two nodes must never found two clusters. So a node founds one only while more than half of the nodes
//! that could, itself included, let it. Each lets one node, which it keeps on disk. Where nodes start at
//! the same time and each asks for itself, the first by name gets it: the others leave it to that one,
//! and say so to those that let them. A node that learns of a cluster never founds one. The argument is
//! in [`crate::raft`]. Until it is a member, a node votes for nobody and takes no entries: it becomes a
//! member by a snapshot, or as the founder.

use std::collections::BTreeSet;
use std::time::Duration;

use super::action::Action;
use super::disk::Part;
use super::library::{fresh_id, raft_node};
use super::state::{Core, Joining, Out};
use crate::group::Founding;
use crate::model::NodeName;
use crate::raft::agreed_timing::{self, AgreedTiming};
use crate::raft::frame::{Frame, JoinRequest, Renewal, Snapshot};
use crate::raft::image::{Hard, Image};
use crate::raft::machine::Machine;
use crate::refusals::Refusal;
use crate::timing::Timing;

/// The node that this one lets found has this many ttl, and no less than [`LEAST_PATIENCE`], to come
/// back to the source. By then every member that can be reached has answered that there is a cluster.
/// For as long a node that heard from a member lets nobody found.
const PATIENCE_TTLS: u32 = 10;
const LEAST_PATIENCE: Duration = Duration::from_secs(5);

impl Core {
    /// Whether this node takes part, with or without a vote.
    pub(super) fn is_member(&self) -> bool {
        self.joining.is_none()
    }

    /// What this node waits for before it takes part.
    pub fn founding(&self) -> Option<Founding> {
        let joining = self.joining.as_ref()?;
        let founders = self.founders();
        let answers = |node: &&NodeName| **node == self.me || self.answer_of(node).is_some();
        let answering = founders.iter().filter(answers).count();
        let founder = self.founder().filter(|founder| !answers(founder));
        let waiting_for = match founder {
            Some(founder) if answering * 2 > founders.len() => [founder.clone()].into(),
            _ => founders.iter().filter(|node| !answers(node)).cloned().collect(),
        };
        let (cluster_exists, since) = (joining.cluster_exists.is_some(), self.started_at);
        Some(Founding { founders, waiting_for, cluster_exists, since })
    }

    /// Asks the other nodes, and founds the cluster once enough of them let this one.
    pub(super) fn join(&mut self, heartbeat: bool, out: &mut Out) {
        if self.session.closing.is_some() {
            return;
        }
        self.reconsider(out);
        let Some(joining) = &self.joining else { return };
        let founders = self.founders();
        if joining.cluster_exists.is_none() && founders.contains(&self.me) {
            if self.founder().is_none() {
                self.let_found(Some(self.me.clone()), out);
            }
            // Others may still let this node found after it has left that to another one.
            let lets_me = |node: &&NodeName| self.lets_me(node);
            let enough = founders.iter().filter(lets_me).count() * 2 > founders.len();
            if enough && self.lets_me(&self.me) {
                self.found(out);
                self.process_ready(out);
                return;
            }
        }
        if heartbeat {
            let join_request = self.join_request();
            for node in self.nodes.iter().filter(|node| **node != self.me) {
                out.send(node.clone(), Frame::JoinRequest(join_request.clone()));
            }
        }
    }

    pub(super) fn take_join_request(
        &mut self,
        from: &NodeName,
        join_request: &JoinRequest,
        out: &mut Out,
    ) -> Result<(), Refusal> {
        if self.is_member() {
            out.send(from.clone(), Frame::ClusterExists);
            if self.leadership.is_none() {
                return Ok(());
            }
            self.join_requested(from, join_request.id);
            return self.admits(from);
        }
        // Speakers of older versions name several: they only found together.
        let mut asked = join_request.founders.iter();
        if let (Some(founder), None) = (asked.next(), asked.next())
            && self.may_let(from, founder)
        {
            self.let_found(Some(founder.clone()), out);
        }
        out.send(from.clone(), Frame::NotMember(join_request.id, self.join_request()));
        Ok(())
    }

    pub(super) fn take_not_member(
        &mut self,
        from: &NodeName,
        asked: u64,
        join_request: JoinRequest,
    ) {
        let now = self.now;
        if let Some(joining) = self.joining.as_mut().filter(|_| asked == self.raft.raft.id) {
            joining.answers.insert(from.clone(), (join_request, now));
        }
    }

    pub(super) fn take_cluster_exists(&mut self) {
        if let Some(joining) = &mut self.joining {
            joining.cluster_exists = Some(self.now);
        }
    }

    /// A member that hears from no leader may have been removed: it asks the others.
    pub(super) fn ask_whether_removed(&mut self, heartbeat: bool, out: &mut Out) {
        let is_lonely = self.is_member() && self.hears_no_leader();
        if !heartbeat || !is_lonely || self.session.closing.is_some() {
            return;
        }
        // No session has these numbers: this asks for no grant.
        let renewal = Renewal { raft_term: 0, epoch: 0, seq: 0 };
        for node in self.nodes.iter().filter(|node| **node != self.me) {
            out.send(node.clone(), Frame::Renew(self.raft.raft.id, renewal));
        }
    }

    /// Whether this node has been without a leader for a while.
    pub(super) fn hears_no_leader(&self) -> bool {
        self.leadership.is_none() && self.now >= self.votes_from + self.timing.ttl
    }

    /// This node was a member and was removed: its state is outdated. It joins again under another id, and with
    /// a new epoch: the kernel may still have the VIPs of the old one, and must get no deadline for them.
    pub(super) fn take_removed(&mut self, id: u64, out: &mut Out) {
        if id != self.raft.raft.id || !self.is_member() || self.leadership.is_some() {
            return;
        }
        let id = fresh_id(self.seed ^ id ^ self.now.as_nanos());
        let image = Image { id, epoch: self.session.epoch + 1, ..Image::default() };
        let Ok(raft) = raft_node(&image, 0, self.wanted_timing) else { return };
        self.session.epoch = image.epoch;
        self.silence(out);
        self.disk.forget_batches();
        self.write(Action::Rewrite(image), Part::Identity, out);
        self.raft = raft;
        self.machine = Machine::default();
        self.timing_due = true;
        self.joining = Some(Joining { cluster_exists: Some(self.now), ..Joining::default() });
        self.votes_from = self.now + self.timing.promise();
        self.led_by = (0, 0);
        out.view_changed = true;
    }

    /// The nodes that could found the cluster.
    fn founders(&self) -> BTreeSet<NodeName> {
        self.voters.founders(&self.nodes)
    }

    /// The one that this node lets found it.
    fn founder(&self) -> Option<&NodeName> {
        self.raft.store().promised()?.first()
    }

    fn join_request(&self) -> JoinRequest {
        // Whoever asks may not have heard from a member itself: one that is slow, or cut off from it.
        let founder = self.founder().filter(|_| !self.hears_members());
        let founders = founder.cloned().into_iter().collect();
        JoinRequest { id: self.raft.raft.id, founders }
    }

    /// Whether a member has said lately that there is a cluster. That may end: somebody can empty the state
    /// directories of all nodes, one after the other.
    fn hears_members(&self) -> bool {
        let heard = self.joining.as_ref().and_then(|joining| joining.cluster_exists);
        heard.is_some_and(|heard| self.now.since(heard) < self.founding_patience())
    }

    fn founding_patience(&self) -> Duration {
        (self.timing.ttl * PATIENCE_TTLS).max(LEAST_PATIENCE)
    }

    /// Whether this node can let that one found the cluster, which `from` asks for.
    fn may_let(&self, from: &NodeName, founder: &NodeName) -> bool {
        let is_allowed = match self.founder() {
            None => founder == from,
            // This node has not founded, and once it lets another one it never will.
            Some(known) if *known == self.me => founder == from && *founder < self.me,
            // The one that it let so far has left it to another one in the same way.
            Some(known) => known == from && founder < from,
        };
        is_allowed && !self.hears_members() && self.founders().contains(founder)
    }

    /// Remembers on disk, before anybody is told.
    fn let_found(&mut self, founder: Option<NodeName>, out: &mut Out) {
        self.raft.mut_store().promise(founder.map(|founder| [founder].into()));
        self.rewrite(Part::Identity, out);
    }

    /// The node that this one lets found is no longer in the source, so it may never come. It hears
    /// nothing of this node any more either, and did not found with its help while this one waits.
    fn reconsider(&mut self, out: &mut Out) {
        let is_gone = self.founder().is_some_and(|founder| !self.founders().contains(founder));
        let (now, patience) = (self.now, self.founding_patience());
        let Some(joining) = &mut self.joining else { return };
        if !is_gone || joining.cluster_exists.is_some() {
            joining.unlisted = None;
        } else if now.since(*joining.unlisted.get_or_insert(now)) >= patience {
            joining.unlisted = None;
            self.let_found(None, out);
        }
    }

    /// What a new node answered this process lately.
    fn answer_of(&self, node: &NodeName) -> Option<&JoinRequest> {
        let lately = self.now.earlier(self.timing.ttl);
        let (answer, at) = self.joining.as_ref()?.answers.get(node)?;
        (*at >= lately).then_some(answer)
    }

    /// Whether the node lets this one found the cluster.
    fn lets_me(&self, node: &NodeName) -> bool {
        let founder = match *node == self.me {
            true => self.founder(),
            false => self.answer_of(node).and_then(|answer| answer.founders.first()),
        };
        founder == Some(&self.me)
    }

    fn found(&mut self, out: &mut Out) {
        self.begin_cluster(self.raft.raft.id, Machine::default(), out);
    }

    /// Begins a cluster of this node alone, with this state.
    pub(super) fn begin_cluster(&mut self, id: u64, mut machine: Machine, out: &mut Out) {
        let founders = [(self.me.clone(), id)].into();
        machine.members = Machine::founded(&founders).members;
        machine.applied = machine.applied.max(1);
        let timing = || AgreedTiming::settled(self.wanted_timing.unwrap_or(Timing::normal()));
        let record = machine.records.entry(agreed_timing::RECORD.to_owned());
        record.or_insert_with(|| timing().encode());
        let (index, term) = (machine.applied, self.raft.raft.term.max(1));
        let (voters, learners, data) = (vec![id], Vec::new(), machine.encode());
        let image = Image {
            id,
            founders,
            epoch: self.session.epoch,
            hard: Hard { term, vote: 0, commit: index },
            snapshot: Some(Snapshot { index, term, voters, learners, data }),
            ..Image::default()
        };
        let Ok(raft) = raft_node(&image, index, self.wanted_timing) else { return };
        self.disk.forget_batches();
        self.write(Action::Rewrite(image), Part::Identity, out);
        self.raft = raft;
        self.machine = machine;
        self.timing_due = true;
        self.joining = None;
        self.leader_seen();
        self.campaign_alone();
    }

    /// The only voter of a new cluster needs no answer, and has promised nothing to a leader of this cluster.
    pub(super) fn campaign_alone(&mut self) {
        let id = self.raft.raft.id;
        if self.is_member() && self.machine.voters().eq([id]) {
            self.votes_from = self.now;
            // Fails only where this node cannot be elected.
            let _ = self.raft.campaign();
        }
    }
}
