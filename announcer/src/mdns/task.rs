//! Runs a responder on each interface where this node has something to do (edge). Without names no socket is open.
//!
//! It must never send past the session's deadline, and never send a unicast answer beyond the link (RFC 6762 11).

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::hash::{BuildHasher, RandomState};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::Poll;
use std::time::Duration;

use hickory_proto::op::Message;
use tokio::io::ReadBuf;
use tokio::net::UdpSocket;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use super::answers::Received;
use super::packets::{PORT, Packet, group};
use super::responder::Responder;
use super::sockets::{self, ANY};
use super::wanted::{NameState, NameStates, Role, WantedNames};
use crate::clock::boot_now;
use crate::error::Error;
use crate::links::{Link, Links};

/// The largest message (RFC 6762 17).
const LARGEST: usize = 9000;
/// After each datagram that is sent or received: hundreds of names overrun no receiver, and a flood takes no whole CPU.
const PACE: Duration = Duration::from_micros(500);
/// Between two attempts to open a socket.
const RETRY: Duration = Duration::from_secs(5);

/// Sets the names, and reads what became of them. When it is dropped, the task ends.
#[derive(Debug)]
pub struct NamesHandle {
    wanted: watch::Sender<Arc<WantedNames>>,
    states: watch::Receiver<Arc<NameStates>>,
}

impl NamesHandle {
    /// Goes by these names from now on.
    pub fn set(&self, wanted: &Arc<WantedNames>) {
        self.wanted
            .send_if_modified(|before| std::mem::replace(before, Arc::clone(wanted)) != *wanted);
    }

    /// The receiver wakes up when a state changes.
    pub fn states(&self) -> watch::Receiver<Arc<NameStates>> {
        self.states.clone()
    }
}

/// Starts the task. `deadline` is in nanoseconds since boot.
pub fn start(
    links: watch::Receiver<Arc<Links>>,
    deadline: Arc<AtomicU64>,
) -> (NamesHandle, JoinHandle<Result<(), Error>>) {
    let (wanted, requested) = watch::channel(Arc::default());
    let (published, states) = watch::channel(Arc::default());
    let task = Task { deadline, ..Task::default() };
    (NamesHandle { wanted, states }, tokio::spawn(task.run(links, requested, published)))
}

#[derive(Default)]
struct Task {
    deadline: Arc<AtomicU64>,
    /// By the index of the interface.
    open: BTreeMap<u32, Open>,
    direct: Vec<UdpSocket>,
    /// The names of interfaces without a socket, and when that is tried again.
    failed: (NameStates, Option<Duration>),
    /// Which socket is read first next time.
    turn: usize,
}

struct Open {
    link: Link,
    /// By family, as in [`ANY`].
    sockets: [Option<UdpSocket>; 2],
    responder: Responder,
}

impl Task {
    async fn run(
        mut self,
        mut links: watch::Receiver<Arc<Links>>,
        mut wanted: watch::Receiver<Arc<WantedNames>>,
        published: watch::Sender<Arc<NameStates>>,
    ) -> Result<(), Error> {
        loop {
            let due = self.open.values().filter_map(|open| open.responder.next_deadline());
            let wait = due.chain(self.failed.1).min().map(|at| at.saturating_sub(boot_now()));
            let has_changed = tokio::select! {
                changed = wanted.changed() => if changed.is_ok() { true } else { return Ok(()) },
                changed = links.changed() => changed.map(|()| true).map_err(|_| Error::LinksEnded)?,
                received = self.receive() => {
                    if let Some((index, received)) = received {
                        self.answer(index, &received).await;
                    }
                    sleep(PACE).await;
                    false
                }
                () = sleep(wait.unwrap_or_default()), if wait.is_some() => false,
            };
            if has_changed || self.failed.1.is_some_and(|at| at <= boot_now()) {
                let (links, wanted) = (links.borrow().clone(), wanted.borrow().clone());
                self.follow(&links, &wanted).await;
            }
            for open in self.open.values_mut() {
                let packets = open.responder.take_due(boot_now());
                open.send(packets, &self.deadline).await;
            }
            let states = Arc::new(self.states());
            published.send_if_modified(|before| std::mem::replace(before, states) != *before);
        }
    }

