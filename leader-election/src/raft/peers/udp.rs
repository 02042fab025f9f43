//! The socket for [`super::datagram`] (edge). Without it everything goes by TCP.

use std::future::pending;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use tokio::net::UdpSocket;
use tokio::time::sleep;

use super::datagram::MAX_DATAGRAM;
use super::listener::Listener;
use crate::clock::boot_now;
use crate::model::{BootTime, NodeName};
use crate::raft::frame::Frame;

/// Each datagram is sent so many times. Where one frame of twenty is lost, one heartbeat of 400 is.
const COPIES: usize = 2;
/// After so many datagrams in a row that are of no use, the socket rests for this time. Raft's thread goes before all
/// others: a stranger's flood must not keep it busy. Peers whose datagrams drown fall back to TCP.
const FLOOD: (usize, Duration) = (256, Duration::from_millis(5));

#[derive(Default)]
pub(super) struct Udp {
    socket: Option<UdpSocket>,
    useless: usize,
    rests_until: BootTime,
}

impl Udp {
    pub fn open(address: SocketAddr) -> Self {
        let socket = bind(address).inspect_err(|error| {
            tracing::warn!(%address, %error, "no UDP for heartbeats: lost frames may move VIPs");
        });
        Self { socket: socket.ok(), ..Self::default() }
    }

    /// Whether the datagram has left. Never waits.
    pub fn send(&self, bytes: &[u8], to: SocketAddr) -> bool {
        let Some(socket) = &self.socket else { return false };
        (0..COPIES).all(|_| socket.try_send_to(bytes, to).is_ok())
    }

    /// The next frames of a peer.
    pub async fn receive(&mut self, listener: &Listener) -> (NodeName, Vec<Frame>) {
        let Some(socket) = &self.socket else { return pending().await };
        let mut bytes = [0; MAX_DATAGRAM];
        loop {
            let rest = self.rests_until.since(boot_now());
            if !rest.is_zero() {
                sleep(rest).await;
            }
            let length = socket.recv(&mut bytes).await.unwrap_or(0);
            if let Some(received) = listener.open(&bytes[..length]) {
                self.useless = 0;
                return received;
            }
            self.useless += 1;
            if self.useless.is_multiple_of(FLOOD.0) {
                self.rests_until = boot_now() + FLOOD.1;
            }
        }
    }
}

fn bind(address: SocketAddr) -> io::Result<UdpSocket> {
    let domain = socket2::Domain::for_address(address);
    let socket = socket2::Socket::new(domain, socket2::Type::DGRAM.nonblocking(), None)?;
    // The source may know of a new address before this machine has it.
    socket.set_freebind_v4(true)?;
    socket.bind(&address.into())?;
    UdpSocket::from_std(socket.into())
}
