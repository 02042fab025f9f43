//! Nobody says how the speakers elect, as in the manifests: the first ones choose raft if they reach each
//! other, and Leases if not, and nothing that happens later changes that.

use std::net::IpAddr;
use std::time::Duration;

use anyhow::ensure;
use herald_testbed::clock;
use herald_testbed::cluster::Change;
use herald_testbed::cluster::objects::{DEFINITIONS, ECHO, POOL};
use herald_testbed::cluster::whole::Cluster;
use herald_testbed::e2e::{in_cluster, on_one_node};
use herald_testbed::judge::Judge;
use herald_testbed::watch::PACE;

const LIMIT: Duration = Duration::from_secs(90);
/// Of the default ttl.
const LONGER_THAN_A_LEASE: Duration = Duration::from_secs(12);

#[test]
fn speakers_that_reach_each_other_elect_by_raft() -> anyhow::Result<()> {
    in_cluster("manifests", |cluster| {
        cluster.kubectl(&["create", "-k", DEFINITIONS])?;
        cluster.change(Change::Start)?;
        elected_by(cluster, "raft")?;
        let choice = cluster.get(&["lease", "election", "-n", "herald-system"])?;
        assert_eq!(choice["spec"]["holderIdentity"], "raft");
        let why = choice["metadata"]["annotations"]["herald.io/why"].to_string();
        assert!(why.contains("of 3 nodes reach each other at TCP port 7950"), "{why}");

        // One by one, as an upgrade; then all together. In the end nothing but the choice tells it.
        for node in cluster.nodes.clone() {
            cluster.speakers.stop_on(&node, LIMIT)?;
            cluster.speakers.start_again(&cluster.lab)?;
            elected_by(cluster, "raft")?;
        }
        cluster.speakers.stop_together(LIMIT)?;
        cluster.speakers.start_again(&cluster.lab)?;
        elected_by(cluster, "raft")?;

        // Who says raft and no port finds the others where they are.
        cluster.speakers.stop_on("n1", LIMIT)?;
        let key = ["--election", "raft", "--key-secret", "herald-key"];
        cluster.start(&key)?;
        elected_by(cluster, "raft")
    })
}

/// One node is all that many clusters have, and its API server restarts now and then.
#[test]
fn a_node_that_is_alone_answers_while_its_api_server_does_not() -> anyhow::Result<()> {
    on_one_node("manifests", |cluster| {
        cluster.kubectl(&["create", "-k", DEFINITIONS])?;
        cluster.change(Change::Start)?;
        elected_by(cluster, "raft")?;
        let vips: Vec<IpAddr> = cluster.announced(2, LIMIT)?.into_keys().collect();
        let judge = Judge::begin(&cluster.lab, &vips, PACE)?;
        cluster.plane.signal("kube-apiserver", libc::SIGSTOP)?;
        clock::pause(LONGER_THAN_A_LEASE);
        let seen = judge.end(|| cluster.status("n1"))?;
        println!("without an answer: {:.0?}", seen.asked(vips[0])?.unanswered());
        seen.no_silence(&vips, Duration::from_secs(3))?;

        // As in a reboot: the speaker ends before the API server, and starts before it.
        cluster.plane.signal("kube-apiserver", libc::SIGCONT)?;
        cluster.speakers.stop_on("n1", LIMIT)?;
        cluster.plane.signal("kube-apiserver", libc::SIGSTOP)?;
        cluster.speakers.start_again(&cluster.lab)?;
        cluster.announced(2, LIMIT)?;
        cluster.plane.signal("kube-apiserver", libc::SIGCONT)
    })
}

#[test]
fn speakers_behind_a_firewall_elect_by_leases_and_stay_with_that() -> anyhow::Result<()> {
    in_cluster("manifests", |cluster| {
        cluster.kubectl(&["create", "-k", DEFINITIONS])?;
        let pairs = [("n1", "n2"), ("n1", "n3"), ("n2", "n3")];
        let firewall = pairs.map(|(one, other)| cluster.lab.filter(one, other, 7950));
        let firewall = firewall.into_iter().collect::<anyhow::Result<Vec<_>>>()?;
        cluster.change(Change::Start)?;
        elected_by(cluster, "lease")?;
        let choice = cluster.get(&["lease", "election", "-n", "herald-system"])?;
        let why = choice["metadata"]["annotations"]["herald.io/why"].to_string();
        assert!(why.contains("only 1 of 3 nodes"), "{why}");

        drop(firewall);
        cluster.kubectl(&["delete", "lease", "election", "-n", "herald-system"])?;
        for node in cluster.nodes.clone() {
            cluster.speakers.stop_on(&node, LIMIT)?;
            cluster.speakers.start_again(&cluster.lab)?;
            elected_by(cluster, "lease")?;
        }
        cluster.speakers.stop_together(LIMIT)?;
        cluster.speakers.start_again(&cluster.lab)?;
        elected_by(cluster, "lease")
    })
}

/// Waits until the addresses are answered and all speakers elect in this way, together.
fn elected_by(cluster: &mut Cluster, back_end: &str) -> anyhow::Result<()> {
    cluster.apply(POOL)?;
    cluster.apply(ECHO)?;
    cluster.wait(&format!("all elect by {back_end}"), LIMIT, |cluster| {
        for node in &cluster.nodes {
            let Ok(status) = cluster.status(node) else { return Ok(None) };
            let election = &status.election;
            ensure!(election.backend == back_end, "{node} elects by {}", election.backend);
            if status.open_sessions() != cluster.nodes.len() {
                return Ok(None);
            }
        }
        Ok(Some(()))
    })?;
    cluster.announced(2, LIMIT).map(drop)
}
