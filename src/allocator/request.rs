//! Finds addresses for a Service that requests none. For the others see `requested`.
//!
//! These functions only choose addresses. The planner assigns them.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use super::Assignment;
use super::address_space::{AddressSpace, is_left_out};
use super::families::{NodeFamilies, wanted};
use super::plan::{Refusal, list};
use super::reasons::RefusalReason;
use crate::observed::{FamilyPolicy, IpFamily, Observed, Pool, PoolKind, Service};

/// Whether the pool may serve the Service.
pub(super) fn admits(pool: &Pool, service: &Service, observed: &Observed) -> bool {
    let none = BTreeMap::new();
    let namespace = observed.namespaces.get(&service.name.namespace).unwrap_or(&none);
    pool.admits(service, namespace)
}

/// Refuses a Service whose cluster IPs do not match its family policy. MetalLB has this check too.
/// The API server should allow neither of the two cases.
pub(super) fn check_cluster_ips(service: &Service) -> Result<(), Refusal> {
    let families: Vec<_> = service.cluster_ips.iter().map(|ip| IpFamily::of(*ip)).collect();
    let found = list(&service.cluster_ips);
    match families[..] {
        [_] if service.family_policy == FamilyPolicy::RequireDualStack => {
            let message = format!("requires dual stack, but its only cluster address is {found}");
            Err(Refusal::new(RefusalReason::NotEnoughClusterIps, message))
        }
        [one, other] if one == other => {
            let message = format!("has the cluster addresses {found}, which are of one family");
            Err(Refusal::new(RefusalReason::ClusterIpsOfOneFamily, message))
        }
        _ => Ok(()),
    }
}

/// Whether one Service may have addresses from both pools. By MetalLB's rules all its addresses are
/// from one pool. By Cilium's rules they may be from several.
pub(super) fn may_combine(one: &Pool, other: &Pool) -> bool {
    one.kind == other.kind && (one.kind.rules().spans_pools || one.name == other.name)
}

pub(super) fn refuse_closed_pool(pool: &Pool, before: &str) -> Refusal {
    let why = match &pool.conflict {
        Some(other) => format!("is in conflict with {other}"),
        None => "is disabled".to_owned(),
    };
    Refusal::new(RefusalReason::PoolClosed, format!("{before}pool {} {why}", pool.name))
}

/// Addresses for a Service that requests none. They come from the first pool that has what the
/// Service needs. This is the pool that the Service names. If it names none, the order is: pools
/// with a serviceAllocation by priority, pools for all Services, Cilium's pools.
pub(super) fn choose_addresses(
    service: &Service,
    observed: &Observed,
    space: &mut AddressSpace<'_>,
    nodes: NodeFamilies,
) -> Result<Assignment, Refusal> {
    let pools = candidates(service, observed)?;
    if let Some(found) = previous(service, &pools, nodes, space) {
        return Ok(found);
    }
    for group in pools.chunk_by(|one, other| group(one) == group(other)) {
        let wanted = wanted(service, group[0].kind, nodes);
        let found = match group[0].kind.rules().spans_pools {
            false => from_one_pool(service, group, &wanted, space),
            true => from_any_pools(service, group, &wanted, space),
        };
        if let Some(found) = found {
            return Ok(found);
        }
    }
    let kind = pools.first().map_or(PoolKind::MetalLb, |pool| pool.kind);
    let wanted = wanted(service, kind, nodes);
    let any_will_do =
        service.family_policy == FamilyPolicy::PreferDualStack || kind.rules().assigns_in_part;
    let has = |family: &IpFamily| pools.iter().any(|pool| pool.has_family(*family));
    let needed = match any_will_do {
        true => {
            let first = wanted.iter().position(has).unwrap_or(0);
            &wanted[first..=first]
        }
        false => &wanted[..],
    };
    Err(why_nothing_found(service, observed, &pools, needed))
}

fn group(pool: &Pool) -> (PoolKind, bool) {
    (pool.kind, pool.allocation.is_some())
}

