//! The Services that hold one address, and whether another Service may share it.
//!
//! Thousands of Services may share one address. A check against each of them would be slow. All
//! Services of one class (see `sharing::Class`) give the same answer, so only one of each class is
//! checked, and then the ports in use.

use std::collections::{BTreeMap, BTreeSet};

use super::sharing::{self, Class};
use crate::observed::{Listener, PoolKind, Service, ServiceName};

/// A Service that has the address.
#[derive(Clone, Copy)]
pub(super) enum Holder<'a> {
    Known(&'a Service),
    /// A Service that shares with nobody, because only its name is known.
    Exclusive(&'a ServiceName),
}

impl<'a> Holder<'a> {
    pub fn name(self) -> &'a ServiceName {
        match self {
            Self::Known(service) => &service.name,
            Self::Exclusive(name) => name,
        }
    }
}

/// Why a Service cannot have an address.
pub(super) struct Obstacle<'a> {
    /// Another Service that has it.
    pub holder: &'a ServiceName,
    /// Why the two cannot share it. `None` if one of them has no sharing key: then it is clear that
    /// they do not share.
    pub why: Option<&'static str>,
}

/// All Services that have one address.
#[derive(Default)]
pub(super) struct Holders<'a> {
    holders: BTreeMap<&'a ServiceName, Holder<'a>>,
    /// Exists only if there are several holders. Most addresses have one.
    index: Option<Box<Index<'a>>>,
}

/// The same holders, sorted by what a check needs.
#[derive(Default)]
struct Index<'a> {
    exclusive: BTreeSet<&'a ServiceName>,
    /// By class, for each kind of pool.
    classes: [BTreeMap<Class<'a>, BTreeSet<&'a ServiceName>>; 2],
    listeners: BTreeMap<Listener, BTreeSet<&'a ServiceName>>,
}

impl<'a> Holders<'a> {
    pub fn is_empty(&self) -> bool {
        self.holders.is_empty()
    }

    pub fn add(&mut self, holder: Holder<'a>) {
        if let Some(before) = self.holders.insert(holder.name(), holder)
            && let Some(index) = &mut self.index
        {
            index.remove(before);
        }
        match &mut self.index {
            Some(index) => index.add(holder),
            None if self.holders.len() > 1 => {
                let mut index = Box::<Index<'_>>::default();
                self.holders.values().for_each(|holder| index.add(*holder));
                self.index = Some(index);
            }
            None => {}
        }
    }

    pub fn remove(&mut self, name: &ServiceName) -> Option<Holder<'a>> {
        let holder = self.holders.remove(name)?;
        if let Some(index) = &mut self.index {
            index.remove(holder);
        }
        Some(holder)
    }

    /// Another holder because of which the Service cannot have the address, if there is one.
    pub fn obstacle(&self, service: &Service, kind: PoolKind) -> Option<Obstacle<'a>> {
        let names = match &self.index {
            None => self.holders.keys().next().copied(),
            Some(index) => index.first_obstacle(service, kind, &self.holders),
        };
        let holder = self.holders.get(names.filter(|name| **name != service.name)?)?;
        match *holder {
            Holder::Known(other) => {
                let why = sharing::obstacle(kind, service, other)?;
                let both =
                    sharing::is_asked_for(kind, service) && sharing::is_asked_for(kind, other);
                Some(Obstacle { holder: &other.name, why: both.then_some(why) })
            }
            Holder::Exclusive(name) => Some(Obstacle { holder: name, why: None }),
        }
    }

    /// Whether the Service and another holder cannot both keep the address, not even for a while.
    /// This is so if one of them does not share, if both listen on the same port, or if there may
    /// be no node that can serve both.
    pub fn clashes(&self, service: &Service, kind: PoolKind) -> bool {
        let mut others = self.holders.values().filter(|holder| *holder.name() != service.name);
        if !sharing::is_asked_for(kind, service) {
            return others.next().is_some();
        }
        match &self.index {
            Some(index) => index.clashes(service, kind, &self.holders),
            None => others.any(|holder| match holder {
                Holder::Known(other) => {
                    !sharing::is_asked_for(kind, other)
                        || sharing::may_lack_common_node(kind, service, other)
                        || !service.ports_differ(other)
                }
                Holder::Exclusive(_) => true,
            }),
        }
    }

    /// The holders of which more than the name is known.
    pub fn known(&self) -> impl Iterator<Item = &'a Service> {
        self.holders.values().filter_map(|holder| match *holder {
            Holder::Known(service) => Some(service),
            Holder::Exclusive(_) => None,
        })
    }

    /// Whether another Service than `name` listens on this protocol and port.
    pub fn is_in_use(&self, listener: Listener, name: &ServiceName) -> bool {
        let is_other = |other: &ServiceName| other != name;
        match &self.index {
            Some(index) => {
                let users = index.listeners.get(&listener);
                users.is_some_and(|users| users.iter().any(|user| is_other(user)))
            }
            None => self.holders.values().any(|holder| match holder {
                Holder::Known(other) => is_other(&other.name) && other.listens_on(listener),
                Holder::Exclusive(_) => false,
            }),
        }
    }
}

