//! Tells raft when the speaker's work stands still (edge). Raft has a thread of its own, and would go on taking VIPs that
//! nobody announces.
//!
//! A thread that is only slow must never count: it is judged by the time that it gets on a CPU. One that computes for
//! ever is left to the liveness probe.

use std::time::Duration;

use herald_leader_election::Handle;
use tokio::time::sleep;

/// The watched thread must wake up at least this often.
pub(crate) const INTERVAL: Duration = Duration::from_secs(1);
/// It stands still if it has not run for so many intervals. A driver may take two seconds to attach XDP.
const INTERVALS: u32 = 3;

/// Watches the calling thread. The result must run on another one.
pub(crate) fn watch_this_thread(election: Handle) -> impl Future<Output = ()> {
    let clock = ThreadClock::of_this_thread();
    async move {
        let (mut last, mut unchanged) = (None, 0_u32);
        loop {
            sleep(INTERVAL).await;
            let now = clock.as_ref().and_then(ThreadClock::read);
            if now.is_some() && now == last {
                unchanged = unchanged.saturating_add(1);
                if unchanged == INTERVALS {
                    // Nothing is logged: a log that nobody reads may be what holds the work up.
                    election.stands_still();
                }
            } else if std::mem::take(&mut unchanged) >= INTERVALS {
                election.works();
                tracing::warn!("this speaker's work stood still for some seconds");
            }
            last = now;
        }
    }
}

/// The CPU time of a thread.
struct ThreadClock(libc::clockid_t);

#[expect(unsafe_code, reason = "edge: calls of the kernel")]
impl ThreadClock {
    fn of_this_thread() -> Option<Self> {
        let mut clock = 0;
        // SAFETY: the thread is the calling one, and the number outlives the call.
        let result = unsafe { libc::pthread_getcpuclockid(libc::pthread_self(), &raw mut clock) };
        (result == 0).then_some(Self(clock))
    }

    fn read(&self) -> Option<(i64, i64)> {
        let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
        // SAFETY: the value outlives the call.
        let result = unsafe { libc::clock_gettime(self.0, &raw mut time) };
        (result == 0).then_some((time.tv_sec, time.tv_nsec))
    }
}
