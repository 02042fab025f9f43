//! The connecting side: one connection to one peer, made again whenever it ends.
//!
//! It must never delay another peer's connection, and never send a frame before the other side has
//! proved that it is the node that was meant (if there is a key).

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use socket2::SockRef;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

use super::channel::{Broken, Channel};
use super::datagram::Datagrams;
use super::outbox::Outbox;
use crate::model::NodeName;
use crate::raft::key::Key;
use crate::refusals::Refusals;
use crate::unreached::Unreached;

/// A connection attempt that takes longer will not succeed: this is a LAN.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(300);
/// The other side answers within this time, once connected.
const GREETING_TIMEOUT: Duration = Duration::from_millis(500);
/// Unacknowledged data for this long ends a connection (tcp(7), TCP_USER_TIMEOUT): without it, a
/// link that was cut for a moment comes back only with TCP's own next retransmission.
const USER_TIMEOUT: Duration = Duration::from_secs(1);
/// Once so many bytes are ready to leave, further frames wait for the next write.
const ENOUGH: usize = 64 * 1024;

/// Which peer to connect to, and how this node names itself there.
pub(super) struct Dialer {
    pub(super) node: NodeName,
    pub(super) address: SocketAddr,
    pub(super) greeting: Arc<[Vec<u8>]>,
    pub(super) key: Option<Key>,
    pub(super) outbox: Arc<Outbox>,
    pub(super) datagrams: Arc<Datagrams>,
    /// Between attempts: the shortest wait and the longest, which it grows to.
    pub(super) backoff: (Duration, Duration),
    /// The peer has connected to this node.
    pub(super) connected: Arc<Notify>,
    pub(super) unreached: Unreached,
    pub(super) refusals: Refusals,
}

impl Dialer {
    /// Keeps a connection to the peer and sends what is queued for it.
    pub(super) async fn run(self) {
        let (shortest, longest) = self.backoff;
        let mut backoff = shortest;
        loop {
            match self.connect().await {
                Ok((stream, channel)) => {
                    backoff = shortest;
                    self.unreached.remove(&self.node);
                    self.datagrams.set_outgoing(channel.keys());
                    self.send_queued(stream, channel).await;
                    self.datagrams.set_outgoing(None);
                }
                Err(Broken::Refused(reason)) => self.refusals.count(self.node.as_str(), reason),
                Err(Broken::Ended) => {}
            }
            self.unreached.add(&self.node, self.address);
            // Frames that waited are outdated by the time the peer is back.
            self.outbox.clear();
            // A peer that connects to this node can be reached. A speaker that was started again
            // needs an answer of its leader before its deadline in the kernel passes, and must not
            // wait for a backoff that grew while it was away.
            tokio::select! {
                () = sleep(backoff) => backoff = (backoff * 2).min(longest),
                () = self.connected.notified() => backoff = shortest,
            }
        }
    }

    async fn connect(&self) -> Result<(TcpStream, Channel), Broken> {
        let connecting = TcpStream::connect(self.address);
        let mut stream =
            timeout(CONNECT_TIMEOUT, connecting).await.map_err(|_| Broken::Ended)??;
        stream.set_nodelay(true)?;
        SockRef::from(&stream).set_tcp_user_timeout(Some(USER_TIMEOUT))?;
        let greeting = async {
            let mut channel = Channel::connect(&mut stream, self.key.as_ref(), &self.node).await?;
            for frame in &*self.greeting {
                channel.send(&mut stream, frame).await?;
            }
            Ok::<Channel, Broken>(channel)
        };
        let channel = timeout(GREETING_TIMEOUT, greeting).await.map_err(|_| Broken::Ended)??;
        Ok((stream, channel))
    }

    /// Sends frames until the connection ends.
    async fn send_queued(&self, mut stream: TcpStream, mut channel: Channel) {
        let (mut from, mut to) = stream.split();
        let sending = async {
            loop {
                let mut bytes = Vec::new();
                let mut next = Some(self.outbox.pop().await);
                // What waits leaves together, and wakes the other side once.
                while let Some(frame) = next {
                    if channel.pack(&frame, &mut bytes).is_err() {
                        return;
                    }
                    next = if bytes.len() < ENOUGH { self.outbox.try_pop() } else { None };
                }
                if !matches!(timeout(USER_TIMEOUT, to.write_all(&bytes)).await, Ok(Ok(()))) {
                    return;
                }
            }
        };
        let mut nothing = [0; 1];
        tokio::select! {
            () = sending => {}
            // The other side never sends on this connection, so a read returns only at its end.
            // Without the read, a restarted peer would cost the first frame, lost on the dead
            // connection.
            _ = from.read(&mut nothing) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn dials_a_peer_that_dialed_at_once_however_long_its_backoff() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let connected = Arc::new(Notify::new());
        let dialer = Dialer {
            datagrams: Arc::default(),
            node: NodeName::from("b"),
            address: listener.local_addr().unwrap(),
            greeting: [b"hello".to_vec()].into(),
            key: None,
            outbox: Arc::new(Outbox::default()),
            backoff: (Duration::from_secs(3600), Duration::from_secs(3600)),
            connected: Arc::clone(&connected),
            unreached: Unreached::default(),
            refusals: Refusals::default(),
        };
        let dialing = tokio::spawn(dialer.run());
        let next = || timeout(Duration::from_secs(30), listener.accept());
        // The peer ends, and is there again.
        drop(next().await.unwrap().unwrap());
        connected.notify_one();
        next().await.expect("it waits for its backoff").unwrap();
        dialing.abort();
    }
}
