//! What clients see of a row (edge), and what of it is not as it should be. What the speakers say
//! about their modes is told beside it and decides nothing.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use anyhow::{Context, bail};
use herald_announcer::MacAddr;
use serde::Serialize;

use super::stage::{NODES, Stage};
use super::{machine, other_traffic};
use crate::client::{self, Transport};
use crate::clock;
use crate::lab::addresses::{CLIENTS, client_address, host};
use crate::probe::Probe;
use crate::resolve::who_has_beside;
use crate::scenario::service;

/// Two speakers start at once in emulation, and the verifier alone takes each tens of seconds.
const START: Duration = Duration::from_secs(300);
/// How often each address is asked for.
const QUESTIONS: u32 = 5;
/// Requests of each client to each VIP over each transport.
const EACH: u32 = 10;
/// Octets of each large transfer.
const BULK: usize = 4_000_000;
/// Time between two datagrams while the holder is cut off.
const PACE: Duration = Duration::from_millis(10);
/// Service must be back by then; how long it took is told.
const LONGEST_OUTAGE: Duration = Duration::from_secs(60);
/// Datagrams answered in a row after which service counts as back.
const STEADY: u64 = 50;

/// All of it. The field names are fixed.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct Seen {
    /// What each node's speaker says of its interface.
    pub claimed: BTreeMap<String, Claim>,
    /// Questions for the VIPs by ARP and neighbour solicitation, answered once and by the holder.
    pub neighbours: Count,
    /// Requests over TCP, answered by a pod that saw the client's address.
    pub tcp: Count,
    /// The same over UDP.
    pub udp: Count,
    /// Large transfers to and from pods on each node that arrived whole.
    pub bulk: Count,
    /// Without service when the holder was cut off; none if it did not come back or was not tried.
    pub outage_ms: Option<u64>,
    /// The speed of traffic that is not for a Service, over that of a node without Herald, by where it goes.
    pub other_traffic: BTreeMap<&'static str, f64>,
    /// What was not as it should be, in sentences.
    pub failures: Vec<String>,
}

/// How a speaker says that it carries traffic.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Claim {
    /// `native`, `tc` or `off`.
    pub mode: String,
    /// Why not better.
    pub reason: Option<String>,
}

/// How many of how many.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Count {
    /// As they should be.
    pub ok: u32,
    /// All of them.
    pub of: u32,
}

impl Count {
    fn add(&mut self, is_ok: bool) {
        self.ok += u32::from(is_ok);
        self.of += 1;
    }
}

/// Asks everything, telling what it does.
///
/// # Errors
///
/// If something could not even be tried.
pub fn look(stage: &mut Stage, say: &mut dyn FnMut(&str)) -> anyhow::Result<Seen> {
    let mut seen = Seen::default();
    say("waiting for the speakers");
    let served = clock::await_for("each VIP has a holder that announces it", START, || {
        clock::pause(Duration::from_millis(300));
        Ok(stage.served())
    });
    for node in NODES {
        seen.claim(node, stage);
    }
    let served = match served {
        Ok(served) => served,
        Err(error) => {
            seen.failures.push(format!("{error:#}"));
            return Ok(seen);
        }
    };
    say("asking");
    for (vip, holder) in &served {
        seen.ask_neighbours(stage, *vip, holder)?;
        seen.request(stage, *vip)?;
        seen.transfer(stage, *vip)?;
    }
    let (vip, holder) = served.first().context("no VIP is served")?;
    if seen.udp.ok > 0 {
        say(&format!("cutting {holder} off"));
        match outage(stage, *vip, holder) {
            Ok(outage) => seen.outage_ms = Some(u64::try_from(outage.as_millis())?),
            Err(error) => seen.failures.push(format!("after {holder} was cut off: {error:#}")),
        }
    }
    if stage.hardware.is_some_and(|hardware| hardware.has_tunnel) {
        say("sending other traffic");
        stage.set_ports(holder, "forwarding")?;
        seen.other_traffic = other_traffic::measure(stage)?;
    }
    if stage.hardware.is_some() {
        for node in NODES {
            let log = stage.run(node, "dmesg")?;
            let is_complaint =
                |line: &&str| line.contains("csum failure") || line.contains("WARNING: CPU");
            seen.failures.extend(
                log.lines().find(is_complaint).map(|line| format!("the kernel of {node}: {line}")),
            );
        }
    }
    Ok(seen)
}

impl Seen {
    /// Of a row that did not get so far.
    pub fn nothing(why: &str) -> Self {
        Self { failures: vec![why.to_owned()], ..Self::default() }
    }

    /// The modes that the speakers claim; all of them, if they differ.
    pub fn modes(&self) -> String {
        let mut modes: Vec<&str> = self.claimed.values().map(|claim| &*claim.mode).collect();
        modes.sort_unstable();
        modes.dedup();
        if modes.is_empty() { "-".to_owned() } else { modes.join(", ") }
    }

    /// Whether all was as it should be.
    pub fn is_good(&self) -> bool {
        self.failures.is_empty()
    }

