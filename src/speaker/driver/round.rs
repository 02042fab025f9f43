//! One round of the driver (edge): takes in what has changed, decides, and carries out the decision.
//!
//! The order of the steps is part of the protocol. The kernel and the announcer stop announcing a VIP
//! before the election is told that it is released: otherwise two nodes would answer for it.

use std::collections::BTreeMap;
use std::sync::Arc;

use herald_leader_election::{BootTime, ClaimKey, View, Wanted, clock, placement};

use super::Driver;
use super::inputs::Latest;
use crate::election::start::Leases;
use crate::election::urgent_claims::UrgentChanges;
use crate::election::voters;
use crate::interfaces::mode_fallback;
use crate::interfaces::mode_rollout::Own;
use crate::source::Snapshot;
use crate::speaker::decide::{Database, Decision, Knowledge, Ports, Told, decide};
use crate::speaker::driver::schedule;
use crate::speaker::report::node_events::DataPlaneState;
use crate::status::KernelRefusal;

impl Driver {
    /// Runs a round and counts the time that it took.
    pub(super) fn timed_round(&mut self) {
        let begin = clock::boot_now();
        self.round(begin);
        let end = clock::boot_now();
        let took = end.since(begin);
        self.schedule.round_ended(took, !self.unfinished.is_unreported, end);
        self.rounds.count += 1;
        self.rounds.time += took;
    }

    fn round(&mut self, now: BootTime) {
        let latest = self.take_inputs();
        let had_session = self.last.has_session;
        self.last.has_session = self.session_left().is_some();
        if self.last.has_session
            && !had_session
            && let Some(datapath) = self.parts.interfaces.datapath()
        {
            datapath.was_away();
        }
        self.attach_interfaces(&latest, now);
        self.tell_addresses(&latest.snapshot);
        self.last.gateways.update(now);
        if self.parts.allocator.uses_nodes(&latest.snapshot.observed) {
            self.last.listening.update(now);
        }
        if !self.inputs.permission.borrow().allows(latest.view.epoch) {
            return self.want_nothing();
        }
        let is_reported = self.is_report_due(now);
        let decision = self.decide(&latest, is_reported);
        self.tell_election(&decision);
        if self.last.decision.is_none() && !latest.view.is_settled() {
            return self.prepare(&decision);
        }
        if self.apply(&decision, now) {
            self.confirm_session(&latest.view);
            self.release(&decision, &latest.view);
        }
        self.lease_addresses(&decision);
        self.write_records(&decision, now);
        self.report_to_cluster(&latest, &decision, is_reported);
        self.follow_turns(&latest, &decision, now);
        self.separate(&latest.view, &decision, now);
        self.last.at_nodes.follow(&decision.current, self.parts.drain, now);
        self.last.decision = Some(decision);
    }

    /// The latest values, which count as seen from now on.
    fn take_inputs(&mut self) -> Latest {
        self.inputs.mark_seen();
        let mut latest = self.inputs.latest();
        self.unfinished.is_urgent = false;
        self.last.urgent_changes = UrgentChanges::of(&self.parts.me, &latest.view);
        latest.view = self.last.released.without(&self.parts.me, latest.view);
        latest
    }

    /// Attaches the data plane to interfaces that have changed, and tries again where another XDP
    /// program was in the way: the kernel does not tell when that is removed. An interface whose VIPs
    /// other nodes do not reach gets another mode.
    fn attach_interfaces(&mut self, Latest { links, snapshot, .. }: &Latest, now: BootTime) {
        let is_retry = self.parts.interfaces.is_waiting() && self.schedule.is_attach_due(now);
        if is_retry {
            self.schedule.attach_tried(now);
        }
        let is_claimed = self.parts.interfaces.follow_cilium(snapshot, links);
        if is_retry
            || is_claimed
            || self.last.links.as_ref().is_none_or(|last| !Arc::ptr_eq(last, links))
        {
            self.parts.interfaces.follow(links);
            self.last.links = Some(Arc::clone(links));
        }
        self.parts.interfaces.stay_first();
        if !self.hears_others() {
            self.parts.interfaces.set_unreached(&BTreeMap::new(), now);
        }
        self.parts.interfaces.step_down(links, now);
        self.recover(now);
        if std::mem::take(&mut self.unfinished.has_turn) {
            self.parts.interfaces.take_turn(links);
        }
    }

    /// Has interfaces try the wanted mode again that other nodes' tests took it from.
    fn recover(&mut self, now: BootTime) {
        let reasons = self.parts.interfaces.reasons().into_iter();
        let lost = reasons.filter(|(_, reason)| mode_fallback::is_by_tests(*reason));
        for name in self.recovery.follow(&lost.map(|(name, _)| name).collect(), now) {
            match self.parts.interfaces.retry_native(Some(&name)) {
                Ok(()) => tracing::info!(interface = name, "the wanted mode is to be tried again"),
                Err(reason) => {
                    tracing::debug!(interface = name, reason = reason.label(), "no new try")
                }
            }
        }
    }

