//! Large TCP transfers over veths, on one CPU, without Herald and with it in each mode: to the node itself, through
//! a tunnel to a pod, and through a VIP. Without Herald those for a VIP go straight to the pod's own address.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::time::Duration;

use anyhow::{Context, ensure};
use herald_ebpf::{Mode, Wanted};

use super::hot::Loaded;
use super::pictures::{OURS, PEER, POD_PORT, PORT, Pods, picture, pod4, vip4};
use super::rows::{MB_PER_SECOND, Program, Row};
use super::wire::{Wire, mac};
use super::{Scope, keep};
use crate::clock;
use crate::lab::bpf::index;
use crate::lab::netns::quietly;

/// The node's own address.
const NODE: Ipv4Addr = Ipv4Addr::new(192, 168, 1, 12);
/// How long a sample takes. Many short turns meet the same machine more often than few long ones.
const SAMPLE: Duration = Duration::from_millis(200);
const TURNS: usize = 5;
/// Whoever waits for longer is not being answered.
const LIMIT: Duration = Duration::from_secs(10);
/// What is written at once.
const CHUNK: usize = 256 << 10;

/// Where a transfer goes.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Way {
    Node,
    Tunnel,
    OneHop,
    TwoHops,
}

const CASES: [(&str, Way); 4] = [
    ("live_bulk_node", Way::Node),
    ("live_bulk_vxlan", Way::Tunnel),
    ("live_bulk_one_hop", Way::OneHop),
    ("live_bulk_two_hops", Way::TwoHops),
];

const PROGRAMS: [(Program, Option<Mode>); 3] = [
    (Program::Plain, None),
    (Program::HeraldTc, Some(Mode::Tc)),
    (Program::Herald, Some(Mode::Native)),
];

/// Measures the cases that are wanted. The programs of each take turns.
///
/// # Errors
///
/// What the kernel or a tool refused; a transfer that did not arrive.
pub(super) fn measure(scope: &Scope, rows: &mut Vec<Row>) -> anyhow::Result<()> {
    for (name, way) in CASES.into_iter().filter(|(name, _)| scope.wants(name)) {
        let mut rigs = Vec::new();
        for (program, mode) in PROGRAMS {
            rigs.push((program, Rig::lay(program.label(), way, mode).context(name)?, Vec::new()));
        }
        // The first turn warms up.
        for turn in 0..=scope.samples() * TURNS {
            for (_, rig, samples) in &mut rigs {
                let rate = rig.sample().context(name)?;
                samples.extend((turn > 0).then_some(rate));
            }
        }
        for (program, rig, samples) in rigs {
            rig.wire.remove()?;
            keep(rows, Row::of(name, program, MB_PER_SECOND, samples));
        }
    }
    Ok(())
}

/// A client and two nodes on wires of their own.
struct Rig {
    wire: Wire,
    server: SocketAddr,
    listener: TcpListener,
    _loaded: Vec<Loaded>,
}

impl Rig {
    fn lay(name: &str, way: Way, mode: Option<Mode>) -> anyhow::Result<Self> {
        let wire = Wire::lay(&format!("{name}-"))?;
        connect(&wire, way)?;
        let is_for_vip = matches!(way, Way::OneHop | Way::TwoHops) && mode.is_some();
        // `Wire::lay` has prepared the veths for what native XDP rewrites and sends.
        if !(is_for_vip && mode == Some(Mode::Native)) {
            offload(&wire)?;
        }
        let both = |mode| [Pods::Elsewhere, Pods::Here].map(|pods| attach(&wire, pods, mode));
        let loaded = mode.into_iter().flat_map(both).collect::<Result<_, _>>()?;
        let (netns, own) = if way == Way::Node { (&wire.node, NODE) } else { (&wire.pod, pod4(0)) };
        let listener =
            netns.inside(|| TcpListener::bind((own, POD_PORT)).context("cannot listen"))?;
        let server = if is_for_vip { (vip4(0), PORT) } else { (own, POD_PORT) };
        Ok(Self { wire, server: server.into(), listener, _loaded: loaded })
    }

