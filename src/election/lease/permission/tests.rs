//! Markers and permissions by themselves, and the checker against an API server of Leases.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Mutex;

use herald_leader_election::lease::{ObjectKey, Protocol, SessionObject};
use http::{Method, Request, Response};
use k8s_openapi::jiff::Timestamp;
use kube::client::Body;
use serde_json::{Value, json};
use tokio::time::timeout;

use super::*;
use crate::fixture::view;

/// Long enough for any machine.
const LONG: Duration = Duration::from_secs(120);
/// The shortest that a Lease can say.
const TTL: Duration = Duration::from_secs(1);
const SPEAKER: RaftSpeaker = RaftSpeaker { ttl: TTL, port: 7946 };

#[test]
fn a_permission_counts_for_the_session_it_was_granted_in() {
    assert!(Permission::Granted.allows(3) && Permission::GrantedIn(3).allows(3));
    assert_eq!(
        Permission::GrantedIn(3).wait_reason(4).unwrap().reason,
        WaitReason::BackEndUnchecked
    );
    let refused = Permission::Refused(unchecked("because"));
    assert_eq!(refused.wait_reason(3).unwrap().message, "because");
    assert!(!refused.allows(3));
    assert_eq!(Permission::GrantedIn(3).wait_reason(3), None);
}

/// An API server of Leases; a write that names another version is refused.
#[derive(Default)]
struct Server {
    leases: BTreeMap<String, Lease>,
    version: u64,
    /// The requests, in order.
    requests: Vec<String>,
    /// Comes to be at the very moment at which the first marker does.
    rival: Option<Lease>,
    is_down: bool,
    /// Nothing can be created.
    is_without_namespace: bool,
}

type Shared = Arc<Mutex<Server>>;

fn client(server: &Shared) -> Client {
    let server = Arc::clone(server);
    let service = tower::service_fn(move |request: Request<Body>| {
        let server = Arc::clone(&server);
        async move {
            let (parts, body) = request.into_parts();
            let body = body.collect_bytes().await.unwrap();
            let (code, answer) = match server.lock().unwrap().answer(&parts, &body) {
                Ok(answer) => (200, answer),
                Err(code) => {
                    let answer = json!({"kind": "Status", "status": "Failure", "code": code});
                    (code, answer)
                }
            };
            let body = Body::from(serde_json::to_vec(&answer).unwrap());
            Ok::<_, Infallible>(Response::builder().status(code).body(body).unwrap())
        }
    });
    Client::new(service, "herald-system")
}

impl Server {
    fn with(leases: impl IntoIterator<Item = Lease>) -> Self {
        let mut server = Self::default();
        leases.into_iter().for_each(|lease| drop(server.put(lease)));
        server
    }

    fn answer(&mut self, request: &http::request::Parts, body: &[u8]) -> Result<Value, u16> {
        if self.is_down {
            return Err(503);
        }
        let name = request.uri.path().rsplit('/').next().unwrap();
        if request.method == Method::GET {
            let is_for_marks = request.uri.query().unwrap().contains("speaker");
            let (label, what) =
                if is_for_marks { (marker::SPEAKER, "markers") } else { (KIND, "sessions") };
            self.requests.push(format!("look for {what}"));
            let has = |lease: &&Lease| lease.metadata.labels.as_ref().unwrap().contains_key(label);
            let items: Vec<_> = self.leases.values().filter(has).collect();
            let meta = json!({"resourceVersion": "1"});
            return Ok(json!({"kind": "LeaseList", "metadata": meta, "items": items}));
        }
        if request.method == Method::DELETE {
            self.requests.push(format!("remove {name}"));
            self.leases.remove(name).ok_or(404_u16)?;
            return Ok(json!({"kind": "Status", "status": "Success"}));
        }
        if self.is_without_namespace {
            return Err(404);
        }
        let lease: Lease = serde_json::from_slice(body).unwrap();
        let known = self.leases.get(lease.metadata.name.as_ref().unwrap());
        let known = known.and_then(|known| known.metadata.resource_version.as_ref());
        if known != lease.metadata.resource_version.as_ref() {
            return Err(409);
        }
        let annotations = lease.metadata.annotations.as_ref().unwrap();
        let state =
            annotations.get(marker::STATE).or_else(|| annotations.get("herald.io/state")).unwrap();
        self.requests.push(format!("{} {state}", lease.metadata.name.as_ref().unwrap()));
        if let Some(rival) = self.rival.take() {
            self.put(rival);
        }
        Ok(serde_json::to_value(self.put(lease)).unwrap())
    }

    fn put(&mut self, mut lease: Lease) -> Lease {
        self.version += 1;
        lease.metadata.uid.get_or_insert_with(|| format!("u{}", self.version));
        lease.metadata.resource_version = Some(self.version.to_string());
        self.leases.insert(lease.metadata.name.clone().unwrap(), lease.clone());
        lease
    }
}

/// The open session of a speaker by Leases.
fn open_session(node: &str) -> Lease {
    let session = SessionObject {
        protocol: Protocol::Two,
        ttl: TTL,
        place: "here".into(),
        epoch: 1,
        since: 1,
        state: SessionState::Open,
        renewal: 1,
        draining: false,
        drained: false,
        facts: Arc::from(&b""[..]),
    };
    let (key, object) = (ObjectKey::Session(node.into()), Object::Session(session));
    object::lease(&key, &object, None, Timestamp::UNIX_EPOCH)
}

