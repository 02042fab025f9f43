//! Nodes with the real Cilium that boot, with Herald or Cilium first. Neither may take from the other what it
//! needs: a node where Cilium's agent does not start has no network, and where its programs come first at the
//! exit, replies to clients have the address of a pod.

use std::time::Duration;

use herald_testbed::beside::ciliums::{
    agent_is_well, all_nodes_serve, install, mode, reboot_with_herald_first, takes_images,
};
use herald_testbed::beside::interface;
use herald_testbed::cluster::cilium::{end_agent, set_options};
use herald_testbed::cluster::whole::Cluster;
use herald_testbed::e2e::in_cilium;

const NODE: &str = "n1";
const LIMIT: Duration = Duration::from_secs(90);

#[test]
fn a_node_boots_with_herald_or_cilium_first() -> anyhow::Result<()> {
    in_cilium(&[], |cluster| {
        install(cluster, &["election=raft"])?;
        boots_both_ways(cluster)
    })
}

/// As before Linux 6.6. Cilium's agent writes its filter at each start, and so after Herald's.
#[test]
fn without_tcx_a_node_boots_with_herald_or_cilium_first() -> anyhow::Result<()> {
    in_cilium(&["bpf.enableTCX=false"], |cluster| {
        let variable = ["extraEnv[0].name=HERALD_TEST_WITHOUT_TCX", "extraEnv[0].value=yes"];
        install(cluster, &[&["election=raft"], &variable[..]].concat())?;
        all_nodes_serve(cluster)?;
        for node in cluster.nodes.clone() {
            end_agent(&node)?;
            agent_is_well(cluster, &node)?;
        }
        boots_both_ways(cluster)
    })
}

fn boots_both_ways(cluster: &mut Cluster) -> anyhow::Result<()> {
    all_nodes_serve(cluster)?;
    reboot_with_herald_first(
        cluster,
        NODE,
        |_| Ok(()),
        |cluster| {
            cluster.wait("Herald serves before Cilium runs", LIMIT, |_| Ok(mode(NODE))).map(drop)
        },
    )?;
    agent_is_well(cluster, NODE)?;
    all_nodes_serve(cluster)?;

    cluster.reboot(NODE, |_| Ok(()))?;
    agent_is_well(cluster, NODE)?;
    takes_images(cluster, NODE)?;
    all_nodes_serve(cluster)?;
    let modes: Vec<_> = cluster.nodes.iter().map(|node| mode(node).map(|it| it.0)).collect();
    assert_eq!(modes, vec![Some("tc".to_owned()); 3]);
    Ok(())
}

/// While the node is down somebody switches Cilium's XDP program on. The speaker cannot know: it reaches the API
/// server only by Cilium.
#[test]
fn cilium_finds_the_interface_free_when_it_uses_xdp() -> anyhow::Result<()> {
    in_cilium(&[], |cluster| {
        install(cluster, &["election=raft", "datapath=prefer-native"])?;
        all_nodes_serve(cluster)?;
        let native = ["loadBalancer.acceleration=native".to_owned()];
        reboot_with_herald_first(
            cluster,
            NODE,
            |cluster| set_options(&cluster.plane, &native),
            |cluster| cluster.wait("Herald runs", LIMIT, |_| Ok(mode(NODE))).map(drop),
        )?;
        for node in cluster.nodes.clone() {
            cluster.wait(&format!("{node}'s interface is free"), LIMIT, |cluster| {
                let is_left = mode(&node).is_some_and(|(mode, _)| mode == "off");
                let program = interface::program(&cluster.lab, &node)?;
                Ok((is_left && !program.contains("herald")).then_some(()))
            })?;
        }
        set_options(&cluster.plane, &[])?;
        agent_is_well(cluster, NODE)?;
        all_nodes_serve(cluster)
    })
}
