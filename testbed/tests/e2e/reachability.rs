//! An interface takes the XDP program, and what the program sends gets lost: everything, or only the
//! packets that it sends on. The node itself cannot notice. The other nodes ask for its VIPs and send
//! test packets through it, status says what gets lost, and the interface gets a mode that works.

use std::collections::BTreeSet;
use std::fs;
use std::net::IpAddr;

use anyhow::{Context, ensure};
use herald_testbed::client::Transport;
use herald_testbed::e2e::in_lab;
use herald_testbed::lab::addresses::nodes;
use herald_testbed::resolve::who_has;
use herald_testbed::scenario::{Scenario, log};
use herald_testbed::status::PathTest;

#[test]
fn a_mode_whose_answers_get_lost_is_given_up() -> anyhow::Result<()> {
    in_lab(|scenario| {
        scenario.prefer_native();
        scenario.start_all(&[])?;
        scenario.put_all_manifests()?;
        for (vip, _) in scenario.served()? {
            assert_eq!(who_has(&scenario.lab, vip)?.len(), 1, "{vip}");
        }
        assert_eq!(modes(scenario)?, ["native"; 3]);

        // A veth loses what native XDP sends if its other end is not prepared for it.
        scenario.lab.lose_native_answers();
        scenario.wait("the VIPs are known not to be answered", 30, |scenario| {
            let status = scenario.status("n1")?;
            let noticed = status.vips.iter().any(|vip| !vip.unanswered_by.is_empty());
            Ok(noticed.then_some(()))
        })?;
        scenario.wait("the VIPs are answered again", 60, |scenario| {
            let status = scenario.status("n1")?;
            let answered = status.vips.iter().all(|vip| {
                vip.holder.is_some() && vip.asked_by.len() == 2 && vip.unanswered_by.is_empty()
            });
            Ok(answered.then_some(()))
        })?;
        for (vip, _) in scenario.served()? {
            assert_eq!(who_has(&scenario.lab, vip)?.len(), 1, "{vip}");
            for _ in 0..20 {
                scenario.request("c1", vip, Transport::Tcp)?;
            }
        }
        let modes = modes(scenario)?;
        assert!(modes.iter().any(|mode| mode == "tc"), "{modes:?}");
        assert!(!modes.iter().any(|mode| mode == "off"), "{modes:?}");
        Ok(())
    })
}

/// Here ARP is answered all the while, so only test packets show the fault. They need no VIP.
#[test]
fn a_mode_that_loses_only_forwarded_packets_is_given_up_and_tried_again() -> anyhow::Result<()> {
    in_lab(|scenario| {
        scenario.prefer_native();
        scenario.start_all(&[])?;
        scenario.wait("all nodes are tested before there is a VIP", 30, are_tested)?;
        assert_eq!(modes(scenario)?, ["native"; 3]);

        scenario.lab.lose_native_forwarding()?;
        scenario.put_all_manifests()?;
        let served = scenario.served()?;
        for (vip, _) in &served {
            assert_eq!(who_has(&scenario.lab, *vip)?.len(), 1, "{vip}");
        }
        let is_any_lost = |scenario: &Scenario| {
            let lost = |(vip, _): &(IpAddr, _)| {
                (0..20).any(|_| scenario.request("c1", *vip, Transport::Udp).is_err())
            };
            served.iter().any(lost)
        };
        assert!(is_any_lost(scenario), "native XDP loses nothing here");
        scenario.wait("all interfaces have a mode that works", 90, |scenario| {
            let is_tc = modes(scenario)?.iter().all(|mode| mode == "tc");
            if is_tc { are_tested(scenario) } else { Ok(None) }
        })?;
        for node in nodes() {
            for row in scenario.status(&node)?.datapath {
                assert_eq!(row.cause.as_deref(), Some("not_reached_in_native_mode"));
            }
        }
        for (vip, _) in scenario.served()? {
            for transport in [Transport::Tcp, Transport::Udp] {
                for _ in 0..20 {
                    scenario.request("c1", vip, transport)?;
                }
            }
        }
        try_native_again(scenario)
    })
}

/// Whether test packets of two other nodes come through each node.
fn are_tested(scenario: &mut Scenario) -> anyhow::Result<Option<()>> {
    for node in nodes() {
        for row in scenario.status(&node)?.datapath {
            let has_result = |test: &PathTest| test.is_done && test.fault.is_none();
            let by: BTreeSet<_> = row.tests.iter().map(|test| &test.by).collect();
            if by.len() != 2 || !row.tests.iter().all(has_result) {
                return Ok(None);
            }
        }
    }
    Ok(Some(()))
}

fn modes(scenario: &Scenario) -> anyhow::Result<Vec<String>> {
    let mut modes = Vec::new();
    for node in nodes() {
        modes.extend(scenario.status(&node)?.datapath.into_iter().map(|row| row.mode));
    }
    Ok(modes)
}

/// `herald retry-native` after the fault is mended: the nodes do it one after another, each without VIPs.
fn try_native_again(scenario: &mut Scenario) -> anyhow::Result<()> {
    scenario.lab.mend_native_forwarding()?;
    let before = scenario.served()?;
    let said = together(scenario)?;
    for (node, (is_done, said)) in nodes().zip(said) {
        ensure!(is_done && said.contains("eth0: native"), "{node}: {said}");
    }
    for (vip, holder) in before {
        let log = fs::read_to_string(log(&holder))?;
        let given = log.find(&format!("no longer announcing a VIP vip={vip}"));
        let attached = log.rfind("mode=\"native\"");
        ensure!(given.is_some() && given < attached, "{holder} had {vip} all the while: {log}");
        for _ in 0..20 {
            scenario.request("c1", vip, Transport::Tcp)?;
        }
    }
    let (is_done, said) = scenario.command("n1", &["retry-native"])?;
    ensure!(!is_done && said.contains("already_native"), "{said}");
    Ok(())
}

/// All nodes are asked at once.
fn together(scenario: &Scenario) -> anyhow::Result<Vec<(bool, String)>> {
    let names: Vec<String> = nodes().collect();
    std::thread::scope(|scope| {
        let ask = |node| scope.spawn(move || scenario.command(node, &["retry-native", "eth0"]));
        let asked: Vec<_> = names.iter().map(|node| ask(node)).collect();
        let answer = |thread: std::thread::ScopedJoinHandle<'_, anyhow::Result<_>>| {
            thread.join().ok().context("a command crashed")?
        };
        asked.into_iter().map(answer).collect()
    })
}
