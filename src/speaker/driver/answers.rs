//! What the driver answers to probes, metrics and commands: reports, moves and drains.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use herald_leader_election::{ClaimKey, MoveRefusal, NodeName, Refusal, View, clock};

use super::Driver;
use crate::election::start::Leases;
use crate::election::state_dir;
use crate::reason::Clause;
use crate::serve::socket::{Answer, Ask, Health, Reply};
use crate::speaker::report::api_reports::ApiReports;
use crate::speaker::report::build_status::{self, Material, report};
use crate::speaker::report::details::details;
use crate::speaker::report::flows::NameSources;
use crate::speaker::report::network::network;
use crate::status::Report;
use crate::status::wait_reason::{Wait, WaitReason};
use crate::{desired, dhcp, node_addresses};

/// For so long a node may be without a session while a leader is elected; what it knows still holds.
const ELECTION: Duration = Duration::from_secs(1);

impl Driver {
    pub(super) fn answer(&mut self, ask: Ask) -> Reply {
        let named = |node: Option<String>| node.map_or(self.parts.me.clone(), NodeName::from);
        let (node, done) = match ask {
            Ask::RetryNative { interface } => {
                let node = self.parts.me.to_string();
                let done = self.parts.interfaces.retry_native(interface.as_deref());
                return Reply::Answer(match done {
                    Ok(()) => Answer::Accepted { node },
                    Err(why) => Answer::Refused {
                        reason: why.label().to_owned(),
                        message: format!("{node} does not try native XDP: {}", why.clause()),
                    },
                });
            }
            Ask::Health => {
                return Reply::Health(Health { has_session: self.session_left().is_some() });
            }
            Ask::Status => return Reply::Report(Arc::new(self.report())),
            Ask::Flows { after } => {
                self.read_flows();
                return Reply::Flows(Arc::new(self.parts.flows.recent(&self.parts.me, after)));
            }
            Ask::Service { name } => {
                let snapshot = self.inputs.snapshots.borrow();
                let found = details(&snapshot.observed, &self.parts.allocator, &name);
                return Reply::Services(found);
            }
            Ask::Network => {
                let latest = self.inputs.latest();
                let of = |it| network(&latest.snapshot.observed, &latest.view, &latest.links, it);
                return Reply::Network(self.last.decision.as_ref().map(of).unwrap_or_default());
            }
            Ask::Move { vip, node } => {
                // Status may have shown a node's new session, of which the last round knew nothing.
                self.timed_round();
                let node = NodeName::from(node);
                let key = ClaimKey::Vip(vip);
                (node.clone(), self.parts.election.move_to(key, node))
            }
            Ask::Drain { node } => {
                let node = named(node);
                (node.clone(), self.parts.election.drain_node(node))
            }
            Ask::Undrain { node } => {
                let node = named(node);
                (node.clone(), self.parts.election.undrain_node(node))
            }
            Ask::Recover => (self.parts.me.clone(), self.parts.election.recover()),
        };
        Reply::Answer(match done {
            Ok(()) => Answer::Accepted { node: node.to_string() },
            Err(refusal) => refused(&refusal),
        })
    }

    /// For how long this node may still announce its VIPs, if it may.
    pub(super) fn session_left(&self) -> Option<Duration> {
        let left = (*self.inputs.deadline.borrow())?.since(clock::boot_now());
        (left > Duration::ZERO).then_some(left)
    }

    /// Notes since when this node has no session.
    pub(super) fn follow_session(&mut self) {
        let ended = self.inputs.deadline.borrow().unwrap_or_else(clock::boot_now);
        let since = self.last.without_session.unwrap_or(ended);
        self.last.without_session = self.session_left().is_none().then_some(since);
    }

    #[expect(clippy::disallowed_methods, reason = "edge: people read this time")]
    fn unknown_since(&self) -> Option<String> {
        let age = clock::boot_now().since(self.last.without_session?);
        let since = SystemTime::now().checked_sub(age)?.max(SystemTime::UNIX_EPOCH);
        (age >= ELECTION).then(|| humantime::format_rfc3339_seconds(since).to_string())
    }

    pub(super) fn read_flows(&mut self) {
        let (view, snapshot) = (self.inputs.view.borrow(), self.inputs.snapshots.borrow());
        let (me, decision, observed) =
            (&self.parts.me, self.last.decision.as_ref(), &snapshot.observed);
        self.parts.flows.read(NameSources { me, observed, view: &view, decision });
    }

