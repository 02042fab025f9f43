//! The address of the control plane: one of its nodes answers for it, and the API server of that node
//! serves it.
//!
//! This is a process of its own, on the nodes of the control plane alone, which is there before the cluster
//! is (`herald static-pod`). It needs no API server to decide, no XDP, and nothing of the speakers, who may run
//! on the same interfaces. The nodes elect by raft who answers; `decide` says who can.
//!
//! The node that answers has the address itself, so that its API server gets what is sent there, and so do
//! its own kubelet and pods. The other nodes reach it as any client does.

mod decide;
mod server;

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use anyhow::{Context, bail};
use herald_announcer::own_address::{OwnAddresses, keep_kernel_quiet};
use herald_announcer::{Announced, Announcer, AnnouncerHandle, Answering, Links, Neighbourhood};
use herald_leader_election::{
    ClaimKey, Handle, Key, NodeName, Patience, RaftConfig, View, Wanted, clock,
};

use self::decide::{Decision, Known, Told, decide};
use crate::election::fence::Fences;
use crate::election::{TwoNodes, thread, voters, witness};
use crate::process::stop_signal::StopSignal;
use crate::process::tasks::Tasks;

/// What the process must know.
#[derive(Clone, Debug)]
pub struct Config {
    /// The addresses, of different families.
    pub vips: Vec<IpAddr>,
    /// The nodes of the control plane, in the order in which they are made, each with its address.
    pub nodes: Vec<(String, IpAddr)>,
    /// Where to answer; without it, at the interface that has the node's address.
    pub interface: Option<String>,
    /// The API server's port.
    pub port: u16,
    /// The port at which the nodes elect.
    pub raft_port: u16,
    /// When one of two nodes goes on without the other.
    pub two_nodes: TwoNodes,
    /// The key that they share.
    pub key_file: PathBuf,
    /// Where raft's log is.
    pub state_dir: PathBuf,
}

/// The first node founds the group alone if no other one has answered after this. A group that there is
/// already answers at each heartbeat.
const ALONE_AFTER: Duration = Duration::from_secs(3);
/// How often a node that waits for the group looks whether it should found it.
const LOOK: Duration = Duration::from_millis(200);
/// For how long a process that ends waits until another node has taken over.
const TAKEOVER: Duration = Duration::from_secs(2);

/// Runs until SIGTERM or SIGINT, and then hands the addresses over.
///
/// # Errors
///
/// What is missing to start, in one sentence; or the part that failed while running.
pub async fn run(config: Config) -> anyhow::Result<()> {
    let mut stop = StopSignal::listen()?;
    let (links, links_task) =
        herald_announcer::links::watch().await.context("cannot watch the network interfaces")?;
    let first_links = links.borrow().clone();
    let (me, own) = own_node(&config.nodes, &first_links)?;
    let interface = interface(&config, own, &first_links)?;
    keep_kernel_quiet(&interface)
        .with_context(|| format!("cannot keep the kernel from answering ARP at {interface}"))?;
    let addresses = OwnAddresses::open()?;
    let deadline = Arc::new(AtomicU64::new(0));
    let (announcer, announcer_task) =
        Announcer::start(links.clone(), Answering::Userspace, Arc::clone(&deadline));
    let (mut server, server_task) = server::watch(SocketAddr::new(own, config.port))?;
    let fences = Fences::new(deadline, None);
    let mac = first_links.by_name.get(&interface).and_then(|link| link.mac);
    let (election, election_task) = elect(&config, &me, own, fences.clone())?;
    fences.follow(election.view());
    let mut tasks = Tasks::default();
    tasks.add("interface watch", links_task);
    tasks.add("announcer", announcer_task);
    tasks.add("election", election_task);
    tasks.add("witness", tokio::spawn(witness::run(election.clone(), links, config.two_nodes)));
    tasks.add_plain("watch of the API server", server_task);
    tracing::info!(node = %me, interface, "ready to answer for the control plane");

    let vips = config.vips.iter().copied().collect();
    let mut host = Host { interface, addresses, announcer, vips, held: None };
    let mut view = election.view();
    let begin = clock::boot_now();
    let is_first = config.nodes.first().is_some_and(|(node, _)| *node == *me.as_str());
    let mut last = (Told::default(), Wanted::default());
    loop {
        let now = clock::boot_now();
        let (seen, state) = (view.borrow_and_update().clone(), *server.borrow_and_update());
        let known = Known { me: &me, view: &seen, vips: &config.vips, server: state, mac, now };
        let decision = decide(&known);
        let Decision { told, wanted, held, released, look_at } = decision;
        if last != (told.clone(), wanted.clone()) {
            election.set_facts(told.encode());
            election.set_wanted(wanted.clone());
            last = (told, wanted);
        }
        if seen.is_settled() {
            host.set(&held, decide::peers(&me, &seen)).await?;
            fences.performed(seen.epoch);
            released.into_iter().for_each(|key| election.release(key));
        }
        let founding = election.founding();
        let is_alone = founding.as_ref().is_some_and(|founding| !founding.cluster_exists);
        if is_first && is_alone && now.since(begin) >= ALONE_AFTER {
            // Refused if another node was faster.
            let _ = election.recover();
        }
        let look_at = founding.map(|_| now + LOOK).or(look_at);
        let wait = look_at.map(|at| at.since(now));
        tokio::select! {
            changed = view.changed() => tasks.open(changed).await?,
            changed = server.changed() => changed.context("nobody looks at the API server")?,
            () = tokio::time::sleep(wait.unwrap_or_default()), if wait.is_some() => {}
            () = stop.received() => break,
            error = tasks.ended() => return Err(error),
        }
    }
    host.leave(&election, &me).await
}

