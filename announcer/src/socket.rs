//! Edge: sends and receives raw frames on one interface (packet(7)).
//!
//! It must never bypass the queueing discipline (PACKET_QDISC_BYPASS): the fence is a tc egress
//! program and has to see every frame. It must receive only frames that a responder or listener
//! needs, so the kernel filters them first.

use std::collections::BTreeSet;
use std::io;
use std::net::Ipv4Addr;
use std::os::fd::AsRawFd;

use socket2::{Domain, Protocol, SockAddr, SockAddrStorage, SockFilter, Socket, Type};
use tokio::io::unix::AsyncFd;

use crate::dhcp_message::CLIENT_PORT;
use crate::error::Error;
use crate::wire::{MacAddr, ethernet, ipv4, ipv6, tcp, udp};

/// What a socket is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// Sends; receives nothing.
    Send,
    /// Receives ARP requests.
    Arp,
    /// Receives neighbour solicitations.
    Solicitations,
    /// Receives ARP packets that claim one of the addresses of [`PacketSocket::receive_claims_of`].
    /// Before the first call of this it receives only probes.
    ArpClaims,
    /// Receives neighbour advertisements, and solicitations of duplicate address detection.
    NdpClaims,
    /// Receives the answers of DHCP servers.
    Dhcp,
    /// Receives UDP datagrams of this Ethernet type from or for the first port, and TCP segments for the
    /// second.
    Tests(u16, u16, u16),
    /// Receives what a machine with this MAC would, also from this node itself: frames for it, ARP, and ICMPv6.
    Client(MacAddr),
}

/// A socket for one interface. It stops working when the interface is deleted.
#[derive(Debug)]
pub struct PacketSocket {
    ifindex: u32,
    socket: AsyncFd<Socket>,
}

impl PacketSocket {
    /// Opens a socket. Needs a tokio runtime, like every [`AsyncFd`].
    ///
    /// [`Error::MissingCapability`], or another error of the kernel, for example because the
    /// interface has just been deleted.
    pub fn open(ifindex: u32, kind: Kind) -> Result<Self, Error> {
        let socket = raw_socket()?;
        let failed = |source| Error::OpenSocket { ifindex, source };
        // A socket with protocol 0 receives nothing until it is bound (packet(7), "sll_protocol").
        // So the filter is active before the first frame.
        if let Some(filter) = filter(ifindex, kind) {
            socket.attach_filter(&filter).map_err(failed)?;
        }
        socket.bind(&address(ifindex, kind)).map_err(failed)?;
        // SAFETY: the socket owns its descriptor, and nothing replaces or closes it before the
        // AsyncFd is dropped.
        let socket = unsafe { AsyncFd::register(socket) }.map_err(|e| failed(e.into()))?;
        Ok(Self { ifindex, socket })
    }

    /// Makes a socket of [`Kind::ArpClaims`] receive claims of these addresses. It may also receive
    /// claims of a few addresses between them, because a filter can contain only some ranges.
    ///
    /// # Errors
    /// The kernel's refusal.
    pub fn receive_claims_of(
        &self,
        addresses: impl IntoIterator<Item = Ipv4Addr>,
    ) -> Result<(), Error> {
        let program = arp_claims(self.ifindex, &ranges(addresses));
        self.socket
            .get_ref()
            .attach_filter(&program)
            .map_err(|source| Error::OpenSocket { ifindex: self.ifindex, source })
    }

    /// From now on each frame, sent or received, has a `virtio_net_hdr` before it: so the kernel says
    /// which checksums are left to the network card (packet(7), PACKET_VNET_HDR).
    ///
    /// # Errors
    /// The kernel's refusal.
    pub fn use_offload_header(&self) -> Result<(), Error> {
        const PACKET_VNET_HDR: libc::c_int = 15;
        self.set_option::<libc::c_int>(PACKET_VNET_HDR, &1)
    }

    /// Has the card take frames for a further MAC while this socket is open.
    ///
    /// # Errors
    /// The kernel's refusal.
    pub fn receive_for(&self, mac: MacAddr) -> Result<(), Error> {
        const PACKET_MR_UNICAST: u16 = 3;
        let mr_type =
            if mac.is_multicast() { libc::PACKET_MR_MULTICAST as u16 } else { PACKET_MR_UNICAST };
        let mut mr_address = [0; 8];
        mr_address[..6].copy_from_slice(&mac.0);
        let request =
            libc::packet_mreq { mr_ifindex: self.ifindex as i32, mr_type, mr_alen: 6, mr_address };
        self.set_option(libc::PACKET_ADD_MEMBERSHIP, &request)
    }

