//! Somebody else's program at the egress ends the chain, as those of some CNIs do. Whoever came first:
//! replies leave with the VIP, the other program sees them, and status names it.

use std::process::Command;

use anyhow::ensure;
use herald_testbed::beside::serving;
use herald_testbed::e2e::in_lab;
use herald_testbed::lab::addresses::nodes;
use herald_testbed::lab::bpf::Program;
use herald_testbed::scenario::{PATIENCE, Scenario};

const SCHED_CLS: u32 = 3;
const TCX_EGRESS: u32 = 47;
/// `r0 = TCX_PASS; exit`, as linux/bpf.h lays instructions out on little-endian machines.
const ENDS_THE_CHAIN: [u64; 2] = [0xb7, 0x95];

#[test]
fn a_program_that_ends_the_chain_takes_no_reply_from_us() -> anyhow::Result<()> {
    in_lab(|scenario| {
        let other = Program::load("ENDS_CHAIN", SCHED_CLS, &ENDS_THE_CHAIN)?;
        let attach = || other.attach("eth0", TCX_EGRESS, 0);
        let _before = scenario.lab.netns("n1")?.inside(attach)?;
        scenario.start_all(&[])?;
        let _after = scenario.lab.netns("n2")?.inside(attach)?;
        scenario.put_all_manifests()?;
        for (vip, _) in scenario.served()? {
            assert_eq!(serving(scenario, vip)?, ["n1", "n2", "n3"]);
        }
        for node in ["n1", "n2"] {
            let (_, said) = scenario.command(node, &["status"])?;
            assert!(said.contains("ENDS_CHAIN, program id "), "{said}");
            assert!(said.contains("at its egress runs after Herald's"), "{said}");
        }
        Ok(())
    })
}

/// On Linux before 6.6, where filters are in the place of tcx programs. Cilium writes its own at each start of
/// its agent, and takes all off an interface that it does not use any more.
#[test]
fn filters_that_come_later_or_go_take_no_reply_from_us() -> anyhow::Result<()> {
    in_lab(|scenario| {
        scenario.set_environment("HERALD_TEST_WITHOUT_TCX", "1");
        scenario.start_all(&[])?;
        scenario.put_all_manifests()?;
        scenario.served()?;
        all_answer(scenario)?;
        // A program that lets everything leave and ends the chain.
        let write = "filter replace dev eth0 egress protocol all prio 1 handle 1 bpf bytecode";
        let ends_the_chain = Vec::from_iter(write.split(' ').chain(["1,6 0 0 4294967295,"]));
        let take_off = ["filter", "del", "dev", "eth0", "egress"];
        for change in [&ends_the_chain[..], &ends_the_chain[..], &take_off[..]] {
            for node in nodes() {
                let tc = || Ok(Command::new("tc").args(change).status()?);
                ensure!(scenario.lab.netns(&node)?.inside(tc)?.success(), "tc {change:?}");
            }
            all_answer(scenario)?;
        }
        for node in nodes() {
            let datapath = scenario.status(&node)?.datapath;
            assert!(datapath.iter().all(|it| it.mode == "tc"), "{datapath:?}");
        }
        Ok(())
    })
}

/// Waits until the pods of all nodes answer clients.
fn all_answer(scenario: &mut Scenario) -> anyhow::Result<()> {
    for (vip, _) in scenario.served()? {
        scenario.wait("replies leave with the VIP", PATIENCE, |scenario| {
            Ok(serving(scenario, vip).is_ok_and(|it| it == ["n1", "n2", "n3"]).then_some(()))
        })?;
    }
    Ok(())
}
