//! Starts the tasks that send and listen on the local network (edge).

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use herald_announcer::{
    Announcer, AnnouncerHandle, Answering, DhcpHandle, Links, LivenessHandle, PathHandle,
    dhcp_client, liveness_prober, mdns, path_prober,
};
use tokio::sync::watch;

use super::inputs::Hearing;
use crate::process::tasks::Tasks;

/// Where the driver tells these tasks what to do.
pub(crate) struct OnLink {
    pub announcer: AnnouncerHandle,
    pub liveness: LivenessHandle,
    pub paths: PathHandle,
    pub dhcp: DhcpHandle,
    pub names: mdns::NamesHandle,
}

impl OnLink {
    /// Nothing is announced after `deadline`.
    pub fn start(
        links: &watch::Receiver<Arc<Links>>,
        deadline: &Arc<AtomicU64>,
        hearing: &Hearing,
        tasks: &mut Tasks,
    ) -> Self {
        let (announcer, task) =
            Announcer::start(links.clone(), Answering::Userspace, Arc::clone(deadline));
        tasks.add("announcer", task);
        hearing.follow(announcer.address_checks(), |heard| &mut heard.address_checks);

        let (liveness, task) = liveness_prober::start(links.clone());
        tasks.add("liveness prober", task);
        hearing.follow_gone(liveness.liveness());

        let (paths, task) = path_prober::start();
        tasks.add("path prober", task);
        hearing.follow(paths.states(), |heard| &mut heard.paths);

        let (dhcp, task) = dhcp_client::start(links.clone());
        tasks.add("DHCP client", task);
        hearing.follow(dhcp.leases(), |heard| &mut heard.dhcp);

        let (names, task) = mdns::start(links.clone(), Arc::clone(deadline));
        tasks.add("multicast DNS", task);
        hearing.follow(names.states(), |heard| &mut heard.names);
        Self { announcer, liveness, paths, dhcp, names }
    }
}
