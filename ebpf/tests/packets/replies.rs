//! Replies on their way out: in pieces, and after their flow's entry was evicted.

use std::collections::BTreeSet;
use std::time::Duration;

use herald_ebpf::{Network, Picture, ServicePort};

use crate::build::{Frame, SCTP, UDP, tagged};
use crate::kernel::{Action, Kernel};
use crate::memory;
use crate::network::{fragments, pieces_with_options};
use crate::{CLIENT, OURS, Pods, ip, picture, pod, requests};

fn reply(request: &Frame) -> Frame {
    let from = pod(request.to.ip(), true);
    Frame { destination: CLIENT, source: OURS, from, to: request.from, ..request.clone() }
}

#[test]
fn all_fragments_of_a_reply_get_the_vip() {
    let mut kernel = Kernel::with(&picture(Pods::Here));
    for request in &requests()[2..4] {
        let reply = reply(request);
        let expected = Frame { from: request.to, ..reply.clone() };
        let later = fragments(&reply)[1].clone();
        kernel.leaves_alone(&later, "no first one yet");
        let _ = kernel.arrive(&request.bytes());
        for (piece, expected) in fragments(&reply).into_iter().zip(fragments(&expected)) {
            assert_eq!(kernel.egress(&piece), (expected, Some("restored")), "{reply:?}");
        }
    }
}

/// Clients of the pods' own network speak to pods directly.
fn with_fallback(picture: Picture) -> Picture {
    let network = |address, prefix| Network { address: ip(address), prefix };
    let direct = BTreeSet::from([network("10.244.0.0", 16), network("fd00:244::", 32)]);
    Picture { direct: Some(direct), ..picture }
}

/// The frame with other TCP flags. They are outside what these tests verify, hence no new
/// checksum.
fn with_flags(frame: &Frame, flags: u8) -> Vec<u8> {
    let mut bytes = frame.bytes();
    bytes[if frame.to.is_ipv4() { 47 } else { 67 }] = flags;
    bytes
}

const ACK: u8 = 0x10;
const SYN_ACK: u8 = 0x12;

#[test]
fn an_evicted_flow_gets_the_only_vip_there_is() {
    for request in &requests()[..2] {
        let reply = reply(request);
        let expected = Frame { from: request.to, ..reply.clone() }.bytes();
        let mut kernel = Kernel::with(&with_fallback(picture(Pods::Here)));
        assert_eq!(kernel.egress(&reply.bytes()), (expected, Some("restored_by_port")));
        let mut without = Kernel::with(&picture(Pods::Here));
        without.leaves_alone(&reply.bytes(), "networks unknown");
    }
}

#[test]
fn a_pods_own_flows_are_left_alone() {
    let mut kernel = Kernel::with(&with_fallback(picture(Pods::Here)));
    for request in &requests()[..2] {
        let inside = if request.to.is_ipv4() { ip("10.244.7.7") } else { ip("fd00:244:7::7") };
        let to_pod = Frame { to: (inside, 5_000).into(), ..reply(request) };
        kernel.leaves_alone(&to_pod.bytes(), "to another pod");
        // From a client of the LAN that opens a connection to the pod's own address.
        let own = Frame { to: (request.from.ip(), 5_001).into(), ..reply(request) };
        for flags in [SYN_ACK, ACK] {
            kernel.leaves_alone(&with_flags(&own, flags), "of its own");
        }
        let other = Frame { from: (own.from.ip(), 9_999).into(), ..own };
        kernel.leaves_alone(&other.bytes(), "another port");
    }
    let udp = reply(&requests()[2]);
    kernel.leaves_alone(&udp.bytes(), "of UDP");
}

#[test]
fn services_that_share_a_pod_and_port_are_told_apart_by_flow() {
    let mut wanted = with_fallback(picture(Pods::Here));
    for (port, shared) in wanted.services.clone() {
        wanted.services.insert(ServicePort { port: 81, ..port }, shared);
    }
    let mut kernel = Kernel::with(&wanted);
    for first in requests() {
        let to = (first.to.ip(), 81).into();
        let second = Frame { to, from: (first.from.ip(), 40_002).into(), ..first.clone() };
        for request in [&first, &second] {
            kernel.leaves_alone(&reply(request).bytes(), "ambiguous");
            let _ = kernel.arrive(&request.bytes());
        }
        for request in [first, second] {
            let expected = Frame { from: request.to, ..reply(&request) }.bytes();
            assert_eq!(kernel.egress(&reply(&request).bytes()), (expected, Some("restored")));
        }
    }
}

