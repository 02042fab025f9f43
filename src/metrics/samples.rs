//! From a report to metrics (pure). Labels come from closed sets: nodes, VIPs, Services, pools,
//! interfaces and named reasons.

use std::collections::BTreeMap;

use herald_leader_election::SessionState;

use super::metric::{Metric, count, counter, float, gauge, sample, text, truth};
use super::{cilium, metallb};
use crate::status::{
    Addresses, Election, Flows, Pool, Report, Service, Table, Vip, is_served_by_other,
};

pub(crate) fn of(report: &Report) -> Vec<Metric> {
    let mut metrics = itself(report);
    metrics.extend(election(&report.election));
    metrics.extend(vips(&report.vips));
    metrics.extend(services(&report.services));
    metrics.extend(counters(&report.counters));
    metrics.extend(flows(&report.flows));
    metrics.extend(pools(&report.pools));
    metrics.extend(tables(&report.tables));
    metrics.extend(metallb::of(report));
    metrics.extend(cilium::of(report));
    metrics
}

fn itself(report: &Report) -> Vec<Metric> {
    let version = vec![("node", report.node.clone()), ("version", report.version.clone())];
    let modes = report.datapath.iter().map(|datapath| {
        let name = ("interface", datapath.interface.clone());
        sample(vec![name, ("mode", datapath.mode.to_string())], 1.0)
    });
    let reasons = report.datapath.iter().filter_map(|datapath| {
        let name = ("interface", datapath.interface.clone());
        Some(sample(vec![name, ("reason", datapath.cause.as_ref()?.to_string())], 1.0))
    });
    let tests = report.datapath.iter().flat_map(|datapath| {
        datapath.tests.iter().filter(|test| test.is_done).map(|test| {
            let fault = test.fault.as_ref().map_or("none", |fault| fault.label());
            let labels = vec![
                ("interface", datapath.interface.clone()),
                ("address", test.address.to_string()),
                ("node", test.by.clone()),
                ("fault", fault.to_owned()),
            ];
            sample(labels, 1.0)
        })
    });
    let refusal = report.refusal.iter();
    let refusal = refusal.map(|refusal| sample(vec![("reason", refusal.reason.to_string())], 1.0));
    let age = report.outdated.as_ref().map_or(0.0, |outdated| float(outdated.age_ms) / 1000.0);
    vec![
        gauge("herald_info", "This speaker.", vec![sample(version, 1.0)]),
        gauge("herald_datapath", "How an interface carries traffic.", modes.collect()),
        gauge(
            "herald_datapath_reason",
            "Why an interface is not in the wanted mode, or has no programs.",
            reasons.collect(),
        ),
        gauge(
            "herald_datapath_test",
            "What another node found out by test packets through an interface.",
            tests.collect(),
        ),
        gauge(
            "herald_datapath_refused",
            "The kernel refuses a part of the newest configuration.",
            refusal.collect(),
        ),
        gauge(
            "herald_configuration_problems",
            "What is wrong with the configuration, or not supported.",
            vec![sample(vec![], count(report.problems.len()))],
        ),
        gauge(
            "herald_state_age_seconds",
            "How old the known state of the cluster is while the API server does not answer, else 0.",
            vec![sample(vec![], age)],
        ),
    ]
}

fn election(election: &Election) -> Vec<Metric> {
    let backend = || vec![("backend", election.backend.to_string())];
    let left = election.deadline_ms.map_or(0.0, |ms| float(ms) / 1000.0);
    let known = election.sessions.iter().filter(|_| election.unknown_since.is_none());
    let since = election.unknown_since.as_deref().and_then(|it| humantime::parse_rfc3339(it).ok());
    let since =
        since.and_then(|it| it.duration_since(std::time::UNIX_EPOCH).ok()).unwrap_or_default();
    let sessions = known.map(|session| {
        sample(vec![("node", session.node.clone())], truth(session.state == SessionState::Open))
    });
    vec![
        gauge(
            "herald_session_left_seconds",
            "For how long this node may still announce VIPs; 0 if it may not.",
            vec![sample(backend(), left)],
        ),
        gauge(
            "herald_election_term",
            "The election's own term; not that of any claim.",
            vec![sample(backend(), float(election.term))],
        ),
        gauge(
            "herald_unknown_since_timestamp_seconds",
            "Since when this node has no session, and tells nothing of holders, answers and sessions; else 0.",
            vec![sample(vec![], since.as_secs_f64())],
        ),
        gauge(
            "herald_state_not_writable",
            "Whether the disk with raft's log is full or read-only.",
            vec![sample(vec![], truth(election.disk_fault.is_some()))],
        ),
        gauge("herald_session_open", "Whether a node has a session.", sessions.collect()),
    ]
}

