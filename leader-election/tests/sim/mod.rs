//! A cluster in memory: many cores, one virtual time, a bad network, and processes that stop.
//!
//! Nothing here waits or reads a clock; a run is decided by its seed alone. Each node has a boot
//! clock of its own (offset and rate), a disk that holds exactly what was persisted, and a kernel
//! that goes on announcing when the process is gone. After every event the promises are checked
//! ([`invariants`]). Start at [`World::run_until`].

#![allow(dead_code, reason = "each test file uses its part")]

mod describe;
mod disk;
mod faults;
pub mod invariants;
mod network;
mod node;
pub mod random_faults;
pub mod rng;
pub mod seeds;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::time::Duration;

use herald_leader_election::raft::CodecError;
use herald_leader_election::raft::core::{Action, Core, CoreConfig, Input, SPARE_CLAIMS};
use herald_leader_election::raft::frame::Frame;
use herald_leader_election::raft::image::Image;
use herald_leader_election::raft::version::Versions;
use herald_leader_election::{
    BootTime, ClaimKey, Error, NodeName, Patience, Refusal, Request, Timing, View, Voters, Wanted,
};

use self::invariants::Invariants;
pub use self::node::{Kernel, Node};
use self::rng::Rng;

/// Virtual time in nanoseconds; what a perfect clock on the wall would show.
pub type Wall = u64;

pub const MS: Wall = 1_000_000;

/// How bad the network is, and how often a process stalls.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Conditions {
    pub loss_percent: u64,
    pub duplicate_percent: u64,
    pub straggler_percent: u64,
    pub stall_percent: u64,
}

pub const IDEAL: Conditions =
    Conditions { loss_percent: 0, duplicate_percent: 0, straggler_percent: 0, stall_percent: 0 };

enum Event {
    Input(usize, u64, Input),
    /// The time has come that the core named, if it has not named another one since.
    Wake(usize, u64, Wall),
    Deliver(usize, NodeName, Frame),
    /// A stalled process goes on with what it was about to do.
    Resume(usize, u64),
    /// The disk has done what was under way.
    Written(usize, u64),
    Start(usize),
    /// The speaker does what its view asks for: silences the key, then hands it over.
    HandOver(usize, u64, ClaimKey),
}

pub struct World {
    pub seed: u64,
    pub rng: Rng,
    pub now: Wall,
    pub nodes: Vec<Node>,
    pub conditions: Conditions,
    /// Speakers hand over what they are asked to.
    pub hands_over_on_request: bool,
    /// What speakers are started with from now on; `None`: nobody has chosen a timing.
    pub timing: Option<Timing>,
    pub patience: Patience,
    pub voters: Voters,
    /// How long a write to any disk takes.
    pub disk: Wall,
    /// The nodes of the source.
    pub listed: BTreeSet<NodeName>,
    listed_throughout: bool,
    pub wanted: Wanted,
    /// See [`CoreConfig::spare_claims`].
    pub spare_claims: usize,
    /// Which processes have greeted each other: receiver and sender, each with its number.
    greeted: BTreeSet<[(usize, u64); 2]>,
    /// Directed links that carry nothing.
    pub cut: BTreeSet<(usize, usize)>,
    /// When the last frame of each link arrives.
    delivered: BTreeMap<(usize, usize), Wall>,
    events: BTreeMap<u64, Event>,
    order: BinaryHeap<Reverse<(Wall, u64)>>,
    count: u64,
    pub invariants: Invariants,
    /// The promises are checked after the first event that is so much later than the last check: in
    /// a cluster of hundreds of nodes a check costs more than all events of a millisecond.
    pub checks_every: Wall,
    checked: Wall,
}

