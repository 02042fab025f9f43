//! How the rest of the process uses the election: requests in, views out.
//!
//! Everything but [`Handle::close`] returns at once. Wishes are level-triggered where they can be;
//! a [`Handle::put`] may get lost and is repeated by the caller until the view shows it.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError};

use tokio::sync::{mpsc, watch};

use crate::group::{Founding, Group};
use crate::handover::{self, MoveRefusal};
use crate::model::{
    BootTime, ClaimKey, Guard, MAX_FACTS, MAX_RECORD_KEY, MAX_RECORD_VALUE, NodeName, View, Wanted,
};
use crate::raft::agreed_timing::AgreedTiming;
use crate::refusals::Refusals;
use crate::request::Request;
use crate::timing::Timing;
use crate::witness::{Missing, Witness};

/// A handle on the running election. When the last one is dropped, it closes.
#[derive(Clone, Debug)]
pub struct Handle {
    requests: mpsc::UnboundedSender<Request>,
    view: watch::Receiver<Arc<View>>,
    deadline: watch::Receiver<Option<BootTime>>,
    refusals: Refusals,
    /// `None` where nobody votes.
    group: Option<watch::Receiver<Group>>,
    /// The nodes as they were last set.
    nodes: Arc<Mutex<BTreeMap<NodeName, SocketAddr>>>,
    /// What was last wanted here, to judge moves by.
    wanted: Arc<Mutex<Wanted>>,
}

impl Handle {
    pub(crate) fn new(
        requests: mpsc::UnboundedSender<Request>,
        view: watch::Receiver<Arc<View>>,
        deadline: watch::Receiver<Option<BootTime>>,
        refusals: Refusals,
    ) -> Self {
        Self {
            requests,
            view,
            deadline,
            refusals,
            group: None,
            nodes: Arc::default(),
            wanted: Arc::default(),
        }
    }

    pub(crate) fn with_group(self, group: watch::Receiver<Group>) -> Self {
        Self { group: Some(group), ..self }
    }

    /// The nodes that take part in raft, as far as this one knows, and whether each votes; empty
    /// before it has joined, and where the API server decides.
    pub fn members(&self) -> BTreeMap<NodeName, bool> {
        self.group.as_ref().map(|group| group.borrow().members.clone()).unwrap_or_default()
    }

    /// The other nodes that do not answer this one by raft, and where they were asked.
    pub fn unreached(&self) -> BTreeMap<NodeName, SocketAddr> {
        self.group.as_ref().map(|group| group.borrow().unreached.all()).unwrap_or_default()
    }

    /// What this node waits for before it can take part in raft; `None` once it does.
    pub fn founding(&self) -> Option<Founding> {
        self.group.as_ref()?.borrow().founding.clone()
    }

    /// The timing that the members have agreed on, and the one that this speaker was started with.
    /// `None` where the API server decides.
    pub fn timing(&self) -> Option<(AgreedTiming, Timing)> {
        self.group.as_ref()?.borrow().timing
    }

    /// Says which nodes there are by the source now and where each is reached, this one included.
    pub fn set_nodes(&self, nodes: BTreeMap<NodeName, SocketAddr>) {
        let mut known = self.nodes.lock().unwrap_or_else(PoisonError::into_inner);
        if *known != nodes {
            known.clone_from(&nodes);
            self.ask(Request::Nodes(nodes));
        }
    }

    /// The view, and every change of it.
    pub fn view(&self) -> watch::Receiver<Arc<View>> {
        self.view.clone()
    }

    /// What the fence was last set to; `None` is silence, or that this process has not set it yet.
    pub fn deadline(&self) -> watch::Receiver<Option<BootTime>> {
        self.deadline.clone()
    }

    /// Says what should be held and who may hold it. Only the raft leader acts on it; every node is
    /// told, since any may become leader.
    pub fn set_wanted(&self, wanted: Wanted) {
        self.wanted.lock().unwrap_or_else(PoisonError::into_inner).clone_from(&wanted);
        self.ask(Request::Wanted(wanted));
    }

    /// Asks the holder of `key`, wherever it is, to hand it over to `node`. Progress shows in the
    /// view: the claim's next term, or no such handover any more. A holder that does not hand over
    /// within ten ttl (at least 5 s) keeps its claim.
    ///
    /// # Errors
    /// Why that cannot be, as far as this node knows.
    pub fn move_to(&self, key: ClaimKey, node: NodeName) -> Result<(), MoveRefusal> {
        let wanted = self.wanted.lock().unwrap_or_else(PoisonError::into_inner);
        handover::check_move(&self.view.borrow(), &wanted, key, &node)?;
        drop(wanted);
        self.ask(Request::Move(key, node));
        Ok(())
    }

