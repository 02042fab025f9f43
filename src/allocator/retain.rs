//! Decides which Services keep their current addresses, before any address is assigned.
//!
//! Services may share an address, and then an edit of one of them can break the rules for sharing.
//! The other Services must not lose the address because of this.
//!
//! If all of them still have a sharing key, their ports differ and one node can serve them, all
//! keep the address. The one that breaks the rules gets a refusal. This helps a person who edits
//! two Services one after the other: after the second edit both follow the rules again. In all
//! other cases one Service loses the address: the one without a sharing key, or the one that was
//! edited last.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use super::holders::Holder;
use super::plan::Refusal;
use super::reasons::RefusalReason;
use super::{AT_NODES, Assignment, ChangeReason, Planner, request, sharing};
use crate::observed::{PoolKind, Service, ServiceName};

impl<'a> Planner<'a> {
    /// Lets every Service keep those of its addresses that are still in a pool.
    pub(super) fn retain_current(
        &mut self,
        served: &[&'a Service],
        current: &'a BTreeMap<ServiceName, Assignment>,
    ) {
        let is_from_pool = |held: &&Assignment| held.pool != AT_NODES;
        let holding = |service: &&'a Service| {
            Some((*service, current.get(&service.name).filter(is_from_pool)?))
        };
        let mut holding: Vec<_> = served.iter().filter_map(holding).collect();
        holding.sort_by_cached_key(|(service, held)| retain_order(service, &held.pool));
        let contested: BTreeSet<_> =
            holding.into_iter().flat_map(|(service, held)| self.retain(service, held)).collect();
        for (address, kind) in contested {
            self.refuse_incompatible(address, kind);
        }
        if self.observed.services_incomplete {
            self.reserve_for_missing(current);
        }
    }

    /// Reserves addresses that Herald must not assign: those that somebody else assigned to Services,
    /// and those of Services that cannot be read.
    pub(super) fn reserve_for_others(&mut self) {
        let is_left = |it: &Service| {
            self.refusals.get(&it.name).is_some_and(|refusal| refusal.reason.is_left())
        };
        let is_others = |it: &Service| !self.config.serves(it) || is_left(it);
        let services = self.observed.services.values().filter(|it| it.load_balancer);
        for service in services.filter(|it| is_others(it)) {
            for address in &service.reported.addresses {
                if !self.space.is_held(*address) {
                    self.space.take(*address, Holder::Exclusive(&service.name));
                }
            }
        }
        for (name, addresses) in &self.observed.unreadable_services {
            for address in addresses {
                if !self.space.is_held(*address) {
                    self.space.take(*address, Holder::Exclusive(name));
                }
            }
        }
    }

    /// Reserves the addresses of Services that are missing, perhaps only because their manifest
    /// cannot be read.
    fn reserve_for_missing(&mut self, current: &'a BTreeMap<ServiceName, Assignment>) {
        let known = &self.observed.services;
        let is_missing = |(name, held): &(&ServiceName, &Assignment)| {
            !known.contains_key(*name) && held.pool != AT_NODES
        };
        for (name, held) in current.iter().filter(is_missing) {
            if held.addresses.iter().all(|address| !self.space.is_held(*address)) {
                self.refusals.insert(name, Refusal::input_incomplete("Service", &held.addresses));
                for address in &held.addresses {
                    self.space.take(*address, Holder::Exclusive(name));
                }
                self.assignments.insert(name, held.clone());
            }
        }
    }

