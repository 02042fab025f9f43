//! The one task that performs what the core decides, in order.
//!
//! It must never decide anything, and never read the clock before it has the input: waiting is
//! counted from that moment. Writes to the log are done by another thread (`log_writer`); the core
//! is told when they are on disk, and knows what has to wait for them.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use tokio::sync::{mpsc, watch};

use super::core::{Action, Core, Input};
use super::frame::Frame;
use super::log_writer::{LogWrite, LogWriter};
use super::peers::Peers;
use crate::clock::boot_now;
use crate::error::Error;
use crate::group::Group;
use crate::model::{BootTime, Fence, NodeName, View};
use crate::refusals::Refusals;
use crate::request::Request;
use crate::witness::Missing;

/// What one decision sends to each node: it leaves together.
type Frames = BTreeMap<NodeName, Vec<Frame>>;

/// The core and all edges it acts on.
pub(super) struct Driver {
    pub(super) core: Core,
    pub(super) log: LogWriter,
    pub(super) peers: Peers,
    /// Where each node is reached.
    pub(super) nodes: BTreeMap<NodeName, SocketAddr>,
    pub(super) fence: Box<dyn Fence>,
    pub(super) requests: mpsc::UnboundedReceiver<Request>,
    pub(super) publish: watch::Sender<Arc<View>>,
    pub(super) announce: watch::Sender<Option<BootTime>>,
    pub(super) group: watch::Sender<Group>,
    pub(super) refusals: Refusals,
}

impl Driver {
    /// Runs until the core has stopped, or an edge fails.
    pub(super) async fn run(mut self) -> Result<(), Error> {
        let mut handles_left = true;
        let mut inputs = vec![Input::Tick];
        loop {
            for input in &inputs {
                if let Input::Request(Request::Nodes(nodes)) = input {
                    self.reach(nodes.clone());
                }
            }
            let mut frames = Frames::new();
            for action in self.core.handle_all(inputs, boot_now()) {
                self.perform(action, &mut frames)?;
            }
            frames.iter().for_each(|(to, frames)| self.peers.send(to, frames));
            self.tell_waiting();
            let Some(deadline) = self.core.next_deadline() else { break };
            let wait = deadline.since(boot_now());
            inputs = tokio::select! {
                asked = self.requests.recv(), if handles_left => {
                    handles_left = asked.is_some();
                    let mut inputs = vec![asked.unwrap_or(Request::Close).into()];
                    // Whoever releases a thousand VIPs asks a thousand times: one decision for all.
                    while let Ok(more) = self.requests.try_recv() {
                        inputs.push(more.into());
                    }
                    inputs
                }
                received = self.peers.next() => {
                    received?.into_iter().map(|(from, frame)| Input::Frame(from, frame)).collect()
                }
                written = self.log.written() => vec![Input::Written(written?)],
                () = tokio::time::sleep(wait) => vec![Input::Tick],
            };
        }
        self.peers.flush().await;
        Ok(())
    }

    /// Calls these nodes from now on, and members that are no longer in the source where they were.
    fn reach(&mut self, nodes: BTreeMap<NodeName, SocketAddr>) {
        let members = self.core.members();
        self.nodes.retain(|node, _| members.contains_key(node));
        self.nodes.extend(nodes);
        self.peers.set(&self.nodes);
    }

    /// Publishes what this node waits for before it can take part, and whom it misses.
    fn tell_waiting(&self) {
        let founding = self.core.founding();
        let missing = self.core.missing().and_then(|node| {
            let address = self.nodes.get(node)?.ip();
            let own_address = self.nodes.get(&self.publish.borrow().me)?.ip();
            Some(Missing { node: node.clone(), address, own_address })
        });
        self.group.send_if_modified(|known| {
            let changed = known.founding != founding || known.missing != missing;
            (known.founding, known.missing) = (founding, missing);
            changed
        });
    }

