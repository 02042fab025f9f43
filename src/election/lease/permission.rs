//! Whether this speaker may announce, although speakers that elect in another way may run (edge);
//! [`super::interlock`] has the rules, and why they suffice.
//!
//! The permission is never given on a guess: while the API server does not answer, it is refused.
//! Once a raft speaker has the permission it keeps it, and does not need the API server any more.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use herald_leader_election::lease::Object;
use herald_leader_election::model::SessionState;
use herald_leader_election::{BootTime, NodeName, View, clock};
use k8s_openapi::api::coordination::v1::Lease;
use kube::api::{DeleteParams, ListParams, PostParams, Preconditions};
use kube::{Api, Client};
use tokio::sync::watch;

use super::interlock::{self, Answer, Marker, MarkerState, SeenSessions, Session};
use super::marker::{self, RaftSpeaker};
use super::object::{self, KIND};
use crate::status::wait_reason::{Wait, WaitReason};

/// The longest time that a check may take.
const LIMIT: Duration = Duration::from_secs(5);
/// The time between two checks while the permission is refused.
const PAUSE: Duration = Duration::from_millis(500);

/// Whether this speaker may announce.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Permission {
    /// It may, until it ends.
    Granted,
    /// It may in the session of this epoch.
    GrantedIn(u64),
    /// It may not.
    Refused(Wait),
}

impl Permission {
    /// Whether the speaker may announce in the session of that epoch.
    pub const fn allows(&self, epoch: u64) -> bool {
        match self {
            Self::Granted => true,
            Self::GrantedIn(allowed) => *allowed == epoch,
            Self::Refused(_) => false,
        }
    }

    /// Why not, if it may not.
    pub fn wait_reason(&self, epoch: u64) -> Option<Wait> {
        match self {
            Self::Refused(reason) => Some(reason.clone()),
            _ if self.allows(epoch) => None,
            _ => Some(unchecked(NOT_CHECKED)),
        }
    }
}

/// Looks for speakers that elect in another way, and grants or refuses the permission.
pub struct Checker {
    api: Api<Lease>,
    namespace: String,
    me: NodeName,
    permission: watch::Sender<Permission>,
}

/// What the API server shows.
struct Seen {
    markers: Vec<Marker>,
    own: Option<Lease>,
    sessions: Vec<Session>,
    leases: Vec<Lease>,
}

impl Checker {
    /// A checker and the permission that it decides about, which is refused at first.
    #[must_use]
    pub fn new(
        client: Client,
        namespace: &str,
        me: NodeName,
    ) -> (Self, watch::Receiver<Permission>) {
        let (permission, receiver) = watch::channel(Permission::Refused(unchecked(NOT_CHECKED)));
        let api = Api::namespaced(client, namespace);
        (Self { api, namespace: namespace.to_owned(), me, permission }, receiver)
    }

    /// Checks for a raft speaker until it has the permission. Never returns.
    pub async fn run_for_raft(self, speaker: RaftSpeaker) {
        let mut sessions = SeenSessions::default();
        loop {
            match within(self.check_for_raft(&mut sessions, speaker)).await {
                Ok(Answer::Announce) => break,
                other => self.refuse(other),
            }
            tokio::time::sleep(PAUSE).await;
        }
        self.permission.send_replace(Permission::Granted);
        remove_undecided(&self.api).await;
        pending().await
    }

    /// Checks for a speaker by Leases, in each of its sessions anew. Returns when the election ends.
    pub async fn run_for_leases(self, mut view: watch::Receiver<Arc<View>>) {
        let started = clock::boot_now();
        loop {
            let seen = view.borrow_and_update().clone();
            let is_due = seen.is_settled() && !self.permission.borrow().allows(seen.epoch);
            if is_due {
                match within(self.check_for_leases(started)).await {
                    Ok(Answer::Announce) => {
                        self.permission.send_replace(Permission::GrantedIn(seen.epoch));
                    }
                    other => self.refuse(other),
                }
            }
            let is_refused = is_due && !self.permission.borrow().allows(seen.epoch);
            tokio::select! {
                changed = view.changed() => if changed.is_err() { return },
                () = tokio::time::sleep(PAUSE), if is_refused => {}
            }
        }
    }

