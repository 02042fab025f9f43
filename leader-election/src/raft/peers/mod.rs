//! Frames to and from the other nodes, over TCP; heartbeats go as [`datagram`]s where those arrive.
//!
//! Each node keeps one connection to every other one, on which it only sends ([`dialer`]); it only
//! receives on those that it accepts ([`listener`]). [`channel`] protects the frames on the way.
//! Raft copes with loss, so nothing here waits: a full queue drops its oldest frame, and frames to
//! an unreachable peer are lost. A peer that is cut off must never delay the others.

mod channel;
mod datagram;
mod dialer;
mod listener;
mod outbox;
mod udp;
mod unidentified;

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::net::{TcpListener, TcpSocket};
use tokio::sync::{mpsc, oneshot};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{sleep, timeout};

use self::dialer::Dialer;
use self::listener::{Allowed, Connections, Listener};
use self::outbox::Outbox;
use self::udp::Udp;
use super::config::RaftConfig;
use super::frame::Frame;
use super::key::Key;
use super::version::Versions;
use crate::error::Error;
use crate::model::NodeName;
use crate::refusals::Refusals;
use crate::unreached::Unreached;

/// Between attempts to connect: the shortest wait and the longest.
const BACKOFF: (Duration, Duration) = (Duration::from_millis(50), Duration::from_millis(500));
/// Frames that wait for the driver; readers pause when it is full.
const INBOX: usize = 256;
/// How long the last frames of a closing node may take to leave.
const FLUSH_TIMEOUT: Duration = Duration::from_millis(100);

/// The connections of one node.
pub(super) struct Peers {
    me: NodeName,
    /// The first frames of each connection.
    greeting: Arc<[Vec<u8>]>,
    key: Option<Key>,
    refusals: Refusals,
    peers: BTreeMap<NodeName, Peer>,
    pub(super) unreached: Unreached,
    listener: Arc<Listener>,
    /// This node's address by the source, and the task that listens there.
    own_address: Option<SocketAddr>,
    listening: AbortHandle,
    udp: Udp,
    inbox: mpsc::Receiver<(NodeName, Frame)>,
    /// One sender for each peer, and the listener. They end when this is dropped.
    tasks: JoinSet<()>,
}

/// One other node.
struct Peer {
    address: SocketAddr,
    outbox: Arc<Outbox>,
    allowed: Allowed,
    dialing: AbortHandle,
}

impl Peers {
    /// Listens, and starts connecting to all others.
    pub(super) fn start(
        config: &RaftConfig,
        key: Option<&Key>,
        refusals: Refusals,
    ) -> Result<Self, Error> {
        let address = config.listen;
        let socket = listen(address).map_err(|source| match source.kind() {
            io::ErrorKind::AddrNotAvailable => {
                Error::Elsewhere { address, node: config.node.clone() }
            }
            _ => Error::Listen { address, source },
        })?;
        let mut tasks = JoinSet::new();
        let hello = Frame::Hello { cluster: config.cluster.clone(), node: config.node.clone() };
        let greeting = [hello, Frame::Versions(Versions::OURS)];
        let (deliver, inbox) = mpsc::channel(INBOX);
        let listener = Arc::new(Listener {
            cluster: config.cluster.clone(),
            me: config.node.clone(),
            key: key.cloned(),
            peers: Mutex::new(BTreeMap::new()),
            deliver,
            refusals: refusals.clone(),
            connections: Mutex::new(Connections::default()),
        });
        // Not before it knows the peers: it runs on another thread, and would refuse the first of them.
        let (start, started) = oneshot::channel::<()>();
        let accepting = Arc::clone(&listener).run(socket);
        let listening = tasks.spawn(async move {
            let _ = started.await;
            accepting.await;
        });
        let mut peers = Self {
            me: config.node.clone(),
            greeting: greeting.iter().map(Frame::encode).collect(),
            key: key.cloned(),
            refusals,
            peers: BTreeMap::new(),
            unreached: Unreached::default(),
            listener,
            own_address: config.nodes.get(&config.node).copied(),
            listening,
            udp: key.map(|_| Udp::open(address)).unwrap_or_default(),
            inbox,
            tasks,
        };
        peers.set(&config.nodes);
        drop(start);
        Ok(peers)
    }