    /// Whether what other nodes say of this one is up to date.
    fn hears_others(&self) -> bool {
        self.session_left().is_some() && self.parts.leases.as_ref().is_none_or(Leases::are_served)
    }

    /// Waits for this node's turn to attach native XDP, which the next round does.
    fn follow_turns(&mut self, latest: &Latest, decision: &Decision, now: BootTime) {
        let (me, view, interfaces) = (&self.parts.me, &latest.view, &self.parts.interfaces);
        // This node may not hold it while it has its turn, so another one can.
        let is_to_go = |vip| decision.vips.get(vip).is_some_and(|it| !it.eligible.contains_key(me));
        let own = Own {
            me,
            allocates: decision.allocates,
            wants: interfaces.wants_turn(),
            holds: view.claims_of(me).any(|claim| match &claim.key {
                ClaimKey::Vip(vip) => is_to_go(vip),
                ClaimKey::Allocator => false,
            }),
            is_linked: interfaces.are_linked(&latest.links),
        };
        self.unfinished.has_turn = self.turns.follow(&decision.turns, &own, now);
    }

    /// As the allocator: has addresses of one Service moved apart.
    fn separate(&mut self, view: &View, decision: &Decision, now: BootTime) {
        let moves = match decision.allocates {
            true => placement::separate(view, &decision.wanted),
            false => Vec::new(),
        };
        for (key, node) in self.separation.due(moves, now) {
            tracing::info!(%key, %node, "moving an address of a Service that has several on one node");
            if let Err(refusal) = self.parts.election.move_to(key, node) {
                tracing::warn!(%refusal, "cannot move it");
            }
        }
    }

    /// Tells the election where the other nodes are reached.
    fn tell_addresses(&self, snapshot: &Snapshot) {
        let nodes = voters::reachable(&snapshot.observed, self.parts.raft_port);
        self.parts.election.set_nodes(nodes);
    }

    /// While this node may not announce it must not take a claim: nobody would answer for the VIP.
    fn want_nothing(&mut self) {
        if self.last.wanted.take().is_some() {
            self.parts.election.set_wanted(Wanted::default());
        }
        // What was decided before counts no more.
        self.unfinished.is_unreported = false;
    }

    /// Whether the API server is told of this round's decision.
    fn is_report_due(&self, now: BootTime) -> bool {
        let is_due = self.parts.cluster.is_some() && self.schedule.is_report_due(now);
        is_due || self.unfinished.leaving_since.is_some()
    }

    /// Decides; changes nothing else.
    pub(super) fn decide(&mut self, latest: &Latest, is_reported: bool) -> Decision {
        let told = Told {
            attachments: self.parts.interfaces.attachments(),
            own_pods: self.parts.interfaces.own_pods(),
            turn: self.turns.wish(),
            next: self.turns.next().cloned(),
        };
        let ports = Ports {
            listening: self.last.listening.known().cloned(),
            before: self.last.at_nodes.assignments(),
        };
        let known = Knowledge {
            me: &self.parts.me,
            observed: &latest.snapshot.observed,
            view: &latest.view,
            links: &latest.links,
            gateways: self.last.gateways.known(),
            interfaces: &self.parts.interfaces.forwarding(),
            heard: &latest.heard,
            told: &told,
            ports: &ports,
            allocator: &self.parts.allocator,
            tenancy: &self.parts.tenancy,
            database: match self.parts.cluster {
                Some(_) => Database::ServiceStatus,
                None => Database::Records,
            },
            // An allocator with an old state would undo what others know better.
            is_reported: is_reported && !latest.snapshot.is_saved(),
            has_session: self.last.has_session,
            leaving: self.unfinished.leaving_since.is_some(),
        };
        decide(&known, &mut self.last.memory)
    }

    /// Tells the election who may hold what, and the other nodes the facts about this one.
    fn tell_election(&mut self, decision: &Decision) {
        if self.last.wanted.as_ref() != Some(&decision.wanted) {
            self.parts.election.set_wanted(Wanted::clone(&decision.wanted));
            self.last.wanted = Some(decision.wanted.clone());
        }
        if self.last.facts.as_ref() != Some(&decision.facts) {
            self.parts.election.set_facts(decision.facts.encode());
            self.last.facts = Some(decision.facts.clone());
        }
    }

    /// Makes a new data plane ready for the requests that other nodes send here as soon as they know of
    /// this node's session.
    fn prepare(&mut self, decision: &Decision) {
        if let Some(datapath) = self.parts.interfaces.datapath()
            && let Err(error) = datapath.prepare(&decision.picture)
        {
            // The session's first round tries it again, and tells what is wrong.
            tracing::debug!(error = error.chain(), "cannot prepare the data plane");
        }
    }

