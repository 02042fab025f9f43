//! Whether packets come through other nodes (pure). That a driver accepts a program does not mean that
//! what the program sends leaves the card, or that the network delivers it. So each node is sent a
//! small datagram now and then, for an address that only Herald's programs know ([`TEST_V4`],
//! [`TEST_V6`]). It takes the way of a client's request, and its answer the way of a reply. A TCP
//! connection shows more: a stateful firewall lets datagrams pass of which it sees one half only, but not
//! the second packet of a client whose first one was not answered.
//!
//! It decides when to ask and what missing answers mean. It must never call a node faulty that answered
//! within the last [`Timing::rounds`] rounds, and never believe an answer of somebody who was not asked:
//! a fault takes XDP away. [`crate::path_prober`] sends and receives.

#![forbid(unsafe_code)]

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, RandomState};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use crate::wire::{MacAddr, ethernet};
use herald_reasons::reasons;

/// The address that is asked, of the network for documentation (RFC 5737): nobody has it, and no host
/// sends anything there by itself.
pub const TEST_V4: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 1);
/// The same for IPv6 (RFC 3849).
pub const TEST_V6: Ipv6Addr = Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, 1);
/// The UDP port at which each speaker answers, on its own addresses.
pub const PORT: u16 = 7947;
/// The TCP port at which each speaker takes connections, on its own addresses.
pub const CONNECTION_PORT: u16 = 7948;

/// The address that is asked in the family of this one.
pub const fn test_address(family_of: IpAddr) -> IpAddr {
    match family_of {
        IpAddr::V4(_) => IpAddr::V4(TEST_V4),
        IpAddr::V6(_) => IpAddr::V6(TEST_V6),
    }
}

/// The port of the test address whose packets go to the node with this address. In a network of up to
/// 65,536 addresses no two nodes have the same.
pub const fn test_port(node: IpAddr) -> u16 {
    let port = match node {
        IpAddr::V4(ip) => ip.to_bits() as u16,
        IpAddr::V6(ip) => ip.to_bits() as u16,
    };
    if port == 0 { u16::MAX } else { port }
}

/// Which way a datagram takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Way {
    /// The tested node answers by itself.
    Direct,
    /// The tested node sends it back, as it came.
    Returned,
    /// The tested node sends it on to a third node, which answers.
    Relayed,
    /// The same in a TCP connection to the third node, if that takes one.
    Connected,
}

/// A node to test.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Path {
    /// The MAC of its interface.
    pub mac: MacAddr,
    /// The interface of this node that reaches it, by index and MAC.
    pub interface: (u32, MacAddr),
    /// The address from which this node asks: the one by which the tested node knows it.
    pub source: IpAddr,
    /// The port of the test address for each way that there is. [`Way::Direct`] and [`Way::Returned`]
    /// there always are.
    pub ports: BTreeMap<Way, u16>,
    /// Another value: the tested node has attached its programs anew, and nothing is known about it.
    pub attachment: u32,
    /// The time from an answer to the next test.
    pub interval: Duration,
}

impl Path {
    /// The type of its frames.
    pub const fn ether_type(&self) -> u16 {
        match self.source {
            IpAddr::V4(_) => ethernet::IPV4,
            IpAddr::V6(_) => ethernet::IPV6,
        }
    }
}