impl World {
    pub fn new(seed: u64, count: usize, vips: u8, conditions: Conditions) -> Self {
        let mut rng = Rng::new(seed);
        let names: BTreeSet<NodeName> =
            (0..count).map(|n| NodeName::from(format!("n{n}"))).collect();
        let nodes = names
            .iter()
            .map(|name| Node {
                name: name.clone(),
                core: None,
                disk: Image::default(),
                versions: Versions::OURS,
                is_outdated: false,
                kernel: Kernel::default(),
                view: None,
                writes: 0,
                sent: (0, 0),
                unwritten: Vec::new(),
                under_way: 0,
                written: 0,
                stopped: false,
                process: 0,
                wakes_at: None,
                busy_until: 0,
                pending: Vec::new(),
                booted: 0,
                paused: (0, 0),
                boot_offset: rng.range(1, 1_000_000) * MS,
                // Three times what NTP may slew a clock by, either way.
                rate_ppm: i64::try_from(rng.range(0, 3001)).unwrap() - 1500,
            })
            .collect();
        let mut wanted = Wanted::default();
        wanted.claims.insert(ClaimKey::Allocator, names.clone().into());
        for n in 0..vips {
            wanted.claims.insert(vip(n), names.clone().into());
        }
        let mut world = Self {
            seed,
            rng,
            now: 0,
            nodes,
            conditions,
            hands_over_on_request: true,
            timing: Some(Timing::steady()),
            patience: Patience::default(),
            voters: Voters::Exactly(names.clone()),
            disk: 0,
            listed: names,
            listed_throughout: true,
            wanted,
            spare_claims: SPARE_CLAIMS,
            greeted: BTreeSet::new(),
            cut: BTreeSet::new(),
            delivered: BTreeMap::new(),
            events: BTreeMap::new(),
            order: BinaryHeap::new(),
            count: 0,
            invariants: Invariants::new(seed),
            checks_every: 0,
            checked: 0,
        };
        for node in 0..count {
            let delay = world.rng.range(0, 50 * MS);
            world.after(delay, Event::Start(node));
        }
        world
    }

    /// Lets time pass, event by event, checking the promises after each.
    pub fn run_until(&mut self, end: Wall) {
        while let Some(&Reverse((at, id))) = self.order.peek() {
            if at > end {
                break;
            }
            self.order.pop();
            self.now = self.now.max(at);
            if let Some(event) = self.events.remove(&id) {
                self.happen(event);
                self.check();
            }
        }
        self.now = end;
        self.check();
    }

    pub fn run_for(&mut self, time: Wall) {
        self.run_until(self.now + time);
    }

    /// Lets time pass until something is so; how long it took, or `None` after `most`.
    pub fn run_while(&mut self, most: Wall, so: impl Fn(&Self) -> bool) -> Option<Wall> {
        let start = self.now;
        while !so(self) {
            if self.now - start > most {
                return None;
            }
            self.run_for(MS);
        }
        Some(self.now - start)
    }

    pub fn input(&mut self, node: usize, input: impl Into<Input>) {
        let process = self.nodes[node].process;
        self.after(0, Event::Input(node, process, input.into()));
    }

    /// Has every node want what is wanted now.
    pub fn publish_wanted(&mut self) {
        for node in 0..self.nodes.len() {
            self.input(node, Request::Wanted(self.wanted.clone()));
        }
    }

    /// Gives a key up as a speaker does: the kernel first.
    pub fn release(&mut self, node: usize, key: ClaimKey) {
        if self.can_act(node) {
            self.nodes[node].kernel.keys.remove(&key);
            self.handle(node, Request::Release(key));
        }
    }

    /// Drains, or closes, as a speaker does: the kernel first.
    pub fn leave(&mut self, node: usize, how: Request) {
        if self.can_act(node) {
            self.nodes[node].kernel.keys.clear();
            self.handle(node, how);
        }
    }

    pub fn can_act(&self, node: usize) -> bool {
        let node = &self.nodes[node];
        node.core.is_some() && node.busy_until <= self.now && node.pending.is_empty()
    }

    /// Who takes part by what a node knows, and whether each votes.
    pub fn members(&self, node: usize) -> BTreeMap<NodeName, bool> {
        self.nodes[node].core.as_ref().map(Core::members).unwrap_or_default()
    }

    /// Names of the voters by what the leader knows.
    pub fn voters(&self) -> BTreeSet<NodeName> {
        let members = self.leader().map(|leader| self.members(leader)).unwrap_or_default();
        members.into_iter().filter(|(_, votes)| *votes).map(|(node, _)| node).collect()
    }

    pub fn leader(&self) -> Option<usize> {
        let leading = |node: &&Node| node.leads();
        let leaders = self.nodes.iter().filter(leading);
        let latest = leaders.max_by_key(|node| node.view.as_ref().map(|view| view.raft_term))?;
        self.nodes.iter().position(|node| node.name == latest.name)
    }

