//! The speaker: Herald's process on a node. It starts all parts; then, after each change, it decides
//! and carries out the decision (`driver`).
//!
//! It never forwards a packet by itself; the kernel does, also while this process is not running.
//! The order of starting matters: interfaces, source, data plane, and last the election, because a
//! claim may be won within milliseconds after its start.
//!
//! Read [`decide`] for what a decision depends on.

pub(crate) mod config;
pub mod decide;
mod driver;
mod report;
mod uninstall;

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use anyhow::Context;
use herald_announcer::{Announcer, Answering, Links};
use herald_leader_election::NodeName;
use tokio::sync::mpsc;

use crate::election::earlier_permission::Note;
use crate::election::fence::Fences;
use crate::election::{auto, start};
use crate::facts::Facts;
use crate::history;
use crate::interfaces::choose::choose;
use crate::interfaces::own_prefix;
use crate::interfaces::served::ServedInterfaces;
use crate::kubernetes::own_daemon_set::OwnDaemonSet;
use crate::process::stop_signal::StopSignal;
use crate::serve::{metrics, page, socket};
use crate::source;
use crate::source::kubernetes::saved::Place;
pub use crate::speaker::config::{Config, Election, KeySource, Origin, RAFT_PORT};
use crate::speaker::driver::{Driver, Inputs, Parts, Tasks};
use crate::speaker::report::api_reports::{self, ApiReports, ApiServer};
use crate::speaker::report::flows::Flows;

/// Runs until SIGTERM or SIGINT. Then it gives all claims away before it returns. If it is being
/// uninstalled, it also takes its programs out of the kernel.
///
/// # Errors
///
/// What is missing to start, in one sentence; or the part that failed while running.
pub async fn run(config: Config) -> anyhow::Result<()> {
    start::check(&config)?;
    let stop = StopSignal::listen()?;
    let api = match &config.origin {
        Origin::Directory(_) => None,
        Origin::Kubernetes(kubeconfig) => {
            Some(api_reports::api_server(kubeconfig.as_deref()).await?)
        }
    };
    let daemon_set = api.as_ref().map(|it| &it.client);
    let daemon_set = daemon_set.map(|it| OwnDaemonSet::follow(it.clone(), &config.namespace));
    let (run_dir, pin_dir) = (config.run_dir.clone(), config.pin_dir.clone());
    if uninstall::until_end(speak(config, api), daemon_set, stop).await? {
        let _ = std::fs::remove_file(socket::path(&run_dir));
        take_off_programs(&pin_dir);
    }
    Ok(())
}

