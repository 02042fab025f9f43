//! Nodes, usually three, and an API server in virtual time: events happen in their order, and after each
//! what is promised is checked.

#![allow(dead_code, reason = "each test file uses its part")]

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};
use std::sync::Arc;

use herald_leader_election::Request;
use herald_leader_election::lease::{
    Answer, LeaseAction, LeaseConfig, LeaseCore, LeaseInput, LeaseTiming, Object, ObjectKey, Write,
};
use herald_leader_election::{BootTime, ClaimKey, NodeName, View, Wanted};

use crate::api::{FakeApiServer, Objects};
use crate::sim::invariants::Invariants;
use crate::sim::rng::Rng;
use crate::sim::{MS, Wall, vip};

pub struct Node {
    pub name: NodeName,
    core: Option<LeaseCore>,
    process: u64,
    pub busy_until: Wall,
    /// Inputs that wait for others, as they do in a burst.
    held: Vec<LeaseInput>,
    pub deadline: BootTime,
    pub keys: BTreeSet<ClaimKey>,
    /// How often it reported that its name is in use elsewhere.
    pub duplicates: u64,
    pub view: Option<Arc<View>>,
    offset: u64,
    rate_ppm: i64,
    /// For how long its clock stood still, and until when it may answer beside another holder because of that.
    pub paused: (Wall, Wall),
    /// It reaches the API server.
    pub connected: bool,
    /// What its next process is started with.
    pub timing: LeaseTiming,
}

pub enum Event {
    Input(usize, u64, LeaseInput),
    /// A write reaches the server, whatever has become of its sender.
    Write(usize, u64, Write),
    Read(usize, u64, u64, ObjectKey),
    Start(usize),
    /// The speaker does what its view asks for: silences the key, then hands it over.
    HandOver(usize, u64, ClaimKey),
}

pub struct World {
    pub seed: u64,
    pub rng: Rng,
    pub now: Wall,
    pub api: FakeApiServer,
    pub nodes: Vec<Node>,
    events: BTreeMap<u64, Event>,
    order: BinaryHeap<Reverse<(Wall, u64)>>,
    count: u64,
    pub loss: u64,
    /// For how long each write waits in the API server before it is done.
    pub writes_wait: Wall,
    /// How many of a hundred inputs that may wait do.
    pub holds: u64,
    pub wanted: Wanted,
    pub terms: BTreeMap<ClaimKey, u64>,
    pub invariants: Invariants,
    /// How many changes of objects the API server has sent to nodes.
    pub shown: u64,
    /// Zero: what is promised is checked after each event. That takes long with many nodes.
    pub checks_every: Wall,
    next_check: Wall,
}

impl Node {
    fn clock(&self, now: Wall) -> BootTime {
        let now = now.saturating_sub(self.paused.0);
        let drift = i128::from(now) * i128::from(self.rate_ppm) / 1_000_000;
        BootTime::from_nanos(self.offset + u64::try_from(i128::from(now) + drift).unwrap())
    }

    fn announces(&self, key: &ClaimKey, now: Wall) -> bool {
        self.paused.1 <= now && self.keys.contains(key) && self.deadline > self.clock(now)
    }
}

impl World {
    pub fn new(seed: u64) -> Self {
        Self::with_vips(seed, 6)
    }

    pub fn with_vips(seed: u64, vips: u8) -> Self {
        Self::of(seed, 3, (0..vips).map(vip))
    }