    /// The node whose kernel announces the key.
    pub fn announcer(&self, key: &ClaimKey) -> Option<usize> {
        self.nodes.iter().position(|node| node.announces(key, self.now))
    }

    pub fn keys(&self) -> Vec<ClaimKey> {
        self.wanted.claims.keys().copied().collect()
    }

    pub fn all_announced(&self) -> bool {
        let live = self.nodes.iter().filter(|node| node.kernel.deadline > node.clock(self.now));
        let announced: BTreeSet<&ClaimKey> = live.flat_map(|node| &node.kernel.keys).collect();
        self.wanted.claims.keys().all(|key| announced.contains(key))
    }

    /// Frames sent by all nodes so far, and their bytes.
    pub fn sent(&self) -> (u64, usize) {
        self.nodes.iter().fold((0, 0), |sum, node| (sum.0 + node.sent.0, sum.1 + node.sent.1))
    }

    fn after(&mut self, delay: Wall, event: Event) {
        self.count += 1;
        self.order.push(Reverse((self.now + delay, self.count)));
        self.events.insert(self.count, event);
    }

    fn happen(&mut self, event: Event) {
        if let Event::Written(node, process) = event {
            // The disk works on, whatever the process does.
            if process == self.nodes[node].process {
                self.finish_write(node);
            }
            return;
        }
        let (node, process) = match &event {
            Event::Input(node, process, _)
            | Event::Wake(node, process, _)
            | Event::Resume(node, process)
            | Event::HandOver(node, process, _) => (*node, *process),
            Event::Written(node, _) | Event::Deliver(node, ..) | Event::Start(node) => {
                (*node, self.nodes[*node].process)
            }
        };
        if process != self.nodes[node].process {
            return;
        }
        let busy_until = self.nodes[node].busy_until;
        if busy_until > self.now {
            self.after(busy_until - self.now, event);
            return;
        }
        let pending = std::mem::take(&mut self.nodes[node].pending);
        self.perform(node, pending);
        match event {
            Event::Start(node) => self.begin(node),
            Event::Input(node, _, input) => self.handle(node, input),
            Event::Wake(node, _, at) if self.nodes[node].wakes_at == Some(at) => {
                self.nodes[node].wakes_at = None;
                self.handle(node, Input::Tick);
            }
            Event::Deliver(node, from, frame) => {
                self.greet(node, &from);
                self.handle(node, Input::Frame(from, frame));
            }
            Event::HandOver(node, _, key) => self.release(node, key),
            Event::Wake(..) | Event::Resume(..) | Event::Written(..) => {}
        }
    }

    fn begin(&mut self, index: usize) {
        let (voters, patience) = (self.voters.clone(), self.patience);
        let mut nodes = self.listed.clone();
        nodes.insert(self.nodes[index].name.clone());
        let seed = self.rng.next();
        let now = self.now;
        let node = &mut self.nodes[index];
        if node.core.is_some() {
            return;
        }
        node.process += 1;
        node.wakes_at = None;
        node.stopped = false;
        node.disk.epoch += 1;
        let config = CoreConfig {
            node: node.name.clone(),
            nodes,
            voters,
            timing: self.timing,
            patience,
            facts: vec![u8::try_from(index).unwrap()],
            seed,
            versions: node.versions,
            spare_claims: self.spare_claims,
        };
        node.core = match Core::new(config, &node.disk, node.clock(now)) {
            Err(Error::Snapshot(CodecError::NewerVersion)) => {
                node.is_outdated = true;
                return;
            }
            core => Some(core.unwrap()),
        };
        let wanted = self.wanted.clone();
        self.input(index, Request::Wanted(wanted));
        self.handle(index, Input::Tick);
    }

    fn handle(&mut self, index: usize, input: impl Into<Input>) {
        let input = input.into();
        let now = self.now;
        let stall = self.rng.chance(self.conditions.stall_percent);
        let node = &mut self.nodes[index];
        let clock = node.clock(now);
        let Some(core) = &mut node.core else { return };
        let mut actions = core.handle(input, clock);
        let next = core.next_deadline();
        if stall && actions.len() > 1 {
            // The process stops between two actions, or before the first.
            let done = self.rng.index(actions.len());
            let rest = actions.split_off(done);
            let time = self.rng.range(MS, 900 * MS);
            let process = self.nodes[index].process;
            self.perform(index, actions);
            self.after(time, Event::Resume(index, process));
            // Its own queue waits behind.
            self.nodes[index].pending = rest;
            self.nodes[index].busy_until = self.now + time;
        } else {
            self.perform(index, actions);
        }
        let node = &mut self.nodes[index];
        let wakes_at = next.map(|next| node.wall_of(next).max(now + 1));
        if node.wakes_at != wakes_at {
            node.wakes_at = wakes_at;
            let process = node.process;
            if let Some(at) = wakes_at {
                self.after(at - now, Event::Wake(index, process, at));
            }
        }
    }

