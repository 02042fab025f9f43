//! Which timing this node goes by, and how a leader changes it ((15) in [`crate::raft`]).
//!
//! A speaker may be started with another timing than the others. It must not go by that before all
//! members do. What was agreed on is in the replicated state; a leader that wants another timing
//! writes it there in two steps.

use std::mem;

use super::state::Core;
use crate::model::{BootTime, ClaimKey, Guard};
use crate::raft::agreed_timing::{AgreedTiming, RECORD};
use crate::raft::command::Command;
use crate::raft::convert;
use crate::raft::machine::Machine;
use crate::raft::version::Version;
use crate::timing::{Durations, Timing};

/// What was agreed on. Speakers of the first version write nothing down: they all go by the same flags.
fn agreed(machine: &Machine, wanted: Option<Timing>) -> AgreedTiming {
    machine.timing().unwrap_or(AgreedTiming::settled(wanted.unwrap_or(Timing::steady())))
}

/// What a node goes by that knows this state and these entries after it. An entry that is not decided
/// may be: then others go by it.
pub(super) fn in_force<'a>(
    wanted: Option<Timing>,
    machine: &Machine,
    undecided: impl Iterator<Item = &'a [u8]>,
) -> Durations {
    let agreed = agreed(machine, wanted).durations();
    let changes = undecided.filter_map(change_in);
    changes.fold(agreed, |durations, change| durations.and(change.durations()))
}

/// Whether a log entry changes the timing. Entries are many and may be large, so only those are read
/// that begin like this one.
pub(super) fn is_change(data: &[u8]) -> bool {
    data.starts_with(&Command::put_prefix(RECORD))
}

fn change_in(data: &[u8]) -> Option<AgreedTiming> {
    if !is_change(data) {
        return None;
    }
    match Command::decode(data) {
        Ok(Command::Put { value: Some(value), .. }) => AgreedTiming::decode(&value),
        _ => None,
    }
}

impl Core {
    /// The timing that was agreed on, and what this speaker wants it to be.
    pub fn timing(&self) -> (AgreedTiming, Timing) {
        let agreed = agreed(&self.machine, self.wanted_timing);
        (agreed, self.wanted_timing.unwrap_or(agreed.after))
    }

    /// See [`super::fitting::Fitting::lapsed`].
    pub(super) fn lapsed(&mut self, now: BootTime) {
        let (agreed, _) = self.timing();
        if agreed.is_settled() {
            self.fitting.lapsed(agreed.after, now);
        }
    }

    /// Goes by what the log says now.
    pub(super) fn follow_timing(&mut self) {
        if !mem::take(&mut self.timing_due) {
            return;
        }
        let undecided = self.undecided();
        let data = || undecided.iter().map(convert::data_of);
        self.timing_due = data().any(is_change);
        self.timing = in_force(self.wanted_timing, &self.machine, data());
    }

    /// Does the next step towards the timing that this leader was started with, or else that fits. Once per heartbeat.
    pub(super) fn agree_on_timing(&mut self) {
        if self.raft.raft.raft_log.last_index() != self.machine.applied {
            return;
        }
        let (agreed, _) = self.timing();
        if !agreed.is_settled() {
            self.fitting.changes(self.now);
        }
        let elected = self.leadership.as_ref().map_or(self.now, |it| it.elected);
        let wanted = self
            .wanted_timing
            .unwrap_or_else(|| self.fitting.next(agreed.after, elected, self.now));
        let next = match self.machine.timing() {
            None => agreed,
            Some(agreed) if !agreed.is_settled() => {
                if !self.timing_is_known() {
                    return;
                }
                AgreedTiming::settled(agreed.after)
            }
            Some(agreed) if agreed.after == wanted => return,
            Some(_) if self.machine.version < Version::Three => {
                if self.can_upgrade(Version::Three) {
                    self.propose(&Command::Upgrade { version: Version::Three });
                }
                return;
            }
            Some(agreed) => AgreedTiming { before: agreed.after, after: wanted },
        };
        if let Some(leadership) = &mut self.leadership {
            leadership.timing_change = None;
        }
        self.write_timing(next);
    }

    /// A record needs a holder to write it; whoever it is has no say in this one.
    fn write_timing(&mut self, timing: AgreedTiming) {
        let mut claims = self.machine.claims.values().filter(|claim| !self.machine.is_free(claim));
        let Some((claim, (node, epoch))) =
            claims.find_map(|claim| Some((claim, claim.holder.clone()?)))
        else {
            return self.claim_for(timing);
        };
        let guard = Guard { key: claim.key, term: claim.term };
        let (name, value) = (RECORD.to_owned(), Some(timing.encode()));
        self.propose(&Command::Put { name, value, guard, node, epoch });
    }

    /// Under a timing that is far too narrow nobody ever gets a claim. This leader takes the allocator's then, once
    /// nothing is left of a cluster before this one.
    fn claim_for(&mut self, timing: AgreedTiming) {
        if Timing::WIDENED.contains(&timing.after)
            && self.now >= self.votes_from + self.timing.patience()
        {
            let (key, node, epoch) = (ClaimKey::Allocator, self.me.clone(), self.session.epoch);
            if self.machine.takes(&node) && !self.session.leaves() {
                self.propose(&Command::Claim {
                    key,
                    node,
                    epoch,
                    term: self.machine.next_term(&key),
                });
            }
        }
    }

    /// Whether no node goes by the old timing alone any more, and nothing that one relied on by it is
    /// left.
    fn timing_is_known(&mut self) -> bool {
        let (now, me, applied) = (self.now, self.raft.raft.id, self.machine.applied);
        let Some(leadership) = &mut self.leadership else { return false };
        let (position, since) = leadership.timing_change.get_or_insert((applied, None));
        let progress = self.raft.raft.prs();
        let has_it = |id: &u64| {
            *id == me || progress.get(*id).is_some_and(|progress| progress.matched >= *position)
        };
        if !self.machine.members.keys().all(has_it) {
            *since = None;
            return false;
        }
        let since: BootTime = *since.get_or_insert(now);
        now >= since + self.timing.patience()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::ClaimKey;

    #[test]
    fn a_log_entry_that_changes_the_timing_is_recognised() {
        let agreed = AgreedTiming { before: Timing::fast(), after: Timing::calm() };
        let put = |name: &str, value: Vec<u8>| {
            let guard = Guard { key: ClaimKey::Allocator, term: 1 };
            let (name, value) = (name.to_owned(), Some(value));
            Command::Put { name, value, guard, node: "a".into(), epoch: 1 }.encode()
        };
        assert_eq!(change_in(&put(RECORD, agreed.encode())), Some(agreed));
        assert_eq!(change_in(&put("timings", agreed.encode())), None);
        assert_eq!(change_in(&put(RECORD, vec![0; 32])), None, "no such timing");
        assert_eq!(change_in(&Command::Lead { node: "timing".into() }.encode()), None);
    }
}
