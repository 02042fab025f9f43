//! Some cards hand over the sum of all of a packet (CHECKSUM_COMPLETE): bcmgenet of the Raspberry Pi 4, mlx5. If a program
//! at tc changes the packet and not that sum, the kernel logs "hw csum failure". Here the kernel plays such a card, and
//! compares afterwards.

use std::io;
use std::os::fd::{AsFd, AsRawFd};

use herald_ebpf::{Direction, ServicePort};

use crate::build::{Frame, SCTP, icmp};
use crate::kernel::Kernel;
use crate::{CLIENT, OURS, PEER, Pods, picture, requests};

const BPF_PROG_TEST_RUN: libc::c_int = 10;
/// Since Linux 6.11.
const BPF_F_TEST_SKB_CHECKSUM_COMPLETE: u64 = 1 << 2;

#[test]
fn a_cards_sum_follows_what_is_changed_for_a_pod() {
    let mut wanted = picture(Pods::Here);
    let again = wanted.services.clone().into_iter();
    wanted.services.extend(again.map(|(port, pods)| (ServicePort { port: 81, ..port }, pods)));
    let mut kernel = Kernel::with(&wanted);
    let mut wrong = Vec::new();
    // SCTP has a checksum of another kind.
    for request in requests().into_iter().filter(|it| it.protocol != SCTP) {
        let rows = [
            ("the first packet", request.bytes()),
            ("the next one", request.bytes()),
            ("an error about a reply", too_big(&request)),
            ("back from a search", not_found(&request)),
            ("from a port in use", Frame { to: (request.to.ip(), 81).into(), ..request }.bytes()),
        ];
        for (name, packet) in rows {
            match arrive_with_sum(&mut kernel, &packet) {
                Ok(out) => {
                    assert_ne!(out[15..], packet[15..], "not for a pod: {name}: {request:?}")
                }
                Err(error) if error.raw_os_error() == Some(libc::EINVAL) => {
                    return eprintln!("NOT TRIED: this needs Linux 6.11");
                }
                Err(error) => wrong.push(format!("{name}: {request:?}: {error}")),
            }
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

fn too_big(request: &Frame) -> Vec<u8> {
    let reply = Frame { from: request.to, to: request.from, ..*request }.bytes();
    let kind = if request.to.is_ipv4() { [3, 4] } else { [2, 0] };
    let body = [&kind[..], &[0, 0, 0, 0, 5, 0x78], &reply[14..]].concat();
    icmp((OURS, CLIENT), request.from.ip(), request.to.ip(), 64, body)
}

/// A request as a node sends it back that does not have its flow.
fn not_found(request: &Frame) -> Vec<u8> {
    let mut packet = Frame { source: PEER, ..*request }.bytes();
    packet[12..14].copy_from_slice(&[0x88, 0xb6]);
    packet[14] |= 0x80;
    packet
}

/// The packet afterwards, or EBADMSG. Not by aya, which lacks the flag.
fn arrive_with_sum(kernel: &mut Kernel, packet: &[u8]) -> io::Result<Vec<u8>> {
    let program = kernel.datapath.tc_program(Direction::Ingress).unwrap();
    let mut out = vec![0; packet.len()];
    let mut attributes = [0_u64; 10];
    attributes[..4].copy_from_slice(&[
        program.fd().unwrap().as_fd().as_raw_fd() as u64,
        packet.len() as u64 | (out.len() as u64) << 32,
        packet.as_ptr() as u64,
        out.as_mut_ptr() as u64,
    ]);
    attributes[8] = BPF_F_TEST_SKB_CHECKSUM_COMPLETE;
    let size = size_of_val(&attributes);
    // SAFETY: the attributes and both packets outlive the call, and are as long as said.
    match unsafe { libc::syscall(libc::SYS_bpf, BPF_PROG_TEST_RUN, &raw mut attributes, size) } {
        0 => Ok(out),
        _ => Err(io::Error::last_os_error()),
    }
}
