//! Interfaces without programs, and with programs at tc: what is served how, and what status
//! says.

use std::net::IpAddr;

use herald_testbed::beside::{interface, serving};
use herald_testbed::client::Transport;
use herald_testbed::e2e::in_lab;
use herald_testbed::lab::addresses::host;
use herald_testbed::resolve::who_has;
use herald_testbed::scenario::{MANIFESTS, PATIENCE, Scenario};
use herald_testbed::status::Backend;

const NODE: &str = "n2";

/// The speakers answer from userspace. kube-proxy would carry the traffic; there is none here, so
/// only the answers are tested.
#[test]
fn off_mode_answers_from_userspace_and_says_that_there_is_no_fence() -> anyhow::Result<()> {
    in_lab(|scenario| {
        scenario.start_all(&["--datapath", "off"])?;
        scenario.put_all_manifests()?;
        for (vip, holder) in scenario.served()? {
            let mac = host(&holder).unwrap().mac();
            assert_eq!(who_has(&scenario.lab, vip)?, [mac], "voices for {vip}");
            let datapath = scenario.status(&holder)?.datapath;
            let told: Vec<_> = datapath.iter().map(|d| (&*d.interface, &*d.mode)).collect();
            assert_eq!(told, [("eth0", "off")]);
            assert_eq!(interface::program(&scenario.lab, &holder)?, "");
            assert!(datapath[0].reason.is_some());
            assert!(datapath[0].fence.is_none() && datapath[0].no_fence.is_some());
            let (is_done, table) = scenario.command(&holder, &["status"])?;
            assert!(is_done && table.contains("; no fence: "), "{table}");
        }
        assert_eq!(who_has(&scenario.lab, "192.168.1.249".parse()?)?, []);
        Ok(())
    })
}

#[test]
fn the_older_name_generic_means_tc() -> anyhow::Result<()> {
    in_lab(|scenario| {
        scenario.start_all(&["--datapath", "generic"])?;
        scenario.put_all_manifests()?;
        for (vip, holder) in scenario.served()? {
            let mac = host(&holder).unwrap().mac();
            assert_eq!(who_has(&scenario.lab, vip)?, [mac], "voices for {vip}");
            // On the holder itself and on another node: both ways through the programs.
            for is_here in [true, false] {
                scenario.port_to("c1", vip, |node| (node == holder) == is_here)?;
            }
            for client in ["c1", "c2"] {
                scenario.request(client, vip, Transport::Tcp)?;
            }
            let status = scenario.status(&holder)?;
            let told: Vec<_> = status.datapath.iter().map(|d| (&*d.interface, &*d.mode)).collect();
            assert_eq!(told, [("eth0", "tc")]);
            let kernel = interface::program(&scenario.lab, &holder)?;
            assert_eq!(kernel, "herald_ingress");
            assert!(status.datapath[0].fence.is_some() && status.datapath[0].no_fence.is_none());
            let (is_done, table) = scenario.command(&holder, &["status"])?;
            assert!(is_done && table.contains("datapath on eth0: tc"), "{table}");
            let answered = if vip.is_ipv4() { "xdp_arp_answered" } else { "xdp_ns_answered" };
            assert!(status.counters[answered] > 0, "{:?}", status.counters);
        }
        Ok(())
    })
}

#[test]
fn pods_of_a_node_without_programs_are_left_out() -> anyhow::Result<()> {
    in_lab(|scenario| {
        for (node, mode) in [("n1", "auto"), (NODE, "off"), ("n3", "auto")] {
            scenario.start(node, &["--datapath", mode])?;
        }
        scenario.all_have_sessions()?;
        // Its pods are left out: nothing there would deliver what a holder sends by its MAC. That
        // it holds nothing itself is not the point: then kube-proxy would serve, and there is none
        // here.
        scenario.put_manifest(MANIFESTS[0].0, &cordoned(NODE))?;
        for (name, text) in &MANIFESTS[1..] {
            scenario.put_manifest(name, text)?;
        }
        let served = scenario.served()?;
        for (vip, holder) in &served {
            assert_ne!(holder, NODE);
            leaves_its_pods_out(scenario, *vip)?;
            assert_eq!(serving(scenario, *vip)?, ["n1", "n3"]);
        }
        Ok(())
    })
}

/// The demo's Nodes, one of them cordoned.
fn cordoned(node: &str) -> String {
    let name = format!("  name: {node}\n");
    MANIFESTS[0].1.replacen(&name, &format!("{name}spec: {{unschedulable: true}}\n"), 1)
}

/// Waits until the other nodes say of the pods on `NODE`, and of no others, that they get nothing.
fn leaves_its_pods_out(scenario: &mut Scenario, vip: IpAddr) -> anyhow::Result<()> {
    scenario.wait("the pods of a node without programs get nothing", PATIENCE, |scenario| {
        for node in ["n1", "n3"] {
            let status = scenario.status(node)?;
            let backends = status.vip(vip).map(|vip| &vip.backends[..]).unwrap_or_default();
            let is_right = |it: &Backend| {
                let why_not = (it.node.as_deref() == Some(NODE)).then_some("node_without_xdp");
                it.reason.as_deref() == why_not && it.used == why_not.is_none()
            };
            if backends.is_empty() || !backends.iter().all(is_right) {
                return Ok(None);
            }
        }
        Ok(Some(()))
    })
}
