//! The shape of a report.
//!
//! Speakers and commands of different versions understand each other: unknown fields are ignored,
//! unknown labels are kept ([`Named`]), and a field that the first version did not have is
//! `default`. What the first version had must be there: nothing may pass for checked that is not.

mod election;

use std::collections::BTreeMap;
use std::net::IpAddr;

use herald_announcer::{ConflictState, PathFault};
use herald_ebpf::Protocol;
use serde::{Deserialize, Serialize};

pub use self::election::{Election, Founding, Lease, Member, Session, Timing, Unreached, Waits};
use super::{Flows, InterfaceReason, KernelRefusal, Mode, Order, StateReason};
use crate::allocator::RefusalReason;
use crate::desired::{Ineligible as IneligibleReason, Uncertain, Unused};
use crate::label::Named;
use crate::observed::{PoolKind, Subject};
use crate::problem::{self, Level, Location};

/// One speaker's view of everything.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    /// The node that reports.
    pub node: String,
    /// Herald's version.
    pub version: String,
    /// How traffic is carried, by interface.
    pub datapath: Vec<Datapath>,
    /// Interfaces that are not served, and by which replies may leave all the same.
    #[serde(default)]
    pub uplinks: Vec<Uplink>,
    /// What the kernel refused of the newest configuration, if it did.
    pub refusal: Option<Refusal>,
    /// Who decides about claims, and this node's part in it.
    pub election: Election,
    /// All VIPs in use.
    pub vips: Vec<Vip>,
    /// All Services that want an address.
    pub services: Vec<Service>,
    /// The names of the local network that objects ask for.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub names: Vec<super::names::Name>,
    /// All pools, and how full they are.
    #[serde(default)]
    pub pools: Vec<Pool>,
    /// How full the data plane's tables are.
    #[serde(default)]
    pub tables: Vec<Table>,
    /// Packets by the programs' reasons, and frames by the announcer's.
    pub counters: BTreeMap<String, u64>,
    /// What samples of single packets add up to.
    #[serde(default)]
    pub flows: Flows,
    /// What is wrong with the configuration, or not supported.
    pub problems: Vec<Problem>,
    /// How old the state of the cluster is, while the API server does not answer.
    #[serde(default)]
    pub outdated: Option<Outdated>,
}

/// The API server does not answer, so the cluster may have changed since its state was read.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Outdated {
    /// Why the speaker has no newer state.
    pub reason: Named<StateReason>,
    /// The age of the state, at most.
    pub age_ms: u64,
    /// What went wrong last.
    pub cause: String,
}

/// How one interface carries traffic.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Datapath {
    pub interface: String,
    pub mode: Named<Mode>,
    /// Why not a better mode, in words.
    pub reason: Option<String>,
    /// The same as a named reason.
    pub cause: Option<Named<InterfaceReason>>,
    /// What the fence dropped here; none where there is no fence (`off`).
    pub fence: Option<Fence>,
    /// What it means that there is no fence, where there is none.
    pub no_fence: Option<String>,
    /// Nothing goes from here to pods on other nodes (`--datapath own-pods`).
    #[serde(default)]
    pub own_pods: bool,
    /// Programs of others that see packets which leave here, in the order in which they run.
    #[serde(default)]
    pub egress_others: Vec<EgressProgram>,
    /// Whether test packets of other nodes come through. None: nobody can test the interface.
    #[serde(default)]
    pub tests: Vec<PathTest>,
    /// What it costs that programs and maps are not pinned, and why they are not.
    pub unpinned: Option<String>,
}

/// An interface that is not served, and by which replies may leave.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Uplink {
    pub interface: String,
    /// Why replies that leave by it have the addresses of pods and not the VIP, if so.
    pub reason: Option<String>,
}

/// What another node found out about an interface.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PathTest {
    /// The node that sends test packets.
    pub by: String,
    /// The address of this node whose interface it tests.
    pub address: IpAddr,
    /// Whether it has a result for the interface's present mode.
    pub is_done: bool,
    /// What is wrong, if anything.
    pub fault: Option<Named<PathFault>>,
}

