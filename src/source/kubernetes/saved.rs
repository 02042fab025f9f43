//! The last state that was read from the API server, on disk (edge). With raft, a speaker that starts
//! while the API server does not answer goes on with it.
//!
//! It is a copy and never the truth: a file that cannot be used is ignored, and the first complete
//! state from the API server replaces it. It holds what Herald knows of Services, endpoints, nodes,
//! namespaces, pools and advertisements; Herald reads no Secrets into its state.
//!
//! The file has three lines: its form and cluster, the state, and when it was written, with a checksum
//! of the lines before.

use std::fs::File;
use std::io::{self, ErrorKind, Read, Write};
use std::path::PathBuf;
use std::sync::{Arc, Weak};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

use crate::observed::Observed;
use crate::private_file;
use crate::reason::{Reason, reasons};
use crate::source::assemble::Snapshot;

/// Changes when an older Herald would read the state wrongly, or a newer one an older state.
const FORM: u32 = 1;
/// A cluster with 10,000 Services needs 15 MB.
const MOST_BYTES: u64 = 64 << 20;
/// The last line is shorter.
const LAST_LINE: u64 = 1024;
/// A change is often followed by others.
const QUIET: Duration = Duration::from_secs(1);
/// In the long run there is one write in this time: many nodes run on SD cards.
const INTERVAL: Duration = Duration::from_secs(60);
/// After a calm time so many changes are written at once. A new Service needs several before it can be served.
const BURST: u32 = 10;

reasons! {
    /// Why the state that an earlier speaker saved cannot be used.
    pub enum Unusable {
        /// No speaker has saved the state on this node yet.
        Missing = "missing",
        /// The file cannot be read.
        Unreadable = "unreadable" => "Look at the disk and at the permissions of --state-dir.",
        /// The file is larger than any that Herald writes.
        TooLarge = "too_large",
        /// The file is damaged.
        Damaged = "damaged" => "Look at the disk.",
        /// Another version of Herald has written the file, in another form.
        OtherForm = "other_form",
        /// The state is that of another cluster, to which this node belonged before.
        OtherCluster = "other_cluster",
    }
}

/// Where the state is saved.
#[derive(Clone, Debug)]
pub struct Place {
    pub directory: PathBuf,
    /// A number that differs between clusters.
    pub cluster: u32,
}

/// A state from the disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Saved {
    /// The state.
    pub observed: Observed,
    /// When it was written.
    pub written: SystemTime,
}

#[derive(PartialEq, Serialize, Deserialize)]
struct Head {
    form: u32,
    cluster: u32,
}

#[derive(Serialize, Deserialize)]
struct End {
    /// Seconds since 1970.
    written: u64,
    crc32: u32,
}

impl Place {
    fn path(&self) -> PathBuf {
        self.directory.join("cluster.json")
    }

    /// Writes the state.
    ///
    /// # Errors
    ///
    /// If it is too large or cannot be written. The last one is still there then.
    pub fn write(&self, observed: &Observed, now: SystemTime) -> io::Result<()> {
        private_file::write(&self.path(), |file| {
            let mut lines = Summed { inner: file, sum: crc32fast::Hasher::new(), left: MOST_BYTES };
            serde_json::to_writer(&mut lines, &Head { form: FORM, cluster: self.cluster })?;
            lines.write_all(b"\n")?;
            serde_json::to_writer(&mut lines, observed)?;
            lines.write_all(b"\n")?;
            let written = now.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
            let Summed { inner, sum, .. } = lines;
            serde_json::to_writer(inner, &End { written, crc32: checksum(sum, written) })?;
            Ok(())
        })
    }

    /// Reads the state that was written last.
    ///
    /// # Errors
    ///
    /// Why it cannot be used.
    pub fn read(&self) -> Result<Saved, Unusable> {
        let file = File::open(self.path()).map_err(|error| match error.kind() {
            ErrorKind::NotFound => Unusable::Missing,
            _ => Unusable::Unreadable,
        })?;
        let most = MOST_BYTES + LAST_LINE;
        let mut bytes = Vec::new();
        let size = file.take(most + 1).read_to_end(&mut bytes).map_err(|_| Unusable::Unreadable)?;
        match size as u64 > most {
            true => Err(Unusable::TooLarge),
            false => self.parse(&bytes),
        }
    }

