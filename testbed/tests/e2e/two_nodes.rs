//! Two nodes with the usual settings: either goes on without the other, and never both answer. Each day prints for how
//! long a client got no answer.

use std::net::IpAddr;
use std::time::Duration;

use anyhow::{Context, ensure};
use herald_testbed::e2e::in_lab;
use herald_testbed::lab::addresses::host;
use herald_testbed::scenario::{MANIFESTS, PATIENCE, Scenario, directory, log};
use herald_testbed::trial::Trial;
use herald_testbed::watch::PACE;

use crate::members::{members, put_nodes, start, start_with};

const BOTH: [&str; 2] = ["n1", "n2"];
const EITHER: [(&str, &str); 2] = [("n1", "n2"), ("n2", "n1")];

#[test]
fn either_is_cut_off_hangs_or_dies() -> anyhow::Result<()> {
    in_lab(|scenario| {
        let vips = serving(scenario, &[], 2)?;
        let (_, text) = scenario.command("n1", &["status"])?;
        ensure!(text.contains("if n1 or n2 dies, the other one takes over"), "{text}");
        for (lost, left) in EITHER {
            day(scenario, &vips, &format!("{lost} is cut off"), |scenario, trial| {
                scenario.lab.cut(lost)?;
                members(scenario, &[left], 1)?;
                trial.held(scenario, left, |holder| holder == left)?;
                trial.served(scenario)?;
                has_logged(scenario, lost, "CutOff")?;
                scenario.lab.heal(lost)
            })?;
        }
        for (lost, left) in EITHER {
            day(scenario, &vips, &format!("the speaker on {lost} hangs"), |scenario, trial| {
                scenario.speaker(lost)?.signal(libc::SIGSTOP)?;
                members(scenario, &[left], 1)?;
                trial.held(scenario, left, |holder| holder == left)?;
                scenario.speaker(lost)?.signal(libc::SIGCONT)
            })?;
        }
        let mut trial = Trial::begin(scenario, &vips, PACE)?;
        scenario.kill("n1")?;
        scenario.lab.switch_off(host("n1").context("n1")?, &directory("n1").join("bpf"))?;
        members(scenario, &["n2"], 1)?;
        trial.held(scenario, "n2", |holder| holder == "n2")?;
        trial.served(scenario)?;
        println!(
            "n1 loses its power: {:.0?}",
            trial.end(scenario, "n2")?.asked(vips[0])?.unanswered()
        );
        Ok(())
    })
}

#[test]
fn one_node_grows_to_three_and_shrinks_and_either_of_two_restarts() -> anyhow::Result<()> {
    in_lab(|scenario| {
        put_nodes(scenario, 1)?;
        start(scenario, "n1")?;
        let vips = served(scenario)?;
        day(scenario, &vips, "one node grows to three, and shrinks to two", |scenario, _| {
            for count in 2..=3 {
                put_nodes(scenario, count)?;
                start(scenario, &format!("n{count}"))?;
                members(scenario, &["n1", "n2", "n3"][..count], count)?;
            }
            end(scenario, "n3")?;
            put_nodes(scenario, 2)
        })?;
        for (leaving, left) in EITHER {
            day(scenario, &vips, &format!("{leaving} restarts"), |scenario, trial| {
                end(scenario, leaving)?;
                trial.held(scenario, left, |holder| holder == left)?;
                let members = scenario.status(left)?.election.members;
                let votes: Vec<_> =
                    members.iter().map(|it| it.voter == (it.node == left)).collect();
                ensure!(votes == [true, true], "{leaving} has not given its vote up: {members:?}");
                start(scenario, leaving)
            })?;
        }
        let trial = Trial::begin(scenario, &vips, PACE)?;
        end(scenario, "n2")?;
        put_nodes(scenario, 1)?;
        members(scenario, &["n1"], 1)?;
        println!(
            "two shrink to one: {:.0?}",
            trial.end(scenario, "n1")?.asked(vips[0])?.unanswered()
        );
        Ok(())
    })
}

