//! Cilium's agent ends at each start where another XDP program is on the node's interface, and the node has no
//! network then. So Herald leaves the interface to it if Cilium's options say so, and gives it back to a Cilium
//! that starts before anybody can read them: the API server may be reached only once Cilium runs.

use std::path::Path;
use std::time::Duration;

use anyhow::ensure;
use herald_testbed::beside::interface;
use herald_testbed::cluster::Change;
use herald_testbed::cluster::objects::DEFINITIONS;
use herald_testbed::cluster::whole::Cluster;
use herald_testbed::e2e::in_cluster;
use herald_testbed::sandbox::SCRATCH;

const NODE: &str = "n1";
const LIMIT: Duration = Duration::from_secs(60);

#[test]
fn cilium_finds_the_interface_free_whenever_it_wants_it() -> anyhow::Result<()> {
    in_cluster("manifests/raft", |cluster| {
        cluster.kubectl(&["create", "-k", DEFINITIONS])?;
        set_acceleration(cluster, "disabled")?;
        cluster.speakers.datapath = "prefer-native";
        cluster.change(Change::Start)?;
        all_are(cluster, "native")?;
        boots_before_cilium(cluster)?;

        for option in ["native", "disabled", "best-effort"] {
            set_acceleration(cluster, option)?;
            all_are(cluster, if option == "disabled" { "native" } else { "off" })?;
        }
        let refused = cluster.speakers.command(NODE, &["retry-native"]).unwrap_err();
        ensure!(format!("{refused:#}").contains("Cilium"), "{refused:#}");
        set_acceleration(cluster, "disabled")?;
        all_are(cluster, "native")
    })
}

/// The speaker goes on with the state that it has saved.
fn boots_before_cilium(cluster: &mut Cluster) -> anyhow::Result<()> {
    let home = Path::new(SCRATCH).join(NODE);
    cluster.wait("the state is saved", LIMIT * 2, |_| {
        let saved = std::fs::read_to_string(home.join("state/cluster.json")).unwrap_or_default();
        Ok(saved.contains(NODE).then_some(()))
    })?;
    cluster.plane.signal("kube-apiserver", libc::SIGSTOP)?;
    cluster.speakers.kill_on(NODE)?;
    let pins = home.join("bpf").display().to_string();
    cluster.speakers.command(NODE, &["detach", "--pin-dir", &pins])?;
    cluster.speakers.start_again(&cluster.lab)?;
    is(cluster, NODE, "native")?;
    ensure!(cluster.status(NODE)?.outdated.is_some(), "it knows no outage");

    // The first thing that an agent makes.
    cluster.lab.netns(NODE)?.ip("link add cilium_host type veth peer name cilium_net\n")?;
    is(cluster, NODE, "off")?;
    cluster.plane.signal("kube-apiserver", libc::SIGCONT)?;
    is(cluster, NODE, "native")
}

fn all_are(cluster: &mut Cluster, mode: &str) -> anyhow::Result<()> {
    cluster.nodes.clone().iter().try_for_each(|node| is(cluster, node, mode))
}

/// Waits until a node's interface is served in this mode, with or without a program there.
fn is(cluster: &mut Cluster, node: &str, mode: &str) -> anyhow::Result<()> {
    cluster.wait(&format!("{node} says {mode}"), LIMIT, |cluster| {
        let Ok(status) = cluster.status(node) else { return Ok(None) };
        Ok(status.datapath.iter().any(|it| it.mode == mode).then_some(()))
    })?;
    let program = interface::program(&cluster.lab, node)?;
    ensure!(program.is_empty() == (mode == "off"), "{node} is {mode}, and has: {program}");
    Ok(())
}

/// As Cilium's chart writes its options.
fn set_acceleration(cluster: &Cluster, option: &str) -> anyhow::Result<()> {
    let options = format!(
        "apiVersion: v1
kind: ConfigMap
metadata: {{name: cilium-config, namespace: kube-system}}
data: {{bpf-lb-acceleration: {option}, enable-lb-ipam: \"false\"}}
"
    );
    cluster.apply(&options).map(drop)
}
