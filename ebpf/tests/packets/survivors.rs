//! Silent connections outlive what would push them out of the maps, and changes of large Services.

use crate::build::TCP;
use crate::lives::{ACK, Cluster, RST, SYN, flows, ready};

/// Old flows on node 1, then more strangers than its maps hold, each with these packets, then other pods in their slots.
fn survive(packets: impl Fn(u8) -> &'static [u8]) {
    let mut cluster = Cluster::finding(&ready(&[(1, 1)]));
    let old = cluster.open(2, 10_000..10_020);
    let node = cluster.nodes.get_mut(&1).unwrap();
    for flow in flows(7..8) {
        let (source, strangers) = if flow.is_v4 { (26, 600_000_u32) } else { (34, 80_000) };
        let mut packets: Vec<_> =
            packets(flow.protocol).iter().map(|it| flow.packet(1, *it)).collect();
        for stranger in 0..strangers {
            for packet in &mut packets {
                packet[source..source + 4].copy_from_slice(&(0x6440_0000 | stranger).to_be_bytes());
                let _ = node.run(packet);
            }
        }
    }
    assert!(node.counters()["delivered"] > 1_300_000, "{:?}", node.counters());
    cluster.apply_to_all(&ready(&[(1, 1), (2, 1), (3, 1)]));
    for (flow, pod) in old {
        assert_eq!(cluster.ask(2, flow, ACK), Some(pod), "{flow:?}");
    }
}

#[test]
fn floods_of_syn_and_udp_push_no_connection_out() {
    // The kernel drops entries that nobody has read first. A repeated SYN reads its entry, as a pod's answer would.
    survive(|protocol| if protocol == TCP { &[SYN, SYN] } else { &[SYN] });
}

#[test]
fn ended_connections_push_no_living_one_out() {
    survive(|protocol| if protocol == TCP { &[SYN, ACK, RST] } else { &[] });
}

#[test]
fn flows_stay_while_a_service_grows_from_one_pod_to_a_thousand() {
    let pods = |each: u8| {
        let all = (1..=32).flat_map(|node| (1..=each).map(move |number| (node, number)));
        ready(&all.collect::<Vec<_>>())
    };
    let mut cluster = Cluster::with(32, &ready(&[(1, 1)]), true);
    let mut living = cluster.open(1, 10_000..10_010);
    for (step, each) in [(1, 3), (2, 32)] {
        cluster.apply_to_all(&pods(each));
        for (flow, pod) in &living {
            assert_eq!(cluster.ask(step, *flow, ACK), Some(*pod), "{each} on each: {flow:?}");
        }
        let first = 10_000 + 100 * u16::from(step);
        living.extend(cluster.open(step, first..first + 10));
    }
}
