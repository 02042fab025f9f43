//! Services that ask for several addresses of each family.
//!
//! The first of each family is found as for any other Service. The others come last, from the same pool, so
//! that nobody waits for an address because of them.

use std::collections::BTreeMap;

use super::holders::Holder;
use super::plan::Refusal;
use super::reasons::{ChangeReason, RefusalReason};
use super::request::admits;
use super::{Assignment, Planner};
use crate::observed::{ANY_BY_DHCP, IpFamily, Service, ServiceName};

impl<'a> Planner<'a> {
    /// What a Service is to have, with those of the addresses that it has now which it may keep beside that,
    /// and without those that are too many.
    pub(super) fn keep_several(
        &self,
        service: &Service,
        mut wanted: Assignment,
        held: &Assignment,
    ) -> Assignment {
        let pool = self.observed.pools.get(&wanted.pool);
        let most = match (service.address_count, pool.map(|pool| pool.kind)) {
            (Some(count), _) => count,
            (None, Some(kind)) if !kind.rules().follows_requests => 1,
            (None, _) => return wanted,
        };
        let others =
            held.addresses.iter().filter(|it| pool.is_some_and(|pool| pool.contains(**it)));
        for address in others {
            let has_family = wanted.has_family(IpFamily::of(*address));
            if has_family && !wanted.addresses.contains(address) {
                wanted.addresses.push(*address);
            }
        }
        let mut counts = BTreeMap::<IpFamily, usize>::new();
        wanted.addresses.retain(|address| {
            let count = counts.entry(IpFamily::of(*address)).or_default();
            *count += 1;
            *count <= most || service.requested.contains(address)
        });
        wanted
    }

    /// Gives Services the addresses that they ask for beside their first ones, as far as there are any.
    pub(super) fn add_addresses(
        &mut self,
        served: &[&'a Service],
        current: &BTreeMap<ServiceName, Assignment>,
    ) {
        for service in served.iter().copied() {
            let Some(count) = service.address_count.filter(|count| *count > 1) else { continue };
            let Some(has) = self.assignments.get(&service.name) else { continue };
            let pool = self.observed.pools.get(&has.pool).filter(|pool| {
                pool.is_open()
                    && !pool.contains(ANY_BY_DHCP)
                    && admits(pool, service, self.observed)
            });
            let Some(pool) = pool else { continue };
            let mut addresses = has.addresses.clone();
            let mut missing = None;
            for family in service.ip_families.iter().copied().filter(|it| has.has_family(*it)) {
                let of = |it: &&std::net::IpAddr| IpFamily::of(**it) == family;
                let known = addresses.iter().filter(of).count();
                for number in known..count {
                    let Some(address) = self.space.next_free(pool, family) else {
                        missing = Some((number, family));
                        break;
                    };
                    self.space.take(address, Holder::Known(service));
                    addresses.push(address);
                }
            }
            if let Some((number, family)) = missing {
                let message = format!(
                    "has {number} of the {count} {family} addresses that it asks for; no other is free \
                     in {}",
                    pool.name
                );
                let refusal = Refusal::new(RefusalReason::PoolsExhausted, message);
                self.refusals.entry(&service.name).or_insert(refusal);
            }
            if let Some(has) = self.assignments.get_mut(&service.name)
                && has.addresses != addresses
            {
                has.addresses = addresses;
                if current.contains_key(&service.name) {
                    self.why.entry(&service.name).or_insert(ChangeReason::Requested);
                }
            }
        }
    }
}
