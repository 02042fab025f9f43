//! `--election auto` (edge): this speaker elects as the others of its cluster do
//! (`lease::in_force`).
//!
//! At the first start of all, the speakers try whether raft would work, and the first one that knows
//! writes the choice down. With raft, a dead node's VIPs move within a second, and one node alone needs no API
//! server. But it needs more than half of the nodes, and a port that a firewall may close, and then no VIP
//! would ever be answered.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::fs;
use std::io::{self, Write};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use futures_util::future::{join_all, pending};
use herald_leader_election::{BootTime, NodeName, clock};
use kube::Client;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use super::config::{Config, Election};
use crate::election::lease::in_force::{self, InForce};
use crate::election::lease::permission::Permission;
use crate::election::voters;
use crate::private_file;
use crate::source::Snapshot;
use crate::status::wait_reason::{Wait, WaitReason};

/// Where raft begins here. Its usual port is taken on nodes where MetalLB runs.
const PORT: u16 = 7950;
/// The speakers have so long to start and to reach each other.
const PATIENCE: Duration = Duration::from_secs(30);
/// The time between two attempts.
const PAUSE: Duration = Duration::from_millis(500);
/// The time between two questions to an API server that does not answer.
const ASK_AGAIN: Duration = Duration::from_secs(2);
/// A node that does not answer within this time is not reached.
const LIMIT: Duration = Duration::from_millis(500);
/// What speakers say to each other meanwhile, so that no other program is taken for one.
const GREETING: &[u8; 20] = b"herald: who is here\n";

/// Takes over how the cluster elects, and where raft listens, as far as the flags leave that open.
/// [`Election::Auto`] stays where no speaker has chosen yet.
///
/// While the API server does not answer, the last raft speaker of this node is followed. Without one,
/// waits for the API server.
pub(crate) async fn follow(config: &mut Config, client: &Client) {
    let is_auto = config.election == Election::Auto;
    if !is_auto && (config.election != Election::Raft || config.raft_port.is_some()) {
        return;
    }
    let known = loop {
        let error = match in_force::ask(client, &config.namespace).await {
            Ok(known) => break known,
            Err(error) => error,
        };
        let last = LastPort::beside_log(&config.state_dir).read();
        if last.is_some() || !is_auto {
            break last.map(|port| InForce::Raft { port });
        }
        tracing::warn!("waiting for the API server to say how this cluster elects: {error:#}");
        sleep(ASK_AGAIN).await;
    };
    if let Some(known) = known {
        take_over(config, known);
    }
}

fn take_over(config: &mut Config, known: InForce) {
    match (config.election, known) {
        (Election::Auto, InForce::Lease) => config.election = Election::Lease,
        (Election::Auto | Election::Raft, InForce::Raft { port }) => {
            config.election = Election::Raft;
            config.raft_port.get_or_insert(port);
        }
        (Election::Raft, InForce::Lease) | (Election::Lease, _) => {}
    }
}

/// Chooses for the whole cluster, if it is still open how it elects.
///
/// # Errors
///
/// If the source's watch ends.
pub(crate) async fn choose(
    config: &mut Config,
    client: &Client,
    snapshots: &mut watch::Receiver<Arc<Snapshot>>,
) -> anyhow::Result<()> {
    if config.election != Election::Auto {
        return Ok(());
    }
    let me = NodeName::from(config.node.clone());
    let port = config.raft_port.unwrap_or(PORT);
    let nodes = |snapshot: &Arc<Snapshot>| voters::reachable(&snapshot.observed, port);
    tracing::info!(port, "the first start: trying whether the nodes reach each other");
    let snapshot = snapshots.wait_for(|snapshot| nodes(snapshot).contains_key(&me)).await;
    let own = nodes(&*snapshot.context("the source's watch ended")?)[&me];
    let listener = TcpListener::bind(own).await;
    let mut trial = Trial {
        port,
        refused: listener
            .as_ref()
            .err()
            .map(|error| format!("{me} cannot listen at {own}: {error}")),
        reached: [me].into(),
        begin: clock::boot_now(),
    };
    let decided = async {
        loop {
            let nodes = nodes(&snapshots.borrow());
            match trial.step(client, &config.namespace, &nodes).await {
                Ok(Some(chosen)) => return chosen,
                Ok(None) => {}
                Err(error) => tracing::warn!("{error:#}"),
            }
            sleep(PAUSE).await;
        }
    };
    let chosen = tokio::select! {
        never = greet(listener) => match never {},
        chosen = decided => chosen,
    };
    take_over(config, chosen);
    Ok(())
}

/// Answers whoever connects.
async fn greet(listener: io::Result<TcpListener>) -> Infallible {
    let Ok(listener) = listener else { return pending().await };
    loop {
        match listener.accept().await {
            // One that is gone already needs no greeting.
            Ok((mut stream, _)) => drop(stream.write_all(GREETING).await),
            Err(_) => sleep(PAUSE).await,
        }
    }
}

/// Whether another speaker that chooses listens there.
async fn is_speaker(address: SocketAddr) -> bool {
    let greeting = async {
        let mut greeting = [0; GREETING.len()];
        TcpStream::connect(address).await?.read_exact(&mut greeting).await?;
        io::Result::Ok(greeting)
    };
    matches!(timeout(LIMIT, greeting).await, Ok(Ok(greeting)) if greeting == *GREETING)
}

/// What this speaker knows of the others.
struct Trial {
    port: u16,
    /// Why this node cannot take part in raft.
    refused: Option<String>,
    /// The nodes that were reached, and this one.
    reached: BTreeSet<NodeName>,
    begin: BootTime,
}

