//! What the rest of the process asks of an election, whichever back end decides.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use crate::model::{ClaimKey, Guard, NodeName, Wanted};
use crate::witness::Witness;

/// One request to this node's election.
#[derive(Clone, Debug)]
pub enum Request {
    /// What should be held has changed.
    Wanted(Wanted),
    /// The nodes of the source have changed, or where they are reached. Only raft needs to know.
    Nodes(BTreeMap<NodeName, SocketAddr>),
    /// What this node publishes has changed.
    Facts(Vec<u8>),
    /// Write or remove a record, once, while this node holds the guard's claim in its term. Whoever
    /// asks repeats it until the view shows it.
    Put {
        /// The record's name.
        name: String,
        /// Its value; `None` removes it.
        value: Option<Vec<u8>>,
        /// What this node must hold.
        guard: Guard,
    },
    /// Have the holder of a claim hand it over to this node.
    Move(ClaimKey, NodeName),
    /// Have a node hold nothing, or let it hold something again.
    SetDrained(NodeName, bool),
    /// Release one claim, to whoever should have it next. This node no longer announces it.
    Release(ClaimKey),
    /// Release all claims and take none. This node no longer announces any of them.
    Drain,
    /// Go on without the voters that do not answer: they are lost for good. Only raft has such.
    Recover,
    /// What the network says while the other one of two nodes is missing. Only raft asks.
    Witness(Witness),
    /// The rest of this process stands still, so it would not announce what it is given. Only raft can go on
    /// without it.
    StandsStill,
    /// The rest of this process works again.
    Works,
    /// Close the session, hand leadership on, stop.
    Close,
}