    /// Writes this speaker's marker, then looks for sessions (rules 2 and 4 of `interlock`).
    async fn check_for_raft(
        &self,
        sessions: &mut SeenSessions,
        speaker: RaftSpeaker,
    ) -> anyhow::Result<Answer> {
        let mut seen = self.look().await?;
        let mut answer = sessions.check(&seen.markers, &seen.sessions, clock::boot_now());
        let mut state = seen.own.as_ref().map(marker::state);
        if answer == Answer::Announce && state != Some(MarkerState::Announcing) {
            let claimed = self.write_marker(seen.own.as_ref(), MarkerState::Claimed, speaker).await;
            if seen.own.is_none() && claimed.as_ref().is_err_and(is_without_namespace) {
                // Without the namespace there are no Leases, so nobody elects by them.
                return Ok(Answer::Announce);
            }
            claimed?;
            seen = self.look().await?;
            answer = sessions.check(&seen.markers, &seen.sessions, clock::boot_now());
            state = seen.own.as_ref().map(marker::state);
            if answer == Answer::Announce {
                self.write_marker(seen.own.as_ref(), MarkerState::Announcing, speaker).await?;
            }
        }
        if let Answer::Wait { dead, .. } = &answer {
            if state == Some(MarkerState::Claimed) {
                self.write_marker(seen.own.as_ref(), MarkerState::Waiting, speaker).await?;
            }
            for lease in seen.leases.iter().filter(|it| is_of(it, dead)) {
                self.revoke(lease).await?;
            }
        }
        Ok(answer)
    }

    /// Looks for markers; this speaker is visible by its open session (rule 1).
    async fn check_for_leases(&self, started: BootTime) -> anyhow::Result<Answer> {
        let (markers, own) = self.markers().await?;
        let answer = interlock::check(&self.me, &markers, started, clock::boot_now());
        if let (Answer::Wait { dead, .. }, Some(own)) = (&answer, own)
            && !dead.is_empty()
        {
            self.remove_marker(&own).await?;
        }
        Ok(answer)
    }

    async fn look(&self) -> anyhow::Result<Seen> {
        // Without a resourceVersion the API server answers with the latest state.
        let list = ListParams::default().labels(&format!("{KIND}=session"));
        let leases = self.api.list(&list).await.context("cannot list sessions")?.items;
        let sessions = leases.iter().filter_map(session).collect();
        let (markers, own) = self.markers().await?;
        Ok(Seen { markers, own, sessions, leases })
    }

    async fn markers(&self) -> anyhow::Result<(Vec<Marker>, Option<Lease>)> {
        let list = ListParams::default().labels(marker::SPEAKER);
        let leases = self.api.list(&list).await.context("cannot list raft speakers")?.items;
        let markers = leases.iter().filter_map(marker::read).collect();
        let name = marker::name(&self.me);
        let own = leases.into_iter().find(|it| it.metadata.name.as_ref() == Some(&name));
        Ok((markers, own))
    }

    async fn write_marker(
        &self,
        own: Option<&Lease>,
        state: MarkerState,
        speaker: RaftSpeaker,
    ) -> anyhow::Result<()> {
        let lease = marker::lease(&self.me, own, state, speaker);
        let params = PostParams::default();
        let written = match own {
            None => self.api.create(&params, &lease).await,
            Some(_) => self.api.replace(&marker::name(&self.me), &params, &lease).await,
        };
        written.context("cannot write this speaker's marker")?;
        Ok(())
    }

    /// Ends a session that was not renewed, if it still has the same version.
    async fn revoke(&self, lease: &Lease) -> anyhow::Result<()> {
        let node = lease.metadata.name.as_deref().unwrap_or_default();
        let revoked = object::revoked(lease.clone());
        tracing::info!(lease = node, "ending the session of a dead speaker that elected by Leases");
        self.api
            .replace(node, &PostParams::default(), &revoked)
            .await
            .context("cannot end a session")?;
        Ok(())
    }

    async fn remove_marker(&self, lease: &Lease) -> anyhow::Result<()> {
        self.api
            .delete(&marker::name(&self.me), &as_seen(lease))
            .await
            .context("cannot remove a marker")?;
        Ok(())
    }