    async fn follow(&mut self, links: &Links, wanted: &WantedNames) {
        let mut before = std::mem::take(&mut self.open);
        self.failed = (NameStates::new(), None);
        for link in links.by_name.values().filter(|link| link.is_usable()) {
            let here = || {
                wanted
                    .hosts
                    .iter()
                    .filter(|(_, it)| it.role != Role::None && it.interfaces.contains(&link.name))
            };
            let is_needed = here().next().is_some();
            if is_needed && before.is_empty() && self.open.is_empty() && self.direct.is_empty() {
                self.direct = ANY.into_iter().filter_map(|any| sockets::direct(any).ok()).collect();
            }
            let known = before.remove(&link.index).map(Ok);
            match known.or_else(|| is_needed.then(|| Open::new(link))) {
                None => {}
                Some(Err(error)) => {
                    let state = NameState::NoSocket(format!("{}: {error}", link.name));
                    self.failed.0.extend(here().map(|(name, _)| (name.clone(), state.clone())));
                    self.failed.1 = Some(boot_now() + RETRY);
                }
                Some(Ok(mut open)) => {
                    open.link = link.clone();
                    let goodbyes = open.responder.set(wanted, &link.name, boot_now());
                    open.send(goodbyes, &self.deadline).await;
                    self.open.extend(is_needed.then_some((link.index, open)));
                }
            }
        }
        if self.open.is_empty() {
            self.direct.clear();
        }
    }

    /// The next datagram with its interface; `None` if it cannot be read, or comes from beyond all links.
    async fn receive(&mut self) -> Option<(u32, Received)> {
        self.turn = self.turn.wrapping_add(1);
        let multicast = self
            .open
            .iter()
            .flat_map(|(index, open)| open.sockets.iter().flatten().map(|it| (Some(*index), it)));
        let mut all: Vec<_> = multicast.chain(self.direct.iter().map(|it| (None, it))).collect();
        let first = self.turn % all.len().max(1);
        all.rotate_left(first);
        let mut room = vec![0; LARGEST];
        let mut buffer = ReadBuf::new(&mut room);
        let (index, from) = poll_fn(|context| {
            let mut polls = all.iter().map(|(index, it)| {
                it.poll_recv_from(context, &mut buffer).map(|from| (*index, from))
            });
            polls.find(Poll::is_ready).unwrap_or(Poll::Pending)
        })
        .await;
        let (from, is_direct) = (from.ok()?, index.is_none());
        let near = || Some(self.open.values().find(|open| open.is_near(from))?.link.index);
        let index = index.or_else(near)?;
        Some((
            index,
            Received { message: Message::from_vec(buffer.filled()).ok()?, from, is_direct },
        ))
    }

    async fn answer(&mut self, index: u32, received: &Received) {
        if let Some(open) = self.open.get_mut(&index) {
            let packets = open.responder.receive(received, boot_now());
            open.send(packets, &self.deadline).await;
        }
    }

    /// The worst of all interfaces.
    fn states(&self) -> NameStates {
        let mut states = self.failed.0.clone();
        for (name, state) in self.open.values().flat_map(|open| open.responder.states()) {
            if states.get(&name).is_none_or(|known| *known < state) {
                states.insert(name, state);
            }
        }
        states
    }
}

impl Open {
    /// A node may be without IPv6.
    fn new(link: &Link) -> std::io::Result<Self> {
        let [v4, v6] = ANY.map(|any| sockets::multicast(link, any));
        let responder = Responder::new(RandomState::new().hash_one(link.index));
        Ok(Self { link: link.clone(), sockets: [Some(v4?), v6.ok()], responder })
    }

    fn is_near(&self, other: SocketAddr) -> bool {
        match other {
            SocketAddr::V6(other) if other.ip().is_unicast_link_local() => {
                other.scope_id() == self.link.index
            }
            _ => self.link.addresses.iter().any(|network| network.contains(other.ip())),
        }
    }

    async fn send(&self, packets: Vec<Packet>, deadline: &AtomicU64) {
        for Packet { to, message } in packets {
            let Ok(octets) = message.to_vec() else { continue };
            let has =
                |any: &IpAddr| self.link.addresses.iter().any(|it| it.is_ipv4() == any.is_ipv4());
            let groups = ANY.into_iter().filter(has).map(|any| SocketAddr::new(group(any), PORT));
            let unicast = to.filter(|to| self.is_near(*to));
            for to in groups.filter(|_| to.is_none()).chain(unicast).collect::<Vec<_>>() {
                let is_allowed =
                    boot_now() < Duration::from_nanos(deadline.load(Ordering::Acquire));
                if let Some(socket) =
                    self.sockets[usize::from(to.is_ipv6())].as_ref().filter(|_| is_allowed)
                {
                    // The same as a datagram that gets lost.
                    let _ = timeout(PACE * 20, socket.send_to(&octets, to)).await;
                }
            }
            sleep(PACE).await;
        }
    }
}
