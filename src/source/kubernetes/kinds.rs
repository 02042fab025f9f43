//! Edge: starts and stops the watches of the kinds of MetalLB, Cilium and the Gateway API.
//!
//! These kinds exist only while their CustomResourceDefinitions are installed. They are watched in
//! the version that Herald prefers, of those that the API server serves.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::StreamExt;
use herald_leader_election::clock;
use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use kube::ResourceExt;
use kube::api::{Api, ApiResource, GroupVersionKind, PartialObjectMeta};
use kube::runtime::WatchStreamExt;
use kube::runtime::watcher::{self, Event, watcher};

use super::outage::Outages;
use super::watches::{Watches, is_interruption, is_long, log_event};
use crate::source::object::Kind;
use crate::source::watch_state::Message;

/// The time until the next check whether a new definition is in effect.
const RETRY: Duration = Duration::from_millis(500);

const CUSTOM: [Kind; 6] = [
    Kind::IpAddressPool,
    Kind::L2Advertisement,
    Kind::CiliumPool,
    Kind::CiliumPolicy,
    Kind::Gateway,
    Kind::HttpRoute,
];

/// Starts a watch when a definition is installed, and stops it when the definition is removed. Ends
/// only if a watch ends, which should not happen; returns its name.
pub async fn follow(mut watches: Watches) -> String {
    // Only metadata: the schemas of all definitions in a cluster are many megabytes.
    let definitions: Api<PartialObjectMeta<CustomResourceDefinition>> =
        Api::all(watches.client.clone());
    let watch = || watcher(definitions.clone(), watcher::Config::default()).default_backoff();
    let mut events = std::pin::pin!(watch());
    let mut installed = BTreeSet::new();
    let mut listing = None;
    let mut outages = Outages::default();
    let mut interrupted = None;
    loop {
        let unwatched =
            installed.iter().filter(|it| listing.is_none() && !watches.is_watched(**it));
        let retry =
            unwatched.map(|kind: &Kind| if kind.is_route() { RETRY * 20 } else { RETRY }).min();
        tokio::select! {
            event = events.next() => match event
                .inspect(|event| log_event(&mut outages, "customresourcedefinitions", event))
            {
                None => return "CustomResourceDefinitions".to_owned(),
                Some(Ok(Event::Init)) => listing = Some(BTreeSet::new()),
                Some(Ok(Event::InitApply(it))) => {
                    listing.get_or_insert_default().extend(kind(&it.name_any()));
                }
                Some(Ok(Event::InitDone)) => installed = listing.take().unwrap_or_default(),
                Some(Ok(Event::Apply(it))) => installed.extend(kind(&it.name_any())),
                Some(Ok(Event::Delete(it))) => {
                    if let Some(kind) = kind(&it.name_any()) {
                        installed.remove(&kind);
                    }
                }
                Some(Err(error)) => {
                    // After a long outage there may be another state, so everything is listed again.
                    let since = *interrupted.get_or_insert(clock::boot_now());
                    if is_interruption(&error) && is_long(since) {
                        events.set(watch());
                    }
                    continue;
                }
            },
            Some(ended) = watches.all.join_next() => match ended {
                Ok(scope) => return scope.kind.plural().to_owned(),
                Err(error) if error.is_cancelled() => continue,
                Err(error) => return error.to_string(),
            },
            () = tokio::time::sleep(retry.unwrap_or_default()), if retry.is_some() => {}
        }
        interrupted = None;
        if listing.is_none() {
            update_watches(&mut watches, &installed).await;
        }
    }
}

async fn update_watches(watches: &mut Watches, installed: &BTreeSet<Kind>) {
    let mut all_known = true;
    for kind in CUSTOM {
        match (installed.contains(&kind), watches.is_watched(kind)) {
            (true, false) => match served(watches, kind).await {
                Some(resource) => {
                    tracing::info!(
                        kind = kind.name(),
                        api_version = resource.api_version,
                        "watching"
                    );
                    watches.start(kind, resource).await;
                }
                // An old Gateway API may serve no version that is read, and must keep no speaker from starting.
                None => all_known &= kind.is_route(),
            },
            (false, true) => {
                tracing::info!(kind = kind.name(), "not installed any more");
                watches.stop(kind).await;
            }
            _ => {}
        }
    }
    if all_known {
        let _ = watches.messages.send(Message::KindsKnown).await;
    }
}

/// The resource in the preferred version that the API server serves. The versions of a new
/// definition come into effect one after the other. So the first request only shows that the
/// definition is in effect, and the second one shows which versions there are.
async fn served(watches: &Watches, kind: Kind) -> Option<ApiResource> {
    preferred(watches, kind).await?;
    preferred(watches, kind).await
}

async fn preferred(watches: &Watches, kind: Kind) -> Option<ApiResource> {
    for api_version in kind.api_versions() {
        let Ok(list) = watches.client.list_api_group_resources(api_version).await else { continue };
        if list.resources.iter().any(|resource| resource.name == kind.plural()) {
            return Some(resource(kind, api_version));
        }
    }
    None
}

/// The resource of a kind that is part of Kubernetes.
pub fn built_in(kind: Kind) -> ApiResource {
    resource(kind, kind.api_versions()[0])
}

fn resource(kind: Kind, api_version: &str) -> ApiResource {
    let (group, version) = api_version.split_once('/').unwrap_or(("", api_version));
    ApiResource::from_gvk_with_plural(
        &GroupVersionKind::gvk(group, version, kind.name()),
        kind.plural(),
    )
}

/// The kind that a definition with this name defines.
fn kind(definition: &str) -> Option<Kind> {
    CUSTOM.into_iter().find(|kind| {
        let group = kind.api_versions()[0].split_once('/').map_or("", |(group, _)| group);
        definition.split_once('.') == Some((kind.plural(), group))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn knows_definitions_by_name() {
        assert_eq!(kind("ipaddresspools.metallb.io"), Some(Kind::IpAddressPool));
        assert_eq!(kind("ciliuml2announcementpolicies.cilium.io"), Some(Kind::CiliumPolicy));
        assert_eq!(kind("services.example.com"), None);
        assert_eq!(kind("ipaddresspools.example.com"), None);
    }
}