    /// Lets one Service keep its addresses. Returns those that it shares with Services with which
    /// it may not share any more, each with the kind of pool whose rules it breaks.
    fn retain(&mut self, service: &'a Service, current: &Assignment) -> Vec<(IpAddr, PoolKind)> {
        let pool_of_held =
            |address: &IpAddr| self.space.pool_of_held(service, *address, &current.pool);
        let kind_of =
            |address: &IpAddr| pool_of_held(address).map_or(PoolKind::MetalLb, |it| it.kind);
        let is_mine = |address: &IpAddr| !self.space.clashes(service, kind_of(address), *address);
        let mine: Vec<_> = current.addresses.iter().copied().filter(is_mine).collect();
        let homes = || mine.iter().filter_map(pool_of_held);
        let kind = PoolKind::of_name(&current.pool);
        // If only some of the addresses are now in pools of the other kind, the Service gives up
        // these.
        let home = homes().find(|home| home.kind == kind).or_else(|| homes().next());
        let is_home = |address: &IpAddr| {
            let pool = pool_of_held(address);
            pool.is_some_and(|pool| home.is_some_and(|home| request::may_combine(home, pool)))
        };
        let mut kept: Vec<_> = mine.iter().copied().filter(is_home).collect();
        let mut pool = home.map_or(&current.pool, |home| &home.name);
        if mine.len() < current.addresses.len() {
            self.why.insert(&service.name, ChangeReason::HeldTwice);
        }
        let is_lost = kept.len() < mine.len() || home.is_some_and(|home| home.kind != kind);
        if is_lost && self.observed.pools_incomplete {
            // The missing pool may be in a file that cannot be read now.
            self.refusals.insert(&service.name, Refusal::input_incomplete("pool", &mine));
            (kept, pool) = (mine, &current.pool);
        } else if kept.len() < mine.len() {
            self.why.insert(&service.name, ChangeReason::PoolGone);
        } else if *pool != current.pool {
            self.why.insert(&service.name, ChangeReason::PoolRenamed);
        }
        let kinds = kept.iter().map(|address| (*address, kind_of(address)));
        let contested = kinds
            .filter(|(address, kind)| self.space.obstacle(service, *kind, *address).is_some())
            .collect();
        if !kept.is_empty() {
            self.assign(service, Assignment { pool: pool.clone(), addresses: kept });
        }
        contested
    }

    /// Adds refusals for Services that may not share this address with the others. The Services
    /// with the fewest conflicts are accepted first, and of these the one whose last edit is the
    /// oldest. Whoever is in conflict with an accepted one gets a refusal.
    fn refuse_incompatible(&mut self, address: IpAddr, kind: PoolKind) {
        let mut classes = BTreeMap::<_, Vec<&'a Service>>::new();
        for service in self.space.holders_of(address) {
            classes.entry(sharing::Class::of(kind, service)).or_default().push(service);
        }
        let count = |service: &Service| {
            let of_class = |members: &Vec<&Service>| {
                let other = members.iter().find(|member| member.name != service.name);
                let is_in_conflict =
                    |other: &&Service| sharing::class_conflict(kind, service, other).is_some();
                other.copied().filter(is_in_conflict).map_or(0, |_| members.len())
            };
            classes.values().map(of_class).sum::<usize>()
        };
        let mut holders: Vec<_> = classes.values().flatten().copied().collect();
        holders.sort_by_cached_key(|it| (count(it), last_edit(it), &it.created, &it.name));
        let mut fit: Vec<&Service> = Vec::new();
        for service in holders {
            let class_conflict = |other: &&Service| {
                Some((other.name.clone(), sharing::class_conflict(kind, service, other)?))
            };
            match fit.iter().find_map(class_conflict) {
                Some((other, why)) => {
                    let message = format!(
                        "keeps {address}, which {other} has too; they cannot share it, because {why}"
                    );
                    let refusal = Refusal::new(RefusalReason::AddressNotShared, message);
                    self.incompatible.insert(&service.name, refusal);
                }
                // All Services of one class give the same answer, so two of each class are enough.
                None => {
                    let class = sharing::Class::of(kind, service);
                    let is_alike = |it: &&&Service| sharing::Class::of(kind, it) == class;
                    if fit.iter().filter(is_alike).count() < 2 {
                        fit.push(service);
                    }
                }
            }
        }
    }

    /// The refusal of a Service that may not share one of its addresses, while others still have
    /// this address.
    pub(super) fn incompatible(&self, service: &Service) -> Option<Refusal> {
        let refusal = self.incompatible.get(&service.name)?;
        let has = self.assignments.get(&service.name)?;
        let is_contested = |address: &IpAddr| {
            let home = self.space.pool_of_held(service, *address, &has.pool);
            let kind = home.map_or(PoolKind::MetalLb, |home| home.kind);
            self.space.obstacle(service, kind, *address).is_some()
        };
        has.addresses.iter().any(is_contested).then(|| refusal.clone())
    }
}

/// The order in which Services keep an address if not all can. A Service without a sharing key
/// comes last, because it cannot share. Before it comes the Service that was edited last: all
/// shared the address before, so this edit is the cause. Among Services without a key the oldest
/// comes first.
fn retain_order(service: &Service, pool: &str) -> impl Ord + use<> {
    let has_key = sharing::Group::of(PoolKind::of_name(pool), service).is_some();
    let edited = has_key.then(|| last_edit(service));
    (Reverse(has_key), edited, service.created.clone(), service.name.clone())
}

/// A number that grows with each edit. `None` if the Service is not from an API server. (Resource
/// versions can be compared as whole numbers, see KEP-5504.)
fn last_edit(service: &Service) -> Option<u128> {
    service.resource_version.parse().ok()
}
