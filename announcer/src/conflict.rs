//! Whether a host outside the cluster uses a VIP, and what to do about it (RFC 5227, RFC 4862).
//!
//! This is pure: `handle(input, now) -> actions`; timers are data. Frames from another speaker of
//! this cluster must never count as a conflict: the last holder of a VIP may still send some. Read
//! [`crate::claim`] first, which defines what a claim is.
//!
//! A VIP that was never announced is probed first. The schedule of the RFC takes four to seven
//! seconds (2.1.1: PROBE_WAIT, three probes PROBE_MIN to PROBE_MAX apart, ANNOUNCE_WAIT). But
//! Herald should announce a new Service within 50 ms. So it sends the probes 10 ms apart, and
//! decides after 30 ms. This has a price. Some hosts answer later, for example over Wi-Fi with
//! power saving, which delivers broadcasts about every 100 ms. A switch may still block the port of
//! a host. And there are no random delays for the case that many hosts start at once. So for the
//! rest of the time of the RFC, a late claim still takes the VIP back, as if Herald had waited for
//! the full schedule. The same is true for IPv6, where RFC 4862 5.1 has one probe and RetransTimer
//! (1 s).
//!
//! A VIP that another speaker had before is announced at once, because probes would make every
//! failover longer. For such a VIP, and for all others after the time for late claims, RFC 5227 2.4
//! (c) applies: the address is kept "under any circumstances", because only a person can know which
//! of the two hosts is wrong. One announcement in each DEFEND_INTERVAL defends the VIP, and the
//! conflict is reported. IPv6 has no such rule (RFC 4862 5.4.5 leaves this open), so Herald does
//! the same.
//!
//! A VIP that a host outside the cluster uses is left to that host, also while it is off for a while: a
//! probe would make a host that is just booting give its address up. So the host is asked by an
//! ordinary question, and only one that has been silent for minutes has left the VIP.

#![forbid(unsafe_code)]

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use crate::burst::Key;
use crate::claim::{Claim, Form};
use crate::wire::MacAddr;
use herald_reasons::reasons;

/// All times of the schedule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timing {
    /// Probes before the VIP may be announced (RFC 5227 1.1: PROBE_NUM, 3).
    pub probes: u32,
    /// The time between two probes (PROBE_MIN to PROBE_MAX, 1 to 2 s; shorter here, see the start
    /// of this file).
    pub probe_interval: Duration,
    /// The time from the last probe until the VIP may be announced (ANNOUNCE_WAIT, 2 s; shorter
    /// here too).
    pub announce_wait: Duration,
    /// How long after that a claim of another host still takes the VIP back.
    pub late_claims: Duration,
    /// The time between two defences of a VIP (DEFEND_INTERVAL, 10 s).
    pub defence_interval: Duration,
    /// The time from the last claim of another host until it is asked for a blocked VIP, and between
    /// two such questions.
    pub retry_interval: Duration,
    /// So many questions without an answer mean that the other host does not use the VIP any more.
    /// Together they take longer than a large server needs to boot.
    pub retries: u32,
    /// How long a conflict is reported after the last claim of the other host.
    pub report_time: Duration,
}

impl Default for Timing {
    fn default() -> Self {
        Self {
            probes: 3,
            probe_interval: Duration::from_millis(10),
            announce_wait: Duration::from_millis(10),
            // The longest the RFC's own schedule can take: 1 + 2 x 2 + 2 s.
            late_claims: Duration::from_secs(7),
            defence_interval: Duration::from_secs(10),
            retry_interval: Duration::from_secs(30),
            retries: 10,
            report_time: Duration::from_secs(300),
        }
    }
}

/// What is wanted for a VIP.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Intent {
    /// Find out whether it is free.
    Probe,
    /// Announce it.
    Announce,
}

/// What is wanted for one VIP.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WantedVip {
    /// A number that grows each time the node gains the VIP.
    pub since: u64,
    /// Whether to probe or to announce it.
    pub intent: Intent,
    /// The names of its usable interfaces, by index. There may be none for a while.
    pub interfaces: BTreeMap<u32, String>,
}

/// Something that happened.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Input {
    /// What is wanted now. This replaces everything that was wanted before.
    Wanted {
        /// Every VIP.
        vips: BTreeMap<IpAddr, WantedVip>,
        /// The MACs of this machine and of the other speakers of the cluster. Claims with these
        /// MACs are no conflict.
        cluster_macs: BTreeSet<MacAddr>,
    },
    /// A frame has claimed an address.
    Received {
        /// The index of the interface that received the frame.
        ifindex: u32,
        /// What it claims.
        claim: Claim,
    },
    /// Time passed.
    Tick,
}

