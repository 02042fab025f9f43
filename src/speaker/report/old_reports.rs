//! Which reports in the API server are about something that is gone, and their end (edge).
//!
//! Each speaker deletes its own when they are not true any more ([`OwnNames`]). It cannot if its node was
//! removed, or if it was killed and its Service deleted meanwhile; then the allocator does ([`delete`]).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use herald_leader_election::BootTime;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::api::{Api, DeleteParams, ListParams, Preconditions};
use kube::{Client, Resource};
use serde::de::DeserializeOwned;
use tokio::sync::watch;

use crate::api::metallb::{ConfigurationState, ServiceL2Status};
use crate::observed::{Observed, Service, ServiceName};
use crate::shared::Shared;

/// The writer has deleted an object by then, or the allocator will.
const REMEMBERED: Duration = Duration::from_secs(600);
/// Speakers of nodes that come and go have this long to do it themselves.
const PATIENCE: Duration = Duration::from_secs(5);
/// The time between two attempts.
const AGAIN: Duration = Duration::from_secs(30);
/// How often the allocator looks although no Node has come or gone.
const REGULARLY: Duration = Duration::from_secs(3600);

/// The names of this node's ServiceL2Status objects that may exist, each with the time of its last use
/// (pure).
#[derive(Debug, Default)]
pub(crate) struct OwnNames(BTreeMap<String, BootTime>);

impl OwnNames {
    /// Adds names that are in use now.
    pub fn add(&mut self, names: impl IntoIterator<Item = String>, now: BootTime) {
        self.0.extend(names.into_iter().map(|name| (name, now)));
    }

    pub fn all(&mut self, now: BootTime) -> BTreeSet<String> {
        self.0.retain(|_, used| now.since(*used) < REMEMBERED);
        self.0.keys().cloned().collect()
    }
}

/// What there is in the cluster.
#[derive(Debug, PartialEq)]
pub(crate) struct Present {
    nodes: BTreeSet<String>,
    /// Unknown while some cannot be read.
    services: Option<Shared<BTreeMap<ServiceName, Arc<Service>>>>,
}

impl Present {
    pub fn of(observed: &Observed) -> Self {
        let nodes = observed.nodes.keys().cloned().collect();
        let is_known = !observed.services_incomplete && observed.unreadable_services.is_empty();
        Self { nodes, services: is_known.then(|| observed.services.clone()) }
    }

    pub const fn nodes(&self) -> &BTreeSet<String> {
        &self.nodes
    }

    /// Whether Herald wrote the object about a node or a Service that is gone.
    fn lacks(&self, object: &ObjectMeta) -> bool {
        let label = |name: &str| object.labels.as_ref()?.get(name).cloned();
        let node = label("metallb.io/node").or_else(|| label("metallb.io/node-name"));
        let service = label("metallb.io/service-namespace").zip(label("metallb.io/service-name"));
        let service = service.map(|(namespace, name)| ServiceName::new(namespace, name));
        let is_gone = |name| self.services.as_ref().is_some_and(|it| !it.contains_key(name));
        is_heralds(object.name.as_deref().unwrap_or_default())
            && (node.is_some_and(|node| !self.nodes.contains(&node))
                || service.as_ref().is_some_and(is_gone))
    }
}

/// MetalLB's objects may lie in the same namespace, under names of its own.
pub(crate) fn is_heralds(name: &str) -> bool {
    let is_hash = |it: &str| it.len() == 16 && it.bytes().all(|byte| byte.is_ascii_hexdigit());
    name.starts_with("herald-speaker-") || name.strip_prefix("l2-").is_some_and(is_hash)
}

/// While this node is the allocator, deletes reports about what is gone. Never returns.
pub(crate) async fn delete(
    client: Client,
    namespace: String,
    mut present: watch::Receiver<Option<Present>>,
) {
    let statuses = Api::<ServiceL2Status>::namespaced(client.clone(), &namespace);
    let states = Api::<ConfigurationState>::namespaced(client, &namespace);
    while present.wait_for(Option::is_some).await.is_ok() {
        tokio::time::sleep(PATIENCE).await;
        present.mark_unchanged();
        let all = async {
            delete_from(&statuses, &present).await?;
            delete_from(&states, &present).await
        };
        let wait = match all.await {
            Ok(()) => REGULARLY,
            Err(error) => {
                tracing::debug!(%error, "cannot delete reports about what is gone");
                AGAIN
            }
        };
        let _ = tokio::time::timeout(wait, present.changed()).await;
    }
    std::future::pending().await
}

async fn delete_from<K>(
    api: &Api<K>,
    present: &watch::Receiver<Option<Present>>,
) -> kube::Result<()>
where
    K: Resource<DynamicType = ()> + Clone + DeserializeOwned + std::fmt::Debug,
{
    let found = match api.list_metadata(&ListParams::default()).await {
        // The kind is not installed.
        Err(kube::Error::Api(answer)) if answer.code == 404 => return Ok(()),
        found => found?,
    };
    for object in found.items {
        let is_old = present.borrow().as_ref().is_some_and(|it| it.lacks(&object.metadata));
        let Some(name) = object.metadata.name.filter(|_| is_old) else { continue };
        // Only as it was seen: its node may be back.
        let preconditions = Some(Preconditions {
            uid: object.metadata.uid,
            resource_version: object.metadata.resource_version,
        });
        match api.delete(&name, &DeleteParams { preconditions, ..DeleteParams::default() }).await {
            Err(kube::Error::Api(answer)) if matches!(answer.code, 404 | 409) => {}
            deleted => drop(deleted?),
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::observed;

    const HASH: &str = "l2-0123456789abcdef";

    fn object(name: &str, labels: &[(&str, &str)]) -> ObjectMeta {
        let labels =
            labels.iter().map(|(key, value)| (format!("metallb.io/{key}"), (*value).into()));
        ObjectMeta {
            name: Some(name.into()),
            labels: Some(labels.collect()),
            ..ObjectMeta::default()
        }
    }

    #[test]
    fn reports_go_with_their_node_and_their_service() {
        let status = |node: &str, service: &str| {
            let labels =
                [("node", node), ("service-namespace", "default"), ("service-name", service)];
            object(HASH, &labels)
        };
        let state = |node: &str| object(&format!("herald-speaker-{node}"), &[("node-name", node)]);
        let present = Present::of(&observed());
        for (object, is_old) in [
            (status("n1", "echo"), false),
            (status("n1", "deleted"), true),
            (status("removed", "echo"), true),
            (state("n1"), false),
            (state("removed"), true),
            (object("herald-controller", &[("component-type", "controller")]), false),
            (ObjectMeta { name: Some("l2-x7k2p".into()), ..status("removed", "echo") }, false),
            (ObjectMeta { name: Some("speaker-removed".into()), ..state("removed") }, false),
        ] {
            assert_eq!(present.lacks(&object), is_old, "{object:?}");
        }
        let unsure = Present::of(&Observed { services_incomplete: true, ..observed() });
        assert!(
            !unsure.lacks(&status("n1", "deleted")) && unsure.lacks(&status("removed", "echo"))
        );
    }

    #[test]
    fn a_name_is_known_until_its_object_is_gone_for_certain() {
        let (mut names, at) = (OwnNames::default(), |s| BootTime(Duration::from_secs(s)));
        names.add(["a".to_owned(), "b".to_owned()], at(0));
        names.add(["b".to_owned()], at(300));
        assert_eq!(names.all(at(599)), ["a".to_owned(), "b".to_owned()].into());
        assert_eq!(names.all(at(600)), ["b".to_owned()].into());
    }
}
