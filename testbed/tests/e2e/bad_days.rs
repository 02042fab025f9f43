//! Three nodes with the usual settings on a bad day: frames get lost, nodes stall, a port of the switch is dead, a
//! speaker hangs, a disk is full. Every VIP has one voice all the while.

use std::net::IpAddr;
use std::process::Command;
use std::time::Duration;
use std::{fs, io};

use anyhow::{Context, ensure};
use herald_testbed::beside::rules;
use herald_testbed::clock;
use herald_testbed::e2e::in_lab;
use herald_testbed::lab::backbone;
use herald_testbed::scenario::{MANIFESTS, PATIENCE, Scenario, directory};
use herald_testbed::trial::{Trial, rejoined};
use herald_testbed::watch::PACE;

use crate::members::{members, start_with};

const NODES: [&str; 3] = ["n1", "n2", "n3"];

#[test]
fn heartbeats_go_as_datagrams_and_by_tcp_where_those_are_dropped() -> anyhow::Result<()> {
    in_lab(|scenario| {
        let (mut trial, _) = Trial::of_demo(scenario, &[])?;
        let table = |name: &str, verdict: &str| {
            format!(
                "table inet {name} {{ counter seen {{}}\n chain input {{ type filter hook input priority 0;\n\
                 udp dport 7946 counter name seen {verdict}\n }}\n }}\n"
            )
        };
        for (name, verdict, count) in [("open", "accept", 100), ("closed", "drop", 40)] {
            for node in NODES {
                rules::load(scenario.lab.netns(node)?, &table(name, verdict))?;
            }
            scenario.wait("datagrams arrive", PATIENCE, |it| {
                Ok((rules::counted(it.lab.netns("n1")?, name, "seen")? > count).then_some(()))
            })?;
        }
        trial.give_all(scenario, "n2")?;
        trial.served(scenario)?;
        trial.end(scenario, "n1").map(drop)
    })
}

#[test]
#[ignore = "takes ten minutes and a quiet machine: testbed/release runs it"]
fn lost_frames_move_nothing() -> anyhow::Result<()> {
    in_lab(|scenario| {
        let (trial, vips) = serving(scenario, &[])?;
        let before = terms(scenario, &vips)?;
        let faults = NODES.map(|node| scenario.lab.lose(node, 3));
        let faults = faults.into_iter().collect::<anyhow::Result<Vec<_>>>()?;
        clock::pause(Duration::from_secs(600));
        drop(faults);
        let moves = moves(&before, &terms(scenario, &vips)?);
        println!("3 % of frames lost at each node: {moves} moves, ttl {} ms", ttl(scenario)?);
        ensure!(moves == 0, "{}", history(scenario)?);
        trial.end(scenario, "n1").map(drop)
    })
}

#[test]
fn the_timing_fits_nodes_that_stand_still() -> anyhow::Result<()> {
    stand_still(6, Duration::from_secs(2))
}

#[test]
#[ignore = "takes ten minutes: testbed/release runs it"]
fn nodes_stand_still_for_ten_minutes() -> anyhow::Result<()> {
    stand_still(180, Duration::from_millis(3033))
}

fn stand_still(turns: usize, rest: Duration) -> anyhow::Result<()> {
    in_lab(|scenario| {
        let (trial, vips) = serving(scenario, &[])?;
        let before = terms(scenario, &vips)?;
        for node in NODES.into_iter().cycle().take(turns) {
            scenario.speaker(node)?.signal(libc::SIGSTOP)?;
            clock::pause(Duration::from_millis(300));
            scenario.speaker(node)?.signal(libc::SIGCONT)?;
            clock::pause(rest);
        }
        let (moves, history) = (moves(&before, &terms(scenario, &vips)?), history(scenario)?);
        println!("{turns} stalls of 300 ms: {moves} moves, ttl {} ms", ttl(scenario)?);
        ensure!(moves <= 2 && history.contains("180 ms -> 1200 ms"), "{history}");
        let (_, status) = scenario.command("n1", &["status"])?;
        ensure!(status.contains("widened"), "{status}");
        trial.end(scenario, "n1").map(drop)
    })
}

#[test]
fn a_holder_that_nobody_reaches_hands_over_while_raft_goes_on() -> anyhow::Result<()> {
    in_lab(|scenario| {
        scenario.lab.add_backbone()?;
        scenario.put_manifest(MANIFESTS[0].0, &backbone::nodes_manifest())?;
        let (mut trial, vips) = serving(scenario, &["--interface=eth0"])?;
        trial.give_all(scenario, "n2")?;
        scenario.lab.cut("n2")?;
        trial.held(scenario, "n1", |holder| holder != "n2")?;
        trial.served(scenario)?;
        let status = scenario.status("n1")?;
        let mut used = status.vips.iter().flat_map(|vip| &vip.backends).filter(|it| it.used);
        ensure!(used.all(|it| it.node.as_deref() != Some("n2")), "{status:?}");
        says(scenario, "n1", |text| text.contains("not_reached"))?;
        scenario.lab.heal("n2")?;
        for node in NODES {
            says(scenario, node, |text| !text.contains("not_reached"))?;
        }
        trial.give_all(scenario, "n2")?;
        println!(
            "without an answer: {:.1?}",
            trial.end(scenario, "n1")?.asked(vips[0])?.unanswered()
        );
        Ok(())
    })
}

