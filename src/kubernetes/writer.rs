//! Writes to an API server what `report` wants, a bounded number of writes at once (edge).
//!
//! It is given the whole list of wanted writes each time. It skips those that it has just sent and
//! waits until the watch shows their effect; what is still wanted later is sent again (`queue`). A
//! write that is refused because its object has another version is dropped: the decision was made
//! for the older version.
//!
//! The allocator's writes are not sent after the deadline of this node's session: an allocator that
//! was frozen must not go on writing. One request may already be on its way at that moment. Its
//! resourceVersion prevents that it undoes what the next allocator wrote to the same Service, and
//! `allocator` repairs an address that was given to two Services.

mod api;
mod own;
mod perform;
mod retry_queue;
#[cfg(test)]
mod tests;
mod wanted;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use herald_leader_election::{BootTime, clock};
use kube::Client;
use tokio::sync::watch;
use tokio::task::{JoinHandle, JoinSet};

pub use self::api::now_text;
pub use self::perform::{left_behind, perform};
use self::retry_queue::{AGAIN, Key, Lane, Outcome, Queue};
pub use self::wanted::Wanted;
use crate::source::kubernetes::outage::Outages;

/// Writes of addresses at the same time. More would only wait inside the API server.
const ADDRESSES_AT_ONCE: usize = 32;
/// Writes of reports at the same time. A busy API server gives each request the same share of its
/// time, so one report at a time takes little from the addresses; an idle API server takes hundreds
/// a second even so.
const REPORTS_AT_ONCE: usize = 1;
/// While Services wait for addresses, a node sends its reports at least this far apart. Each takes
/// up to two requests, and every node has some to send.
const REPORT_INTERVAL: Duration = Duration::from_millis(250);
/// For this long after a Service waited for an address, more are expected to.
const BUSY: Duration = Duration::from_secs(1);
/// How many writes have ended, for metrics. Clones share the counts.
#[derive(Clone, Debug, Default)]
pub struct WriteCounts(Arc<[AtomicU64; 2]>);

impl WriteCounts {
    /// All writes that have ended, with or without effect.
    pub fn updates(&self) -> u64 {
        self.0[0].load(Ordering::Relaxed)
    }

    /// Writes that failed. A write that was refused because its object had another version does not
    /// count: nothing is wrong then.
    pub fn errors(&self) -> u64 {
        self.0[1].load(Ordering::Relaxed)
    }

    fn count(&self, outcome: Outcome) {
        self.0[0].fetch_add(1, Ordering::Relaxed);
        if outcome == Outcome::Failed {
            self.0[1].fetch_add(1, Ordering::Relaxed);
        }
    }
}

/// Starts the task that writes; it ends when the sender of `wanted` is dropped. `deadline` is when
/// this node's session ends, as the election tells it.
pub fn start(
    client: Client,
    wanted: watch::Receiver<Arc<Wanted>>,
    deadline: watch::Receiver<Option<BootTime>>,
    counts: WriteCounts,
) -> JoinHandle<()> {
    let writer = Writer {
        client,
        wanted,
        deadline,
        queue: Queue::default(),
        counts,
        outages: Outages::default(),
        addresses: Tasks::new(),
        reports: Tasks::new(),
        busy_until: BootTime::SILENT,
        next_report: BootTime::SILENT,
    };
    tokio::spawn(writer.run())
}

struct Writer {
    client: Client,
    wanted: watch::Receiver<Arc<Wanted>>,
    deadline: watch::Receiver<Option<BootTime>>,
    queue: Queue,
    counts: WriteCounts,
    outages: Outages,
    addresses: Tasks,
    reports: Tasks,
    /// Until then reports are sent less often, because addresses are more urgent.
    busy_until: BootTime,
    /// When the next report may be sent.
    next_report: BootTime,
}

type Tasks = JoinSet<(Key, Result<(), kube::Error>)>;

impl Writer {
    async fn run(mut self) {
        self.take_wanted();
        loop {
            self.send();
            let is_idle = self.addresses.is_empty() && self.reports.is_empty();
            let has_unconfirmed = is_idle && self.queue.has_unconfirmed();
            let wait = self.next_report.since(clock::boot_now());
            tokio::select! {
                changed = self.wanted.changed() => match changed {
                    Ok(()) => self.take_wanted(),
                    Err(_) => return,
                },
                Some(ended) = self.addresses.join_next() => self.ended(ended),
                Some(ended) = self.reports.join_next() => self.ended(ended),
                () = tokio::time::sleep(wait), if !wait.is_zero() && self.reports.is_empty() => {}
                () = tokio::time::sleep(AGAIN), if has_unconfirmed => {
                    self.queue.again(clock::boot_now());
                }
            }
        }
    }

    fn take_wanted(&mut self) {
        let wanted = Arc::clone(&self.wanted.borrow_and_update());
        if wanted.is_busy {
            self.busy_until = BootTime(clock::boot_now().0 + BUSY);
        }
        self.queue.want(&wanted);
        self.queue.again(clock::boot_now());
    }

    fn send(&mut self) {
        while self.addresses.len() < ADDRESSES_AT_ONCE && self.launch(Lane::Addresses) {}
        while self.reports.len() < REPORTS_AT_ONCE
            && self.may_report()
            && self.launch(Lane::Reports)
        {
            let now = clock::boot_now();
            if now < self.busy_until {
                self.next_report = BootTime(now.0 + REPORT_INTERVAL);
            }
        }
    }

    fn may_report(&self) -> bool {
        clock::boot_now() >= self.next_report
    }

    /// Sends the next write of a lane. False if there was none.
    fn launch(&mut self, lane: Lane) -> bool {
        // Read again for each write: the process may have been frozen since the last one.
        let now = clock::boot_now();
        let deadline = *self.deadline.borrow();
        let may_allocate = deadline.is_some_and(|it| it.since(now) > Duration::ZERO);
        let Some((key, write)) = self.queue.next(lane, now, may_allocate) else { return false };
        let client = self.client.clone();
        let tasks = match lane {
            Lane::Addresses => &mut self.addresses,
            Lane::Reports => &mut self.reports,
        };
        tasks.spawn(async move { (key, perform(client, write).await) });
        true
    }

    fn ended(&mut self, ended: Result<(Key, Result<(), kube::Error>), tokio::task::JoinError>) {
        let (key, result) = match ended {
            Ok(ended) => ended,
            Err(error) => return tracing::error!(%error, "a write crashed"),
        };
        let (now, kind) = (clock::boot_now(), key.kind());
        let outcome = match result {
            Ok(()) => {
                tracing::debug!(?key, "written");
                Outcome::Written
            }
            Err(kube::Error::Api(status)) if matches!(status.code, 404 | 409) => {
                tracing::debug!(?key, code = status.code, "its object has changed");
                Outcome::Outdated
            }
            Err(error) => {
                let should_warn = self.outages.failed(kind, (&error).into(), now);
                let error = format!("{:#}", anyhow::Error::new(error));
                if should_warn {
                    tracing::warn!(?key, error, "cannot write to the API server");
                } else {
                    tracing::debug!(?key, error, "cannot write to the API server");
                }
                Outcome::Failed
            }
        };
        if outcome != Outcome::Failed && self.outages.answered(kind) {
            tracing::info!(kind, "writes of this kind succeed again");
        }
        self.counts.count(outcome);
        self.queue.ended(key, outcome, now);
    }
}
