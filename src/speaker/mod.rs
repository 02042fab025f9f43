//! The speaker: Herald's process on a node. It starts all parts; then, after each change, it decides
//! and carries out the decision (`driver`).
//!
//! It never forwards a packet by itself; the kernel does, also while this process is not running.
//! The order of starting matters: interfaces, source, data plane, and last the election, because a
//! claim may be won within milliseconds after its start.
//!
//! Read [`decide`] for what a decision depends on.

mod config;
pub mod decide;
mod driver;
mod report;
mod uninstall;

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use anyhow::Context;
use futures_util::FutureExt;
use herald_leader_election::NodeName;
use tokio::sync::watch;

pub use self::config::{Config, Origin};
use self::driver::{Driver, Hearing, Inputs, OnLink, Parts};
use self::report::api_reports::{self, ApiReports, ApiServer};
use self::report::flows::Flows;
use crate::election::earlier_permission::Note;
use crate::election::fence::Fences;
use crate::election::start::{self, Started};
use crate::election::{self, Election, auto};
use crate::facts::Facts;
use crate::history;
use crate::interfaces::own_prefix;
use crate::interfaces::served::ServedInterfaces;
use crate::kubernetes::own_daemon_set::OwnDaemonSet;
use crate::process::stop_signal::StopSignal;
use crate::process::tasks::Tasks;
use crate::source::kubernetes::saved::Place;
use crate::source::{self, Snapshot};

/// Runs until SIGTERM or SIGINT. Then it gives all claims away before it returns. If it is being
/// uninstalled, it also takes its programs out of the kernel.
///
/// # Errors
///
/// What is missing to start, in one sentence; or the part that failed while running.
pub async fn run(config: Config) -> anyhow::Result<()> {
    start::check(&config.election)?;
    // Both listen before anything is waited for: who listens later misses a signal that came meanwhile.
    let (speaker_stop, stop) = (StopSignal::listen()?, StopSignal::listen()?);
    let api = match &config.origin {
        Origin::Directory(_) => None,
        Origin::Kubernetes(kubeconfig) => {
            Some(api_reports::api_server(kubeconfig.as_deref()).await?)
        }
    };
    let daemon_set = api.as_ref().map(|it| &it.client);
    let daemon_set =
        daemon_set.map(|it| OwnDaemonSet::follow(it.clone(), &config.election.namespace));
    let (serve, pin_dir) = (config.serve.clone(), config.interfaces.pin_dir.clone());
    if uninstall::until_end(speak(config, api, speaker_stop), daemon_set, stop).await? {
        serve.remove_socket();
        take_off_programs(&pin_dir);
    }
    Ok(())
}

