//! The commands' end of the speaker's control socket.

use std::io::{Read, Write};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::Duration;

use anyhow::Context;
use serde::de::DeserializeOwned;

use crate::serve::socket::{self, Ask};
use crate::status::Report;

/// A speaker that has not answered after this is not healthy.
const PATIENCE: Duration = Duration::from_secs(5);

/// How often a speaker is looked for.
const PACE: Duration = Duration::from_millis(100);

/// Asks the speaker whose run directory this is.
///
/// # Errors
///
/// If no speaker answers there within 5 seconds.
pub fn ask(run_dir: &Path, ask: &Ask) -> anyhow::Result<String> {
    let path = socket::path(run_dir);
    let mut stream = UnixStream::connect(&path).with_context(|| {
        format!("no speaker answers at {}: is it running, with this --run-dir?", path.display())
    })?;
    stream.set_read_timeout(Some(PATIENCE))?;
    stream.set_write_timeout(Some(PATIENCE))?;
    let mut request = serde_json::to_string(ask)?;
    request.push('\n');
    let mut answer = String::new();
    stream
        .write_all(request.as_bytes())
        .and_then(|()| stream.read_to_string(&mut answer).map(drop))
        .with_context(|| format!("the speaker at {} did not finish its answer", path.display()))?;
    Ok(answer)
}

/// Whether a speaker listens in a run directory.
pub fn has_speaker(run_dir: &Path) -> bool {
    UnixStream::connect(socket::path(run_dir)).is_ok()
}

/// Waits until a speaker listens in a run directory, but no longer than that.
#[expect(clippy::disallowed_methods, reason = "edge: waits for a process that starts")]
pub fn await_speaker(run_dir: &Path, limit: Duration) {
    let mut left = limit;
    while !left.is_zero() && !has_speaker(run_dir) {
        let pause = PACE.min(left);
        std::thread::sleep(pause);
        left -= pause;
    }
}

/// Asks for a report.
///
/// # Errors
///
/// As [`ask`], or if it is not a report.
pub fn report(run_dir: &Path) -> anyhow::Result<Report> {
    read(&ask(run_dir, &Ask::Status)?)
}

/// Reads an answer of a speaker, which may be of another version.
///
/// # Errors
///
/// What cannot be understood of it.
pub fn read<T: DeserializeOwned>(answer: &str) -> anyhow::Result<T> {
    serde_json::from_str(answer).context("cannot understand the speaker's answer")
}
