//! What one of two nodes finds out on its network when the other one is missing. Plain values.
//!
//! Two nodes have no majority without each other, so the network takes the place of a third voter. The rule is (18) in
//! [`crate::raft`].

use std::net::IpAddr;

use crate::model::{BootTime, NodeName};

/// The other one of two nodes, without which there is no leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Missing {
    /// Its name.
    pub node: NodeName,
    /// Where raft reaches it.
    pub address: IpAddr,
    /// Where raft reaches this node.
    pub own_address: IpAddr,
}

/// The result of one round of questions on the network.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Witness {
    /// Read before the first question was sent.
    pub asked_at: BootTime,
    /// What came of them.
    pub finding: Finding,
}

/// Who answered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Finding {
    /// This node has no link, or its gateway does not answer.
    CutOff,
    /// Somebody answers for a VIP.
    VipAnswered,
    /// Neither the other node nor a VIP answers.
    NodeSilent,
    /// The other node may run, and no VIP answers.
    VipsSilent,
    /// The other node may run, and there is no VIP to ask for.
    NothingToAsk,
}
