//! Assigns VIPs from pools to Services.
//!
//! This is pure: it computes a plan from the observed state, the current assignments and the
//! configuration. The most important rule is that a Service keeps its address whenever this is
//! possible, because people write addresses into DNS. So Services with addresses come first, then
//! Services that request certain addresses, then all others. Read `plan` for the result and
//! `address_space` for how free addresses are found.
//!
//! MetalLB and Cilium have different rules. The kind of the pool that assigns an address decides
//! which rules apply. The greatest difference is in `sharing`. Herald differs from both products in
//! two points:
//!
//! - It tries pools of the same rank in the order of their names, and not in random order.
//! - A Service keeps its addresses if its pool closes. It also keeps them if an edit requests
//!   something impossible, or if its pool no longer selects it. In these two cases people see a
//!   refusal in the Service's status and as an Event.

mod address_space;
mod config;
mod count;
mod families;
mod holders;
mod ownership;
mod plan;
mod reasons;
mod request;
mod requested;
mod retain;
mod rules;
mod several;
mod shared_candidates;
mod sharing;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

pub use config::{Classless, Config, NodeAddresses};
pub use count::Count;
pub use plan::{Assignment, Change, Plan, Refusal};
pub use reasons::{ChangeReason, RefusalReason};

use crate::observed::{FamilyPolicy, IpFamily, Observed, Pool, PoolKind, Service, ServiceName};
use address_space::AddressSpace;
use families::NodeFamilies;
use holders::Holder;
use ownership::{Left, Ownership};

/// Stands in [`Assignment::pool`] if the addresses are those of nodes. No pool can have this name: names in
/// Kubernetes have no capital letters.
pub const AT_NODES: &str = "nodeAddresses";

/// The current assignments, read from the status of the Services. With Kubernetes this status is
/// the database. Addresses that are not Herald's ([`ownership`]) are not among them.
pub fn reported(observed: &Observed, config: &Config) -> BTreeMap<ServiceName, Assignment> {
    let space = AddressSpace::new(&observed.pools);
    let ownership = Ownership::new(observed, &space, config);
    let uses_nodes = config.uses_nodes(observed);
    // ServiceLB does not write down whose addresses they are.
    let is_at_nodes = |addresses: &[IpAddr]| {
        uses_nodes && observed.nodes.values().any(|node| node.has_any(addresses))
    };
    let services = observed.services.values().filter(|service| config.serves(service));
    services
        .filter_map(|service| {
            let addresses = ownership.ours(service);
            let pool = reported_pool(service, *addresses.first()?, &space, observed);
            let pool = match pool.is_empty() && is_at_nodes(&addresses) {
                true => AT_NODES.to_owned(),
                false => pool,
            };
            Some((service.name.clone(), Assignment { pool, addresses }))
        })
        .collect()
}

/// The pool of the reported addresses. If they are from several pools, it is the pool of the first
/// one. Empty if it is not known.
///
/// An annotation of the Service names the pool only if it is a MetalLB pool. Without this
/// annotation, an address that Herald or Cilium assigned is from a Cilium pool, even if a MetalLB
/// pool contains it now.
fn reported_pool(
    service: &Service,
    first: IpAddr,
    space: &AddressSpace<'_>,
    observed: &Observed,
) -> String {
    let reported = &service.reported;
    let from = reported.pool.as_deref();
    let (home, kind) = match from {
        Some(from) => (space.pool_of_held(service, first, from), Some(PoolKind::of_name(from))),
        None if reported.assigned.is_some() || reported.has_cilium_condition() => {
            let mut addresses = reported.addresses.iter();
            let of_cilium = addresses.find_map(|it| space.cilium_pool_of(service, *it));
            (of_cilium.or_else(|| space.any_pool_of(first)), Some(PoolKind::Cilium))
        }
        None => (space.any_pool_of(first), None),
    };
    // While some manifests cannot be read, the right pool may be in one of them. A pool of the
    // other kind must not take its place.
    let may_be_wrong =
        |home: &&Pool| observed.pools_incomplete && kind.is_some_and(|kind| kind != home.kind);
    let home = home.filter(|home| !may_be_wrong(home));
    home.map_or_else(|| from.unwrap_or_default().to_owned(), |pool| pool.name.clone())
}

