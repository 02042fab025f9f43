//! How a speaker is to run: the command line as values.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use herald_leader_election::lease::LeaseTiming;
use herald_leader_election::{Patience, Timing};

use crate::allocator;
pub use crate::election::lease::marker::RAFT_PORT;
use crate::interfaces::mode_choice::Choices;
use crate::source;
use crate::tenancy;

/// How a speaker is to run.
#[derive(Clone, Debug)]
pub struct Config {
    /// This node, as its Node object is named.
    pub node: String,
    /// Where the cluster is read from.
    pub origin: Origin,
    /// Who decides about claims.
    pub election: Election,
    /// The namespace of Herald's own objects in the API server.
    pub namespace: String,
    /// With raft: the names of the nodes that vote, or their number; the same on every node. If empty,
    /// the voters are chosen automatically.
    pub voters: Vec<String>,
    /// Where raft keeps its log.
    pub state_dir: PathBuf,
    /// Where the status socket is.
    pub run_dir: PathBuf,
    /// Where programs and maps are pinned.
    pub pin_dir: PathBuf,
    /// Interfaces to serve; empty: those with the node's addresses.
    pub interfaces: Vec<String>,
    /// The data plane's mode on each interface.
    pub datapath: Choices,
    /// How long open connections keep their backend after a Service's backends changed.
    pub drain: Duration,
    /// One packet of this many is sampled; none with zero.
    pub flow_samples: u32,
    /// Which Services Herald serves.
    pub allocator: allocator::Config,
    /// What Services may have.
    pub tenancy: tenancy::Config,
    /// Heartbeat and ttl, if somebody has chosen them.
    pub timing: Option<Timing>,
    /// After which time raft replaces and forgets a member.
    pub patience: Patience,
    /// Where the key is that the speakers share.
    pub key: KeySource,
    /// The port on which speakers send messages to each other, if it was said.
    pub raft_port: Option<u16>,
    /// Where metrics and probes are served.
    pub metrics_listen: Option<SocketAddr>,
    /// Where the page is served.
    pub page_listen: Option<SocketAddr>,
    /// What is read from the cluster, and how.
    pub reading: source::kubernetes::Config,
}

/// Where the cluster is read from.
#[derive(Clone, Debug)]
pub enum Origin {
    /// A directory of manifests.
    Directory(PathBuf),
    /// The API server that a kubeconfig names, or that of the cluster in which this process runs.
    Kubernetes(Option<PathBuf>),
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
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Election {
    /// The speakers among themselves.
    Raft,
    /// Leases in the API server.
    Lease(LeaseTiming),
    /// The one of both by which the cluster elects. With the timing for Leases.
    Auto(LeaseTiming),
}

impl Config {
    /// The port on which speakers send messages to each other.
    pub fn raft_port(&self) -> u16 {
        self.raft_port.unwrap_or(RAFT_PORT)
    }
}
