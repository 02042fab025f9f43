//! When the driver acts next (pure): the speaker's timers as data.
//!
//! A change starts a round at once. In a burst of changes rounds would take all of a processor, so the
//! next one waits and takes in all changes until then ([`Pace`]). Some work also starts a round when
//! nothing changes; [`Waiting`] lists it.

use std::time::Duration;

use herald_leader_election::BootTime;
use herald_leader_election::pace::Pace;

/// Work that had no effect yet is tried again this long after the last round.
const RETRY: Duration = Duration::from_millis(500);
/// A leaving speaker looks this often whether other nodes have taken its VIPs.
const LEAVE_CHECK: Duration = Duration::from_millis(50);
/// A leaving speaker waits at most this long for that. Then it ends all the same; the kernel goes on
/// forwarding.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(5);
/// How often Herald tries to attach to an interface that has another XDP program.
const ATTACH_RETRY: Duration = Duration::from_secs(10);
/// In a burst of changes there is a report to the API server at least this often. A report costs more
/// than the work that clients wait for: ten thousand writes are built, and compared with those that
/// wait already.
const LONGEST_REPORT_WAIT: Duration = Duration::from_secs(3);
/// Rounds that took less than this together leave little free memory behind.
const LEAST_WORK: Duration = Duration::from_millis(500);
/// After this time without a round a burst is over.
const QUIET: Duration = Duration::from_secs(3);

/// Work that is not finished. Each part of it starts a round after some time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Waiting {
    /// Clients wait for the next round.
    pub is_urgent: bool,
    /// The data plane or the election's records do not show the last decision yet.
    pub is_unconfirmed: bool,
    /// The speaker gives its claims away before it ends.
    pub is_leaving: bool,
    /// The last decision was not reported to the API server.
    pub is_unreported: bool,
    /// An interface has another XDP program.
    pub is_interface_occupied: bool,
    /// When an interface whose VIPs other nodes do not reach gets another mode.
    pub step_down_at: Option<BootTime>,
    /// When the data plane can remove drained slots, which it does when it gets its picture again.
    pub clean_up_at: Option<BootTime>,
    /// When the node goes on with its turn to attach native XDP.
    pub turn_at: Option<BootTime>,
    /// When addresses of one Service that came to one node are separated.
    pub separation_at: Option<BootTime>,
}

/// What the driver waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Next {
    /// Whether a change starts a round at once. If not, changes are collected until `timer` ends.
    pub takes_changes: bool,
    /// How long until the driver goes on although nothing has changed.
    pub timer: Option<Duration>,
    /// How long until the free memory is returned to the kernel.
    pub memory: Option<Duration>,
}

/// When everything was done last, and how long it took.
#[derive(Clone, Copy, Debug)]
pub(super) struct Schedule {
    rounds: Pace,
    reports: Pace,
    round_ended: BootTime,
    attach_tried: BootTime,
    /// How long all rounds took since free memory was last returned to the kernel.
    work: Duration,
}

impl Schedule {
    /// The schedule of a driver that starts now.
    pub(super) fn new(now: BootTime) -> Self {
        Self {
            rounds: Pace::default(),
            reports: Pace::waiting_at_most(LONGEST_REPORT_WAIT),
            round_ended: now,
            attach_tried: now,
            work: Duration::ZERO,
        }
    }

    /// What to wait for now.
    pub(super) fn next(&self, waiting: &Waiting, now: BootTime) -> Next {
        let pause = match waiting.is_urgent {
            true => self.rounds.wait_urgent(now),
            false => self.rounds.wait(now),
        };
        let takes_changes = pause.is_zero();
        let round = self.round_due(waiting, now).map(|at| at.since(now));
        let memory = (self.work >= LEAST_WORK).then(|| (self.round_ended + QUIET).since(now));
        Next { takes_changes, timer: if takes_changes { round } else { Some(pause) }, memory }
    }

