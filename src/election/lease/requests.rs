//! Sends the election's writes and reads of Leases to the API server (edge).
//!
//! A bounded number of requests run at once, and they are sent less often while all of them fail.
//!
//! A write may take as long as a session lasts. A busy API server lets requests wait, and one that is
//! given up there begins to wait anew: if each were given up before its turn, no session would ever be
//! renewed. After the time between renewals the election asks again all the same, on another connection,
//! because the first may be dead.

use std::hash::{BuildHasher, RandomState};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use herald_leader_election::lease::{
    Answer, ApiEvent, ApiRequest, LeaseTiming, Object, ObjectKey, Version, Write,
};
use herald_leader_election::{BootTime, NodeName, clock};
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::jiff::Timestamp;
use kube::Api;
use kube::api::{DeleteParams, PostParams, Preconditions};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::health::Health;
use super::names;
use super::object;
use super::queue::{Queue, Rank};

/// Requests at the same time, besides those about this node's own session and those that take longer than
/// the time between renewals.
const AT_ONCE: usize = 8;
/// After a request for a claim that never had a holder, the next such request waits for this many
/// times as long as it took. So the claims of a thousand new Services leave most of the API server's
/// time to those who create the Services and write their addresses.
const PAUSE_FACTOR: u32 = 4;

/// Serves the election's requests.
pub(super) struct Requests {
    sender: Sender,
    events: mpsc::UnboundedSender<ApiEvent>,
    queue: Queue,
    /// Places for requests that are not about this node's own session.
    places: Arc<Semaphore>,
    /// The place for a request for a claim that never had a holder.
    place_for_new: Arc<Semaphore>,
    running: JoinSet<Option<ApiEvent>>,
    /// Requests for claims that never had a holder.
    creating: JoinSet<Option<ApiEvent>>,
    creating_since: BootTime,
    /// When the next such request may be sent.
    creating_from: BootTime,
}

/// Sends one request.
#[derive(Clone)]
struct Sender {
    api: Api<Lease>,
    health: Health,
    /// The time between renewals. An API server that takes longer to answer counts as away, until it does.
    patience: Duration,
    /// After this time a write is of no use any more.
    ttl: Duration,
    /// The longest wait before a request is sent, while others fail.
    pause: Duration,
}

/// The places that a request takes.
type Places = [Option<OwnedSemaphorePermit>; 2];

impl Requests {
    pub(super) fn new(
        api: Api<Lease>,
        node: NodeName,
        timing: LeaseTiming,
        events: mpsc::UnboundedSender<ApiEvent>,
        health: Health,
    ) -> Self {
        let LeaseTiming { renew, ttl } = timing;
        let sender = Sender { api, health, patience: renew, ttl, pause: renew / 4 };
        let queue = Queue::new(node, renew);
        Self {
            sender,
            events,
            queue,
            places: Arc::new(Semaphore::new(AT_ONCE)),
            place_for_new: Arc::new(Semaphore::new(1)),
            running: JoinSet::new(),
            creating: JoinSet::new(),
            creating_since: BootTime::SILENT,
            creating_from: BootTime::SILENT,
        }
    }

    /// Serves until the election drops its end of the channel.
    pub(super) async fn serve(mut self, mut to_serve: mpsc::UnboundedReceiver<ApiRequest>) {
        loop {
            self.launch();
            let wait = self.creating_from.since(clock::boot_now());
            tokio::select! {
                request = to_serve.recv() => match request {
                    Some(request) => self.queue.push(request, clock::boot_now()),
                    None => return,
                },
                Some(ended) = self.running.join_next() => self.ended(ended),
                Some(ended) = self.creating.join_next() => {
                    let now = clock::boot_now();
                    let took = now.since(self.creating_since);
                    let pause = (took * PAUSE_FACTOR).min(self.sender.patience);
                    self.creating_from = BootTime(now.0 + pause);
                    self.ended(ended);
                }
                () = tokio::time::sleep(wait), if !wait.is_zero() => {}
            }
        }
    }

