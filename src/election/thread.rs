//! A thread for raft alone, which goes before all other work of the machine (edge).
//!
//! Raft has little to do, but in time: a renewal that is late by a fifth of a second costs the node its
//! VIPs. On a busy node an ordinary thread waits that long for its turn, above all in a pod, whose share
//! of the CPU is small. What raft starts on the thread has the same priority: the thread that writes its
//! log, for which each vote waits. The kernel ends a process that keeps a CPU busy with such a priority.

use std::io;
use std::thread;
use std::time::Duration;

use anyhow::Context;
use tokio::runtime::{Builder, Handle};

use crate::process::thread_clock::ThreadClock;

/// How often the thread looks at its own share of a CPU.
const LOOK: Duration = Duration::from_millis(300);
/// The lowest of the priorities that go before ordinary threads (sched(7)).
const PRIORITY: libc::c_int = 1;
/// Microseconds for which the thread may compute without waiting for anything. Raft needs a few
/// milliseconds with 10,000 VIPs.
const LONGEST: libc::rlim_t = 1_000_000;

/// Starts the thread. What is spawned with the handle runs on it, until the process ends.
///
/// # Errors
///
/// If there can be no more threads.
pub(crate) fn start() -> anyhow::Result<Handle> {
    let runtime = Builder::new_current_thread()
        .enable_all()
        .build()
        .context("cannot start the election's runtime")?;
    let handle = runtime.handle().clone();
    let run = move || {
        if let Err(error) = go_first() {
            // A process without CAP_SYS_NICE, or a kernel that shares out this right by groups.
            tracing::info!(%error, "raft has no priority here: VIPs may move while the node is busy");
        } else {
            runtime.block_on(give_way());
        }
        runtime.block_on(std::future::pending::<()>());
    };
    thread::Builder::new()
        .name("election".to_owned())
        .spawn(run)
        .context("cannot start the election's thread")?;
    Ok(handle)
}

/// On a machine that is too slow for its timing raft would leave no CPU to the rest, and the kernel would end the
/// process before the timing has widened. So the thread is an ordinary one while it takes more than a third of a CPU.
async fn give_way() -> Option<()> {
    let clock = ThreadClock::of_this_thread()?;
    let (mut last, mut was_busy) = (clock.read()?, false);
    loop {
        tokio::time::sleep(LOOK).await;
        let now = clock.read()?;
        let is_busy = now.saturating_sub(std::mem::replace(&mut last, now)) > LOOK / 3;
        if std::mem::replace(&mut was_busy, is_busy) != is_busy {
            let (policy, priority) =
                if is_busy { (libc::SCHED_OTHER, 0) } else { (libc::SCHED_RR, PRIORITY) };
            schedule(policy, priority).ok()?;
        }
    }
}

/// Gives the calling thread its priority.
#[expect(unsafe_code, reason = "edge: calls of the kernel")]
fn go_first() -> io::Result<()> {
    let limit = libc::rlimit { rlim_cur: LONGEST, rlim_max: LONGEST };
    // SAFETY: the kernel reads a value that outlives the call.
    if unsafe { libc::setrlimit(libc::RLIMIT_RTTIME, &raw const limit) } != 0 {
        return Err(io::Error::last_os_error());
    }
    schedule(libc::SCHED_RR, PRIORITY)
}

#[expect(unsafe_code, reason = "edge: a call of the kernel")]
fn schedule(policy: libc::c_int, priority: libc::c_int) -> io::Result<()> {
    // musl's own function for this does nothing but fail.
    // SAFETY: the value outlives the call. `struct sched_param` of the kernel is one number. Zero is the calling thread.
    match unsafe { libc::syscall(libc::SYS_sched_setscheduler, 0, policy, &raw const priority) } {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    }
}
