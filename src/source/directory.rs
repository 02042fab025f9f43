//! Edge: reads a directory of manifests and watches it.
//!
//! After every change the whole directory is read again. The watch only tells when. `assemble`
//! decides what the files mean. The directory may also be a mounted ConfigMap: its files are links,
//! and a change replaces a hidden link.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use notify::{RecommendedWatcher, RecursiveMode, Watcher};
use tokio::sync::{Notify, watch as channel};
use tokio::task::{JoinError, JoinHandle, spawn_blocking};
use tokio::time::{sleep, timeout};

use super::assemble::{Assembler, FileState, Options, Snapshot};
use super::file::MAX_FILE_BYTES;
use crate::problem::{Level, Location, Problem, Reason};

/// A change often has several steps: a file is truncated and then written in pieces. Half a file
/// may be a valid manifest with fewer objects. So the directory is read only when nothing has
/// changed for this time.
const QUIET: Duration = Duration::from_millis(20);
/// The same if no file is open. Then all files are complete, but others may follow soon.
const QUIET_WHEN_WHOLE: Duration = Duration::from_millis(2);
/// A directory that changes all the time is read after this time.
const MAX_WAIT: Duration = Duration::from_millis(200);
/// The directory is also read after this time without an event. A watch can lose events, for
/// example when the directory itself is replaced.
const RESCAN: Duration = Duration::from_secs(5);
const MAX_FILES: usize = 32_768;
const MAX_TOTAL_BYTES: u64 = 256 << 20;

/// Why the state of the cluster cannot be read any more.
#[derive(Debug, thiserror::Error)]
pub enum WatchError {
    /// It could not be read at the start.
    #[error("cannot read the manifest directory {}", path.display())]
    Directory {
        /// The directory.
        path: PathBuf,
        /// What went wrong.
        source: ScanError,
    },
    /// The task that reads has failed.
    #[error("the task that reads the manifest directory has failed")]
    Task(#[from] JoinError),
    /// A task that watches an API server has failed.
    #[error("the watch of {0} in the API server has ended")]
    Ended(String),
}

/// Why a directory could not be read.
#[derive(Debug, thiserror::Error)]
pub enum ScanError {
    /// The directory could not be listed.
    #[error(transparent)]
    List(#[from] io::Error),
    /// It has more files than are read.
    #[error("it has more than {MAX_FILES} manifests")]
    TooManyFiles,
    /// The files have more bytes together than are read.
    #[error("its manifests have more than {MAX_TOTAL_BYTES} bytes together")]
    TooManyBytes,
}

/// Reads the directory and keeps watching it until every receiver is dropped.
///
/// The first snapshot is complete when this returns. The task ends with an error only when reading
/// itself breaks; a directory that disappears later leaves the last good state in force.
///
/// # Errors
///
/// The directory does not exist, is no directory or cannot be read.
pub async fn watch(
    directory: &Path,
) -> Result<(channel::Receiver<Arc<Snapshot>>, JoinHandle<Result<(), WatchError>>), WatchError> {
    watch_with(directory, Options::default()).await
}

/// The same with other options than the default ones.
///
/// # Errors
///
/// The directory does not exist, is no directory or cannot be read.
pub async fn watch_with(
    directory: &Path,
    options: Options,
) -> Result<(channel::Receiver<Arc<Snapshot>>, JoinHandle<Result<(), WatchError>>), WatchError> {
    let path = directory.to_owned();
    let signal = Arc::new(ChangeSignal::default());
    // The watch starts before the first read, so that no change between the two is missed.
    let watcher = start_watcher(&path, Arc::clone(&signal));
    let mut scanner = Scanner {
        path,
        assembler: Assembler::new(options),
        watcher: None,
        broken: None,
        in_force: None,
    };
    match watcher {
        Ok(watcher) => scanner.watcher = Some(watcher),
        Err(error) => scanner.broken = Some(error.to_string()),
    }
    let (first, mut scanner) = scan_once(scanner).await?;
    let first = match first {
        Ok(snapshot) => snapshot,
        Err(source) => return Err(WatchError::Directory { path: scanner.path, source }),
    };
    let (sender, receiver) = channel::channel(first);
    let task = tokio::spawn(async move {
        loop {
            tokio::select! {
                () = sender.closed() => return Ok(()),
                () = signal.changed.notified() => signal.wait_until_quiet().await,
                () = sleep(RESCAN) => {}
            }
            let (result, back) = scan_once(scanner).await?;
            scanner = back;
            let last = Arc::clone(&sender.borrow());
            let next =
                result.unwrap_or_else(|error| Arc::new(unreadable(&last, &scanner.path, &error)));
            if !Arc::ptr_eq(&next, &last) && next != last {
                sender.send_replace(next);
            }
        }
    });
    Ok((receiver, task))
}

/// What is kept from one read to the next.
struct Scanner {
    path: PathBuf,
    assembler: Assembler,
    /// Kept because dropping it ends the watch.
    watcher: Option<RecommendedWatcher>,
    /// Why there is no watch.
    broken: Option<String>,
    /// The last snapshot. `None` if the directory could not be read.
    in_force: Option<Arc<Snapshot>>,
}

/// Reads the directory once, on a thread that may block. If no file has changed, nothing is parsed,
/// however many objects there are.
async fn scan_once(
    mut scanner: Scanner,
) -> Result<(Result<Arc<Snapshot>, ScanError>, Scanner), JoinError> {
    spawn_blocking(move || {
        let snapshot = scan(&scanner.path).map(|files| {
            if let Some(known) = scanner.in_force.take_if(|_| scanner.assembler.has_seen(&files)) {
                return known;
            }
            let mut snapshot = scanner.assembler.update(files);
            snapshot.problems.extend(scanner.broken.as_ref().map(|cause| Problem {
                level: Level::Warning,
                object: None,
                location: Some(whole(&scanner.path)),
                reason: Reason::NotWatched,
                message: format!(
                    "cannot watch the directory ({cause}); it is read again every {} s instead",
                    RESCAN.as_secs()
                ),
            }));
            Arc::new(snapshot)
        });
        scanner.in_force = snapshot.as_ref().ok().cloned();
        (snapshot, scanner)
    })
    .await
}

/// What the watch has reported since the last read.
#[derive(Debug, Default)]
struct ChangeSignal {
    changed: Notify,
    /// Manifests that are open for writing.
    unfinished: Mutex<BTreeSet<PathBuf>>,
}

impl ChangeSignal {
    fn record(&self, event: &notify::Event) {
        use notify::event::{AccessKind, AccessMode, CreateKind, EventKind, ModifyKind};
        let is_begun = match event.kind {
            // Reading the files causes access events too.
            EventKind::Access(AccessKind::Close(AccessMode::Write)) => false,
            EventKind::Access(_) => return,
            EventKind::Create(CreateKind::File) | EventKind::Modify(ModifyKind::Data(_)) => true,
            _ => false,
        };
        let name =
            |path: &PathBuf| path.file_name().and_then(|name| name.to_str()).map(is_manifest);
        let mut unfinished = self.unfinished.lock().unwrap_or_else(PoisonError::into_inner);
        for path in event.paths.iter().filter(|path| name(path) == Some(true)) {
            match is_begun {
                true => drop(unfinished.insert(path.clone())),
                false => drop(unfinished.remove(path)),
            }
        }
        drop(unfinished);
        self.changed.notify_one();
    }

