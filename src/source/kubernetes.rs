//! Edge: watches an API server and turns it into snapshots.
//!
//! There is one task for each list (`watches`), one that follows which kinds are installed
//! (`kinds`), and one that collects the objects. Other modules decide what the objects mean.
//! Nothing is written to the API server here. Read `watch_state` for when a snapshot is complete.

mod kinds;
pub(crate) mod outage;
pub mod saved;
mod silence;
mod watched;
mod watches;

use std::sync::Arc;
use std::time::Duration;

use herald_leader_election::pace::Pace;
use herald_leader_election::{BootTime, clock};
use kube::Client;
use tokio::sync::{mpsc, watch as channel};
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout_at};

use super::assemble::{Options, Snapshot};
use super::directory::WatchError;
use super::object::Kind;
use super::outdated::Outdated;
use super::over_time::OverTime;
use super::watch_state::{Message, WatchState};
use saved::Place;
use watches::Watches;

/// Changes come in bursts: a rolling update of a Deployment changes many EndpointSlices. A burst is
/// over when nothing has come for this time.
const QUIET: Duration = Duration::from_millis(5);
/// A burst that does not end is processed after this time.
const MAX_WAIT: Duration = Duration::from_millis(100);
/// Messages that can wait in the channel before the watches are slowed down.
const BACKLOG: usize = 1024;
/// What is said of an API server that takes requests and does not answer them.
const NO_ANSWER: &str = "it has not answered yet";

/// An API server that works lists everything in this time, or the saved state is used until it has.
const ANSWER_LIMIT: Duration = Duration::from_secs(3);

const BUILT_IN: [Kind; 7] = [
    Kind::Service,
    Kind::EndpointSlice,
    Kind::Node,
    Kind::Namespace,
    Kind::ConfigMap,
    Kind::DaemonSet,
    Kind::Ingress,
];

/// What is watched.
#[derive(Clone, Debug)]
pub struct Config {
    /// The namespaces from which MetalLB's pools and advertisements are read.
    pub pool_namespaces: Vec<String>,
    /// How the objects are read.
    pub options: Options,
    /// Where the state is saved, for a start while the API server does not answer.
    pub saved: Option<Place>,
}

impl Default for Config {
    fn default() -> Self {
        let names = ["metallb-system", "herald-system"];
        let pool_namespaces = names.map(str::to_owned).to_vec();
        Self { pool_namespaces, options: Options::default(), saved: None }
    }
}

/// Lists everything that Herald reads, and watches it until every receiver is dropped.
///
/// The first snapshot is complete when this returns. So it waits while the API server does not
/// answer, unless there is a saved state; the caller may set a time limit. During a later outage the
/// last state stays in force.
///
/// # Errors
///
/// The watch ends before the first snapshot.
pub async fn watch(
    client: Client,
    config: Config,
) -> Result<(channel::Receiver<Arc<Snapshot>>, JoinHandle<Result<(), WatchError>>), WatchError> {
    let Config { pool_namespaces, options, saved } = config;
    let (messages, inbox) = mpsc::channel(BACKLOG);
    let state = WatchState::new(options);
    tokio::spawn(silence::watch(client.clone(), messages.clone()));
    let mut watches = Watches::new(client, pool_namespaces, messages);
    for kind in BUILT_IN {
        watches.start(kind, kinds::built_in(kind)).await;
    }
    let (first_sender, first) = tokio::sync::oneshot::channel();
    let (to_save, states) = channel::channel(None);
    let over_time = OverTime::default();
    let collector = Collector { state, over_time, inbox, outage_since: None, to_save };
    let mut collecting = tokio::spawn(collector.run(saved.clone(), first_sender));
    let mut kinds = tokio::spawn(kinds::follow(watches));
    let receiver = tokio::select! {
        receiver = first => receiver.map_err(|_| WatchError::Ended("all kinds".into()))?,
        ended = &mut kinds => return Err(watch_error(ended)),
    };
    let task = tokio::spawn(async move {
        let saving = async {
            if let Some(place) = saved {
                saved::keep(place, states).await;
            }
            // Why it has ended is known by the others.
            std::future::pending::<()>().await;
        };
        tokio::select! {
            ended = &mut collecting => {
                kinds.abort();
                Ok(ended?)
            }
            ended = &mut kinds => Err(watch_error(ended)),
            () = saving => Ok(()),
        }
    });
    Ok((receiver, task))
}

fn watch_error(ended: Result<String, tokio::task::JoinError>) -> WatchError {
    ended.map_or_else(WatchError::Task, WatchError::Ended)
}

/// Turns messages into snapshots.
struct Collector {
    state: WatchState,
    over_time: OverTime,
    inbox: mpsc::Receiver<Message>,
    /// Since when the API server lets nothing be watched.
    outage_since: Option<BootTime>,
    /// The last complete state.
    to_save: channel::Sender<Option<Arc<Snapshot>>>,
}

