//! When the addresses of one Service that came to one node are separated again (pure).
//!
//! When a node dies, another one may take its address of a Service and have two. The allocator has one of
//! them moved once a node that has none has been there for a while: one that comes and goes would take the
//! address along each time.

use std::collections::BTreeMap;
use std::time::Duration;

use herald_leader_election::{BootTime, ClaimKey, NodeName};

/// For so long another node must have been there.
const PATIENCE: Duration = Duration::from_secs(20);

/// Since when each address could have another node.
#[derive(Debug, Default)]
pub(crate) struct Separation(BTreeMap<ClaimKey, BootTime>);

impl Separation {
    /// The moves to ask for now, of those that would separate addresses.
    pub(crate) fn due(
        &mut self,
        moves: Vec<(ClaimKey, NodeName)>,
        now: BootTime,
    ) -> Vec<(ClaimKey, NodeName)> {
        self.0.retain(|key, _| moves.iter().any(|(moved, _)| moved == key));
        let is_due = |(key, _): &(ClaimKey, NodeName)| {
            let since = self.0.entry(*key).or_insert(now);
            let is_due = now >= *since + PATIENCE;
            if is_due {
                // It is asked for again if nothing comes of it.
                *since = now;
            }
            is_due
        };
        moves.into_iter().filter(is_due).collect()
    }

    /// When the next one is due.
    pub(crate) fn next(&self) -> Option<BootTime> {
        self.0.values().min().map(|since| *since + PATIENCE)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::{node, vip_key};

    #[test]
    fn an_address_moves_once_another_node_has_been_there_for_a_while() {
        let at = |seconds| BootTime(Duration::from_secs(seconds));
        let (mut separation, wish) = (Separation::default(), vec![(vip_key(), node(2))]);
        assert_eq!(separation.next(), None);
        assert_eq!(separation.due(wish.clone(), at(10)), []);
        assert_eq!(separation.next(), Some(at(30)));
        assert_eq!(separation.due(vec![], at(20)), [], "it went away again");
        assert_eq!(separation.due(wish.clone(), at(25)), []);
        assert_eq!(separation.due(wish.clone(), at(44)), []);
        assert_eq!(separation.due(wish.clone(), at(45)), wish);
        assert_eq!(separation.due(wish.clone(), at(46)), [], "once");
        assert_eq!(separation.due(wish.clone(), at(65)), wish, "and again if it did not move");
    }
}
