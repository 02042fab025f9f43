//! Pods that come and go behind two Services (edge): one as in the demo, and one that keeps a client
//! with its pod. A pod is a process with a name of its own; its address is another one's later, as it is
//! with any pod network.

use std::collections::{BTreeSet, VecDeque};
use std::fmt::Write as _;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, ensure};

use super::fates::Fates;
use crate::client::{self, Transport};
use crate::clock;
use crate::lab::addresses::{NODES, POD_PORT, PODS, pod_addresses};
use crate::lab::netns::Netns;
use crate::lab::process::Process;
use crate::lab::{Lab, start_pod};
use crate::sandbox::SCRATCH;
use crate::scenario::MANIFESTS;

/// The Services.
pub const SERVICES: [&str; 2] = ["echo", "sticky"];
/// Rooms on each node. All pods may be on the same two, and an address rests before it is used again.
const ROOMS: u8 = 8;
/// So long a pod may take to listen on a busy machine.
const LIMIT: Duration = Duration::from_secs(30);

/// The pods, in the order in which they came.
#[derive(Debug)]
pub struct Pods {
    fates: Fates,
    logs: PathBuf,
    living: Vec<Pod>,
    free: VecDeque<Room>,
    /// How many there ever were.
    count: usize,
}

#[derive(Debug)]
struct Pod {
    name: String,
    room: Room,
    process: Process,
    state: State,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Ready,
    /// It fails its probes.
    Failing,
    /// It was told to end and still serves.
    Terminating,
}

#[derive(Debug)]
struct Room {
    node: u8,
    addresses: [IpAddr; 2],
    netns: Netns,
}

/// Both Services, with an address of each family for each.
pub fn services() -> String {
    let plain = MANIFESTS[3].1;
    let sticky = plain.replace("name: echo", &format!("name: {}", SERVICES[1]));
    format!("{plain}---\n{}", sticky.replace("spec:\n", "spec:\n  sessionAffinity: ClientIP\n"))
}

impl Pods {
    /// Makes room for pods, beside those that the lab has.
    ///
    /// # Errors
    ///
    /// What the kernel or a tool refused.
    pub fn build(lab: &mut Lab, fates: Fates) -> anyhow::Result<Self> {
        let mut free = VecDeque::new();
        for (number, node) in (0..ROOMS).flat_map(|number| (1..=NODES).map(move |it| (number, it)))
        {
            let number = PODS + 1 + number;
            let addresses = pod_addresses(node, number);
            free.push_back(Room { node, addresses, netns: lab.room_for_pod(node, number)? });
        }
        let logs = Path::new(SCRATCH).join("logs");
        Ok(Self { fates, logs, living: Vec::new(), free, count: 0 })
    }

    /// Starts a pod, which is ready; returns its name.
    ///
    /// # Errors
    ///
    /// If it does not answer in time.
    pub fn add(&mut self) -> anyhow::Result<String> {
        let room = self.free.pop_front().context("no room for another pod")?;
        self.count += 1;
        let name = format!("pod-{}-n{}", self.count, room.node);
        let process = start_pod(&room.netns, &name, room.node, &self.logs)?;
        let server = SocketAddr::new(IpAddr::from([127, 0, 0, 1]), POD_PORT);
        clock::await_for("a new pod answers", LIMIT, || {
            Ok(room.netns.inside(|| client::who(Transport::Tcp, server)).ok())
        })?;
        self.living.push(Pod { name: name.clone(), room, process, state: State::Ready });
        Ok(name)
    }

    /// A ready pod fails its probes from now on; returns its name.
    ///
    /// # Errors
    ///
    /// If there are fewer.
    pub fn fail(&mut self, number: u64) -> anyhow::Result<String> {
        let name = self.change(State::Ready, number, State::Failing)?;
        self.fates.say_failing(&name);
        Ok(name)
    }

    /// The pod that has failed its probes for longest does not any more; returns its name. Every speaker is
    /// to know it before it is said to [`Fates`].
    ///
    /// # Errors
    ///
    /// If there is none.
    pub fn recover(&mut self) -> anyhow::Result<String> {
        self.change(State::Failing, 0, State::Ready)
    }

    /// A ready pod is told to end, and still serves; returns its name.
    ///
    /// # Errors
    ///
    /// If there are fewer.
    pub fn terminate(&mut self, number: u64) -> anyhow::Result<String> {
        self.change(State::Ready, number, State::Terminating)
    }

    fn change(&mut self, from: State, number: u64, to: State) -> anyhow::Result<String> {
        let mut such = self.living.iter_mut().filter(|pod| pod.state == from);
        let pod = such.nth(usize::try_from(number)?).context("there is no such pod")?;
        pod.state = to;
        Ok(pod.name.clone())
    }

    /// Kills a pod that was told to end.
    ///
    /// # Errors
    ///
    /// If it has ended by itself, or was not told.
    pub fn kill(&mut self, name: &str) -> anyhow::Result<()> {
        let at = self.living.iter().position(|pod| pod.name == name).context("no such pod")?;
        let mut pod = self.living.remove(at);
        ensure!(pod.state == State::Terminating && pod.process.status()?.is_none(), "{pod:?}");
        self.fates.say_gone(name);
        pod.process.kill()?;
        self.free.push_back(pod.room);
        Ok(())
    }

    /// The addresses of one family at which new connections are to arrive, but those on one node.
    pub fn ready(&self, like: IpAddr, but: Option<&str>) -> BTreeSet<IpAddr> {
        let is_there = |pod: &&Pod| but != Some(&format!("n{}", pod.room.node));
        let ready = self.living.iter().filter(|pod| pod.state == State::Ready).filter(is_there);
        ready.map(|pod| pod.room.addresses[usize::from(like.is_ipv6())]).collect()
    }

    /// What Kubernetes would write about them: a slice for each Service and family.
    pub fn slices(&self) -> String {
        let mut text = String::new();
        for (service, (family, kind)) in SERVICES
            .iter()
            .flat_map(|service| ["IPv4", "IPv6"].iter().enumerate().map(move |it| (service, it)))
        {
            let _ = write!(
                text,
                "---
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata:
  name: {service}-{}
  namespace: default
  labels: {{kubernetes.io/service-name: {service}}}
addressType: {kind}
ports:
  - {{name: tcp, protocol: TCP, port: {POD_PORT}}}
  - {{name: udp, protocol: UDP, port: {POD_PORT}}}
endpoints:
",
                kind.to_lowercase()
            );
            for Pod { name, room, state, .. } in &self.living {
                let (is_ready, is_terminating) =
                    (*state == State::Ready, *state == State::Terminating);
                let _ = writeln!(
                    text,
                    "  - addresses: [\"{}\"]\n    nodeName: n{}\n    \
                     conditions: {{ready: {is_ready}, serving: {}, terminating: {is_terminating}}}\n    \
                     targetRef: {{kind: Pod, namespace: default, name: {name}}}",
                    room.addresses[family],
                    room.node,
                    is_ready || is_terminating,
                );
            }
        }
        text
    }
}
