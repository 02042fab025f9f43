//! Which index of `BACKENDS` each backend has, and what its entry says (pure).

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use herald_ebpf_common::{
    BACKENDS, BackendEntry, HAS_SEVERAL_NAMES, IS_GONE, IS_NEW, ReverseValue4, SEVERAL, ServiceKey,
};

use crate::picture::Backend;

/// The indices in use.
#[derive(Debug, Default)]
pub(super) struct Indices {
    backends: HashMap<Backend, Index>,
    /// To find free ones.
    pub(super) used: BTreeSet<u16>,
    /// Those of them that the update under way frees. Its last writes say so in the map, so nobody
    /// may get them before.
    freed: Vec<u16>,
    pub(super) cursor: u16,
}

#[derive(Debug)]
struct Index {
    number: u16,
    users: usize,
    /// What the array `NAMES` has for it; zero if another version has written the entry.
    name: u64,
    /// Until when the pod is new to this node.
    new_until: Option<Duration>,
}

/// What is to be written for backends, by their indices.
#[derive(Debug, Default)]
pub(super) struct Changes {
    pub entries: Vec<(u16, BackendEntry)>,
    /// Of the array `NAMES`.
    pub names: Vec<(u16, u64)>,
}

/// One service that is to have its backends.
#[derive(Clone, Copy)]
pub(super) struct User<'a> {
    pub key: &'a ServiceKey,
    pub now: Duration,
    /// Until when a pod is new that had no index yet; none if none is.
    pub new_until: Option<Duration>,
}

impl Indices {
    /// Takes over an entry that a service names. Whether that is the backend's index: two of one backend could
    /// not be told apart later, so the second is let go.
    pub fn adopt(
        &mut self,
        number: u16,
        (entry, name): (&BackendEntry, u64),
        now: Duration,
    ) -> bool {
        self.used.insert(number);
        // It is over, as far as the next update knows.
        let new_until = (entry.flags & IS_NEW != 0).then_some(now);
        let new = Index { number, users: 0, name, new_until };
        let index = self.backends.entry(Backend::of_entry(entry)).or_insert(new);
        index.number == number
    }

    /// Counts one more service that has a backend.
    pub fn add_user(&mut self, backend: &Backend) {
        if let Some(index) = self.backends.get_mut(backend) {
            index.users += 1;
        }
    }

    /// How many there are.
    pub fn len(&self) -> usize {
        self.used.len()
    }

    /// A backend's.
    pub fn number(&self, backend: &Backend) -> Option<u16> {
        self.backends.get(backend).map(|index| index.number)
    }

    /// The addresses of the backends on this node.
    pub fn here(&self) -> impl Iterator<Item = IpAddr> {
        self.backends.keys().filter(|backend| backend.is_local).map(|backend| backend.address.ip())
    }

    /// Until when a backend is new to this node.
    pub fn new_until(&self, backend: &Backend) -> Option<Duration> {
        self.backends.get(backend)?.new_until
    }

    /// Gives each backend of a service an index; none at all if they do not all fit. `changes` gets what
    /// is to be written.
    pub fn acquire(
        &mut self,
        members: impl Iterator<Item = Backend> + Clone,
        user: User<'_>,
        changes: &mut Changes,
    ) -> Option<BTreeMap<SocketAddr, u16>> {
        let new = members.clone().filter(|backend| !self.backends.contains_key(backend)).count();
        if self.used.len() + new > BACKENDS as usize {
            return None;
        }
        let name = name(user.key);
        let mut numbers = BTreeMap::new();
        for backend in members {
            let number = match self.backends.get_mut(&backend) {
                Some(index) => {
                    let before = index.entry(&backend);
                    index.users += 1;
                    index.new_until = index.new_until.filter(|until| *until > user.now);
                    if index.name != name {
                        // It never has one again: a flow that the programs noted by its index may be one
                        // of the first port.
                        index.name = if index.name == 0 { name } else { SEVERAL };
                        changes.names.push((index.number, index.name));
                    }
                    let entry = index.entry(&backend);
                    if entry != before {
                        changes.entries.push((index.number, entry));
                    }
                    index.number
                }
                None => {
                    let number = self.free_number();
                    self.used.insert(number);
                    let new_until = user.new_until.filter(|_| backend.is_local);
                    let index = Index { number, users: 1, name, new_until };
                    changes.entries.push((number, index.entry(&backend)));
                    changes.names.push((number, name));
                    self.backends.insert(backend, index);
                    number
                }
            };
            numbers.insert(backend.address, number);
        }
        Some(numbers)
    }

    /// The next free index after the one given out last; there is one.
    fn free_number(&mut self) -> u16 {
        loop {
            let number = self.cursor;
            self.cursor = (self.cursor + 1) % BACKENDS as u16;
            if !self.used.contains(&number) {
                return number;
            }
        }
    }

    /// Takes a service's backends from it; the entries of those that are gone now.
    pub fn release(&mut self, members: impl Iterator<Item = Backend>) -> Vec<(u16, BackendEntry)> {
        let mut gone = Vec::new();
        for backend in members {
            let Some(index) = self.backends.get_mut(&backend) else { continue };
            index.users -= 1;
            if index.users == 0 {
                let number = index.number;
                self.backends.remove(&backend);
                self.freed.push(number);
                let entry = backend.entry();
                gone.push((number, BackendEntry { flags: entry.flags | IS_GONE, ..entry }));
            }
        }
        gone
    }

    /// Ends an update: from now on others may get what it freed.
    pub fn end_update(&mut self) {
        for number in self.freed.drain(..) {
            self.used.remove(&number);
        }
    }
}

impl Index {
    fn entry(&self, backend: &Backend) -> BackendEntry {
        let entry = backend.entry();
        let new = if self.new_until.is_some() { IS_NEW } else { 0 };
        let names = if self.name == SEVERAL { HAS_SEVERAL_NAMES } else { 0 };
        BackendEntry { flags: entry.flags | new | names, ..entry }
    }
}

/// What the clients of a service know its backends as; zero over IPv6.
pub(super) fn name(service: &ServiceKey) -> u64 {
    service.short().map_or(0, |short| ReverseValue4::new(short.vip(), short.port_be()).word())
}