    /// Megabytes a second.
    fn sample(&self) -> anyhow::Result<f64> {
        let connect = || TcpStream::connect_timeout(&self.server, LIMIT).context("cannot connect");
        let stream = self.wire.source.inside(connect)?;
        std::thread::scope(|threads| {
            let received = threads.spawn(|| receive(&self.listener));
            let begin = clock::now();
            let sent = send(stream)?;
            let received = match received.join() {
                Ok(received) => received?,
                Err(panic) => std::panic::resume_unwind(panic),
            };
            ensure!(received == sent, "{received} of {sent} octets arrived");
            Ok(received as f64 / 1e6 / begin.elapsed().as_secs_f64())
        })
    }
}

/// Makes the source a switch with a client, and gives that its routes.
fn connect(wire: &Wire, way: Way) -> anyhow::Result<()> {
    let (vip, pod) = (vip4(0), pod4(0));
    let holder = mac(if way == Way::TwoHops { OURS } else { PEER });
    wire.source.ip(&format!(
        "link add br0 up type bridge\n\
         link set h0 master br0\n\
         link set w0 master br0\n\
         addr add 192.168.1.100/16 dev br0\n\
         neigh add {vip} lladdr {holder} dev br0\n\
         route add {pod} via {NODE}\n"
    ))?;
    // The holder sends nothing by which the switch would learn where it is.
    let learn = ["fdb", "replace", &mac(OURS), "dev", "h0", "master", "static"];
    wire.source.inside(|| quietly("bridge", &learn))?;
    if way == Way::Tunnel {
        for (netns, own, other) in [(&wire.source, 100, 12), (&wire.node, 12, 100)] {
            netns.ip(&format!(
                "link add vx0 up mtu 1450 type vxlan id 1 remote 192.168.1.{other} dstport 8472\n\
                 addr add 10.7.0.{own}/24 dev vx0\n"
            ))?;
        }
        wire.source.ip(&format!("route replace {pod} via 10.7.0.12\n"))?;
    }
    Ok(())
}

/// Has all veths hand over aggregates, as they do from the start.
fn offload(Wire { source, holder, node, pod }: &Wire) -> anyhow::Result<()> {
    let ends = [
        (source, "h0"),
        (source, "w0"),
        (holder, "eth0"),
        (node, "eth0"),
        (node, "pod0"),
        (pod, "eth0"),
    ];
    ends.iter().try_for_each(|(netns, interface)| {
        netns.inside(|| {
            quietly("ethtool", &["-K", interface, "tx", "on", "tso", "on", "gro", "off"])
        })
    })
}

/// Puts the data plane on the holder, or on the pod's node.
fn attach(wire: &Wire, pods: Pods, mode: Mode) -> anyhow::Result<Loaded> {
    let (netns, own, other) = match pods {
        Pods::Elsewhere => (&wire.holder, OURS, PEER),
        Pods::Here => (&wire.node, PEER, OURS),
    };
    let mut loaded = Loaded::new(netns.name())?;
    netns.inside(|| {
        let ifindex = index("eth0")?;
        let mut wanted = picture(ifindex, 1, 1, pods);
        wanted.links.insert(ifindex, own);
        wanted.peers = [(other, (None, None))].into();
        loaded.datapath.apply(&wanted)?;
        loaded.datapath.attach("eth0", Wanted::Only(mode))?;
        Ok(())
    })?;
    Ok(loaded)
}

fn send(mut stream: TcpStream) -> anyhow::Result<u64> {
    stream.set_write_timeout(Some(LIMIT))?;
    let chunk = vec![0x5a; CHUNK];
    let (begin, mut sent) = (clock::now(), 0);
    while begin.elapsed() < SAMPLE {
        stream.write_all(&chunk).context("the transfer hangs")?;
        sent += CHUNK as u64;
    }
    Ok(sent)
}

fn receive(listener: &TcpListener) -> anyhow::Result<u64> {
    let (mut stream, _) = listener.accept().context("cannot accept")?;
    stream.set_read_timeout(Some(LIMIT))?;
    let (mut chunk, mut received) = (vec![0; CHUNK], 0);
    loop {
        match stream.read(&mut chunk).context("the transfer hangs")? {
            0 => return Ok(received),
            length => received += length as u64,
        }
    }
}
