//! Whether the API server serves the election: how many requests there were, when this node's
//! session was last renewed, since when all requests fail and why.
//!
//! `herald status` shows it, and requests are sent less often while all of them fail.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use herald_leader_election::BootTime;

/// Shared by the task that sends the requests and by those who read the state.
#[derive(Clone, Debug, Default)]
pub struct Health(Arc<Mutex<HealthState>>);

/// The counts, and the outage if there is one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HealthState {
    /// Requests sent: writes and reads; not the watch.
    pub requests: u64,
    /// Writes that took effect.
    pub writes: u64,
    /// Writes that were refused because the object had another version.
    pub conflicts: u64,
    /// Requests without an answer, or answered with an error.
    pub failures: u64,
    /// When the last successful renewal of this node's session was sent.
    pub renewed: Option<BootTime>,
    /// Set while all requests fail.
    pub outage: Option<Outage>,
}

/// All requests fail.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outage {
    /// When the first request was sent that failed.
    pub since: BootTime,
    /// Failures in a row.
    pub failures: u32,
    /// What the last one says.
    pub why: String,
}

impl Health {
    /// The state now.
    pub fn state(&self) -> HealthState {
        self.inner().clone()
    }

    /// Counts a request that is sent now.
    pub fn sent(&self) {
        self.inner().requests += 1;
    }

    /// Counts a write that took effect. It was sent at `sent`; `own` if it renews this node's
    /// session.
    pub fn written(&self, sent: BootTime, own: bool) {
        let mut state = self.inner();
        state.writes += 1;
        if own {
            state.renewed = state.renewed.max(Some(sent));
        }
        state.outage = None;
    }

    /// Counts an answer after which nothing was written: to a read, or a refusal.
    pub fn answered(&self, is_conflict: bool) {
        let mut state = self.inner();
        state.conflicts += u64::from(is_conflict);
        state.outage = None;
    }

    /// Counts a request that failed; it was sent at `sent`. True if it is the first in a row.
    pub fn failed(&self, sent: BootTime, why: String) -> bool {
        let mut state = self.inner();
        state.failures += 1;
        let is_first = state.outage.is_none();
        let outage = state.outage.get_or_insert_with(|| Outage {
            since: sent,
            failures: 0,
            why: String::new(),
        });
        outage.failures = outage.failures.saturating_add(1);
        outage.why = why;
        is_first
    }

    /// How long to wait before the next request: not at all while requests succeed, longer with
    /// every failure, at most `most`. `chance`, any number, chooses a time in the upper half, so
    /// that the speakers of a cluster do not all return at once.
    pub fn pause(&self, most: Duration, chance: u64) -> Duration {
        let Some(outage) = self.inner().outage.clone() else { return Duration::ZERO };
        let full = (FIRST_PAUSE * (1 << outage.failures.min(8))).min(most);
        let half = full / 2;
        half + half.mul_f64(f64::from(u32::try_from(chance % 1000).unwrap_or(0)) / 1000.0)
    }

    fn inner(&self) -> MutexGuard<'_, HealthState> {
        // A panic while it was held ends the process anyway (rule: every task is awaited).
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Half of the wait after the first failure.
const FIRST_PAUSE: Duration = Duration::from_millis(25);

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> BootTime {
        BootTime(Duration::from_secs(seconds))
    }

    #[test]
    fn an_outage_begins_with_the_first_failure_and_ends_with_any_answer() {
        let health = Health::default();
        health.written(at(1), true);
        assert!(health.failed(at(3), "no route".into()));
        assert!(!health.failed(at(4), "timed out".into()));
        let outage = Outage { since: at(3), failures: 2, why: "timed out".into() };
        assert_eq!(health.state().outage, Some(outage));
        assert_eq!(health.state().renewed, Some(at(1)));
        health.answered(true);
        let state = health.state();
        assert_eq!((state.outage, state.conflicts, state.failures), (None, 1, 2));
    }

    #[test]
    fn waits_longer_with_every_failure_but_never_too_long() {
        let health = Health::default();
        let most = Duration::from_millis(400);
        assert_eq!(health.pause(most, 999), Duration::ZERO);
        let mut pauses = Vec::new();
        for failure in 0..6 {
            health.failed(at(failure), String::new());
            pauses.push([0, 500].map(|chance| health.pause(most, chance).as_millis()));
        }
        assert_eq!(pauses, [[25, 37], [50, 75], [100, 150], [200, 300], [200, 300], [200, 300]]);
    }
}