    /// So many nodes, which start within some milliseconds.
    pub fn of(seed: u64, size: usize, vips: impl Iterator<Item = ClaimKey>) -> Self {
        let mut rng = Rng::new(seed);
        let names: BTreeSet<NodeName> =
            (0..size).map(|n| NodeName::from(format!("n{n}"))).collect();
        let nodes = names.iter().map(|name| Node {
            name: name.clone(),
            core: None,
            process: 0,
            busy_until: 0,
            held: Vec::new(),
            deadline: BootTime::SILENT,
            keys: BTreeSet::new(),
            duplicates: 0,
            view: None,
            offset: rng.range(1000, 1_000_000) * MS,
            rate_ppm: i64::try_from(rng.range(0, 3001)).unwrap() - 1500,
            connected: true,
            paused: (0, 0),
            timing: LeaseTiming::default(),
        });
        let nodes = nodes.collect();
        let keys = vips.chain([ClaimKey::Allocator]);
        let wanted = Wanted { claims: keys.map(|key| (key, names.clone().into())).collect() };
        let mut world = Self {
            seed,
            rng,
            now: 0,
            api: FakeApiServer::default(),
            nodes,
            events: BTreeMap::new(),
            order: BinaryHeap::new(),
            count: 0,
            loss: 0,
            writes_wait: 0,
            holds: 0,
            wanted,
            terms: BTreeMap::new(),
            invariants: Invariants::new(seed),
            shown: 0,
            checks_every: 0,
            next_check: 0,
        };
        for node in 0..size {
            world.after(u64::try_from(node).unwrap() * 20 * MS, Event::Start(node));
        }
        world
    }

    pub fn after(&mut self, delay: Wall, event: Event) {
        self.count += 1;
        self.order.push(Reverse((self.now + delay, self.count)));
        self.events.insert(self.count, event);
    }

    pub fn run_for(&mut self, time: Wall) {
        let end = self.now + time;
        while let Some(&Reverse((at, id))) = self.order.peek() {
            if at > end {
                break;
            }
            self.order.pop();
            self.now = self.now.max(at);
            let event = self.events.remove(&id).unwrap();
            self.happen(event);
            self.check();
        }
        self.now = end;
        self.check();
    }

    pub fn run_while(&mut self, most: Wall, so: impl Fn(&Self) -> bool) -> Option<Wall> {
        let start = self.now;
        while !so(self) {
            if self.now - start > most {
                return None;
            }
            self.run_for(5 * MS);
        }
        Some(self.now - start)
    }

    fn happen(&mut self, event: Event) {
        if let Event::Input(node, process, _) | Event::HandOver(node, process, _) = &event {
            if *process != self.nodes[*node].process {
                return;
            }
            let busy_until = self.nodes[*node].busy_until;
            if busy_until > self.now {
                self.after(busy_until - self.now, event);
                return;
            }
        }
        match event {
            Event::Input(node, _, input) => self.handle(node, input),
            Event::HandOver(node, _, key) => self.release(node, key),
            Event::Write(node, process, write) => self.write(node, process, &write),
            Event::Read(node, process, id, key) => self.answer_read(node, process, id, key),
            Event::Start(node) => self.begin(node),
        }
    }

    fn write(&mut self, node: usize, process: u64, write: &Write) {
        let connected = self.nodes[node].connected;
        let answer = if connected { self.api.write(write) } else { Answer::Unknown };
        if matches!(answer, Answer::Written(_)) {
            if let (ObjectKey::Claim(key), Some(Object::Claim(claim))) = (&write.key, &write.object)
            {
                let before = self.terms.insert(*key, claim.term).unwrap_or(0);
                self.invariants.terms_grow(key, before, claim.term);
            }
            for watcher in 0..self.nodes.len() {
                let most = if self.rng.chance(self.loss) { 2000 * MS } else { 30 * MS };
                let process = self.nodes[watcher].process;
                self.show(watcher, process, write.key.clone(), most);
            }
        }
        let lost = self.rng.chance(self.loss);
        let (answer, most) = if lost { (Answer::Unknown, 3000 * MS) } else { (answer, 20 * MS) };
        let delay = self.rng.range(MS, most);
        let answered = LeaseInput::Answered(write.id, answer);
        self.after(delay, Event::Input(node, process, answered));
    }

