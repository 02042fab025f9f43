//! A connection, and a UDP flow from a constant port, lives as long as its pod: through any number of changes
//! of pods, of their readiness, of the holder and of the speakers, asked often or after hours. Several nodes,
//! each with its own programs and maps; what one sends, the next one gets.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use aya::maps::{HashMap, Map, MapData};
use herald_ebpf::common::{FlowKey, Remembered};
use herald_ebpf::{Backend, DRAIN, Picture, Policy, Protocol, ServicePort};

use crate::build::{Frame, TCP, UDP};
use crate::kernel::{Action, IFINDEX, Kernel, open};
use crate::network::fragments;
use crate::random::Random;
use crate::{CLIENT, CLIENT4, CLIENT6, VIP4, VIP6, ip, pins};

const NODES: u8 = 3;
const START: Duration = Duration::from_secs(1 << 30);
pub const SYN: u8 = 0x02;
pub const ACK: u8 = 0x10;
pub const FIN_ACK: u8 = 0x11;
pub const RST: u8 = 0x04;

/// The pods of the Service, by node and number, and whether each is ready.
pub type PodSet = BTreeMap<(u8, u8), bool>;

/// Whether a pod that is not ready still serves: these are told to end, the others fail their probes.
fn serves((_, number): (u8, u8)) -> bool {
    number % 2 == 0
}

fn mac(node: u8) -> [u8; 6] {
    [2, 0, 0, 0, 1, 10 + node]
}

fn address(vip: IpAddr, (node, number): (u8, u8)) -> SocketAddr {
    let pod = match vip.is_ipv4() {
        true => IpAddr::from([10, 244, node, number]),
        false => ip(&format!("fd00:244:{node:x}::{number:x}")),
    };
    (pod, 8080).into()
}

/// What a node's data plane should do.
fn picture((me, nodes): (u8, u8), pods: &PodSet, finds_flows: bool) -> Picture {
    let mut wanted = Picture::default();
    let others = || (1..=nodes).filter(|node| *node != me);
    wanted.links.insert(IFINDEX, mac(me));
    wanted.peers = others().map(|it| (mac(it), (Some([192, 168, 1, it].into()), None))).collect();
    wanted.finders = others().filter(|_| finds_flows).map(mac).collect();
    for vip in [IpAddr::from(VIP4), ip(VIP6)] {
        for protocol in [Protocol::Tcp, Protocol::Udp] {
            let backend = |pod: &(u8, u8)| Backend {
                address: address(vip, *pod),
                node_mac: mac(pod.0),
                is_local: pod.0 == me,
            };
            let of = |wanted: bool| pods.iter().filter(move |(_, is_ready)| **is_ready == wanted);
            let set: BTreeSet<_> = of(true).map(|(pod, _)| backend(pod)).collect();
            // UDP of a pod that does not serve has to go to another one.
            let draining = of(false).filter(|(pod, _)| protocol == Protocol::Tcp || serves(**pod));
            let draining = draining.map(|(pod, _)| backend(pod)).collect();
            let port = ServicePort { vip, port: 80, protocol };
            wanted.services.insert(port, set.into());
            wanted.policies.insert(port, Policy { draining, ..Policy::default() }.into());
        }
    }
    wanted
}

/// A flow of the client, by its port.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Flow {
    pub is_v4: bool,
    pub protocol: u8,
    port: u16,
}

impl Flow {
    fn frame(self, to: u8) -> Frame {
        let (client, vip) = match self.is_v4 {
            true => (IpAddr::from(CLIENT4), VIP4.into()),
            false => (ip(CLIENT6), ip(VIP6)),
        };
        Frame {
            destination: mac(to),
            source: CLIENT,
            from: (client, self.port).into(),
            to: (vip, 80).into(),
            protocol: self.protocol,
            hops: 64,
        }
    }

    /// A packet to a holder, with these flags if it is TCP's.
    pub fn packet(self, to: u8, flags: u8) -> Vec<u8> {
        with_flags(&self.frame(to), flags)
    }
}

/// A frame with these flags if it is TCP's.
fn with_flags(frame: &Frame, flags: u8) -> Vec<u8> {
    let mut bytes = frame.bytes();
    if frame.protocol == TCP {
        // Nobody looks at the checksum on the way.
        bytes[if frame.from.is_ipv4() { 47 } else { 67 }] = flags;
    }
    bytes
}