    /// When a round is due although nothing has changed. Times count from the end of the last round:
    /// flow samples wake the driver many times a second without a round, and must not postpone it.
    fn round_due(&self, waiting: &Waiting, now: BootTime) -> Option<BootTime> {
        let retry = self.round_ended + RETRY;
        let due = [
            waiting.is_unconfirmed.then_some(retry),
            waiting.is_leaving.then_some(self.round_ended + LEAVE_CHECK),
            waiting.is_unreported.then(|| now + self.reports.wait(now)),
            waiting.is_interface_occupied.then_some(self.attach_tried + ATTACH_RETRY),
            waiting.step_down_at,
            // It does no harm if drained slots stay for a little longer.
            waiting.clean_up_at.map(|at| at.max(retry)),
            waiting.turn_at.map(|at| at.max(retry)),
            waiting.separation_at.map(|at| at.max(retry)),
        ];
        due.into_iter().flatten().min()
    }

    /// Whether the next decision is to be reported to the API server.
    pub(super) fn is_report_due(&self, now: BootTime) -> bool {
        self.reports.wait(now).is_zero()
    }

    /// Whether to try again to attach to interfaces that have another XDP program.
    pub(super) fn is_attach_due(&self, now: BootTime) -> bool {
        now >= self.attach_tried + ATTACH_RETRY
    }

    /// Says that this was tried.
    pub(super) fn attach_tried(&mut self, now: BootTime) {
        self.attach_tried = now;
    }

    /// Takes in a round that has ended now and took this long, with or without a report.
    pub(super) fn round_ended(&mut self, took: Duration, has_reported: bool, now: BootTime) {
        self.rounds.spend(took, now);
        if has_reported {
            self.reports.spend(took, now);
        }
        self.work += took;
        self.round_ended = now;
    }

    /// Says that the free memory was returned to the kernel.
    pub(super) fn memory_returned(&mut self) {
        self.work = Duration::ZERO;
    }
}

/// Whether a record that was sent at this time, and does not show yet, is to be sent again.
pub(super) fn is_resend_due(sent: BootTime, now: BootTime) -> bool {
    now.since(sent) >= RETRY
}

