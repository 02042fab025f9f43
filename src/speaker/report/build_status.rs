//! From what the driver knows to the report that `herald status` prints (pure).

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use herald_announcer::{Conflict, Counters, VipCounters};
use herald_ebpf::{Datapath, Fill};
use herald_leader_election::{AgreedTiming, BootTime, ClaimKey, Founding, NodeName, Timing, View};

use crate::allocator::{AT_NODES, Count, Plan};
use crate::desired::{self, Candidate, Vip};
use crate::facts::Facts;
use crate::observed::{IpFamily, Observed, Pool};
use crate::problem::Problem;
use crate::source::Outdated;
use crate::speaker::decide::{Askers, Decision, PathTest, carried};
use crate::status::wait_reason::Wait;
use crate::status::{self, ElectionKind, KernelRefusal, StateReason};

/// What a report is made of.
pub struct Material<'a> {
    pub me: &'a NodeName,
    /// The election's view.
    pub view: &'a View,
    /// The picture it was decided on.
    pub observed: &'a Observed,
    /// The last decision.
    pub decision: &'a Decision,
    /// What the allocator plans, or would plan if it were this node.
    pub plan: &'a Plan,
    /// For how long this node may still announce its VIPs, if it may.
    pub left: Option<Duration>,
    /// How the API server serves the election, where Leases decide.
    pub lease: Option<status::Lease>,
    /// Who takes part in raft, and whether it votes.
    pub members: BTreeMap<NodeName, bool>,
    /// The nodes that do not answer by raft, and where they were asked.
    pub unreached: BTreeMap<NodeName, SocketAddr>,
    /// What this node waits for before it takes part in raft.
    pub founding: Option<Founding>,
    /// The timing that raft's members agreed on, and the one that this speaker was started with.
    pub timing: Option<(AgreedTiming, Timing)>,
    /// Why this speaker is silent because of others that elect in another way.
    pub waits: Option<Wait>,
    /// See [`status::Election`] for these three.
    pub takes_over: bool,
    pub disk_fault: Option<String>,
    pub unknown_since: Option<String>,
    /// The present.
    pub now: BootTime,
    /// The interfaces and their modes.
    pub datapath: Vec<status::Datapath>,
    /// Other interfaces by which replies may leave.
    pub uplinks: Vec<status::Uplink>,
    /// What the kernel refused of the last decision.
    pub refusal: Option<&'a (KernelRefusal, String)>,
    /// How full the data plane's tables are.
    pub tables: Vec<status::Table>,
    /// All counters by name.
    pub counters: BTreeMap<String, u64>,
    /// The flow samples.
    pub flows: status::Flows,
    /// Frames that the announcer counted by VIP.
    pub frames: BTreeMap<IpAddr, VipCounters>,
    /// Foreign machines that use a VIP.
    pub conflicts: BTreeMap<IpAddr, Conflict>,
    /// The source's problems.
    pub problems: Vec<Problem>,
    /// How old the source's state is, if the API server does not answer.
    pub outdated: Option<&'a Outdated>,
}

