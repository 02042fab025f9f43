//! Who takes part in raft changes while VIPs are held: a node comes, one loses its disk and comes
//! back as a new member, one goes for good. Every VIP has one voice all the while, and who votes is
//! who status says: the others go on when one of them dies.

use std::fs;
use std::net::IpAddr;

use herald_testbed::e2e::in_lab;
use herald_testbed::lab::addresses::nodes;
use herald_testbed::scenario::{MANIFESTS, PATIENCE, Scenario, directory};
use herald_testbed::trial::{Trial, rejoined};
use herald_testbed::watch::PACE;

/// Voters are chosen among the Nodes; the least patience with those that are gone.
const FLAGS: [&str; 2] = ["--member-patience", "6s"];

#[test]
fn a_node_comes_one_loses_its_disk_and_one_goes() -> anyhow::Result<()> {
    in_lab(|scenario| {
        put_nodes(scenario, 2)?;
        start(scenario, "n1")?;
        start(scenario, "n2")?;
        members(scenario, &["n1", "n2"], 2)?;
        MANIFESTS[1..].iter().try_for_each(|(name, text)| scenario.put_manifest(name, text))?;
        let vips: Vec<IpAddr> = scenario.served()?.into_iter().map(|(vip, _)| vip).collect();
        let mut trial = Trial::begin(scenario, &vips, PACE)?;

        // A node comes, and then three vote.
        let before = scenario.status("n1")?.holders();
        put_nodes(scenario, 3)?;
        start(scenario, "n3")?;
        members(scenario, &["n1", "n2", "n3"], 3)?;
        rejoined(scenario, "n1", "n3")?;
        assert_eq!(scenario.status("n1")?.holders(), before, "a new node takes nothing");

        // A lost disk is another member under the same name, which gets the old one's vote...
        trial.give_all(scenario, "n2")?;
        scenario.kill("n2")?;
        fs::remove_dir_all(directory("n2").join("state"))?;
        start(scenario, "n2")?;
        rejoined(scenario, "n1", "n2")?;
        members(scenario, &["n1", "n2", "n3"], 3)?;
        trial.held(scenario, "n1", |_| true)?;
        // ...for without that vote nobody would have a majority now.
        scenario.kill("n1")?;
        trial.held(scenario, "n2", |holder| holder != "n1")?;
        trial.served(scenario)?;
        start(scenario, "n1")?;
        rejoined(scenario, "n2", "n1")?;

        // A node goes for good. Either of the two that are left can go on alone.
        scenario.speaker("n3")?.terminate(std::time::Duration::from_secs(PATIENCE))?;
        scenario.forget("n3");
        put_nodes(scenario, 2)?;
        let voter = members(scenario, &["n1", "n2"], 2)?.remove(0);
        let other = if voter == "n1" { "n2" } else { "n1" };
        scenario.kill(other)?;
        trial.held(scenario, &voter, |holder| holder == voter)?;
        trial.served(scenario)?;
        trial.end(scenario, &voter).map(drop)
    })
}

#[test]
fn one_of_three_nodes_is_switched_off_at_the_first_start() -> anyhow::Result<()> {
    in_lab(|scenario| {
        scenario.put_all_manifests()?;
        start(scenario, "n1")?;
        start(scenario, "n2")?;
        members(scenario, &["n1", "n2"], 1)?;
        let vips: Vec<IpAddr> = scenario.served()?.into_iter().map(|(vip, _)| vip).collect();
        let trial = Trial::begin(scenario, &vips, PACE)?;
        let before = scenario.status("n1")?.holders();
        start(scenario, "n3")?;
        members(scenario, &["n1", "n2", "n3"], 3)?;
        assert_eq!(scenario.status("n1")?.holders(), before, "a new node takes nothing");
        trial.served(scenario)?;
        trial.end(scenario, "n1").map(drop)
    })
}