reasons! {
    /// What is wrong with the packets through a node. The last ones need the strongest remedy.
    pub enum PathFault {
        /// The node sends test packets on, but its answers do not arrive. So the way of replies cannot be
        /// tested.
        NoAnswer = "test_not_answered"
            => "Let UDP port 7947 pass between the nodes: a firewall on the node drops it, or another \
                program uses it. If clients get no answers either, the network refuses replies from VIPs: \
                use --datapath own-pods.",
        /// Datagrams through the node are answered, but no TCP connection to another node's pods comes
        /// about: a stateful firewall on the way, such as that of a hypervisor, sees only the client's half
        /// of it and drops it.
        ConnectionsRefused = "connections_refused"
            => "Use --datapath own-pods on all nodes, or have that firewall let invalid packets pass.",
        /// No test packet through the node comes back: a firewall drops UDP port 7947, the network or the
        /// driver loses what the node sends, or the network takes from each machine only what has its own
        /// address.
        Silent = "nothing_comes_back"
            => "Let UDP port 7947 pass between the nodes, and see whether they reach each other. Where \
                sources are filtered, use --datapath own-pods.",
        /// The node answers test packets, but those that it is to send on to another node get lost.
        NotForwarded = "not_forwarded",
        /// The node sends test packets on, but the reply of another node does not arrive: that node does
        /// not answer, or the network delivers replies only from the machine that was asked.
        RepliesRefused = "replies_refused"
            => "Let UDP port 7947 pass between the nodes. If clients are not answered either, use \
                --datapath own-pods on all nodes.",
        /// The node's replies have its own address instead of the one that was asked: Herald's program at
        /// the interface's exit does not see them.
        NotRestored = "replies_not_restored"
            => "Look for another program there: `bpftool net`.",
    }
}

/// What is known about a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PathState {
    /// Which attachment of the node's programs was tested.
    pub attachment: u32,
    /// What is wrong, if anything. None: all packets came back.
    pub fault: Option<PathFault>,
}

/// How often a node is asked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timing {
    /// After so many rounds without all answers, the node has a fault.
    pub rounds: u32,
    /// The time between two rounds, while answers are missing.
    pub pause: Duration,
    /// The same, for a node with a fault.
    pub faulty_pause: Duration,
}

impl Default for Timing {
    fn default() -> Self {
        Self { rounds: 5, pause: Duration::from_millis(300), faulty_pause: Duration::from_secs(1) }
    }
}

/// One datagram to send.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Question {
    /// The address of the tested node.
    pub node: IpAddr,
    /// Its way.
    pub way: Way,
    /// Comes back in the answer.
    pub token: u32,
}

/// What came back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Arrival {
    /// Its way.
    pub way: Way,
    /// That of the question.
    pub token: u32,
    /// From where.
    pub from: SocketAddr,
}

/// What happened.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Input {
    /// The nodes to test, by their addresses.
    Wanted(BTreeMap<IpAddr, Path>),
    /// A datagram or an answer in a connection came back.
    Arrived(Arrival),
    /// The third node takes a connection. It does not stand yet.
    Accepted {
        /// That of the question.
        token: u32,
        /// The port of the test address that takes it.
        port: u16,
    },
    /// Time has passed.
    Tick,
}

/// The tests of all nodes.
#[derive(Debug)]
pub struct PathChecks {
    timing: Timing,
    nodes: BTreeMap<IpAddr, Node>,
    tokens: Tokens,
    has_changed: bool,
}

/// Numbers that nobody else can foretell.
#[derive(Debug)]
struct Tokens {
    secret: RandomState,
    given: u64,
}

#[derive(Debug)]
struct Node {
    path: Path,
    token: u32,
    state: Option<PathState>,
    /// Rounds since the test began; none while there is no test.
    rounds: u32,
    arrived: BTreeSet<Seen>,
    due: Duration,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Seen {
    On(Way),
    /// An answer of the tested node under its own address.
    Unrestored,
    /// The third node's answer to the first packet of a connection.
    Accepted,
}

impl PathChecks {
    /// No nodes yet.
    pub fn new(timing: Timing, secret: RandomState) -> Self {
        let tokens = Tokens { secret, given: 0 };
        Self { timing, nodes: BTreeMap::new(), tokens, has_changed: false }
    }

