//! All addresses of the pools, who holds them, and which one a Service gets next.
//!
//! The work depends on the number of assigned addresses, never on the size of a pool: an IPv6 /64
//! is searched as fast as a /28. For each range a cursor remembers that no address below it is
//! free, so a search does not start at the beginning again. A released address moves the cursor
//! back. Read `holders` for the Services that share one address, and `shared_candidates` for how an
//! address to share is found.

use std::collections::BTreeMap;
use std::net::IpAddr;

use super::holders::{Holder, Holders, Obstacle};
use super::shared_candidates::SharedCandidates;
use super::sharing::Group;
use crate::observed::{AddressRange, IpFamily, Pool, PoolKind, RangeMap, Service, ServiceName};

pub(super) struct AddressSpace<'a> {
    /// The ranges of pools without a conflict, each with its pool.
    ranges: RangeMap<&'a Pool>,
    pools: &'a BTreeMap<String, Pool>,
    holders: BTreeMap<IpAddr, Holders<'a>>,
    /// For each group of Services that may share (see `sharing::Group`), its index in `shared`.
    groups: BTreeMap<Group<'a>, usize>,
    shared: Vec<SharedCandidates>,
    /// For each range, by its first address: the lowest address that may be free. `None`: no
    /// address of the range is free.
    cursors: BTreeMap<IpAddr, Option<IpAddr>>,
}

impl<'a> AddressSpace<'a> {
    pub fn new(pools: &'a BTreeMap<String, Pool>) -> Self {
        let ranges = pools
            .values()
            .filter(|pool| pool.conflict.is_none())
            .flat_map(|pool| pool.ranges.iter().map(move |range| (*range, pool)));
        Self {
            ranges: ranges.collect(),
            pools,
            holders: BTreeMap::new(),
            groups: BTreeMap::new(),
            shared: Vec::new(),
            cursors: BTreeMap::new(),
        }
    }

