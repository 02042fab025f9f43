//! Tells raft when the speaker's work stands still (edge). Raft has a thread of its own, and would go on taking VIPs that
//! nobody announces.
//!
//! A thread that is only slow must never count: it is judged by the time that it gets on a CPU. One that computes for
//! ever is left to the liveness probe.

use std::time::Duration;

use herald_leader_election::Handle;
use tokio::time::sleep;

use crate::process::thread_clock::ThreadClock;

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
