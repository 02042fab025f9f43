//! Whether two Services may share an address: by MetalLB's or by Cilium's rules, according to the
//! kind of the pool.

pub(super) use super::rules::Class;
use super::rules::Labels;
use crate::observed::{PoolKind, Service, TrafficPolicy};

/// Whether the Service has a sharing key.
pub(super) fn is_asked_for(kind: PoolKind, service: &Service) -> bool {
    !matches!(Class::of(kind, service), Class::Alone)
}

/// Why two Services may not share an address. The text follows the word "because".
pub(super) fn obstacle(kind: PoolKind, one: &Service, other: &Service) -> Option<&'static str> {
    let same_port = || (!one.ports_differ(other)).then_some("both listen on the same port");
    class_conflict(kind, one, other).or_else(same_port)
}

/// Why two Services may not share an address, even if their ports differ.
pub(super) fn class_conflict(
    kind: PoolKind,
    one: &Service,
    other: &Service,
) -> Option<&'static str> {
    #[cfg(test)]
    work::COMPARED.set(work::COMPARED.get() + 1);
    (kind.rules().sharing_conflict)(one, other)
}

/// Whether there may be no node that can serve both Services: their traffic policy is Local, and
/// their pods are not the same.
pub(super) fn may_lack_common_node(kind: PoolKind, one: &Service, other: &Service) -> bool {
    let is_local = |it: &Service| it.external_traffic_policy == TrafficPolicy::Local;
    is_local(one) && is_local(other) && (kind.rules().have_other_pods)(one, other)
}

impl<'a> Class<'a> {
    pub fn of(kind: PoolKind, service: &'a Service) -> Self {
        (kind.rules().sharing_class)(service)
    }
}

/// A rougher division than [`Class`], to find candidates. Services of different groups never share
/// an address. By MetalLB's rules all Services of one group may share if their ports differ. By
/// Cilium's rules there are more conditions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Group<'a> {
    MetalLb(&'a str, Option<&'a Labels>),
    Cilium(&'a str, bool),
}

impl<'a> Group<'a> {
    pub fn of(kind: PoolKind, service: &'a Service) -> Option<Self> {
        match Class::of(kind, service) {
            Class::Alone => None,
            Class::MetalLb(key, pods) => Some(Self::MetalLb(key, pods)),
            Class::Cilium(key, .., pods) => Some(Self::Cilium(key, pods.is_some())),
        }
    }
}

/// Counts comparisons, so that tests with many Services need no clock.
#[cfg(test)]
pub(super) mod work {
    use std::cell::Cell;

    thread_local! {
        pub static COMPARED: Cell<usize> = const { Cell::new(0) };
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::observed::{CiliumSharing, Grants};
    use crate::observed::{Protocol, ServiceName, ServicePort, TargetPort};

    fn service(namespace: &str, protocol: Protocol, key: &str) -> Service {
        let target = TargetPort::Number(80);
        Service {
            name: ServiceName::new(namespace, format!("{protocol:?}")),
            ports: vec![ServicePort { name: String::new(), protocol, port: 53, target }],
            sharing_key: Some(key.into()),
            cilium_sharing: Some(CiliumSharing { key: key.into(), ..CiliumSharing::default() }),
            selector: [("app".to_owned(), "dns".to_owned())].into(),
            ..Service::default()
        }
    }

    fn pair() -> (Service, Service) {
        (service("a", Protocol::Tcp, "k"), service("a", Protocol::Udp, "k"))
    }

    fn may(one: &Service, other: &Service) -> [bool; 2] {
        let both = [PoolKind::MetalLb, PoolKind::Cilium];
        for kind in both {
            assert_eq!(obstacle(kind, one, other), obstacle(kind, other, one), "symmetric");
        }
        both.map(|kind| obstacle(kind, one, other).is_none())
    }

    #[test]
    fn needs_the_same_key_and_different_ports() {
        let (one, other) = pair();
        assert_eq!(may(&one, &other), [true, true]);
        assert_eq!(may(&one, &one.clone()), [false, false]);
        assert_eq!(may(&one, &service("a", Protocol::Udp, "l")), [false, false]);
        assert_eq!(may(&Service::default(), &Service::default()), [false, false]);
    }

    #[test]
    fn namespaces_count_only_for_cilium_which_needs_both_to_agree() {
        let (mut one, mut other) = pair();
        other.name = ServiceName::new("b", &other.name.name);
        let grant = |service: &mut Service, grants| {
            service.cilium_sharing.as_mut().unwrap().grants = grants;
        };
        assert_eq!(may(&one, &other), [true, false]);
        grant(&mut one, Grants::Every);
        assert_eq!(may(&one, &other), [true, false], "only one side agrees");
        grant(&mut other, Grants::Named(["a".to_owned()].into()));
        assert_eq!(may(&one, &other), [true, true]);
    }

    #[test]
    fn local_services_need_the_same_pods() {
        let (mut one, mut other) = pair();
        one.external_traffic_policy = TrafficPolicy::Local;
        assert_eq!(may(&one, &other), [false, false], "Cluster and Local");
        other.external_traffic_policy = TrafficPolicy::Local;
        assert_eq!(may(&one, &other), [true, true]);
        other.selector.insert("app".into(), "other".into());
        assert_eq!(may(&one, &other), [false, false]);
        for service in [&mut one, &mut other] {
            service.cilium_sharing.as_mut().unwrap().permits_different_pods = true;
        }
        assert_eq!(may(&one, &other), [false, true]);
        one.selector.clear();
        other.selector.clear();
        other.external_traffic_policy = TrafficPolicy::Cluster;
        assert_eq!(may(&one, &other), [true, false], "as in MetalLB");
    }
}
