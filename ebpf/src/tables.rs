//! From pictures to map entries (pure): which indices backends get, which tables a change
//! touches, and in which order to write them so that no packet meets half of it.
//!
//! Order: new backends first, then the tables that name them, then removals. A table in several
//! chunks is written from its last to its first, which says how many there are. An index is freed
//! when no table names it and is reused as late as possible, because a packet on another CPU may
//! still be walking the old table. Read [`crate::slots`] first.

mod chunks;
mod indices;
mod others;
mod roles;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use herald_ebpf_common::{
    self as common, BackendEntry, Guess, LOCAL_SLOTS, SLOTS, ServiceKey, ServiceTable, SourceKey,
};

use self::chunks::{empty, keys, read_slots};
use self::indices::{Changes, Indices, User};
use self::others::others;
use self::roles::{Roles, Spec};
use crate::picture::{Affinity, Backend, Network, Picture, Policy, Protocol, WhenEmpty};
use crate::rendezvous::{self, Candidate};
use crate::slots::{Fate, Slots};

/// For so long a pod is new to its node. Other nodes may know it earlier, by a second at most, and send
/// requests for it; connections that the stack gets until then have this time to end.
const NEW: Duration = Duration::from_secs(10);

/// Slots become clean together, so many times in a drain time.
const SETTLINGS: u32 = 16;

/// One write to the kernel's maps.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Write {
    /// An entry of `BACKENDS`.
    Backend(u16, BackendEntry),
    /// An entry of `NAMES`.
    Name(u16, u64),
    /// A value of `SERVICES`, new or replaced: a chunk of a table.
    Service(ServiceKey, Box<ServiceTable>),
    /// A key of `SERVICES` to remove.
    NoService(ServiceKey),
}

/// What to write, and what cannot be.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Update {
    /// In this order.
    pub writes: Vec<Write>,
    /// Pods of this node that no longer serve a UDP port. Nothing on the network says that a flow of theirs is over.
    pub left: BTreeSet<(ServiceKey, SocketAddr)>,
    /// Whether a slot becomes clean: from then on its flows are its backend's, unless that does not know them.
    pub has_settled: bool,
    /// Services that keep their old table, because their backends outnumber the indices.
    pub refused: usize,
}

/// What `SERVICES` and `BACKENDS` hold now.
#[derive(Debug)]
pub struct Tables {
    /// How long a changed slot is dirty.
    drain: Duration,
    services: BTreeMap<ServiceKey, Installed>,
    indices: Indices,
    /// The lists of networks in `SOURCES`.
    lists: BTreeMap<BTreeSet<Network>, u32>,
    next_list: u32,
    /// See [`Picture::finders`].
    finders: BTreeSet<[u8; 6]>,
    /// No flow goes by them yet, so none needs to be remembered when a slot changes.
    is_unused: bool,
    /// Until when pods may come that were there before: at first not all is known of the other nodes, and
    /// maps that are new have nothing of the flows that an earlier process carried.
    settled_at: Duration,
}

#[derive(Debug)]
struct Installed {
    /// What it was made for; none for a table adopted from an earlier process.
    spec: Option<Spec>,
    /// The living backends: those of the set, and those that drain.
    members: BTreeMap<SocketAddr, Backend>,
    /// Whom this node asks for a flow, see [`others`].
    others: Option<Vec<Backend>>,
    slots: Slots,
    /// Until when it has pods that are new to this node, and whether all are.
    new: Option<(Duration, bool)>,
    /// When that is over, or a slot becomes clean.
    deadline: Option<Duration>,
    /// Other nodes may have given its slots to others for a while, and this one does not know.
    was_away: bool,
    chunks: u32,
}

impl Tables {
    /// Nothing installed.
    pub fn new(drain: Duration) -> Self {
        Self {
            drain,
            services: BTreeMap::new(),
            indices: Indices::default(),
            lists: BTreeMap::new(),
            next_list: 1,
            finders: BTreeSet::new(),
            is_unused: true,
            settled_at: Duration::ZERO,
        }
    }

