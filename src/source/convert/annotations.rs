//! All annotations that people write or meet, and which one a misspelt name may mean.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;

use super::super::tree::FieldPath;
use super::balancer::KUBE_VIP_HOST;
use super::findings::Findings;
use crate::observed::Kind::{self, Node, Service};
use crate::observed::{ADDRESSES, ALLOCATED_FROM, ASSIGNED, PREVIOUS, WEIGHT};
use crate::problem::Reason;

pub const METALLB: [&str; 2] =
    ["metallb.io/loadBalancerIPs", "metallb.universe.tf/loadBalancerIPs"];
pub const POOL: [&str; 2] = ["metallb.io/address-pool", "metallb.universe.tf/address-pool"];
pub const SHARED: [&str; 2] = ["metallb.io/allow-shared-ip", "metallb.universe.tf/allow-shared-ip"];
pub const CILIUM: [&str; 2] = ["lbipam.cilium.io/ips", "io.cilium/lb-ipam-ips"];
pub const CILIUM_KEY: [&str; 2] = ["lbipam.cilium.io/sharing-key", "io.cilium/lb-ipam-sharing-key"];
pub const CILIUM_GRANTS: [&str; 2] =
    ["lbipam.cilium.io/sharing-cross-namespace", "io.cilium/lb-ipam-sharing-cross-namespace"];
pub const CILIUM_PODS: &str = "lbipam.cilium.io/sharing-permit-different-pods";
/// Annotations of products whose pools Herald does not read. They may request addresses of any
/// pool.
pub const OTHERS: [&str; 2] =
    ["kube-vip.io/loadbalancerIPs", "serviceloadbalancer.kubernetes.io/ipaddress"];
pub const HOSTNAME: &str = "herald.io/hostname";
pub const SERVICE_TYPE: &str = "herald.io/service-type";
pub const EXTERNAL_DNS: &str = "external-dns.alpha.kubernetes.io/hostname";

/// Where it stands; its name and then an older one; what it means.
pub type Annotation = (Kind, &'static [&'static str], &'static str);

pub const ALL: &[Annotation] = &[
    (
        Service,
        &METALLB,
        "Requests addresses, one of each family at most. `spec.loadBalancerIP` comes next; MetalLB's pools refuse both at once.",
    ),
    (Service, &[OTHERS[0]], "Requests addresses; 0.0.0.0 is one from the DHCP server."),
    (Service, &[OTHERS[1]], "Requests addresses."),
    (Service, &CILIUM, "Requests addresses, any number in Cilium's pools."),
    (Service, &POOL, "Requests an IPAddressPool by its name."),
    (Service, &[ADDRESSES], "So many addresses of each family, held by different nodes."),
    (Service, &SHARED, "Services with the same value may share an address of MetalLB's pools."),
    (Service, &CILIUM_KEY, "The same in Cilium's pools."),
    (Service, &CILIUM_GRANTS, "The other namespaces that may share there, or `*`."),
    (
        Service,
        &[CILIUM_PODS],
        "`true`: Services with the policy Local share there although their pods differ.",
    ),
    (
        Service,
        &[HOSTNAME],
        "Names in the local network, with commas: `web` is `web.local`. Empty: none, also with `--names all`.",
    ),
    (Service, &[EXTERNAL_DNS], "The same, as far as they end with `.local`."),
    (
        Service,
        &[SERVICE_TYPE],
        "What network views show, in place of the well-known ports: `_hap._tcp`, or `_hap._tcp:PORT` for another port than the first; with commas. Empty: nothing.",
    ),
    (Service, &[ASSIGNED], "Written by Herald: the addresses that are its own to take away."),
    (
        Service,
        &[ALLOCATED_FROM, "metallb.universe.tf/ip-allocated-from-pool"],
        "Written by Herald or MetalLB: the pool.",
    ),
    (
        Service,
        &[PREVIOUS],
        "Written by Herald: the addresses that the Service had when its pool went.",
    ),
    (Service, &[KUBE_VIP_HOST], "Written by kube-vip: Herald leaves the Service to it."),
    (Node, &[WEIGHT], "The share of new connections that each pod of the node gets; 0 for none."),
];

/// Warns of annotations whose names are nearly those of known ones.
pub fn check(kind: Kind, meta: &ObjectMeta, findings: &mut Findings) {
    for name in meta.annotations.iter().flat_map(|all| all.keys()) {
        if let Some(meant) = meant(kind, name) {
            let message = format!("nobody reads this annotation; expected {meant}");
            findings.warning(FieldPath::annotation(name), Reason::UnknownField, message);
        }
    }
}

/// Letters that may be wrong, missing or too many, beside capitals and dashes.
const MISTAKES: usize = 2;

fn meant(kind: Kind, written: &str) -> Option<&'static str> {
    let known = ALL.iter().filter(|(on, ..)| *on == kind).map(|(_, names, _)| *names);
    if known.clone().any(|names| names.contains(&written)) {
        return None;
    }
    let plain = |name: &str| name.to_lowercase().replace(['-', '_'], "");
    let written = plain(written);
    let all = known.flat_map(|names| names.iter().map(move |name| (plain(name), names[0])));
    let alike = all.filter(|(name, _)| name.len().abs_diff(written.len()) <= MISTAKES);
    let (mistakes, meant) =
        alike.map(|(name, meant)| (strsim::osa_distance(&name, &written), meant)).min()?;
    (mistakes <= MISTAKES).then_some(meant)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_misspelt_name_gets_the_right_one() {
        for (written, wanted) in [
            ("metallb.universe.tf/loadBalancerIP", Some(METALLB[0])),
            ("metallb.io/load-balancer-ips", Some(METALLB[0])),
            ("metalb.io/address-pools", Some(POOL[0])),
            ("kube-vip.io/loadBalancerIPs", Some(OTHERS[0])),
            ("lbipam.cilium.io/ip", Some(CILIUM[0])),
            ("metallb.universe.tf/loadBalancerIPs", None),
            ("kube-vip.io/hwaddr", None),
            ("example.com/address-pool", None),
        ] {
            assert_eq!(meant(Service, written), wanted, "{written}");
        }
        assert_eq!(meant(Node, "herald.io/wieght"), Some(WEIGHT));
    }
}