pub fn report(material: Material<'_>) -> status::Report {
    let facts = desired::facts(material.view);
    let askers = Askers::new(material.view, &facts);
    status::Report {
        node: material.me.to_string(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        election: material.election(),
        vips: material
            .decision
            .vips
            .iter()
            .chain(&material.decision.at_nodes)
            .map(|(ip, vip)| material.vip(*ip, vip, &facts, &askers))
            .collect(),
        services: material.services(),
        names: material.names(),
        pools: material.observed.pools.values().map(|pool| material.pool(pool)).collect(),
        datapath: material.interfaces(),
        uplinks: material.uplinks,
        refusal: material.refusal.map(|(reason, message)| status::Refusal {
            reason: (*reason).into(),
            message: message.clone(),
        }),
        tables: material.tables,
        counters: material.counters,
        flows: material.flows,
        problems: material.problems.into_iter().map(Into::into).collect(),
        outdated: material.outdated.map(|outdated| status::Outdated {
            reason: match outdated.is_saved {
                true => StateReason::Saved.into(),
                false => StateReason::ReadBefore.into(),
            },
            age_ms: milliseconds(outdated.age(material.now)),
            cause: outdated.cause.clone(),
        }),
    }
}

/// The announcer's counters by name.
pub fn announcer(counters: &Counters) -> BTreeMap<String, u64> {
    let mut named = BTreeMap::from([
        ("announcer_requests".to_owned(), counters.requests),
        ("announcer_replies".to_owned(), counters.replies),
        ("announcer_announcements".to_owned(), counters.announcements),
        ("announcer_fenced".to_owned(), counters.fenced),
        ("announcer_send_failures".to_owned(), counters.send_failures),
        ("announcer_probes".to_owned(), counters.probes),
        ("announcer_defences".to_owned(), counters.defences),
        ("announcer_claims".to_owned(), counters.claims),
        ("announcer_claims_dropped".to_owned(), counters.claims_dropped),
    ]);
    let ignored = counters.ignored.iter();
    named.extend(ignored.map(|(why, count)| (format!("announcer_ignored_{why}"), *count)));
    named
}

/// How full the data plane's tables are.
pub fn tables(datapath: &Datapath) -> Vec<status::Table> {
    let table = |fill: Fill| status::Table {
        map: fill.map.to_owned(),
        entries: fill.entries as u64,
        capacity: fill.capacity.into(),
    };
    datapath.fill().into_iter().map(table).collect()
}

impl Material<'_> {
    /// The interfaces, each with the tests of its programs.
    fn interfaces(&self) -> Vec<status::Datapath> {
        let mut interfaces = self.datapath.clone();
        for interface in &mut interfaces {
            let tests = self.decision.path_tests.iter();
            let tests = tests.filter(|test| test.interface == interface.interface);
            interface.tests = tests.map(test).collect();
        }
        interfaces
    }

    fn names(&self) -> Vec<status::Name> {
        let mut names = self.decision.names.to_vec();
        names.iter_mut().for_each(|name| _ = name.node.take_if(|_| self.unknown_since.is_some()));
        names
    }

    fn election(&self) -> status::Election {
        let view = self.view;
        let sessions = view.sessions.values().map(|session| status::Session {
            node: session.node.to_string(),
            epoch: session.epoch,
            state: session.state.into(),
            draining: session.draining,
        });
        let names = |nodes: &BTreeSet<NodeName>| nodes.iter().map(ToString::to_string).collect();
        let member = |(node, voter): (&NodeName, &bool)| status::Member {
            node: node.to_string(),
            voter: *voter,
        };
        let unreached = |(node, address): (&NodeName, &SocketAddr)| status::Unreached {
            node: node.to_string(),
            address: *address,
        };
        status::Election {
            backend: match self.lease {
                Some(_) => ElectionKind::Lease.into(),
                None => ElectionKind::Raft.into(),
            },
            leader: view.leader.as_ref().map(ToString::to_string),
            term: view.raft_term,
            drained: view.drained.iter().map(ToString::to_string).collect(),
            sessions: sessions.collect(),
            deadline_ms: self.left.map(milliseconds),
            lease: self.lease.clone(),
            takes_over: self.takes_over,
            disk_fault: self.disk_fault.clone(),
            unknown_since: self.unknown_since.clone(),
            members: self.members.iter().map(member).collect(),
            unreached: self.unreached.iter().map(unreached).collect(),
            founding: self.founding.as_ref().map(|founding| status::Founding {
                founders: names(&founding.founders),
                waiting_for: names(&founding.waiting_for),
                cluster_exists: founding.cluster_exists,
                since_ms: milliseconds(self.now.since(founding.since)),
            }),
            timing: self.timing.map(|(agreed, wanted)| status::Timing {
                heartbeat_ms: milliseconds(agreed.after.heartbeat),
                ttl_ms: milliseconds(agreed.after.ttl),
                wanted_heartbeat_ms: milliseconds(wanted.heartbeat),
                wanted_ttl_ms: milliseconds(wanted.ttl),
                is_changing: agreed.before != agreed.after,
            }),
            waits: self.waits.as_ref().map(|waits| status::Waits {
                reason: waits.reason.into(),
                message: waits.message.clone(),
            }),
        }
    }

    fn vip(
        &self,
        address: IpAddr,
        vip: &Vip,
        facts: &BTreeMap<NodeName, Facts>,
        askers: &Askers<'_>,
    ) -> status::Vip {
        let key = ClaimKey::Vip(address);
        let is_at_node = vip.pool == AT_NODES;
        let holder = match is_at_node {
            true => vip.eligible.keys().next(),
            false => self.view.holder(&key).filter(|_| self.unknown_since.is_none()),
        };
        let is_ours = holder == Some(self.me) && !is_at_node;
        let askers = holder.map(|holder| askers.of(address, holder));
        let askers = askers.unwrap_or_default();
        let got_none = |node: &&&NodeName| {
            facts[**node].unanswered.as_ref().is_some_and(|none| none.contains(&address))
        };
        let interfaces: Vec<String> =
            vip.eligible.get(self.me).into_iter().flatten().cloned().collect();
        let ineligible = vip.ineligible.iter().map(|(node, reason)| status::Ineligible {
            node: node.to_string(),
            reason: (*reason).into(),
        });
        status::Vip {
            address,
            service: vip.services.iter().map(ToString::to_string).collect::<Vec<_>>().join(","),
            pool: vip.pool.clone(),
            holder: holder.map(ToString::to_string),
            term: self.view.claims.get(&key).map_or(0, |claim| claim.term),
            expires_ms: self.left.filter(|_| is_ours).map(milliseconds),
            announcing: self.left.is_some()
                && self.waits.is_none()
                && self.decision.announced.vips.contains_key(&address),
            holder_macs: holder.map_or_else(Vec::new, |holder| macs(vip, holder, facts)),
            mac: interfaces.first().and_then(|name| self.mac(name)),
            interfaces,
            asked_by: askers.iter().map(ToString::to_string).collect(),
            unanswered_by: askers.iter().filter(got_none).map(ToString::to_string).collect(),
            conflict: self.conflicts.get(&address).map(|found| self.conflict(found)),
            in_use: holder
                .and_then(|it| facts.get(it))
                .is_some_and(|it| it.in_use.contains(&address)),
            preference: vip.preference.iter().map(|(node, it)| (node.to_string(), *it)).collect(),
            ineligible: ineligible.collect(),
            backends: vip.backends.iter().map(backend).collect(),
            kept: vip.kept.iter().map(ToString::to_string).collect(),
            proxied: vip.proxied.iter().map(ToString::to_string).collect(),
            frames: self.frames.get(&address).map(|frames| status::Frames {
                requests: frames.requests,
                replies: frames.replies,
                announcements: frames.announcements,
            }),
            uncertain: vip.uncertain.map(Into::into),
        }
    }

    fn pool(&self, pool: &Pool) -> status::Pool {
        let count = Count::of(pool, self.plan);
        let assignments = self.plan.assignments.values();
        status::Pool {
            name: pool.name.clone(),
            kind: pool.kind.into(),
            services: assignments.filter(|it| it.pool == pool.name).count(),
            ipv4: addresses(&count, IpFamily::V4),
            ipv6: addresses(&count, IpFamily::V6),
            conflict: pool.conflict.clone(),
        }
    }

    fn conflict(&self, found: &Conflict) -> status::Conflict {
        status::Conflict {
            state: found.state.into(),
            mac: found.mac.to_string(),
            interface: found.interface.clone(),
            since_ms: milliseconds(self.now.since(BootTime(found.since))),
            count: found.count,
        }
    }

    fn mac(&self, interface: &str) -> Option<String> {
        let Facts { interfaces, .. } = &self.decision.facts;
        interfaces.iter().find(|ours| ours.name == interface).map(|ours| ours.mac.clone())
    }

    /// Services with addresses, and those the allocator refuses.
    fn services(&self) -> Vec<status::Service> {
        let mut services = BTreeMap::new();
        for (name, assignment) in &self.decision.current {
            let service = status::Service {
                name: name.to_string(),
                addresses: assignment.addresses.clone(),
                reason: None,
                message: None,
            };
            services.insert(name.clone(), service);
        }
        for (name, refusal) in &self.plan.refusals {
            // What somebody else has given it is in none of the decision's lists.
            let known = self.observed.services.get(name).filter(|_| refusal.reason.is_left());
            let service = services.entry(name.clone()).or_insert_with(|| status::Service {
                name: name.to_string(),
                addresses: known.map(|it| it.reported.addresses.clone()).unwrap_or_default(),
                reason: None,
                message: None,
            });
            service.reason = Some(refusal.reason.into());
            service.message = Some(refusal.message.clone());
        }
        services.into_values().collect()
    }
}