    /// Handles an input and returns what to send now. `now` is the time since boot.
    pub fn handle(&mut self, input: Input, now: Duration) -> Vec<Question> {
        match input {
            Input::Wanted(wanted) => self.set_wanted(wanted, now),
            Input::Arrived(arrival) => self.receive(arrival, now),
            Input::Accepted { token, port } => {
                let mut nodes = self.nodes.values_mut();
                if let Some(node) = nodes.find(|node| node.has_connected(token, port)) {
                    node.arrived.insert(Seen::Accepted);
                }
            }
            Input::Tick => {}
        }
        let mut questions = Vec::new();
        for (address, node) in self.nodes.iter_mut().filter(|(_, node)| node.due <= now) {
            let before = node.state;
            let ways = node.ask(&self.timing, &mut self.tokens, now);
            self.has_changed |= node.state != before;
            let question = |way| Question { node: *address, way, token: node.token };
            questions.extend(ways.into_iter().map(question));
        }
        questions
    }

    /// When the next [`Input::Tick`] is needed.
    pub fn next_deadline(&self) -> Option<Duration> {
        self.nodes.values().map(|node| node.due).min()
    }

    /// Where packets may come back now: the index of the interface, and the Ethernet type.
    pub fn awaited(&self) -> BTreeSet<(u32, u16)> {
        let waiting = self.nodes.values().filter(|node| node.rounds > 0);
        waiting.map(|Node { path, .. }| (path.interface.0, path.ether_type())).collect()
    }

    /// The path to a node.
    pub fn path(&self, node: IpAddr) -> Option<&Path> {
        self.nodes.get(&node).map(|node| &node.path)
    }

    /// The node that is tested now by a connection with this token to this port.
    pub fn connected(&self, token: u32, port: u16) -> Option<IpAddr> {
        let mut nodes = self.nodes.iter();
        nodes.find(|(_, node)| node.has_connected(token, port)).map(|(address, _)| *address)
    }

    /// What is known about the nodes that were tested.
    pub fn states(&self) -> BTreeMap<IpAddr, PathState> {
        self.nodes.iter().filter_map(|(address, node)| Some((*address, node.state?))).collect()
    }

    /// Whether that has changed since the last call.
    #[must_use]
    pub fn take_changed(&mut self) -> bool {
        std::mem::take(&mut self.has_changed)
    }

    fn set_wanted(&mut self, wanted: BTreeMap<IpAddr, Path>, now: Duration) {
        let is_same = |address: &IpAddr, node: &Node| wanted.get(address) == Some(&node.path);
        let before = self.nodes.len();
        self.nodes.retain(|address, node| is_same(address, node));
        self.has_changed |= self.nodes.len() != before;
        for (address, path) in wanted {
            self.nodes.entry(address).or_insert_with(|| Node {
                path,
                token: 0,
                state: None,
                rounds: 0,
                arrived: BTreeSet::new(),
                due: now,
            });
        }
    }

    fn receive(&mut self, arrival: Arrival, now: Duration) {
        let mut nodes = self.nodes.values_mut();
        let Some(node) = nodes.find(|node| node.has_asked(arrival.token)) else { return };
        let Some(seen) = node.seen(&arrival) else { return };
        node.arrived.insert(seen);
        let mut ways = node.needed().chain(node.connected());
        if ways.all(|way| node.arrived.contains(&Seen::On(way))) {
            let before = node.state;
            node.end(None, now);
            self.has_changed |= node.state != before;
        }
    }
}

impl Tokens {
    fn next(&mut self) -> u32 {
        self.given += 1;
        self.secret.hash_one(self.given) as u32
    }
}

impl Node {
    /// Whether it is tested now, with this token.
    const fn has_asked(&self, token: u32) -> bool {
        self.token == token && self.rounds > 0
    }

    /// The same by a connection to this port.
    fn has_connected(&self, token: u32, port: u16) -> bool {
        self.has_asked(token) && self.path.ports.get(&Way::Connected) == Some(&port)
    }

