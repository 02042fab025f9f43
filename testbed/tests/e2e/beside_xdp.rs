//! Somebody else's XDP program is on an interface already: it stays, status says whose it is, Herald
//! serves at tc behind it, and takes its place when it goes.

use herald_testbed::beside::{interface, serving};
use herald_testbed::e2e::in_lab;
use herald_testbed::lab::pass::Pass;

const NODE: &str = "n2";

#[test]
fn a_foreign_program_stays_and_is_named_and_its_place_is_taken_when_it_goes() -> anyhow::Result<()>
{
    in_lab(|scenario| {
        scenario.prefer_native();
        let foreign = Pass::load()?;
        let foreign = scenario.lab.netns(NODE)?.inside(|| foreign.attach("eth0"))?;
        let before = interface::program(&scenario.lab, NODE)?;
        scenario.start_all(&[])?;
        let tc = interface::served_by(scenario, NODE, "tc")?;
        let reason = tc.reason.unwrap_or_default();
        let wanted = "eth0 has another XDP program (XDP_PASS, program id ";
        assert!(reason.starts_with(wanted) && reason.contains(", native)"), "{reason}");
        let (_, said) = scenario.command(NODE, &["status"])?;
        assert!(said.contains(&format!("datapath on eth0: tc ({reason})")), "{said}");
        let after = interface::program(&scenario.lab, NODE)?;
        assert_eq!(
            after,
            format!("{before} herald_ingress"),
            "the foreign program is where it was"
        );
        assert!(before.contains("xdp"), "{before}");
        for other in ["n1", "n3"] {
            let modes = scenario.status(other)?.datapath;
            assert!(modes.iter().all(|it| it.mode == "native"), "{modes:?}");
        }

        scenario.put_all_manifests()?;
        let served = scenario.served()?;
        for (vip, _) in &served {
            assert_eq!(serving(scenario, *vip)?, ["n1", "n2", "n3"]);
        }

        drop(foreign);
        let native = interface::served_by(scenario, NODE, "native")?;
        assert_eq!(native.reason, None);
        for (vip, _) in served {
            assert_eq!(serving(scenario, vip)?, ["n1", "n2", "n3"]);
        }
        Ok(())
    })
}