    /// What an earlier process left in the maps. Its dirty slots stay so for one more drain time.
    pub fn adopt(
        drain: Duration,
        now: Duration,
        tables: impl IntoIterator<Item = (ServiceKey, ServiceTable)>,
        backend: impl Fn(u16) -> Option<(BackendEntry, u64)>,
    ) -> Self {
        let mut adopted = Self::new(drain);
        let tables: BTreeMap<ServiceKey, ServiceTable> = tables.into_iter().collect();
        for (key, first) in tables.iter().filter(|(key, _)| key.chunk == 0) {
            adopted.next_list = adopted.next_list.max(first.sources.saturating_add(1));
            let part = |key: ServiceKey| tables.get(&key);
            let mut installed = Installed {
                spec: None,
                members: BTreeMap::new(),
                others: None,
                slots: Slots::adopt(&read_slots(*key, first, part), now + drain),
                new: None,
                deadline: None,
                was_away: true,
                chunks: first.chunks,
            };
            // Pods that only keep their flows have no slot, and neither may those by which other nodes are asked.
            let listed = first.local.iter().take((first.here() + first.others()) as usize);
            let named: BTreeSet<u16> = installed.slots.named().chain(listed.copied()).collect();
            for number in named {
                let Some((entry, name)) = backend(number) else { continue };
                let backend = Backend::of_entry(&entry);
                if adopted.indices.adopt(number, (&entry, name), now)
                    && installed.members.insert(backend.address, backend).is_none()
                {
                    adopted.indices.add_user(&backend);
                }
            }
            adopted.services.insert(*key, installed);
        }
        adopted.is_unused = adopted.services.is_empty();
        adopted
    }

    /// Takes in that this node had no part in the cluster for a while. Other nodes may have given flows of its slots
    /// to others, so the next [`Tables::update`] leaves no slot clean of which it matters.
    pub fn was_away(&mut self) {
        self.services.values_mut().for_each(|installed| installed.was_away = true);
    }

    /// Whether no flow goes by them yet.
    pub fn is_unused(&self) -> bool {
        self.is_unused
    }

    /// As [`Tables::update`], before the first flow comes: the next update still finds unused tables.
    pub fn prepare(&mut self, picture: &Picture, now: Duration) -> Update {
        let is_unused = self.is_unused;
        let update = self.update(picture, now);
        self.is_unused = is_unused;
        update
    }

    /// What makes the maps equal to `picture`; nothing if they are. Slots that change are dirty
    /// for a drain time from `now`.
    pub fn update(&mut self, picture: &Picture, now: Duration) -> Update {
        let mut update = Update::default();
        let mut tables = Vec::new();
        let mut late = Vec::new();
        let mut present = 0;
        let default = Arc::default();
        let has_other_finders = self.finders != picture.finders;
        self.finders.clone_from(&picture.finders);
        for (port, set) in &picture.services {
            let policy = picture.policies.get(port).unwrap_or(&default);
            let key = port.key();
            let is_current = self.services.get(&key).is_some_and(|installed| {
                let is_due = installed.was_away
                    || installed.deadline.is_some_and(|deadline| deadline <= now);
                let is_same = |spec: &Spec| spec.set == *set && spec.policy == *policy;
                let asks_same = |spec| {
                    !has_other_finders
                        || installed.others == others(spec, port.protocol, &self.finders)
                };
                let spec = installed.spec.as_ref().filter(|spec| !is_due && is_same(spec));
                spec.is_some_and(asks_same)
            });
            if is_current {
                present += 1;
                continue;
            }
            let spec = Spec { set: Arc::clone(set), policy: Arc::clone(policy) };
            let install = Install { key, protocol: port.protocol, spec, now };
            match self.install(install, &mut update, &mut tables, &mut late) {
                Some(()) => present += 1,
                None => {
                    update.refused += 1;
                    present += usize::from(self.services.contains_key(&key));
                }
            }
        }
        if self.services.len() > present {
            self.remove_others(picture, &mut tables, &mut late);
        }
        if !self.lists.is_empty() {
            self.forget_lists();
        }
        self.indices.end_update();
        keep_last_names(&mut update.writes);
        update.writes.append(&mut tables);
        update.writes.append(&mut late);
        if self.is_unused {
            self.settled_at = now + NEW;
        }
        self.is_unused = false;
        update
    }

    /// Removes the services that a picture does not have.
    fn remove_others(&mut self, picture: &Picture, tables: &mut Vec<Write>, late: &mut Vec<Write>) {
        let wanted: BTreeSet<ServiceKey> = picture.services.keys().map(|port| port.key()).collect();
        let gone: Vec<_> = self.services.keys().filter(|k| !wanted.contains(k)).copied().collect();
        for key in gone {
            if let Some(old) = self.services.remove(&key) {
                tables.extend(keys(key, 0..old.chunks).map(Write::NoService));
                late.extend(entries(self.indices.release(old.members.into_values())));
            }
        }
    }

