//! What is decided. Plain values.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use herald_announcer::dhcp_client::Wanted as WantedLeases;
use herald_announcer::{Announced, Neighbourhood, Target, Tested};
use herald_ebpf::Picture;
use herald_leader_election::{ClaimKey, Guard, Wanted};

use super::paths::PathTest;
use crate::allocator::{Assignment, Plan};
use crate::desired::Vip;
use crate::facts::Facts;
use crate::interfaces::mode_fallback::Unreached;
use crate::interfaces::mode_rollout::Published;
use crate::observed::ServiceName;
use crate::shared::Shared;
use crate::tenancy::Denials;

/// Everything to be done.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Decision {
    /// For the election: who may hold what.
    pub wanted: Shared<Wanted>,
    /// Claims to release, after the kernel and the announcer have stopped announcing them.
    pub releases: BTreeSet<ClaimKey>,
    /// Records to write: assignments while this node is the allocator, and which of the VIPs it holds
    /// were announced.
    pub puts: BTreeMap<String, Put>,
    /// For the data plane.
    pub picture: Shared<Picture>,
    /// For the announcer.
    pub announced: Arc<Announced>,
    /// For the announcer: VIPs to probe for, and the MAC addresses of the other speakers.
    pub neighbourhood: Neighbourhood,
    /// For multicast DNS.
    pub said: Arc<herald_announcer::mdns::WantedNames>,
    /// For status: all names that objects ask for.
    pub names: Arc<Vec<crate::status::Name>>,
    /// For the liveness checks: addresses of nodes without a running speaker, and VIPs of others.
    pub asked: Shared<BTreeMap<IpAddr, Target>>,
    /// The VIPs that this node announces and that no other node gets an answer for.
    pub unanswered: BTreeSet<IpAddr>,
    /// For the tests: the data planes of others that this node tests, and whom it answers.
    pub tested: Tested,
    /// For status: who tests this node, and with what result.
    pub path_tests: Vec<PathTest>,
    /// Interfaces of this node on which clients do not reach its VIPs, as other nodes say.
    pub unreachable: BTreeMap<String, Unreached>,
    /// For the DHCP client, with a plan: the Services that are to have an address from the network's
    /// server.
    pub dhcp: Option<WantedLeases>,
    /// What this node publishes about itself.
    pub facts: Facts,
    /// Which nodes want to attach native XDP, and whose turn it is.
    pub turns: Published,
    /// For status: the wanted VIPs.
    pub vips: Shared<BTreeMap<IpAddr, Arc<Vip>>>,
    /// For status: the nodes' own addresses at which Services are.
    pub at_nodes: BTreeMap<IpAddr, Arc<Vip>>,
    /// For status: the assignments in force.
    pub current: Shared<BTreeMap<ServiceName, Assignment>>,
    /// The addresses at which Services are not served, and why.
    pub denials: Denials,
    /// This node is the allocator.
    pub allocates: bool,
    /// The allocator's plan, if this node is the allocator and the decision is reported. Making it
    /// takes as long as the rest of the decision.
    pub plan: Option<Shared<Plan>>,
}

/// What the allocator decides beside that.
#[derive(Clone, Debug)]
pub(super) struct Planned {
    pub plan: Shared<Plan>,
    pub dhcp: WantedLeases,
    pub puts: BTreeMap<String, Put>,
}

/// A record to write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Put {
    /// The new value; `None` removes the record.
    pub value: Option<Vec<u8>>,
    /// The claim it depends on.
    pub guard: Guard,
}
