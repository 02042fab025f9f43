//! Lines for a shell, with the names filled in (pure). They change nothing but what they say.

use std::collections::BTreeMap;
use std::net::IpAddr;

use crate::allocator::RefusalReason;
use crate::desired::Ineligible;
use crate::observed::{CILIUM_PREFIX, NameParts};

const LOAD_BALANCERS: &str =
    "kubectl get services --all-namespaces --field-selector spec.type=LoadBalancer";
pub(super) const KUBE_PROXY: &str = "kubectl edit configmap kube-proxy -n kube-system";
/// A cluster may have the kinds of one product alone.
pub(super) const POOLS: &str = "kubectl get -A -o yaml $(kubectl api-resources -o name | grep -E '^(ipaddress|ciliumloadbalancerip)pools' | paste -sd, -)";

/// What shows or ends the reason for which Services have no address.
pub(super) fn for_refusal(reason: RefusalReason, service: &NameParts) -> String {
    use RefusalReason as Reason;
    match reason {
        Reason::NoPool
        | Reason::NoAutomaticPool
        | Reason::NoPoolOfFamily
        | Reason::NoDualStackPool
        | Reason::AddressOutsidePools
        | Reason::AddressAvoided
        | Reason::UnknownPool
        | Reason::PoolNotForService
        | Reason::PoolClosed => POOLS.to_owned(),
        Reason::PoolsExhausted
        | Reason::AddressTaken
        | Reason::AddressNotShared
        | Reason::NotSharedAcrossNamespaces => LOAD_BALANCERS.to_owned(),
        // Who wrote it stands in managedFields.
        Reason::AddressOfOther | Reason::AddressTakenOff => format!(
            "kubectl get service {} -n {} -o yaml --show-managed-fields",
            service.name, service.namespace
        ),
        _ => format!("kubectl get service {} -n {} -o yaml", service.name, service.namespace),
    }
}

/// What ends the reason for which nodes cannot hold a VIP.
pub(super) fn for_nodes(reason: Ineligible, nodes: &[&str], pool: &str) -> Option<String> {
    let names = nodes.join(" ");
    Some(match reason {
        Ineligible::Excluded => {
            format!(
                "kubectl label node {names} node.kubernetes.io/exclude-from-external-load-balancers-"
            )
        }
        Ineligible::Cordoned => format!("kubectl uncordon {names}"),
        Ineligible::NoAdvertisement => advertise(pool),
        Ineligible::NotSelected | Ineligible::NoSuchInterface | Ineligible::SharedAddress => {
            match pool.starts_with(CILIUM_PREFIX) {
                true => "kubectl get ciliuml2announcementpolicies -o yaml".to_owned(),
                false => "kubectl get l2advertisements --all-namespaces -o yaml".to_owned(),
            }
        }
        Ineligible::InterfaceExcluded => {
            "kubectl get configmaps -A --field-selector metadata.name=metallb-excludel2 -o yaml"
                .to_owned()
        }
        Ineligible::NetworkUnavailable => format!("kubectl describe node {names}"),
        Ineligible::NoSession => {
            "kubectl get pods -A -o wide -l app.kubernetes.io/name=herald".to_owned()
        }
        Ineligible::AddressOfNode => "kubectl get nodes -o wide".to_owned(),
        _ => return None,
    })
}

fn advertise(pool: &str) -> String {
    let object = match pool.strip_prefix(CILIUM_PREFIX) {
        Some(pool) => serde_json::json!({
            "apiVersion": "cilium.io/v2alpha1",
            "kind": "CiliumL2AnnouncementPolicy",
            "metadata": {"name": pool},
            "spec": {"loadBalancerIPs": true},
        }),
        None => serde_json::json!({
            "apiVersion": "metallb.io/v1beta1",
            "kind": "L2Advertisement",
            "metadata": {"name": pool, "namespace": "metallb-system"},
            "spec": {"ipAddressPools": [pool]},
        }),
    };
    format!("echo '{object}' | kubectl apply -f -")
}

/// What only a client can try: whether it gets through. For its shell, by system.
pub(super) fn on_client(address: IpAddr, port: Option<u16>) -> [String; 2] {
    let Some(port) = port else {
        return [
            format!("ping -c 1 {address}    # Linux, macOS"),
            format!("ping {address}    # Windows"),
        ];
    };
    [
        format!("nc -nvz {address} {port}    # Linux, macOS"),
        format!("Test-NetConnection {address} -Port {port}    # Windows, in PowerShell"),
    ]
}

/// What shows the pods that a Service selects.
pub(super) fn pods(service: &NameParts, selector: &BTreeMap<String, String>) -> String {
    let labels: Vec<_> = selector.iter().map(|(name, value)| format!("{name}={value}")).collect();
    format!("kubectl get pods -n {} -o wide -l '{}'", service.namespace, labels.join(","))
}

/// The pods of a namespace with their labels, and what they are called.
pub(super) fn labels(service: &NameParts) -> String {
    format!("kubectl get pods -n {} --show-labels", service.namespace)
}

/// Makes a Service a load balancer.
pub(super) fn type_of(service: &NameParts) -> String {
    let NameParts { namespace, name } = service;
    format!(
        r#"kubectl patch service {name} -n {namespace} -p '{{"spec":{{"type":"LoadBalancer"}}}}'"#
    )
}

/// What the NetworkPolicies of a Service's namespace allow.
pub(super) fn policies(service: &NameParts) -> String {
    format!("kubectl describe networkpolicies -n {}", service.namespace)
}

/// Opens a Service for changes.
pub(super) fn edit(service: &NameParts) -> String {
    format!("kubectl edit service {} -n {}", service.name, service.namespace)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    /// The end-to-end test `cluster_diagnose` pastes each line of the file.
    #[test]
    fn the_lines_are_those_that_are_pasted() {
        let service: crate::observed::ServiceName = "default/web".parse().unwrap();
        let mut lines: BTreeSet<_> =
            RefusalReason::ALL.iter().map(|it| for_refusal(*it, &service)).collect();
        for pool in ["lan".to_owned(), format!("{CILIUM_PREFIX}lan")] {
            lines.extend(
                Ineligible::ALL.iter().filter_map(|it| for_nodes(*it, &["n1", "n2"], &pool)),
            );
        }
        lines.insert(pods(&service, &[("app".into(), "web".into())].into()));
        lines.extend([labels, type_of, edit, policies].map(|line| line(&service)));
        lines.insert(KUBE_PROXY.to_owned());
        let text: String = lines.into_iter().map(|line| line + "\n").collect();
        let file = concat!(env!("CARGO_MANIFEST_DIR"), "/src/diagnose/lines.txt");
        if std::env::var_os("HERALD_WRITE_GOLDEN").is_some() {
            std::fs::write(file, &text).unwrap();
        }
        assert_eq!(std::fs::read_to_string(file).unwrap(), text);
    }
}
