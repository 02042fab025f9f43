//! Edge: asks nodes for their own addresses and receives their answers. Read [`crate::liveness`]
//! first: it decides when to ask.
//!
//! While there is no node to check, no socket is open. A request says nothing but where this node itself
//! is, so it needs no session.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{mpsc, watch};
use tokio::task::{JoinHandle, JoinSet};

use crate::announcer::task_ended;
use crate::answers::is_gone;
use crate::clock::boot_now;
use crate::error::Error;
use crate::links::{Link, Links};
use crate::liveness::{Input, Liveness, LivenessChecks, Target, Timing};
use crate::question::{self, Answer, Asker, Hearers};
use crate::socket::{Kind, PacketSocket};
use crate::wire::MacAddr;

/// The state of every checked node, by its address.
pub type NodeLiveness = Arc<BTreeMap<IpAddr, Liveness>>;

/// Sets which nodes to check, and reads their state. When the last clone is dropped, the task ends.
#[derive(Clone, Debug)]
pub struct LivenessHandle {
    wanted: Arc<watch::Sender<BTreeMap<IpAddr, Target>>>,
    liveness: watch::Receiver<NodeLiveness>,
}

impl LivenessHandle {
    /// Checks exactly these nodes. Each has an address in a network of this node, and the MAC of
    /// this address.
    pub fn set(&self, wanted: BTreeMap<IpAddr, Target>) {
        self.wanted.send_if_modified(|before| {
            let is_new = *before != wanted;
            *before = wanted;
            is_new
        });
    }

    /// The state of the nodes. The receiver wakes up when it changes.
    pub fn liveness(&self) -> watch::Receiver<NodeLiveness> {
        self.liveness.clone()
    }
}

/// Starts the task. It ends with `Ok` when the last handle is dropped, and with an error when
/// packet sockets are not allowed or fail, or the watch over links ends.
pub fn start(
    links: watch::Receiver<Arc<Links>>,
) -> (LivenessHandle, JoinHandle<Result<(), Error>>) {
    let (wanted, requested) = watch::channel(BTreeMap::new());
    let (published, liveness) = watch::channel(NodeLiveness::default());
    let handle = LivenessHandle { wanted: Arc::new(wanted), liveness };
    let prober = LivenessProber {
        checks: LivenessChecks::new(Timing::default()),
        links,
        requested,
        published,
        open: BTreeMap::new(),
        answers: mpsc::channel(ANSWERS),
        listening: JoinSet::new(),
    };
    (handle, tokio::spawn(prober.run()))
}

/// Asks everybody for these addresses, and returns those that are answered. Takes 0.4 s, or until they `suffice`.
///
/// # Errors
///
/// As the task of [`start`].
pub async fn answered(
    links: watch::Receiver<Arc<Links>>,
    addresses: &BTreeSet<IpAddr>,
    suffice: impl Fn(&BTreeSet<IpAddr>) -> bool,
) -> Result<BTreeSet<IpAddr>, Error> {
    let (handle, task) = start(links);
    let (delay, interval) = (Duration::ZERO, Duration::from_secs(60));
    let target = Target { mac: MacAddr::BROADCAST, hearers: Hearers::Everybody, delay, interval };
    handle.set(addresses.iter().map(|address| (*address, target)).collect());
    let alive = |all: &NodeLiveness| -> BTreeSet<IpAddr> {
        all.iter().filter(|(_, it)| **it == Liveness::Alive).map(|(address, _)| *address).collect()
    };
    let is_done = |all: &NodeLiveness| {
        let known = all.values().filter(|it| **it != Liveness::Unknown);
        known.count() == addresses.len() || suffice(&alive(all))
    };
    let found = handle.liveness().wait_for(is_done).await.map(|all| alive(&all));
    match found {
        Ok(found) => Ok(found),
        Err(_) => task_ended(task.await).and(Err(Error::LinksEnded)),
    }
}

/// Answers that can wait. More are dropped, because the next request brings them again.
const ANSWERS: usize = 64;
/// Enough for a frame with the usual MTU. An answer has less than 200 octets.
const BUFFER: usize = 2048;

#[derive(Debug)]
struct LivenessProber {
    checks: LivenessChecks,
    links: watch::Receiver<Arc<Links>>,
    requested: watch::Receiver<BTreeMap<IpAddr, Target>>,
    published: watch::Sender<NodeLiveness>,
    /// By interface index.
    open: BTreeMap<u32, Open>,
    answers: (mpsc::Sender<Answer>, mpsc::Receiver<Answer>),
    listening: JoinSet<Result<(), Error>>,
}

/// The addresses to ask for, each with the address of this node that asks.
type Asked = BTreeMap<IpAddr, IpAddr>;

/// An interface on which nodes are asked.
#[derive(Debug)]
struct Open {
    mac: MacAddr,
    addresses: Asked,
    questions: PacketSocket,
}

