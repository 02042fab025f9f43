//! The accepting side: which peers may connect, and the frames they send from then on.
//!
//! A connection is unidentified until its `Hello` has come through the authenticated channel. From
//! then on its frames count as frames of that node and of no other. What strangers can use up is
//! bounded: unidentified connections ([`super::unidentified`]), their time, and their bytes.
//! Each node has one connection. While frames arrive on it, a second one under the same name is
//! refused: two processes under one name would be two voters that raft takes for one.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use socket2::{SockRef, TcpKeepalive};
use tokio::io::BufReader;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Notify, mpsc};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::channel::{Broken, Channel, MAX_HELLO};
use super::datagram::{self, Datagrams};
use super::unidentified::Unidentified;
use crate::clock::boot_now;
use crate::model::{BootTime, NodeName};
use crate::raft::codec::CodecError;
use crate::raft::frame::{Frame, MAX_FRAME};
use crate::raft::key::Key;
use crate::raft::version::Versions;
use crate::refusals::{Refusal, Refusals};

/// A peer sends its `Hello` within this time.
const HELLO_TIMEOUT: Duration = Duration::from_secs(1);
/// A connection on which a frame arrived within this time is alive, and another one of the same
/// name is a duplicate. As long as a peer keeps trying a dead connection before it makes a new one.
const ALIVE: Duration = Duration::from_secs(1);
/// After an error of the operating system, the next connection is accepted this much later.
const ACCEPT_RETRY: Duration = Duration::from_millis(50);

/// What is demanded of peers that connect, and where their frames go.
pub(super) struct Listener {
    pub(super) cluster: String,
    pub(super) me: NodeName,
    pub(super) key: Option<Key>,
    /// Who may connect.
    pub(super) peers: Mutex<BTreeMap<NodeName, Allowed>>,
    pub(super) deliver: mpsc::Sender<(NodeName, Frame)>,
    pub(super) refusals: Refusals,
    pub(super) connections: Mutex<Connections>,
}

/// A node that may connect.
#[derive(Clone, Default)]
pub(super) struct Allowed {
    /// It has connected to this node, so it can be reached.
    pub(super) connected: Arc<Notify>,
    pub(super) datagrams: Arc<Datagrams>,
}

/// The connections there are.
#[derive(Default)]
pub(super) struct Connections {
    unidentified: Unidentified,
    identified: BTreeMap<NodeName, Arc<Connection>>,
}

/// The connection of a node that has sent its `Hello`.
#[derive(Default)]
struct Connection {
    /// When its last frame arrived, in nanoseconds since boot.
    last_frame: AtomicU64,
    /// It is closed: another connection has its name, or the node may not connect any more.
    replaced: Notify,
}

impl Listener {
    /// Allows these nodes from now on; connections of all others are closed.
    pub(super) fn allow(&self, peers: BTreeMap<NodeName, Allowed>) {
        self.connections().identified.retain(|node, connection| {
            let stays = peers.contains_key(node);
            if !stays {
                connection.replaced.notify_one();
            }
            stays
        });
        *self.peers.lock().unwrap_or_else(PoisonError::into_inner) = peers;
    }

    /// Accepts connections; all of them end with this task.
    pub(super) async fn run(self: Arc<Self>, socket: TcpListener) {
        let mut readers = JoinSet::new();
        loop {
            while readers.try_join_next().is_some() {}
            match socket.accept().await {
                Ok((stream, from)) => {
                    let place = Place::of(&self, from);
                    readers.spawn(Arc::clone(&self).serve(stream, from, place));
                }
                // No file descriptors are left, or the peer has closed already (accept(2)).
                Err(_) => sleep(ACCEPT_RETRY).await,
            }
        }
    }

    async fn serve(self: Arc<Self>, mut stream: TcpStream, from: SocketAddr, place: Place) {
        let keepalive = TcpKeepalive::new()
            .with_time(Duration::from_secs(3))
            .with_interval(Duration::from_secs(1))
            // While heartbeats go as datagrams the connection is idle, and must outlast lost probes.
            .with_retries(8);
        // Without it, only a connection to a vanished peer lasts longer.
        let _ = SockRef::from(&stream).set_tcp_keepalive(&keepalive);
        let _ = stream.set_nodelay(true);
        let greeted = tokio::select! {
            biased;
            greeted = timeout(HELLO_TIMEOUT, self.identify(&mut stream)) => greeted,
            () = place.taken.notified() => Ok(Err(Broken::Refused(Refusal::TooManyCallers))),
        };
        let admitted = match greeted {
            Ok(Ok((node, channel))) => {
                self.admit(&node).map(|connection| (node, channel, connection))
            }
            Ok(Err(Broken::Refused(reason))) => Err(reason),
            Err(_) => Err(Refusal::HandshakeTimeout),
            // A port scan: a connection without a byte is not logged.
            Ok(Err(Broken::Ended)) => return,
        };
        let (node, channel, connection) = match admitted {
            Ok(admitted) => admitted,
            Err(reason) => {
                self.refusals.count(&from.ip().to_string(), reason);
                return;
            }
        };
        drop(place);
        // Until it says otherwise. The speaker before it may have been a newer one.
        let versions = Frame::Versions(Versions::UNNAMED);
        if self.deliver.send((node.clone(), versions)).await.is_err() {
            return;
        }
        let datagrams = self.datagrams(node.as_str()).unwrap_or_default();
        datagrams.set_incoming(channel.keys());
        tokio::select! {
            reason = self.receive(&mut stream, channel, &node, &connection) => {
                if let Broken::Refused(reason) = reason {
                    self.refusals.count(node.as_str(), reason);
                }
            }
            () = connection.replaced.notified() => {}
        }
        let mut connections = self.connections();
        let present = connections.identified.get(&node);
        if present.is_some_and(|present| Arc::ptr_eq(present, &connection)) {
            connections.identified.remove(&node);
            datagrams.set_incoming(None);
        }
    }