    fn perform(&mut self, action: Action, frames: &mut Frames) -> Result<(), Error> {
        match action {
            Action::SetDeadline(deadline) => {
                self.fence.set_deadline(deadline.unwrap_or(BootTime::SILENT));
                self.announce.send_replace(deadline);
            }
            Action::Persist(batch) => self.log.write(LogWrite::Append(batch)),
            Action::Rewrite(image) => self.log.write(LogWrite::Replace(image)),
            Action::Send(to, frame) => frames.entry(to).or_default().push(frame),
            Action::Publish(view) => {
                let (members, timing) = (self.core.members(), Some(self.core.timing()));
                let count =
                    |members: &BTreeMap<_, bool>| members.values().filter(|it| **it).count();
                if count(&members) != count(&self.group.borrow().members) {
                    tracing::info!(voters = count(&members), "the number of voters changed");
                }
                self.group.send_if_modified(|known| {
                    let changed = known.members != members || known.timing != timing;
                    (known.members, known.timing) = (members, timing);
                    changed
                });
                let before = self.publish.send_replace(Arc::clone(&view));
                if before.leader != view.leader {
                    let leader = view.leader.as_ref().map(ToString::to_string);
                    tracing::info!(leader, term = view.raft_term, "raft leader changed");
                }
            }
            Action::Refused(from, reason) => self.refusals.count(from.as_str(), reason),
            Action::Unreadable(index) => return Err(Error::UnknownCommand { index }),
            Action::Stopped => {}
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU64, Ordering};
    use std::time::Duration;

    use tempfile::TempDir;

    use super::*;
    use crate::raft::core::{CoreConfig, Patience};
    use crate::raft::image::Image;
    use crate::raft::version::Versions;
    use crate::raft::wal::Wal;
    use crate::raft::{RaftConfig, Voters};
    use crate::timing::Timing;

    #[derive(Clone, Default)]
    struct Remembered(Arc<AtomicU64>);

    impl Fence for Remembered {
        fn set_deadline(&mut self, until: BootTime) {
            self.0.store(until.as_nanos(), Ordering::SeqCst);
        }
    }

    /// The only voter could lead and announce within a moment, if its vote for itself were on disk.
    #[tokio::test]
    async fn a_full_disk_ends_the_node_with_its_reason_before_it_votes_or_announces() {
        let directory = TempDir::new().unwrap();
        let me = NodeName::from("a");
        let (mut wal, _) = Wal::open(directory.path(), "lan", &me).unwrap();
        let image = Image { id: 1, founders: [(me.clone(), 1)].into(), ..Image::default() };
        wal.rewrite(&image).unwrap();
        let address = SocketAddr::from(([127, 0, 0, 1], 0));
        let config = RaftConfig {
            cluster: "lan".to_owned(),
            node: me.clone(),
            nodes: [(me.clone(), address)].into(),
            voters: Voters::Automatic,
            patience: Patience::default(),
            listen: address,
            state_dir: directory.path().to_owned(),
            timing: Some(Timing::steady()),
            facts: Vec::new(),
        };
        let core_config = CoreConfig {
            node: me.clone(),
            nodes: [me.clone()].into(),
            voters: Voters::Automatic,
            timing: config.timing,
            patience: config.patience,
            facts: Vec::new(),
            seed: 1,
            versions: Versions::OURS,
            spare_claims: 0,
        };
        let core = Core::new(core_config, &image, boot_now()).unwrap();
        let refusals = Refusals::default();
        let peers = Peers::start(&config, None, refusals.clone()).unwrap();
        let (_ask, requests) = mpsc::unbounded_channel();
        let (publish, _view) = watch::channel(core.view().into());
        let (announce, _deadline) = watch::channel(None);
        let (group, _group) = watch::channel(Group::default());
        let fence = Remembered::default();
        wal.fill_up();
        let log = LogWriter::start(wal).unwrap();
        let nodes = config.nodes;
        let of_driver = Box::new(fence.clone());
        let driver = Driver {
            core,
            log,
            peers,
            nodes,
            fence: of_driver,
            requests,
            publish,
            announce,
            group,
            refusals,
        };
        let ended = tokio::time::timeout(Duration::from_secs(20), driver.run()).await.unwrap();
        let reason = ended.unwrap_err().to_string();
        assert!(reason.contains("herald.raft") && reason.contains("No space left"), "{reason}");
        assert_eq!(fence.0.load(Ordering::SeqCst), 0);
        // The process after it finds no vote and no term.
        let (_, found) = Wal::open(directory.path(), "lan", &me).unwrap();
        assert_eq!(found, image);
    }
}
