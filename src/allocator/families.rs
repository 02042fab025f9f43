//! Which address families a Service should have, by the rules of the pool's kind.

pub(super) use super::rules::NodeFamilies;
use crate::observed::{IpFamily, PoolKind, Service};

/// The preferred one first. There is always at least one.
pub(super) fn wanted(service: &Service, kind: PoolKind, nodes: NodeFamilies) -> Vec<IpFamily> {
    (kind.rules().families)(service, nodes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::observed::FamilyPolicy::{self, PreferDualStack, RequireDualStack, SingleStack};
    use IpFamily::{V4, V6};

    const NEITHER: NodeFamilies = NodeFamilies { v4: false, v6: false };
    const ONLY_V4: NodeFamilies = NodeFamilies { v4: true, v6: false };
    const ONLY_V6: NodeFamilies = NodeFamilies { v4: false, v6: true };

    fn service(family_policy: FamilyPolicy, families: &[IpFamily]) -> Service {
        let has_default_families = families.is_empty();
        let ip_families = if has_default_families { vec![V4] } else { families.to_vec() };
        Service { ip_families, family_policy, has_default_families, ..Service::default() }
    }

    #[test]
    fn cilium_uses_listed_and_enabled_families() {
        let table: [(FamilyPolicy, &[IpFamily], NodeFamilies, &[IpFamily]); 11] = [
            (SingleStack, &[], NEITHER, &[V4]),
            (SingleStack, &[], ONLY_V4, &[V4]),
            (SingleStack, &[], ONLY_V6, &[V6]),
            (SingleStack, &[V6], ONLY_V4, &[V6]),
            (SingleStack, &[V4, V6], ONLY_V6, &[V4]),
            (PreferDualStack, &[V6, V4], NEITHER, &[V6, V4]),
            (PreferDualStack, &[V4, V6], ONLY_V6, &[V6]),
            (PreferDualStack, &[V4], NEITHER, &[V4]),
            (RequireDualStack, &[V4, V6], NEITHER, &[V4, V6]),
            (RequireDualStack, &[V6], NEITHER, &[V6, V4]),
            (RequireDualStack, &[V4, V6], ONLY_V4, &[V4]),
        ];
        for (policy, listed, nodes, expected) in table {
            let service = service(policy, listed);
            let found = wanted(&service, PoolKind::Cilium, nodes);
            assert_eq!(found, expected, "{policy:?} {listed:?} {nodes:?}");
        }
    }

    #[test]
    fn a_cluster_ip_shows_that_its_family_is_enabled() {
        let mut service = service(RequireDualStack, &[V4, V6]);
        service.cluster_ips = vec!["10.0.0.1".parse().unwrap(), "fd00::1".parse().unwrap()];
        assert_eq!(wanted(&service, PoolKind::Cilium, ONLY_V4), [V4, V6]);
    }

    #[test]
    fn metallb_does_not_ask_which_families_are_enabled() {
        let service = service(RequireDualStack, &[V4, V6]);
        assert_eq!(wanted(&service, PoolKind::MetalLb, ONLY_V4), [V4, V6]);
    }
}