    fn claim(&mut self, node: &str, stage: &mut Stage) {
        let status = match stage.status(node) {
            Ok(status) => status,
            Err(error) => return self.failures.push(format!("{error:#}")),
        };
        for row in status.datapath {
            if let Some(why) = row.unpinned {
                self.failures.push(format!("the programs of {node} end with its speaker: {why}"));
            }
            let claim = Claim { mode: row.mode, reason: row.reason };
            self.claimed.insert(format!("{node} {}", row.interface), claim);
        }
    }

    fn ask_neighbours(&mut self, stage: &Stage, vip: IpAddr, holder: &str) -> anyhow::Result<()> {
        let own = host(holder).with_context(|| format!("the lab has no {holder}"))?;
        let own = if vip.is_ipv4() { own.v4().into() } else { own.v6().into() };
        for _ in 0..QUESTIONS {
            let answers = match who_has_beside(&stage.lab, vip, own) {
                Ok(answers) => answers.into_iter().map(|mac| node_with(mac)).collect(),
                Err(_) => vec!["nobody, not even for the holder's own address"],
            };
            let most = stage.hardware.map_or(1, |hardware| hardware.copies_of_an_answer());
            let is_right =
                (1..=most).contains(&answers.len()) && answers.iter().all(|node| *node == holder);
            self.neighbours.add(is_right);
            if !is_right {
                let who = if answers.is_empty() { "nobody".into() } else { answers.join(" and ") };
                self.fail(format!(
                    "{vip} is held by {holder}, and a question for it answered by {who}"
                ));
            }
        }
        Ok(())
    }

    fn request(&mut self, stage: &Stage, vip: IpAddr) -> anyhow::Result<()> {
        let mut nodes = Vec::new();
        for transport in [Transport::Tcp, Transport::Udp] {
            for client in CLIENTS {
                let address = client_address(client, vip).context("the lab has no such client")?;
                let netns = stage.lab.netns(client)?;
                for _ in 0..EACH {
                    let reply = netns.inside(|| client::who(transport, service(vip, transport)));
                    let wrong = match &reply {
                        Ok(reply) if reply.answer.client == address => None,
                        Ok(reply) => {
                            Some(format!("a pod saw {} for {address}", reply.answer.client))
                        }
                        Err(error) => Some(format!("{client}: {error:#}")),
                    };
                    let count = match transport {
                        Transport::Tcp => &mut self.tcp,
                        Transport::Udp => &mut self.udp,
                    };
                    count.add(wrong.is_none());
                    wrong.into_iter().for_each(|wrong| self.fail(wrong));
                    nodes.extend(reply.ok().map(|reply| reply.answer.node));
                }
            }
        }
        for node in
            NODES.into_iter().filter(|node| !nodes.is_empty() && !nodes.iter().any(|n| n == node))
        {
            self.fail(format!("no request to {vip} was answered by a pod on {node}"));
        }
        Ok(())
    }

    fn transfer(&mut self, stage: &Stage, vip: IpAddr) -> anyhow::Result<()> {
        let (server, client) = (service(vip, Transport::Tcp), stage.lab.netns(CLIENTS[0])?);
        for node in NODES {
            for result in [
                client.inside(|| client::upload_to(server, BULK, |answer| answer.node == node)),
                client.inside(|| client::download_from(server, BULK, |answer| answer.node == node)),
            ] {
                self.bulk.add(result.is_ok());
                if let Err(error) = result {
                    self.fail(format!("a large transfer with {node}: {error:#}"));
                }
            }
        }
        Ok(())
    }

    /// Notes a failure once, however often it is seen.
    fn fail(&mut self, sentence: String) {
        if !self.failures.contains(&sentence) {
            self.failures.push(sentence);
        }
    }
}

/// Whose card has a MAC: a bond may answer with that of either port.
fn node_with(mac: MacAddr) -> &'static str {
    let has = |node: &&str| {
        host(node).is_some_and(|host| (0..2).any(|card| machine::mac(host, card) == mac))
    };
    NODES.into_iter().find(has).unwrap_or("?")
}

/// Cuts the holder off and returns how long a client had no service, on a flow whose pod survives.
fn outage(stage: &mut Stage, vip: IpAddr, holder: &str) -> anyhow::Result<Duration> {
    let (server, client) = (service(vip, Transport::Udp), stage.lab.netns(CLIENTS[0])?);
    let port = client.inside(|| {
        let mut others = BTreeMap::<String, u32>::new();
        for port in 40_000..40_200 {
            let socket = client::udp(server, port)?;
            let seen = match client::who_udp(&socket, "where") {
                Ok(reply) if reply.answer.node != holder => return Ok(port),
                Ok(_) => format!("answered by {holder}"),
                Err(error) => format!("{error:#}"),
            };
            *others.entry(seen).or_default() += 1;
        }
        bail!("no flow reaches a pod on another node: {others:?}")
    })?;
    let probe = Probe::paced(client, server, port, PACE)?;
    clock::pause(Duration::from_millis(500));
    stage.cut(holder)?;
    // What was under way is over by then; later answers come by the new holder.
    clock::pause(Duration::from_millis(500));
    let steady = probe.last_answer() + STEADY;
    clock::await_for("datagrams to the VIP are answered again", LONGEST_OUTAGE, || {
        Ok((probe.last_answer() > steady).then_some(()))
    })?;
    Ok(probe.finish()?.outage())
}