/// The flows of these ports: of both families and both protocols.
pub fn flows(ports: std::ops::Range<u16>) -> impl Iterator<Item = Flow> {
    let kinds = [(true, TCP), (false, TCP), (true, UDP), (false, UDP)];
    let of = move |port| kinds.map(|(is_v4, protocol)| Flow { is_v4, protocol, port });
    ports.flat_map(of)
}

pub struct Cluster {
    pub nodes: BTreeMap<u8, Kernel>,
    pub now: Duration,
    finds_flows: bool,
    /// What each node did with the last packet.
    way: Vec<(u8, &'static str)>,
    /// A node that gets nothing.
    pub dead: Option<u8>,
}

impl Cluster {
    /// One whose nodes look for flows on each other.
    pub fn finding(pods: &PodSet) -> Self {
        Self::with(NODES, pods, true)
    }

    pub fn with(count: u8, pods: &PodSet, finds_flows: bool) -> Self {
        let kernel = |node| Kernel::with(&picture((node, count), pods, finds_flows));
        let nodes = (1..=count).map(|node| (node, kernel(node))).collect();
        Self { nodes, now: START, finds_flows, way: Vec::new(), dead: None }
    }

    fn apply(&mut self, node: u8, pods: &PodSet) {
        let picture = picture((node, self.nodes.len() as u8), pods, self.finds_flows);
        let kernel = self.nodes.get_mut(&node).unwrap();
        kernel.datapath.apply_at(&picture, self.now).unwrap();
    }

    pub fn apply_to_all(&mut self, pods: &PodSet) {
        (1..=self.nodes.len() as u8).for_each(|node| self.apply(node, pods));
    }

    /// The pod that gets a packet in the end, and how many nodes had it.
    pub fn carry(&mut self, mut packet: Vec<u8>) -> (Option<(u8, u8)>, u8) {
        self.way.clear();
        for hops in 1..128 {
            let at = packet[5] - 10;
            if self.dead == Some(at) {
                return (None, hops);
            }
            let (action, out, reason) = self.nodes.get_mut(&at).unwrap().arrive(&packet);
            self.way.push((at, reason));
            match action {
                Action::Transmit => packet = out,
                Action::Drop => return (None, hops),
                Action::Pass => {
                    let pod = match out[12] {
                        0x08 => (out[30] == 10).then_some((out[32], out[33])),
                        _ => (out[38..42] == [0xfd, 0, 2, 0x44]).then_some((out[43], out[53])),
                    };
                    assert!(pod.is_none_or(|(node, _)| node == at), "{pod:?} is not on {at}");
                    return (pod, hops);
                }
            }
        }
        panic!("it goes round for ever: {packet:02x?}");
    }

    pub fn ask(&mut self, holder: u8, flow: Flow, flags: u8) -> Option<(u8, u8)> {
        self.carry(flow.packet(holder, flags)).0
    }

    /// Nobody has answered for so long that a node asks the next one.
    pub fn lose_patience(&self) {
        for kernel in self.nodes.values() {
            let data = MapData::from_pin(pins(kernel).join("OPENING")).unwrap();
            let mut waiting: HashMap<_, FlowKey, Remembered> =
                Map::LruHashMap(data).try_into().unwrap();
            let all: Vec<_> = waiting.iter().map(Result::unwrap).collect();
            for (flow, asked) in all {
                let since = asked.identity.wrapping_sub(2_000);
                waiting.insert(flow, Remembered { identity: since, ..asked }, 0).unwrap();
            }
        }
    }

    /// The pod ends a connection.
    pub fn end(&mut self, flow: Flow, pod: (u8, u8)) {
        let asked = flow.frame(1);
        let (from, to) = (address(asked.to.ip(), pod), asked.from);
        let reply = Frame { source: mac(pod.0), destination: CLIENT, from, to, ..asked };
        let (left, _) = self.nodes.get_mut(&pod.0).unwrap().egress(&with_flags(&reply, FIN_ACK));
        assert_ne!(left, with_flags(&reply, FIN_ACK), "it has the VIP");
    }