#[test]
fn behind_a_firewall_between_them_one_goes_on() -> anyhow::Result<()> {
    in_lab(|scenario| {
        let vips = serving(scenario, &[], 2)?;
        day(scenario, &vips, "raft's port is closed", |scenario, trial| {
            let _closed = scenario.lab.filter("n1", "n2", 7946)?;
            members(scenario, &["n1"], 1)?;
            trial.held(scenario, "n1", |holder| holder == "n1")?;
            has_logged(scenario, "n2", "VipAnswered")
        })
    })
}

/// Both answer during the cut, as they are told to.
#[test]
fn with_both_sides_each_serves_its_own_and_they_meet_again() -> anyhow::Result<()> {
    in_lab(|scenario| {
        let vips = serving(scenario, &["--two-nodes=both-sides"], 2)?;
        scenario.lab.cut("n2")?;
        for node in BOTH {
            members(scenario, &[node], 1)?;
            scenario.wait("it answers", PATIENCE, |it| {
                Ok(it.status(node)?.vips.iter().all(|vip| vip.announcing).then_some(()))
            })?;
        }
        scenario.lab.heal("n2")?;
        members(scenario, &BOTH, 2)?;
        scenario.served()?;
        day(scenario, &vips, "after they met", |scenario, trial| trial.served(scenario))
    })
}

#[test]
fn with_strict_a_person_decides() -> anyhow::Result<()> {
    in_lab(|scenario| {
        let vips = serving(scenario, &["--two-nodes=strict"], 1)?;
        let voter = members(scenario, &BOTH, 1)?.remove(0);
        let left = if voter == "n1" { "n2" } else { "n1" };
        let (_, text) = scenario.command(left, &["status"])?;
        ensure!(text.contains(&format!("if {voter} dies, all VIPs fall silent")), "{text}");
        let mut trial = Trial::begin(scenario, &vips, PACE)?;
        scenario.kill(&voter)?;
        scenario.wait("status sends to herald recover", PATIENCE, |it| {
            let (_, text) = it.command(left, &["status"])?;
            Ok((text.contains("run `herald recover`") && text.contains("unknown since"))
                .then_some(()))
        })?;
        let (is_done, text) = scenario.command(left, &["recover", "--yes"])?;
        ensure!(is_done, "{text}");
        trial.held(scenario, left, |holder| holder == left)?;
        trial.end(scenario, left).map(drop)
    })
}

fn serving(scenario: &mut Scenario, flags: &[&str], voters: usize) -> anyhow::Result<Vec<IpAddr>> {
    put_nodes(scenario, 2)?;
    BOTH.iter().try_for_each(|node| start_with(scenario, node, flags))?;
    members(scenario, &BOTH, voters)?;
    served(scenario)
}

fn served(scenario: &mut Scenario) -> anyhow::Result<Vec<IpAddr>> {
    MANIFESTS[1..].iter().try_for_each(|(name, text)| scenario.put_manifest(name, text))?;
    Ok(scenario.served()?.into_iter().map(|(vip, _)| vip).collect())
}

/// Something happens under watch, after which both vote again.
fn day(
    scenario: &mut Scenario,
    vips: &[IpAddr],
    what: &str,
    happen: impl FnOnce(&mut Scenario, &mut Trial) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let mut trial = Trial::begin(scenario, vips, PACE)?;
    happen(scenario, &mut trial).context(what.to_owned())?;
    members(scenario, &BOTH, 2)?;
    scenario.served()?;
    let seen = trial.end(scenario, "n1").context(what.to_owned())?;
    println!("{what}: {:.0?}", seen.asked(vips[0])?.unanswered());
    Ok(())
}

fn end(scenario: &mut Scenario, node: &str) -> anyhow::Result<()> {
    scenario.speaker(node)?.terminate(Duration::from_secs(PATIENCE))?;
    scenario.forget(node);
    Ok(())
}

fn has_logged(scenario: &mut Scenario, node: &str, finding: &str) -> anyhow::Result<()> {
    scenario.wait(&format!("{node} finds {finding}"), PATIENCE, |_| {
        Ok(std::fs::read_to_string(log(node))?.contains(finding).then_some(()))
    })
}