    fn report(&mut self) -> Report {
        self.follow_session();
        self.read_flows();
        let mut counters = build_status::announcer(&self.parts.link.announcer.counters());
        let refused = self.parts.election.refusals();
        counters.extend(refused.into_iter().map(|(why, n)| (format!("peer_refused_{why}"), n)));
        match self.parts.interfaces.datapath().map(|datapath| datapath.counters()) {
            Some(Ok(packets)) => {
                counters.extend(
                    packets.iter().map(|c| (format!("xdp_{}", c.reason.label()), c.packets)),
                );
            }
            Some(Err(error)) => tracing::warn!(%error, "cannot read the data plane's counters"),
            None => {}
        }
        let spent = u64::try_from(self.rounds.time.as_micros()).unwrap_or(u64::MAX);
        counters.insert("speaker_rounds".to_owned(), self.rounds.count);
        counters.insert("speaker_rounds_microseconds".to_owned(), spent);
        counters.extend(self.parts.leases.iter().flat_map(Leases::counters));
        counters.extend(self.parts.cluster.iter().flat_map(ApiReports::counters));
        let tables = self.parts.interfaces.datapath().map(|it| build_status::tables(it));
        let tables = tables.unwrap_or_default();
        let latest = self.inputs.latest();
        let (view, snapshot) = (&latest.view, &latest.snapshot);
        // What was performed last, or what would be once this process has a session.
        let decided;
        let decision = match &self.last.decision {
            Some(last) => last,
            None => {
                decided = self.decide(&latest, false);
                &decided
            }
        };
        let (observed, config) = (&snapshot.observed, &self.parts.allocator);
        let plan = match &decision.plan {
            Some(plan) => Cow::Borrowed(&**plan),
            None => {
                let facts = desired::facts(view);
                let allocate = |observed: &_, current: &_| {
                    node_addresses::plan(observed, current, config, &facts)
                };
                let current = &decision.current;
                let leases = (latest.heard.dhcp.as_ref(), &BTreeSet::new());
                let (plan, _) = dhcp::plan(observed, current, config, leases, allocate);
                Cow::Owned(decision.denials.explain(plan))
            }
        };
        let material = Material {
            me: &self.parts.me,
            view,
            observed,
            decision,
            plan: &plan,
            left: self.session_left(),
            waits: self.waits(view),
            lease: self.parts.leases.as_ref().map(|leases| leases.status(clock::boot_now())),
            members: self.parts.election.members(),
            unreached: self.parts.election.unreached(),
            founding: self.parts.election.founding(),
            timing: self.parts.election.timing(),
            takes_over: self.parts.is_witnessed
                && self.parts.leases.is_none()
                && observed.nodes.len() == 2,
            disk_fault: state_dir::fault(&self.parts.state_dir)
                .filter(|_| self.parts.leases.is_none()),
            unknown_since: self.unknown_since(),
            now: clock::boot_now(),
            datapath: self.parts.interfaces.report(),
            uplinks: self.parts.interfaces.uplinks(),
            refusal: self.unfinished.refusal.as_ref(),
            tables,
            counters,
            flows: self.parts.flows.report(),
            frames: self.parts.link.announcer.counters().vips,
            problems: snapshot.problems.clone(),
            outdated: snapshot.outdated.as_ref(),
            conflicts: latest.conflicts.as_ref().clone(),
        };
        report(material)
    }

    /// Why this speaker takes nothing, if so.
    fn waits(&self, view: &View) -> Option<Wait> {
        let reason = Refusal::DuplicateName.label();
        let is_doubled = self.parts.leases.is_some()
            && !view.sessions.contains_key(&self.parts.me)
            && self.parts.election.refusals().contains_key(reason);
        if !is_doubled {
            return self.inputs.permission.borrow().wait_reason(view.epoch);
        }
        let message = "a speaker on another machine has this node's name: this one waits until that \
                       one is gone; is --node-name right?";
        Some(Wait { reason: WaitReason::DuplicateName, message: message.to_owned() })
    }
}

fn refused(refusal: &MoveRefusal) -> Answer {
    Answer::Refused { reason: refusal.reason().label().to_owned(), message: refusal.to_string() }
}