    /// Updates the data plane, then the announcer: an announcement draws traffic, for which the data
    /// plane must be ready. True if this node now announces nothing that it should not: a Service for
    /// which the kernel had no room keeps no claim from moving.
    fn apply(&mut self, decision: &Decision, now: BootTime) -> bool {
        let last = self.last.decision.as_ref();
        let is_new = last.is_none_or(|last| last.picture != decision.picture);
        let refused = self.unfinished.refusal.take();
        let mut is_certain = true;
        if let Some(datapath) = self.parts.interfaces.datapath()
            && (is_new || refused.is_some() || datapath.next_work().is_some_and(|at| at <= now.0))
            && let Err(error) = datapath.apply(&decision.picture)
        {
            is_certain = error.is_partial();
            let reason = match error.is_full() {
                true => KernelRefusal::TableFull,
                false => KernelRefusal::Refused,
            };
            let refusal = Some((reason, error.chain()));
            // It is tried twice in a second.
            if refused != refusal {
                tracing::error!(error = error.chain(), "cannot update the data plane");
            }
            self.unfinished.refusal = refusal;
        }
        if last.is_none_or(|last| {
            last.announced != decision.announced || last.neighbourhood != decision.neighbourhood
        }) {
            let neighbourhood = Arc::new(decision.neighbourhood.clone());
            let announced = Arc::clone(&decision.announced);
            self.parts.link.announcer.set_with_neighbourhood(announced, neighbourhood);
        }
        if last.is_none_or(|last| last.asked != decision.asked) {
            self.parts.link.liveness.set(BTreeMap::clone(&decision.asked));
        }
        self.parts.link.names.set(&decision.said);
        self.parts.link.paths.set(decision.tested.clone());
        if self.hears_others() {
            self.parts.interfaces.set_unreached(&decision.unreachable, now);
        }
        self.log_changes(decision);
        is_certain
    }

    /// Logs the VIPs that this node starts or stops announcing.
    fn log_changes(&self, decision: &Decision) {
        let none = BTreeMap::new();
        let before = self.last.decision.as_ref().map_or(&none, |last| &last.announced.vips);
        let now = &decision.announced.vips;
        for (vip, interfaces) in now.iter().filter(|(vip, _)| !before.contains_key(vip)) {
            tracing::info!(%vip, ?interfaces, "announcing a VIP");
        }
        for vip in before.keys().filter(|vip| !now.contains_key(vip)) {
            tracing::info!(%vip, "no longer announcing a VIP");
        }
    }

    /// From now on the deadline of the present session counts: no VIP of an earlier session is left in
    /// the kernel or the announcer.
    fn confirm_session(&self, view: &View) {
        if view.is_settled() {
            self.parts.fences.performed(view.epoch);
        }
    }

    /// Gives back what this node does not announce any more, and everything when it leaves.
    fn release(&mut self, decision: &Decision, view: &View) {
        self.last.released.add(&decision.releases, view);
        for key in &decision.releases {
            self.parts.election.release(*key);
        }
        if self.unfinished.leaving_since.is_some()
            && !std::mem::replace(&mut self.unfinished.is_drained, true)
        {
            self.parts.election.drain();
        }
    }

    /// Has the DHCP client look after the addresses of Services, while this node is the allocator.
    fn lease_addresses(&self, decision: &Decision) {
        match (&decision.dhcp, decision.allocates) {
            (Some(wanted), _) => self.parts.link.dhcp.set(Some(wanted.clone())),
            (None, false) => self.parts.link.dhcp.set(None),
            // Nothing was planned in this round.
            (None, true) => {}
        }
    }

    /// Sends the records that were not sent yet, or have not shown for a while.
    fn write_records(&mut self, decision: &Decision, now: BootTime) {
        let sent = &mut self.unfinished.records;
        sent.retain(|key, _| decision.puts.contains_key(key));
        for (key, put) in &decision.puts {
            let is_sent = sent
                .get(key)
                .is_some_and(|(last, at)| last == put && !schedule::is_resend_due(*at, now));
            if !is_sent {
                let value =
                    put.value.as_deref().map(|it| format!("{:.200}", String::from_utf8_lossy(it)));
                tracing::info!(record = key, value = value.as_deref(), "writing a record");
                self.parts.election.put(key.clone(), put.value.clone(), put.guard);
                sent.insert(key.clone(), (put.clone(), now));
            }
        }
    }

    /// Reports the decision to the API server, if that is due. A node that is no longer the allocator
    /// withdraws its writes at once.
    fn report_to_cluster(&mut self, latest: &Latest, decision: &Decision, is_due: bool) {
        let Some(cluster) = &mut self.parts.cluster else { return };
        let must_withdraw = cluster.allocates() && !decision.allocates;
        self.unfinished.is_unreported = !is_due && !must_withdraw;
        if !self.unfinished.is_unreported {
            let state = DataPlaneState {
                interfaces: self.parts.interfaces.reasons(),
                refusal: self.unfinished.refusal.clone(),
                unanswered: decision.unanswered.clone(),
            };
            cluster.report(&latest.snapshot, decision, &latest.conflicts, &state);
        }
    }
}