    /// What an object is now, or that it is gone, reaches a node some time later.
    fn show(&mut self, node: usize, process: u64, key: ObjectKey, most: Wall) {
        if self.nodes[node].connected {
            self.shown += 1;
            let delay = self.rng.range(MS, most);
            let seen = match self.api.objects.get(&key).cloned() {
                Some((object, version)) => LeaseInput::Seen(key, object, version),
                None => LeaseInput::Gone(key),
            };
            self.after(delay, Event::Input(node, process, seen));
        }
    }

    fn answer_read(&mut self, node: usize, process: u64, id: u64, key: ObjectKey) {
        if self.nodes[node].connected && !self.api.down {
            let found = self.api.objects.get(&key).cloned();
            let delay = self.rng.range(MS, 20 * MS);
            self.after(delay, Event::Input(node, process, LeaseInput::Found(id, key, found)));
        }
    }

    /// The objects go back to an older state, all of them or those named.
    pub fn restore(&mut self, backup: &Objects, is_restored: impl Fn(&ObjectKey) -> bool) {
        self.invariants.datastore_went_back();
        let keys: BTreeSet<ObjectKey> =
            self.api.objects.keys().chain(backup.keys()).cloned().collect();
        for key in keys.into_iter().filter(is_restored) {
            self.api.restore(&key, backup.get(&key).map(|(object, _)| object.clone()));
            for node in 0..self.nodes.len() {
                let process = self.nodes[node].process;
                self.show(node, process, key.clone(), 30 * MS);
            }
        }
    }

    /// Lists everything, as a watch does when it starts again. What is not in the list is gone.
    fn list(&mut self, node: usize) {
        let process = self.nodes[node].process;
        for (key, (object, version)) in self.api.objects.clone() {
            self.after(0, Event::Input(node, process, LeaseInput::Seen(key, object, version)));
        }
        let mut gone: Vec<ObjectKey> = self.terms.keys().copied().map(ObjectKey::Claim).collect();
        gone.retain(|key| !self.api.objects.contains_key(key));
        for key in gone {
            self.after(0, Event::Input(node, process, LeaseInput::Gone(key)));
        }
        self.after(0, Event::Input(node, process, LeaseInput::Listed));
    }

    fn begin(&mut self, index: usize) {
        let now = self.now;
        let node = &mut self.nodes[index];
        if node.core.is_some() {
            return;
        }
        node.process += 1;
        let config = LeaseConfig {
            node: node.name.clone(),
            place: format!("machine {index}"),
            timing: node.timing,
            facts: vec![u8::try_from(index).unwrap()],
        };
        node.core = Some(LeaseCore::new(config, node.clock(now)).unwrap());
        let wanted = self.wanted.clone();
        self.input(index, Request::Wanted(wanted));
        self.list(index);
        self.input(index, LeaseInput::Tick);
    }

    pub fn start(&mut self, node: usize) {
        self.after(0, Event::Start(node));
    }

    /// Gives a key up as a speaker does: the kernel first.
    pub fn release(&mut self, node: usize, key: ClaimKey) {
        if self.nodes[node].busy_until <= self.now {
            self.nodes[node].keys.remove(&key);
            self.handle(node, Request::Release(key));
        }
    }

    /// Ends the process; the kernel goes on answering.
    pub fn kill(&mut self, node: usize) {
        let node = &mut self.nodes[node];
        (node.core, node.view) = (None, None);
        node.held.clear();
        node.process += 1;
    }