    /// Removes the lists of networks that no service has.
    fn forget_lists(&mut self) {
        let in_use: BTreeSet<&BTreeSet<Network>> = self
            .services
            .values()
            .filter_map(|installed| Some(&installed.spec.as_ref()?.policy.sources))
            .collect();
        self.lists.retain(|networks, _| in_use.contains(networks));
    }

    /// The lists of networks, each with its key in `SOURCES`.
    pub fn lists(&self) -> BTreeMap<BTreeSet<Network>, u32> {
        self.lists.clone()
    }

    /// Goes on with lists that are in `SOURCES` already, after [`Tables::adopt`].
    pub fn keep_lists(&mut self, lists: BTreeMap<BTreeSet<Network>, u32>) {
        let highest = lists.values().max().copied().unwrap_or(0);
        self.next_list = self.next_list.max(highest.saturating_add(1));
        self.lists = lists;
    }

    /// What `SOURCES` must hold for the services as they are.
    pub fn sources(&self) -> BTreeSet<SourceKey> {
        let keys = |(networks, list): (&BTreeSet<Network>, &u32)| {
            networks.iter().map(|network| network.key(*list)).collect::<Vec<_>>()
        };
        self.lists.iter().flat_map(keys).collect()
    }

    /// When a slot becomes clean or a pod is no longer new, for which [`Tables::update`] should be called
    /// again.
    pub fn next_deadline(&self) -> Option<Duration> {
        let due = |it: &Installed| if it.was_away { Some(Duration::ZERO) } else { it.deadline };
        self.services.values().filter_map(due).min()
    }

    /// The VIPs of all services and the addresses of their pods here, and what `VIP_FILTER` should say of each.
    pub fn guesses(&self) -> impl Iterator<Item = (common::Address, Guess)> {
        let vips = self.services.iter().map(|(key, installed)| {
            let is_by_client =
                installed.spec.as_ref().is_some_and(|it| it.policy.affinity.timeout().is_some());
            (key.vip, Guess::new(installed.chunks, is_by_client))
        });
        vips.chain(self.indices.here().map(|pod| (common::address(pod), Guess::POD)))
    }

    /// How many indices of `BACKENDS` are in use.
    pub fn backends(&self) -> usize {
        self.indices.len()
    }

    /// The keys of `SERVICES` that are in use.
    pub fn keys(&self) -> BTreeSet<ServiceKey> {
        self.services.iter().flat_map(|(key, used)| keys(*key, 0..used.chunks)).collect()
    }

