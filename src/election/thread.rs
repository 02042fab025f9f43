//! A thread for raft alone, which goes before all other work of the machine (edge).
//!
//! Raft has little to do, but in time: a renewal that is late by a fifth of a second costs the node its
//! VIPs. On a busy node an ordinary thread waits that long for its turn, above all in a pod, whose share
//! of the CPU is small. What raft starts on the thread has the same priority: the thread that writes its
//! log, for which each vote waits. The kernel ends a process that keeps a CPU busy with such a priority.

use std::io;
use std::thread;

use anyhow::Context;
use tokio::runtime::{Builder, Handle};

/// The lowest of the priorities that go before ordinary threads (sched(7)).
static PRIORITY: libc::c_int = 1;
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
        }
        runtime.block_on(std::future::pending::<()>());
    };
    thread::Builder::new()
        .name("election".to_owned())
        .spawn(run)
        .context("cannot start the election's thread")?;
    Ok(handle)
}

/// Gives the calling thread its priority.
#[expect(unsafe_code, reason = "edge: calls of the kernel")]
fn go_first() -> io::Result<()> {
    let limit = libc::rlimit { rlim_cur: LONGEST, rlim_max: LONGEST };
    // SAFETY: the kernel reads a value that outlives the call.
    if unsafe { libc::setrlimit(libc::RLIMIT_RTTIME, &raw const limit) } != 0 {
        return Err(io::Error::last_os_error());
    }
    // musl's own function for this does nothing but fail.
    // SAFETY: as above: `struct sched_param` of the kernel is one number. Zero is the calling thread.
    match unsafe {
        libc::syscall(libc::SYS_sched_setscheduler, 0, libc::SCHED_RR, &raw const PRIORITY)
    } {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    }
}