    /// Connects to these nodes from now on, this one excepted, and accepts no others. If this node
    /// has another address than before, it listens there.
    pub(super) fn set(&mut self, nodes: &BTreeMap<NodeName, SocketAddr>) {
        let own_address = nodes.get(&self.me).copied().or(self.own_address);
        if let Some(address) = own_address.filter(|_| own_address != self.own_address) {
            self.own_address = own_address;
            self.listening.abort();
            self.udp = self.key.as_ref().map(|_| Udp::open(address)).unwrap_or_default();
            let listener = Arc::clone(&self.listener);
            self.listening = self.tasks.spawn(listen_once_possible(listener, address));
        }
        self.peers.retain(|node, peer| {
            let stays = nodes.get(node) == Some(&peer.address) && *node != self.me;
            if !stays {
                peer.dialing.abort();
                self.unreached.remove(node);
            }
            stays
        });
        for (node, &address) in nodes.iter().filter(|(node, _)| **node != self.me) {
            if self.peers.contains_key(node) {
                continue;
            }
            let outbox = Arc::new(Outbox::default());
            let allowed = Allowed::default();
            let dialer = Dialer {
                node: node.clone(),
                address,
                greeting: Arc::clone(&self.greeting),
                key: self.key.clone(),
                outbox: Arc::clone(&outbox),
                backoff: BACKOFF,
                connected: Arc::clone(&allowed.connected),
                datagrams: Arc::clone(&allowed.datagrams),
                unreached: self.unreached.clone(),
                refusals: self.refusals.clone(),
            };
            let dialing = self.tasks.spawn(dialer.run());
            self.peers.insert(node.clone(), Peer { address, outbox, allowed, dialing });
        }
        let allowed = |(node, peer): (&NodeName, &Peer)| (node.clone(), peer.allowed.clone());
        self.listener.allow(self.peers.iter().map(allowed).collect());
    }

    /// Sends frames to one node, or queues them. Never waits.
    pub(super) fn send(&self, to: &NodeName, frames: &[Frame]) {
        let Some(peer) = self.peers.get(to) else { return };
        let heartbeats = || frames.iter().filter(|frame| datagram::is_heartbeat(frame));
        let seal = |_| peer.allowed.datagrams.seal(&self.me, heartbeats());
        let sealed = heartbeats().next().and_then(seal);
        let is_sent =
            sealed.is_some_and(|it| self.udp.send(&it.bytes, peer.address) && it.is_enough);
        // Beside other frames they go by the connection too: a grant counts only after the entry before it.
        if !is_sent || heartbeats().count() < frames.len() {
            frames.iter().for_each(|frame| peer.outbox.push(frame.encode().into()));
        }
    }

    /// The next frames from anybody: all that have arrived.
    ///
    /// # Errors
    /// If a task ended, which none does by itself.
    pub(super) async fn next(&mut self) -> Result<Vec<(NodeName, Frame)>, Error> {
        let mut all = Vec::new();
        loop {
            let ended = tokio::select! {
                1.. = self.inbox.recv_many(&mut all, INBOX) => return Ok(all),
                (node, frames) = self.udp.receive(&self.listener) => {
                    return Ok(frames.into_iter().map(|frame| (node.clone(), frame)).collect());
                }
                ended = self.tasks.join_next() => ended,
            };
            let reason = match ended {
                // The connection to a node that is no peer any more.
                Some(Err(error)) if error.is_cancelled() => continue,
                Some(Err(error)) => error.to_string(),
                _ => "a task returned".to_owned(),
            };
            return Err(Error::Transport(reason));
        }
    }

    /// Lets the last frames leave, for a moment.
    pub(super) async fn flush(&self) {
        let empty = async {
            while self.peers.values().any(|peer| !peer.outbox.is_empty()) {
                sleep(Duration::from_millis(1)).await;
            }
        };
        // A peer that cannot be reached now misses them, as it would anyway.
        let _ = timeout(FLUSH_TIMEOUT, empty).await;
    }
}

/// The source may know of a new address before this machine has it.
async fn listen_once_possible(listener: Arc<Listener>, address: SocketAddr) {
    let mut is_reported = false;
    loop {
        match listen(address) {
            Ok(socket) => {
                tracing::info!(%address, "this node has another address: listening for peers there");
                return listener.run(socket).await;
            }
            Err(error) if !is_reported => {
                is_reported = true;
                tracing::warn!(%address, %error, "cannot listen for peers on the new address yet");
            }
            Err(_) => {}
        }
        sleep(BACKOFF.1).await;
    }
}

fn listen(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = match address {
        SocketAddr::V4(_) => TcpSocket::new_v4()?,
        SocketAddr::V6(_) => TcpSocket::new_v6()?,
    };
    // A restarted speaker must not wait for connections of the one before (TIME_WAIT).
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    // A peer that finds the queue full tries again a second later (TCP's first retransmission).
    socket.listen(1024)
}