fn marker_of(node: &str, state: MarkerState) -> Lease {
    marker::lease(&node.into(), None, state, SPEAKER)
}

fn checker(server: &Shared) -> (Checker, watch::Receiver<Permission>) {
    Checker::new(client(server), "herald-system", "n1".into())
}

async fn until(
    permission: &mut watch::Receiver<Permission>,
    condition: impl FnMut(&Permission) -> bool,
) -> Permission {
    let found = timeout(LONG, permission.wait_for(condition)).await;
    found.expect("this permission is never given").expect("the checker has ended").clone()
}

fn waits_for(node: &str) -> impl FnMut(&Permission) -> bool {
    let named = format!("may announce on {node}:");
    move |permission| {
        let Permission::Refused(why) = permission else { return false };
        why.reason == WaitReason::OtherBackEnd && why.message.contains(&named)
    }
}

/// The first look finds nobody; when the marker is written another speaker has started.
#[tokio::test]
async fn a_raft_speaker_looks_again_after_writing_its_marker() {
    let rival = Some(open_session("n2"));
    let server = Shared::new(Mutex::new(Server { rival, ..Server::default() }));
    let (checker, mut permission) = checker(&server);
    let task = tokio::spawn(checker.run_for_raft(SPEAKER));
    until(&mut permission, waits_for("n2")).await;
    let look = ["look for sessions", "look for markers"];
    let first = [&look[..], &["raft-n1 claimed"], &look, &["raft-n1 waiting"]].concat();
    assert_eq!(server.lock().unwrap().requests[..first.len()], first);
    // Nobody renews the session, so its speaker is dead and the session is revoked.
    until(&mut permission, |permission| *permission == Permission::Granted).await;
    let removed = async {
        while server.lock().unwrap().leases.contains_key("node-n2") {
            tokio::task::yield_now().await;
        }
    };
    timeout(LONG, removed).await.expect("what Leases decided stays");
    let asked = server.lock().unwrap().requests.clone();
    let granted = [&["raft-n1 claimed"], &look[..], &["raft-n1 speaking"]].concat();
    let ended = ["look for sessions", "remove node-n2"];
    let last = [&["node-n2 revoked"], &look[..], &granted, &ended].concat();
    assert_eq!(asked[asked.len() - last.len()..], last);
    task.abort();
}

#[tokio::test]
async fn the_permission_is_refused_while_the_api_server_does_not_answer() {
    let server = Shared::new(Mutex::new(Server { is_down: true, ..Server::default() }));
    let (checker, mut permission) = checker(&server);
    let task = tokio::spawn(checker.run_for_raft(SPEAKER));
    until(&mut permission, |permission| {
        let why = permission.wait_reason(1).unwrap();
        why.reason == WaitReason::BackEndUnchecked
            && why.message.contains("cannot ask the API server")
    })
    .await;
    server.lock().unwrap().is_down = false;
    until(&mut permission, |permission| *permission == Permission::Granted).await;
    task.abort();
}

#[tokio::test]
async fn without_the_namespace_nobody_elects_by_leases() {
    let server = Server { is_without_namespace: true, ..Server::default() };
    let server = Shared::new(Mutex::new(server));
    let (checker, mut permission) = checker(&server);
    let task = tokio::spawn(checker.run_for_raft(SPEAKER));
    until(&mut permission, |permission| *permission == Permission::Granted).await;
    task.abort();
}

#[tokio::test]
async fn a_speaker_by_leases_looks_in_each_of_its_sessions_and_not_before() {
    let announcing = || marker_of("n2", MarkerState::Announcing);
    let server = Shared::new(Mutex::new(Server::with([announcing()])));
    let (checker, mut permission) = checker(&server);
    let mut seen = view(1);
    seen.epoch = 2;
    let (views, receiver) = watch::channel(Arc::new(seen.clone()));
    let task = tokio::spawn(checker.run_for_leases(receiver));
    for _ in 0..1000 {
        tokio::task::yield_now().await;
    }
    assert_eq!(
        server.lock().unwrap().requests,
        [""; 0],
        "it has no session yet, so nobody can see it"
    );
    for epoch in [2, 3] {
        seen.epoch = epoch;
        seen.sessions.get_mut(&NodeName::from("n1")).unwrap().epoch = epoch;
        views.send_replace(Arc::new(seen.clone()));
        until(&mut permission, waits_for("n2")).await;
        server.lock().unwrap().leases.clear();
        until(&mut permission, |permission| *permission == Permission::GrantedIn(epoch)).await;
        server.lock().unwrap().put(announcing());
    }
    drop(views);
    timeout(LONG, task).await.expect("it ends with the election").unwrap();
}

#[tokio::test]
async fn a_speaker_by_leases_removes_the_marker_that_its_own_node_left() {
    let server = Shared::new(Mutex::new(Server::with([marker_of("n1", MarkerState::Waiting)])));
    let (checker, mut permission) = checker(&server);
    let (_views, receiver) = watch::channel(Arc::new(view(1)));
    let task = tokio::spawn(checker.run_for_leases(receiver));
    until(&mut permission, |permission| *permission == Permission::GrantedIn(1)).await;
    let asked = server.lock().unwrap().requests.clone();
    assert_eq!(asked, ["look for markers", "remove raft-n1", "look for markers"]);
    task.abort();
}