    fn set_option<T>(&self, option: libc::c_int, value: &T) -> Result<(), Error> {
        // SAFETY: a value that outlives the call, and its size.
        let result = unsafe {
            libc::setsockopt(
                self.socket.get_ref().as_raw_fd(),
                libc::SOL_PACKET,
                option,
                std::ptr::from_ref(value).cast(),
                size_of_val(value) as libc::socklen_t,
            )
        };
        let failed =
            || Error::OpenSocket { ifindex: self.ifindex, source: io::Error::last_os_error() };
        if result == 0 { Ok(()) } else { Err(failed()) }
    }

    /// Sends a frame now or not at all. A frame that waits in a queue could be sent after the
    /// deadline.
    ///
    /// # Errors
    /// The kernel's answer: the interface is down or gone, its queue is full, or the fence has
    /// dropped the frame (ENOBUFS).
    pub fn send(&self, frame: &[u8]) -> io::Result<()> {
        self.socket.get_ref().send(frame).map(drop)
    }

    /// Waits for a frame and returns its length. A frame that is longer than the buffer is cut.
    /// Then its parser returns an error.
    ///
    /// The error of the kernel. It is no error if the interface goes down: frames arrive again when
    /// it is up.
    pub async fn recv(&self, buffer: &mut [u8]) -> Result<usize, Error> {
        loop {
            let received = self
                .socket
                .async_io(tokio::io::Interest::READABLE, |socket| {
                    io::Read::read(&mut &*socket, buffer)
                })
                .await;
            match received {
                Err(error) if error.raw_os_error() == Some(libc::ENETDOWN) => continue,
                other => {
                    return other
                        .map_err(|source| Error::Receive { ifindex: self.ifindex, source });
                }
            }
        }
    }
}

/// Checks whether packet sockets are allowed, so that a missing capability is reported at the start
/// and not with the first VIP.
///
/// # Errors
/// [`Error::MissingCapability`], or the kernel's refusal.
pub fn check_permission() -> Result<(), Error> {
    raw_socket().map(drop)
}

fn raw_socket() -> Result<Socket, Error> {
    let socket = Socket::new(Domain::PACKET, Type::RAW.nonblocking().cloexec(), None::<Protocol>);
    socket.map_err(|source| match source.raw_os_error() {
        Some(libc::EPERM | libc::EACCES) => Error::MissingCapability,
        _ => Error::OpenSocket { ifindex: 0, source },
    })
}

fn address(ifindex: u32, kind: Kind) -> SockAddr {
    let protocol = match kind {
        Kind::Send => 0,
        Kind::Arp | Kind::ArpClaims => ethernet::ARP,
        Kind::Solicitations | Kind::NdpClaims => ethernet::IPV6,
        Kind::Dhcp => ethernet::IPV4,
        Kind::Tests(ether_type, ..) => ether_type,
        Kind::Client(_) => libc::ETH_P_ALL as u16,
    };
    let link = libc::sockaddr_ll {
        sll_family: libc::AF_PACKET as u16,
        sll_protocol: protocol.to_be(),
        sll_ifindex: ifindex as i32,
        sll_hatype: 0,
        sll_pkttype: 0,
        sll_halen: 0,
        sll_addr: [0; 8],
    };
    let mut storage = SockAddrStorage::zeroed();
    // SAFETY: the storage is as large and as aligned as any socket address, and sockaddr_ll is one
    // (packet(7)); the length is the length of what was written.
    unsafe {
        *storage.view_as::<libc::sockaddr_ll>() = link;
        SockAddr::new(storage, size_of::<libc::sockaddr_ll>() as libc::socklen_t)
    }
}

