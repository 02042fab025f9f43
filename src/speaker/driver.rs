//! Carries out decisions (edge). This task alone writes to the data plane, the announcer and the
//! election, and it owns all other tasks.
//!
//! The file waits for something to do. `round` has the steps of one round, whose order is part of the
//! protocol; `schedule` has all timers.

mod answers;
mod inputs;
mod on_link;
mod round;
mod schedule;
mod state;

use std::path::PathBuf;
use std::time::Duration;

use anyhow::Context;
use herald_leader_election::{BootTime, ClaimKey, Handle, NodeName, clock};
use tokio::sync::mpsc;

pub(crate) use self::inputs::{Hearing, Inputs};
pub(crate) use self::on_link::OnLink;
use self::state::{LastRound, Rounds, Unfinished};
use crate::allocator::Config;
use crate::election::fence::Fences;
use crate::election::spread_addresses::Separation;
use crate::election::start::Leases;
use crate::election::urgent_claims::UrgentChanges;
use crate::election::watchdog;
use crate::interfaces::mode_retry::Recovery;
use crate::interfaces::mode_rollout::Turns;
use crate::interfaces::served::ServedInterfaces;
use crate::process::free_memory;
use crate::process::stop_signal::StopSignal;
use crate::process::tasks::Tasks;
use crate::serve::socket::Request;
use crate::speaker::driver::schedule::{Next, Schedule, Waiting};
use crate::speaker::report::api_reports::ApiReports;
use crate::speaker::report::flows::Flows;
use crate::tenancy;

/// What the driver writes to, and what it needs to know for that.
pub(crate) struct Parts {
    pub me: NodeName,
    pub allocator: Config,
    pub tenancy: tenancy::Config,
    pub raft_port: u16,
    pub state_dir: PathBuf,
    /// One of two nodes goes on without the other.
    pub is_witnessed: bool,
    /// How long connections go on after a change.
    pub drain: Duration,
    pub interfaces: ServedInterfaces,
    pub flows: Flows,
    pub link: OnLink,
    pub election: Handle,
    pub fences: Fences,
    /// The API server, if there is one.
    pub cluster: Option<ApiReports>,
    /// Whether it serves the election, where Leases decide.
    pub leases: Option<Leases>,
}

pub(crate) struct Driver {
    parts: Parts,
    inputs: Inputs,
    last: LastRound,
    unfinished: Unfinished,
    schedule: Schedule,
    turns: Turns,
    separation: Separation,
    recovery: Recovery,
    rounds: Rounds,
}

impl Driver {
    pub(crate) fn new(parts: Parts, inputs: Inputs) -> Self {
        Self {
            parts,
            inputs,
            last: LastRound::default(),
            unfinished: Unfinished::default(),
            schedule: Schedule::new(clock::boot_now()),
            turns: Turns::default(),
            separation: Separation::default(),
            recovery: Recovery::default(),
            rounds: Rounds::default(),
        }
    }

