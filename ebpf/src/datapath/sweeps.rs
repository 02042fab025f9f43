//! When the connections that are over are forgotten (pure).
//!
//! Those that were over when a slot changed must be forgotten before it settles. One that ended a moment ago must not be:
//! its last ACK would look like a living connection, and claim the next one of its port. So while slots are dirty there
//! are sweeps, and each forgets what the one before it has seen.

use std::time::Duration;

/// In a drain time.
const SWEEPS: u32 = 4;

#[derive(Debug, Default)]
pub(super) struct Sweeps {
    /// The one before the last, and the last.
    done: [Option<Duration>; 2],
    pub due: Option<Duration>,
}

/// What a sweep forgets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Forget {
    SeenBefore,
    /// The process stood still, and a slot settles now.
    All,
}

impl Sweeps {
    /// The sweep that is to be done now, before a slot `settles`.
    pub fn take(&mut self, settles: bool, drain: Duration, now: Duration) -> Option<Forget> {
        let is_behind = settles && self.done[0].is_none_or(|at| at + drain < now);
        if !is_behind && self.due.is_none_or(|at| now < at) {
            return None;
        }
        let (before, forget) =
            if is_behind { (Some(now), Forget::All) } else { (self.done[1], Forget::SeenBefore) };
        (self.done, self.due) = ([before, Some(now)], None);
        Some(forget)
    }

    /// A slot will settle.
    pub fn plan(&mut self, drain: Duration, now: Duration) {
        self.due.get_or_insert(now + drain / SWEEPS);
    }
}