    fn install(
        &mut self,
        Install { key, protocol, spec, now }: Install,
        update: &mut Update,
        tables: &mut Vec<Write>,
        late: &mut Vec<Write>,
    ) -> Option<()> {
        let mut roles = Roles::of(&spec);
        let others = others(&spec, protocol, &self.finders);
        // With `Locality::Local`, those are none of the service's otherwise.
        roles.members.extend(others.iter().flatten().map(|it| (it.address, *it)));
        let new_until = (!self.is_unused).then(|| now + NEW.min(self.drain));
        let new_until_if_settled = new_until.filter(|_| now >= self.settled_at);
        let mut changes = Changes::default();
        let user = User { key: &key, now, new_until: new_until_if_settled };
        let members = roles.members.values().copied();
        let numbers = self.indices.acquire(members, user, &mut changes)?;
        update.writes.extend(entries(changes.entries));
        update
            .writes
            .extend(changes.names.into_iter().map(|(number, name)| Write::Name(number, name)));
        let old = self.services.remove(&key);
        let mut slots = Slots::default();
        let mut before = BTreeMap::new();
        let mut unchanged = BTreeSet::new();
        if let Some(old) = old.as_ref().filter(|_| !self.is_unused) {
            slots = old.slots.clone();
            // Names of backends that live on, under which the old slots know them.
            let mut names = BTreeMap::new();
            for (address, backend) in &old.members {
                let Some(old_number) = self.indices.number(backend) else { continue };
                let number = numbers.get(address).copied().unwrap_or(old_number);
                names.insert(old_number, number);
                before.insert(number, *address);
            }
            slots.rename(&names);
            if let Some(spec) = &old.spec {
                let then = Roles::of(spec).candidates;
                unchanged = roles.candidates.iter().filter(|c| then.contains(c)).copied().collect();
            }
        }
        let wanted = assignment(&roles.candidates, &unchanged, slots.wanted(), &numbers, &before);
        let living: BTreeSet<u16> = numbers.values().copied().collect();
        let open: BTreeSet<u16> = roles.open().filter_map(|it| numbers.get(&it).copied()).collect();
        let draining: BTreeSet<u16> =
            roles.draining.iter().filter_map(|a| numbers.get(a).copied()).collect();
        let fate = |index: u16| Fate {
            lives: living.contains(&index),
            // A connectionless protocol has no first packet by which the flows that were there
            // before could be told from new ones: those of a draining backend move, so that
            // nothing new arrives there.
            precedes: protocol == Protocol::Tcp || !draining.contains(&index),
            keeps: spec.policy.affinity.timeout().filter(|_| open.contains(&index)),
        };
        // A table that is new says nothing of UDP flows that were there before. Of TCP it is enough to know who
        // had a slot meanwhile.
        let may_doubt = protocol == Protocol::Udp || !slots.is_empty();
        let was_away = old.as_ref().is_some_and(|old| old.was_away);
        let before_change = (others.is_some() && may_doubt)
            .then(|| if was_away { Slots::default() } else { slots.clone() });
        let clean_at = self.clean_at(now);
        slots.assign(wanted, now, clean_at, fate);
        if let Some(before) = before_change {
            slots.doubt(&before, now, clean_at);
        }
        update.has_settled |= old.as_ref().is_some_and(|old| slots.has_settled(&old.slots));
        let new = self.new_pods(&roles, old.as_ref(), new_until, now);
        let deadline = slots.next_deadline().into_iter().chain(new.map(|(until, _)| until)).min();
        let chunks = slots.len().div_ceil(SLOTS).max(1) as u32;
        let sources = self.list(&spec.policy.sources);
        let mut table = empty();
        table.backends = roles.candidates.len() as u32;
        table.chunks = chunks;
        table.sources = sources;
        table.flags = flags(&spec.policy, roles.drains_only);
        if let Some((_, are_all)) = new {
            table.flags |= common::HAS_NEW_PODS | if are_all { common::ALL_ARE_NEW } else { 0 };
        }
        if table.backends > 0 && sources == 0 && !roles.drains_only && new.is_none() {
            table.guess = Guess::new(chunks, spec.policy.affinity.timeout().is_some()).number();
        }
        let is_here = |address: &&SocketAddr| roles.members[*address].is_local;
        let keeping = roles.draining.iter().filter(is_here);
        let mut listed: Vec<_> =
            roles.local.iter().chain(keeping).take(LOCAL_SLOTS).copied().collect();
        let count = listed.len() as u32;
        listed.extend(others.iter().flatten().map(|it| it.address));
        for (place, backend) in table.local.iter_mut().zip(&listed) {
            *place = numbers[backend];
        }
        table.local_count = roles.local.len().min(LOCAL_SLOTS) as u32;
        table.flags |= ServiceTable::counts(count - table.local_count, listed.len() as u32 - count);
        if others.is_some() {
            table.flags |= common::SEEKS;
        }
        for (number, key) in keys(key, 0..chunks).enumerate().rev() {
            let mut part = Box::new(table);
            for (position, slot) in part.slots.iter_mut().enumerate() {
                let number = number * SLOTS + position;
                if number < slots.len() {
                    *slot = slots.slot(number);
                }
            }
            tables.push(Write::Service(key, part));
        }
        let members = roles.members;
        if let Some(old) = old {
            let has_left = |(address, backend): &(&SocketAddr, &Backend)| {
                backend.is_local && protocol == Protocol::Udp && !members.contains_key(*address)
            };
            let left = old.members.iter().filter(has_left).map(|(address, _)| (key, *address));
            update.left.extend(left);
            late.extend(keys(key, chunks..old.chunks).map(Write::NoService));
            late.extend(entries(self.indices.release(old.members.into_values())));
        }
        let installed = Installed {
            spec: Some(spec),
            members,
            others,
            slots,
            new,
            deadline,
            chunks,
            was_away: false,
        };
        self.services.insert(key, installed);
        Some(())
    }