/// Runs until the speaker is asked to end and has given all claims away.
async fn speak(
    mut config: Config,
    api: Option<ApiServer>,
    mut stop: StopSignal,
) -> anyhow::Result<()> {
    let is_auto = config.election.election == Election::Auto;
    let mut tasks = Tasks::default();
    let (links, task) =
        herald_announcer::links::watch().await.context("cannot watch the network interfaces")?;
    tasks.add("interface watch", task);
    let client = api.as_ref().map(|api| api.client.clone());
    let mut snapshots = tokio::select! {
        snapshots = read_cluster(&mut config, api, &mut tasks) => snapshots?,
        () = stop.received() => return Ok(()),
    };
    let election::Config { node, namespace, state_dir, .. } = &config.election;
    let participants = start::prepare(&config.election, client.as_ref(), &mut snapshots, &mut stop);
    let Some(participants) = participants.await? else { return Ok(()) };
    let snapshots = own_prefix::follow(snapshots, links.clone(), node.clone());
    let (snapshot, first_links) = (snapshots.borrow().clone(), links.borrow().clone());
    let (mut interfaces, kernel) = ServedInterfaces::open(
        &config.interfaces,
        node,
        &config.serve.run_dir,
        (&snapshot, &first_links),
    )?;
    // A large cluster's takes memory, and soon there are newer ones.
    drop(snapshot);
    let (userspace, hearing) = (Arc::new(AtomicU64::new(0)), Hearing::default());
    let link = OnLink::start(&links, &userspace, &hearing, &mut tasks);
    let requests = config.serve.start(state_dir, &mut tasks).await?;

    let facts = Facts::of(&first_links, &interfaces.forwarding()).encode();
    let fences = Fences::new(userspace, kernel);
    let Started { handle: election, task, mut leases_task, leases, permission } =
        start::start(&config.election, participants, client.clone(), facts, fences.clone())?;
    if is_auto {
        leases_task = auto::ending_beside_others(leases_task, permission.clone());
    }
    tasks.add("election", task);
    tasks.add_plain("task for Leases", leases_task);
    fences.follow(election.view());
    let witness =
        election::witness::run(election.clone(), links.clone(), config.election.two_nodes);
    tasks.add("witness", tokio::spawn(witness));
    // It ends only with the election, which has the reason.
    let history = history::keep(election.clone(), state_dir.clone());
    tasks.add_plain("history", tokio::spawn(history.then(|()| std::future::pending())));
    let served: Vec<_> = interfaces.forwarding().into_keys().collect();
    tracing::info!(%node, interfaces = served.join(","), "the speaker has started");

    let mut cluster = None;
    if let Some(client) = client.clone() {
        let (reports, task) = ApiReports::start(client, namespace, node, election.deadline()).await;
        tasks.add_plain("writer", task);
        cluster = Some(reports);
    }
    let inputs =
        Inputs::new(links, snapshots.clone(), permission, &election, &link.announcer, &hearing);
    let me = NodeName::from(node.clone());
    let parts = Parts {
        me: me.clone(),
        allocator: config.allocator,
        tenancy: config.tenancy,
        raft_port: config.election.raft_port(),
        state_dir: state_dir.clone(),
        is_witnessed: election::voters::voters(&config.election.voters, config.election.two_nodes)
            == herald_leader_election::Voters::Witnessed,
        drain: config.interfaces.drain,
        flows: Flows::open(interfaces.datapath(), config.flow_samples),
        interfaces,
        link,
        election,
        fences,
        cluster,
        leases,
    };
    let result = Driver::new(parts, inputs).run(tasks, requests, stop).await;
    // The only node keeps its marker: after a reboot it answers before its API server does.
    let client = client.filter(|_| snapshots.borrow().observed.nodes.len() > 1);
    if let (Election::Raft, Some(client), Ok(())) = (config.election.election, client, &result) {
        Note::beside_log(state_dir).remove_with_marker(client, namespace, &me).await;
    }
    config.serve.remove_socket();
    result
}

/// Starts to watch the cluster. An API server also tells how the cluster elects, and which address is its own.
async fn read_cluster(
    config: &mut Config,
    api: Option<ApiServer>,
    tasks: &mut Tasks,
) -> anyhow::Result<watch::Receiver<Arc<Snapshot>>> {
    if let Origin::Directory(directory) = &config.origin {
        let (snapshots, task) = source::watch_with(directory, config.reading.options).await?;
        tasks.add("manifest watch", task);
        return Ok(snapshots);
    }
    let ApiServer { client, address, cluster } = api.context("there is no API server")?;
    config.tenancy.api_server = address;
    auto::follow(&mut config.election, &client).await;
    // Where Leases decide, no node answers without the API server anyway.
    let saved = (config.election.election != Election::Lease)
        .then(|| Place { directory: config.election.state_dir.clone(), cluster });
    let reading = source::kubernetes::Config { saved, ..config.reading.clone() };
    let (mut snapshots, task) = source::kubernetes::watch(client.clone(), reading).await?;
    tasks.add("manifest watch", task);
    auto::choose(&mut config.election, &client, &mut snapshots).await?;
    Ok(snapshots)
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
