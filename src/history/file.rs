//! The file with the history (edge): one line of JSON for each change of a holder.

use std::fs::{self, File, OpenOptions};
use std::io::{self, BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::status::{HolderRecord, TimingRecord};

/// Older records are left out when the speaker starts.
const KEPT: Duration = Duration::from_secs(7 * 24 * 3600);
/// The most records in the file: some megabytes. Beyond that the older half goes.
const MOST: usize = 20_000;
/// The file with the changes of the timing, and how many it keeps.
const TIMINGS: (&str, usize) = ("timings.jsonl", 20);

/// The file, open for further records.
#[derive(Debug)]
pub(super) struct HistoryFile {
    path: PathBuf,
    file: File,
    records: usize,
}

impl HistoryFile {
    /// Opens the history in a state directory, without its old records; also returns the others.
    ///
    /// # Errors
    ///
    /// If the file cannot be read or written.
    pub fn open(state_dir: &Path, now: SystemTime) -> io::Result<(Self, Vec<HolderRecord>)> {
        fs::create_dir_all(state_dir)?;
        let path = path(state_dir);
        // Boards without a battery start in 1970.
        let since = now.checked_sub(KEPT).unwrap_or(SystemTime::UNIX_EPOCH);
        let since = since.max(SystemTime::UNIX_EPOCH);
        let since = humantime::format_rfc3339_millis(since).to_string();
        let all: Vec<HolderRecord> = read(&path)?;
        // Times in this form sort as text.
        let kept: Vec<_> = all.into_iter().filter(|record| record.time >= since).collect();
        // Also where power loss has cut the last line, to which the next one would be added.
        if fs::metadata(&path).map_or(0, |it| it.len()) != lines(&kept)?.len() as u64 {
            write_anew(&path, &kept)?;
        }
        let file = OpenOptions::new().create(true).append(true).open(&path)?;
        Ok((Self { path, file, records: kept.len() }, kept))
    }

    /// Adds records.
    ///
    /// # Errors
    ///
    /// If they cannot be written.
    pub fn append(&mut self, records: &[HolderRecord]) -> io::Result<()> {
        self.file.write_all(lines(records)?.as_bytes())?;
        self.records += records.len();
        if self.records > MOST {
            let mut kept: Vec<HolderRecord> = read(&self.path)?;
            kept.drain(..kept.len().saturating_sub(MOST / 2));
            write_anew(&self.path, &kept)?;
            self.file = OpenOptions::new().append(true).open(&self.path)?;
            self.records = kept.len();
        }
        Ok(())
    }
}

/// Where the history is.
fn path(state_dir: &Path) -> PathBuf {
    state_dir.join("history.jsonl")
}

/// The history in a state directory, the newest last.
///
/// # Errors
///
/// If there is a file that cannot be read.
pub fn history(state_dir: &Path) -> io::Result<Vec<HolderRecord>> {
    read(&path(state_dir))
}

/// The changes of the timing, the newest last.
///
/// # Errors
///
/// If there is a file that cannot be read.
pub fn timings(state_dir: &Path) -> io::Result<Vec<TimingRecord>> {
    read(&state_dir.join(TIMINGS.0))
}

pub(super) fn add_timing(state_dir: &Path, record: TimingRecord) -> io::Result<()> {
    let mut all = timings(state_dir)?;
    all.push(record);
    write_anew(&state_dir.join(TIMINGS.0), &all[all.len().saturating_sub(TIMINGS.1)..])
}

/// A line that power loss has cut, or that a later version wrote, is left out.
fn read<T: DeserializeOwned>(path: &Path) -> io::Result<Vec<T>> {
    let file = match File::open(path) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        Err(error) => return Err(error),
    };
    let mut records = Vec::new();
    for line in BufReader::new(file).split(b'\n') {
        records.extend(serde_json::from_slice(&line?).ok());
    }
    Ok(records)
}

fn write_anew(path: &Path, records: &[impl Serialize]) -> io::Result<()> {
    let new = path.with_extension("new");
    fs::write(&new, lines(records)?)?;
    fs::rename(new, path)
}

fn lines(records: &[impl Serialize]) -> io::Result<String> {
    let mut text = String::new();
    for record in records {
        text += &serde_json::to_string(record)?;
        text.push('\n');
    }
    Ok(text)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::status::HolderChange;

    fn record(time: SystemTime, term: u64) -> HolderRecord {
        HolderRecord {
            time: humantime::format_rfc3339_millis(time).to_string(),
            vip: [192, 168, 1, 240].into(),
            from: None,
            to: "n1".into(),
            term,
            reason: HolderChange::First.into(),
            gap_ms: None,
        }
    }

    #[test]
    fn keeps_a_week_and_survives_a_cut_line() {
        let directory = tempfile::TempDir::new().unwrap();
        let day = |n: u64| SystemTime::UNIX_EPOCH + Duration::from_secs(n * 24 * 3600);
        let (mut file, none) = HistoryFile::open(directory.path(), day(1)).unwrap();
        assert_eq!(none, []);
        file.append(&[record(day(1), 1), record(day(5), 2)]).unwrap();
        file.file.write_all(b"{\"time\":\"19").unwrap();
        assert_eq!(history(directory.path()).unwrap().len(), 2);
        let (_, kept) = HistoryFile::open(directory.path(), day(9)).unwrap();
        assert_eq!(kept, [record(day(5), 2)]);
        assert_eq!(history(directory.path()).unwrap(), kept);
    }

    #[test]
    fn does_not_grow_for_ever() {
        let directory = tempfile::TempDir::new().unwrap();
        let (mut file, _) = HistoryFile::open(directory.path(), SystemTime::UNIX_EPOCH).unwrap();
        let all: Vec<_> = (0..=MOST as u64).map(|n| record(SystemTime::UNIX_EPOCH, n)).collect();
        file.append(&all).unwrap();
        let kept = history(directory.path()).unwrap();
        assert_eq!((kept.len(), kept.last()), (MOST / 2, all.last()));
        file.append(&all[..1]).unwrap();
        assert_eq!(history(directory.path()).unwrap().len(), MOST / 2 + 1);
    }
}
