//! What the other tasks tell the driver: one channel for each, with its latest value.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use herald_announcer::{AnnouncerHandle, Conflict, Links, Liveness, NodeLiveness};
use herald_leader_election::{BootTime, Handle, View};
use tokio::sync::watch;

use crate::election::lease::permission::Permission;
use crate::source::Snapshot;
use crate::speaker::decide::Heard;

/// Collects the values of several tasks in one [`Heard`].
#[derive(Default)]
pub(crate) struct Hearing(watch::Sender<Heard>);

impl Hearing {
    /// Keeps a field equal to a channel's value. That ends with the channel's task, whose end the driver hears of.
    pub(crate) fn follow<T>(&self, values: watch::Receiver<T>, field: fn(&mut Heard) -> &mut T)
    where
        T: Clone + PartialEq + Send + Sync + 'static,
    {
        self.follow_part(values, T::clone, field);
    }

    /// Follows only the addresses that are gone. The first answer for each of a thousand VIPs changes no decision, and
    /// must not start a round.
    pub(crate) fn follow_gone(&self, liveness: watch::Receiver<NodeLiveness>) {
        let gone = |all: &NodeLiveness| {
            let gone = all.iter().filter(|(_, liveness)| **liveness == Liveness::Gone);
            Arc::new(gone.map(|(address, liveness)| (*address, *liveness)).collect())
        };
        self.follow_part(liveness, gone, |heard| &mut heard.liveness);
    }

    fn follow_part<T>(
        &self,
        mut values: watch::Receiver<T>,
        part: fn(&T) -> T,
        field: fn(&mut Heard) -> &mut T,
    ) where
        T: PartialEq + Send + Sync + 'static,
    {
        let heard = self.0.clone();
        values.mark_changed();
        tokio::spawn(async move {
            while values.changed().await.is_ok() {
                let new = part(&values.borrow_and_update());
                heard.send_if_modified(|heard| {
                    std::mem::replace(field(heard), new) != *field(heard)
                });
            }
        });
    }
}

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
    /// What the tasks on the link have found out.
    pub heard: watch::Receiver<Heard>,
    /// Machines outside the cluster that use a VIP.
    pub conflicts: watch::Receiver<Arc<BTreeMap<IpAddr, Conflict>>>,
}

/// All values at one moment.
pub(super) struct Latest {
    pub links: Arc<Links>,
    pub snapshot: Arc<Snapshot>,
    pub view: Arc<View>,
    pub heard: Heard,
    pub conflicts: Arc<BTreeMap<IpAddr, Conflict>>,
}

impl Inputs {
    /// The channels from these tasks.
    pub(crate) fn new(
        links: watch::Receiver<Arc<Links>>,
        snapshots: watch::Receiver<Arc<Snapshot>>,
        permission: watch::Receiver<Permission>,
        election: &Handle,
        announcer: &AnnouncerHandle,
        hearing: &Hearing,
    ) -> Self {
        Self {
            links,
            snapshots,
            permission,
            view: election.view(),
            early_view: election.view(),
            deadline: election.deadline(),
            heard: hearing.0.subscribe(),
            conflicts: announcer.conflicts(),
        }
    }

    /// Marks all values as seen: only what changes from now on is a change.
    pub(super) fn mark_seen(&mut self) {
        self.links.mark_unchanged();
        self.snapshots.mark_unchanged();
        self.permission.mark_unchanged();
        self.view.mark_unchanged();
        self.early_view.mark_unchanged();
        self.heard.mark_unchanged();
        self.conflicts.mark_unchanged();
    }

    /// The latest values.
    pub(super) fn latest(&self) -> Latest {
        Latest {
            links: self.links.borrow().clone(),
            snapshot: self.snapshots.borrow().clone(),
            view: self.view.borrow().clone(),
            heard: self.heard.borrow().clone(),
            conflicts: self.conflicts.borrow().clone(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_an_address_that_goes_or_comes_back_wakes_the_driver() {
        let (hearing, (prober, liveness)) = (Hearing::default(), watch::channel(Arc::default()));
        let mut heard = hearing.0.subscribe();
        hearing.follow_gone(liveness);
        let mut woken = Vec::new();
        for liveness in [Liveness::Unknown, Liveness::Alive, Liveness::Gone, Liveness::Alive] {
            prober.send_replace(Arc::new([(IpAddr::from([192, 0, 2, 1]), liveness)].into()));
            // The runtime has one thread, and one other task.
            tokio::task::yield_now().await;
            woken.push(heard.borrow_and_update().has_changed());
        }
        assert_eq!(woken, [false, false, true, true]);
    }
}
