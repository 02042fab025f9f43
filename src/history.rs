//! Keeps the history of who held which VIP (edge): follows the election's view, and writes a line for
//! each change of a holder. While nothing moves, nothing is written.
//!
//! Each speaker writes what it sees, so any node can be asked. `changes` finds the changes; `file` is
//! where they are kept.

mod changes;
pub(crate) mod file;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::SystemTime;

use herald_leader_election::{Handle, Timing, View, clock};
use tokio::sync::watch;

use self::changes::Changes;
use self::file::HistoryFile;
use crate::status::TimingRecord;

/// Runs until the election ends. A history that cannot be written stops no speaker.
pub async fn keep(election: Handle, state_dir: PathBuf) {
    tokio::join!(holders(election.view(), state_dir.clone()), timings(election, state_dir));
}

async fn timings(election: Handle, state_dir: PathBuf) {
    let (mut view, mut last) = (election.view(), None);
    // Before it has a session, a node knows an old timing, or none.
    while view.wait_for(|view| view.is_settled()).await.is_ok() {
        let Some((agreed, _)) = election.timing() else { return };
        let (before, after) = (last.replace(agreed.after).unwrap_or(agreed.before), agreed.after);
        if before != after {
            let record = TimingRecord {
                time: humantime::format_rfc3339_millis(now()).to_string(),
                ttl_before_ms: before.ttl.as_millis(),
                ttl_ms: after.ttl.as_millis(),
                is_fitted: Timing::WIDENED.contains(&after),
            };
            tracing::info!(before = ?before.ttl, ttl = ?after.ttl, "the timing changes");
            let state_dir = state_dir.clone();
            let add = move || file::add_timing(&state_dir, record);
            if let Ok(Err(error)) = tokio::task::spawn_blocking(add).await {
                tracing::warn!(%error, "cannot write the history of the timing");
            }
        }
        if view.changed().await.is_err() {
            return;
        }
    }
}

async fn holders(mut view: watch::Receiver<Arc<View>>, state_dir: PathBuf) {
    let opened = tokio::task::spawn_blocking(move || HistoryFile::open(&state_dir, now())).await;
    let (mut file, last) = match opened {
        Ok(Ok(opened)) => opened,
        Ok(Err(error)) => {
            tracing::warn!(%error, "cannot keep the history of holders");
            return std::future::pending().await;
        }
        Err(_) => return,
    };
    let mut changes = Changes::after(last);
    loop {
        let seen = Arc::clone(&view.borrow_and_update());
        let found = changes.between(&seen, clock::boot_now(), now());
        if !found.is_empty() {
            // Disks of small machines can take a second for a line.
            let written = tokio::task::spawn_blocking(move || {
                let written = file.append(&found);
                (file, written)
            });
            let Ok((returned, written)) = written.await else { return };
            file = returned;
            if let Err(error) = written {
                tracing::warn!(%error, "cannot write the history of holders");
            }
        }
        if view.changed().await.is_err() {
            // The election has ended, which its own task explains.
            return std::future::pending().await;
        }
    }
}

#[expect(clippy::disallowed_methods, reason = "edge: people read these times")]
fn now() -> SystemTime {
    SystemTime::now()
}