/// Whether a speaker that began to leave at this time no longer waits for the other nodes.
pub(super) fn is_leave_over(since: BootTime, now: BootTime) -> bool {
    now.since(since) > LEAVE_TIMEOUT
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn ms(milliseconds: u64) -> Duration {
        Duration::from_millis(milliseconds)
    }

    fn at(milliseconds: u64) -> BootTime {
        BootTime(ms(milliseconds))
    }

    /// A round ended at 10 s; it took 1 ms and reported its decision.
    fn schedule() -> Schedule {
        let mut schedule = Schedule::new(at(4000));
        schedule.round_ended(ms(1), true, at(10_000));
        schedule
    }

    #[test]
    fn every_kind_of_waiting_work_has_its_time() {
        let none = Waiting::default();
        for (waiting, due) in [
            (none, None),
            (Waiting { is_urgent: true, ..none }, None),
            (Waiting { is_unconfirmed: true, ..none }, Some(10_500)),
            (Waiting { is_leaving: true, ..none }, Some(10_050)),
            (Waiting { is_leaving: true, is_unconfirmed: true, ..none }, Some(10_050)),
            (Waiting { is_unreported: true, ..none }, Some(10_020)),
            (Waiting { is_interface_occupied: true, ..none }, Some(14_000)),
            (Waiting { clean_up_at: Some(at(10_100)), ..none }, Some(10_500)),
            (Waiting { clean_up_at: Some(at(12_000)), ..none }, Some(12_000)),
            (Waiting { turn_at: Some(at(10_100)), ..none }, Some(10_500)),
            (Waiting { separation_at: Some(at(12_000)), ..none }, Some(12_000)),
        ] {
            // Whatever woke the driver in between.
            let timers = [10_001, 10_020].map(|now| schedule().next(&waiting, at(now)).timer);
            let wanted = [10_001, 10_020].map(|now| due.map(|due: u64| ms(due - now)));
            match waiting.is_unreported {
                true => assert_eq!(timers, [Some(ms(0)); 2], "there was no burst"),
                false => assert_eq!(timers, wanted, "{waiting:?}"),
            }
        }
    }

    #[test]
    fn changes_are_collected_in_a_burst_and_clients_wait_for_less() {
        let mut schedule = schedule();
        for _ in 0..20 {
            schedule.round_ended(ms(10), false, at(10_000));
        }
        let waiting = Waiting { is_unconfirmed: true, ..Waiting::default() };
        let next = |waiting| schedule.next(&waiting, at(10_000));
        assert_eq!((next(waiting).takes_changes, next(waiting).timer), (false, Some(ms(1000))));
        let urgent = Waiting { is_urgent: true, ..waiting };
        assert_eq!((next(urgent).takes_changes, next(urgent).timer), (false, Some(ms(10))));
    }

    #[test]
    fn a_report_in_a_burst_waits_at_most_three_seconds() {
        let mut schedule = schedule();
        schedule.round_ended(ms(900), true, at(11_000));
        assert!(!schedule.is_report_due(at(13_999)));
        assert!(schedule.is_report_due(at(14_000)));
    }

    #[test]
    fn memory_is_returned_once_a_while_after_a_burst() {
        let mut schedule = schedule();
        let memory = |schedule: &Schedule, now| schedule.next(&Waiting::default(), at(now)).memory;
        assert_eq!(memory(&schedule, 60_000), None, "there is too little");
        schedule.round_ended(ms(500), false, at(61_000));
        assert_eq!(memory(&schedule, 61_000), Some(ms(3000)));
        schedule.round_ended(ms(1), false, at(62_000));
        assert_eq!(memory(&schedule, 63_000), Some(ms(2000)), "the burst goes on");
        assert_eq!(memory(&schedule, 70_000), Some(ms(0)));
        schedule.memory_returned();
        assert_eq!(memory(&schedule, 70_000), None);
    }

    #[test]
    fn an_occupied_interface_is_tried_every_ten_seconds() {
        let mut schedule = schedule();
        assert_eq!([13_999, 14_000].map(|now| schedule.is_attach_due(at(now))), [false, true]);
        schedule.attach_tried(at(14_000));
        assert!(!schedule.is_attach_due(at(23_999)));
    }

    fn any_waiting() -> impl Strategy<Value = Waiting> {
        let flags = prop::array::uniform5(any::<bool>());
        let time = || prop::option::of(0..100_000_u64);
        let times = (time(), time(), time(), time());
        (flags, times).prop_map(|(flags, (step_down_at, clean_up_at, turn_at, separation_at))| {
            Waiting {
                is_urgent: flags[0],
                is_unconfirmed: flags[1],
                is_leaving: flags[2],
                is_unreported: flags[3],
                is_interface_occupied: flags[4],
                step_down_at: step_down_at.map(at),
                clean_up_at: clean_up_at.map(at),
                turn_at: turn_at.map(at),
                separation_at: separation_at.map(at),
            }
        })
    }

    proptest! {
        /// Whoever waits for as long as the timer says may go on: at first with the changes that were
        /// collected, then with the work that is due. And nobody waits for longer than a second for a
        /// change, or for ever while work is waiting.
        #[test]
        fn a_timer_that_ends_lets_the_driver_go_on(
            rounds in prop::collection::vec((0..2000_u64, 0..5000_u64, any::<bool>()), 0..20),
            waiting in any_waiting(),
        ) {
            let mut now = at(1000);
            let mut schedule = Schedule::new(now);
            for (took, pause, has_reported) in rounds {
                now = now + ms(took);
                schedule.round_ended(ms(took), has_reported, now);
                now = now + ms(pause);
            }
            let first = schedule.next(&waiting, now);
            if !first.takes_changes {
                prop_assert!(first.timer.unwrap() <= ms(1000));
                now = now + first.timer.unwrap();
            }
            let second = schedule.next(&waiting, now);
            prop_assert!(second.takes_changes);
            let works = Waiting { is_urgent: false, ..waiting } != Waiting::default();
            prop_assert_eq!(second.timer.is_some(), works);
            if let Some(timer) = second.timer {
                let third = schedule.next(&waiting, now + timer);
                prop_assert_eq!((third.takes_changes, third.timer), (true, Some(Duration::ZERO)));
            }
        }
    }
}