/// Runs until the speaker is asked to end and has given all claims away.
async fn speak(mut config: Config, api: Option<ApiServer>) -> anyhow::Result<()> {
    let is_auto = matches!(config.election, Election::Auto(_));
    let mut stop = StopSignal::listen()?;
    let (links, links_task) =
        herald_announcer::links::watch().await.context("cannot watch the network interfaces")?;
    let mut tenancy = config.tenancy.clone();
    let (mut snapshots, source_task, client) = match (&config.origin, api) {
        (Origin::Directory(directory), _) => {
            let (snapshots, task) = source::watch_with(directory, config.reading.options).await?;
            (snapshots, task, None)
        }
        (_, api) => {
            let ApiServer { client, address, cluster } = api.context("there is no API server")?;
            tenancy.api_server = address;
            let watch = async {
                auto::follow(&mut config, &client).await;
                // Where Leases decide, no node answers without the API server anyway.
                let saved = (!matches!(config.election, Election::Lease(_)))
                    .then(|| Place { directory: config.state_dir.clone(), cluster });
                let reading = source::kubernetes::Config { saved, ..config.reading.clone() };
                let (mut snapshots, task) =
                    source::kubernetes::watch(client.clone(), reading).await?;
                auto::choose(&mut config, &client, &mut snapshots).await?;
                anyhow::Ok((snapshots, task))
            };
            tokio::select! {
                watched = watch => {
                    let (snapshots, task) = watched?;
                    (snapshots, task, Some(client))
                }
                () = stop.received() => return Ok(()),
            }
        }
    };
    let Some(participants) =
        start::prepare(&config, client.as_ref(), &mut snapshots, &mut stop).await?
    else {
        return Ok(());
    };
    let snapshots = own_prefix::follow(snapshots, links.clone(), config.node.clone());
    let snapshot = snapshots.borrow().clone();
    let node = snapshot.observed.nodes.get(&config.node);
    let addresses = node.map(|node| node.addresses.clone()).unwrap_or_default();
    let first_links: Arc<Links> = links.borrow().clone();
    let interfaces = choose(&config.interfaces, &config.node, &addresses, &first_links)?;
    let (mut served, kernel) = ServedInterfaces::open(
        config.datapath.clone(),
        (&config.pin_dir, &config.run_dir),
        config.drain,
        &interfaces,
        (&snapshot, &first_links),
    )?;
    // A large cluster's takes memory, and soon there are newer ones.
    drop(snapshot);
    let userspace = Arc::new(AtomicU64::new(0));
    let (announcer, announcer_task) =
        Announcer::start(links.clone(), Answering::Userspace, Arc::clone(&userspace));
    let (liveness, liveness_task) = herald_announcer::liveness_prober::start(links.clone());
    let (paths, paths_task) = herald_announcer::path_prober::start();
    let (dhcp, dhcp_task) = herald_announcer::dhcp_client::start(links.clone());
    let listener = socket::listen(&config.run_dir)
        .with_context(|| format!("cannot listen at {}", socket::path(&config.run_dir).display()))?;
    let me = NodeName::from(config.node.clone());
    let facts = Facts::of(&first_links, &served.forwarding()).encode();
    let fences = Fences::new(userspace, kernel);
    let elected = start::start(&config, participants, client.clone(), facts, fences.clone())?;
    let election = elected.handle;
    let leases_task = match is_auto {
        true => auto::ending_beside_others(elected.leases_task, elected.permission.clone()),
        false => elected.leases_task,
    };
    fences.follow(election.view());
    let (requests, report_requests) = mpsc::channel(4);
    let metrics = metrics::bind(config.metrics_listen).await?;
    let state_dir = config.state_dir.clone();
    let status_task = tokio::spawn(async move {
        tokio::select! {
            () = socket::serve(listener, requests.clone()) => {}
            () = metrics::serve(metrics, requests.clone()) => {}
            () = page::serve(config.page_listen, state_dir, requests.clone()) => {}
        }
    });
    tracing::info!(node = %me, interfaces = interfaces.join(","), "the speaker has started");
    let own_client = client.clone();
    let (cluster, writer_task) = match client {
        Some(client) => {
            let (cluster, task) =
                ApiReports::start(client, &config.namespace, &config.node, election.deadline())
                    .await;
            (Some(cluster), task)
        }
        None => (None, tokio::spawn(std::future::pending())),
    };
    let tasks = Tasks {
        history_task: tokio::spawn(history::keep(election.view(), config.state_dir.clone())),
        writer_task,
        leases_task,
        links_task,
        source_task,
        announcer_task,
        liveness_task,
        paths_task,
        dhcp_task,
        election_task: elected.task,
        status_task,
    };
    let inputs = Inputs::new(
        links,
        snapshots,
        elected.permission,
        &election,
        &announcer,
        (&liveness, &paths, &dhcp),
    );
    let raft_port = config.raft_port();
    let parts = Parts {
        me,
        allocator: config.allocator,
        tenancy,
        raft_port,
        drain: config.drain,
        flows: Flows::open(served.datapath(), config.flow_samples),
        interfaces: served,
        announcer,
        liveness,
        paths,
        dhcp,
        election,
        fences,
        cluster,
        leases: elected.leases,
    };
    let driver = Driver::new(parts, inputs);
    let result = driver.run(tasks, report_requests, stop).await;
    if let (Election::Raft, Some(client), Ok(())) = (config.election, own_client, &result) {
        let node = NodeName::from(config.node);
        let note = Note::beside_log(&config.state_dir);
        note.remove_with_marker(client, &config.namespace, &node).await;
    }
    // No process listens on the socket any more.
    let _ = std::fs::remove_file(socket::path(&config.run_dir));
    result
}

/// Takes the programs out of the kernel after an uninstall. They would forward by what they know now
/// for ever, and the fence would silence the next load balancer.
fn take_off_programs(pin_dir: &Path) {
    match herald_ebpf::detach(pin_dir) {
        Ok(removed) => {
            let (programs, pins) = (removed.programs.len(), removed.pins);
            tracing::info!(programs, pins, "Herald is uninstalled: nothing of it is left here");
        }
        // Without XDP there are none, and no directory for them.
        Err(herald_ebpf::Error::NotBpffs(_)) => {}
        Err(error) => {
            tracing::error!(%error, "cannot take the programs off: run `herald detach` on this node");
        }
    }
}