    fn launch(&mut self) {
        loop {
            let now = clock::boot_now();
            let has_place_for_new = self.place_for_new.available_permits() > 0;
            let least = if self.places.available_permits() == 0 {
                Rank::Own
            } else if !has_place_for_new || now < self.creating_from {
                Rank::Claim
            } else {
                Rank::New
            };
            let Some((rank, request)) = self.queue.pop(least, now) else { return };
            let place = |of: &Arc<Semaphore>, is_taken: bool| {
                is_taken.then(|| Arc::clone(of).try_acquire_owned().ok()).flatten()
            };
            let places = [
                place(&self.places, rank != Rank::Own),
                place(&self.place_for_new, rank == Rank::New),
            ];
            let tasks = if rank == Rank::New {
                self.creating_since = now;
                &mut self.creating
            } else {
                &mut self.running
            };
            let sender = self.sender.clone();
            match request {
                ApiRequest::Write(write) => {
                    let own = rank == Rank::Own;
                    tasks.spawn(async move { Some(sender.write(write, own, places).await) })
                }
                ApiRequest::Read(id, key) => {
                    tasks.spawn(async move { sender.read(id, key, places).await })
                }
            };
        }
    }

    fn ended(&self, ended: Result<Option<ApiEvent>, tokio::task::JoinError>) {
        match ended {
            Ok(None) => {}
            Ok(Some(event)) => {
                // Fails only if the election has ended; then `serve` returns.
                let _ = self.events.send(event);
            }
            Err(error) => tracing::error!(%error, "a request to the API server crashed"),
        }
    }
}

impl Sender {
    async fn write(&self, write: Write, own: bool, places: Places) -> ApiEvent {
        let Write { id, key, expected, object } = write;
        let sent = self.begin().await;
        let name = names::name(&key);
        let is_update = expected.is_some();
        let mut request = pin!(self.send(&key, &name, expected, object));
        let mut answer = timeout(self.patience, &mut request).await;
        if answer.is_err() {
            drop(places);
            self.silent(sent, &name);
            answer = timeout(self.ttl.saturating_sub(self.patience), request).await;
        }
        let answer = match answer {
            Ok(Ok(Some(version))) => {
                self.health.written(sent, own);
                Answer::Written(version)
            }
            Ok(Ok(None)) => Answer::Unknown,
            Ok(Err(kube::Error::Api(said))) if is_conflict(said.code, is_update) => {
                self.health.answered(true);
                Answer::Conflict
            }
            Ok(Err(error)) => self.failed(sent, &name, text(error)),
            Err(_) => Answer::Unknown,
        };
        ApiEvent::Answered(id, answer)
    }

    /// Creates, replaces or removes the object; its version then.
    async fn send(
        &self,
        key: &ObjectKey,
        name: &str,
        expected: Option<Version>,
        object: Option<Object>,
    ) -> kube::Result<Option<Version>> {
        let Some(object) = object else {
            let (uid, resource_version) = expected.as_ref().map(object::parts).unzip();
            let preconditions = Preconditions { uid: uid.flatten(), resource_version };
            let params = DeleteParams::default().preconditions(preconditions);
            return self.api.delete(name, &params).await.map(|_| expected);
        };
        let lease = object::lease(key, &object, expected.as_ref(), now());
        let params = PostParams::default();
        let written = match expected {
            None => self.api.create(&params, &lease).await?,
            Some(_) => self.api.replace(name, &params, &lease).await?,
        };
        Ok(object::version(&written))
    }

    async fn read(&self, id: u64, key: ObjectKey, _places: Places) -> Option<ApiEvent> {
        let sent = self.begin().await;
        let name = names::name(&key);
        match timeout(self.patience, self.api.get_opt(&name)).await {
            Ok(Ok(found)) => {
                self.health.answered(false);
                let found = found.as_ref().and_then(object::read);
                let found = found.map(|(_, object, version)| (object, version));
                Some(ApiEvent::Found(id, key, found))
            }
            Ok(Err(error)) => {
                self.failed(sent, &name, text(error));
                None
            }
            Err(_) => {
                self.silent(sent, &name);
                None
            }
        }
    }

