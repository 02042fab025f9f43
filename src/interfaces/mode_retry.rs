//! When an interface tries native XDP again that other nodes' tests took it from (pure).
//!
//! Only a try shows whether the reason is gone: it may have been the network. A try costs the node its VIPs
//! for a moment, so each one that fails doubles the time until the next.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use herald_leader_election::BootTime;

/// The time until the first try, and the longest between two.
const FIRST: Duration = Duration::from_secs(5 * 60);
const LONGEST: Duration = Duration::from_secs(6 * 60 * 60);

/// The interfaces that lost native XDP.
#[derive(Debug, Default)]
pub struct Recovery(BTreeMap<String, Tries>);

#[derive(Debug)]
struct Tries {
    /// When the next one is due; none while native XDP is there, or waits for its turn.
    next: Option<BootTime>,
    /// The time until the next one, if native XDP is lost again.
    wait: Duration,
    /// When the last one was due.
    last: BootTime,
}

impl Recovery {
    /// Takes in which interfaces have a slower mode because of tests; those that should try again now.
    pub fn follow(&mut self, lost: &BTreeSet<String>, now: BootTime) -> Vec<String> {
        // Where it has worked for as long as the next wait would be, the fault is over.
        self.0.retain(|name, it| lost.contains(name) || now < it.last + it.wait);
        for (name, it) in &mut self.0 {
            if !lost.contains(name) {
                it.next = None;
            }
        }
        let mut due = Vec::new();
        for name in lost {
            let new = || Tries { next: None, wait: FIRST, last: now };
            let tries = self.0.entry(name.clone()).or_insert_with(new);
            let next = *tries.next.get_or_insert(now + tries.wait);
            if next <= now {
                tries.wait = LONGEST.min(tries.wait * 2);
                (tries.next, tries.last) = (None, now);
                due.push(name.clone());
            }
        }
        due
    }

    /// When an interface should try again, if one should.
    pub fn next(&self) -> Option<BootTime> {
        self.0.values().filter_map(|it| it.next).min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> BootTime {
        BootTime(Duration::from_secs(seconds))
    }

    /// The seconds at which an interface tries again that is lost at these times, looked at each second.
    fn tries(is_lost: impl Fn(u64, &[u64]) -> bool, end: u64) -> Vec<u64> {
        let (mut recovery, mut tries) = (Recovery::default(), Vec::new());
        for second in 0..end {
            let lost = is_lost(second, &tries).then(|| "eth0".to_owned()).into_iter().collect();
            if !recovery.follow(&lost, at(second)).is_empty() {
                tries.push(second);
            }
        }
        tries
    }

    #[test]
    fn tries_again_after_some_minutes_and_then_less_and_less_often() {
        // Each try fails after ten seconds.
        let fails = |second: u64, tries: &[u64]| tries.last().is_none_or(|it| second >= it + 10);
        assert_eq!(tries(fails, 5_000), [300, 910, 2_120, 4_530]);
    }

    #[test]
    fn never_waits_longer_than_some_hours() {
        let fails = |second: u64, tries: &[u64]| tries.last().is_none_or(|it| second > *it);
        let all = tries(fails, 200_000);
        assert_eq!(all[all.len() - 1] - all[all.len() - 2], 6 * 60 * 60 + 1);
    }

    #[test]
    fn forgets_a_fault_that_is_over() {
        // The first try works, until there is another fault long after.
        let is_lost =
            |second: u64, tries: &[u64]| tries.is_empty() || (10_000..10_301).contains(&second);
        assert_eq!(tries(is_lost, 20_000), [300, 10_300]);
    }

    #[test]
    fn says_when_it_is_to_be_asked_again() {
        let mut recovery = Recovery::default();
        assert_eq!(recovery.next(), None);
        let lost = BTreeSet::from(["eth0".to_owned()]);
        assert!(recovery.follow(&lost, at(5)).is_empty());
        assert_eq!(recovery.next(), Some(at(305)));
        assert_eq!(recovery.follow(&lost, at(305)), ["eth0"]);
        assert_eq!(recovery.next(), None, "it waits for its turn");
    }
}
