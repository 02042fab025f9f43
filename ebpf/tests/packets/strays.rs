//! Packets that get nowhere leave nothing behind that costs a living flow its pod.

use herald_ebpf::DRAIN;

use crate::build::TCP;
use crate::lives::{ACK, Cluster, FIN_ACK, flows, ready};

/// Flows of node 2 whose slots go to node 1, which has to ask for them after something has happened.
fn are_found_after(happen: impl Fn(&mut Cluster)) {
    let mut cluster = Cluster::finding(&ready(&[(2, 1)]));
    let old = cluster.open(1, 10_000..10_030);
    cluster.apply_to_all(&ready(&[(1, 1), (2, 1)]));
    happen(&mut cluster);
    cluster.lose_patience();
    for (flow, pod) in old {
        assert_eq!(cluster.ask(1, flow, ACK), Some(pod), "{flow:?}");
    }
}

#[test]
fn one_lost_question_passes_no_node_over() {
    are_found_after(|cluster| {
        cluster.dead = Some(2);
        for flow in flows(10_000..10_030) {
            assert_eq!(cluster.ask(1, flow, ACK), None);
        }
        cluster.dead = None;
    });
}

#[test]
fn packets_whose_ttl_runs_out_pass_no_node_over() {
    are_found_after(|cluster| {
        for flow in flows(10_000..10_030) {
            let mut packet = flow.packet(1, ACK);
            let ttl = if packet[12] == 0x08 { 22 } else { 21 };
            packet[ttl] = 1;
            (0..3).for_each(|_| assert_eq!(cluster.carry(packet.clone()).0, None));
        }
    });
}

#[test]
fn a_fin_of_no_connection_has_no_claim_to_the_next_one_of_its_port() {
    let mut cluster = Cluster::finding(&ready(&[(1, 1)]));
    for flow in flows(10_000..10_030) {
        // Nobody answers, so the client repeats it.
        (0..3).for_each(|_| assert_eq!(cluster.ask(1, flow, FIN_ACK), Some((1, 1))));
    }
    cluster.apply_to_all(&ready(&[(1, 1), (2, 1)]));
    let opened = cluster.open(1, 10_000..10_030);
    cluster.apply_to_all(&[((1, 1), true), ((2, 1), false)].into());
    for (flow, pod) in opened {
        assert_eq!(cluster.ask(1, flow, ACK), Some(pod), "{flow:?}");
    }
}

#[test]
fn neither_has_a_last_ack_that_comes_just_after_a_slot_has_settled() {
    let mut cluster = Cluster::finding(&ready(&[(2, 1)]));
    let with = |first: bool| [((1, 1), first), ((2, 1), !first)].into();
    let pass = |cluster: &mut Cluster, quarters: u32| {
        cluster.now += DRAIN / 4 * quarters;
        cluster.apply_to_all(&with(true));
    };
    (0..4).for_each(|_| pass(&mut cluster, 1));
    let mut ended = cluster.open(1, 10_000..10_030);
    ended.retain(|flow, _| flow.protocol == TCP);
    ended.iter().for_each(|(flow, pod)| cluster.end(*flow, *pod));
    pass(&mut cluster, 2);
    ended.keys().for_each(|flow| assert_eq!(cluster.ask(1, *flow, ACK), Some((1, 1))));
    cluster.apply_to_all(&with(false));
    cluster.open(1, 10_000..10_030);
    for _ in 0..7 {
        pass(&mut cluster, 1);
        ended.keys().for_each(|flow| assert_eq!(cluster.ask(1, *flow, ACK), Some((2, 1))));
    }
}
