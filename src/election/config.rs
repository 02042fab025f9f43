//! How speakers are to elect.

use std::path::PathBuf;

use clap::ValueEnum;
use herald_leader_election::lease::LeaseTiming;
use herald_leader_election::{Patience, Timing};

use super::lease::marker::RAFT_PORT;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Config {
    /// This node, as its Node object is named.
    pub node: String,
    /// The namespace of Herald's own objects in the API server.
    pub namespace: String,
    pub election: Election,
    pub lease_timing: LeaseTiming,
    /// With raft: the names of the nodes that vote, or their number; the same on every node. If empty,
    /// the voters are chosen automatically.
    pub voters: Vec<String>,
    pub two_nodes: TwoNodes,
    /// Where raft keeps its log.
    pub state_dir: PathBuf,
    /// Heartbeat and ttl, if somebody has chosen them.
    pub timing: Option<Timing>,
    /// After which time raft replaces and forgets a member.
    pub patience: Patience,
    /// Where the key is that the speakers share.
    pub key: KeySource,
    /// The port on which speakers send messages to each other, if it was said.
    pub raft_port: Option<u16>,
    /// Raft may start without a key.
    pub insecure_peers: bool,
}

/// Where the key is that raft speakers share.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KeySource {
    /// There is none: they do not encrypt their messages.
    None,
    /// In a file.
    File(PathBuf),
    /// In the Secret of this name, in Herald's own namespace.
    Secret(String),
}

/// Who decides about claims.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Election {
    /// The speakers among themselves; needs no API server.
    Raft,
    /// Leases in the API server; needs nothing else.
    Lease,
    /// As the cluster elects already. The first speakers choose raft if more than half of the nodes
    /// reach each other at TCP port 7950; else Leases.
    Auto,
}

/// When one of two nodes goes on without the other.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum TwoNodes {
    /// If it reaches its gateway, or has none, and nobody answers for the VIPs. After a cut between the nodes only the
    /// side of the gateway is served.
    #[default]
    Gateway,
    /// If nobody answers for the VIPs. After a cut each node serves its own side; when the cut ends, both answer until
    /// they meet.
    BothSides,
    /// Never. One node alone votes, and without it no VIP is answered until somebody runs `herald recover`.
    Strict,
}

impl Config {
    /// The port on which speakers send messages to each other.
    pub fn raft_port(&self) -> u16 {
        self.raft_port.unwrap_or(RAFT_PORT)
    }

    /// Refuses to elect by raft without a key, unless that is asked for.
    ///
    /// # Errors
    ///
    /// What to do.
    pub fn check_key(&self) -> anyhow::Result<()> {
        let is_safe = self.election == Election::Lease || self.key != KeySource::None;
        anyhow::ensure!(
            is_safe || self.insecure_peers,
            "raft has no key, so whoever reaches port {} could take every VIP: give all speakers the \
             same --key-file (any secret text will do) or --key-secret, or --insecure-peers",
            self.raft_port()
        );
        Ok(())
    }
}