/// What this machine does for the addresses.
struct Host {
    interface: String,
    addresses: OwnAddresses,
    announcer: AnnouncerHandle,
    /// All that there are.
    vips: BTreeSet<IpAddr>,
    /// What it has; `None` before the first decision, since an earlier process may have left some.
    held: Option<BTreeSet<IpAddr>>,
}

impl Host {
    /// Has these addresses and no others. It has one before it answers for it, and stops answering before
    /// it is taken away.
    async fn set(&mut self, held: &BTreeSet<IpAddr>, others: Neighbourhood) -> anyhow::Result<()> {
        let before = self.held.replace(held.clone());
        for vip in held - before.as_ref().unwrap_or(&BTreeSet::new()) {
            self.addresses.add(vip).await?;
            tracing::info!(%vip, "this node answers for the control plane");
        }
        self.announce(held, others);
        for vip in before.as_ref().unwrap_or(&self.vips) - held {
            self.addresses.remove(vip).await?;
            if before.is_some() {
                tracing::info!(%vip, "this node no longer answers for the control plane");
            }
        }
        Ok(())
    }

    fn announce(&self, held: &BTreeSet<IpAddr>, others: Neighbourhood) {
        let interfaces = BTreeSet::from([self.interface.clone()]);
        let vips = held.iter().map(|vip| (*vip, interfaces.clone())).collect();
        let announced = Announced { vips, answering: BTreeMap::new() };
        self.announcer.set_with_neighbourhood(Arc::new(announced), Arc::new(others));
    }

    /// Hands everything over. If no other node takes an address, the machine keeps it and is silent about
    /// it: connections go on when the next process starts.
    async fn leave(self, election: &Handle, me: &NodeName) -> anyhow::Result<()> {
        tracing::info!("asked to end: handing over");
        let mut view = election.view();
        self.announce(&BTreeSet::new(), decide::peers(me, &view.borrow()));
        election.drain();
        let is_taken = |view: &View, vip: &IpAddr| {
            view.holder(&ClaimKey::Vip(*vip)).is_some_and(|holder| holder != me)
        };
        let all_taken = |view: &Arc<View>| self.vips.iter().all(|vip| is_taken(view, vip));
        // Nobody takes them if no other node runs.
        let _ = tokio::time::timeout(TAKEOVER, view.wait_for(all_taken)).await;
        let seen = view.borrow().clone();
        for vip in self.vips.iter().filter(|vip| is_taken(&seen, vip)) {
            self.addresses.remove(*vip).await?;
        }
        election.close().await;
        Ok(())
    }
}

/// Which of the nodes this machine is, by its address.
fn own_node(nodes: &[(String, IpAddr)], links: &Links) -> anyhow::Result<(NodeName, IpAddr)> {
    let own = nodes.iter().find(|(_, address)| links.with_address(*address).is_some());
    let (node, address) = own.with_context(|| {
        let all: Vec<_> = nodes.iter().map(|(node, address)| format!("{node}={address}")).collect();
        format!("this machine has none of the addresses of --node: {}", all.join(", "))
    })?;
    Ok((NodeName::from(node.clone()), *address))
}

/// The interface at which to answer.
fn interface(config: &Config, own: IpAddr, links: &Links) -> anyhow::Result<String> {
    let link = match &config.interface {
        Some(name) => links.by_name.get(name).with_context(|| format!("there is no {name}"))?,
        None => links.with_address(own).context("this node's address is gone")?,
    };
    for vip in &config.vips {
        if !link.addresses.iter().any(|network| network.contains(*vip)) {
            bail!("{vip} is in no network of {}; --interface names another one", link.name);
        }
    }
    Ok(link.name.clone())
}

type Elected = (Handle, tokio::task::JoinHandle<Result<(), herald_leader_election::Error>>);

fn elect(config: &Config, me: &NodeName, own: IpAddr, fences: Fences) -> anyhow::Result<Elected> {
    let at = |address| SocketAddr::new(address, config.raft_port);
    let nodes = config.nodes.iter();
    let vips: Vec<_> = config.vips.iter().map(ToString::to_string).collect();
    let raft = RaftConfig {
        // Not that of the speakers, who may have the same key.
        cluster: format!("control plane at {}", vips.join(" and ")),
        node: me.clone(),
        listen: at(own),
        nodes: nodes.map(|(node, it)| (NodeName::from(node.clone()), at(*it))).collect(),
        voters: voters::voters(&[], config.two_nodes),
        patience: Patience::default(),
        state_dir: config.state_dir.clone(),
        timing: None,
        facts: Told::default().encode(),
    };
    let key = Key::read(&config.key_file)?;
    let thread = thread::start()?;
    let _on_thread = thread.enter();
    herald_leader_election::start_with_key(raft, Some(key), Box::new(fences))
        .context("cannot start the election")
}