    /// Runs until the process is asked to end and all claims are given away.
    ///
    /// # Errors
    ///
    /// The part that failed.
    pub(crate) async fn run(
        mut self,
        mut tasks: Tasks,
        mut requests: mpsc::Receiver<Request>,
        mut stop: StopSignal,
    ) -> anyhow::Result<()> {
        // False after an event that changes nothing about the decision.
        let mut must_decide = true;
        loop {
            if std::mem::replace(&mut must_decide, true) {
                self.timed_round();
            }
            let now = clock::boot_now();
            self.follow_session();
            if self.may_leave(now) {
                self.parts.election.close().await;
                return Ok(());
            }
            // While changes are collected, a VIP whose claim ends is silent all the same, by the
            // deadline in the kernel.
            let Next { takes_changes, timer, memory } = self.next(now);
            tokio::select! {
                changed = self.inputs.view.changed(), if takes_changes => {
                    tasks.open(changed).await?;
                }
                changed = self.inputs.early_view.changed(), if !takes_changes => {
                    tasks.open(changed).await?;
                    self.look_for_urgent_changes();
                    must_decide = false;
                }
                // Only its return matters here: the kernel and the announcer see to its end.
                changed = self.inputs.deadline.changed(), if !self.last.has_session => {
                    tasks.open(changed).await?;
                    must_decide = self.session_left().is_some();
                }
                changed = self.inputs.heard.changed(), if takes_changes => {
                    tasks.open(changed).await?;
                }
                // Without an API server nobody is told of conflicts.
                changed = self.inputs.conflicts.changed(),
                    if takes_changes && self.parts.cluster.is_some() =>
                {
                    tasks.open(changed).await?;
                }
                changed = self.inputs.snapshots.changed(), if takes_changes => {
                    tasks.open(changed).await?;
                }
                changed = self.inputs.links.changed() => {
                    tasks.open(changed).await?;
                }
                changed = self.inputs.permission.changed() => {
                    changed.context("the check for speakers that elect in another way ended")?;
                }
                Some(Request { ask, reply }) = requests.recv() => {
                    // Sending fails if the client has closed the connection. The result of a request
                    // shows as a change of the view.
                    let _ = reply.send(self.answer(ask));
                    must_decide = false;
                }
                () = self.parts.flows.ready() => {
                    self.read_flows();
                    must_decide = false;
                }
                () = self.parts.interfaces.filters_changed() => {
                    self.parts.interfaces.stay_first();
                    must_decide = false;
                }
                () = stop.received(), if self.unfinished.leaving_since.is_none() => {
                    self.leave(clock::boot_now());
                }
                () = tokio::time::sleep(timer.unwrap_or_default()), if timer.is_some() => {
                    // After a pause the changes that were collected start the round.
                    must_decide = takes_changes;
                }
                () = tokio::time::sleep(memory.unwrap_or_default()), if memory.is_some() => {
                    free_memory::return_to_kernel();
                    self.schedule.memory_returned();
                    must_decide = false;
                }
                () = tokio::time::sleep(watchdog::INTERVAL) => must_decide = false,
                error = tasks.ended() => return Err(error),
            }
        }
    }

    /// What to wait for now.
    fn next(&mut self, now: BootTime) -> Next {
        let clean_up_at = self.parts.interfaces.datapath().and_then(|it| it.next_work());
        let waiting = Waiting {
            is_urgent: self.unfinished.is_urgent,
            is_unconfirmed: self.unfinished.refusal.is_some()
                || !self.unfinished.records.is_empty(),
            is_leaving: self.unfinished.leaving_since.is_some(),
            is_unreported: self.unfinished.is_unreported,
            is_interface_occupied: self.parts.interfaces.is_waiting(),
            step_down_at: self
                .parts
                .interfaces
                .step_down_at()
                .into_iter()
                .chain(self.recovery.next())
                .min(),
            clean_up_at: clean_up_at.map(BootTime),
            turn_at: self.turns.due(self.parts.interfaces.wants_turn(), now),
            separation_at: self.separation.next(),
        };
        self.schedule.next(&waiting, now)
    }

    /// Lets the next round start earlier if clients wait for what a new view asks of this node.
    fn look_for_urgent_changes(&mut self) {
        let view = self.inputs.early_view.borrow_and_update().clone();
        let changes = UrgentChanges::of(&self.parts.me, &view);
        self.unfinished.is_urgent |= changes.has_more_than(&self.last.urgent_changes);
    }

    /// Begins to leave. The next round stops all announcements and then gives all claims away; the
    /// kernel goes on forwarding.
    fn leave(&mut self, now: BootTime) {
        tracing::info!("asked to end: giving all claims away");
        self.unfinished.leaving_since = Some(now);
    }

    /// Whether other nodes hold all VIPs that this one held, or no node will take them.
    fn may_leave(&self, now: BootTime) -> bool {
        let Some(since) = self.unfinished.leaving_since else { return false };
        let (me, view) = (&self.parts.me, self.inputs.view.borrow());
        let is_taker =
            |node: &NodeName, is_draining: bool| node != me && view.is_alive(node) && !is_draining;
        let mut sessions = view.sessions.values();
        let has_takers = sessions.any(|session| is_taker(&session.node, session.draining));
        let is_left_over = || {
            let vips = self.last.decision.iter().flat_map(|decision| &decision.vips);
            let mut wanted = vips.filter(|(_, vip)| vip.eligible.keys().any(|node| node != me));
            wanted.any(|(ip, _)| view.holder(&ClaimKey::Vip(*ip)).is_none_or(|node| node == me))
        };
        !has_takers || !is_left_over() || schedule::is_leave_over(since, now)
    }
}