    /// The frames of a datagram, if it belongs to a connection. Any other one gets no answer and no line in the log.
    pub(super) fn open(&self, bytes: &[u8]) -> Option<(NodeName, Vec<Frame>)> {
        let (name, rest) = datagram::sender(bytes)?;
        let frames = self.datagrams(name)?.open(rest)?;
        let connections = self.connections();
        let (node, connection) = connections.identified.get_key_value(name)?;
        connection.last_frame.store(boot_now().as_nanos(), Ordering::Relaxed);
        Some((node.clone(), frames))
    }

    fn datagrams(&self, node: &str) -> Option<Arc<Datagrams>> {
        let peers = self.peers.lock().unwrap_or_else(PoisonError::into_inner);
        peers.get(node).map(|allowed| Arc::clone(&allowed.datagrams))
    }

    /// Which node has connected, as it says itself under the shared key.
    async fn identify(&self, stream: &mut TcpStream) -> Result<(NodeName, Channel), Broken> {
        let mut channel = Channel::accept(stream, self.key.as_ref(), &self.me).await?;
        let hello = channel.receive(stream, MAX_HELLO).await?;
        let (cluster, node) = match Frame::decode(&hello) {
            Ok(Frame::Hello { cluster, node }) => (cluster, node),
            Ok(_) | Err(_) => return Err(Broken::Refused(Refusal::Malformed)),
        };
        if cluster != self.cluster {
            return Err(Broken::Refused(Refusal::ForeignCluster));
        }
        let peers = self.peers.lock().unwrap_or_else(PoisonError::into_inner);
        match peers.get(&node) {
            Some(allowed) => {
                allowed.connected.notify_one();
                Ok((node, channel))
            }
            None => Err(Broken::Refused(Refusal::UnknownSender)),
        }
    }

    /// Makes this the node's connection, unless frames arrive on another one.
    fn admit(&self, node: &NodeName) -> Result<Arc<Connection>, Refusal> {
        let now = boot_now();
        let mut connections = self.connections();
        if let Some(present) = connections.identified.get(node) {
            let last = BootTime::from_nanos(present.last_frame.load(Ordering::Relaxed));
            if now.since(last) < ALIVE {
                return Err(Refusal::DuplicateName);
            }
            present.replaced.notify_one();
        }
        let connection = Arc::new(Connection::default());
        connections.identified.insert(node.clone(), Arc::clone(&connection));
        Ok(connection)
    }

    async fn receive(
        &self,
        stream: &mut TcpStream,
        mut channel: Channel,
        node: &NodeName,
        connection: &Connection,
    ) -> Broken {
        // Otherwise each frame takes two calls of the kernel.
        let mut stream = BufReader::new(stream);
        loop {
            let frame = match channel.receive(&mut stream, MAX_FRAME).await {
                Ok(frame) => frame,
                Err(broken) => return broken,
            };
            connection.last_frame.store(boot_now().as_nanos(), Ordering::Relaxed);
            let frame = match Frame::decode(&frame) {
                Ok(frame) => frame,
                Err(CodecError::BadTag) => {
                    self.refusals.count(node.as_str(), Refusal::UnknownFrame);
                    continue;
                }
                Err(_) => return Broken::Refused(Refusal::Malformed),
            };
            if let Frame::Versions(theirs) = &frame
                && !theirs.meet(Versions::OURS)
            {
                return Broken::Refused(Refusal::OtherVersion);
            }
            if self.deliver.send((node.clone(), frame)).await.is_err() {
                return Broken::Ended;
            }
        }
    }

    /// Whole after every statement, also after a panic.
    fn connections(&self) -> MutexGuard<'_, Connections> {
        self.connections.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The place of an unidentified connection; free again when dropped.
struct Place {
    listener: Arc<Listener>,
    number: u64,
    /// A newer connection needs it.
    taken: Arc<Notify>,
}

impl Place {
    fn of(listener: &Arc<Listener>, from: SocketAddr) -> Self {
        let (number, taken) = listener.connections().unidentified.add(from.ip());
        Self { listener: Arc::clone(listener), number, taken }
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        self.listener.connections().unidentified.remove(self.number);
    }
}
