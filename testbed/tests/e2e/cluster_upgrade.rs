//! Herald is upgraded from the release before, node by node as a DaemonSet does it, and back again,
//! with raft and with Leases: no request is lost, no connection ends, and each VIP has one voice at
//! every bridge port. The release before has native XDP in one test and generic XDP in the other; this one
//! has its default.
//!
//! The release is built once by `testbed/lib/release-before.sh`.

use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, ensure};
use herald_testbed::beside::interface;
use herald_testbed::client::Transport;
use herald_testbed::clock;
use herald_testbed::cluster::objects::{ECHO, POOL};
use herald_testbed::cluster::speakers::Release;
use herald_testbed::cluster::whole::Cluster;
use herald_testbed::e2e::in_cluster;
use herald_testbed::judge::Judge;
use herald_testbed::probe::Probe;
use herald_testbed::requests::{Connections, Requests};
use herald_testbed::scenario::service;

/// How often each client asks.
const PACE: Duration = Duration::from_millis(20);
/// Long flows of each kind: enough for pods on all nodes.
const FLOWS: u16 = 6;
/// The longest wait for anything that a busy machine may make slow.
const LIMIT: Duration = Duration::from_secs(90);
/// For so long nothing is changed between two nodes.
const REST: Duration = Duration::from_secs(1);

#[test]
fn upgrades_and_back_with_raft() -> anyhow::Result<()> {
    // With longer times than usual: a busy machine must not cost a node its session.
    upgrade_and_back(&["--election", "raft", "--profile", "calm"], "prefer-native")
}

#[test]
fn upgrades_and_back_with_leases() -> anyhow::Result<()> {
    upgrade_and_back(&["--election", "lease"], "auto")
}

fn upgrade_and_back(flags: &[&str], datapath: &'static str) -> anyhow::Result<()> {
    let before = release_before()?;
    in_cluster("manifests", |cluster| {
        let now = std::mem::replace(cluster.speakers.release(), before.clone());
        cluster.speakers.datapath = datapath;
        cluster.start(flags)?;
        cluster.apply(POOL)?;
        cluster.apply(ECHO)?;
        let vips: Vec<IpAddr> = cluster.announced(2, LIMIT)?.into_keys().collect();
        let judge = Judge::begin(&cluster.lab, &vips, PACE)?;
        let clients = Clients::start(cluster, &vips)?;
        for (release, datapath, has_xdp) in [(now, "auto", false), (before, datapath, true)] {
            cluster.speakers.datapath = datapath;
            for node in cluster.nodes.clone() {
                *cluster.speakers.release() = release.clone();
                replace(cluster, &node, flags, vips.len())?;
                let programs = interface::program(&cluster.lab, &node)?;
                assert_eq!(programs.contains("xdp"), has_xdp, "{node}: {programs}");
                println!("{node} runs {:?}", version(cluster, &node)?);
            }
        }
        clients.finish()?;
        let seen = judge.end(|| cluster.status("n1"))?;
        for vip in &vips {
            assert_eq!(seen.asked(*vip)?.answered_twice(), 0, "{vip}");
        }
        Ok(())
    })
}

/// What the script has built.
fn release_before() -> anyhow::Result<Release> {
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("lib/release-before.sh");
    ensure!(Command::new(&script).status()?.success(), "the release before cannot be built");
    let output = Command::new(&script).arg("--directory").output()?;
    let directory = PathBuf::from(String::from_utf8(output.stdout)?.trim());
    let (program, manifests) = (directory.join("herald"), directory.join("manifests"));
    Ok(Release { program: Some(program), manifests })
}

/// As a DaemonSet does it: the old speaker is asked to end, then the new one starts, and the next node
/// has to wait until it is ready.
fn replace(cluster: &mut Cluster, node: &str, flags: &[&str], vips: usize) -> anyhow::Result<()> {
    cluster.speakers.stop_on(node, LIMIT)?;
    cluster.start(flags).with_context(|| format!("after {node} was replaced"))?;
    cluster.announced(vips, LIMIT)?;
    clock::pause(REST);
    Ok(())
}

fn version(cluster: &Cluster, node: &str) -> anyhow::Result<String> {
    let log = cluster.speakers.log(node);
    let started = log.lines().rfind(|line| line.contains("the speaker has started"));
    Ok(started.context("it has not started")?.to_owned())
}

/// The clients of each VIP: flows of datagrams and connections that live all the time, and a new connection for each
/// request.
struct Clients {
    datagrams: Vec<Probe>,
    requests: Vec<Requests>,
}

impl Clients {
    fn start(cluster: &Cluster, vips: &[IpAddr]) -> anyhow::Result<Self> {
        let (mut datagrams, mut requests) = (Vec::new(), Vec::new());
        for (vip, port) in vips.iter().zip([21_000, 22_000]) {
            let near = cluster.lab.netns("c1")?;
            for port in port..port + FLOWS {
                datagrams.push(Probe::paced(near, service(*vip, Transport::Udp), port, PACE)?);
                let server = service(*vip, Transport::Tcp);
                requests.push(Requests::start(near, server, Connections::One, PACE));
            }
            let server = service(*vip, Transport::Tcp);
            requests.push(Requests::start(
                cluster.lab.netns("c2")?,
                server,
                Connections::Each,
                PACE,
            ));
        }
        Ok(Self { datagrams, requests })
    }

    fn finish(self) -> anyhow::Result<()> {
        for requests in self.requests {
            let answered = requests.finish()?;
            answered.all()?;
            println!("all of {} requests were answered", answered.sent);
        }
        for datagrams in self.datagrams {
            let outcome = datagrams.finish()?;
            ensure!(outcome.lost() == 0, "{} of {} datagrams lost", outcome.lost(), outcome.sent());
            println!("all of {} datagrams were answered", outcome.sent());
        }
        Ok(())
    }
}