/// Two of three voters are lost with their disks. Nothing moves then, until somebody says that they are lost.
#[test]
fn one_of_three_goes_on_when_the_others_are_lost_for_good() -> anyhow::Result<()> {
    in_lab(|scenario| {
        let (mut trial, _) = Trial::of_demo(scenario, &[])?;
        let recover = ["recover", "--yes"];
        let (is_done, said) = scenario.command("n1", &recover)?;
        assert!(!is_done && said.contains("has_leader"), "{said}");
        for node in ["n2", "n3"] {
            scenario.kill(node)?;
            fs::remove_dir_all(directory(node).join("state"))?;
        }
        scenario.wait("n1 has no leader", PATIENCE, |scenario| {
            Ok(scenario.status("n1")?.election.leader.is_none().then_some(()))
        })?;
        let (is_done, said) = scenario.command("n1", &recover)?;
        assert!(is_done && said.contains("n1 goes on without n2, n3."), "{said}");
        trial.held(scenario, "n1", |holder| holder == "n1")?;
        trial.served(scenario)?;
        // New machines under the old names join it, and count again.
        for node in ["n2", "n3"] {
            scenario.start(node, &[])?;
            rejoined(scenario, "n1", node)?;
        }
        members(scenario, &["n1", "n2", "n3"], 3)?;
        scenario.kill("n1")?;
        trial.held(scenario, "n2", |holder| holder != "n1")?;
        trial.served(scenario)?;
        trial.end(scenario, "n2").map(drop)
    })
}

/// As an upgrade with another `--profile` does it. At no moment do two nodes answer.
#[test]
fn the_timing_is_changed_node_by_node_and_back() -> anyhow::Result<()> {
    in_lab(|scenario| {
        let (trial, _) = Trial::of_demo(scenario, &[])?;
        for (profile, ttl) in [("calm", 3000), ("default", 600)] {
            for node in nodes() {
                scenario.speaker(&node)?.terminate(std::time::Duration::from_secs(PATIENCE))?;
                scenario.forget(&node);
                scenario.start(&node, &["--profile", profile])?;
                scenario.all_have_sessions()?;
            }
            let what = format!("all speakers go by a ttl of {ttl} ms");
            scenario.wait(&what, PATIENCE, |scenario| {
                let goes_by_it = |node: String| {
                    let timing = scenario.status(&node).ok()?.election.timing?;
                    Some(timing.ttl_ms == ttl && !timing.is_changing)
                };
                Ok(nodes().all(|node| goes_by_it(node) == Some(true)).then_some(()))
            })?;
        }
        trial.served(scenario)?;
        trial.end(scenario, "n1").map(drop)
    })
}

/// Lists the first so many Nodes.
pub fn put_nodes(scenario: &Scenario, count: usize) -> anyhow::Result<()> {
    let (name, text) = MANIFESTS[0];
    let listed: Vec<&str> = text.split("---\n").take(count + 1).collect();
    scenario.put_manifest(name, &listed.join("---\n"))
}

pub fn start(scenario: &mut Scenario, node: &str) -> anyhow::Result<()> {
    start_with(scenario, node, &[])
}

/// With the timing and the voters that users get.
pub fn start_with(scenario: &mut Scenario, node: &str, flags: &[&str]) -> anyhow::Result<()> {
    let mut command = scenario.speaker_command(node, node, &directory(node).join("state"));
    command.args(FLAGS).args(flags);
    scenario.start_command(node, command)
}

/// Waits until these nodes, and no others, take part by the word of each of them, and so many of
/// them vote; returns those.
pub fn members(
    scenario: &mut Scenario,
    wanted: &[&str],
    voters: usize,
) -> anyhow::Result<Vec<String>> {
    let what = format!("{wanted:?} take part, {voters} with a vote");
    scenario.wait(&what, PATIENCE, |scenario| {
        let mut told = Vec::new();
        for node in nodes().filter(|node| wanted.contains(&node.as_str())) {
            let Ok(status) = scenario.status(&node) else { return Ok(None) };
            told.push(status.election.members);
        }
        let Some(first) = told.first() else { return Ok(None) };
        let names: Vec<&str> = first.iter().map(|member| &member.node[..]).collect();
        let voting = first.iter().filter(|member| member.voter).map(|member| member.node.clone());
        let voting: Vec<String> = voting.collect();
        let agreed = told.iter().all(|members| members == first);
        Ok((agreed && names == wanted && voting.len() == voters).then_some(voting))
    })
}
