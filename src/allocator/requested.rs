//! Finds the addresses that a Service requests, or the reason why it cannot have them.

use std::net::IpAddr;

use super::Assignment;
use super::address_space::{AddressSpace, is_left_out};
use super::plan::{Refusal, list};
use super::reasons::RefusalReason;
use super::request::{admits, may_combine, rank, refuse_closed_pool};
use crate::observed::{FamilyPolicy, IpFamily, Observed, Pool, PoolKind, Service};

/// The addresses that the Service requests. `held` is what it has now. By MetalLB's rules it gets
/// all of them or none. By Cilium's it gets those that it can have, and loses none that it has while
/// others are missing; [`missing_request`] says which and why.
pub(super) fn requested(
    service: &Service,
    observed: &Observed,
    space: &AddressSpace<'_>,
    held: &Assignment,
) -> Result<Assignment, Refusal> {
    let request = Request { service, observed, space, held };
    let mut home: Option<&Pool> = None;
    let (mut found, mut refused) = (Vec::new(), None);
    for address in request.addresses() {
        match request.pool_for(address, home) {
            Ok(pool) => {
                home = home.or(Some(pool));
                found.push(address);
            }
            Err(refusal) => refused = refused.or(Some(refusal)),
        }
    }
    let pool = home.map(|pool| pool.name.clone()).unwrap_or_default();
    let Some(refusal) = refused else { return Ok(Assignment { pool, addresses: found }) };
    let assigns_in_part = |pool: &str| PoolKind::of_name(pool).rules().assigns_in_part;
    match held.addresses.is_empty() {
        _ if found.is_empty() || !assigns_in_part(&pool) => Err(refusal),
        true => Ok(Assignment { pool, addresses: found }),
        false if !assigns_in_part(&held.pool) => Err(refusal),
        false => {
            let mut kept = held.clone();
            found.retain(|address| !held.addresses.contains(address));
            kept.addresses.extend(found);
            Ok(kept)
        }
    }
}

/// The refusal of a Service that has only some of the addresses that it requests. This happens only
/// with Cilium's pools.
pub(super) fn missing_request(
    service: &Service,
    observed: &Observed,
    has: &Assignment,
    space: &AddressSpace<'_>,
) -> Option<Refusal> {
    let home = observed.pools.get(&has.pool).filter(|pool| pool.kind.rules().assigns_in_part)?;
    let request = Request { service, observed, space, held: has };
    let mut missing = request.addresses().into_iter().filter(|it| !has.addresses.contains(it));
    missing.find_map(|address| request.pool_for(address, Some(home)).err())
}

/// What the checks of a request need.
struct Request<'a> {
    service: &'a Service,
    observed: &'a Observed,
    space: &'a AddressSpace<'a>,
    held: &'a Assignment,
}

impl<'a> Request<'a> {
    /// The requested addresses, those of the preferred family first.
    fn addresses(&self) -> Vec<IpAddr> {
        let mut addresses = self.service.requested.clone();
        addresses.sort_by_key(|address| rank(self.service, IpFamily::of(*address)));
        addresses
    }

    /// The pool that gives this address to the Service. `home` is the pool of the addresses before
    /// it.
    fn pool_for(&self, address: IpAddr, home: Option<&Pool>) -> Result<&'a Pool, Refusal> {
        let is_held = self.held.addresses.contains(&address);
        let pool = match is_held {
            true => self.space.pool_of_held(self.service, address, &self.held.pool),
            false => self.space.pool_of(address),
        };
        let pool = pool.ok_or_else(|| refuse_outside_pools(self.observed, address))?;
        if let Some(home) = home.filter(|home| !may_combine(home, pool)) {
            let message = format!(
                "asks for {}, which are in the pools {} and {}; one pool must hold both",
                list(&self.addresses()),
                home.name,
                pool.name
            );
            return Err(Refusal::new(RefusalReason::AddressesInDifferentPools, message));
        }
        if home.is_none() && !pool.kind.rules().follows_requests {
            check_by_metallb(self.service, pool)?;
        }
        self.check(pool, address, is_held)?;
        Ok(pool)
    }

    fn check(&self, pool: &Pool, address: IpAddr, is_held: bool) -> Result<(), Refusal> {
        if !is_held && !pool.is_open() {
            return Err(refuse_closed_pool(pool, &format!("asks for {address}, but ")));
        }
        if !admits(pool, self.service, self.observed) {
            let message = format!("asks for {address}, but pool {} is not for it", pool.name);
            return Err(Refusal::new(RefusalReason::PoolNotForService, message));
        }
        if is_left_out(pool, address) {
            let option = pool.kind.rules().ends_option;
            let message =
                format!("asks for {address}, which pool {} leaves out ({option})", pool.name);
            return Err(Refusal::new(RefusalReason::AddressAvoided, message));
        }
        let obstacle = self.space.obstacle(self.service, pool.kind, address);
        // If the Service already has the address, `retain` has decided whether it may keep it.
        let Some(found) = obstacle.filter(|_| !is_held) else { return Ok(()) };
        let message = format!("asks for {address}, which {} has", found.holder);
        Err(match found.why {
            None => Refusal::new(RefusalReason::AddressTaken, message),
            Some(why) => {
                let message = format!("{message}; they cannot share it, because {why}");
                Refusal::new(RefusalReason::AddressNotShared, message)
            }
        })
    }
}

fn refuse_outside_pools(observed: &Observed, address: IpAddr) -> Refusal {
    match observed.pools.values().find(|pool| pool.contains(address)) {
        Some(pool) => refuse_closed_pool(pool, &format!("asks for {address}, but ")),
        None => {
            let message = format!("asks for {address}, which is in no pool");
            Refusal::new(RefusalReason::AddressOutsidePools, message)
        }
    }
}

fn check_by_metallb(service: &Service, pool: &Pool) -> Result<(), Refusal> {
    if let Some(message) = &service.metallb_contradiction {
        return Err(Refusal::new(RefusalReason::RequestContradictory, message));
    }
    if let Some(wanted) = service.requested_pool.as_ref().filter(|wanted| **wanted != pool.name) {
        let message = format!(
            "asks for {} and for pool {wanted}, but the address is in pool {}",
            list(&service.requested),
            pool.name
        );
        return Err(Refusal::new(RefusalReason::RequestContradictory, message));
    }
    check_families(service)
}

fn check_families(service: &Service) -> Result<(), Refusal> {
    let wanted = super::rules::metallb::families(service);
    let of = |family| service.requested.iter().filter(|ip| IpFamily::of(**ip) == family).count();
    let fits = service.requested.iter().all(|address| wanted.contains(&IpFamily::of(*address)));
    let enough = match service.family_policy {
        FamilyPolicy::RequireDualStack => wanted.iter().all(|family| of(*family) > 0),
        FamilyPolicy::SingleStack | FamilyPolicy::PreferDualStack => true,
    };
    if fits && enough && wanted.iter().all(|family| of(*family) <= 1) {
        return Ok(());
    }
    let families: Vec<_> = wanted.iter().map(IpFamily::to_string).collect();
    let message = format!(
        "asks for {}, but its address families are {}",
        list(&service.requested),
        families.join(" and ")
    );
    Err(Refusal::new(RefusalReason::RequestedWrongFamily, message))
}