/// The MACs of the interfaces on which a node may announce a VIP.
fn macs(vip: &Vip, node: &NodeName, facts: &BTreeMap<NodeName, Facts>) -> Vec<String> {
    let names = vip.eligible.get(node);
    let interfaces = facts.get(node).into_iter().flat_map(|facts| &facts.interfaces);
    let meant = interfaces.filter(|it| names.is_some_and(|names| names.contains(&it.name)));
    meant.map(|interface| interface.mac.clone()).collect()
}

fn test(test: &PathTest) -> status::PathTest {
    status::PathTest {
        by: test.by.to_string(),
        address: test.address,
        is_done: test.result.is_some(),
        fault: test.result.flatten().map(Into::into),
    }
}

fn addresses(count: &Count, family: IpFamily) -> status::Addresses {
    let cut = |number: u128| u64::try_from(number).unwrap_or(u64::MAX);
    let (total, used) = count.of_family(family);
    status::Addresses { total: cut(total), used: cut(used) }
}

fn backend(backend: &Candidate) -> status::Backend {
    status::Backend {
        address: backend.address.ip(),
        port: backend.address.port(),
        node: backend.node.as_ref().map(ToString::to_string),
        protocol: carried(backend.protocol).into(),
        service_port: backend.port,
        used: backend.target.is_ok(),
        weight: backend.weight,
        reason: backend.target.err().map(Into::into),
    }
}

fn milliseconds(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
