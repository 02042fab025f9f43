//! Carries out the changes of a plan on the lab's nodes and pods (edge), and keeps a journal of them.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};

use super::fates::Fates;
use super::plan::Change;
use super::pods::{Pods, services};
use super::proxy::Proxies;
use crate::beside::rules;
use crate::client::Transport;
use crate::clock;
use crate::flows::weighed_nodes;
use crate::lab::addresses::{NODES, nodes};
use crate::scenario::{MANIFESTS, PATIENCE, Scenario};
use crate::status::Status;
use crate::trial::{gather, other, rejoined};

/// What a speaker knows of connections that are older than a change, it may forget after seconds, not
/// after a quarter of an hour.
const DRAIN: &str = "--drain-time=10s";
/// How long a speaker may take to give its VIPs away.
const LEAVING: Duration = Duration::from_secs(20);
/// How long a pod serves on after it was told to end.
const LAST_ANSWERS: Duration = Duration::from_millis(500);

/// The cluster.
#[derive(Debug)]
pub struct Stage<'a> {
    /// The lab with its speakers.
    pub scenario: &'a mut Scenario,
    /// The VIPs of the usual Service, IPv4 first, and those of the one that keeps a client with its pod.
    pub vips: Vec<IpAddr>,
    /// What happened when.
    pub journal: Vec<(Instant, String)>,
    /// How long after a pod was announced a new connection reached it.
    pub reached: BTreeMap<Transport, Vec<Duration>>,
    pods: Pods,
    fates: Fates,
    weights: BTreeMap<String, u32>,
    /// The node whose speaker does not run.
    away: Option<String>,
    proxies: Option<Proxies>,
}

impl<'a> Stage<'a> {
    /// Starts speakers, pods and the Services.
    ///
    /// # Errors
    ///
    /// What does not start, or not in time.
    pub fn build(
        scenario: &'a mut Scenario,
        fates: &Fates,
        pods: u64,
        proxies: Option<Proxies>,
    ) -> anyhow::Result<Self> {
        let mut all = Pods::build(&mut scenario.lab, fates.clone())?;
        for _ in 0..pods {
            all.add()?;
        }
        // As kube-proxy has it: what conntrack does not understand is dropped.
        for node in nodes() {
            rules::load(scenario.lab.netns(&node)?, rules::NOTHING_INVALID)?;
        }
        for node in nodes() {
            scenario.start(&node, &flags(&node, proxies.as_ref()))?;
        }
        scenario.all_have_sessions()?;
        for (name, text) in &MANIFESTS[1..3] {
            scenario.put_manifest(name, text)?;
        }
        scenario.put_manifest(MANIFESTS[3].0, &services())?;
        let vips = scenario.wait("the Services have addresses", PATIENCE, |scenario| {
            let Ok(status) = scenario.status("n1") else { return Ok(None) };
            let mut services = status.services;
            services.sort_by(|one, other| one.name.cmp(&other.name));
            let mut vips: Vec<IpAddr> = services.into_iter().flat_map(|it| it.addresses).collect();
            vips.chunks_mut(2).for_each(|pair| pair.sort_unstable());
            Ok((vips.len() == 4).then_some(vips))
        })?;
        proxies.iter().try_for_each(|proxies| proxies.set_vips(&vips))?;
        let (journal, reached) = (Vec::new(), BTreeMap::new());
        let (fates, weights) = (fates.clone(), BTreeMap::new());
        let mut stage = Self {
            scenario,
            vips,
            journal,
            reached,
            pods: all,
            fates,
            weights,
            away: None,
            proxies,
        };
        stage.tell()?;
        for vip in &stage.vips {
            stage.scenario.wait("a pod answers", PATIENCE, |it| {
                Ok(it.request("c1", *vip, Transport::Tcp).ok())
            })?;
        }
        Ok(stage)
    }

    /// Does it, and waits until every speaker knows.
    ///
    /// # Errors
    ///
    /// What could not be done, or is not known in time.
    pub fn carry_out(&mut self, change: Change) -> anyhow::Result<()> {
        match change {
            Change::Add => self.add()?,
            Change::Remove(pod) => self.remove(pod)?,
            Change::Replace(pod) => {
                self.add()?;
                self.remove(pod)?;
            }
            Change::Fail(pod) => {
                let name = self.pods.fail(pod)?;
                self.note(format!("{name} fails its probes"));
                self.tell()?;
            }
            Change::Recover => {
                let name = self.pods.recover()?;
                self.note(format!("{name} is ready again"));
                self.tell()?;
                self.fates.say_ready(&name);
            }
            Change::Weigh(node, weight) => {
                self.note(format!("n{node} has weight {weight}"));
                self.weights.insert(format!("n{node}"), weight);
                let weights = self.weights.iter().map(|(node, weight)| (node.as_str(), *weight));
                self.scenario.put_manifest(MANIFESTS[0].0, &weighed_nodes(weights))?;
            }
            Change::Move(vip, on) => self.hand_over(vip, on)?,
            Change::Drain(node) => {
                let node = format!("n{node}");
                self.note(format!("{node} is drained"));
                for command in ["drain", "undrain"] {
                    let (is_done, said) = self.scenario.command(&node, &[command])?;
                    ensure!(is_done, "{said}");
                }
            }
            Change::Restart(node) => {
                self.stop(node)?;
                self.start()?;
            }
            Change::Kill(node) => {
                let node = format!("n{node}");
                self.note(format!("the speaker on {node} is killed"));
                self.scenario.kill(&node)?;
                self.away = Some(node);
                self.start()?;
            }
            Change::Miss(node, pod) => {
                self.stop(node)?;
                let name = self.pods.add()?;
                self.note(format!("{name} comes"));
                self.remove(pod)?;
                self.start()?;
            }
        }
        self.settle()
    }