/// One side effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// Ask whether anybody has the VIP.
    Probe(Key),
    /// Ask the host with this MAC whether it still has the VIP.
    Ask(Key, MacAddr),
    /// Send one announcement to defend the VIP.
    Defend(Key),
}

reasons! {
    /// Whether another host uses a VIP.
    pub enum AddressCheck {
        /// It is not known yet. The VIP must not be announced.
        Probing = "probing",
        /// No other host uses it, or the VIP is announced all the same.
        Clear = "clear",
        /// Another host uses it. The VIP must not be announced.
        Blocked = "address_in_use",
    }
}

reasons! {
    /// What is done about a conflict.
    pub enum ConflictState {
        /// The VIP is not announced. It is probed again later.
        Blocked = "blocked",
        /// The VIP stays announced, and Herald defends it.
        Defended = "defended",
    }
}

/// The use of a VIP by another host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Conflict {
    /// The MAC of the other host.
    pub mac: MacAddr,
    /// The interface that received the claim.
    pub interface: String,
    /// The time of the first claim of this host, since boot.
    pub since: Duration,
    /// The number of its claims. In a report it can be too low, because not every claim causes a
    /// new report.
    pub count: u64,
    /// What is done about it.
    pub state: ConflictState,
}

/// All wanted VIPs, and whether other hosts use them. Times are durations since boot.
#[derive(Clone, Debug, Default)]
pub struct Conflicts {
    timing: Timing,
    cluster_macs: BTreeSet<MacAddr>,
    watches: BTreeMap<IpAddr, Watch>,
    has_changed: bool,
}

#[derive(Clone, Debug)]
struct Watch {
    want: WantedVip,
    state: State,
    conflict: Option<Conflict>,
    last_claim: Duration,
    last_defence: Option<Duration>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Probing {
        sent: u32,
        due: Duration,
    },
    Clear {
        late_claims_until: Duration,
    },
    /// Another host has the VIP. It has not answered so many questions.
    Blocked {
        retry_at: Duration,
        unanswered: u32,
    },
}

impl Conflicts {
    /// No VIPs yet.
    pub fn new(timing: Timing) -> Self {
        Self { timing, ..Self::default() }
    }

    /// Handles an input and returns what to do now. After a change of what is wanted, the first
    /// probe is due at once; [`Input::Tick`] returns it.
    pub fn handle(&mut self, input: Input, now: Duration) -> Vec<Action> {
        match input {
            Input::Wanted { vips, cluster_macs } => {
                self.set_wanted(vips, now);
                self.set_cluster_macs(cluster_macs, now);
                Vec::new()
            }
            Input::Received { ifindex, claim } => {
                self.receive(ifindex, claim, now).into_iter().collect()
            }
            Input::Tick => self.tick(now),
        }
    }

    /// When the next [`Input::Tick`] is needed. `None` if none is.
    pub fn next_deadline(&self) -> Option<Duration> {
        self.watches.values().filter_map(|watch| watch.deadline(&self.timing)).min()
    }

    /// Whether the VIP may be announced.
    pub fn is_clear(&self, vip: IpAddr) -> bool {
        self.watches.get(&vip).is_some_and(|watch| watch.check() == AddressCheck::Clear)
    }

    /// The result of the check for every VIP.
    pub fn address_checks(&self) -> BTreeMap<IpAddr, AddressCheck> {
        self.watches.iter().map(|(vip, watch)| (*vip, watch.check())).collect()
    }

    /// All current conflicts.
    pub fn conflicts(&self) -> BTreeMap<IpAddr, Conflict> {
        let conflict = |(vip, watch): (&IpAddr, &Watch)| Some((*vip, watch.conflict.clone()?));
        self.watches.iter().filter_map(conflict).collect()
    }

    /// Whether the results or the conflicts have changed since the last call. One more claim in a
    /// known conflict is no change: RFC 5227 2.4 (c) asks to limit the number of reports, and the
    /// other host decides how many claims it sends.
    #[must_use]
    pub fn take_changed(&mut self) -> bool {
        std::mem::take(&mut self.has_changed)
    }