    /// Opens flows through a holder; the pod of each.
    pub fn open(&mut self, holder: u8, ports: std::ops::Range<u16>) -> BTreeMap<Flow, (u8, u8)> {
        let mut opened = BTreeMap::new();
        for flow in flows(ports) {
            let pod = self.ask(holder, flow, SYN).unwrap();
            assert_eq!(self.ask(holder, flow, ACK), Some(pod), "{flow:?}");
            opened.insert(flow, pod);
        }
        opened
    }
}

pub fn ready(pods: &[(u8, u8)]) -> PodSet {
    pods.iter().map(|pod| (*pod, true)).collect()
}

/// Which pods have flows of a protocol.
fn used(flows: &BTreeMap<Flow, (u8, u8)>, protocol: u8) -> BTreeSet<(u8, u8)> {
    flows.iter().filter(|(flow, _)| flow.protocol == protocol).map(|(_, pod)| *pod).collect()
}

#[test]
fn flows_stay_through_any_number_of_changes() {
    const SEED: u64 = 0x6c69_7665_7300;
    let mut random = Random(SEED);
    let mut pods = ready(&[(1, 1), (2, 1), (3, 1)]);
    let mut cluster = Cluster::finding(&pods);
    let mut living = BTreeMap::new();
    // A node whose speaker does not run; its programs do.
    let mut away = None;
    for step in 0..50_u16 {
        let (node, number) = (1 + random.below(3) as u8, 1 + random.below(4) as u8);
        match random.below(5) {
            0 if away.is_none() => away = Some(node),
            // What changes on such a node, it does not know: that is the stack's.
            0..4 if away == Some(node) => {
                away = None;
                cluster.nodes.get_mut(&node).unwrap().datapath.was_away();
            }
            _ if away == Some(node) => {}
            0 if pods.len() > 2 => drop(pods.remove(&(node, number))),
            1 if pods.len() > 2 => {
                let is_ready = pods.entry((node, number)).or_insert(true);
                *is_ready = !*is_ready;
            }
            2 => {
                let kernel = cluster.nodes.get_mut(&node).unwrap();
                kernel.datapath = open(kernel.directory.path()).0;
            }
            _ => drop(pods.insert((node, number), true)),
        }
        if !pods.values().any(|is_ready| *is_ready) {
            let node = 1 + away.map_or(0, |away| away % NODES);
            pods.insert((node, 1), true);
        }
        cluster.now += Duration::from_secs([0, 1, 11, 2_000][random.below(4)]);
        // The nodes learn of it one after another, in any order.
        let first = random.below(3) as u8;
        // A speaker that ends gives its VIPs away.
        let holder = |random: &mut Random| match away {
            Some(away) => 1 + (away + random.below(2) as u8) % NODES,
            None => 1 + random.below(3) as u8,
        };
        let order = (0..NODES).map(|learns| 1 + (first + learns) % NODES);
        for learns in order.filter(|node| away != Some(*node)) {
            cluster.apply(learns, &pods);
            living.retain(|flow: &Flow, pod| match flow.protocol {
                TCP => pods.contains_key(pod),
                _ => pods.get(pod).is_some_and(|is_ready| *is_ready || serves(*pod)),
            });
            for (flow, pod) in &living {
                let holder = holder(&mut random);
                let got = cluster.ask(holder, *flow, ACK);
                let way = &cluster.way;
                assert_eq!(got, Some(*pod), "{step}, {learns}: {flow:?}: {way:?}; {pods:?}");
            }
        }
        let holder = holder(&mut random);
        let first = 10_000 + 20 * step;
        let opened = cluster.open(holder, first..first + 6);
        assert!(opened.values().all(|pod| pods[pod]), "only ready ones get new flows: {opened:?}");
        living.extend(opened);
    }
    assert!(living.len() > 300, "{}", living.len());
}

#[test]
fn new_flows_reach_new_pods_at_once_and_old_ones_stay() {
    let mut cluster = Cluster::finding(&ready(&[(2, 1)]));
    let old = cluster.open(1, 10_000..10_060);
    let all = ready(&[(1, 1), (2, 1), (3, 1)]);
    cluster.apply_to_all(&all);
    let new = cluster.open(1, 20_000..20_060);
    for protocol in [TCP, UDP] {
        assert_eq!(used(&new, protocol).len(), 3, "{protocol}: {new:?}");
    }
    // Long after, and over another holder.
    for later in [0, 10_000, 1_000_000] {
        cluster.now += Duration::from_secs(later);
        cluster.apply_to_all(&all);
        for (flow, pod) in old.iter().chain(&new) {
            for holder in 1..=NODES {
                assert_eq!(cluster.ask(holder, *flow, ACK), Some(*pod), "{later}: {flow:?}");
            }
        }
    }
}

#[test]
fn the_second_packet_of_a_flow_goes_straight() {
    let mut cluster = Cluster::finding(&ready(&[(2, 1)]));
    let old = cluster.open(1, 10_000..10_060);
    cluster.apply_to_all(&ready(&[(1, 1), (2, 1), (3, 1)]));
    let mut hops = BTreeSet::new();
    for flow in old.keys() {
        let first = cluster.carry(flow.packet(1, ACK)).1;
        let second = cluster.carry(flow.packet(1, ACK)).1;
        hops.insert((first, second));
    }
    // Node 1 is the holder, and node 2 has them all. Where the slot's owner is there too, nobody is asked. Node 1 asks
    // node 2 first, and node 3 asks node 1 before.
    assert_eq!(hops, BTreeSet::from([(2, 2), (4, 2), (7, 3)]));
}

#[test]
fn a_pod_that_is_not_ready_keeps_its_connections_and_gets_nothing_new() {
    for finds_flows in [false, true] {
        let mut cluster = Cluster::with(NODES, &ready(&[(2, 1)]), finds_flows);
        let both = ready(&[(2, 1), (3, 1)]);
        cluster.apply_to_all(&both);
        let opened = cluster.open(1, 10_000..10_060);
        for not_ready in [(3, 1), (2, 1)] {
            let mut pods = both.clone();
            pods.insert(not_ready, false);
            cluster.apply_to_all(&pods);
            for (flow, pod) in opened.iter().filter(|(flow, _)| flow.protocol == TCP) {
                assert_eq!(cluster.ask(1, *flow, ACK), Some(*pod), "{flow:?}");
            }
            for flow in opened.keys().filter(|flow| flow.protocol == UDP) {
                let pod = cluster.ask(1, *flow, ACK).unwrap();
                assert!(pods[&pod], "{flow:?} is at {pod:?}, which does not serve");
            }
            let new = cluster.open(1, 20_000..20_020);
            assert!(new.values().all(|pod| pods[pod]));
            cluster.apply_to_all(&both);
        }
    }
}

/// The pod has an ended connection of the client's port. While it was not ready, another pod got the next one.
#[test]
fn an_ended_connection_has_no_claim_to_the_next_one_of_its_port() {
    let both = ready(&[(2, 1), (3, 1)]);
    let mut cluster = Cluster::finding(&both);
    let first = cluster.open(1, 10_000..10_060);
    for (flow, pod) in first.iter().filter(|(flow, _)| flow.protocol == TCP) {
        match flow.port % 2 {
            0 => cluster.end(*flow, *pod),
            _ => assert_eq!(cluster.ask(1, *flow, RST), Some(*pod)),
        }
        assert_eq!(cluster.ask(1, *flow, ACK), Some(*pod), "it still gets the last packets");
    }
    cluster.apply_to_all(&[((2, 1), false), ((3, 1), true)].into());
    let second = cluster.open(1, 10_000..10_060);
    cluster.apply_to_all(&both);
    for (flow, pod) in second.iter().filter(|(flow, _)| flow.protocol == TCP) {
        assert_eq!(*pod, (3, 1));
        assert_eq!(cluster.ask(1, *flow, ACK), Some(*pod), "{flow:?} was at {:?}", first[flow]);
    }
    // Nor when the slots have been the first pod's again for long.
    cluster.now += 2 * DRAIN;
    cluster.apply_to_all(&both);
    for (flow, pod) in second.iter().filter(|(flow, _)| flow.protocol == TCP) {
        assert_eq!(cluster.ask(1, *flow, ACK), Some(*pod), "{flow:?} was at {:?}", first[flow]);
    }
    // The end of a connection of which nobody knows is no beginning of another one.
    for flow in flows(20_000..20_030).filter(|flow| flow.protocol == TCP) {
        cluster.apply_to_all(&[((2, 1), true), ((3, 1), false)].into());
        assert_eq!(cluster.ask(1, flow, RST), Some((2, 1)));
        cluster.apply_to_all(&[((2, 1), false), ((3, 1), true)].into());
        assert_eq!(cluster.ask(1, flow, SYN), Some((3, 1)));
        cluster.apply_to_all(&both);
        assert_eq!(cluster.ask(1, flow, ACK), Some((3, 1)), "{flow:?}: {:?}", cluster.way);
    }
}

#[test]
fn a_packet_of_no_connection_ends_at_the_owner_of_its_slot() {
    let mut cluster = Cluster::finding(&ready(&[(1, 1), (2, 1), (3, 1)]));
    for flow in flows(10_000..10_020) {
        let owner = cluster.ask(1, Flow { port: flow.port, ..flow }, ACK);
        assert!(owner.is_some(), "somebody has to refuse it");
        assert_eq!(cluster.ask(2, flow, SYN), owner, "{flow:?}");
    }
}

#[test]
fn all_pieces_of_a_datagram_follow_its_flow() {
    let mut cluster = Cluster::finding(&ready(&[(2, 1)]));
    let old = cluster.open(1, 10_000..10_020);
    cluster.apply_to_all(&ready(&[(1, 1), (2, 1), (3, 1)]));
    for (flow, pod) in old.iter().filter(|(flow, _)| flow.protocol == UDP) {
        let _ = cluster.ask(1, *flow, ACK);
        for piece in fragments(&flow.frame(1)) {
            assert_eq!(cluster.carry(piece).0, Some(*pod), "{flow:?}");
        }
    }
}

#[test]
fn a_node_that_does_not_answer_is_passed_over() {
    let mut cluster = Cluster::finding(&ready(&[(2, 1), (3, 1)]));
    let old = cluster.open(1, 10_000..10_060);
    cluster.apply_to_all(&ready(&[(1, 1), (2, 1), (3, 1)]));
    cluster.dead = Some(2);
    let mut found = 0;
    for (flow, pod) in old.iter().filter(|(_, pod)| **pod == (3, 1)) {
        let mut got = cluster.ask(1, *flow, ACK);
        if cluster.way == [(1, "looking_for_flow")] {
            assert_eq!(cluster.ask(1, *flow, ACK), None, "the answer may still come");
            cluster.lose_patience();
            got = cluster.ask(1, *flow, ACK);
            found += 1;
        }
        assert_eq!(got, Some(*pod), "{flow:?}: {:?}", cluster.way);
    }
    assert!(found > 5, "{found}");
}

/// The others had to do without its pods, and it does not know.
#[test]
fn a_node_that_comes_back_takes_no_flows_from_others() {
    let both = ready(&[(1, 1), (2, 1)]);
    let mut cluster = Cluster::finding(&both);
    for node in [1, 3] {
        cluster.apply(node, &ready(&[(1, 1)]));
    }
    let opened = cluster.open(1, 10_000..10_060);
    assert_eq!(used(&opened, UDP), BTreeSet::from([(1, 1)]));
    cluster.nodes.get_mut(&2).unwrap().datapath.was_away();
    cluster.apply_to_all(&both);
    for (flow, pod) in &opened {
        for holder in 1..=NODES {
            let got = cluster.ask(holder, *flow, ACK);
            assert_eq!(got, Some(*pod), "{holder}: {flow:?}: {:?}", cluster.way);
        }
    }
}

/// What is remembered of flows means something else then.
#[test]
fn nodes_that_begin_to_look_for_flows_find_those_that_were_there() {
    let mut cluster = Cluster::with(NODES, &ready(&[(1, 1), (2, 1)]), false);
    let first = cluster.open(3, 10_000..10_060);
    let all = ready(&[(1, 1), (2, 1), (3, 1)]);
    cluster.apply_to_all(&all);
    let second = cluster.open(3, 20_000..20_060);
    cluster.finds_flows = true;
    cluster.apply_to_all(&all);
    for pods in [&all, &ready(&[(1, 1), (2, 1), (2, 2), (3, 1), (3, 2), (3, 3)])] {
        cluster.apply_to_all(pods);
        for (flow, pod) in first.iter().chain(&second) {
            for holder in 1..=NODES {
                let got = cluster.ask(holder, *flow, ACK);
                assert_eq!(got, Some(*pod), "{holder}: {flow:?}: {:?}", cluster.way);
            }
        }
    }
}

/// While the pod was not ready, others had its flows of UDP.
#[test]
fn flows_that_left_a_pod_do_not_come_back_when_it_is_ready_again() {
    let both = ready(&[(1, 1), (2, 1)]);
    let mut cluster = Cluster::finding(&both);
    let first = cluster.open(3, 10_000..10_060);
    assert_eq!(used(&first, UDP).len(), 2);
    cluster.apply_to_all(&[((1, 1), true), ((2, 1), false)].into());
    let udp = || first.keys().filter(|flow| flow.protocol == UDP);
    for flow in udp() {
        assert_eq!(cluster.ask(3, *flow, ACK), Some((1, 1)), "{flow:?}");
    }
    cluster.apply_to_all(&both);
    for flow in udp() {
        let got = cluster.ask(3, *flow, ACK);
        assert_eq!(got, Some((1, 1)), "{flow:?}: {:?}", cluster.way);
    }
}