fn vips(vips: &[Vip]) -> Vec<Metric> {
    let (mut holders, mut terms, mut announced) = (Vec::new(), Vec::new(), Vec::new());
    let (mut conflicts, mut backends, mut frames) = (Vec::new(), Vec::new(), Vec::new());
    let mut unanswered = Vec::new();
    for vip in vips {
        let name = || ("vip", vip.address.to_string());
        if let Some(holder) = &vip.holder {
            holders.push(sample(vec![name(), ("node", holder.clone())], 1.0));
        }
        if !vip.asked_by.is_empty() {
            unanswered.push(sample(vec![name()], count(vip.unanswered_by.len())));
        }
        terms.push(sample(vec![name()], float(vip.term)));
        announced.push(sample(vec![name()], truth(vip.announcing)));
        if let Some(conflict) = &vip.conflict {
            conflicts.push(sample(vec![name(), ("state", conflict.state.to_string())], 1.0));
        }
        if let Some(counted) = &vip.frames {
            for (event, count) in [
                ("requests", counted.requests),
                ("replies", counted.replies),
                ("announcements", counted.announcements),
            ] {
                frames.push(sample(vec![name(), ("event", event.to_owned())], float(count)));
            }
        }
        let used = vip.backends.iter().filter(|backend| backend.used).count();
        for (state, number) in [("used", used), ("unused", vip.backends.len() - used)] {
            backends.push(sample(vec![name(), ("state", state.to_owned())], count(number)));
        }
    }
    vec![
        gauge("herald_vip_holder", "The node that holds a VIP, as this node knows.", holders),
        gauge("herald_claim_term", "The term of a VIP's claim; it only grows.", terms),
        gauge("herald_vip_announced", "Whether this node announces a VIP.", announced),
        gauge(
            "herald_vip_unanswered",
            "Nodes that asked for a VIP on the network and got no answer.",
            unanswered,
        ),
        gauge("herald_vip_conflict", "A foreign machine uses a VIP.", conflicts),
        gauge("herald_backends", "Endpoints of a VIP's Services.", backends),
        counter(
            "herald_vip_frames",
            "Frames about a VIP that the announcer sent or was asked by; what XDP answers is not \
             among them.",
            frames,
        ),
    ]
}

fn services(services: &[Service]) -> Vec<Metric> {
    let mut by_reason: BTreeMap<&str, usize> = BTreeMap::new();
    for service in services {
        let reason = service.reason.as_ref().filter(|_| !is_served_by_other(service));
        let reason = reason.map_or("none", |reason| reason.label());
        *by_reason.entry(reason).or_default() += 1;
    }
    let samples = by_reason
        .into_iter()
        .map(|(reason, n)| sample(vec![("reason", reason.to_owned())], count(n)));
    vec![gauge(
        "herald_services",
        "Services of type LoadBalancer, by the reason for not having what they want.",
        samples.collect(),
    )]
}

/// The report's counters, whose names begin with the part that counts.
fn counters(counters: &BTreeMap<String, u64>) -> Vec<Metric> {
    let parts = [
        ("xdp_", "herald_packets", "reason", "Packets by the programs' reason."),
        ("peer_refused_", "herald_peer_refused", "reason", "Refused calls and frames of peers."),
        ("announcer_", "herald_announcer", "event", "Frames of the announcer."),
        ("", "herald_events", "event", "Everything else that is counted."),
    ];
    let mut metrics = parts.map(|(_, name, _, help)| counter(name, help, Vec::new()));
    for (name, value) in counters {
        let found = parts.iter().zip(&mut metrics).find_map(|((prefix, _, label, _), metric)| {
            Some((name.strip_prefix(prefix)?, *label, metric))
        });
        if let Some((rest, label, metric)) = found {
            metric.samples.push(sample(vec![(label, rest.to_owned())], float(*value)));
        }
    }
    metrics.into()
}

/// Flow samples. Clients are in no label: there is no end to them.
fn flows(flows: &Flows) -> Vec<Metric> {
    let (mut samples, mut packets, mut opening) = (Vec::new(), Vec::new(), Vec::new());
    for sum in &flows.sums {
        let labels = vec![
            ("service", sum.service.clone().unwrap_or_default()),
            ("vip", text(sum.vip)),
            ("port", text(sum.port)),
            ("protocol", sum.protocol.to_string()),
            ("node", sum.node.clone().unwrap_or_default()),
            ("verdict", sum.verdict.to_string()),
        ];
        samples.push(sample(labels.clone(), float(sum.samples)));
        packets.push(sample(labels.clone(), float(sum.packets)));
        opening.push(sample(labels, float(sum.opening)));
    }
    let lost = flows.lost.iter();
    let lost = lost.map(|(why, n)| sample(vec![("reason", why.clone())], float(*n))).collect();
    vec![
        gauge(
            "herald_flow_sampling",
            "One packet of so many is sampled; 0 is none.",
            vec![sample(vec![], float(flows.every.into()))],
        ),
        counter("herald_flow_samples", "Sampled packets, by the node they went to.", samples),
        counter("herald_flow_packets", "How many packets the samples stand for.", packets),
        counter(
            "herald_flow_opening_packets",
            "How many of them open a connection; in a SYN flood nearly all do.",
            opening,
        ),
        counter("herald_flow_samples_lost", "Samples not taken or not understood.", lost),
    ]
}

fn tables(tables: &[Table]) -> Vec<Metric> {
    let samples = |value: fn(&Table) -> u64| {
        let of = |table| sample(vec![("map", Table::clone(table).map)], float(value(table)));
        tables.iter().map(of).collect()
    };
    vec![
        gauge(
            "herald_map_entries",
            "Entries of a table of the data plane.",
            samples(|table| table.entries),
        ),
        gauge(
            "herald_map_capacity",
            "How many entries a table of the data plane can have.",
            samples(|table| table.capacity),
        ),
    ]
}

fn pools(pools: &[Pool]) -> Vec<Metric> {
    let mut samples = Vec::new();
    for pool in pools {
        for (family, Addresses { total, used }) in [("ipv4", pool.ipv4), ("ipv6", pool.ipv6)] {
            for (state, value) in [("used", used), ("free", total.saturating_sub(used))] {
                let labels = vec![
                    ("pool", pool.name.clone()),
                    ("family", family.to_owned()),
                    ("state", state.to_owned()),
                ];
                samples.push(sample(labels, float(value)));
            }
        }
    }
    vec![gauge("herald_pool_addresses", "Addresses of a pool.", samples)]
}
