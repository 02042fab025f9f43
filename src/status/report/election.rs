//! The election's part of a report.

use std::net::SocketAddr;

use herald_leader_election::SessionState;
use serde::{Deserialize, Serialize};

use crate::label::Named;
use crate::status::labels::ElectionKind;
use crate::status::wait_reason::WaitReason;

/// The election's state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Election {
    /// What decides about claims.
    pub backend: Named<ElectionKind>,
    /// The raft leader, if this node knows one.
    pub leader: Option<String>,
    /// Raft's term; not the term of any claim.
    pub term: u64,
    /// Nodes that hold nothing because somebody drained them.
    #[serde(default)]
    pub drained: Vec<String>,
    /// The sessions of all nodes that ever had one.
    pub sessions: Vec<Session>,
    /// Milliseconds for which this node may still announce its VIPs, if it may.
    pub deadline_ms: Option<u64>,
    /// How the API server serves the election, where Leases decide.
    pub lease: Option<Lease>,
    /// The nodes that take part in raft, as far as this one knows.
    #[serde(default)]
    pub members: Vec<Member>,
    /// The other nodes that do not answer this one by raft.
    #[serde(default)]
    pub unreached: Vec<Unreached>,
    /// Why this node takes no part in raft yet, if so.
    pub founding: Option<Founding>,
    /// What the speakers go by, where raft decides.
    pub timing: Option<Timing>,
    /// Why this speaker holds and announces nothing because of other speakers, if so.
    pub waits: Option<Waits>,
    /// Whether one of two nodes goes on without the other.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub takes_over: bool,
    /// Why nothing could be written to the state directory, if so.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub disk_fault: Option<String>,
    /// Since when this node has no session, and so does not know who holds and answers; RFC 3339 in UTC.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unknown_since: Option<String>,
}

impl Election {
    /// As people read it: "unknown since 14:03 UTC".
    pub fn unknown(&self) -> Option<String> {
        let since = self.unknown_since.as_ref()?;
        Some(format!("unknown since {} UTC", since.get(11..16).unwrap_or(since)))
    }
}

/// Why a speaker holds and announces nothing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Waits {
    pub reason: Named<WaitReason>,
    /// The same in words.
    pub message: String,
}

/// How the API server serves the election.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lease {
    /// Where the Leases are.
    pub namespace: String,
    /// How long a renewal lasts.
    pub ttl_ms: u64,
    /// How long ago this node's session was last renewed, if ever.
    pub renewed_ms: Option<u64>,
    /// Since when nothing gets through to the API server, if so.
    pub silent_ms: Option<u64>,
    /// What the last failure says.
    pub silent_why: Option<String>,
}

/// A node that takes part in raft.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    pub node: String,
    /// Whether it votes; others only follow.
    pub voter: bool,
}

/// A node that does not answer by raft.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Unreached {
    pub node: String,
    /// Where it was asked, over TCP.
    pub address: SocketAddr,
}

/// What the speakers of a raft cluster go by.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Timing {
    /// The time between two renewals.
    pub heartbeat_ms: u64,
    /// How long a session lasts without renewal.
    pub ttl_ms: u64,
    /// The same as this speaker was started with.
    pub wanted_heartbeat_ms: u64,
    /// The same as this speaker was started with.
    pub wanted_ttl_ms: u64,
    /// It is being changed to these values, which needs every member; until then the old ones count
    /// too.
    pub is_changing: bool,
}

/// Why this node takes no part in raft yet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Founding {
    /// Nodes that found the cluster together, if there is none.
    pub founders: Vec<String>,
    /// Those of them that this node waits for.
    pub waiting_for: Vec<String>,
    /// There is a cluster, which has not taken this node in yet.
    pub cluster_exists: bool,
    /// For how long this process has waited.
    pub since_ms: u64,
}

/// One node's session.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Session {
    pub node: String,
    /// Grows with every session of the node.
    pub epoch: u64,
    /// What became of it.
    pub state: Named<SessionState>,
    /// Whether the node gives its claims away.
    pub draining: bool,
}