    /// The pool that would assign this address now.
    pub fn pool_of(&self, address: IpAddr) -> Option<&'a Pool> {
        self.range_of(address).map(|(_, pool)| pool)
    }

    /// The pool to which an address of the Service belongs. `from` is the name of the pool that
    /// assigned it. If this pool still contains the address, it is the answer, even if it is
    /// closed. Otherwise a pool of the same kind is preferred: if somebody creates a MetalLB pool
    /// over a Cilium pool, the Cilium pool closes, but its Services stay in it.
    pub fn pool_of_held(&self, service: &Service, address: IpAddr, from: &str) -> Option<&'a Pool> {
        let same = self.pools.get(from).filter(|pool| pool.contains(address));
        let alike = || match PoolKind::of_name(from) {
            PoolKind::Cilium => self.cilium_pool_of(service, address),
            PoolKind::MetalLb => None,
        };
        same.or_else(alike).or_else(|| self.any_pool_of(address))
    }

    /// A pool that contains the address. If there are several, one without a conflict.
    pub fn any_pool_of(&self, address: IpAddr) -> Option<&'a Pool> {
        let any = || self.pools.values().find(|pool| pool.contains(address));
        self.pool_of(address).or_else(any)
    }

    /// The Cilium pool that contains the address. Cilium does not record which pool assigned an
    /// address. So if several pools contain it, one that admits the Service is preferred, and then
    /// one without a conflict.
    pub fn cilium_pool_of(&self, service: &Service, address: IpAddr) -> Option<&'a Pool> {
        let of_cilium = self.pools.values().filter(|pool| pool.kind == PoolKind::Cilium);
        let mut holding: Vec<_> = of_cilium.filter(|pool| pool.contains(address)).collect();
        if holding.len() > 1 {
            // Cilium's pools do not depend on the labels of namespaces.
            let admits = |pool: &Pool| pool.admits(service, &BTreeMap::new());
            holding.sort_by_key(|pool| (!admits(pool), pool.conflict.is_some()));
        }
        holding.first().copied()
    }

    fn range_of(&self, address: IpAddr) -> Option<(AddressRange, &'a Pool)> {
        self.ranges.get(address).map(|(range, pool)| (range, *pool))
    }

    /// Whether a Service has the address.
    pub fn is_held(&self, address: IpAddr) -> bool {
        self.holders.contains_key(&address)
    }

    /// Another Service because of which this one cannot have the address, if there is one.
    pub fn obstacle(
        &self,
        service: &Service,
        kind: PoolKind,
        address: IpAddr,
    ) -> Option<Obstacle<'a>> {
        self.holders.get(&address)?.obstacle(service, kind)
    }

    /// Whether another Service has the address and the two cannot both keep it: see
    /// `Holders::clashes`.
    pub fn clashes(&self, service: &Service, kind: PoolKind, address: IpAddr) -> bool {
        self.holders.get(&address).is_some_and(|held| held.clashes(service, kind))
    }

    /// The known Services that have the address.
    pub fn holders_of(&self, address: IpAddr) -> impl Iterator<Item = &'a Service> {
        self.holders.get(&address).into_iter().flat_map(Holders::known)
    }

    pub fn take(&mut self, address: IpAddr, holder: Holder<'a>) {
        self.holders.entry(address).or_default().add(holder);
        let Holder::Known(service) = holder else { return };
        let range = self.range_of(address).map(|(range, _)| range);
        for group in PoolKind::ALL.into_iter().filter_map(|kind| Group::of(kind, service)) {
            let index = *self.groups.entry(group).or_insert(self.shared.len());
            if index == self.shared.len() {
                self.shared.push(SharedCandidates::default());
            }
            self.shared[index].add(address, range);
        }
    }

    pub fn release(&mut self, address: IpAddr, name: &ServiceName) {
        let range = self.range_of(address).map(|(range, _)| range);
        let Some(held) = self.holders.get_mut(&address) else { return };
        let last = held.remove(name);
        let is_free = held.is_empty();
        // All Services that share the address are in one group by the rules of its pool's kind, so
        // the last one is enough to find the group. (After an edit a Service may be in another
        // group. Then a search in the old group checks this address once in vain.)
        if let Some(Holder::Known(service)) = last {
            for group in PoolKind::ALL.into_iter().filter_map(|kind| Group::of(kind, service)) {
                let Some(index) = self.groups.get(&group) else { continue };
                let shared = &mut self.shared[*index];
                match (is_free, range) {
                    (true, _) => shared.remove(address),
                    (false, Some(range)) => shared.release(address, range, service.listeners()),
                    (false, None) => {}
                }
            }
        }
        if !is_free {
            return;
        }
        self.holders.remove(&address);
        if let Some(range) = range
            && let Some(cursor) = self.cursors.get_mut(&range.first())
        {
            *cursor = Some(cursor.map_or(address, |cursor| cursor.min(address)));
        }
    }

    /// The address that the Service gets from the pool. By MetalLB's rules it is the first address,
    /// in the order of the pool's ranges, that is free or can be shared. By Cilium's rules an
    /// address that can be shared comes before all free ones.
    pub fn next_in_pool(
        &mut self,
        service: &Service,
        pool: &Pool,
        family: IpFamily,
    ) -> Option<IpAddr> {
        let shared = self.next_shared(service, pool, family);
        if shared.is_some() && pool.kind.rules().shares_first {
            return shared;
        }
        let free = self.next_free(pool, family);
        [shared, free].into_iter().flatten().min_by_key(|address| order_key(pool, *address))
    }

    /// The address that the Service gets from pools of one kind, and its pool. The pools are tried
    /// one after the other, as in `next_in_pool`. But by Cilium's rules an address that can be
    /// shared in any of the pools comes before a free one in the first pool.
    pub fn next_in_pools<'p>(
        &mut self,
        service: &Service,
        pools: &[&'p Pool],
        family: IpFamily,
    ) -> Option<(&'p Pool, IpAddr)> {
        let mut sharing = pools.iter().copied().filter(|pool| pool.kind.rules().shares_first);
        let shared =
            sharing.find_map(|pool| Some((pool, self.next_shared(service, pool, family)?)));
        shared.or_else(|| {
            let mut pools = pools.iter().copied();
            pools.find_map(|pool| Some((pool, self.next_in_pool(service, pool, family)?)))
        })
    }

    fn next_shared(&mut self, service: &Service, pool: &Pool, family: IpFamily) -> Option<IpAddr> {
        let index = *self.groups.get(&Group::of(pool.kind, service)?)?;
        let (shared, holders) = (&mut self.shared[index], &self.holders);
        let ranges = pool.ranges.iter().filter(|range| range.family() == family);
        ranges.into_iter().find_map(|range| {
            shared.next(service, *range, |address| {
                let held = holders.get(&address);
                let is_fit = !is_left_out(pool, address)
                    && held.is_none_or(|held| held.obstacle(service, pool.kind).is_none());
                let is_in_use = move |listener| {
                    held.is_some_and(|held| held.is_in_use(listener, &service.name))
                };
                (is_fit, is_in_use)
            })
        })
    }

    /// The lowest free address of the family, range by range in the order the pool lists them.
    pub fn next_free(&mut self, pool: &Pool, family: IpFamily) -> Option<IpAddr> {
        let ranges = pool.ranges.iter().filter(|range| range.family() == family);
        ranges.into_iter().find_map(|range| self.next_free_in(*range, pool))
    }

    fn next_free_in(&mut self, range: AddressRange, pool: &Pool) -> Option<IpAddr> {
        let cursor = self.cursors.entry(range.first()).or_insert(Some(range.first()));
        while let Some(address) = *cursor {
            if !is_left_out(pool, address) && !self.holders.contains_key(&address) {
                return Some(address);
            }
            *cursor = range.after(address);
        }
        None
    }
}