    fn set_wanted(&mut self, mut vips: BTreeMap<IpAddr, WantedVip>, now: Duration) {
        let before = self.watches.len();
        self.watches
            .retain(|vip, watch| vips.get(vip).is_some_and(|want| want.since == watch.want.since));
        self.has_changed |= self.watches.len() != before;
        for (vip, watch) in &mut self.watches {
            if let Some(want) = vips.remove(vip) {
                self.has_changed |= watch.follow(want, now);
            }
        }
        self.has_changed |= !vips.is_empty();
        self.watches.extend(vips.into_iter().map(|(vip, want)| (vip, Watch::new(want, now))));
    }

    /// A conflict ends if the MAC of the other host turns out to be one of the cluster.
    fn set_cluster_macs(&mut self, cluster_macs: BTreeSet<MacAddr>, now: Duration) {
        if self.cluster_macs == cluster_macs {
            return;
        }
        self.cluster_macs = cluster_macs;
        for watch in self.watches.values_mut() {
            if watch
                .conflict
                .as_ref()
                .is_some_and(|conflict| self.cluster_macs.contains(&conflict.mac))
            {
                watch.conflict = None;
                if let State::Blocked { .. } = watch.state {
                    watch.state = State::probing(now);
                }
                self.has_changed = true;
            }
        }
    }

    fn receive(&mut self, ifindex: u32, claim: Claim, now: Duration) -> Option<Action> {
        if self.cluster_macs.contains(&claim.mac) {
            return None;
        }
        let watch = self.watches.get_mut(&claim.address)?;
        let interface = watch.want.interfaces.get(&ifindex)?.clone();
        match watch.reaction(claim.form, now) {
            Reaction::Ignore => None,
            Reaction::Block => {
                self.has_changed |= watch.block(&claim, interface, &self.timing, now);
                None
            }
            Reaction::Defend => {
                let is_due = watch.record_defence(claim.mac, interface, &self.timing, now);
                self.has_changed |= is_due;
                is_due.then_some(Action::Defend(Key { vip: claim.address, ifindex }))
            }
        }
    }

    fn tick(&mut self, now: Duration) -> Vec<Action> {
        let mut actions = Vec::new();
        for (&vip, watch) in &mut self.watches {
            if watch.deadline(&self.timing).is_none_or(|deadline| deadline > now) {
                continue;
            }
            if let State::Blocked { unanswered, .. } = watch.state {
                if unanswered < self.timing.retries {
                    let retry_at = now + self.timing.retry_interval;
                    watch.state = State::Blocked { retry_at, unanswered: unanswered + 1 };
                    actions.extend(watch.question(vip));
                    continue;
                }
                watch.state = State::probing(now);
                self.has_changed = true;
            }
            match watch.state {
                State::Probing { sent, .. } if sent < self.timing.probes => {
                    let sent = sent + 1;
                    let is_last = sent == self.timing.probes;
                    let wait = if is_last {
                        self.timing.announce_wait
                    } else {
                        self.timing.probe_interval
                    };
                    watch.state = State::Probing { sent, due: now + wait };
                    let interfaces = watch.want.interfaces.keys();
                    actions.extend(interfaces.map(|&ifindex| Action::Probe(Key { vip, ifindex })));
                }
                State::Probing { .. } => {
                    let late_claims_until = now + self.timing.late_claims;
                    watch.state = State::Clear { late_claims_until };
                    watch.conflict = None;
                    self.has_changed = true;
                }
                // The last claim is so old that the conflict is not reported any more.
                State::Clear { .. } | State::Blocked { .. } => {
                    watch.conflict = None;
                    self.has_changed = true;
                }
            }
        }
        actions
    }
}

/// What to do about a claim of another host.
enum Reaction {
    Ignore,
    Block,
    Defend,
}

impl Watch {
    /// A VIP that should be announced is not probed.
    fn new(want: WantedVip, now: Duration) -> Self {
        let state = match want.intent {
            Intent::Probe => State::probing(now),
            Intent::Announce => State::Clear { late_claims_until: Duration::ZERO },
        };
        Self { want, state, conflict: None, last_claim: Duration::ZERO, last_defence: None }
    }

    const fn check(&self) -> AddressCheck {
        match self.state {
            State::Probing { .. } => AddressCheck::Probing,
            State::Clear { .. } => AddressCheck::Clear,
            State::Blocked { .. } => AddressCheck::Blocked,
        }
    }

