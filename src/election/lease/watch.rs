//! Watches Herald's Leases and reports every change to the election (edge).
//!
//! Every node renews its session more often than once in a ttl, and the watch shows this node's own
//! renewals too. So a watch that shows nothing for a ttl is broken, even if its connection looks
//! alive, and is started again: TCP would notice only after minutes, and a claim that was handed to
//! this node must not wait for that.

use std::collections::BTreeSet;
use std::pin::pin;
use std::time::Duration;

use futures_util::StreamExt;
use herald_leader_election::lease::{ApiEvent, ObjectKey};
use k8s_openapi::api::coordination::v1::Lease;
use kube::Api;
use kube::runtime::watcher::{self, Event, watcher};
use tokio::sync::mpsc;

use super::object;

/// The time between two attempts to watch.
const RETRY: Duration = Duration::from_millis(500);

pub(super) struct Watch {
    api: Api<Lease>,
    /// A watch that shows nothing for this long is broken.
    timeout: Duration,
    events: mpsc::UnboundedSender<ApiEvent>,
    seen: SeenObjects,
}

impl Watch {
    pub(super) fn new(
        api: Api<Lease>,
        timeout: Duration,
        events: mpsc::UnboundedSender<ApiEvent>,
    ) -> Self {
        Self { api, timeout, events, seen: SeenObjects::default() }
    }

    /// Runs until the election drops its end of the channel.
    pub(super) async fn run(mut self) {
        loop {
            let config = watcher::Config::default().labels(object::KIND);
            let mut stream = pin!(watcher(self.api.clone(), config));
            // After an error the watcher lists everything again.
            while let Ok(Some(Ok(event))) = tokio::time::timeout(self.timeout, stream.next()).await
            {
                for event in self.seen.follow(event) {
                    if self.events.send(event).is_err() {
                        return;
                    }
                }
            }
            tracing::debug!("the watch on Leases starts again");
            tokio::time::sleep(RETRY).await;
        }
    }
}

/// The objects seen so far (pure). One that is missing in a new list was deleted.
#[derive(Debug, Default)]
struct SeenObjects {
    known: BTreeSet<ObjectKey>,
    listing: BTreeSet<ObjectKey>,
}

impl SeenObjects {
    fn follow(&mut self, event: Event<Lease>) -> Vec<ApiEvent> {
        match event {
            Event::Init => {
                self.listing.clear();
                Vec::new()
            }
            Event::InitApply(lease) => {
                let seen = seen(&lease);
                if let Some(ApiEvent::Seen(key, ..)) = &seen {
                    self.listing.insert(key.clone());
                }
                seen.into_iter().collect()
            }
            Event::InitDone => {
                let before = std::mem::replace(&mut self.known, std::mem::take(&mut self.listing));
                let gone = before.difference(&self.known).cloned().map(ApiEvent::Gone);
                gone.chain([ApiEvent::Listed]).collect()
            }
            Event::Apply(lease) => {
                let seen = seen(&lease);
                if let Some(ApiEvent::Seen(key, ..)) = &seen {
                    self.known.insert(key.clone());
                }
                seen.into_iter().collect()
            }
            Event::Delete(lease) => {
                let Some(ApiEvent::Seen(key, ..)) = seen(&lease) else { return Vec::new() };
                self.known.remove(&key);
                vec![ApiEvent::Gone(key)]
            }
        }
    }
}

fn seen(lease: &Lease) -> Option<ApiEvent> {
    object::read(lease).map(|(key, object, version)| ApiEvent::Seen(key, object, version))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lease(name: &str) -> Lease {
        let mut lease = Lease::default();
        lease.metadata.name = Some(name.into());
        lease.metadata.uid = Some("u".into());
        lease.metadata.resource_version = Some("1".into());
        lease
    }

    fn words(events: Vec<ApiEvent>) -> Vec<String> {
        let word = |event| match event {
            ApiEvent::Seen(key, ..) => format!("seen {}", super::super::names::name(&key)),
            ApiEvent::Gone(key) => format!("gone {}", super::super::names::name(&key)),
            ApiEvent::Listed => "listed".into(),
            ApiEvent::Answered(..) | ApiEvent::Found(..) => "answered".into(),
        };
        events.into_iter().map(word).collect()
    }

    #[test]
    fn an_object_that_is_missing_in_a_new_list_is_gone() {
        let mut seen = SeenObjects::default();
        let mut follow = |event| words(seen.follow(event));
        assert_eq!(follow(Event::Init), [""; 0]);
        assert_eq!(follow(Event::InitApply(lease("node-n1"))), ["seen node-n1"]);
        assert_eq!(follow(Event::InitApply(lease("other"))), [""; 0]);
        assert_eq!(follow(Event::InitDone), ["listed"]);
        assert_eq!(follow(Event::Apply(lease("node-n2"))), ["seen node-n2"]);
        assert_eq!(follow(Event::Apply(lease("allocator"))), ["seen allocator"]);
        assert_eq!(follow(Event::Delete(lease("allocator"))), ["gone allocator"]);
        assert_eq!(follow(Event::Init), [""; 0]);
        assert_eq!(follow(Event::InitApply(lease("node-n2"))), ["seen node-n2"]);
        assert_eq!(follow(Event::InitDone), ["gone node-n1", "listed"]);
    }

    #[test]
    fn after_an_interrupted_list_nothing_is_gone() {
        let mut seen = SeenObjects::default();
        for event in [Event::Init, Event::InitApply(lease("node-n1")), Event::InitDone] {
            seen.follow(event);
        }
        assert_eq!(words(seen.follow(Event::Init)), [""; 0]);
        assert_eq!(words(seen.follow(Event::Init)), [""; 0]);
        seen.follow(Event::InitApply(lease("node-n1")));
        assert_eq!(words(seen.follow(Event::InitDone)), ["listed"]);
    }
}
