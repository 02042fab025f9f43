//! What differs between XDP and tc on real interfaces: tags, aggregates, large frames, and the change from one to
//! the other.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::time::Duration;

use anyhow::{Context, ensure};
use herald_testbed::beside::{interface, serving};
use herald_testbed::client::{Transport, download_from, upload_to};
use herald_testbed::e2e::in_lab;
use herald_testbed::flows::weighed_nodes;
use herald_testbed::lab::addresses::{host, nodes, port};
use herald_testbed::lab::netns;
use herald_testbed::resolve::who_has_with_tag;
use herald_testbed::scenario::{MANIFESTS, PATIENCE, Scenario, service};
use herald_testbed::trial::{gather, rejoined};

/// Priority 5 and no VLAN; VLAN 10.
const PRIORITY: [u8; 4] = [0x81, 0, 0xa0, 0];
const VLAN: [u8; 4] = [0x81, 0, 0, 10];

#[test]
fn connections_outlive_changes_of_mode_and_each_mode_knows_tags() -> anyhow::Result<()> {
    in_lab(|scenario| {
        scenario.start_all(&[])?;
        scenario.put_all_manifests()?;
        let vips: Vec<_> = scenario.served()?.into_iter().map(|(vip, _)| vip).collect();
        let connections = connect(scenario)?;
        for (mode, heavy) in [("native", "n2"), ("tc", "n3")] {
            scenario.speaker("n2")?.terminate(Duration::from_secs(PATIENCE))?;
            scenario.start("n2", &["--datapath", mode])?;
            interface::served_by(scenario, "n2", mode)?;
            rejoined(scenario, "n1", "n2")?;
            let programs = interface::program(&scenario.lab, "n2")?;
            let has = ["xdp", "herald_ingress"].map(|name| programs.contains(name));
            assert_eq!(has, [mode == "native", mode == "tc"], "{programs}");
            gather(scenario, &vips, "n2")?;
            for (vip, holder) in scenario.served()? {
                let mac = host(&holder).context("a strange holder")?.mac();
                assert_eq!(
                    who_has_with_tag(&scenario.lab, vip, &PRIORITY)?,
                    [mac],
                    "{mode}: {vip}"
                );
                // The tag travels beside the frame, as behind a card that takes it off: XDP cannot see it.
                if mode == "tc" {
                    assert_eq!(who_has_with_tag(&scenario.lab, vip, &VLAN)?, [], "{vip}");
                }
            }
            are_found(scenario, &connections, heavy)?;
        }
        Ok(())
    })
}

#[test]
fn aggregates_find_their_pods_and_the_mtu_can_be_raised() -> anyhow::Result<()> {
    in_lab(|scenario| {
        scenario.lab.leave_ports_unprepared()?;
        scenario.start_all(&[])?;
        scenario.put_all_manifests()?;
        for name in nodes().chain(["c1".to_owned()]) {
            netns::ip(&format!("link set {} mtu 9000\n", port(&name)))?;
            scenario.lab.netns(&name)?.ip("link set eth0 mtu 9000\n")?;
        }
        for node in nodes() {
            for pod in ["p1", "p2"] {
                scenario.lab.netns(&node)?.ip(&format!("link set veth-{pod} mtu 9000\n"))?;
                scenario.lab.netns(&format!("{node}-{pod}"))?.ip("link set eth0 mtu 9000\n")?;
            }
        }
        for (vip, _) in scenario.served()? {
            assert_eq!(serving(scenario, vip)?, ["n1", "n2", "n3"]);
            let (client, server) = (scenario.lab.netns("c1")?, service(vip, Transport::Tcp));
            for node in nodes() {
                client.inside(|| upload_to(server, 1 << 20, |pod| pod.node == node))?;
                client.inside(|| download_from(server, 1 << 20, |pod| pod.node == node))?;
            }
        }
        let connections = connect(scenario)?;
        are_found(scenario, &connections, "n3")
    })
}

/// Twenty connections to each VIP.
fn connect(scenario: &mut Scenario) -> anyhow::Result<Vec<TcpStream>> {
    let served = scenario.served()?;
    let servers = served.iter().flat_map(|(vip, _)| [service(*vip, Transport::Tcp); 20]);
    scenario
        .lab
        .netns("c1")?
        .inside(|| Ok(servers.map(TcpStream::connect).collect::<Result<_, _>>()?))
}

/// Gives nearly all slots to one node. The next thing that each connection sends is much larger than a frame.
fn are_found(
    scenario: &mut Scenario,
    connections: &[TcpStream],
    heavy: &str,
) -> anyhow::Result<()> {
    const OCTETS: usize = 60_000;
    let found = |scenario: &Scenario| -> anyhow::Result<u64> {
        let of = |node: String| {
            Ok(scenario.status(&node)?.counters.get("xdp_found_flow").copied().unwrap_or(0))
        };
        nodes().map(of).sum()
    };
    let before = found(scenario)?;
    scenario.put_manifest(MANIFESTS[0].0, &weighed_nodes([(heavy, 100)]))?;
    let upload = [format!("UP {OCTETS}\n").into_bytes(), vec![0; OCTETS]].concat();
    scenario.wait("connections are found on other nodes", PATIENCE, |scenario| {
        let is_found = found(scenario)? > before;
        for mut connection in connections {
            connection.set_read_timeout(Some(Duration::from_secs(PATIENCE)))?;
            connection.write_all(&upload)?;
            let mut answer = String::new();
            BufReader::new(connection).read_line(&mut answer)?;
            ensure!(answer.contains(&OCTETS.to_string()), "{answer:?}");
        }
        Ok(is_found.then_some(()))
    })
}