impl Collector {
    /// Ends when the last receiver is dropped.
    async fn run(
        mut self,
        saved: Option<Place>,
        first: tokio::sync::oneshot::Sender<channel::Receiver<Arc<Snapshot>>>,
    ) {
        let Some(first_snapshot) = self.first_snapshot(saved).await else { return };
        let mut is_complete = first_snapshot.outdated.is_none();
        let first_snapshot = Arc::new(first_snapshot);
        self.save(&first_snapshot);
        let (sender, receiver) = channel::channel(first_snapshot);
        let mut pace = Pace::default();
        if first.send(receiver).is_err() {
            return;
        }
        loop {
            let judge_at = self.over_time.next().filter(|_| is_complete);
            let judge_in = judge_at.map(|at| at.since(clock::boot_now()));
            let message = tokio::select! {
                () = sender.closed() => return,
                message = self.inbox.recv() => message,
                () = tokio::time::sleep(judge_in.unwrap_or_default()), if judge_in.is_some() => {
                    let mut snapshot = Snapshot::clone(&sender.borrow());
                    self.over_time.judge(&mut snapshot.observed, clock::boot_now());
                    sender.send_replace(Arc::new(snapshot));
                    continue;
                }
            };
            let Some(message) = message else { return };
            self.state.handle(message);
            receive_burst(&mut self.inbox, &mut self.state, pace.wait(clock::boot_now())).await;
            let begin = clock::boot_now();
            if let Some(snapshot) = self.take(is_complete, begin) {
                if !std::mem::replace(&mut is_complete, true) {
                    tracing::info!("the API server answers: its state replaces the saved one");
                }
                if snapshot != **sender.borrow() {
                    let snapshot = Arc::new(snapshot);
                    self.save(&snapshot);
                    sender.send_replace(snapshot);
                }
            }
            let end = clock::boot_now();
            pace.spend(end.since(begin), end);
        }
    }

    /// The first complete snapshot, or the saved one if the API server does not give one in time.
    async fn first_snapshot(&mut self, mut saved: Option<Place>) -> Option<Snapshot> {
        let limit = now() + ANSWER_LIMIT;
        loop {
            let message = tokio::select! {
                message = self.inbox.recv() => message?,
                () = tokio::time::sleep_until(limit), if saved.is_some() => {
                    match self.saved_snapshot(saved.take()?).await {
                        Some(snapshot) => return Some(snapshot),
                        None => continue,
                    }
                }
            };
            self.state.handle(message);
            if let Some(snapshot) = self.take(false, clock::boot_now()) {
                return Some(snapshot);
            }
        }
    }

    async fn saved_snapshot(&mut self, place: Place) -> Option<Snapshot> {
        let (observed, age) = saved::load(place).await?;
        tracing::warn!(
            age = %humantime::format_duration(Duration::from_secs(age.as_secs())),
            "the API server does not answer: going on with the state that an earlier speaker saved"
        );
        self.state.resume(&observed);
        let cause = self.state.outage().unwrap_or(NO_ANSWER).to_owned();
        let outdated = Outdated { age, at: clock::boot_now(), is_saved: true, cause };
        Some(Snapshot { observed, outdated: Some(outdated), ..Snapshot::default() })
    }

    /// A snapshot, if there is a new one, and since when the API server has not answered.
    fn take(&mut self, had_snapshot: bool, now: BootTime) -> Option<Snapshot> {
        let outage = self.state.outage().map(str::to_owned);
        self.outage_since =
            outage.is_some().then(|| self.outage_since.or(self.state.silent_since).unwrap_or(now));
        let mut snapshot = self.state.take(had_snapshot)?;
        self.over_time.judge(&mut snapshot.observed, now);
        snapshot.outdated = self.outage_since.zip(outage).map(|(at, cause)| Outdated {
            age: Duration::ZERO,
            at,
            is_saved: false,
            cause,
        });
        Some(snapshot)
    }

    fn save(&self, snapshot: &Arc<Snapshot>) {
        if snapshot.outdated.is_none() {
            self.to_save.send_replace(Some(Arc::clone(snapshot)));
        }
    }
}

/// Handles messages for at least `pause`, and then until the burst is over.
async fn receive_burst(
    inbox: &mut mpsc::Receiver<Message>,
    state: &mut WatchState,
    pause: Duration,
) {
    let end_of_pause = now() + pause;
    while let Ok(Some(message)) = timeout_at(end_of_pause, inbox.recv()).await {
        state.handle(message);
    }
    let end = now() + MAX_WAIT;
    while let Ok(Some(message)) = timeout_at(end.min(now() + QUIET), inbox.recv()).await {
        state.handle(message);
    }
}

#[expect(clippy::disallowed_methods, reason = "edge: waits until a burst of changes is over")]
fn now() -> Instant {
    Instant::now()
}