    /// Waits until the directory has not changed for a short time.
    async fn wait_until_quiet(&self) {
        let quiet = async { while timeout(self.quiet(), self.changed.notified()).await.is_ok() {} };
        let _ = timeout(MAX_WAIT, quiet).await;
        // A new hard link is never closed, so the list is cleared. A file that is still open causes
        // another event when it is written.
        self.unfinished.lock().unwrap_or_else(PoisonError::into_inner).clear();
    }

    fn quiet(&self) -> Duration {
        let unfinished = self.unfinished.lock().unwrap_or_else(PoisonError::into_inner);
        if unfinished.is_empty() { QUIET_WHEN_WHOLE } else { QUIET }
    }
}

fn start_watcher(path: &Path, signal: Arc<ChangeSignal>) -> notify::Result<RecommendedWatcher> {
    let mut watcher = notify::recommended_watcher(move |event: notify::Result<notify::Event>| {
        match event {
            Ok(event) => signal.record(&event),
            // Some events may have been lost, so the directory is read.
            Err(_) => signal.changed.notify_one(),
        }
    })?;
    watcher.watch(path, RecursiveMode::NonRecursive)?;
    Ok(watcher)
}

/// The last snapshot, with a problem that says why there is no newer one.
fn unreadable(last: &Snapshot, path: &Path, error: &ScanError) -> Snapshot {
    let reason = match error {
        ScanError::List(_) => Reason::Unreadable,
        ScanError::TooManyFiles | ScanError::TooManyBytes => Reason::TooManyFiles,
    };
    let problem = Problem {
        level: Level::Error,
        object: None,
        location: Some(whole(path)),
        reason,
        message: format!(
            "cannot read the manifest directory: {error}; the last good state stays in force"
        ),
    };
    let mut next = last.clone();
    next.problems.retain(|known| known.location != problem.location);
    next.problems.push(problem);
    next
}

fn whole(path: &Path) -> Location {
    Location { file: path.display().to_string(), line: 0, column: 0 }
}

/// All manifests of a directory, by file name.
///
/// # Errors
///
/// The directory cannot be listed, or it has too many files or bytes. A single file that cannot be
/// read is no error here.
pub fn scan(directory: &Path) -> Result<BTreeMap<String, FileState>, ScanError> {
    let mut files = BTreeMap::new();
    let mut total = 0;
    for entry in std::fs::read_dir(directory)? {
        let path = entry?.path();
        let Some(name) = path.file_name().and_then(|name| name.to_str()) else { continue };
        if !is_manifest(name) {
            continue;
        }
        let Some(state) = read_file(&path) else { continue };
        if let FileState::Bytes(bytes) = &state {
            total += bytes.len() as u64;
        }
        files.insert(name.to_owned(), state);
        if files.len() > MAX_FILES {
            return Err(ScanError::TooManyFiles);
        }
        if total > MAX_TOTAL_BYTES {
            return Err(ScanError::TooManyBytes);
        }
    }
    Ok(files)
}

/// Whether it is the name of a manifest, and not of a temporary file of an editor or a hidden file
/// of a ConfigMap.
fn is_manifest(name: &str) -> bool {
    let extension = Path::new(name).extension().and_then(|extension| extension.to_str());
    let temporary = name.starts_with(['.', '#']) || name.ends_with('~');
    !temporary && matches!(extension, Some("yaml" | "yml" | "json"))
}

/// Reads a pipe, but no more of it than shows that it is too long.
///
/// # Errors
///
/// Those of the reader.
pub fn read_stream(stream: impl io::Read) -> io::Result<FileState> {
    let mut bytes = Vec::new();
    io::copy(&mut stream.take(MAX_FILE_BYTES as u64 + 1), &mut bytes)?;
    Ok(FileState::Bytes(bytes))
}

/// Reads one file or the target of a link. `None` if it does not exist any more or is not a regular
/// file.
pub fn read_file(path: &Path) -> Option<FileState> {
    let failed = |error: io::Error| match error.kind() {
        io::ErrorKind::NotFound => None,
        _ => Some(FileState::Unreadable(format!("cannot read the file: {error}"))),
    };
    // Opening a pipe would block until somebody writes to it. So the type is checked first.
    let metadata = match std::fs::metadata(path) {
        Ok(metadata) => metadata,
        Err(error) => return failed(error),
    };
    if !metadata.is_file() {
        return None;
    }
    if metadata.len() > MAX_FILE_BYTES as u64 {
        return Some(FileState::TooLarge(metadata.len()));
    }
    match std::fs::read(path) {
        Ok(bytes) => Some(FileState::Bytes(bytes)),
        Err(error) => failed(error),
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    const POOL: &str = "apiVersion: metallb.io/v1beta1\nkind: IPAddressPool\n\
                        metadata: {name: NAME}\nspec: {addresses: [RANGE]}\n";

    fn pool(name: &str, range: &str) -> String {
        POOL.replace("NAME", name).replace("RANGE", range)
    }

    /// Waits for the first snapshot for which the condition holds.
    async fn until(
        receiver: &mut channel::Receiver<Arc<Snapshot>>,
        condition: impl FnMut(&Arc<Snapshot>) -> bool,
    ) -> Arc<Snapshot> {
        // Shorter than `RESCAN`, so only the watch can have noticed the change.
        let waited = timeout(RESCAN / 2, receiver.wait_for(condition)).await;
        Arc::clone(&waited.expect("no such snapshot in time").expect("the task has ended"))
    }

    #[tokio::test]
    async fn follows_files_as_they_come_change_and_go() {
        let directory = tempfile::tempdir().unwrap();
        let path = |name: &str| directory.path().join(name);
        fs::write(path("a.yaml"), pool("a", "192.0.2.0/28")).unwrap();
        let (mut receiver, task) = watch(directory.path()).await.unwrap();
        let names = |snapshot: &Snapshot| {
            snapshot.observed.pools.keys().cloned().collect::<Vec<_>>().join(" ")
        };
        assert_eq!(names(&receiver.borrow()), "a", "the first snapshot is complete");
        fs::write(path("b.json"), pool("b", "198.51.100.0/28")).unwrap();
        until(&mut receiver, |snapshot| names(snapshot) == "a b").await;
        fs::write(path("b.json"), pool("b", "wrong")).unwrap();
        let snapshot = until(&mut receiver, |snapshot| !snapshot.problems.is_empty()).await;
        assert_eq!(names(&snapshot), "a b");
        fs::rename(path("a.yaml"), path("a.yaml.disabled")).unwrap();
        until(&mut receiver, |snapshot| names(snapshot) == "b").await;
        drop(receiver);
        task.await.unwrap().unwrap();
    }

    #[tokio::test]
    async fn follows_a_mounted_config_map() {
        let directory = tempfile::tempdir().unwrap();
        let path = |name: &str| directory.path().join(name);
        for (version, name) in [("..1", "one"), ("..2", "two")] {
            fs::create_dir(path(version)).unwrap();
            fs::write(path(version).join("pool.yaml"), pool(name, "192.0.2.0/28")).unwrap();
        }
        std::os::unix::fs::symlink("..1", path("..data")).unwrap();
        std::os::unix::fs::symlink("..data/pool.yaml", path("pool.yaml")).unwrap();
        let (mut receiver, _task) = watch(directory.path()).await.unwrap();
        assert!(receiver.borrow().observed.pools.contains_key("one"));
        std::os::unix::fs::symlink("..2", path("..new")).unwrap();
        fs::rename(path("..new"), path("..data")).unwrap();
        until(&mut receiver, |snapshot| snapshot.observed.pools.contains_key("two")).await;
    }

    #[tokio::test]
    async fn keeps_the_last_good_state_when_the_directory_disappears() {
        let parent = tempfile::tempdir().unwrap();
        let directory = parent.path().join("manifests");
        fs::create_dir(&directory).unwrap();
        fs::write(directory.join("a.yaml"), pool("a", "192.0.2.0/28")).unwrap();
        let (mut receiver, _task) = watch(&directory).await.unwrap();
        fs::rename(&directory, parent.path().join("elsewhere")).unwrap();
        // The directory is read again after `RESCAN` at the latest.
        let gone = receiver.wait_for(|snapshot| !snapshot.problems.is_empty());
        let snapshot = Arc::clone(&timeout(RESCAN * 2, gone).await.unwrap().unwrap());
        assert!(snapshot.observed.pools.contains_key("a"));
        assert_eq!(snapshot.problems[0].reason, Reason::Unreadable);
    }

    #[tokio::test]
    async fn says_which_directory_is_missing() {
        let error = watch(Path::new("/no/such/directory")).await.unwrap_err();
        let cause = std::error::Error::source(&error).unwrap();
        assert_eq!(
            format!("{error}: {cause}"),
            "cannot read the manifest directory /no/such/directory: No such file or directory (os \
             error 2)"
        );
    }

    #[test]
    fn reads_manifests_and_nothing_else() {
        let directory = tempfile::tempdir().unwrap();
        let path = |name: &str| directory.path().join(name);
        for name in
            ["a.yaml", "b.yml", "c.json", ".hidden.yaml", "#edit.yaml", "d.yaml~", "e.txt", "f"]
        {
            fs::write(path(name), "").unwrap();
        }
        fs::create_dir(path("folder.yaml")).unwrap();
        std::os::unix::fs::symlink("nowhere", path("dangling.yaml")).unwrap();
        let large = fs::File::create(path("large.yaml")).unwrap();
        large.set_len(MAX_FILE_BYTES as u64 + 1).unwrap();
        let files = scan(directory.path()).unwrap();
        assert_eq!(files.keys().collect::<Vec<_>>(), ["a.yaml", "b.yml", "c.json", "large.yaml"]);
        assert_eq!(files["large.yaml"], FileState::TooLarge(MAX_FILE_BYTES as u64 + 1));
    }

    #[test]
    fn a_file_that_is_still_written_is_waited_for_longer_than_a_whole_one() {
        use notify::event::{
            AccessKind, AccessMode, CreateKind, DataChange, Event, EventKind, ModifyKind,
            RenameMode,
        };
        let signal = ChangeSignal::default();
        let record = |kind, name: &str| signal.record(&Event::new(kind).add_path(name.into()));
        let create = EventKind::Create(CreateKind::File);
        let write = EventKind::Modify(ModifyKind::Data(DataChange::Any));
        let close = EventKind::Access(AccessKind::Close(AccessMode::Write));
        let rename = EventKind::Modify(ModifyKind::Name(RenameMode::To));
        record(create, "/m/.a.yaml.new");
        record(rename, "/m/a.yaml");
        assert_eq!(signal.quiet(), QUIET_WHEN_WHOLE, "a file that is not read may be incomplete");
        record(create, "/m/a.yaml");
        record(write, "/m/b.yaml");
        record(close, "/m/a.yaml");
        assert_eq!(signal.quiet(), QUIET, "b is open");
        record(close, "/m/b.yaml");
        assert_eq!(signal.quiet(), QUIET_WHEN_WHOLE);
    }
}