/// Where a VLAN's interface leaves the tag to the frame. Hardware that adds it itself, and the
/// kernel for it, has it beside the frame, which is then as any other.
#[test]
fn replies_behind_vlan_tags_get_the_vip() {
    let mut kernel = Kernel::with(&picture(Pods::Here));
    for request in requests() {
        let _ = kernel.arrive(&request.bytes());
        let reply = reply(&request);
        let expected = Frame { from: request.to, ..reply.clone() };
        for tags in [&[(0x8100, 10)][..], &[(0x88a8, 10), (0x8100, 20)]] {
            let behind = |frame: &Frame| tagged(&frame.bytes(), tags);
            let left = kernel.egress(&behind(&reply));
            assert_eq!(left, (behind(&expected), Some("restored")), "{tags:?} {reply:?}");
        }
    }
}

/// Extension headers of eight octets each, the last of which names what follows.
fn extensions(kinds: &[u8], last: u8) -> Vec<u8> {
    let following = kinds[1..].iter().copied().chain([last]);
    following.flat_map(|next| [next, 0, 1, 4, 0, 0, 0, 0]).collect()
}

#[test]
fn replies_behind_extension_headers_get_the_vip() {
    const HOP_BY_HOP: u8 = 0;
    const ROUTING: u8 = 43;
    const DESTINATION: u8 = 60;
    let mut kernel = Kernel::with(&picture(Pods::Here));
    for request in requests().iter().filter(|request| !request.to.is_ipv4()) {
        let _ = kernel.arrive(&request.bytes());
        let reply = reply(request);
        let expected = Frame { from: request.to, ..reply.clone() };
        let chains: [&[u8]; 3] = [
            &[DESTINATION],
            &[HOP_BY_HOP, ROUTING],
            &[HOP_BY_HOP, DESTINATION, ROUTING, DESTINATION],
        ];
        for chain in chains {
            let behind = |frame: &Frame| {
                let before = extensions(chain, frame.protocol);
                frame.ipv6(chain[0], &[&before, &frame.bytes()[54..]].concat())
            };
            let left = kernel.egress(&behind(&reply));
            assert_eq!(left, (behind(&expected), Some("restored")), "{chain:?} {reply:?}");
            let tag = &[(0x8100, 10)];
            let left = kernel.egress(&tagged(&behind(&reply), tag));
            assert_eq!(left, (tagged(&behind(&expected), tag), Some("restored")), "{reply:?}");
        }
    }
}

#[test]
fn fragments_of_a_reply_behind_another_extension_header_get_the_vip() {
    let mut kernel = Kernel::with(&picture(Pods::Here));
    let request = requests().into_iter().find(|it| it.protocol == UDP && !it.to.is_ipv4()).unwrap();
    let _ = kernel.arrive(&request.bytes());
    let reply = reply(&request);
    let expected = Frame { from: request.to, ..reply.clone() };
    let behind = |frame: &Frame, piece: &[u8]| {
        frame.ipv6(60, &[&extensions(&[60], 44), &piece[54..]].concat())
    };
    for (piece, restored) in fragments(&reply).iter().zip(fragments(&expected)) {
        let left = kernel.egress(&behind(&reply, piece));
        assert_eq!(left, (behind(&expected, &restored), Some("restored")));
    }
}

/// Only the first piece has the options and the ports; the others name the options all the same.
#[test]
fn fragments_of_a_reply_with_options_of_its_own_get_the_vip() {
    let mut kernel = Kernel::with(&picture(Pods::Here));
    let request = requests().into_iter().find(|it| it.protocol == UDP && !it.to.is_ipv4()).unwrap();
    let reply = reply(&request);
    let expected = Frame { from: request.to, ..reply.clone() };
    kernel.leaves_alone(&pieces_with_options(&reply)[1], "no first one yet");
    let _ = kernel.arrive(&request.bytes());
    let pieces = pieces_with_options(&reply).into_iter().zip(pieces_with_options(&expected));
    for (piece, restored) in pieces {
        let tag = &[(0x8100, 10)];
        let behind_a_tag = kernel.egress(&tagged(&piece, tag));
        assert_eq!(behind_a_tag, (tagged(&restored, tag), Some("restored")));
        assert_eq!(kernel.egress(&piece), (restored, Some("restored")));
    }
}

