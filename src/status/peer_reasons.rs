//! Why a speaker refuses a connection or a message of another one, by its counters.

use std::collections::BTreeMap;

use herald_leader_election::Refusal;

use crate::label::Named;

/// How often something was refused from peers, by reason.
pub(super) fn refused(
    counters: &BTreeMap<String, u64>,
) -> impl Iterator<Item = (Named<Refusal>, u64)> {
    let refused = |(name, count): (&String, &u64)| {
        Some((Named::of(name.strip_prefix("peer_refused_")?), *count))
    };
    counters.iter().filter_map(refused)
}