/// A change of the data plane that the kernel refused. It is tried again.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Refusal {
    pub reason: Named<KernelRefusal>,
    /// What was tried, and what the kernel said.
    pub message: String,
}

/// Without a BPF filesystem, programs and maps end with the speaker.
pub const UNPINNED: &str = "not pinned, so forwarding stops when the speaker ends";

/// Somebody else's program at an interface's egress.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EgressProgram {
    /// The kernel's number for it, as in `bpftool prog show id`.
    pub id: u32,
    /// Its name, where it can be known.
    pub name: Option<String>,
    /// Whether it runs before or after Herald's own.
    pub runs: Named<Order>,
}

/// Without XDP there is no program at the interface's exit either.
pub const NO_FENCE: &str = "this speaker stops announcing in time by its own clock, but frames \
                            that the kernel itself sends for a VIP are not dropped";

/// Frames that left no interface because they announced a VIP that this node may not announce,
/// since the data plane was first loaded.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Fence {
    /// ARP requests, replies and announcements.
    pub arp: u64,
    /// Neighbour advertisements.
    pub advertisements: u64,
    /// Neighbour solicitations.
    pub solicitations: u64,
}

/// One VIP.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Vip {
    pub address: IpAddr,
    /// The Service it belongs to, as `namespace/name`; several, with commas, where they share it.
    pub service: String,
    /// The pool it came from.
    pub pool: String,
    /// The node that may answer for it; none as well while that is unknown ([`Election::unknown_since`]).
    pub holder: Option<String>,
    /// The claim's term.
    pub term: u64,
    /// Milliseconds until the holder stops announcing unless renewed; only the holder knows.
    pub expires_ms: Option<u64>,
    /// Whether this node announces it.
    pub announcing: bool,
    /// Interfaces of this node it is, or would be, announced on.
    pub interfaces: Vec<String>,
    /// The MAC this node answers with.
    pub mac: Option<String>,
    /// The MACs with which its holder may answer for it, as far as the holder has published them.
    #[serde(default)]
    pub holder_macs: Vec<String>,
    /// Other nodes that ask for it on the link now and then, as clients do. None: nobody can test
    /// whether clients reach it.
    #[serde(default)]
    pub asked_by: Vec<String>,
    /// Those of them that got no answer.
    #[serde(default)]
    pub unanswered_by: Vec<String>,
    /// The foreign machine that uses it, as far as this node has received frames of one.
    pub conflict: Option<Conflict>,
    /// Whether its holder does not announce it, because a foreign machine uses it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub in_use: bool,
    /// How much nodes that may hold it are preferred, where they are at all.
    #[serde(default)]
    pub preference: BTreeMap<String, u32>,
    /// Nodes that may not hold it, and why.
    pub ineligible: Vec<Ineligible>,
    /// Where its traffic goes.
    pub backends: Vec<Backend>,
    /// Services, as `namespace/name`, whose endpoints all turned not ready together: as if they
    /// were ready, they are announced and get their traffic.
    #[serde(default)]
    pub kept: Vec<String>,
    /// Services, as `namespace/name`, with ports whose packets Cilium's proxy takes on the holder.
    #[serde(default)]
    pub proxied: Vec<String>,
    /// What of its configuration cannot be read. It is announced all the same, because it was
    /// before.
    pub uncertain: Option<Named<Uncertain>>,
    /// Frames about it that this speaker's announcer sent or was asked by, if there were any.
    pub frames: Option<Frames>,
}

/// Frames about one VIP. What the data plane answers is not among them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Frames {
    /// Questions to be answered from userspace (`off`).
    pub requests: u64,
    /// Answers sent from there.
    pub replies: u64,
    /// Frames of announcements sent.
    pub announcements: u64,
}

/// A foreign machine that uses a VIP.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Conflict {
    /// `blocked`: not announced because of it; `defended`: announced, and defended.
    pub state: Named<ConflictState>,
    pub mac: String,
    /// The interface at which its frames come in.
    pub interface: String,
    /// Milliseconds since its first frame.
    pub since_ms: u64,
    /// Frames that claimed the VIP.
    pub count: u64,
}