    fn refuse(&self, answer: anyhow::Result<Answer>) {
        let reason = match answer {
            Ok(Answer::Wait { alive, dead }) => self.other_back_end(&[alive, dead].concat()),
            Ok(Answer::Announce) => return,
            Err(error) => {
                unchecked(&format!("cannot ask the API server for other speakers: {error:#}"))
            }
        };
        let Wait { reason: label, message } = &reason;
        if *self.permission.borrow() != Permission::Refused(reason.clone()) {
            tracing::warn!(reason = label.label(), message, "no permission to announce");
            self.permission.send_replace(Permission::Refused(reason));
        }
    }

    fn other_back_end(&self, nodes: &[NodeName]) -> Wait {
        let nodes: Vec<_> = nodes.iter().map(NodeName::to_string).collect();
        let (nodes, namespace) = (nodes.join(", "), &self.namespace);
        let message = format!(
            "speakers that elect in another way (--election) may announce on {nodes}: waiting until \
             they have ended. If a node with a raft speaker is gone for good: kubectl delete lease -n \
             {namespace} raft-NODE"
        );
        Wait { reason: WaitReason::OtherBackEnd, message }
    }
}

/// Removes a raft speaker's marker, after it has ended in good order.
pub async fn remove_own_marker(client: Client, namespace: &str, me: &NodeName) {
    let api: Api<Lease> = Api::namespaced(client, namespace);
    let _ = tokio::time::timeout(LIMIT, remove_undecided(&api)).await;
    let name = marker::name(me);
    let removed = tokio::time::timeout(LIMIT, api.delete(&name, &DeleteParams::default())).await;
    if !matches!(removed, Ok(Ok(_))) {
        tracing::warn!(lease = name, "cannot remove this speaker's marker");
    }
}

/// Removes the Leases by which nothing is decided while raft speakers announce: claims, and sessions that
/// have ended. Without markers they would say that Leases decided last (`in_force`).
async fn remove_undecided(api: &Api<Lease>) {
    let remove = async {
        for lease in api.list(&ListParams::default().labels(KIND)).await?.items {
            let Some(name) = lease.metadata.name.as_deref().filter(|_| session(&lease).is_none())
            else {
                continue;
            };
            match api.delete(name, &as_seen(&lease)).await {
                // Another speaker has removed it, or somebody needs it again.
                Err(kube::Error::Api(answer)) if matches!(answer.code, 404 | 409) => {}
                removed => drop(removed?),
            }
        }
        Ok::<_, kube::Error>(())
    };
    if let Err(error) = remove.await {
        tracing::debug!(%error, "cannot remove the Leases of an earlier election");
    }
}

/// To delete an object only if it still is as it was seen.
fn as_seen(lease: &Lease) -> DeleteParams {
    let (uid, resource_version) =
        (lease.metadata.uid.clone(), lease.metadata.resource_version.clone());
    DeleteParams::default().preconditions(Preconditions { uid, resource_version })
}

async fn within(check: impl Future<Output = anyhow::Result<Answer>>) -> anyhow::Result<Answer> {
    tokio::time::timeout(LIMIT, check).await.context("no answer in time")?
}

fn is_without_namespace(error: &anyhow::Error) -> bool {
    let cause = error.downcast_ref::<kube::Error>();
    matches!(cause, Some(kube::Error::Api(answer)) if answer.code == 404)
}

/// Part of the message before the first check.
const NOT_CHECKED: &str = "it has not looked yet for speakers that elect in another way";

fn unchecked(message: &str) -> Wait {
    Wait { reason: WaitReason::BackEndUnchecked, message: message.to_owned() }
}

fn session(lease: &Lease) -> Option<Session> {
    match object::read(lease)? {
        (herald_leader_election::lease::ObjectKey::Session(node), Object::Session(it), version)
            if it.state == SessionState::Open =>
        {
            Some(Session { node, version, ttl: it.ttl })
        }
        _ => None,
    }
}

fn is_of(lease: &Lease, nodes: &[NodeName]) -> bool {
    session(lease).is_some_and(|session| nodes.contains(&session.node))
}

#[cfg(test)]
mod tests;
