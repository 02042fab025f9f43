//! Large transfers that are not for a Service (edge): to a node, through VXLAN to a pod, and through VXLAN and out of
//! another card. The first node keeps Herald's programs, the second has none, and they take turns.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::Path;

use super::stage::{NODES, Stage, WITNESS};
use crate::bench::datapath::rows::median;
use crate::lab::addresses::POD_PORT;
use crate::lab::start_pod;
use crate::sandbox::SCRATCH;
use crate::{client, clock};

const OCTETS: usize = 8 << 20;
const TURNS: usize = 21;

/// The speed with Herald over that without, by where the transfer goes. Ends the speakers.
pub(super) fn measure(stage: &mut Stage) -> anyhow::Result<BTreeMap<&'static str, f64>> {
    let _behind = start_pod(stage.lab.netns(WITNESS)?, "behind", 3, Path::new(SCRATCH))?;
    for (number, node) in (1..).zip(NODES) {
        lay(stage, number, node)?;
    }
    stage.run(NODES[1], "herald detach")?;
    // Only a program that stays can slow anything down.
    stage.run(NODES[0], "find /sys/fs/bpf/herald -type f | grep -q .")?;
    let ways = [
        ("into the node", [[192, 168, 1, 11], [192, 168, 1, 12]]),
        ("through VXLAN to a pod", [[10, 244, 1, 2], [10, 244, 2, 2]]),
        ("through VXLAN and out of another card", [[10, 8, 1, 2], [10, 8, 2, 2]]),
    ];
    let client = stage.lab.netns("c1")?;
    let seconds = |address: [u8; 4]| {
        client.inside(|| {
            let begin = clock::now();
            client::upload(SocketAddr::from((address, POD_PORT)), OCTETS)?;
            Ok(begin.elapsed().as_secs_f64())
        })
    };
    let share = |(way, [with, without]): (_, [_; 2])| {
        let turns = (0..TURNS).map(|_| Ok(seconds(without)? / seconds(with)?));
        Ok((way, median(turns.collect::<anyhow::Result<_>>()?)))
    };
    ways.into_iter().map(share).collect()
}

/// A server on a node, a tunnel from the client, and a network behind its last card.
fn lay(stage: &mut Stage, n: u8, node: &str) -> anyhow::Result<()> {
    let card = stage.hardware.map_or(0, |hardware| hardware.cards() - 1);
    let tunnel = format!("link add vx{n} up mtu 1450 type vxlan id {n} dstport 8472 remote");
    stage.run(
        node,
        &format!(
            "killall -9 herald; herald-lab pod --name {node} --port {POD_PORT} >/dev/null 2>&1 &"
        ),
    )?;
    for line in [
        // Both cards are on one switch.
        "echo 1 >/proc/sys/net/ipv4/conf/all/arp_ignore".to_owned(),
        format!("modprobe vxlan && /lab/ip {tunnel} 192.168.1.100"),
        format!("ip addr add 10.7.{n}.1/24 dev vx{n}"),
        format!("ip link set eth{card} up && ip addr add 10.8.{n}.1/24 dev eth{card}"),
        format!("until netstat -ltn | grep -q :{POD_PORT}; do usleep 100000; done"),
    ] {
        stage.run(node, &line)?;
    }
    stage.lab.netns(WITNESS)?.ip(&format!(
        "addr add 10.8.{n}.2/24 dev eth0\n\
         route add 10.7.{n}.0/24 via 10.8.{n}.1\n"
    ))?;
    stage.lab.netns("c1")?.ip(&format!(
        "{tunnel} 192.168.1.1{n}\n\
         addr add 10.7.{n}.2/24 dev vx{n}\n\
         route add 10.244.{n}.0/24 via 10.7.{n}.1\n\
         route add 10.8.{n}.0/24 via 10.7.{n}.1\n"
    ))
}
