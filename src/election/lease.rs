//! The edge between the `lease` back end of the election and an API server: Lease objects of
//! coordination.k8s.io/v1 in Herald's namespace, one for each node's session, one for each claim.
//!
//! It must never decide. `herald_leader_election::lease` says who may write what, and what follows
//! when a session is not renewed. Its argument needs two things of this edge: a write happens only
//! if the object still has the version that was seen (`object` says how), and every object that the
//! API server shows is reported. The result of a write is reported only if it is known.
//!
//! Read [`object`] for what an object looks like, `requests` for writes and reads, `watch` for the
//! watch. [`interlock`] keeps speakers that elect by raft from announcing at the same time as those that
//! elect by Leases; [`permission`] applies it. [`in_force`] says which of the two a cluster has.

pub mod health;
pub mod in_force;
pub mod interlock;
pub mod marker;
pub mod names;
pub mod object;
pub mod permission;
mod queue;
mod requests;
mod watch;

use herald_leader_election::NodeName;
use herald_leader_election::lease::{ApiChannels, LeaseTiming};
use k8s_openapi::api::coordination::v1::Lease;
use kube::{Api, Client};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

use self::health::Health;
use self::requests::Requests;
use self::watch::Watch;

/// What the edge serves.
#[derive(Clone, Debug)]
pub struct Config {
    /// The namespace of the Leases.
    pub namespace: String,
    pub node: NodeName,
    /// How often a session is renewed, and how long that lasts.
    pub timing: LeaseTiming,
}

/// Starts the task that serves the election's driver, until that drops its end of the channels.
#[must_use]
pub fn start(client: Client, config: Config) -> (ApiChannels, Health, JoinHandle<()>) {
    let (requests, to_serve) = mpsc::unbounded_channel();
    let (events, received) = mpsc::unbounded_channel();
    let health = Health::default();
    let api: Api<Lease> = Api::namespaced(client, &config.namespace);
    let watch = Watch::new(api.clone(), config.timing.ttl, events.clone());
    let server = Requests::new(api, config.node, config.timing, events, health.clone());
    let task = tokio::spawn(async move {
        tokio::select! {
            () = server.serve(to_serve) => {}
            () = watch.run() => {}
        }
    });
    (ApiChannels { requests, events: received }, health, task)
}