impl LivenessProber {
    async fn run(mut self) -> Result<(), Error> {
        loop {
            let wait = self.checks.next_deadline().map(|due| due.saturating_sub(boot_now()));
            let input = tokio::select! {
                changed = self.requested.changed() => match changed {
                    Ok(()) => {
                        self.reopen()?;
                        Input::Wanted(self.requested.borrow().clone())
                    }
                    Err(_) => return Ok(()),
                },
                changed = self.links.changed() => match changed {
                    Ok(()) => {
                        // That takes in a change of the nodes too, of which no other branch would hear.
                        self.reopen()?;
                        Input::Wanted(self.requested.borrow().clone())
                    }
                    Err(_) => return Err(Error::LinksEnded),
                },
                Some(answer) = self.answers.1.recv() => Input::Answered(answer),
                Some(ended) = self.listening.join_next() => {
                    task_ended(ended)?;
                    Input::Tick
                }
                () = tokio::time::sleep(wait.unwrap_or_default()), if wait.is_some() => Input::Tick,
            };
            for address in self.checks.handle(input, boot_now()) {
                self.ask(address);
            }
            if self.checks.take_changed() {
                self.published.send_replace(Arc::new(self.checks.liveness()));
            }
        }
    }

    /// Asks for an address. If the frame cannot be sent, this is the same as no answer.
    fn ask(&self, address: IpAddr) {
        let Some(target) = self.checks.target(address) else { return };
        for open in self.open.values() {
            let Some(&own) = open.addresses.get(&address) else { continue };
            let asker = Asker { address: own, mac: open.mac };
            let question = question::frame(address, target.mac, target.hearers, asker);
            if let Some(Err(error)) = question.map(|frame| open.questions.send(&frame)) {
                tracing::debug!(%address, %error, "cannot ask whether a node is there");
            }
        }
    }

    /// Opens sockets on interfaces with nodes to ask, and closes all others. The sockets of an
    /// interface stay open while nothing changes for it, because answers can arrive at any time.
    fn reopen(&mut self) -> Result<(), Error> {
        let links = self.links.borrow_and_update().clone();
        let wanted = self.requested.borrow_and_update().clone();
        let wanted: BTreeMap<u32, (MacAddr, Asked)> =
            links.by_name.values().filter_map(|link| on(link, &wanted)).collect();
        let same = |index: &u32, open: &Open| {
            wanted.get(index).is_some_and(|(mac, all)| (*mac, all) == (open.mac, &open.addresses))
        };
        if self.open.iter().all(|(index, open)| same(index, open))
            && self.open.len() == wanted.len()
        {
            return Ok(());
        }
        self.listening.abort_all();
        self.open.clear();
        for (index, (mac, addresses)) in wanted {
            match self.open(index, mac, addresses) {
                // The interface was deleted after the links were listed. The next list will show
                // this.
                Err(Error::OpenSocket { source, .. }) if is_gone(&source) => {}
                other => other?,
            }
        }
        Ok(())
    }

    fn open(&mut self, index: u32, mac: MacAddr, addresses: Asked) -> Result<(), Error> {
        let (arp, ndp): (Vec<_>, Vec<_>) = addresses.keys().partition(|ip| ip.is_ipv4());
        if !arp.is_empty() {
            let socket = PacketSocket::open(index, Kind::ArpClaims)?;
            socket.receive_claims_of(arp.into_iter().filter_map(|ip| match ip {
                IpAddr::V4(ip) => Some(ip),
                IpAddr::V6(_) => None,
            }))?;
            self.listening.spawn(listen(socket, self.answers.0.clone()));
        }
        if !ndp.is_empty() {
            let socket = PacketSocket::open(index, Kind::NdpClaims)?;
            self.listening.spawn(listen(socket, self.answers.0.clone()));
        }
        let questions = PacketSocket::open(index, Kind::Send)?;
        self.open.insert(index, Open { mac, addresses, questions });
        Ok(())
    }
}

/// The MAC of the link and the addresses to ask for on it. `None` if there are none, or if the link
/// is not usable.
fn on(link: &Link, wanted: &BTreeMap<IpAddr, Target>) -> Option<(u32, (MacAddr, Asked))> {
    let mac = link.mac.filter(|_| link.is_usable())?;
    let near =
        |ip: &IpAddr| Some((*ip, link.own_address_near(*ip, |own| wanted.contains_key(&own))?));
    let addresses: Asked = wanted.keys().filter_map(near).collect();
    (!addresses.is_empty()).then_some((link.index, (mac, addresses)))
}

/// Receives answers until the interface is deleted or the task is aborted.
async fn listen(socket: PacketSocket, answers: mpsc::Sender<Answer>) -> Result<(), Error> {
    let mut buffer = vec![0; BUFFER];
    loop {
        let length = match socket.recv(&mut buffer).await {
            Ok(length) => length,
            Err(Error::Receive { source, .. }) if is_gone(&source) => return Ok(()),
            Err(error) => return Err(error),
        };
        if let Some(answer) = question::answer(buffer.get(..length).unwrap_or_default()) {
            // The channel is full only if a host sends very many answers. See ANSWERS.
            let _ = answers.try_send(answer);
        }
    }
}