    /// What an arrival shows; nothing if it is not from whom was asked.
    fn seen(&self, Arrival { way, from, .. }: &Arrival) -> Option<Seen> {
        let port = *self.path.ports.get(way)?;
        let own = match way {
            Way::Connected => CONNECTION_PORT,
            Way::Direct | Way::Returned | Way::Relayed => PORT,
        };
        let is_unrestored = from.port() == own && test_port(from.ip()) == port;
        match way {
            // The question itself, from this node.
            Way::Returned => {
                (*from == SocketAddr::new(self.path.source, PORT)).then_some(Seen::On(*way))
            }
            _ if *from == SocketAddr::new(test_address(self.path.source), port) => {
                Some(Seen::On(*way))
            }
            Way::Direct => is_unrestored.then_some(Seen::Unrestored),
            // That of a third node is that node's fault.
            Way::Relayed | Way::Connected => is_unrestored.then_some(Seen::On(*way)),
        }
    }

    /// Whether a datagram came back on each way that counts.
    fn is_answered(&self) -> bool {
        self.needed().all(|way| self.arrived.contains(&Seen::On(way)))
    }

    /// Whether nobody takes connections behind the node: its speaker may be too old for it, or a firewall
    /// keeps the port closed. Then there is nothing to say about them.
    fn is_without_connections(&self, timing: &Timing) -> bool {
        let refuses = Some(Some(PathFault::ConnectionsRefused));
        // Where connections were refused, one lost packet does not mean that they are not any more.
        let rounds = if self.state.map(|state| state.fault) == refuses { timing.rounds } else { 1 };
        self.rounds >= rounds && self.is_answered() && !self.arrived.contains(&Seen::Accepted)
    }

    /// The ways on which a datagram must come back.
    fn needed(&self) -> impl Iterator<Item = Way> + use<> {
        let forwarded = match self.path.ports.contains_key(&Way::Relayed) {
            true => Way::Relayed,
            false => Way::Returned,
        };
        [Way::Direct, forwarded].into_iter()
    }

    /// The way of a connection, if there is a third node for it.
    fn connected(&self) -> Option<Way> {
        self.path.ports.contains_key(&Way::Connected).then_some(Way::Connected)
    }

    /// Begins the next round of a test, or ends the test; the ways to ask on.
    fn ask(&mut self, timing: &Timing, tokens: &mut Tokens, now: Duration) -> Vec<Way> {
        if self.is_without_connections(timing) {
            self.end(None, now);
            return Vec::new();
        }
        if self.rounds >= timing.rounds {
            let fault = self.fault();
            self.end(Some(fault), now);
            if fault == PathFault::NoAnswer {
                // Nothing is to be done about it here, so there is no hurry.
                return Vec::new();
            }
        }
        let is_faulty = self.state.is_some_and(|state| state.fault.is_some());
        let is_first = self.rounds == 0 && !is_faulty;
        if self.rounds == 0 {
            self.token = tokens.next();
        }
        self.rounds += 1;
        self.due = now + if is_faulty { timing.faulty_pause } else { timing.pause };
        match is_first {
            true => self.needed().chain(self.connected()).collect(),
            false => self.path.ports.keys().copied().collect(),
        }
    }

    fn end(&mut self, fault: Option<PathFault>, now: Duration) {
        self.state = Some(PathState { attachment: self.path.attachment, fault });
        self.rounds = 0;
        self.arrived.clear();
        self.due = now + self.path.interval;
    }

    /// What it means that not all came back of what did.
    fn fault(&self) -> PathFault {
        let has = |way| self.arrived.contains(&Seen::On(way));
        let is_forwarding = has(Way::Returned) || has(Way::Relayed);
        match (has(Way::Direct), is_forwarding) {
            _ if self.arrived.contains(&Seen::Unrestored) => PathFault::NotRestored,
            (true, true) if self.is_answered() => PathFault::ConnectionsRefused,
            (true, true) => PathFault::RepliesRefused,
            (true, false) => PathFault::NotForwarded,
            (false, true) => PathFault::NoAnswer,
            (false, false) => PathFault::Silent,
        }
    }
}

#[cfg(test)]
mod tests;