    /// Waits, if other requests failed, and returns the time at which this one is sent.
    async fn begin(&self) -> BootTime {
        let pause = self.health.pause(self.pause, RandomState::new().hash_one(()));
        if !pause.is_zero() {
            tokio::time::sleep(pause).await;
        }
        self.health.sent();
        clock::boot_now()
    }

    /// Counts and logs that there is no answer yet.
    fn silent(&self, sent: BootTime, name: &str) {
        self.failed(sent, name, format!("no answer within {:?}", self.patience));
    }

    /// Counts and logs a failure. A write may have taken effect all the same, or may still do so.
    fn failed(&self, sent: BootTime, name: &str, why: String) -> Answer {
        let lease = name;
        if self.health.failed(sent, why.clone()) {
            tracing::warn!(lease, why, "the API server does not serve Leases");
        } else {
            tracing::debug!(lease, why, "the API server does not serve Leases");
        }
        Answer::Unknown
    }
}

/// Whether the answer says that the object has another version by now, or does not exist.
const fn is_conflict(code: u16, is_update: bool) -> bool {
    // A create is answered with 404 if the namespace is missing, which is no conflict.
    code == 409 || (code == 404 && is_update)
}

fn text(error: kube::Error) -> String {
    format!("{:#}", anyhow::Error::new(error))
}

/// For people: the election never compares clocks.
#[expect(clippy::disallowed_methods, reason = "edge: times in objects are for people")]
fn now() -> Timestamp {
    Timestamp::try_from(std::time::SystemTime::now()).unwrap_or(Timestamp::UNIX_EPOCH)
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use herald_leader_election::SessionState;
    use herald_leader_election::lease::{Protocol, SessionObject};
    use http::{Request, Response};
    use kube::Client;
    use kube::client::Body;

    use super::*;

    /// Long enough for any machine.
    const LONG: Duration = Duration::from_secs(120);

    /// An API server that does what it is asked to once it is allowed to.
    fn client(allowed: Arc<Semaphore>) -> Client {
        let service = tower::service_fn(move |request: Request<Body>| {
            let allowed = Arc::clone(&allowed);
            async move {
                allowed.acquire().await.unwrap().forget();
                let body = request.into_body().collect_bytes().await.unwrap();
                let mut lease: Lease = serde_json::from_slice(&body).unwrap();
                lease.metadata.uid = Some("u".into());
                lease.metadata.resource_version = Some("2".into());
                Ok::<_, Infallible>(Response::new(Body::from(serde_json::to_vec(&lease).unwrap())))
            }
        });
        Client::new(service, "herald-system")
    }

    #[tokio::test]
    async fn a_write_is_not_given_up_while_the_session_lasts() {
        let (allowed, health) = (Arc::new(Semaphore::new(0)), Health::default());
        let api = Api::namespaced(client(Arc::clone(&allowed)), "herald-system");
        let timing = LeaseTiming { renew: Duration::from_millis(50), ttl: LONG };
        let (events, mut received) = mpsc::unbounded_channel();
        let requests = Requests::new(api, "n1".into(), timing, events, health.clone());
        let (ask, asked) = mpsc::unbounded_channel();
        let task = tokio::spawn(requests.serve(asked));
        let session = SessionObject {
            protocol: Protocol::Two,
            ttl: LONG,
            place: "here".into(),
            epoch: 1,
            since: 1,
            state: SessionState::Open,
            renewal: 1,
            draining: false,
            drained: false,
            facts: Arc::from(&b""[..]),
        };
        let (key, object) = (ObjectKey::Session("n1".into()), Some(Object::Session(session)));
        ask.send(ApiRequest::Write(Write { id: 7, key, expected: None, object })).unwrap();
        let is_late = async {
            while health.state().outage.is_none() {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        };
        timeout(LONG, is_late).await.expect("the next renewal would be due");
        allowed.add_permits(1);
        let event = timeout(LONG, received.recv()).await.expect("it is answered late");
        let written = Answer::Written(Version("u/2".into()));
        assert_eq!(event, Some(ApiEvent::Answered(7, written)));
        assert_eq!(health.state().outage, None);
        task.abort();
    }
}