    fn parse(&self, bytes: &[u8]) -> Result<Saved, Unusable> {
        let end = bytes.iter().rposition(|byte| *byte == b'\n').ok_or(Unusable::Damaged)? + 1;
        let (lines, last) = bytes.split_at(end);
        let End { written, crc32 } = serde_json::from_slice(last).map_err(|_| Unusable::Damaged)?;
        let mut sum = crc32fast::Hasher::new();
        sum.update(lines);
        if checksum(sum, written) != crc32 {
            return Err(Unusable::Damaged);
        }
        let begin = lines.iter().position(|byte| *byte == b'\n').ok_or(Unusable::Damaged)?;
        let (head, state) = lines.split_at(begin);
        let head: Head = serde_json::from_slice(head).map_err(|_| Unusable::OtherForm)?;
        if head.form != FORM {
            return Err(Unusable::OtherForm);
        }
        if head.cluster != self.cluster {
            return Err(Unusable::OtherCluster);
        }
        let observed = serde_json::from_slice(state).map_err(|_| Unusable::OtherForm)?;
        let written = UNIX_EPOCH.checked_add(Duration::from_secs(written));
        Ok(Saved { observed, written: written.ok_or(Unusable::Damaged)? })
    }
}

fn checksum(mut lines: crc32fast::Hasher, written: u64) -> u32 {
    lines.update(&written.to_be_bytes());
    lines.finalize()
}

/// Adds up what is written, and refuses to write more than is allowed.
struct Summed<W> {
    inner: W,
    sum: crc32fast::Hasher,
    left: u64,
}

impl<W: Write> Write for Summed<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let written = self.inner.write(bytes)?;
        self.sum.update(&bytes[..written]);
        let left = self.left.checked_sub(written as u64);
        self.left = left.ok_or_else(|| {
            io::Error::new(ErrorKind::FileTooLarge, format!("more than {MOST_BYTES} bytes"))
        })?;
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.inner.flush()
    }
}

/// Writes each state soon after it came, but not too often, and the last one when the speaker ends.
pub async fn keep(place: Place, states: watch::Receiver<Option<Arc<Snapshot>>>) {
    let mut keeper = Keeper { place, states, saved: Weak::new(), has_failed: false };
    let mut writes = Writes { paid_off_at: now() };
    while keeper.states.changed().await.is_ok() {
        sleep_until(writes.next(now())).await;
        let saving = tokio::task::spawn_blocking(move || {
            keeper.save();
            keeper
        });
        let Ok(done) = saving.await else { return };
        keeper = done;
    }
}

/// When the disk is written. Each write is paid off in an [`INTERVAL`], and [`BURST`] may be owed.
struct Writes {
    paid_off_at: Instant,
}

impl Writes {
    /// When to write a change that came now.
    fn next(&mut self, now: Instant) -> Instant {
        self.paid_off_at = self.paid_off_at.max(now) + INTERVAL;
        now + (self.paid_off_at - now).saturating_sub(INTERVAL * BURST).max(QUIET)
    }
}

struct Keeper {
    place: Place,
    states: watch::Receiver<Option<Arc<Snapshot>>>,
    saved: Weak<Snapshot>,
    has_failed: bool,
}

impl Keeper {
    /// Writes the latest state, unless that was done.
    fn save(&mut self) {
        let latest = self.states.borrow_and_update().clone();
        let Some(snapshot) = latest.filter(|it| Arc::as_ptr(it) != self.saved.as_ptr()) else {
            return;
        };
        let written = self.place.write(&snapshot.observed, wall_clock());
        match &written {
            Ok(()) => self.saved = Arc::downgrade(&snapshot),
            Err(_) if self.has_failed => {}
            Err(error) => tracing::warn!(
                %error,
                directory = %self.place.directory.display(),
                "cannot save the state of the cluster: a speaker that starts while the API server is \
                 away would have an older one, or none"
            ),
        }
        self.has_failed = written.is_err();
    }
}

impl Drop for Keeper {
    fn drop(&mut self) {
        self.save();
    }
}

/// Reads the saved state, and how old it is; logs why it cannot be used.
pub async fn load(place: Place) -> Option<(Observed, Duration)> {
    let read = tokio::task::spawn_blocking(move || place.read()).await;
    match read.unwrap_or(Err(Unusable::Damaged)) {
        Ok(saved) => {
            let age = wall_clock().duration_since(saved.written).unwrap_or_default();
            Some((saved.observed, age))
        }
        Err(reason) => {
            tracing::warn!(
                reason = reason.label(),
                why = reason.sentence(),
                "the API server does not answer, and there is no saved state to go on with: waiting"
            );
            None
        }
    }
}

#[expect(clippy::disallowed_methods, reason = "edge: other processes read the time of the file")]
fn wall_clock() -> SystemTime {
    SystemTime::now()
}

#[expect(clippy::disallowed_methods, reason = "edge: waits between two writes")]
fn now() -> Instant {
    Instant::now()
}

#[cfg(test)]
mod tests;