/// A pod tells its peers apart by address and port, so it sees the second flow from another port. Not
/// with SCTP: there, replies carry the VIP that was asked last.
#[test]
fn a_clients_port_that_asks_two_vips_of_one_pods_port_is_answered_by_each() {
    let mut wanted = picture(Pods::Here);
    for (port, shared) in wanted.services.clone() {
        let vip = if port.vip.is_ipv4() { ip("192.168.1.241") } else { ip("fd00:1::f1") };
        wanted.services.insert(ServicePort { vip, ..port }, shared);
    }
    let mut kernel = Kernel::with(&wanted);
    for first in requests() {
        let other = if first.to.is_ipv4() { ip("192.168.1.241") } else { ip("fd00:1::f1") };
        let second = Frame { to: (other, 80).into(), ..first.clone() };
        for request in [&first, &second, &first, &second] {
            let delivered = kernel.arrive(&request.bytes()).1;
            let l4 = if first.to.is_ipv4() { 34 } else { 54 };
            let port = u16::from_be_bytes([delivered[l4], delivered[l4 + 1]]);
            let is_alone = request.to == first.to || first.protocol == SCTP;
            assert_eq!(port == first.from.port(), is_alone, "{request:?}");
            let from = (first.from.ip(), port).into();
            let seen = Frame { to: pod(first.to.ip(), true), from, ..request.clone() };
            assert_eq!(delivered, seen.bytes(), "with right checksums");
            let answer = Frame { to: from, ..reply(&first) };
            let expected = Frame { from: request.to, ..reply(&first) }.bytes();
            assert_eq!(kernel.egress(&answer.bytes()), (expected, Some("restored")));
        }
        if first.protocol != SCTP {
            let expected = Frame { from: first.to, ..reply(&first) }.bytes();
            assert_eq!(kernel.egress(&reply(&first).bytes()), (expected, Some("restored")));
        }
    }
}

const SYN: u8 = 0x02;
const FIN_ACK: u8 = 0x11;

/// The client's port at which the pod sees a request.
fn seen_from(kernel: &mut Kernel, request: &[u8]) -> u16 {
    let (_, delivered, _) = kernel.arrive(request);
    let l4 = if delivered[12] == 0x08 { 34 } else { 54 };
    u16::from_be_bytes([delivered[l4], delivered[l4 + 1]])
}

/// From one port, a client asks a VIP, then the pod itself, and then the VIP again.
#[test]
fn who_asks_the_pod_itself_gets_the_pods_answer() {
    for request in requests().into_iter().filter(|it| it.protocol != SCTP) {
        let flags = |frame: &Frame, flags| match frame.protocol {
            UDP => frame.bytes(),
            _ => with_flags(frame, flags),
        };
        // The connection to the VIP came to its end, or its client was switched off.
        for last in [FIN_ACK, ACK] {
            let mut kernel = Kernel::with(&picture(Pods::Here));
            let direct = Frame { to: pod(request.to.ip(), true), ..request.clone() };
            let restored = Frame { from: request.to, ..reply(&request) };
            for _ in 0..2 {
                let from = seen_from(&mut kernel, &flags(&request, SYN));
                assert_eq!(from, request.from.port(), "a port below 1024 means something");
                for sent in [SYN_ACK, ACK, last, ACK] {
                    let left = kernel.egress(&flags(&reply(&request), sent));
                    assert_eq!(left, (flags(&restored, sent), Some("restored")), "{sent:#x}");
                }
                let opening = flags(&direct, SYN);
                let passed = (Action::Pass, opening.clone(), "pass_not_for_vip");
                assert_eq!(kernel.arrive(&opening), passed);
                for sent in [SYN_ACK, ACK, FIN_ACK] {
                    kernel.leaves_alone(&flags(&reply(&request), sent), "it was asked directly");
                }
            }
        }
    }
}

