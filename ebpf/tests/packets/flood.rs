//! Floods with forged sources: what they must not push out of the flow table of slots that changed a
//! short time ago, and whose flows they must not touch.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use herald_ebpf::{Backend, Network, Picture, Policy};

use crate::build::Frame;
use crate::kernel::{Action, Kernel};
use crate::{CLIENT, CLIENT4, OURS, Pods, VIP4, ip, picture, pod, requests};

const SYN: u8 = 0x02;
const ACK: u8 = 0x10;

/// The IPv4 Service with so many backends, each on a node of its own.
fn of(backends: u8) -> Picture {
    let mut wanted = picture(Pods::Nowhere);
    for (_, set) in wanted.services.iter_mut().filter(|(port, _)| port.vip == IpAddr::from(VIP4)) {
        Arc::make_mut(set).extend((1..=backends).map(|n| Backend {
            address: SocketAddr::from(([10, 244, n, 2], 8080)),
            node_mac: [2, 0, 0, 0, 7, n],
            is_local: false,
        }));
    }
    wanted
}

/// A segment of a client; nobody looks at its checksum.
fn segment(client: [u8; 4], port: u16, flags: u8) -> Vec<u8> {
    let mut bytes = Frame { from: (client, port).into(), ..requests()[0].clone() }.bytes();
    bytes[47] = flags;
    bytes
}

/// The node a packet is sent to.
fn node(kernel: &mut Kernel, packet: &[u8]) -> u8 {
    let (action, out) = kernel.run(packet);
    assert_eq!(action, Action::Transmit);
    out[5]
}

#[test]
fn a_flood_of_new_flows_pushes_no_established_one_out() {
    let mut kernel = Kernel::with(&of(10));
    // Twice as many: half of the slots have changed.
    kernel.datapath.apply(&of(20)).unwrap();
    let mut flows = BTreeMap::new();
    for port in 40_000..40_100 {
        let opened = node(&mut kernel, &segment(CLIENT4, port, SYN));
        assert_eq!(node(&mut kernel, &segment(CLIENT4, port, ACK)), opened, "flow {port}");
        flows.insert(port, opened);
    }
    assert!(flows.values().filter(|node| **node > 10).count() > 20, "few new: {flows:?}");
    let mut other = segment([10, 0, 0, 0], 1, SYN);
    for number in 0..100_000_u32 {
        other[26..30].copy_from_slice(&(0x0a00_0000 | number).to_be_bytes());
        let _ = node(&mut kernel, &other);
    }
    for (port, opened) in flows {
        assert_eq!(node(&mut kernel, &segment(CLIENT4, port, ACK)), opened, "flow {port}");
    }
}

/// A port that is used again belongs to the new flow, whatever is remembered of the old one.
#[test]
fn a_flow_that_opens_anew_is_not_taken_for_the_old_one() {
    let mut kernel = Kernel::with(&of(10));
    kernel.datapath.apply(&of(20)).unwrap();
    let mut moved = 0;
    for port in 40_000..40_100 {
        // It was there before the change: remembered at its first packet since, and at its second.
        let before = node(&mut kernel, &segment(CLIENT4, port, ACK));
        assert_eq!(node(&mut kernel, &segment(CLIENT4, port, ACK)), before);
        assert!(before <= 10, "flow {port}");
        let opened = node(&mut kernel, &segment(CLIENT4, port, SYN));
        for _ in 0..3 {
            assert_eq!(node(&mut kernel, &segment(CLIENT4, port, ACK)), opened, "flow {port}");
        }
        moved += usize::from(opened != before);
    }
    assert!(moved > 20, "{moved}");
}

/// Who floods a VIP with the addresses of pods and nodes meets the ports of their living connections to
/// the same pods, sooner or later. Those must not lead over the VIP from then on.
#[test]
fn requests_with_forged_addresses_of_the_cluster_do_not_touch_its_own_flows() {
    let networks = [("10.244.0.0", 16), ("fd00:244::", 32)];
    let inside = networks.map(|(address, prefix)| Network { address: ip(address), prefix });
    let wanted = Picture { inside: inside.into(), ..picture(Pods::Here) };
    let mut kernel = Kernel::with(&wanted);
    for request in requests() {
        let source = if request.to.is_ipv4() { ip("10.244.7.7") } else { ip("fd00:244:7::7") };
        let forged = Frame { from: (source, 5_000).into(), ..request.clone() };
        let (action, _, reason) = kernel.arrive(&forged.bytes());
        assert_eq!((action, reason), (Action::Drop, "drop_source_inside"), "{forged:?}");
        let from = pod(request.to.ip(), true);
        let own = Frame { destination: CLIENT, source: OURS, from, to: forged.from, ..forged };
        kernel.leaves_alone(&own.bytes(), "between pods");
        let (action, _, reason) = kernel.arrive(&request.bytes());
        assert_eq!((action, reason), (Action::Pass, "delivered"), "{request:?}");
    }
    // Ports that speakers themselves ask, to test each other.
    let open = Arc::new(Policy { from_inside: true, ..Policy::default() });
    let policies = wanted.services.keys().map(|port| (*port, Arc::clone(&open))).collect();
    kernel.datapath.apply(&Picture { policies, ..wanted }).unwrap();
    for request in requests() {
        let source = if request.to.is_ipv4() { ip("10.244.7.7") } else { ip("fd00:244:7::7") };
        let own = Frame { from: (source, 5_000).into(), ..request };
        assert_eq!(kernel.arrive(&own.bytes()).2, "delivered", "{own:?}");
    }
}