/// A key that sorts addresses in the order of the pool's ranges.
fn order_key(pool: &Pool, address: IpAddr) -> (Option<usize>, IpAddr) {
    (pool.ranges.iter().position(|range| range.contains(address)), address)
}

/// Whether the pool never assigns the address. By Cilium's option these are the first and last
/// address of a network, by MetalLB's option addresses that end in .0 or .255. Some old devices
/// treat them as addresses of the network itself.
pub(super) fn is_left_out(pool: &Pool, address: IpAddr) -> bool {
    match address {
        IpAddr::V4(v4) if pool.avoid_buggy && matches!(v4.octets()[3], 0 | 255) => true,
        address => pool.left_out.contains(&address),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::observed::{
        CiliumSharing, Grants, Protocol, ServicePort, TargetPort, TrafficPolicy,
    };

    #[test]
    fn a_released_address_is_the_next_free_one_again() {
        let ip = |text: &str| text.parse::<IpAddr>().unwrap();
        let range = AddressRange::new(ip("2001:db8::"), ip("2001:db8::ffff:ffff:ffff:ffff"));
        let ranges = range.into_iter().collect();
        let pool = Pool { name: "p".into(), ranges, auto_assign: true, ..Pool::default() };
        let pools = BTreeMap::from([("p".to_owned(), pool.clone())]);
        let service = Service::default();
        let mut space = AddressSpace::new(&pools);
        for expected in ["2001:db8::", "2001:db8::1", "2001:db8::2"] {
            assert_eq!(space.next_in_pool(&service, &pool, IpFamily::V6), Some(ip(expected)));
            space.take(ip(expected), Holder::Known(&service));
        }
        space.release(ip("2001:db8::1"), &service.name);
        assert_eq!(space.next_in_pool(&service, &pool, IpFamily::V6), Some(ip("2001:db8::1")));
        assert_eq!(space.next_in_pool(&service, &pool, IpFamily::V4), None);
    }

    /// The expected result of `next_shared`, found by a check against every holder.
    fn naive(
        space: &AddressSpace<'_>,
        held: &[(IpAddr, &Service)],
        one: &Service,
        pool: &Pool,
    ) -> Option<IpAddr> {
        let mut sharers = BTreeMap::<IpAddr, Vec<&Service>>::new();
        for (address, other) in held {
            sharers.entry(*address).or_default().push(other);
        }
        let may = |others: &Vec<&Service>| {
            let obstacle =
                |other: &&Service| super::super::sharing::obstacle(pool.kind, one, other);
            !others.iter().any(|other| other.name != one.name && obstacle(other).is_some())
        };
        let fit = sharers.iter().filter(|(_, others)| may(others)).map(|(address, _)| *address);
        for (address, others) in &sharers {
            assert_eq!(space.obstacle(one, pool.kind, *address).is_none(), may(others));
        }
        fit.min_by_key(|address| order_key(pool, *address))
    }

    fn sharer() -> impl Strategy<Value = Service> {
        let ports = prop::collection::btree_set(0..4u16, 0..3);
        let local = prop::sample::select(vec![TrafficPolicy::Cluster, TrafficPolicy::Local]);
        let (key, namespace, pods) = ("[kl]", "[mn]", "[op]?");
        let grants = prop::collection::btree_set("[mn]", 0..3);
        (key, namespace, pods, any::<bool>(), local, grants, ports).prop_map(
            |(key, namespace, pods, permits_different_pods, policy, grants, ports)| Service {
                name: ServiceName::new(namespace, ""),
                sharing_key: Some(key.clone()),
                cilium_sharing: Some(CiliumSharing {
                    key,
                    grants: Grants::Named(grants),
                    permits_different_pods,
                }),
                external_traffic_policy: policy,
                selector: if pods.is_empty() {
                    BTreeMap::new()
                } else {
                    [(pods, "".into())].into()
                },
                ports: ports
                    .into_iter()
                    .map(|port| ServicePort {
                        name: String::new(),
                        protocol: Protocol::Tcp,
                        port,
                        target: TargetPort::Number(1),
                    })
                    .collect(),
                ..Service::default()
            },
        )
    }

    proptest! {
        #![proptest_config(crate::fixture::proptest_config())]

        /// Services come and go. Each new one shares the first address that all its holders allow,
        /// or gets a free one.
        #[test]
        fn shares_the_first_address_that_all_its_holders_allow(
            mut services in prop::collection::vec((sharer(), 0..4usize), 1..40),
            is_cilium in any::<bool>(),
        ) {
            for (number, (service, _)) in services.iter_mut().enumerate() {
                service.name = ServiceName::new("default", number.to_string());
            }
            let ip = |last: u8| IpAddr::from([192, 0, 2, last]);
            let ranges = vec![
                AddressRange::new(ip(100), ip(102)).unwrap(),
                AddressRange::new(ip(1), ip(60)).unwrap(),
            ];
            let kind = if is_cilium { PoolKind::Cilium } else { PoolKind::MetalLb };
            let pool = Pool { kind, name: "p".into(), ranges, auto_assign: true, ..Pool::default() };
            let pools = BTreeMap::from([("p".to_owned(), pool.clone())]);
            let mut space = AddressSpace::new(&pools);
            let mut held: Vec<(IpAddr, &Service)> = Vec::new();
            for (service, leaves) in &services {
                let expected = naive(&space, &held, service, &pool);
                prop_assert_eq!(space.next_shared(service, &pool, IpFamily::V4), expected);
                let address = expected.or_else(|| space.next_free(&pool, IpFamily::V4)).unwrap();
                space.take(address, Holder::Known(service));
                held.push((address, service));
                for _ in 0..*leaves / 3 {
                    let (address, gone) = held.swap_remove(held.len() / 2);
                    space.release(address, &gone.name);
                }
            }
        }
    }
}