/// The pools that may serve a Service that requests no address, in the order in which they are
/// tried.
fn candidates<'a>(service: &Service, observed: &'a Observed) -> Result<Vec<&'a Pool>, Refusal> {
    let Some(name) = &service.requested_pool else {
        let pools = observed.pools.values().filter(|pool| pool.auto_assign && pool.is_open());
        let mut pools: Vec<_> = pools.filter(|pool| admits(pool, service, observed)).collect();
        pools.sort_by_key(|pool| (pool.rank(), &pool.name));
        return Ok(pools);
    };
    let Some(pool) = observed.pools.get(name).filter(|pool| pool.kind.rules().has_named_pools)
    else {
        let message = format!("asks for pool {name}, which does not exist");
        return Err(Refusal::new(RefusalReason::UnknownPool, message));
    };
    if !admits(pool, service, observed) {
        let message = format!("asks for pool {name}, which is not for it");
        return Err(Refusal::new(RefusalReason::PoolNotForService, message));
    }
    Ok(vec![pool])
}

/// The addresses that the Service had before its pool disappeared, or before its status was lost (some
/// backups bring back annotations alone), if they are available. An annotation names them, which the
/// Service's author can write too. So they are no more than a wish: the Service gets one of each family,
/// from a pool that would serve it anyway.
fn previous(
    service: &Service,
    pools: &[&Pool],
    nodes: NodeFamilies,
    space: &AddressSpace<'_>,
) -> Option<Assignment> {
    let before = match service.previous.as_slice() {
        [] => service.reported.assigned.as_deref()?,
        previous => previous,
    };
    let first = before.first()?;
    let pool = pools.iter().find(|pool| pool.contains(*first))?;
    let wanted = wanted(service, pool.kind, nodes);
    let is_fit = |address: &IpAddr| {
        pool.contains(*address)
            && wanted.contains(&IpFamily::of(*address))
            && !is_left_out(pool, *address)
            && space.obstacle(service, pool.kind, *address).is_none()
    };
    let families: BTreeSet<_> = before.iter().map(|it| IpFamily::of(*it)).collect();
    let is_one_of_each = families.len() == before.len();
    let enough = service.family_policy != FamilyPolicy::RequireDualStack
        || pool.kind.rules().assigns_in_part
        || wanted.iter().all(|family| families.contains(family));
    let mut addresses = before.to_vec();
    addresses.sort_by_key(|address| rank(service, IpFamily::of(*address)));
    (is_one_of_each && enough && addresses.iter().all(is_fit))
        .then(|| Assignment { pool: pool.name.clone(), addresses })
}

fn from_one_pool(
    service: &Service,
    pools: &[&Pool],
    wanted: &[IpFamily],
    space: &mut AddressSpace<'_>,
) -> Option<Assignment> {
    let found = pools.iter().find_map(|pool| one_of_each_family(service, pool, wanted, space));
    if found.is_some() || service.family_policy != FamilyPolicy::PreferDualStack {
        return found;
    }
    // The preferred family comes first, in whatever pool it is.
    wanted.iter().find_map(|family| {
        pools.iter().find_map(|pool| one_of_each_family(service, pool, &[*family], space))
    })
}

/// An address of each family, from the first pool that has one. A family that no pool has is left
/// out, as in Cilium. An address that can be shared comes before a free one, in whatever pool it
/// is.
fn from_any_pools(
    service: &Service,
    pools: &[&Pool],
    wanted: &[IpFamily],
    space: &mut AddressSpace<'_>,
) -> Option<Assignment> {
    let mut found: Option<Assignment> = None;
    for family in wanted {
        match (space.next_in_pools(service, pools, *family), &mut found) {
            (Some((_, address)), Some(found)) => found.addresses.push(address),
            (Some((pool, address)), None) => {
                found = Some(Assignment { pool: pool.name.clone(), addresses: vec![address] });
            }
            (None, _) => {}
        }
    }
    found
}

