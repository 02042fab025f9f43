//! What becomes of each Service's addresses when Herald serves it (pure): the answer of the allocator
//! itself.

use std::collections::BTreeSet;
use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;

use crate::allocator::{self, Assignment, Config};
use crate::observed::{CiliumIpam, Observed, Service, ServiceName};
use crate::reason::Clause;

/// What becomes of a Service's addresses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Forecast {
    pub service: ServiceName,
    pub before: Vec<IpAddr>,
    pub after: Vec<IpAddr>,
    /// Why they change, or why there are none.
    pub why: String,
    /// The pool of the addresses, if nothing announces it.
    pub unannounced: Option<String>,
}

impl Forecast {
    /// Whether clients that reach the Service now would not reach it any more, at any address.
    pub fn is_lost(&self) -> bool {
        !self.before.is_empty() && (self.after.is_empty() || self.unannounced.is_some())
    }
}

impl fmt::Display for Forecast {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { service, before, after, why, unannounced } = self;
        match (before.is_empty(), after.is_empty()) {
            (_, true) => write!(f, "{service} gets no address: {why}")?,
            (true, false) => write!(f, "{service} gets {}; it has no address now", list(after))?,
            (false, false) if is_same(before, after) => {
                write!(f, "{service} keeps {}", list(after))?
            }
            (false, false) => {
                write!(f, "{service} gets {} instead of {}: {why}", list(after), list(before))?;
            }
        }
        match unannounced {
            Some(pool) => write!(f, ". Nobody answers for it: nothing announces pool {pool}"),
            None => Ok(()),
        }
    }
}

/// The forecast for every Service that Herald would serve if no other load balancer ran and it had these,
/// which somebody else serves now. Those that stay with somebody else are left out.
pub fn forecast(
    cluster: &Observed,
    config: &Config,
    theirs: &BTreeSet<ServiceName>,
) -> Vec<Forecast> {
    let mut alone = cluster.clone();
    alone.other_balancers.clear();
    alone.cilium_ipam = CiliumIpam::default();
    alone.balancers_unknown = false;
    alone.taken_off.clear();
    for name in theirs {
        if let Some(service) = alone.services.get_mut(name) {
            let reported = &mut Arc::make_mut(service).reported;
            reported.assigned = Some(reported.addresses.clone());
        }
    }
    // All lists were read, so a cluster without a pool has none.
    alone.pools_incomplete = false;
    let current = allocator::reported(&alone, config);
    let plan = allocator::allocate(&alone, &current, config);
    let served =
        alone.services.values().filter(|it| config.serves(it) && !it.reported.has_others());
    let of = |service: &Service| {
        let assignment = plan.assignments.get(&service.name);
        let after = assignment.map(|it| it.addresses.clone()).unwrap_or_default();
        let refusal = plan.refusals.get(&service.name).map(|it| it.message.clone());
        let change = plan.changes.iter().find(|it| it.service == service.name);
        let change = change.map(|it| it.reason.clause());
        Forecast {
            service: service.name.clone(),
            before: service.reported.addresses.clone(),
            after,
            why: refusal.or(change).unwrap_or_default(),
            unannounced: assignment.and_then(|it| unannounced(&alone, service, it)),
        }
    };
    served.map(|service| of(service)).collect()
}

fn unannounced(observed: &Observed, service: &Service, held: &Assignment) -> Option<String> {
    let pool = observed.pools.get(&held.pool)?;
    let mut announcing = observed.advertisements.values();
    let is_announced = announcing.any(|it| it.covers(pool) && it.covers_service(service));
    (!is_announced).then(|| pool.name.clone())
}

fn is_same(before: &[IpAddr], after: &[IpAddr]) -> bool {
    let set = |list: &[IpAddr]| list.iter().copied().collect::<BTreeSet<_>>();
    set(before) == set(after)
}

fn list(addresses: &[IpAddr]) -> String {
    addresses.iter().map(ToString::to_string).collect::<Vec<_>>().join(" and ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::{observed, service_name};
    use crate::observed::{Kind, ObjectKey, OtherBalancer, Product};

    /// What is said about a Service that another load balancer has given these addresses.
    fn said(addresses: &[[u8; 4]], edit: impl FnOnce(&mut Observed)) -> (String, bool) {
        let mut cluster = observed();
        let service = Arc::make_mut(cluster.services.get_mut(&service_name()).unwrap());
        service.reported.addresses = addresses.iter().map(|it| IpAddr::from(*it)).collect();
        let object = ObjectKey {
            kind: Kind::DaemonSet,
            namespace: "metallb-system".into(),
            name: "speaker".into(),
        };
        let product = Product::MetalLb;
        let other = OtherBalancer {
            product,
            assigns: true,
            announces: true,
            takes_xdp: false,
            class: None,
        };
        cluster.other_balancers.insert(object, other);
        cluster.pools_incomplete = true;
        edit(&mut cluster);
        let theirs = [service_name()].into();
        let all = forecast(&cluster, &Config::default(), &theirs);
        assert_eq!(all.len(), 1);
        (all[0].to_string(), all[0].is_lost())
    }

    #[test]
    fn says_in_a_sentence_what_becomes_of_a_service() {
        let (ours, node) = ([192, 168, 1, 241], [192, 168, 1, 11]);
        let same = |_: &mut Observed| {};
        assert_eq!(said(&[ours], same), ("default/echo keeps 192.168.1.241".to_owned(), false));
        let (new, is_lost) = said(&[], same);
        assert_eq!(new, "default/echo gets 192.168.1.240; it has no address now");
        assert!(!is_lost);
        let (changed, is_lost) = said(&[node], same);
        let expected = "default/echo gets 192.168.1.240 instead of 192.168.1.11: no pool holds the \
                        address any more";
        assert_eq!((changed.as_str(), is_lost), (expected, false));
        let none = said(&[ours], |cluster| cluster.pools.clear());
        assert_eq!(
            none,
            ("default/echo gets no address: there is no pool of addresses".into(), true)
        );
        let silent = said(&[ours], |cluster| cluster.advertisements.clear());
        let expected = "default/echo keeps 192.168.1.241. Nobody answers for it: nothing announces pool \
                        first";
        assert_eq!(silent, (expected.to_owned(), true));
    }
}