    fn perform(&mut self, index: usize, actions: Vec<Action>) {
        let size = self.nodes.len();
        for action in actions {
            let node = &mut self.nodes[index];
            match action {
                Action::SetDeadline(until) => {
                    node.kernel.deadline = until.unwrap_or(BootTime::SILENT);
                }
                Action::Persist(_) | Action::Rewrite(_) => {
                    node.writes += 1;
                    node.unwritten.push(action);
                    if node.unwritten.len() == 1 {
                        self.begin_write(index);
                    }
                }
                Action::Send(to, frame) => self.send(index, &to, &frame),
                Action::Publish(view) => self.publish(index, view),
                // Nodes may be of different opinion about who is in the source.
                Action::Refused(from, Refusal::UnknownSender) if !self.listed_throughout => {
                    assert_ne!(from, self.nodes[index].name, "seed {}", self.seed);
                }
                // More nodes than older speakers have room for.
                Action::Refused(_, Refusal::StateFull) if size > 64 => {}
                Action::Refused(from, reason) => {
                    panic!("seed {}: {} refused {reason:?} of {from}", self.seed, node.name)
                }
                Action::Unreadable(entry) => {
                    assert_ne!(node.versions, Versions::OURS, "seed {}: entry {entry}", self.seed);
                    node.is_outdated = true;
                    self.kill(index);
                    return;
                }
                Action::Stopped => {
                    node.stopped = true;
                    self.kill(index);
                }
            }
        }
    }

    fn publish(&mut self, index: usize, view: Arc<View>) {
        // In large clusters of some nodes only, for the same reason as in `checks_every`.
        let is_checked = self.checks_every == 0 || index.is_multiple_of(16);
        if is_checked {
            self.invariants.agreed_on_holders(view.claims.values());
            self.invariants.agreed_on_sessions(&view);
        }
        let process = self.nodes[index].process;
        if self.hands_over_on_request {
            for key in view.handovers.keys() {
                self.after(MS / 2, Event::HandOver(index, process, *key));
            }
        }
        let node = &mut self.nodes[index];
        // A node that is no member any more knows nothing, and then all of it again.
        let before = node.view.as_ref().filter(|before| before.applied <= view.applied);
        if let Some(before) = before.filter(|_| is_checked) {
            for (key, claim) in &before.claims {
                // A claim may be forgotten, and comes again in a later term (`announced_in`).
                if let Some(now) = view.claims.get(key) {
                    self.invariants.terms_grow(key, claim.term, now.term);
                }
            }
        }
        if view.is_settled() {
            node.kernel.keys = view.claims_of(&node.name).map(|claim| claim.key).collect();
        }
        node.view = Some(view);
    }

    fn check(&mut self) {
        if self.now < self.checked + self.checks_every {
            return;
        }
        self.checked = self.now;
        let mut announced: BTreeMap<ClaimKey, Vec<_>> = BTreeMap::new();
        let judged = self.nodes.iter().filter(|node| node.paused.1 <= self.now);
        for node in judged.filter(|node| node.kernel.deadline > node.clock(self.now)) {
            for key in &node.kernel.keys {
                announced.entry(*key).or_default().push((&node.name, node.view.as_deref()));
            }
        }
        for (key, speakers) in &announced {
            self.invariants.one_holder(key, self.now, speakers, || {
                describe::describe(&self.cut, &self.nodes, self.now)
            });
        }
    }
}

pub fn vip(last: u8) -> ClaimKey {
    ClaimKey::Vip(IpAddr::V4(Ipv4Addr::new(192, 168, 1, last)))
}

/// How long it takes until all is well, given that nothing is wrong any more.
pub fn patience() -> Wall {
    u64::try_from(Duration::from_secs(8).as_nanos()).unwrap()
}
