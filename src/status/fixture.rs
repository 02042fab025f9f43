//! Reports of speakers in different states, for the golden files of `herald status` and `/metrics`.

use std::collections::BTreeMap;
use std::net::IpAddr;

use herald_announcer::{ConflictState, PathFault};
use herald_ebpf::Protocol;
use herald_ebpf::common::Reason as Verdict;
use herald_leader_election::SessionState;

use super::*;
use crate::allocator::RefusalReason;
use crate::desired::{self, Uncertain, Unused};
use crate::observed::PoolKind;
use crate::problem::{Level, Location, Reason};
use crate::status::wait_reason::WaitReason;

/// Every report with the name of its golden files.
pub fn all() -> [(&'static str, Report); 4] {
    [("healthy", healthy()), ("troubled", troubled()), ("lease", lease()), ("founding", founding())]
}

/// Three nodes, one Service, nothing wrong.
pub fn healthy() -> Report {
    let backends = (1..=3).map(|node| backend(node, None)).collect();
    Report {
        node: "n1".into(),
        version: "0.1.0".into(),
        datapath: vec![native("eth0")],
        uplinks: vec![],
        refusal: None,
        election: Election {
            backend: ElectionKind::Raft.into(),
            leader: Some("n2".into()),
            term: 3,
            drained: vec![],
            sessions: (1..=3).map(|node| session(node, SessionState::Open)).collect(),
            deadline_ms: Some(430),
            lease: None,
            members: (1..=3).map(|node| member(node, true)).collect(),
            unreached: vec![],
            founding: None,
            timing: Some(Timing {
                heartbeat_ms: 100,
                ttl_ms: 600,
                wanted_heartbeat_ms: 100,
                wanted_ttl_ms: 600,
                is_changing: false,
            }),
            waits: None,
            takes_over: false,
            disk_fault: None,
            unknown_since: None,
        },
        vips: vec![Vip { backends, ..vip("192.168.1.240", "default/echo", Some("n1")) }],
        services: vec![service("default/echo", &["192.168.1.240"])],
        pools: vec![pool("lan", PoolKind::MetalLb, 1)],
        tables: vec![Table { map: "SOURCES".into(), entries: 12, capacity: 65_536 }],
        counters: counters(&[("announcer_announcements", 12), ("xdp_forwarded", 1200)]),
        flows: Flows { every: 1024, read: 2, ..Flows::default() },
        problems: vec![],
        outdated: None,
        names: Vec::new(),
    }
}

/// Everything that a report can name, as far as it can be so at once.
pub fn troubled() -> Report {
    let healthy = healthy();
    Report {
        datapath: vec![
            Datapath {
                interface: "eth0".into(),
                mode: Mode::Tc.into(),
                reason: Some("cannot attach herald_xdp to eth0: not supported".into()),
                cause: Some(InterfaceReason::DriverWithoutXdp.into()),
                fence: Some(Fence { arp: 3, advertisements: 1, solicitations: 0 }),
                no_fence: None,
                own_pods: false,
                egress_others: vec![EgressProgram {
                    id: 77,
                    name: Some("cil_to_netdev".into()),
                    runs: Order::After.into(),
                }],
                tests: tests(&[None]),
                unpinned: Some(format!("{UNPINNED}: there is no BPF filesystem")),
            },
            Datapath {
                interface: "eth1".into(),
                mode: Mode::Off.into(),
                reason: Some(
                    "eth1 has another XDP program (xdp_pass, program id 7, native)".into(),
                ),
                cause: Some(InterfaceReason::Occupied.into()),
                fence: None,
                no_fence: Some(NO_FENCE.into()),
                own_pods: false,
                egress_others: vec![],
                tests: vec![],
                unpinned: None,
            },
            Datapath { tests: vec![], ..native("eth2") },
            Datapath {
                interface: "eth3".into(),
                mode: Mode::Tc.into(),
                reason: Some("other nodes got no answer for VIPs in native mode".into()),
                cause: Some(InterfaceReason::NotReachedNative.into()),
                tests: tests(&[Some(None), Some(Some(PathFault::NotForwarded))]),
                ..native("eth3")
            },
            Datapath { own_pods: true, tests: vec![], ..native("eth5") },
        ],
        uplinks: vec![
            Uplink { interface: "eth3".into(), reason: None },
            Uplink {
                interface: "eth4".into(),
                reason: Some("cannot attach herald_egress to eth4: not supported".into()),
            },
        ],
        refusal: Some(Refusal {
            reason: KernelRefusal::TableFull.into(),
            message: "cannot write the map SOURCES: No space left on device".into(),
        }),
        election: Election {
            drained: vec!["n3".into()],
            sessions: vec![
                session(1, SessionState::Open),
                Session { draining: true, ..session(2, SessionState::Open) },
                session(3, SessionState::Open),
                session(4, SessionState::Revoked),
                session(5, SessionState::Closed),
            ],
            members: (1..=4).map(|node| member(node, node < 4)).collect(),
            unreached: vec![],
            timing: Some(Timing {
                heartbeat_ms: 100,
                ttl_ms: 600,
                wanted_heartbeat_ms: 500,
                wanted_ttl_ms: 3000,
                is_changing: true,
            }),
            ..healthy.election
        },
        vips: troubled_vips(),
        services: vec![
            refused(
                "default/late",
                &[],
                RefusalReason::PoolsExhausted,
                "no free address in pool lan",
            ),
            service("default/echo", &["192.168.1.240", "fd00::240"]),
            refused(
                "default/moved",
                &["192.168.1.241"],
                RefusalReason::PoolNotForService,
                "pool lan is not for namespace default",
            ),
        ],
        pools: vec![
            pool("lan", PoolKind::MetalLb, 3),
            Pool { conflict: Some("lan".into()), ..pool("cilium.io/blue", PoolKind::Cilium, 0) },
        ],
        counters: counters(&[
            ("announcer_announcements", 24),
            ("announcer_ignored_not_ours", 5),
            ("api_update_errors", 2),
            ("api_updates", 9),
            ("peer_refused_malformed", 2),
            ("peer_refused_wrong_key", 17),
            ("speaker_rounds", 40),
            ("xdp_drop_source_not_allowed", 6),
            ("xdp_forwarded", 1200),
        ]),
        flows: Flows {
            every: 1024,
            reason: None,
            read: 13,
            lost: counters(&[("rate_limited", 2), ("unreadable_cut", 1)]),
            sums: vec![
                FlowSum {
                    vip: Some(ip("192.168.1.240")),
                    port: Some(80),
                    protocol: Protocol::Tcp.into(),
                    service: Some("default/echo".into()),
                    verdict: Verdict::Forwarded.into(),
                    node: Some("n2".into()),
                    samples: 12,
                    packets: 12_000,
                    opening: 1000,
                },
                FlowSum {
                    vip: None,
                    port: None,
                    protocol: Protocol::Udp.into(),
                    service: None,
                    verdict: Verdict::Delivered.into(),
                    node: Some("n1".into()),
                    samples: 1,
                    packets: 9,
                    opening: 0,
                },
            ],
        },
        problems: troubled_problems(),
        outdated: Some(Outdated {
            reason: StateReason::Saved.into(),
            age_ms: 7_384_000,
            cause: "cannot connect: connection refused".into(),
        }),
        ..healthy
    }
}

/// Leases decide, the API server is away, and this node's session has ended.
pub fn lease() -> Report {
    let healthy = healthy();
    let vip = vip("192.168.1.240", "default/echo", Some("n2"));
    Report {
        election: Election {
            backend: ElectionKind::Lease.into(),
            leader: None,
            term: 0,
            sessions: vec![session(1, SessionState::Revoked), session(2, SessionState::Open)],
            deadline_ms: None,
            timing: None,
            lease: Some(Lease {
                namespace: "herald-system".into(),
                ttl_ms: 5000,
                renewed_ms: Some(7120),
                silent_ms: Some(6400),
                silent_why: Some("no answer within 1s".into()),
            }),
            members: vec![],
            unreached: vec![],
            waits: Some(Waits {
                reason: WaitReason::BackEndUnchecked.into(),
                message: "cannot ask the API server for other speakers: no answer in time".into(),
            }),
            ..healthy.election
        },
        vips: vec![Vip { backends: vec![backend(2, None)], ..vip }],
        counters: counters(&[("lease_failures", 6), ("lease_requests", 90)]),
        flows: Flows { reason: Some("turned off by --flow-samples 0".into()), ..Flows::default() },
        ..healthy
    }
}

/// The first speaker of a cluster, before the others run.
pub fn founding() -> Report {
    let healthy = healthy();
    Report {
        election: Election {
            leader: None,
            term: 0,
            sessions: vec![],
            deadline_ms: None,
            members: vec![],
            unreached: vec![],
            founding: Some(Founding {
                founders: vec!["n1".into(), "n2".into(), "n3".into()],
                waiting_for: vec!["n2".into(), "n3".into()],
                cluster_exists: false,
                since_ms: 12_345,
            }),
            ..healthy.election
        },
        vips: vec![vip("192.168.1.240", "default/echo", None)],
        counters: BTreeMap::new(),
        flows: Flows { reason: Some("there is no data plane here".into()), ..Flows::default() },
        ..healthy
    }
}

fn troubled_vips() -> Vec<Vip> {
    let echo = Vip {
        preference: BTreeMap::from([("n1".into(), 100), ("n2".into(), 10)]),
        ineligible: vec![ineligible("n4", desired::Ineligible::NoSession)],
        backends: vec![
            Backend { weight: 3, ..backend(1, None) },
            backend(2, None),
            backend(4, Some(Unused::NodeSessionLost)),
            Backend { node: None, ..backend(5, Some(Unused::NoNode)) },
        ],
        frames: Some(Frames { requests: 5, replies: 4, announcements: 12 }),
        ..vip("192.168.1.240", "default/echo", Some("n1"))
    };
    let nowhere = Vip {
        ineligible: vec![
            ineligible("n1", desired::Ineligible::NotInSubnet),
            ineligible("n4", desired::Ineligible::NoSession),
        ],
        backends: vec![backend(1, Some(Unused::NotReady))],
        ..vip("192.168.1.241", "default/moved", None)
    };
    let blocked = Vip {
        conflict: Some(conflict(ConflictState::Blocked)),
        interfaces: vec!["eth0".into()],
        ..vip("192.168.1.242", "default/a,default/b", None)
    };
    let kept = Vip {
        conflict: Some(conflict(ConflictState::Defended)),
        kept: vec!["default/echo".into()],
        uncertain: Some(Uncertain::PoolUnknown.into()),
        unanswered_by: vec!["n3".into()],
        ..vip("fd00::240", "default/echo", Some("n2"))
    };
    let ingress = "kube-system/cilium-ingress";
    let proxied =
        Vip { proxied: vec![ingress.into()], ..vip("192.168.1.243", ingress, Some("n2")) };
    vec![echo, nowhere, blocked, kept, proxied]
}

fn troubled_problems() -> Vec<Problem> {
    let location = |line, column| Some(Location { file: "pools.yaml".into(), line, column });
    vec![
        Problem {
            level: Level::Error.into(),
            object: Some("IPAddressPool metallb-system/new".into()),
            location: location(7, 5),
            reason: Reason::BadAddress.into(),
            message: "spec.addresses[0]: \"x\": expected a range".into(),
        },
        Problem {
            level: Level::Warning.into(),
            object: None,
            location: location(0, 0),
            reason: Reason::LastGoodKept.into(),
            message: "what the file said before stays in force".into(),
        },
        Problem {
            level: Level::Notice.into(),
            object: Some("Ingress default/web".into()),
            location: None,
            reason: Reason::KindNotSupported.into(),
            message: "kind \"Ingress\" is not supported yet; the object has no effect".into(),
        },
    ]
}

fn ip(text: &str) -> IpAddr {
    text.parse().unwrap()
}

fn counters(counts: &[(&str, u64)]) -> BTreeMap<String, u64> {
    counts.iter().map(|(name, count)| ((*name).to_owned(), *count)).collect()
}

fn native(interface: &str) -> Datapath {
    let fence = Fence { arp: 0, advertisements: 0, solicitations: 0 };
    Datapath {
        interface: interface.into(),
        mode: Mode::Native.into(),
        reason: None,
        cause: None,
        fence: Some(fence),
        no_fence: None,
        own_pods: false,
        egress_others: vec![],
        tests: tests(&[Some(None), Some(None)]),
        unpinned: None,
    }
}

/// Tests by n2 and so on: not done, without a fault, or with one.
fn tests(results: &[Option<Option<PathFault>>]) -> Vec<PathTest> {
    let test = |(node, result): (u8, &Option<Option<PathFault>>)| PathTest {
        by: format!("n{node}"),
        address: ip("192.168.1.11"),
        is_done: result.is_some(),
        fault: result.flatten().map(Into::into),
    };
    (2..).zip(results).map(test).collect()
}

fn session(node: u8, state: SessionState) -> Session {
    Session { node: format!("n{node}"), epoch: 2, state: state.into(), draining: false }
}

fn member(node: u8, voter: bool) -> Member {
    Member { node: format!("n{node}"), voter }
}

fn ineligible(node: &str, reason: desired::Ineligible) -> Ineligible {
    Ineligible { node: node.into(), reason: reason.into() }
}

fn conflict(state: ConflictState) -> Conflict {
    Conflict {
        state: state.into(),
        mac: "02:00:00:00:09:09".into(),
        interface: "eth0".into(),
        since_ms: 90_000,
        count: 3,
    }
}

pub fn backend(node: u8, reason: Option<Unused>) -> Backend {
    Backend {
        address: [10, 244, node, 2].into(),
        port: 8080,
        node: Some(format!("n{node}")),
        protocol: Protocol::Tcp.into(),
        service_port: 80,
        used: reason.is_none(),
        weight: 1,
        reason: reason.map(Into::into),
    }
}

/// As the speaker on n1 sees it.
pub fn vip(address: &str, service: &str, holder: Option<&str>) -> Vip {
    let is_ours = holder == Some("n1");
    Vip {
        address: ip(address),
        service: service.into(),
        pool: "lan".into(),
        holder: holder.map(Into::into),
        term: u64::from(holder.is_some()) * 2,
        expires_ms: is_ours.then_some(430),
        announcing: is_ours,
        interfaces: if is_ours { vec!["eth0".into()] } else { vec![] },
        mac: is_ours.then(|| "02:00:00:00:01:01".into()),
        holder_macs: holder.iter().map(|node| format!("02:00:00:00:01:0{}", &node[1..])).collect(),
        asked_by: vec!["n2".into(), "n3".into()],
        unanswered_by: vec![],
        conflict: None,
        in_use: false,
        preference: BTreeMap::new(),
        ineligible: vec![],
        backends: vec![],
        kept: vec![],
        proxied: vec![],
        uncertain: None,
        frames: None,
    }
}

pub fn service(name: &str, addresses: &[&str]) -> Service {
    let addresses = addresses.iter().map(|address| ip(address)).collect();
    Service { name: name.into(), addresses, reason: None, message: None }
}

fn refused(name: &str, addresses: &[&str], reason: RefusalReason, message: &str) -> Service {
    Service {
        reason: Some(reason.into()),
        message: Some(message.into()),
        ..service(name, addresses)
    }
}

pub fn pool(name: &str, kind: PoolKind, services: usize) -> Pool {
    Pool {
        name: name.into(),
        kind: kind.into(),
        services,
        ipv4: Addresses { total: 11, used: services as u64 },
        ipv6: Addresses { total: 0, used: 0 },
        conflict: None,
    }
}

/// An answer to `herald flows`.
pub fn recent() -> Recent {
    let flow = |vip: Option<&str>, verdict: Verdict, node: Option<&str>, pod: Option<&str>| Flow {
        number: 1,
        time: "2026-11-21T19:20:00.125Z".into(),
        protocol: Protocol::Tcp.into(),
        client: "192.168.1.100:40001".into(),
        vip: vip.map(Into::into),
        service: Some("default/echo".into()),
        verdict: verdict.into(),
        node: node.map(Into::into),
        pod: pod.map(Into::into),
        length: 74,
        packets: 1024,
    };
    let vip = Some("192.168.1.240:80");
    Recent {
        node: "n1".into(),
        flows: Flows {
            read: 120,
            lost: counters(&[("rate_limited", 3), ("ring_full", 1)]),
            ..troubled().flows
        },
        recent: vec![
            flow(vip, Verdict::Forwarded, Some("n2"), None),
            flow(None, Verdict::Delivered, Some("n1"), Some("10.244.1.2:8080")),
            flow(vip, Verdict::Rejected, None, None),
        ],
    }
}