/// A classic BPF program that accepts what a socket of the kind is for.
///
/// The socket is bound to one protocol and not to ETH_P_ALL. So it does not receive outgoing
/// frames, and other protocols cost nothing. But it still receives two kinds of frames that are not
/// for this interface (net/core/dev.c, `__netif_receive_skb_core`). A frame of VLAN 5 goes to
/// `eth0.5`, and without its tag also to sockets on `eth0`, so the filter checks the device. A
/// frame of a VLAN without a device is marked as for another host, and so are flooded frames, so
/// the filter checks the packet type.
fn filter(ifindex: u32, kind: Kind) -> Option<Vec<SockFilter>> {
    let mut program = for_this_link(ifindex);
    match kind {
        Kind::Send => return None,
        Kind::Client(mac) => return Some(for_client(mac)),
        Kind::ArpClaims => return Some(arp_claims(ifindex, &[])),
        // The field ar$op is "request".
        Kind::Arp => program.extend(require(libc::BPF_H, HEADER + 6, 1)),
        Kind::Solicitations => {
            program.extend(require(libc::BPF_B, NEXT_HEADER, u32::from(ipv6::NEXT_HEADER_ICMPV6)));
            program.extend(require(libc::BPF_B, ICMPV6_TYPE, SOLICITATION));
        }
        Kind::NdpClaims => {
            program.extend(require(libc::BPF_B, NEXT_HEADER, u32::from(ipv6::NEXT_HEADER_ICMPV6)));
            program.push(load(libc::BPF_B, ICMPV6_TYPE));
            program.extend(accept_if_equal(ADVERTISEMENT));
            program.extend(require(libc::BPF_B, ICMPV6_TYPE, SOLICITATION));
            // From the unspecified address. Its first word is 0, which is true for no unicast
            // address.
            program.extend(require(libc::BPF_W, HEADER + 8, 0));
        }
        // Servers send no IP options.
        Kind::Dhcp => {
            program.extend(require(libc::BPF_B, HEADER + 9, u32::from(udp::PROTOCOL)));
            let port = HEADER + ipv4::MIN_HEADER_LENGTH as u32 + 2;
            program.extend(require(libc::BPF_H, port, u32::from(CLIENT_PORT)));
        }
        Kind::Tests(ether_type, port, connection) => {
            let (protocol, datagram) = match ether_type {
                ethernet::IPV4 => (HEADER + 9, HEADER + ipv4::MIN_HEADER_LENGTH as u32),
                _ => (NEXT_HEADER, HEADER + ipv6::HEADER_LENGTH as u32),
            };
            // TCP: the next three instructions.
            program.push(load(libc::BPF_B, protocol));
            program.push(branch(libc::BPF_JEQ, u32::from(tcp::PROTOCOL), 0, 3));
            program.push(load(libc::BPF_H, datagram + 2));
            program.extend(accept_if_equal(u32::from(connection)));
            program.extend(require(libc::BPF_B, protocol, u32::from(udp::PROTOCOL)));
            program.push(load(libc::BPF_H, datagram));
            program.extend(accept_if_equal(u32::from(port)));
            program.extend(require(libc::BPF_H, datagram + 2, u32::from(port)));
        }
    }
    program.push(accept());
    Some(program)
}

fn for_client(MacAddr([_, _, last @ ..]): MacAddr) -> Vec<SockFilter> {
    let mut program = vec![load(libc::BPF_W, 2)];
    program.extend(accept_if_equal(u32::from_be_bytes(last)));
    program.push(load(libc::BPF_H, HEADER - 2));
    program.extend(accept_if_equal(ethernet::ARP.into()));
    program.extend(require(libc::BPF_H, HEADER - 2, ethernet::IPV6.into()));
    program.extend(require(libc::BPF_B, NEXT_HEADER, ipv6::NEXT_HEADER_ICMPV6.into()));
    program.push(accept());
    program
}

/// A program for a UDP socket, which sees datagrams with their headers: accepts those from this port.
pub(crate) fn datagrams_from(port: u16) -> Vec<SockFilter> {
    let from_port = require(libc::BPF_H, 0, u32::from(port));
    from_port.into_iter().chain([accept()]).collect()
}

/// Accepts probes, and ARP packets whose sender address is in one of the ranges, both ends
/// included.
fn arp_claims(ifindex: u32, ranges: &[(Ipv4Addr, Ipv4Addr)]) -> Vec<SockFilter> {
    let mut program = for_this_link(ifindex);
    // The field ar$spa, which is 0 in a probe.
    program.push(load(libc::BPF_W, HEADER + 14));
    program.extend(accept_if_equal(0));
    for &(first, last) in ranges {
        program.extend([
            // Below the range: skip the rest of this range.
            branch(libc::BPF_JGE, first.to_bits(), 0, 2),
            // Above the range: skip `accept`.
            branch(libc::BPF_JGT, last.to_bits(), 1, 0),
            accept(),
        ]);
    }
    program.push(refuse());
    program
}