    /// Applies a change of what is wanted. Returns true if the result of the check has changed.
    fn follow(&mut self, want: WantedVip, now: Duration) -> bool {
        let has_new_link =
            want.interfaces.keys().any(|index| !self.want.interfaces.contains_key(index));
        let before = std::mem::replace(&mut self.want, want);
        let state = match (before.intent, self.want.intent, self.state) {
            // The caller announces a VIP without the end of the probes only if it was in use
            // before. But a block that has just been found stays: the caller does not know of it
            // yet.
            (Intent::Probe, Intent::Announce, State::Probing { .. }) => {
                State::Clear { late_claims_until: Duration::ZERO }
            }
            (Intent::Announce, Intent::Probe, State::Clear { .. }) => State::probing(now),
            // Nobody has been asked on the new interface yet.
            (_, Intent::Probe, _) if has_new_link => State::probing(now),
            (_, _, State::Probing { .. } | State::Blocked { .. }) if has_new_link => {
                State::probing(now)
            }
            (_, _, state) => state,
        };
        let check = self.check();
        self.state = state;
        if let (true, State::Clear { .. }) = (self.check() != check, self.state) {
            self.conflict = None;
        }
        self.check() != check
    }

    fn reaction(&self, form: Form, now: Duration) -> Reaction {
        match (self.state, self.want.intent, form) {
            (State::Clear { .. }, Intent::Announce, Form::Probe) => Reaction::Ignore,
            (State::Clear { late_claims_until }, Intent::Announce, Form::Use)
                if now >= late_claims_until =>
            {
                Reaction::Defend
            }
            _ => Reaction::Block,
        }
    }

    /// Records a claim that blocks the VIP. Returns true if the VIP was not blocked before.
    fn block(&mut self, claim: &Claim, interface: String, timing: &Timing, now: Duration) -> bool {
        let is_new = self.check() != AddressCheck::Blocked;
        let unanswered = match (claim.form, self.state) {
            (Form::Use, _) => 0,
            // Who tests the VIP does not have it yet, and one question shows whether it took it.
            (Form::Probe, State::Blocked { unanswered, .. }) => unanswered.min(timing.retries - 1),
            (Form::Probe, _) => timing.retries - 1,
        };
        self.state = State::Blocked { retry_at: now + timing.retry_interval, unanswered };
        self.record(claim.mac, interface, ConflictState::Blocked, is_new, now);
        is_new
    }

    /// The question to the host that has the VIP, if the interface at which it was heard is there.
    fn question(&self, vip: IpAddr) -> Option<Action> {
        let conflict = self.conflict.as_ref()?;
        let mut interfaces = self.want.interfaces.iter();
        let (&ifindex, _) = interfaces.find(|(_, name)| **name == conflict.interface)?;
        Some(Action::Ask(Key { vip, ifindex }, conflict.mac))
    }

    /// Records a claim against an announced VIP. Returns true if a defence is due.
    fn record_defence(
        &mut self,
        mac: MacAddr,
        interface: String,
        timing: &Timing,
        now: Duration,
    ) -> bool {
        let is_due = self.last_defence.is_none_or(|last| now >= last + timing.defence_interval);
        if is_due {
            self.last_defence = Some(now);
        }
        self.record(mac, interface, ConflictState::Defended, is_due, now);
        is_due
    }

    /// Counts the claim. The MAC of the other host is updated only if this claim causes a report.
    /// Otherwise two other hosts, one after the other, would cause a report with every frame.
    fn record(
        &mut self,
        mac: MacAddr,
        interface: String,
        state: ConflictState,
        is_reported: bool,
        now: Duration,
    ) {
        self.last_claim = now;
        match &mut self.conflict {
            Some(known) if !is_reported || (known.mac, known.state) == (mac, state) => {
                known.count += 1
            }
            known => *known = Some(Conflict { mac, interface, since: now, count: 1, state }),
        }
    }

    fn deadline(&self, timing: &Timing) -> Option<Duration> {
        match self.state {
            State::Probing { due, .. } => (!self.want.interfaces.is_empty()).then_some(due),
            State::Blocked { retry_at, .. } => Some(retry_at),
            State::Clear { .. } => {
                self.conflict.as_ref().map(|_| self.last_claim + timing.report_time)
            }
        }
    }
}

impl State {
    const fn probing(now: Duration) -> Self {
        Self::Probing { sent: 0, due: now }
    }
}

#[cfg(test)]
mod tests;
