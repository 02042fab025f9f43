//! A holder that knows a pod earlier than the pod's node: the connections that begin until then stay where
//! they are.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use herald_ebpf::{Backend, Picture, Protocol};

use crate::kernel::{Action, Kernel};
use crate::resize::segment;
use crate::{OURS, PEER, Pods, VIP4, VIP6, ip, picture, requests};

/// Long after the start.
const START: Duration = Duration::from_secs(1 << 30);

fn from_peer(mut packet: Vec<u8>) -> Vec<u8> {
    packet[6..12].copy_from_slice(&PEER);
    packet
}

#[test]
fn a_connection_stays_with_the_stack_if_it_began_before_its_node_knew_the_pod() {
    for vip in [IpAddr::from(VIP4), ip(VIP6)] {
        let before = Picture { services: Default::default(), ..picture(Pods::Nowhere) };
        let mut kernel = Kernel::with(&before);
        let began = from_peer(segment(vip, 40_001, false));
        assert_eq!(kernel.arrive(&began).2, "pass_not_for_vip");
        kernel.datapath.apply_at(&picture(Pods::Here), START).unwrap();
        assert_eq!(kernel.arrive(&began), (Action::Pass, began.clone(), "pass_began_in_stack"));
        for is_syn in [true, false] {
            let new = from_peer(segment(vip, 40_002, is_syn));
            assert_eq!(kernel.arrive(&new).2, "delivered_from_peer", "it begins now");
        }
        assert_eq!(
            kernel.arrive(&segment(vip, 40_003, false)).2,
            "delivered",
            "the holder is here"
        );
        let is_udp = |it: &crate::Frame| it.protocol == crate::UDP && it.to.ip() == vip;
        let datagram = requests().into_iter().find(is_udp).unwrap().bytes();
        assert_eq!(
            kernel.arrive(&from_peer(datagram)).2,
            "delivered_from_peer",
            "it has no beginning"
        );
        kernel.datapath.apply_at(&picture(Pods::Here), START + Duration::from_secs(10)).unwrap();
        assert_eq!(kernel.arrive(&began).2, "delivered_from_peer", "the pod is not new any more");
    }
}

#[test]
fn a_connection_stays_with_its_pod_when_the_pod_comes_that_the_holder_meant() {
    for vip in [IpAddr::from(VIP4), ip(VIP6)] {
        let mut kernel = Kernel::with(&picture(Pods::Both));
        let ports = 40_000..40_064;
        let pod = |packet: &[u8]| match vip {
            IpAddr::V4(_) => packet[30..34].to_vec(),
            IpAddr::V6(_) => packet[38..54].to_vec(),
        };
        let mut elsewhere = 0;
        let mut opened = Vec::new();
        for port in ports.clone() {
            let (_, packet, reason) = kernel.arrive(&from_peer(segment(vip, port, true)));
            elsewhere += usize::from(reason == "delivered_elsewhere");
            opened.push(pod(&packet));
        }
        assert!(elsewhere > 8, "{elsewhere}");
        let mut after = picture(Pods::Both);
        for (port, set) in after.services.iter_mut().filter(|(it, _)| it.protocol == Protocol::Tcp)
        {
            let address = if port.vip.is_ipv4() { ip("10.244.1.3") } else { ip("fd00:244:1::3") };
            let address = SocketAddr::new(address, 8080);
            Arc::make_mut(set).insert(Backend { address, node_mac: OURS, is_local: true });
        }
        kernel.datapath.apply_at(&after, START).unwrap();
        for (port, before) in ports.zip(opened) {
            let (_, packet, reason) = kernel.arrive(&from_peer(segment(vip, port, false)));
            assert_eq!(pod(&packet), before, "{port}: {reason}");
        }
    }
}

#[test]
fn a_connection_of_an_old_pod_is_the_pods_although_its_entry_was_forgotten() {
    let mut kernel = Kernel::with(&picture(Pods::Here));
    let mut after = picture(Pods::Here);
    for set in after.services.values_mut() {
        let mut new = *set.first().unwrap();
        new.address.set_port(8081);
        Arc::make_mut(set).insert(new);
    }
    kernel.datapath.apply_at(&after, START).unwrap();
    let mut seen = BTreeMap::new();
    for port in 40_000..40_064 {
        let (_, packet, reason) = kernel.arrive(&from_peer(segment(VIP4.into(), port, false)));
        *seen.entry((reason, packet[36..38].to_vec())).or_insert(0) += 1;
    }
    let seen: Vec<_> = seen.into_keys().collect();
    let old = ("delivered_from_peer", 8080_u16.to_be_bytes().to_vec());
    assert_eq!(seen, [old], "the slots that the new pod got had connections of the old one");
    after = picture(Pods::Here);
    for set in after.services.values_mut() {
        let mut new = *set.first().unwrap();
        new.address.set_port(8081);
        *set = BTreeSet::from([new]).into();
    }
    kernel.datapath.apply_at(&after, START + Duration::from_secs(1)).unwrap();
    let began = from_peer(segment(VIP4.into(), 40_099, false));
    assert_eq!(kernel.arrive(&began).2, "pass_began_in_stack", "the old pod is gone");
}
