//! Why something was refused: counted by reason, and logged once for each source and reason.
//!
//! A peer that sends invalid frames, or anybody who can reach the port, must not be able to fill
//! the log or the memory: the number of sources that are remembered is bounded.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

herald_reasons::reasons! {
    /// Why something was refused.
    pub enum Refusal {
        /// The sender is neither a member nor a Node here, or it is this node itself.
        UnknownSender = "unknown_sender"
            => "Create its Node, or stop that speaker.",
        /// The sender belongs to another cluster: its --voters are others than here.
        ForeignCluster = "foreign_cluster"
            => "Use the same --voters on all speakers of a cluster.",
        /// The bytes are not a message of a speaker.
        Malformed = "malformed"
            => "Look for another program that connects to the speakers' port.",
        /// The sender's version of Herald knows a message that this one does not know.
        UnknownFrame = "unknown_frame"
            => "Run the same version on all nodes.",
        /// A number in the message cannot be true.
        NumberOutOfRange = "number_out_of_range",
        /// Parts of the message are missing, or do not belong to its kind.
        PartsMismatch = "parts_mismatch",
        /// The log entries in the message have gaps or wrong terms.
        BadEntries = "bad_entries",
        /// The sender expects log entries that this node does not have: a state directory was lost, or is
        /// an old copy.
        CommitBeyondLog = "commit_beyond_log",
        /// The message contradicts what this node knows to be decided.
        ContradictsDecided = "contradicts_decided",
        /// The snapshot cannot be read, or its members are not those of its state.
        BadSnapshot = "bad_snapshot",
        /// The command is one that only the leader or another node may propose.
        ForeignCommand = "foreign_command",
        /// The shared state is full and took no more.
        StateFull = "state_full",
        /// The sender introduced itself a second time.
        UnexpectedHello = "unexpected_hello",
        /// The other speaker has another key, or none.
        WrongKey = "wrong_key"
            => "Use the same --key-file on all speakers.",
        /// Another node answered than the one that was called.
        WrongPeer = "wrong_peer"
            => "Check the addresses of the Nodes.",
        /// The bytes were changed, repeated or made up on their way.
        Unauthentic = "unauthentic",
        /// The message is larger than is allowed.
        Oversized = "oversized",
        /// The other side did not say in time who it is.
        HandshakeTimeout = "handshake_timeout",
        /// Too many connections at once had not said who they are.
        TooManyCallers = "too_many_callers",
        /// A second speaker uses the name of one that is connected.
        DuplicateName = "duplicate_name"
            => "Give each speaker its own --node-name.",
        /// The sender's version of Herald cannot take part in this cluster any more, or not yet.
        OtherVersion = "other_version"
            => "Run the newest version that any speaker of the cluster runs on all nodes.",
    }
}

/// Sources that are remembered; refusals of further sources are only counted.
const MOST_SOURCES: usize = 256;

/// Shared counters.
#[derive(Clone, Debug, Default)]
pub(crate) struct Refusals(Arc<Mutex<Seen>>);

#[derive(Debug, Default)]
struct Seen {
    counts: BTreeMap<&'static str, u64>,
    logged: BTreeSet<(String, Refusal)>,
}

impl Refusals {
    pub(crate) fn count(&self, source: &str, reason: Refusal) {
        let mut seen = self.lock();
        *seen.counts.entry(reason.label()).or_default() += 1;
        if seen.logged.len() < MOST_SOURCES && seen.logged.insert((source.to_owned(), reason)) {
            tracing::warn!(source, reason = reason.label(), "refused (further ones are counted)");
        }
    }

    pub(crate) fn counts(&self) -> BTreeMap<&'static str, u64> {
        self.lock().counts.clone()
    }

    /// Counters are whole after every statement, so a panic elsewhere leaves nothing half done.
    fn lock(&self) -> MutexGuard<'_, Seen> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_everything_and_remembers_few_sources() {
        let refusals = Refusals::default();
        for n in 0..1000 {
            refusals.count(&n.to_string(), Refusal::Malformed);
        }
        assert_eq!(refusals.counts(), [("malformed", 1000)].into());
        assert_eq!(refusals.lock().logged.len(), MOST_SOURCES);
    }
}