/// Plans which Service has which addresses.
///
/// A second call with the assignments of the plan as `current` changes nothing. Assignments at nodes do not
/// count: [`crate::node_addresses`] decides about them.
#[must_use]
pub fn allocate(
    observed: &Observed,
    current: &BTreeMap<ServiceName, Assignment>,
    config: &Config,
) -> Plan {
    let mut planner = Planner {
        observed,
        space: AddressSpace::new(&observed.pools),
        assignments: BTreeMap::new(),
        refusals: BTreeMap::new(),
        why: BTreeMap::new(),
        nodes: NodeFamilies::of(observed),
        config,
        incompatible: BTreeMap::new(),
    };
    let (mut served, mut left) = (Vec::new(), Vec::new());
    let ownership = Ownership::new(observed, &planner.space, config);
    for service in observed.services.values().map(Arc::as_ref).filter(|it| config.serves(it)) {
        match ownership.left(service) {
            None => served.push(service),
            Some(Left { why }) => left.push((service, why)),
        }
    }
    // The oldest Service comes first.
    served.sort_by_key(|service| (&service.created, &service.name));
    planner.retain_current(&served, current);
    // Somebody else gives these their addresses, whatever they are.
    for (service, why) in left {
        if let Some(held) = current.get(&service.name) {
            planner.assign(service, held.clone());
        }
        planner.refusals.extend(why.map(|why| (&service.name, why)));
    }
    planner.reserve_for_others();
    planner.adjust_holders(&served);
    planner.serve_pending(&served);
    planner.add_addresses(&served, current);
    planner.finish(current)
}

struct Planner<'a> {
    observed: &'a Observed,
    space: AddressSpace<'a>,
    assignments: BTreeMap<&'a ServiceName, Assignment>,
    refusals: BTreeMap<&'a ServiceName, Refusal>,
    /// Why the assignment of a Service changes.
    why: BTreeMap<&'a ServiceName, ChangeReason>,
    nodes: NodeFamilies,
    config: &'a Config,
    /// Services that keep an address together with others although they may not share it any more.
    incompatible: BTreeMap<&'a ServiceName, Refusal>,
}