#[test]
fn a_speaker_whose_work_stands_still_holds_nothing_and_still_votes() -> anyhow::Result<()> {
    in_lab(|scenario| {
        let (mut trial, _) = Trial::of_demo(scenario, &[])?;
        trial.give_all(scenario, "n2")?;
        // A process's number is that of its first thread, which does the work.
        let thread = scenario.speaker("n2")?.id();
        trace(libc::PTRACE_SEIZE, thread)?;
        trace(libc::PTRACE_INTERRUPT, thread)?;
        // Who waits for the process would take the stop for its end.
        // SAFETY: no status is asked for.
        unsafe { libc::waitpid(thread.cast_signed(), std::ptr::null_mut(), 0) };
        trial.held(scenario, "n1", |holder| holder != "n2")?;
        scenario.kill("n3")?;
        trial.held(scenario, "n1", |holder| holder == "n1")?;
        trace(libc::PTRACE_DETACH, thread)?;
        rejoined(scenario, "n1", "n2")?;
        trial.served(scenario)?;
        trial.end(scenario, "n1").map(drop)
    })
}

#[test]
fn a_full_or_read_only_disk_is_told_before_it_matters() -> anyhow::Result<()> {
    in_lab(|scenario| {
        let state = directory("n1").join("state");
        fs::create_dir_all(&state)?;
        let mount = |options: &str| {
            let status = Command::new("mount")
                .args(["-t", "tmpfs", "-o", options, "disk"])
                .arg(&state)
                .status()?;
            ensure!(status.success(), "cannot mount with {options}");
            Ok(())
        };
        mount("size=8m")?;
        scenario.start_all(&[])?;
        fs::write(state.join("filling"), vec![0; 7 << 20])?;
        says(scenario, "n1", |it| it.contains("state_not_writable") && it.contains("KiB left"))?;
        fs::remove_file(state.join("filling"))?;
        says(scenario, "n1", |it| !it.contains("state_not_writable"))?;
        members(scenario, &NODES, 3)?;
        mount("ro")?;
        says(scenario, "n1", |it| it.contains("Read-only file system"))
    })
}

fn serving(scenario: &mut Scenario, flags: &[&str]) -> anyhow::Result<(Trial, Vec<IpAddr>)> {
    NODES.iter().try_for_each(|node| start_with(scenario, node, flags))?;
    members(scenario, &NODES, 3)?;
    MANIFESTS[1..].iter().try_for_each(|(name, text)| scenario.put_manifest(name, text))?;
    let vips: Vec<IpAddr> = scenario.served()?.into_iter().map(|(vip, _)| vip).collect();
    Ok((Trial::begin(scenario, &vips, PACE)?, vips))
}

/// Waits until `herald status` on a node prints something.
pub fn says(
    scenario: &mut Scenario,
    node: &str,
    is_it: impl Fn(&str) -> bool,
) -> anyhow::Result<()> {
    let mut last = String::new();
    let said = scenario.wait("status says it", PATIENCE, |it| {
        last = it.command(node, &["status"])?.1;
        Ok(is_it(&last).then_some(()))
    });
    said.context(last)
}

fn terms(scenario: &Scenario, vips: &[IpAddr]) -> anyhow::Result<Vec<u64>> {
    let status = scenario.status("n1")?;
    vips.iter().map(|vip| Ok(status.vip(*vip).context("a VIP is unknown")?.term)).collect()
}

/// Of the VIP that moved most often.
fn moves(before: &[u64], after: &[u64]) -> u64 {
    before.iter().zip(after).map(|(before, after)| after - before).max().unwrap_or(0)
}

fn ttl(scenario: &Scenario) -> anyhow::Result<u64> {
    Ok(scenario.status("n1")?.election.timing.context("no timing")?.ttl_ms)
}

fn history(scenario: &Scenario) -> anyhow::Result<String> {
    let flag = format!("--state-dir={}", directory("n1").join("state").display());
    Ok(scenario.command("n1", &["history", &flag])?.1)
}

fn trace(request: libc::c_uint, thread: u32) -> io::Result<()> {
    // SAFETY: these requests take no address.
    match unsafe { libc::ptrace(request, thread, 0_usize, 0_usize) } {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    }
}
