//! MetalLB's rules.

use super::questions::{Class, Labels, Rules};
use crate::observed::{FamilyPolicy, IpFamily, Service, TrafficPolicy};

pub const RULES: Rules = Rules {
    spans_pools: false,
    assigns_in_part: false,
    follows_requests: false,
    has_named_pools: true,
    shares_first: false,
    ends_option: "avoidBuggyIPs",
    families: |service, _| families(service),
    sharing_class,
    sharing_conflict,
    have_other_pods,
};

/// Those of the Service's cluster IPs, which the API server has chosen by `ipFamilies` and `ipFamilyPolicy`.
pub fn families(service: &Service) -> Vec<IpFamily> {
    let families = match service.ip_families[..] {
        [] => &[IpFamily::V4],
        [first, ..] if service.family_policy == FamilyPolicy::SingleStack => &[first][..],
        ref families => families,
    };
    families.to_vec()
}

fn sharing_class(service: &Service) -> Class<'_> {
    service
        .sharing_key
        .as_ref()
        .map_or(Class::Alone, |key| Class::MetalLb(key, backend_key(service)))
}

fn have_other_pods(one: &Service, other: &Service) -> bool {
    backend_key(one).zip(backend_key(other)).is_some_and(|(ours, theirs)| ours != theirs)
}

/// MetalLB lets Services of different namespaces share.
fn sharing_conflict(one: &Service, other: &Service) -> Option<&'static str> {
    match (&one.sharing_key, &other.sharing_key) {
        (Some(one), Some(other)) if one == other => {}
        _ => return Some("their allow-shared-ip keys are not the same"),
    }
    let is_same_pods = backend_key(one) == backend_key(other);
    (!is_same_pods).then_some("their traffic policies differ, or are Local for different pods")
}

/// The pods that must be the same for both Services. With the policy Local, the node that holds the
/// address needs pods of both. A Local Service without a selector is treated as if its policy were
/// Cluster, as in MetalLB.
fn backend_key(service: &Service) -> Option<&Labels> {
    let is_local = service.external_traffic_policy == TrafficPolicy::Local;
    (is_local && !service.selector.is_empty()).then_some(&service.selector)
}