/// The refusal of a Service that requires both families and has only one. This happens only with
/// Cilium's pools: MetalLB's assign both families or none.
pub(super) fn missing_family(
    service: &Service,
    observed: &Observed,
    has: &Assignment,
    nodes: NodeFamilies,
) -> Option<Refusal> {
    let pool = observed.pools.get(&has.pool).filter(|pool| pool.kind.rules().assigns_in_part)?;
    if service.family_policy != FamilyPolicy::RequireDualStack || !service.requested.is_empty() {
        return None;
    }
    let mut missing = wanted(service, pool.kind, nodes);
    missing.retain(|family| !has.has_family(*family));
    let missing = missing.first()?;
    let mut pools = candidates(service, observed).unwrap_or_default();
    pools.retain(|pool| pool.kind.rules().assigns_in_part);
    Some(why_nothing_found(service, observed, &pools, &[*missing]))
}

/// The refusal of a Service that keeps an address although the pool does not select it any more.
/// The Service would get no new address from this pool. So the person who edited the labels or the
/// pool should know.
pub(super) fn pool_excludes_holder(
    service: &Service,
    observed: &Observed,
    has: &Assignment,
    space: &AddressSpace<'_>,
) -> Option<Refusal> {
    let addresses = has.addresses.iter();
    let mut homes =
        addresses.filter_map(|it| Some((it, space.pool_of_held(service, *it, &has.pool)?)));
    let (address, pool) = homes.find(|(_, pool)| !admits(pool, service, observed))?;
    let message = format!("keeps {address}, but pool {} is not for it any more", pool.name);
    Some(Refusal::new(RefusalReason::PoolNotForService, message))
}

/// One address of each family, from this pool.
pub(super) fn one_of_each_family(
    service: &Service,
    pool: &Pool,
    families: &[IpFamily],
    space: &mut AddressSpace<'_>,
) -> Option<Assignment> {
    let addresses: Option<Vec<IpAddr>> =
        families.iter().map(|family| space.next_in_pool(service, pool, *family)).collect();
    Some(Assignment { pool: pool.name.clone(), addresses: addresses? })
}

fn why_nothing_found(
    service: &Service,
    observed: &Observed,
    pools: &[&Pool],
    wanted: &[IpFamily],
) -> Refusal {
    if observed.pools.is_empty() {
        return Refusal::new(RefusalReason::NoPool, "there is no pool of addresses");
    }
    if pools.is_empty() {
        let all = observed.pools.values();
        let automatic: Vec<_> = all.filter(|pool| pool.auto_assign).collect();
        if automatic.is_empty() {
            let message = "no pool assigns addresses by itself (autoAssign); the Service can ask \
                           for an address of a pool";
            return Refusal::new(RefusalReason::NoAutomaticPool, message);
        }
        return match automatic.iter().find(|pool| !pool.is_open()) {
            Some(pool) if automatic.iter().all(|pool| !pool.is_open()) => {
                refuse_closed_pool(pool, "")
            }
            _ => {
                let message = "no pool is for it: each selects other Services or namespaces";
                Refusal::new(RefusalReason::PoolNotForService, message)
            }
        };
    }
    let fitting: Vec<_> = pools
        .iter()
        .filter(|pool| wanted.iter().all(|family| pool.has_family(*family)))
        .map(|pool| pool.name.as_str())
        .collect();
    if !fitting.is_empty() {
        let message = format!("no address is free in {}", fitting.join(", "));
        return Refusal::new(RefusalReason::PoolsExhausted, message);
    }
    let which = match &service.requested_pool {
        Some(name) => format!("pool {name} does not have"),
        None if wanted.len() > 1 => "no single pool that assigns by itself has both".to_owned(),
        None => "no pool that assigns by itself has".to_owned(),
    };
    match wanted {
        [family] => {
            Refusal::new(RefusalReason::NoPoolOfFamily, format!("{which} {family} addresses"))
        }
        _ => {
            let message = format!("{which} IPv4 and IPv6 addresses");
            Refusal::new(RefusalReason::NoDualStackPool, message)
        }
    }
}

/// The place of the family in the Service's order of preference.
pub(super) fn rank(service: &Service, family: IpFamily) -> usize {
    service.ip_families.iter().position(|known| *known == family).unwrap_or(usize::MAX)
}
