//! Starts the election (edge): checks the configuration, waits for the nodes' addresses where raft
//! needs them, then starts the back end.
//!
//! It must not decide who holds what; `herald_leader_election` does.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::os::unix::fs::MetadataExt;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use herald_leader_election::lease::{self as by_leases, LeaseConfig, LeaseTiming};
use herald_leader_election::{BootTime, Error, Handle, Key, NodeName, RaftConfig, Timing};
use kube::Client;
use tokio::sync::watch;
use tokio::task::JoinHandle;

use super::config::{Config, Election, KeySource};
use super::watchdog;
use crate::election::auto::LastPort;
use crate::election::earlier_permission::{self, Note};
use crate::election::fence::Fences;
use crate::election::lease::health::Health;
use crate::election::lease::marker::RaftSpeaker;
use crate::election::lease::permission::{Checker, Permission};
use crate::election::lease::{self as edge, names};
use crate::election::raft_key;
use crate::election::thread;
use crate::election::voters;
use crate::process::stop_signal::StopSignal;
use crate::source::Snapshot;
use crate::status;

/// A random text that is new after each start of the machine (random(4)).
const BOOT_ID: &str = "/proc/sys/kernel/random/boot_id";
/// Its inode number identifies the network namespace (namespaces(7)).
const NETWORK: &str = "/proc/self/ns/net";
/// How often the wait for this node's address is logged.
const REMINDER: Duration = Duration::from_secs(10);

/// The nodes that take part in the election.
pub(crate) enum Participants {
    /// With raft: the address of each node, the one at which this node listens, and the key that they
    /// share.
    Raft(BTreeMap<NodeName, SocketAddr>, SocketAddr, Option<Key>),
    /// With Leases: every node that has a speaker.
    All,
}

/// The running election.
pub(crate) struct Started {
    pub handle: Handle,
    pub task: JoinHandle<Result<(), Error>>,
    /// Reads and writes Leases.
    pub leases_task: JoinHandle<()>,
    /// Whether the API server serves the election, where Leases decide.
    pub leases: Option<Leases>,
    /// Whether this speaker may announce, although speakers that elect in another way may run.
    pub permission: watch::Receiver<Permission>,
}

/// What `herald status` shows of an election by Leases, besides its view.
pub(crate) struct Leases {
    namespace: String,
    timing: LeaseTiming,
    health: Health,
}

/// Refuses a configuration that cannot work, before anything is started.
///
/// # Errors
///
/// The reason.
pub(crate) fn check(config: &Config) -> anyhow::Result<()> {
    let node = &config.node;
    ensure!(
        config.election == Election::Raft || node.len() <= names::LONGEST_NODE,
        "node {node} has too long a name for a Lease of its own: elect by raft"
    );
    Ok(())
}

/// Starts the back end; claims may be won at once. `client` is that of the API server, if there is
/// one.
///
/// # Errors
///
/// If the key or the log cannot be read, or the port is taken.
pub(crate) fn start(
    config: &Config,
    participants: Participants,
    client: Option<Client>,
    facts: Vec<u8>,
    fences: Fences,
) -> anyhow::Result<Started> {
    match (config.election, participants) {
        (Election::Lease, _) => start_leases(config, client, facts, fences),
        (Election::Raft, Participants::Raft(nodes, own, key)) => {
            start_raft(config, (nodes, own, key), client, facts, fences)
        }
        (Election::Raft, Participants::All) => bail!("raft needs the nodes' addresses"),
        (Election::Auto, _) => bail!("nobody has chosen how this cluster elects"),
    }
}

fn start_raft(
    config: &Config,
    (nodes, own, key): (BTreeMap<NodeName, SocketAddr>, SocketAddr, Option<Key>),
    client: Option<Client>,
    facts: Vec<u8>,
    fences: Fences,
) -> anyhow::Result<Started> {
    let me = NodeName::from(config.node.clone());
    let voters = voters::voters(&config.voters, config.two_nodes);
    let raft = RaftConfig {
        cluster: voters::cluster(&voters),
        node: me.clone(),
        listen: own,
        nodes,
        voters,
        patience: config.patience,
        state_dir: config.state_dir.clone(),
        timing: config.timing,
        facts,
    };
    let thread = thread::start()?;
    let (handle, task) = {
        let _on_thread = thread.enter();
        herald_leader_election::start_with_key(raft, key, Box::new(fences))
            .context("cannot start the election")?
    };
    thread.spawn(watchdog::watch_this_thread(handle.clone()));
    let (permission, leases_task) = match client {
        Some(client) => {
            LastPort::beside_log(&config.state_dir).write(Some(config.raft_port()));
            let (checker, checked) = Checker::new(client, &config.namespace, me);
            let note = Note::beside_log(&config.state_dir);
            let (permission, following) = earlier_permission::follow(note, checked);
            // The timing in force may be another one, and change.
            let speaker = RaftSpeaker { ttl: Timing::LONGEST_TTL, port: config.raft_port() };
            let checks = checker.run_for_raft(speaker);
            let permissions = async move {
                tokio::select! {
                    () = checks => {}
                    () = following => {}
                }
            };
            (permission, tokio::spawn(permissions))
        }
        // Without an API server nobody elects by Leases.
        None => {
            let (sender, permission) = watch::channel(Permission::Granted);
            (permission, tokio::spawn(async move { sender.closed().await }))
        }
    };
    Ok(Started { handle, task, leases_task, leases: None, permission })
}