impl Trial {
    /// How the cluster elects, once this or another speaker has chosen.
    async fn step(
        &mut self,
        client: &Client,
        namespace: &str,
        nodes: &BTreeMap<NodeName, SocketAddr>,
    ) -> anyhow::Result<Option<InForce>> {
        if let Some(known) = in_force::ask(client, namespace).await? {
            return Ok(Some(known));
        }
        let missing = nodes.iter().filter(|(node, _)| !self.reached.contains(*node));
        let answers = missing
            .map(|(node, address)| async move { is_speaker(*address).await.then(|| node.clone()) });
        let answers = join_all(answers).await;
        self.reached.extend(answers.into_iter().flatten());
        let Some((chosen, why)) = self.choice(nodes.len(), clock::boot_now().since(self.begin))
        else {
            return Ok(None);
        };
        // If another speaker was first, the next step shows its choice.
        let is_first = in_force::write_choice(client, namespace, chosen, &why).await?;
        Ok(is_first.then(|| {
            tracing::info!(?chosen, why, "chose how this cluster elects");
            chosen
        }))
    }

    /// The choice, if it is clear already, and the reason (pure).
    fn choice(&self, nodes: usize, waited: Duration) -> Option<(InForce, String)> {
        let Self { port, reached, .. } = self;
        let lease = |why: String| Some((InForce::Lease, why));
        if let Some(refused) = &self.refused {
            return lease(refused.clone());
        }
        let reached =
            format!("{} of {nodes} nodes reach each other at TCP port {port}", reached.len());
        if self.reached.len() * 2 > nodes {
            return Some((InForce::Raft { port: *port }, reached));
        }
        if waited >= PATIENCE {
            return lease(format!("only {reached} after {PATIENCE:?}"));
        }
        None
    }
}

/// Ends when `task` does, and also when speakers that elect in another way may announce: after its next
/// start this one elects as they do.
pub(crate) fn ending_beside_others(
    mut task: JoinHandle<()>,
    mut permission: watch::Receiver<Permission>,
) -> JoinHandle<()> {
    tokio::spawn(async move {
        let is_other = |permission: &Permission| {
            let Permission::Refused(Wait { reason, .. }) = permission else { return false };
            *reason == WaitReason::OtherBackEnd
        };
        let other = async { permission.wait_for(is_other).await.is_ok() };
        tokio::select! {
            _ = &mut task => return,
            is_other = other => if !is_other {
                // The permission stays as it is.
                let _ = task.await;
                return;
            }
        }
        task.abort();
        tracing::warn!(
            "this cluster elects in another way by now: ending, to start again with that"
        );
    })
}

/// The port of this node's last raft speaker: for a start while the API server is away.
pub(crate) struct LastPort(PathBuf);

impl LastPort {
    pub(crate) fn beside_log(state_dir: &Path) -> Self {
        Self(state_dir.join("raft-port"))
    }

    fn read(&self) -> Option<u16> {
        fs::read_to_string(&self.0).ok()?.trim().parse().ok()
    }

    /// `None` where Leases decide.
    pub(crate) fn write(&self, port: Option<u16>) {
        if self.read() == port {
            return;
        }
        let written = match port {
            Some(port) => private_file::write(&self.0, |file| writeln!(file, "{port}")),
            None => private_file::remove(&self.0),
        };
        if let Err(error) = written {
            tracing::warn!(%error, file = %self.0.display(), "cannot note how this cluster elects");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn raft_is_chosen_where_most_nodes_reach_each_other() {
        const LONG: Duration = Duration::from_secs(31);
        let raft = Some(InForce::Raft { port: PORT });
        let lease = Some(InForce::Lease);
        for (nodes, reached, waited, wanted, why) in [
            (1, 1, Duration::ZERO, raft, "1 of 1 nodes"),
            (2, 2, Duration::ZERO, raft, "2 of 2 nodes"),
            (2, 1, LONG, lease, "only 1 of 2 nodes"),
            (3, 1, Duration::ZERO, None, ""),
            (3, 1, LONG, lease, "only 1 of 3 nodes reach each other at TCP port 7950 after 30s"),
            (3, 2, Duration::ZERO, raft, "2 of 3 nodes reach each other"),
            (4, 2, Duration::ZERO, None, ""),
            (4, 3, LONG, raft, "3 of 4"),
        ] {
            let reached = (0..reached).map(|number| NodeName::from(format!("n{number}"))).collect();
            let mut trial = Trial { port: PORT, refused: None, reached, begin: clock::boot_now() };
            let (chosen, said) = trial.choice(nodes, waited).unzip();
            assert_eq!(chosen, wanted, "{nodes} {waited:?}");
            assert!(said.unwrap_or_default().contains(why), "{why}");
            trial.refused = Some("taken".to_owned());
            assert_eq!(trial.choice(nodes, waited).unwrap(), (InForce::Lease, "taken".to_owned()));
        }
    }

    #[tokio::test]
    async fn only_a_speaker_that_chooses_is_reached() {
        let bound = || async {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            (listener.local_addr().unwrap(), listener)
        };
        let ((ours, listener), (silent, _listener)) = (bound().await, bound().await);
        let greeting = tokio::spawn(async move { match greet(Ok(listener)).await {} });
        assert!(is_speaker(ours).await && is_speaker(ours).await);
        assert!(!is_speaker(silent).await, "another program");
        greeting.abort();
        assert!(greeting.await.is_err());
        assert!(!is_speaker(ours).await);
    }

    #[test]
    fn the_last_port_is_kept_until_leases_decide() {
        let directory = tempfile::tempdir().unwrap();
        let last = LastPort::beside_log(directory.path());
        for port in [None, Some(7950), Some(7946), None] {
            last.write(port);
            assert_eq!(last.read(), port);
        }
    }
}