    fn add(&mut self) -> anyhow::Result<()> {
        let name = self.pods.add()?;
        self.note(format!("{name} comes"));
        let begun = clock::now();
        self.write_slices()?;
        for transport in [Transport::Tcp, Transport::Udp] {
            for vip in &self.vips[..2] {
                let what = format!("a new connection to {vip} over {transport} reaches {name}");
                self.scenario.wait(&what, PATIENCE, |scenario| {
                    let reply = scenario.request("c1", *vip, transport);
                    Ok(reply.ok().filter(|reply| reply.answer.pod == name))
                })?;
                self.reached.entry(transport).or_default().push(begun.elapsed());
            }
        }
        self.settle()
    }

    fn remove(&mut self, pod: u64) -> anyhow::Result<()> {
        let name = self.pods.terminate(pod)?;
        self.note(format!("{name} is told to end"));
        self.tell()?;
        clock::pause(LAST_ANSWERS);
        self.note(format!("{name} ends"));
        self.pods.kill(&name)?;
        self.tell()
    }

    fn hand_over(&mut self, vip: u64, on: u64) -> anyhow::Result<()> {
        let vip = self.vips[usize::try_from(vip)?];
        let holder = self.scenario.holder("n1", vip).context("a VIP has no holder")?;
        let at = nodes().position(|node| node == holder).context("a strange holder")?;
        let to = (at + usize::try_from(on)?) % usize::from(NODES);
        let to = nodes().nth(to).context("there are three nodes")?;
        self.note(format!("{vip} moves from {holder} to {to}"));
        gather(self.scenario, &[vip], &to)
    }

    fn stop(&mut self, node: u8) -> anyhow::Result<()> {
        let node = format!("n{node}");
        self.note(format!("the speaker on {node} ends"));
        self.scenario.speaker(&node)?.terminate(LEAVING)?;
        self.scenario.forget(&node);
        self.away = Some(node);
        Ok(())
    }

    fn start(&mut self) -> anyhow::Result<()> {
        let node = self.away.take().context("all speakers run")?;
        self.note(format!("the speaker on {node} starts"));
        self.scenario.start(&node, &flags(&node, self.proxies.as_ref()))?;
        rejoined(self.scenario, &other(&[&node])?, &node)
    }

    /// Writes down where the pods are, as Kubernetes does, and waits until every speaker knows.
    fn tell(&mut self) -> anyhow::Result<()> {
        self.write_slices()?;
        self.settle()
    }

    fn write_slices(&self) -> anyhow::Result<()> {
        let slices = self.pods.slices();
        self.proxies.iter().try_for_each(|proxies| proxies.set_slices(&slices))?;
        self.scenario.put_manifest(MANIFESTS[4].0, &slices)
    }

    /// Waits until every speaker that runs uses the pods that are ready, and all VIPs are announced. The
    /// pods of a node without a speaker may be used or not.
    fn settle(&mut self) -> anyhow::Result<()> {
        let Self { scenario, vips, pods, away, proxies, .. } = self;
        let is_away = |node: &Option<String>| away.is_some() && node == away;
        scenario.wait("every speaker knows the pods", PATIENCE, |scenario| {
            let mut announced = BTreeSet::new();
            for node in nodes().filter(|node| Some(node) != away.as_ref()) {
                let Ok(status) = scenario.status(&node) else { return Ok(None) };
                for vip in vips.iter() {
                    let used = used(&status, *vip, is_away);
                    if proxies.is_none() && used != Some(pods.ready(*vip, away.as_deref())) {
                        return Ok(None);
                    }
                }
                let own = status.vips.iter().filter(|vip| vip.announcing);
                announced.extend(own.map(|vip| vip.address));
                let voters = status.election.members.iter().filter(|member| member.voter);
                // The next speaker may end only if the others can go on without it.
                if away.is_none() && voters.count() < usize::from(NODES) {
                    return Ok(None);
                }
            }
            Ok((announced.len() == vips.len()).then_some(()))
        })
    }

    fn note(&mut self, what: String) {
        self.journal.push((clock::now(), what));
    }
}

/// One node has XDP and two have tc, so that each asks both for connections.
fn flags(node: &str, proxies: Option<&Proxies>) -> [&'static str; 2] {
    let mode = match (proxies, node) {
        (Some(_), _) => "--datapath=off",
        (None, "n1") => "--datapath=native",
        (None, _) => "--datapath=tc",
    };
    [DRAIN, mode]
}

/// The pods that get new connections to a VIP, but those on some nodes.
fn used(
    status: &Status,
    vip: IpAddr,
    is_left_out: impl Fn(&Option<String>) -> bool,
) -> Option<BTreeSet<IpAddr>> {
    let backends = status.vip(vip)?.backends.iter();
    let used = backends.filter(|backend| backend.used && !is_left_out(&backend.node));
    Some(used.map(|backend| backend.address).collect())
}