/// A node that may not hold a VIP.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ineligible {
    pub node: String,
    pub reason: Named<IneligibleReason>,
}

/// One endpoint of a VIP's Service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Backend {
    /// The pod.
    pub address: IpAddr,
    pub port: u16,
    /// Its node, if known.
    pub node: Option<String>,
    /// The transport protocol.
    pub protocol: Named<Protocol>,
    pub service_port: u16,
    /// Whether traffic is sent there.
    pub used: bool,
    /// How many new flows it gets, compared with the others.
    #[serde(default)]
    pub weight: u32,
    /// Why not.
    pub reason: Option<Named<Unused>>,
}

/// One Service of type LoadBalancer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Service {
    /// `namespace/name`.
    pub name: String,
    pub addresses: Vec<IpAddr>,
    /// The named reason for having none, or fewer than asked.
    pub reason: Option<Named<RefusalReason>>,
    /// The same in words.
    pub message: Option<String>,
}

/// One pool.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pool {
    pub name: String,
    /// Whose rules it follows.
    pub kind: Named<PoolKind>,
    /// Services with an address from it.
    pub services: usize,
    pub ipv4: Addresses,
    pub ipv6: Addresses,
    /// The pool it shares addresses with, for which reason it gives none away.
    pub conflict: Option<String>,
}

impl Pool {
    /// The addresses of both families.
    pub const fn addresses(&self) -> Addresses {
        Addresses {
            total: self.ipv4.total.saturating_add(self.ipv6.total),
            used: self.ipv4.used.saturating_add(self.ipv6.used),
        }
    }
}

/// A table of the data plane.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Table {
    /// The name of the BPF map.
    pub map: String,
    pub entries: u64,
    /// How many it can have.
    pub capacity: u64,
}

/// How many addresses; numbers beyond 64 bits are cut there.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Addresses {
    pub total: u64,
    /// Those that a Service has.
    pub used: u64,
}

/// One thing wrong with the configuration.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Problem {
    /// How much it matters.
    pub level: Named<Level>,
    /// The object that is meant, for example `IPAddressPool metallb-system/first-pool`.
    pub object: Option<Subject>,
    /// Where it is, when it came from a file.
    pub location: Option<Location>,
    /// Which kind of problem it is.
    pub reason: Named<problem::Reason>,
    /// The field, the value found and what was expected, in words.
    pub message: String,
}

impl From<problem::Problem> for Problem {
    fn from(problem: problem::Problem) -> Self {
        let problem::Problem { level, object, location, reason, message } = problem;
        Self { level: level.into(), object, location, reason: reason.into(), message }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::status::{fixture, text};

    fn remove(object: &mut Value, fields: &[&str]) {
        fields.iter().for_each(|field| drop(object.as_object_mut().unwrap().remove(*field)));
    }

    #[test]
    fn reads_reports_of_older_and_newer_speakers() {
        let mut report = serde_json::to_value(fixture::troubled()).unwrap();
        remove(&mut report, &["pools", "flows", "uplinks", "outdated"]);
        remove(
            &mut report["election"],
            &["drained", "members", "lease", "founding", "waits", "timing"],
        );
        remove(
            &mut report["vips"][0],
            &["preference", "kept", "proxied", "uncertain", "conflict", "frames"],
        );
        report["datapath"][0] = json!({
            "interface": "eth0", "mode": "offloaded", "reason": null, "temperature": 41,
        });
        let read: Report = serde_json::from_value(report.clone()).unwrap();
        assert_eq!(read.datapath[0].mode.label(), "offloaded");
        assert!(text(&read).contains("datapath on eth0: offloaded"), "{}", text(&read));
        remove(&mut report, &["vips"]);
        let nothing = serde_json::from_value::<Report>(report);
        assert!(nothing.is_err(), "what is missing must not pass for checked");
    }
}