    pub fn handle(&mut self, index: usize, input: impl Into<LeaseInput>) {
        let input = input.into();
        let now = self.now;
        let node = &mut self.nodes[index];
        let (clock, process) = (node.clock(now), node.process);
        let Some(core) = &mut node.core else { return };
        let timed = matches!(input, LeaseInput::Tick);
        let is_held = core.may_wait(&input) && self.rng.chance(self.holds);
        node.held.push(input);
        if is_held {
            return;
        }
        let actions = core.handle_all(std::mem::take(&mut node.held), clock);
        let next = core.next_deadline();
        for action in actions {
            match action {
                LeaseAction::SetDeadline(until) => {
                    self.nodes[index].deadline = until.unwrap_or(BootTime::SILENT);
                }
                LeaseAction::Write(write) => {
                    let most = if self.rng.chance(self.loss) { 4000 * MS } else { 20 * MS };
                    let delay = self.writes_wait + self.rng.range(MS, most);
                    self.after(delay, Event::Write(index, process, write));
                }
                LeaseAction::Read(id, key) => {
                    self.after(5 * MS, Event::Read(index, process, id, key));
                }
                LeaseAction::Publish(view) => self.publish(index, view),
                LeaseAction::Stopped => self.kill(index),
                LeaseAction::DuplicateName => self.nodes[index].duplicates += 1,
            }
        }
        if let Some(next) = next.filter(|_| timed) {
            let ahead = next.since(self.nodes[index].clock(now));
            let delay = u64::try_from(ahead.as_nanos()).unwrap().clamp(MS, 100 * MS);
            self.after(delay, Event::Input(index, process, LeaseInput::Tick));
        }
    }

    fn publish(&mut self, index: usize, view: Arc<View>) {
        self.invariants.agreed_on_holders(view.claims.values());
        let process = self.nodes[index].process;
        for key in view.handovers.keys() {
            self.after(MS, Event::HandOver(index, process, *key));
        }
        let node = &mut self.nodes[index];
        for (key, claim) in node.view.iter().flat_map(|before| &before.claims) {
            if let Some(now) = view.claims.get(key) {
                self.invariants.terms_grow(key, claim.term, now.term);
            }
        }
        if view.is_settled() {
            node.keys = view.claims_of(&node.name).map(|claim| claim.key).collect();
        }
        node.view = Some(view);
    }

    pub fn input(&mut self, node: usize, input: impl Into<LeaseInput>) {
        let process = self.nodes[node].process;
        self.after(0, Event::Input(node, process, input.into()));
    }

    /// Has every node want what is wanted now.
    pub fn publish_wanted(&mut self) {
        for node in 0..self.nodes.len() {
            self.input(node, Request::Wanted(self.wanted.clone()));
        }
    }

    fn check(&mut self) {
        if self.now < self.next_check {
            return;
        }
        self.next_check = self.now + self.checks_every;
        for key in self.wanted.claims.keys() {
            let announce = self.nodes.iter().filter(|node| node.announces(key, self.now));
            let speakers: Vec<_> =
                announce.map(|node| (&node.name, node.view.as_deref())).collect();
            self.invariants.one_holder(key, self.now, &speakers, String::new);
        }
    }

    pub fn announcer(&self, key: &ClaimKey) -> Option<usize> {
        self.nodes.iter().position(|node| node.announces(key, self.now))
    }

    pub fn announcers(&self) -> Vec<Option<usize>> {
        self.wanted.claims.keys().map(|key| self.announcer(key)).collect()
    }

    pub fn all_announced(&self) -> bool {
        self.announcers().iter().all(Option::is_some)
    }

    /// Connections are back, and each watch begins with a list.
    pub fn reconnect(&mut self) {
        for node in 0..self.nodes.len() {
            if !self.nodes[node].connected {
                self.nodes[node].connected = true;
                self.list(node);
            }
        }
    }
}

/// The third machine believes that it is the first node.
pub fn with_a_duplicate(seed: u64) -> World {
    let mut world = World::new(seed);
    world.nodes[2].name = world.nodes[0].name.clone();
    world
}

/// A world in which every key has been announced, for some seconds.
pub fn settled(seed: u64) -> World {
    settled_with(World::new(seed))
}

pub fn settled_with(mut world: World) -> World {
    assert!(world.run_while(10_000 * MS, World::all_announced).is_some());
    world.run_for(4000 * MS);
    world
}
