//! What a decision is based on. Plain values.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use herald_announcer::{AddressCheck, Links, Liveness, PathStates};
use herald_leader_election::{NodeName, View};

use crate::allocator::{self, Assignment};
use crate::dhcp;
use crate::facts::{Forwarding, Turn};
use crate::observed::{Listener, Observed, ServiceName};
use crate::tenancy;

/// Everything known at one moment.
#[derive(Clone, Copy, Debug)]
pub struct Knowledge<'a> {
    pub me: &'a NodeName,
    /// The cluster, as its manifests say.
    pub observed: &'a Observed,
    /// The election's view.
    pub view: &'a Arc<View>,
    /// This machine's interfaces.
    pub links: &'a Links,
    /// The gateways of this machine's default routes.
    pub gateways: &'a BTreeSet<IpAddr>,
    /// Interfaces this speaker serves, each with whether XDP carries its traffic.
    pub interfaces: &'a BTreeMap<String, Forwarding>,
    /// What the tasks on the link have found out.
    pub heard: &'a Heard,
    /// What else this node tells the others about its data plane.
    pub told: &'a Told,
    /// The ports of this machine.
    pub ports: &'a Ports,
    /// Which Services are ours.
    pub allocator: &'a allocator::Config,
    /// What the administrator lets Services have.
    pub tenancy: &'a tenancy::Config,
    /// Where assignments are kept.
    pub database: Database,
    /// This decision will be reported to the API server. If not, the allocator makes no plan.
    pub is_reported: bool,
    /// This node may announce now. If it may not, the others may not either, for all it knows.
    pub has_session: bool,
    /// The speaker is about to end, and gives all its claims away.
    pub leaving: bool,
}

impl Knowledge<'_> {
    /// Whether kube-proxy runs in IPVS mode here: it binds all addresses of Services to this interface.
    pub(super) fn binds_addresses(&self) -> bool {
        self.links.by_name.contains_key("kube-ipvs0")
    }
}

/// What the tasks on the link have found out. A new input of the driver is one more field here, and one call of
/// `Hearing::follow` where its task starts.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Heard {
    /// Whether anybody outside the cluster uses a VIP.
    pub address_checks: Arc<BTreeMap<IpAddr, AddressCheck>>,
    /// Other nodes' VIPs, and nodes without a living speaker, that do not answer on the link.
    pub liveness: Arc<BTreeMap<IpAddr, Liveness>>,
    /// What became of the test packets that this node sent through others, by their addresses.
    pub paths: PathStates,
    /// The addresses that the network's DHCP server has given to Services.
    pub dhcp: Arc<dhcp::Leases>,
    /// What became of the names that this node says or tests.
    pub names: Arc<herald_announcer::mdns::NameStates>,
}

/// What is known for Services at the nodes' own addresses.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Ports {
    /// The ports at which programs of this machine listen; `None` if that is not known.
    pub listening: Option<BTreeSet<Listener>>,
    /// Services that had the nodes' addresses a short time ago, and what they had.
    pub before: BTreeMap<ServiceName, Assignment>,
}

/// What a node tells the others about its data plane, beside what its interfaces are.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Told {
    /// When the programs were attached to each interface that has them.
    pub attachments: BTreeMap<String, u32>,
    /// Interfaces from which nothing goes to pods on other nodes.
    pub own_pods: BTreeSet<String>,
    /// Whether it wants to attach native XDP.
    pub turn: Option<Turn>,
    /// As the allocator: whose turn it is to do that.
    pub next: Option<NodeName>,
}

/// Where assignments are stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Database {
    /// In the election's records: there is no API server.
    Records,
    /// In the Services' status.
    ServiceStatus,
}

/// VIPs, each with the interfaces of this node on which it is announced.
pub(super) type ByVip = BTreeMap<IpAddr, BTreeSet<String>>;