    /// When a slot that changes now becomes clean.
    fn clean_at(&self, now: Duration) -> Duration {
        let step = (self.drain / SETTLINGS).as_nanos().max(1);
        let steps = (now + self.drain).as_nanos().div_ceil(step);
        Duration::from_nanos_u128(steps * step)
    }

    /// Until when a service has pods that are new to this node, and whether all are.
    fn new_pods(
        &self,
        roles: &Roles,
        old: Option<&Installed>,
        new_until: Option<Duration>,
        now: Duration,
    ) -> Option<(Duration, bool)> {
        let local = || roles.members.values().filter(|backend| backend.is_local);
        let all_new = || new_until.filter(|_| local().next().is_some()).map(|until| (until, true));
        let old = match old {
            Some(old) if !old.members.is_empty() || now < self.settled_at => old,
            _ => return all_new(),
        };
        let of_pods = local().filter_map(|backend| self.indices.new_until(backend)).max();
        let of_all = old.new.filter(|(until, are_all)| *are_all && *until > now);
        of_all.or_else(|| of_pods.map(|until| (until, false)))
    }

    /// The key in `SOURCES` of a list of networks.
    fn list(&mut self, networks: &BTreeSet<Network>) -> u32 {
        if networks.is_empty() {
            return 0;
        }
        if let Some(list) = self.lists.get(networks) {
            return *list;
        }
        let list = self.next_list;
        self.next_list = self.next_list.checked_add(1).unwrap_or(1);
        self.lists.insert(networks.clone(), list);
        list
    }
}

fn entries(entries: Vec<(u16, BackendEntry)>) -> impl Iterator<Item = Write> {
    entries.into_iter().map(|(number, entry)| Write::Backend(number, entry))
}

/// Leaves out the names that others replace in the same update: for a moment, replies would go by them.
fn keep_last_names(writes: &mut Vec<Write>) {
    let mut seen = BTreeSet::new();
    writes.reverse();
    writes.retain(|write| match write {
        Write::Name(number, _) => seen.insert(*number),
        _ => true,
    });
    writes.reverse();
}

/// One service to be installed.
struct Install {
    key: ServiceKey,
    protocol: Protocol,
    spec: Spec,
    now: Duration,
}

/// The winner of each slot. Where the old winner is among the `unchanged`, only the others
/// challenge it.
fn assignment(
    candidates: &[Candidate],
    unchanged: &BTreeSet<Candidate>,
    last: &[u16],
    numbers: &BTreeMap<SocketAddr, u16>,
    addresses: &BTreeMap<u16, SocketAddr>,
) -> Vec<u16> {
    let size = match candidates.len() {
        0 => 0,
        count => rendezvous::size(count),
    };
    let by_address: HashMap<SocketAddr, &Candidate> =
        unchanged.iter().map(|candidate| (candidate.address(), candidate)).collect();
    let challengers: Vec<Candidate> =
        candidates.iter().filter(|candidate| !unchanged.contains(candidate)).copied().collect();
    let incumbents: HashMap<u16, &Candidate> = addresses
        .iter()
        .filter_map(|(number, address)| Some((*number, *by_address.get(address)?)))
        .collect();
    let number = |candidate: &Candidate| numbers[&candidate.address()];
    (0..size)
        .filter_map(|slot| {
            let incumbent = (last.len() == size).then(|| incumbents.get(&last[slot])).flatten();
            match incumbent {
                Some(incumbent) => {
                    let challenger =
                        rendezvous::winner(slot, &challengers).map(|it| &challengers[it]);
                    let wins = |it: &&Candidate| rendezvous::beats(slot, it, incumbent);
                    Some(number(challenger.filter(wins).unwrap_or(incumbent)))
                }
                None => Some(number(&candidates[rendezvous::winner(slot, candidates)?])),
            }
        })
        .collect()
}

fn flags(policy: &Policy, drains_only: bool) -> u32 {
    let affinity = match policy.affinity {
        Affinity::None => 0,
        Affinity::Client { .. } => common::CLIENT_AFFINITY,
    };
    let empty = match policy.empty {
        WhenEmpty::Pass => 0,
        WhenEmpty::Reject => common::REJECT_WHEN_EMPTY,
    };
    let inside = if policy.from_inside { common::FROM_INSIDE } else { 0 };
    affinity | empty | inside | if drains_only { common::DRAINS_ONLY } else { 0 }
}

#[cfg(test)]
mod tests;
