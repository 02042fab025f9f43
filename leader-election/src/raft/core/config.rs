//! Who a core is, and with whom it decides.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::error::Error;
use crate::model::{MAX_FACTS, MAX_NODE_NAME, NodeName};
use crate::raft::frame::MAX_VOTERS;
use crate::raft::membership::Voters;
use crate::raft::version::Versions;
use crate::timing::Timing;

/// Who this core is and with whom it decides.
#[derive(Clone, Debug)]
pub struct CoreConfig {
    /// This node.
    pub node: NodeName,
    /// All nodes of the source, this one included.
    pub nodes: BTreeSet<NodeName>,
    /// Which of them vote.
    pub voters: Voters,
    /// Heartbeat and ttl, if somebody has chosen them: see [`crate::RaftConfig::timing`].
    pub timing: Option<Timing>,
    /// When a member is given up.
    pub patience: Patience,
    /// What this node publishes.
    pub facts: Vec<u8>,
    /// Source of this node's random numbers; never the same twice.
    pub seed: u64,
    /// The versions of the protocol that this speaker can take part in.
    pub versions: Versions,
    /// The state keeps this many claims more than are wanted. See [`SPARE_CLAIMS`].
    pub spare_claims: usize,
}

/// Claims that nobody wants any more are kept as long as there are no more of them: an address that
/// comes back then goes on with its own terms, and a cluster that never had as many needs no newer
/// version of the protocol.
pub const SPARE_CLAIMS: usize = 4096;

/// When a member is given up. Long: a node that reboots or is repaired for a moment changes
/// nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Patience {
    /// A voter silent for so long is replaced by a node that lives, if the voters are automatic.
    pub replace_after: Duration,
    /// A node that has been missing from the source for so long, and has no session, is removed.
    pub forget_after: Duration,
}

impl Default for Patience {
    fn default() -> Self {
        let minutes = Duration::from_secs(300);
        Self { replace_after: minutes, forget_after: minutes }
    }
}

impl CoreConfig {
    /// Refuses what cannot work, before anything is touched.
    ///
    /// # Errors
    /// The first reason found.
    pub fn check(&self) -> Result<(), Error> {
        self.timing.map_or(Ok(()), |timing| timing.check())?;
        if !self.nodes.contains(&self.node) {
            return Err(Error::UnknownNode { node: self.node.clone() });
        }
        if let Voters::Exactly(names) = &self.voters {
            if names.is_empty() {
                return Err(Error::NoVoters);
            }
            if names.len() > MAX_VOTERS {
                return Err(Error::TooManyVoters { count: names.len(), most: MAX_VOTERS });
            }
        }
        if let Voters::AtMost(most) = self.voters
            && !(1..=MAX_VOTERS).contains(&most)
        {
            return Err(Error::TooManyVoters { count: most, most: MAX_VOTERS });
        }
        if self.facts.len() > MAX_FACTS {
            return Err(Error::FactsTooLarge { size: self.facts.len() });
        }
        let named = match &self.voters {
            Voters::Exactly(names) => names.clone(),
            Voters::Automatic | Voters::Witnessed | Voters::AtMost(_) => BTreeSet::new(),
        };
        let bad =
            |node: &&NodeName| node.as_str().is_empty() || node.as_str().len() > MAX_NODE_NAME;
        match self.nodes.iter().chain(&named).find(bad) {
            Some(node) => Err(Error::BadName { name: node.to_string() }),
            None => Ok(()),
        }
    }
}
