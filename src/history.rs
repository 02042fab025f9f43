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

use herald_leader_election::{View, clock};
use tokio::sync::watch;

use self::changes::Changes;
use self::file::HistoryFile;

/// Runs until the election ends. A history that cannot be written stops no speaker.
pub async fn keep(mut view: watch::Receiver<Arc<View>>, state_dir: PathBuf) {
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
