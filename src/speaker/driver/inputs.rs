//! What the other tasks tell the driver: one channel for each, with its latest value.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use herald_announcer::dhcp_client::Leases;
use herald_announcer::{
    AddressCheck, AnnouncerHandle, Conflict, DhcpHandle, Links, LivenessHandle, NodeLiveness,
    PathHandle, PathStates,
};
use herald_leader_election::{BootTime, Handle, View};
use tokio::sync::watch;

use crate::election::lease::permission::Permission;
use crate::source::Snapshot;

/// The channels.
pub(crate) struct Inputs {
    /// This machine's interfaces.
    pub links: watch::Receiver<Arc<Links>>,
    /// The cluster, as its manifests say.
    pub snapshots: watch::Receiver<Arc<Snapshot>>,
    /// Whether this speaker may announce, although speakers that elect in another way may run.
    pub permission: watch::Receiver<Permission>,
    /// The election's view.
    pub view: watch::Receiver<Arc<View>>,
    /// The same view, read while the next round must wait: a takeover starts the round earlier.
    pub early_view: watch::Receiver<Arc<View>>,
    /// When this node's session ends.
    pub deadline: watch::Receiver<Option<BootTime>>,
    /// Whether anybody outside the cluster uses a VIP.
    pub address_checks: watch::Receiver<Arc<BTreeMap<IpAddr, AddressCheck>>>,
    /// Machines outside the cluster that use a VIP.
    pub conflicts: watch::Receiver<Arc<BTreeMap<IpAddr, Conflict>>>,
    /// Whether nodes without a running speaker answer on the link.
    pub liveness: watch::Receiver<NodeLiveness>,
    /// Whether packets come through other nodes.
    pub paths: watch::Receiver<PathStates>,
    /// The addresses that the network's DHCP server has given to Services.
    pub dhcp: watch::Receiver<Leases>,
}

/// All values at one moment.
pub(super) struct Latest {
    pub links: Arc<Links>,
    pub snapshot: Arc<Snapshot>,
    pub view: Arc<View>,
    pub address_checks: Arc<BTreeMap<IpAddr, AddressCheck>>,
    pub conflicts: Arc<BTreeMap<IpAddr, Conflict>>,
    pub liveness: NodeLiveness,
    pub paths: PathStates,
    pub dhcp: Leases,
}

impl Inputs {
    /// The channels from these tasks.
    pub(crate) fn new(
        links: watch::Receiver<Arc<Links>>,
        snapshots: watch::Receiver<Arc<Snapshot>>,
        permission: watch::Receiver<Permission>,
        election: &Handle,
        announcer: &AnnouncerHandle,
        (liveness, paths, dhcp): (&LivenessHandle, &PathHandle, &DhcpHandle),
    ) -> Self {
        Self {
            links,
            snapshots,
            permission,
            view: election.view(),
            early_view: election.view(),
            deadline: election.deadline(),
            address_checks: announcer.address_checks(),
            conflicts: announcer.conflicts(),
            liveness: liveness.liveness(),
            paths: paths.states(),
            dhcp: dhcp.leases(),
        }
    }

    /// Marks all values as seen: only what changes from now on is a change.
    pub(super) fn mark_seen(&mut self) {
        self.links.mark_unchanged();
        self.snapshots.mark_unchanged();
        self.permission.mark_unchanged();
        self.view.mark_unchanged();
        self.early_view.mark_unchanged();
        self.address_checks.mark_unchanged();
        self.conflicts.mark_unchanged();
        self.liveness.mark_unchanged();
        self.paths.mark_unchanged();
        self.dhcp.mark_unchanged();
    }

    /// The latest values.
    pub(super) fn latest(&self) -> Latest {
        Latest {
            links: self.links.borrow().clone(),
            snapshot: self.snapshots.borrow().clone(),
            view: self.view.borrow().clone(),
            address_checks: self.address_checks.borrow().clone(),
            conflicts: self.conflicts.borrow().clone(),
            liveness: self.liveness.borrow().clone(),
            paths: self.paths.borrow().clone(),
            dhcp: self.dhcp.borrow().clone(),
        }
    }
}