/// Two connections that live never share a port at the pod, also where one of them is the port's second one.
#[test]
fn a_port_is_free_for_another_vip_only_while_no_connection_has_it() {
    let mut wanted = picture(Pods::Here);
    let other =
        |vip: std::net::IpAddr| if vip.is_ipv4() { ip("192.168.1.241") } else { ip("fd00:1::f1") };
    for (port, shared) in wanted.services.clone() {
        wanted.services.insert(ServicePort { vip: other(port.vip), ..port }, shared);
    }
    for first in &requests()[..2] {
        let mut kernel = Kernel::with(&wanted);
        let second = Frame { to: (other(first.to.ip()), 80).into(), ..first.clone() };
        let own = first.from.port();
        for request in [first, first, &second] {
            assert_eq!(seen_from(&mut kernel, &with_flags(request, SYN)), own, "{request:?}");
            assert_eq!(seen_from(&mut kernel, &with_flags(request, ACK)), own);
            let _ = kernel.egress(&with_flags(&reply(first), FIN_ACK));
            assert_eq!(seen_from(&mut kernel, &with_flags(request, ACK)), own, "its last packets");
            let restored = Frame { from: request.to, ..reply(first) };
            let left = kernel.egress(&with_flags(&reply(first), ACK));
            assert_eq!(left, (with_flags(&restored, ACK), Some("restored")));
        }
        assert_eq!(seen_from(&mut kernel, &with_flags(&second, SYN)), own);
        assert_ne!(seen_from(&mut kernel, &with_flags(first, SYN)), own, "the other one lives");
        assert_eq!(seen_from(&mut kernel, &with_flags(&second, ACK)), own);
    }
}

#[test]
fn a_client_keeps_its_port_when_the_service_gets_another_address() {
    let first = picture(Pods::Here);
    let mut second = Picture { services: Default::default(), ..first.clone() };
    let other =
        |vip: std::net::IpAddr| if vip.is_ipv4() { ip("192.168.1.241") } else { ip("fd00:1::f1") };
    for (port, pods) in &first.services {
        second.services.insert(ServicePort { vip: other(port.vip), ..*port }, pods.clone());
    }
    let mut kernel = Kernel::with(&first);
    let all = requests().into_iter().filter(|it| it.protocol != SCTP);
    let all: Vec<_> = all.map(|it| Frame { from: (it.from.ip(), 800).into(), ..it }).collect();
    all.iter().for_each(|it| drop(kernel.arrive(&it.bytes())));
    kernel.datapath.apply(&second).unwrap();
    for old in all {
        let new = Frame { to: (other(old.to.ip()), 80).into(), ..old.clone() };
        let opening = if old.protocol == UDP { new.bytes() } else { with_flags(&new, SYN) };
        let delivered = kernel.arrive(&opening).1;
        let l4 = if old.to.is_ipv4() { 34 } else { 54 };
        assert_eq!(delivered[l4..l4 + 2], 800_u16.to_be_bytes(), "{new:?}");
        let restored = Frame { from: new.to, ..reply(&old) }.bytes();
        assert_eq!(kernel.egress(&reply(&old).bytes()), (restored, Some("restored")));
    }
}

/// After all that happened before.
const LATER: Duration = Duration::from_secs(1 << 30);

#[test]
fn a_flow_keeps_its_vip_when_its_pod_gets_another_one_and_loses_the_first() {
    let first = picture(Pods::Here);
    let of_vip = |last: u8| {
        let mut wanted = first.clone();
        let moved = wanted.services.into_iter().map(|(port, pods)| {
            let vip = if port.vip.is_ipv4() { [192, 168, 1, last].into() } else { port.vip };
            (ServicePort { vip, ..port }, pods)
        });
        wanted.services = moved.collect();
        wanted
    };
    let (second, mut both) = (of_vip(241), first.clone());
    both.services.extend(second.services.clone());
    let of_v4 = requests().into_iter().filter(|it| it.to.is_ipv4() && it.protocol != SCTP);
    for old in of_v4 {
        let answered = |kernel: &mut Kernel, request: &Frame| {
            let delivered = kernel.arrive(&request.bytes()).1;
            let port = u16::from_be_bytes([delivered[34], delivered[35]]);
            let answer = Frame { to: (request.from.ip(), port).into(), ..reply(request) };
            let expected = Frame { from: request.to, ..reply(request) }.bytes();
            assert_eq!(kernel.egress(&answer.bytes()), (expected, Some("restored")), "{request:?}");
        };
        let new = Frame { to: ([192, 168, 1, 241], 80).into(), ..old.clone() };
        let later = Frame { from: (new.from.ip(), 40_777).into(), ..new.clone() };
        let mut kernel = Kernel::with(&first);
        answered(&mut kernel, &old);
        answered(&mut kernel, &old);
        kernel.datapath.apply_at(&both, LATER).unwrap();
        for request in [&old, &new, &later, &old, &new] {
            answered(&mut kernel, request);
        }
        // The port is used again long after.
        kernel.datapath.apply_at(&both, LATER * 2).unwrap();
        memory::forget_flows(&kernel);
        answered(&mut kernel, &new);
        kernel.datapath.apply_at(&second, LATER * 3).unwrap();
        for request in [&new, &later, &new] {
            answered(&mut kernel, request);
        }
    }
}