impl<'a> Index<'a> {
    fn add(&mut self, holder: Holder<'a>) {
        let service = match holder {
            Holder::Known(service) => service,
            Holder::Exclusive(name) => {
                self.exclusive.insert(name);
                return;
            }
        };
        for (classes, kind) in self.classes.iter_mut().zip(PoolKind::ALL) {
            classes.entry(Class::of(kind, service)).or_default().insert(&service.name);
        }
        for listener in service.listeners() {
            self.listeners.entry(listener).or_default().insert(&service.name);
        }
    }

    fn remove(&mut self, holder: Holder<'a>) {
        let service = match holder {
            Holder::Known(service) => service,
            Holder::Exclusive(name) => {
                self.exclusive.remove(name);
                return;
            }
        };
        for (classes, kind) in self.classes.iter_mut().zip(PoolKind::ALL) {
            let class = Class::of(kind, service);
            if let Some(names) = classes.get_mut(&class) {
                names.remove(&service.name);
                if names.is_empty() {
                    classes.remove(&class);
                }
            }
        }
        for listener in service.listeners() {
            if let Some(names) = self.listeners.get_mut(&listener) {
                names.remove(&service.name);
            }
        }
    }

    fn clashes(
        &self,
        service: &Service,
        kind: PoolKind,
        holders: &BTreeMap<&'a ServiceName, Holder<'a>>,
    ) -> bool {
        let other = |names: &BTreeSet<&'a ServiceName>| {
            names.iter().copied().find(|name| **name != service.name)
        };
        let at = PoolKind::ALL.iter().position(|known| *known == kind).unwrap_or_default();
        let alone = self.classes[at].get(&Class::Alone).and_then(other);
        let lacks_common_node = |name: &ServiceName| match holders.get(name) {
            Some(Holder::Known(one)) => sharing::may_lack_common_node(kind, service, one),
            _ => false,
        };
        let is_listening = |listener| self.listeners.get(&listener).and_then(other).is_some();
        other(&self.exclusive).or(alone).is_some()
            || self.classes[at].values().filter_map(other).any(lacks_common_node)
            || service.listeners().any(is_listening)
    }

    /// A holder because of which the Service cannot have the address, if there is one.
    fn first_obstacle(
        &self,
        service: &Service,
        kind: PoolKind,
        holders: &BTreeMap<&'a ServiceName, Holder<'a>>,
    ) -> Option<&'a ServiceName> {
        let other = |names: &BTreeSet<&'a ServiceName>| {
            names.iter().copied().find(|name| **name != service.name)
        };
        if let Some(exclusive) = other(&self.exclusive) {
            return Some(exclusive);
        }
        let at = PoolKind::ALL.iter().position(|known| *known == kind).unwrap_or_default();
        let mut of_classes = self.classes[at].values().filter_map(other);
        let is_incompatible = |name: &&ServiceName| match holders.get(*name) {
            Some(Holder::Known(one)) => sharing::obstacle(kind, service, one).is_some(),
            _ => false,
        };
        let incompatible = of_classes.find(is_incompatible);
        incompatible
            .or_else(|| service.listeners().find_map(|it| self.listeners.get(&it).and_then(other)))
    }
}