impl<'a> Planner<'a> {
    /// Changes the addresses of Services that want other ones than they have. One Service may wait
    /// for an address that another one releases, so this is repeated until nothing changes any
    /// more.
    fn adjust_holders(&mut self, served: &[&'a Service]) {
        let mut waiting: Vec<_> = served
            .iter()
            .copied()
            .filter(|service| self.assignments.contains_key(&service.name))
            .filter(|service| !self.refusals.contains_key(&service.name))
            .collect();
        loop {
            let before = waiting.len();
            waiting.retain(|service| !self.adjust(service));
            if waiting.is_empty() || waiting.len() == before {
                return;
            }
        }
    }

    /// Adjusts the addresses of one Service. Returns true if it then has what it wants. Otherwise
    /// there is a refusal.
    fn adjust(&mut self, service: &'a Service) -> bool {
        self.refusals.remove(&service.name);
        if let Err(refusal) = request::check_cluster_ips(service) {
            self.refusals.insert(&service.name, refusal);
            return false;
        }
        let Some(held) = self.assignments.get(&service.name).cloned() else { return true };
        let is_elsewhere = service.requested_pool.as_ref().is_some_and(|pool| *pool != held.pool);
        let (wanted, reason) = if !service.requested.is_empty() || service.contradiction.is_some() {
            (self.requested(service, &held), ChangeReason::Requested)
        } else if is_elsewhere {
            let found =
                request::choose_addresses(service, self.observed, &mut self.space, self.nodes);
            (found, ChangeReason::Requested)
        } else {
            let wanted = self.fit_families(service, &held);
            let is_same = wanted.as_ref().is_ok_and(|wanted| *wanted == held);
            (wanted, if is_same { ChangeReason::Requested } else { ChangeReason::Families })
        };
        let wanted = wanted.map(|wanted| self.keep_several(service, wanted, &held));
        if wanted.as_ref().is_ok_and(|wanted| *wanted != held) {
            self.why.entry(&service.name).or_insert(reason);
        }
        self.apply(service, wanted.map(|wanted| (wanted != held).then_some(wanted)))
    }

    /// The addresses that the Service requests, if it can have them.
    fn requested(
        &mut self,
        service: &'a Service,
        held: &Assignment,
    ) -> Result<Assignment, Refusal> {
        if let Some(message) = &service.contradiction {
            return Err(Refusal::new(RefusalReason::RequestContradictory, message));
        }
        let wanted = requested::requested(service, self.observed, &self.space, held)?;
        Ok(self.with_second_family(service, wanted, held))
    }

    /// Addresses that match the Service's address families, with as few changes as possible.
    fn fit_families(
        &mut self,
        service: &'a Service,
        held: &Assignment,
    ) -> Result<Assignment, Refusal> {
        let families = self.wanted(service, &held.pool);
        let mut assignment = held.clone();
        assignment.addresses.retain(|address| families.contains(&IpFamily::of(*address)));
        if !assignment.addresses.is_empty() {
            let assignment = self.with_second_family(service, assignment, held);
            if self.has_right_families(service, &assignment) {
                let both = self.both_families_elsewhere(service, &assignment, &families);
                return Ok(both.unwrap_or(assignment));
            }
        }
        // The same pool is tried first, even if it does not assign automatically: the Service
        // already has an address from it.
        let pools = &self.observed.pools;
        if let Some(pool) = pools.get(&held.pool)
            && pool.is_open()
            && let Some(found) =
                request::one_of_each_family(service, pool, &families, &mut self.space)
        {
            return Ok(found);
        }
        request::choose_addresses(service, self.observed, &mut self.space, self.nodes)
    }

    /// Addresses of both families from another pool, for a Service whose pool has just lost those of
    /// one family. By MetalLB's rules one pool must hold both, so it gives up the other address too.
    /// A Service that never had both stays where it is.
    fn both_families_elsewhere(
        &mut self,
        service: &'a Service,
        has: &Assignment,
        families: &[IpFamily],
    ) -> Option<Assignment> {
        let has_lost = self.why.get(&service.name) == Some(&ChangeReason::PoolGone);
        let is_complete = families.iter().all(|family| has.has_family(*family));
        if !has_lost
            || is_complete
            || self.kind_of(&has.pool).is_none_or(|kind| kind.rules().spans_pools)
        {
            return None;
        }
        let found = request::choose_addresses(service, self.observed, &mut self.space, self.nodes);
        found.ok().filter(|found| families.iter().all(|family| found.has_family(*family)))
    }

    /// Whether the Service has all address families that it needs, and no others.
    fn has_right_families(&self, service: &Service, held: &Assignment) -> bool {
        let families = self.wanted(service, &held.pool);
        let rules = self.kind_of(&held.pool).map(PoolKind::rules);
        if rules.is_some_and(|it| it.follows_requests) && !service.requested.is_empty() {
            return true;
        }
        // By Cilium's rules a Service keeps its address if the other family is not available.
        let any_will_do = rules.is_some_and(|it| it.assigns_in_part)
            || service.family_policy == FamilyPolicy::PreferDualStack;
        let enough = match any_will_do {
            true => !held.addresses.is_empty(),
            false => families.iter().all(|family| held.has_family(*family)),
        };
        enough && held.addresses.iter().all(|address| families.contains(&IpFamily::of(*address)))
    }

    /// The families that the Service should have, by the rules of this pool.
    fn wanted(&self, service: &Service, pool: &str) -> Vec<IpFamily> {
        families::wanted(service, self.kind_of(pool).unwrap_or_default(), self.nodes)
    }

    fn kind_of(&self, pool: &str) -> Option<PoolKind> {
        self.observed.pools.get(pool).map(|pool| pool.kind)
    }

    /// Adds an address of the second family, if the Service should have one. It is the one that the
    /// Service already has, or a new one. By MetalLB's rules it comes from the same pool. By
    /// Cilium's rules it comes from any Cilium pool, and only if the Service requests no addresses.
    fn with_second_family(
        &mut self,
        service: &Service,
        mut assignment: Assignment,
        held: &Assignment,
    ) -> Assignment {
        let Some(home) = self.observed.pools.get(&assignment.pool) else { return assignment };
        let pools: Vec<&Pool> = match home.kind.rules() {
            rules if !rules.spans_pools => vec![home],
            rules if rules.follows_requests && !service.requested.is_empty() => return assignment,
            _ => {
                let pools = self.observed.pools.values().filter(|pool| pool.kind == home.kind);
                pools.filter(|pool| request::admits(pool, service, self.observed)).collect()
            }
        };
        for family in families::wanted(service, home.kind, self.nodes) {
            if assignment.has_family(family) {
                continue;
            }
            let is_fit = |address: &&IpAddr| {
                IpFamily::of(**address) == family
                    && pools.iter().any(|pool| pool.contains(**address))
            };
            let kept = held.addresses.iter().find(is_fit).copied();
            let next = kept.or_else(|| {
                let open: Vec<_> = pools.iter().copied().filter(|pool| pool.is_open()).collect();
                self.space.next_in_pools(service, &open, family).map(|(_, address)| address)
            });
            assignment.addresses.extend(next);
        }
        assignment
    }

    /// Assigns addresses to Services that have none. Services that request certain addresses come
    /// first, so that no other Service gets these by chance.
    fn serve_pending(&mut self, served: &[&'a Service]) {
        let mut pending = Vec::new();
        for service in served.iter().copied() {
            match request::check_cluster_ips(service) {
                _ if self.assignments.contains_key(&service.name) => {}
                Ok(()) => pending.push(service),
                Err(refusal) => drop(self.refusals.insert(&service.name, refusal)),
            }
        }
        let is_asking =
            |service: &Service| !service.requested.is_empty() || service.contradiction.is_some();
        let (asking, mut any): (Vec<_>, Vec<_>) =
            pending.into_iter().partition(|service| is_asking(service));
        let nothing = Assignment { pool: String::new(), addresses: Vec::new() };
        for service in asking {
            let found = self.requested(service, &nothing);
            let _ = self.apply(service, found.map(Some));
        }
        // Next are Services that want the addresses back that they had before their pool
        // disappeared.
        any.sort_by_key(|service| service.previous.is_empty());
        for service in any {
            let found =
                request::choose_addresses(service, self.observed, &mut self.space, self.nodes);
            let found = found.map(|found| self.with_second_family(service, found, &nothing));
            let _ = self.apply(service, found.map(Some));
        }
    }

    /// Assigns what was found, if it is new. Returns true if the Service then has everything that
    /// it wants. Otherwise there is a refusal.
    fn apply(&mut self, service: &'a Service, found: Result<Option<Assignment>, Refusal>) -> bool {
        let refusal = match found {
            Ok(found) => {
                found.into_iter().for_each(|found| self.assign(service, found));
                let has = self.assignments.get(&service.name);
                has.and_then(|has| {
                    request::missing_family(service, self.observed, has, self.nodes)
                        .or_else(|| {
                            requested::missing_request(service, self.observed, has, &self.space)
                        })
                        .or_else(|| self.incompatible(service))
                        .or_else(|| {
                            request::pool_excludes_holder(service, self.observed, has, &self.space)
                        })
                })
            }
            Err(refusal) => Some(refusal),
        };
        match refusal {
            Some(refusal) => {
                self.refusals.insert(&service.name, refusal);
                false
            }
            None => true,
        }
    }

    fn assign(&mut self, service: &'a Service, assignment: Assignment) {
        let before = self.assignments.get(&service.name);
        for address in before.iter().flat_map(|before| &before.addresses) {
            self.space.release(*address, &service.name);
        }
        for address in &assignment.addresses {
            self.space.take(*address, Holder::Known(service));
        }
        self.assignments.insert(&service.name, assignment);
    }

    fn finish(self, current: &BTreeMap<ServiceName, Assignment>) -> Plan {
        // `node_addresses` decides about those at nodes.
        let current: BTreeMap<_, _> =
            current.iter().filter(|(_, assignment)| assignment.pool != AT_NODES).collect();
        let names: BTreeSet<_> =
            current.keys().copied().chain(self.assignments.keys().copied()).collect();
        let changes = names
            .into_iter()
            .filter(|name| current.get(*name).copied() != self.assignments.get(*name))
            .map(|name| Change {
                service: name.clone(),
                from: current.get(name).copied().cloned(),
                to: self.assignments.get(name).cloned(),
                reason: self.reason(name, &current),
            })
            .collect();
        let services = self.observed.services.values();
        let is_released =
            |it: &&Arc<Service>| it.reported.assigned.is_some() && !self.config.serves(it);
        let released = services.filter(is_released).map(|it| it.name.clone()).collect();
        let owned = |(name, assignment): (&ServiceName, _)| (name.clone(), assignment);
        Plan {
            assignments: self.assignments.into_iter().map(owned).collect(),
            refusals: self
                .refusals
                .into_iter()
                .map(|(name, refusal)| (name.clone(), refusal))
                .collect(),
            changes,
            released,
            binds_addresses: false,
        }
    }

    fn reason(
        &self,
        name: &ServiceName,
        current: &BTreeMap<&ServiceName, &Assignment>,
    ) -> ChangeReason {
        if let Some(reason) = self.why.get(name) {
            return *reason;
        }
        match (current.contains_key(name), self.observed.services.contains_key(name)) {
            (false, _) => ChangeReason::Pending,
            (true, true) => ChangeReason::NotServed,
            (true, false) => ChangeReason::ServiceGone,
        }
    }
}