    /// Has a node, this one or another, hand over everything that others can hold, and gives it
    /// nothing until [`Handle::undrain_node`]; restarts of the node do not end that. What nobody
    /// else can hold stays where it is.
    ///
    /// # Errors
    /// If no such node was ever seen.
    pub fn drain_node(&self, node: NodeName) -> Result<(), MoveRefusal> {
        handover::check_known(&self.view.borrow(), &node)?;
        self.ask(Request::SetDrained(node, true));
        Ok(())
    }

    /// Ends [`Handle::drain_node`]. The node takes nothing back by itself.
    ///
    /// # Errors
    /// If no such node was ever seen.
    pub fn undrain_node(&self, node: NodeName) -> Result<(), MoveRefusal> {
        handover::check_known(&self.view.borrow(), &node)?;
        self.ask(Request::SetDrained(node, false));
        Ok(())
    }

    /// Has this node go on without the voters that do not answer, because they are lost for good. Nodes that
    /// are left join it. Takes effect only after a ttl without a leader, so the caller repeats it until the
    /// view shows one.
    ///
    /// # Errors
    /// If there is a leader, or nobody votes.
    pub fn recover(&self) -> Result<(), MoveRefusal> {
        if self.group.is_none() {
            return Err(MoveRefusal::NobodyVotes);
        }
        if let Some(leader) = self.view.borrow().leader.clone() {
            return Err(MoveRefusal::HasLeader { leader });
        }
        self.ask(Request::Recover);
        Ok(())
    }

    /// Returns while the other one of two nodes is missing. The caller then asks on the network, and tells
    /// [`Handle::witness`]. Never returns where nobody votes, or after the election's end.
    pub async fn missing(&self) -> Missing {
        if let Some(mut group) = self.group.clone()
            && let Ok(group) = group.wait_for(|group| group.missing.is_some()).await
            && let Some(missing) = &group.missing
        {
            return missing.clone();
        }
        std::future::pending().await
    }

    /// Says what the network has answered.
    pub fn witness(&self, witness: Witness) {
        self.ask(Request::Witness(witness));
    }

    /// Says that the rest of this process stands still. If another node can take claims, this one ends its session,
    /// and opens none before [`Handle::works`].
    pub fn stands_still(&self) {
        self.ask(Request::StandsStill);
    }

    /// Ends [`Handle::stands_still`].
    pub fn works(&self) {
        self.ask(Request::Works);
    }

    /// Hands one claim over, which the caller has silenced: to the node it was asked to move to
    /// ([`View::handovers`]), else to whoever is next in line. The view shows it as released at
    /// once.
    pub fn hand_over(&self, key: ClaimKey) {
        self.ask(Request::Release(key));
    }

    /// Publishes other facts about this node, at most [`MAX_FACTS`] bytes.
    pub fn set_facts(&self, facts: Vec<u8>) {
        if facts.len() > MAX_FACTS {
            tracing::warn!(size = facts.len(), most = MAX_FACTS, "facts too large, not published");
            return;
        }
        self.ask(Request::Facts(facts));
    }

    /// Asks to write (or remove) a record, as long as this node holds the guard's claim in its
    /// term.
    pub fn put(&self, key: String, value: Option<Vec<u8>>, guard: Guard) {
        let size = value.as_ref().map_or(0, Vec::len);
        if key.len() > MAX_RECORD_KEY || size > MAX_RECORD_VALUE {
            tracing::warn!(key, size, most = MAX_RECORD_VALUE, "record too large, not written");
            return;
        }
        self.ask(Request::Put { name: key, value, guard });
    }

    /// Gives up one claim, which the caller has silenced. The view shows it as released at once.
    /// The next holder, if there can be one, has it in the same step: the same as
    /// [`Handle::hand_over`].
    pub fn release(&self, key: ClaimKey) {
        self.hand_over(key);
    }

    /// Gives up all claims, which the caller has silenced, and takes none for the rest of this
    /// process. Meant for its end; [`Handle::drain_node`] empties a node that stays.
    pub fn drain(&self) {
        self.ask(Request::Drain);
    }

    /// Silences this node, ends its session, hands raft leadership on and stops. Returns once the
    /// task has ended, which takes at most two ttl.
    pub async fn close(&self) {
        self.ask(Request::Close);
        self.requests.closed().await;
    }

    /// How often something was refused, by reason.
    pub fn refusals(&self) -> BTreeMap<&'static str, u64> {
        self.refusals.counts()
    }

    /// A task that has ended takes no requests; whoever awaits it knows why.
    fn ask(&self, request: Request) {
        let _ = self.requests.send(request);
    }
}