/// A few ranges that contain all these addresses. Neighbouring addresses become one range. If there
/// are still too many ranges, those with the smallest gaps between them are joined. VIPs come from
/// pools, so usually there are not more ranges than pools.
fn ranges(addresses: impl IntoIterator<Item = Ipv4Addr>) -> Vec<(Ipv4Addr, Ipv4Addr)> {
    let ascending: BTreeSet<Ipv4Addr> = addresses.into_iter().collect();
    let mut ranges: Vec<(Ipv4Addr, Ipv4Addr)> = Vec::new();
    for address in ascending {
        match ranges.last_mut() {
            Some((_, last)) if address.to_bits() - last.to_bits() <= 1 => *last = address,
            _ => ranges.push((address, address)),
        }
    }
    while ranges.len() > MAX_RANGES {
        let gap = |pair: &[(Ipv4Addr, Ipv4Addr)]| pair[1].0.to_bits() - pair[0].1.to_bits();
        let smallest = ranges.windows(2).enumerate().min_by_key(|(_, pair)| gap(pair));
        let Some((at, _)) = smallest else { break };
        let (_, last) = ranges.remove(at + 1);
        ranges[at].1 = last;
    }
    ranges
}

/// Refuses frames for another machine or another device.
fn for_this_link(ifindex: u32) -> Vec<SockFilter> {
    let pkttype = (libc::SKF_AD_OFF + libc::SKF_AD_PKTTYPE) as u32;
    let device = (libc::SKF_AD_OFF + libc::SKF_AD_IFINDEX) as u32;
    let mut program = vec![
        load(libc::BPF_W, pkttype),
        // PACKET_HOST, PACKET_BROADCAST and PACKET_MULTICAST are 0 to 2.
        branch(libc::BPF_JGT, u32::from(libc::PACKET_MULTICAST), 0, 1),
        refuse(),
    ];
    program.extend(require(libc::BPF_W, device, ifindex));
    program
}

/// Refuses the frame if the value at the offset is not this one.
fn require(size: u32, offset: u32, value: u32) -> [SockFilter; 3] {
    [load(size, offset), branch(libc::BPF_JEQ, value, 1, 0), refuse()]
}

/// Accepts the frame if the value loaded last is this one.
fn accept_if_equal(value: u32) -> [SockFilter; 2] {
    [branch(libc::BPF_JEQ, value, 0, 1), accept()]
}

fn load(size: u32, offset: u32) -> SockFilter {
    SockFilter::new((libc::BPF_LD | size | libc::BPF_ABS) as u16, 0, 0, offset)
}

/// Skips `if_true` instructions if the comparison is true, and `if_false` if it is not.
fn branch(comparison: u32, value: u32, if_true: u8, if_false: u8) -> SockFilter {
    let code = (libc::BPF_JMP | comparison | libc::BPF_K) as u16;
    SockFilter::new(code, if_true, if_false, value)
}

fn accept() -> SockFilter {
    return_octets(u32::from(u16::MAX))
}

fn refuse() -> SockFilter {
    return_octets(0)
}

fn return_octets(octets: u32) -> SockFilter {
    SockFilter::new((libc::BPF_RET | libc::BPF_K) as u16, 0, 0, octets)
}

/// Where a frame's payload begins.
const HEADER: u32 = ethernet::HEADER_LENGTH as u32;
const NEXT_HEADER: u32 = HEADER + 6;
const ICMPV6_TYPE: u32 = HEADER + ipv6::HEADER_LENGTH as u32;
/// ICMPv6 types (RFC 4861 4.3, 4.4).
const SOLICITATION: u32 = 135;
const ADVERTISEMENT: u32 = 136;
/// The largest number of ranges in a filter. The kernel runs a few dozen instructions for each ARP
/// packet on the link.
const MAX_RANGES: usize = 32;

#[cfg(test)]
mod tests {
    use super::*;

    fn covered(addresses: &[&str]) -> Vec<String> {
        let addresses = addresses.iter().map(|address| address.parse().unwrap());
        let text = |(first, last)| format!("{first}-{last}");
        ranges(addresses).into_iter().map(text).collect()
    }

    #[test]
    fn neighbouring_addresses_are_one_range() {
        assert_eq!(covered(&[]), [""; 0]);
        assert_eq!(
            covered(&["10.0.0.255", "10.0.1.0", "10.0.1.1", "192.168.1.240"]),
            ["10.0.0.255-10.0.1.1", "192.168.1.240-192.168.1.240"]
        );
    }

    #[test]
    fn too_many_ranges_take_in_the_smallest_gaps() {
        let scattered = (0..1000_u32).map(|n| Ipv4Addr::from_bits(0x0a00_0000 + n * n));
        let ranges = ranges(scattered.clone());
        assert_eq!(ranges.len(), MAX_RANGES);
        assert!(ranges.is_sorted() && ranges.windows(2).all(|pair| pair[0].1 < pair[1].0));
        for address in scattered {
            assert!(ranges.iter().any(|(first, last)| (first..=last).contains(&&address)));
        }
        assert_eq!(ranges[31].0, Ipv4Addr::from_bits(0x0a00_0000 + 999 * 999));
    }
}
