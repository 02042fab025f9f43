//! The sockets of multicast DNS on one interface (edge).
//!
//! avahi or systemd-resolved may have the port too. Every socket gets a copy of what is multicast, but only one gets what
//! is sent to the node's own address (RFC 6762 15.1). These must never take that from another program.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, SocketAddrV6};

use socket2::{Domain, InterfaceIndexOrAddress, Socket, Type};
use tokio::net::UdpSocket;

use super::packets::{PORT, group};
use crate::links::Link;

/// No address, in both families.
pub(super) const ANY: [IpAddr; 2] =
    [IpAddr::V4(Ipv4Addr::UNSPECIFIED), IpAddr::V6(Ipv6Addr::UNSPECIFIED)];
/// RFC 6762 11.
const HOPS: u32 = 255;

/// Sends, and receives what is multicast in the family of `any`.
pub(super) fn multicast(link: &Link, any: IpAddr) -> io::Result<UdpSocket> {
    let socket = new(any)?;
    socket.set_reuse_address(true)?;
    socket.set_reuse_port(true)?;
    socket.bind_device(Some(link.name.as_bytes()))?;
    match group(any) {
        IpAddr::V4(group) => {
            socket.set_ttl_v4(HOPS)?;
            socket.set_multicast_ttl_v4(HOPS)?;
            socket.join_multicast_v4_n(&group, &InterfaceIndexOrAddress::Index(link.index))?;
            socket.bind(&SocketAddr::from((group, PORT)).into())?;
        }
        IpAddr::V6(group) => {
            socket.set_unicast_hops_v6(HOPS)?;
            socket.set_multicast_hops_v6(HOPS)?;
            socket.join_multicast_v6(&group, link.index)?;
            socket.bind(&SocketAddrV6::new(group, PORT, 0, link.index).into())?;
        }
    }
    UdpSocket::from_std(socket.into())
}

/// Receives what is sent to the node's addresses. Fails if anybody has the port. Who binds it later gets these
/// datagrams: of equal sockets the kernel takes the newest (net/ipv4/udp.c, `udp_lib_get_port`).
pub(super) fn direct(any: IpAddr) -> io::Result<UdpSocket> {
    let socket = new(any)?;
    match any {
        IpAddr::V4(_) => socket.set_multicast_all_v4(false)?,
        IpAddr::V6(_) => socket.set_multicast_all_v6(false)?,
    }
    socket.bind(&SocketAddr::new(any, PORT).into())?;
    socket.set_reuse_address(true)?;
    UdpSocket::from_std(socket.into())
}

fn new(any: IpAddr) -> io::Result<Socket> {
    let socket =
        Socket::new(Domain::for_address((any, PORT).into()), Type::DGRAM.nonblocking(), None)?;
    if any.is_ipv6() {
        socket.set_only_v6(true)?;
    }
    Ok(socket)
}
