//! Which timing fits a cluster for which nobody has chosen one (pure).
//!
//! A leader that has revoked a holder's session, and hears from the very same process a moment later, has moved VIPs without
//! need. It asks for a wider timing then, and for the next narrower one after a week without any revocation. Safety
//! does not depend on this: the change takes the two steps of any other (`timing`).

use std::collections::BTreeMap;
use std::time::Duration;

use crate::model::{BootTime, NodeName};
use crate::timing::Timing;

/// A node that stays away for longer after its session was revoked was really gone.
const MOMENT: Duration = Duration::from_secs(1);
/// So many lapses within this time, while no speaker connects anew, are no failovers.
const LAPSES: (usize, Duration) = (3, Duration::from_secs(60));
const QUIET: Duration = Duration::from_secs(7 * 24 * 3600);

/// What this process has seen.
#[derive(Default)]
pub(super) struct Fitting {
    revoked: BTreeMap<NodeName, BootTime>,
    /// When this node lately missed its leader or its own deadline.
    lapses: Vec<BootTime>,
    /// The timing under which a living node lost its session.
    too_narrow: Option<Timing>,
    /// When a session was last revoked, or the timing changed.
    disturbed: Option<BootTime>,
}

impl Fitting {
    pub(super) fn revoked(&mut self, node: NodeName, now: BootTime) {
        self.revoked.retain(|_, at| now.since(*at) <= MOMENT);
        self.revoked.insert(node, now);
        self.disturbed = Some(now);
    }

    /// The node has made a new connection, as a new process does.
    pub(super) fn greeted(&mut self, node: &NodeName) {
        self.revoked.remove(node);
        self.lapses.clear();
    }

    /// This node has missed its leader or its own deadline. That may move nothing, and still silences VIPs: with one
    /// node or two, or where no leader lasts.
    pub(super) fn lapsed(&mut self, in_force: Timing, now: BootTime) {
        self.lapses.retain(|at| now.since(*at) < LAPSES.1);
        if self.lapses.last().is_none_or(|at| now.since(*at) > in_force.ttl * 4) {
            self.lapses.push(now);
        }
        if self.lapses.len() >= LAPSES.0 {
            self.too_narrow = Some(in_force);
        }
        self.disturbed = Some(now);
    }

    pub(super) fn renewed(&mut self, node: &NodeName, in_force: Timing, now: BootTime) {
        if self.revoked.remove(node).is_some_and(|at| now.since(at) <= MOMENT) {
            self.too_narrow = Some(in_force);
        }
    }

    /// The timing is being changed: what happened before says nothing about the next one.
    pub(super) fn changes(&mut self, now: BootTime) {
        *self = Self { disturbed: Some(now), ..Self::default() };
    }

    /// What should follow the timing in force, as a leader sees it that was elected then.
    pub(super) fn next(&self, in_force: Timing, elected: BootTime, now: BootTime) -> Timing {
        let mut steps = Timing::WIDENED.into_iter();
        if self.too_narrow == Some(in_force) {
            return steps.find(|it| it.ttl > in_force.ttl).unwrap_or(in_force);
        }
        let quiet = now.since(self.disturbed.map_or(elected, |at| at.max(elected)));
        match quiet >= QUIET && Timing::WIDENED.contains(&in_force) {
            true => steps.rfind(|it| it.ttl < in_force.ttl).unwrap_or(Timing::normal()),
            false => in_force,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quiet_week_takes_one_step_back_and_leaves_what_people_chose() {
        let ([wide, widest], begin) = (Timing::WIDENED, BootTime(Duration::ZERO));
        let mut fitting = Fitting::default();
        let after = [widest, wide, Timing::calm()].map(|it| fitting.next(it, begin, begin + QUIET));
        assert_eq!(after, [wide, Timing::normal(), Timing::calm()]);
        fitting.revoked(NodeName::from("a"), begin + MOMENT);
        assert_eq!(fitting.next(wide, begin, begin + QUIET), wide);
    }
}