fn start_leases(
    config: &Config,
    client: Option<Client>,
    facts: Vec<u8>,
    fences: Fences,
) -> anyhow::Result<Started> {
    let client = client.context("Leases need an API server")?;
    let node = NodeName::from(config.node.clone());
    let (namespace, timing) = (config.namespace.clone(), config.lease_timing);
    let served = edge::Config { namespace: namespace.clone(), node: node.clone(), timing };
    // The checker may remove the marker of a raft speaker that ran here before.
    Note::beside_log(&config.state_dir)
        .remove()
        .with_context(|| format!("cannot change {}", config.state_dir.display()))?;
    LastPort::beside_log(&config.state_dir).write(None);
    let (checker, permission) = Checker::new(client.clone(), &namespace, node.clone());
    let (channels, health, edge_task) = edge::start(client, served);
    let (handle, task) = by_leases::start(
        LeaseConfig { node, place: place()?, timing, facts },
        channels,
        Box::new(fences),
    )
    .context("cannot start the election")?;
    let checks = checker.run_for_leases(handle.view());
    let leases_task = tokio::spawn(first_end(edge_task, checks));
    let leases = Some(Leases { namespace, timing, health });
    Ok(Started { handle, task, leases_task, leases, permission })
}

/// Where this process announces: the network namespace, and the boot of the machine. The pinned
/// programs of an earlier process announce in the same place.
fn place() -> anyhow::Result<String> {
    let boot =
        std::fs::read_to_string(BOOT_ID).with_context(|| format!("cannot read {BOOT_ID}"))?;
    let network = std::fs::metadata(NETWORK).with_context(|| format!("cannot read {NETWORK}"))?;
    Ok(format!("{}/{}", boot.trim(), network.ino()))
}

/// Ends when one of the two does.
async fn first_end(task: JoinHandle<()>, other: impl Future<Output = ()>) {
    tokio::select! {
        ended = task => if let Err(error) = ended {
            tracing::error!(%error, "the task for Leases crashed");
        },
        () = other => {}
    }
}

impl Leases {
    /// The state, for the report.
    pub(crate) fn status(&self, now: BootTime) -> status::Lease {
        let health = self.health.state();
        status::Lease {
            namespace: self.namespace.clone(),
            ttl_ms: milliseconds(self.timing.ttl),
            renewed_ms: health.renewed.map(|renewed| milliseconds(now.since(renewed))),
            silent_ms: health.outage.as_ref().map(|it| milliseconds(now.since(it.since))),
            silent_why: health.outage.map(|outage| outage.why),
        }
    }

    /// Whether the API server answers requests for Leases.
    pub(crate) fn are_served(&self) -> bool {
        self.health.state().outage.is_none()
    }

    /// The counters, for the report.
    pub(crate) fn counters(&self) -> impl Iterator<Item = (String, u64)> + use<> {
        let health = self.health.state();
        let counters = [
            ("lease_requests", health.requests),
            ("lease_writes", health.writes),
            ("lease_conflicts", health.conflicts),
            ("lease_failures", health.failures),
        ];
        counters.into_iter().map(|(name, count)| (name.to_owned(), count))
    }
}

fn milliseconds(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// The nodes that take part. With raft, waits until this node's Node object has an address. `None` if
/// the process is asked to end before.
///
/// # Errors
///
/// If the source's watch ends, or the key cannot be read.
pub(crate) async fn prepare(
    config: &Config,
    client: Option<&Client>,
    snapshots: &mut watch::Receiver<Arc<Snapshot>>,
    stop: &mut StopSignal,
) -> anyhow::Result<Option<Participants>> {
    if config.election != Election::Raft {
        return Ok(Some(Participants::All));
    }
    let me = NodeName::from(config.node.clone());
    loop {
        let nodes = voters::reachable(&snapshots.borrow_and_update().observed, config.raft_port());
        if let Some(own) = nodes.get(&me).copied() {
            let is_away = snapshots.borrow().outdated.is_some();
            let key = key(config, client, is_away).await?;
            return Ok(Some(Participants::Raft(nodes, own, key)));
        }
        tracing::info!(node = %me, "waiting for the address of this node's Node");
        tokio::select! {
            changed = snapshots.changed() => changed.context("the source's watch ended")?,
            () = tokio::time::sleep(REMINDER) => {}
            () = stop.received() => return Ok(None),
        }
    }
}

/// The key, if there is one. `is_away` while the API server does not answer.
async fn key(
    config: &Config,
    client: Option<&Client>,
    is_away: bool,
) -> anyhow::Result<Option<Key>> {
    match &config.key {
        KeySource::None => Ok(None),
        KeySource::File(file) => Ok(Some(Key::read(file)?)),
        KeySource::Secret(name) => {
            let client = client.context("a Secret needs an API server")?.clone();
            let copy = raft_key::KeyCopy::beside_log(&config.state_dir);
            if is_away && let Some(key) = copy.read() {
                tracing::info!("taking the speakers' key that was read last");
                return Ok(Some(key));
            }
            raft_key::read_or_make(client, &config.namespace, name, &copy).await.map(Some)
        }
    }
}
