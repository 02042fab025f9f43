//! How the speakers of a cluster elect (edge). `--election auto` goes by it, so that an upgrade never
//! changes it.
//!
//! The Leases show it. The first of these that is there counts:
//!
//! 1. a marker of a raft speaker that announces: speakers by Leases are silent (`interlock`)
//! 2. an open session: speakers by Leases announce, or did until the power failed
//! 3. another marker: raft speakers are about to announce
//! 4. an ended session: Leases decided last, since raft speakers remove those
//! 5. the first choice, which the first speaker of the cluster writes into the Lease `election`

use std::time::Duration;

use anyhow::Context;
use herald_leader_election::lease::Object;
use herald_leader_election::model::SessionState;
use k8s_openapi::api::coordination::v1::{Lease, LeaseSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::api::{ListParams, PostParams};
use kube::{Api, Client};

use super::interlock::MarkerState;
use super::marker::{self, PORT, annotation};
use super::object::{self, KIND};

/// How the speakers of a cluster elect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InForce {
    /// By Leases.
    Lease,
    /// By raft, and reach each other at this port.
    Raft {
        /// The TCP port.
        port: u16,
    },
}

impl InForce {
    const fn label(self) -> &'static str {
        match self {
            Self::Lease => "lease",
            Self::Raft { .. } => "raft",
        }
    }
}

/// The name of the Lease with the first choice.
const CHOICE: &str = "election";
/// Its annotation that says why, for people.
const WHY: &str = "herald.io/why";
/// The longest time that a request may take.
const LIMIT: Duration = Duration::from_secs(2);

/// How the cluster elects; `None` before its first speaker has chosen.
///
/// # Errors
///
/// If the API server does not answer.
pub async fn ask(client: &Client, namespace: &str) -> anyhow::Result<Option<InForce>> {
    let api: Api<Lease> = Api::namespaced(client.clone(), namespace);
    let select = |selector: &str| ListParams::default().labels(selector);
    let (sessions, markers) = (select(&format!("{KIND}=session")), select(marker::SPEAKER));
    let asked = async {
        let mut leases = api.list(&sessions).await?.items;
        leases.extend(api.list(&markers).await?.items);
        leases.extend(api.get_opt(CHOICE).await?);
        Ok::<_, kube::Error>(leases)
    };
    let leases = tokio::time::timeout(LIMIT, asked).await.context("no answer in time")?;
    Ok(of(&leases.context("cannot ask the API server how the cluster elects")?))
}

/// Writes the first choice down. Returns `false` if another speaker was first.
///
/// # Errors
///
/// If the API server refuses it or does not answer.
pub async fn write_choice(
    client: &Client,
    namespace: &str,
    chosen: InForce,
    why: &str,
) -> anyhow::Result<bool> {
    let api: Api<Lease> = Api::namespaced(client.clone(), namespace);
    let (params, lease) = (PostParams::default(), choice_lease(chosen, why));
    let created = tokio::time::timeout(LIMIT, api.create(&params, &lease)).await;
    match created.context("no answer in time")? {
        Ok(_) => Ok(true),
        Err(kube::Error::Api(answer)) if answer.code == 409 => Ok(false),
        Err(error) => Err(error).context("cannot write down how the cluster elects"),
    }
}

/// What the Leases show (pure).
fn of(leases: &[Lease]) -> Option<InForce> {
    let marker = |is_wanted: fn(MarkerState) -> bool| {
        let found = leases.iter().find(|it| marker::read(it).is_some_and(|it| is_wanted(it.state)));
        found.map(|lease| InForce::Raft { port: marker::port(lease) })
    };
    let session = |is_wanted: fn(SessionState) -> bool| {
        let found = leases.iter().filter_map(object::read).any(
            |(_, object, _)| matches!(object, Object::Session(session) if is_wanted(session.state)),
        );
        found.then_some(InForce::Lease)
    };
    marker(|state| state == MarkerState::Announcing)
        .or_else(|| session(|state| state == SessionState::Open))
        .or_else(|| marker(|_| true))
        .or_else(|| session(|_| true))
        .or_else(|| leases.iter().find_map(read_choice))
}

fn choice_lease(chosen: InForce, why: &str) -> Lease {
    let mut annotations = vec![(WHY, why.to_owned())];
    if let InForce::Raft { port } = chosen {
        annotations.push((PORT, port.to_string()));
    }
    let annotations = annotations.into_iter().map(|(name, value)| (name.to_owned(), value));
    Lease {
        metadata: ObjectMeta {
            name: Some(CHOICE.to_owned()),
            annotations: Some(annotations.collect()),
            ..ObjectMeta::default()
        },
        // `kubectl get leases` shows this field.
        spec: Some(LeaseSpec {
            holder_identity: Some(chosen.label().to_owned()),
            ..LeaseSpec::default()
        }),
    }
}

fn read_choice(lease: &Lease) -> Option<InForce> {
    if lease.metadata.name.as_deref() != Some(CHOICE) {
        return None;
    }
    match annotation(lease, PORT) {
        Some(_) => Some(InForce::Raft { port: marker::port(lease) }),
        None => Some(InForce::Lease),
    }
}

#[cfg(test)]
mod tests {
    use super::super::marker::RaftSpeaker;
    use super::*;

    fn marker(state: MarkerState, port: u16) -> Lease {
        let speaker = RaftSpeaker { ttl: Duration::from_secs(1), port };
        marker::lease(&"n1".into(), None, state, speaker)
    }

    fn open_session() -> Lease {
        let text = |text: &str| Some(text.to_owned());
        let metadata = ObjectMeta {
            name: text("node-n2"),
            uid: text("a"),
            resource_version: text("1"),
            ..ObjectMeta::default()
        };
        Lease { metadata, spec: None }
    }

    #[test]
    fn what_may_announce_is_in_force() {
        let raft = |port| Some(InForce::Raft { port });
        // From the strongest sign to the weakest.
        let signs = [
            (marker(MarkerState::Announcing, 3), raft(3)),
            (open_session(), Some(InForce::Lease)),
            (marker(MarkerState::Claimed, 2), raft(2)),
            (object::revoked(open_session()), Some(InForce::Lease)),
            (choice_lease(InForce::Raft { port: 1 }, "because"), raft(1)),
        ];
        for strongest in 0..signs.len() {
            let there = signs[strongest..].iter().rev();
            let leases: Vec<Lease> = there.map(|(lease, _)| lease.clone()).collect();
            assert_eq!(of(&leases), signs[strongest].1, "{strongest}");
        }
        assert_eq!(of(&[]), None);
        assert_eq!(of(&[choice_lease(InForce::Lease, "because")]), Some(InForce::Lease));
    }
}
