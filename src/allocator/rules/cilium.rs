//! Cilium's rules.
//!
//! It goes by the families that its own options enable, which Herald does not know. A family counts as enabled if a
//! Node has an address of it, or the Service a cluster IP. If there are neither, both are.

use super::metallb;
use super::questions::{Class, NodeFamilies, Rules};
use crate::observed::{CiliumSharing, FamilyPolicy, Grants, IpFamily, Service, TrafficPolicy};

pub const RULES: Rules = Rules {
    spans_pools: true,
    assigns_in_part: true,
    follows_requests: true,
    has_named_pools: false,
    shares_first: true,
    ends_option: "allowFirstLastIPs",
    families,
    sharing_class,
    sharing_conflict,
    have_other_pods,
};

/// SingleStack: the first listed family, even if it is not enabled.
/// PreferDualStack: the listed families that are enabled. RequireDualStack: all enabled families.
fn families(service: &Service, nodes: NodeFamilies) -> Vec<IpFamily> {
    let is_enabled = |family: &IpFamily| nodes.enables(*family, service);
    let listed = metallb::families(service);
    let first = listed[0];
    let mut families = match service.family_policy {
        FamilyPolicy::SingleStack if service.has_default_families => {
            vec![IpFamily::V4, IpFamily::V6]
        }
        FamilyPolicy::SingleStack => return vec![first],
        FamilyPolicy::PreferDualStack => listed,
        FamilyPolicy::RequireDualStack => vec![first, first.other()],
    };
    families.retain(is_enabled);
    if families.is_empty() {
        families.push(first);
    }
    if service.family_policy == FamilyPolicy::SingleStack {
        families.truncate(1);
    }
    families
}

fn sharing_class(service: &Service) -> Class<'_> {
    let Some(sharing) = &service.cilium_sharing else { return Class::Alone };
    let grants = match &sharing.grants {
        Grants::Every => None,
        Grants::Named(names) => Some(names),
    };
    let pods =
        (service.external_traffic_policy == TrafficPolicy::Local).then_some(&service.selector);
    Class::Cilium(
        &sharing.key,
        &service.name.namespace,
        grants,
        sharing.permits_different_pods,
        pods,
    )
}

fn have_other_pods(one: &Service, other: &Service) -> bool {
    let permits =
        |it: &Service| it.cilium_sharing.as_ref().is_some_and(|it| it.permits_different_pods);
    let are_same = !one.selector.is_empty() && one.selector == other.selector;
    !(are_same || permits(one) && permits(other))
}

fn sharing_conflict(one: &Service, other: &Service) -> Option<&'static str> {
    let (Some(ours), Some(theirs)) = (&one.cilium_sharing, &other.cilium_sharing) else {
        return Some("their sharing keys are not the same");
    };
    if ours.key != theirs.key {
        return Some("their sharing keys are not the same");
    }
    let is_same_namespace = one.name.namespace == other.name.namespace;
    let do_both_grant = grants(ours, other) && grants(theirs, one);
    if !is_same_namespace && !do_both_grant {
        return Some("their namespaces do not both allow it");
    }
    if one.external_traffic_policy != other.external_traffic_policy {
        return Some("their traffic policies differ");
    }
    (one.external_traffic_policy == TrafficPolicy::Local && have_other_pods(one, other))
        .then_some("their traffic policy is Local and their pods are not the same")
}

fn grants(sharing: &CiliumSharing, to: &Service) -> bool {
    match &sharing.grants {
        Grants::Every => true,
        Grants::Named(names) => names.contains(&to.name.namespace),
    }
}
