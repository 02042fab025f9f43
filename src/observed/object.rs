//! Which object it is: one identity for manifests, problems, status and the API server.

use std::fmt;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// The kinds that Herald reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Kind {
    /// MetalLB's pool.
    IpAddressPool,
    /// MetalLB's advertisement.
    L2Advertisement,
    Service,
    EndpointSlice,
    Node,
    Namespace,
    CiliumPool,
    /// Cilium's announcement policy.
    CiliumPolicy,
    /// ConfigMap: only MetalLB's list of interfaces on which nothing is announced is read, and
    /// Cilium's options.
    ConfigMap,
    /// DaemonSet: only those of other load balancers are read.
    DaemonSet,
    /// Of these three only host names and addresses are read.
    Ingress,
    Gateway,
    HttpRoute,
}

impl Kind {
    /// Every kind there is.
    pub const ALL: &'static [Self] = &[
        Self::IpAddressPool,
        Self::L2Advertisement,
        Self::Service,
        Self::EndpointSlice,
        Self::Node,
        Self::Namespace,
        Self::CiliumPool,
        Self::CiliumPolicy,
        Self::ConfigMap,
        Self::DaemonSet,
        Self::Ingress,
        Self::Gateway,
        Self::HttpRoute,
    ];

    /// The name in manifests.
    pub const fn name(self) -> &'static str {
        match self {
            Self::IpAddressPool => "IPAddressPool",
            Self::L2Advertisement => "L2Advertisement",
            Self::Service => "Service",
            Self::EndpointSlice => "EndpointSlice",
            Self::Node => "Node",
            Self::Namespace => "Namespace",
            Self::CiliumPool => "CiliumLoadBalancerIPPool",
            Self::CiliumPolicy => "CiliumL2AnnouncementPolicy",
            Self::ConfigMap => "ConfigMap",
            Self::DaemonSet => "DaemonSet",
            Self::Ingress => "Ingress",
            Self::Gateway => "Gateway",
            Self::HttpRoute => "HTTPRoute",
        }
    }

    /// The API versions that are read, the preferred one first.
    pub const fn api_versions(self) -> &'static [&'static str] {
        match self {
            Self::IpAddressPool | Self::L2Advertisement => &["metallb.io/v1beta1"],
            Self::Service | Self::Node | Self::Namespace | Self::ConfigMap => &["v1"],
            Self::EndpointSlice => &["discovery.k8s.io/v1"],
            Self::CiliumPool => &["cilium.io/v2", "cilium.io/v2alpha1"],
            Self::CiliumPolicy => &["cilium.io/v2alpha1"],
            Self::DaemonSet => &["apps/v1"],
            Self::Ingress => &["networking.k8s.io/v1"],
            Self::Gateway | Self::HttpRoute => {
                &["gateway.networking.k8s.io/v1", "gateway.networking.k8s.io/v1beta1"]
            }
        }
    }

    /// The name in URLs of the API server.
    pub const fn plural(self) -> &'static str {
        match self {
            Self::IpAddressPool => "ipaddresspools",
            Self::L2Advertisement => "l2advertisements",
            Self::Service => "services",
            Self::EndpointSlice => "endpointslices",
            Self::Node => "nodes",
            Self::Namespace => "namespaces",
            Self::CiliumPool => "ciliumloadbalancerippools",
            Self::CiliumPolicy => "ciliuml2announcementpolicies",
            Self::ConfigMap => "configmaps",
            Self::DaemonSet => "daemonsets",
            Self::Ingress => "ingresses",
            Self::Gateway => "gateways",
            Self::HttpRoute => "httproutes",
        }
    }

    /// Whether objects of the kind live in a namespace.
    pub const fn is_namespaced(self) -> bool {
        !matches!(self, Self::Node | Self::Namespace | Self::CiliumPool | Self::CiliumPolicy)
    }

    /// Whether the kind is Kubernetes' own, so that an API server has checked its objects.
    pub const fn is_built_in(self) -> bool {
        matches!(
            self,
            Self::Service | Self::EndpointSlice | Self::Node | Self::Namespace | Self::DaemonSet
        )
    }

    /// Whether Herald works without the right to read it, which older manifests do not give.
    pub const fn is_optional(self) -> bool {
        matches!(self, Self::ConfigMap | Self::DaemonSet) || self.is_route()
    }

    /// Whether it is read for names alone.
    pub const fn is_route(self) -> bool {
        matches!(self, Self::Ingress | Self::Gateway | Self::HttpRoute)
    }

    /// Whether it configures Herald, and does not describe the cluster.
    pub const fn is_configuration(self) -> bool {
        matches!(
            self,
            Self::IpAddressPool
                | Self::L2Advertisement
                | Self::CiliumPool
                | Self::CiliumPolicy
                | Self::ConfigMap
        )
    }

    /// Whether it is a kind of pool.
    pub const fn is_pool(self) -> bool {
        matches!(self, Self::IpAddressPool | Self::CiliumPool)
    }

    /// Whether it is a kind of advertisement.
    pub const fn is_advertisement(self) -> bool {
        matches!(self, Self::L2Advertisement | Self::CiliumPolicy)
    }

    /// Whether the namespace is part of the identity. For pools it is not: Services request a pool
    /// by its name alone, and annotations and statuses contain only this name.
    const fn is_known_by_namespace(self) -> bool {
        self.is_namespaced() && !matches!(self, Self::IpAddressPool)
    }
}

/// The kind, namespace and name of an object.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ObjectKey {
    pub kind: Kind,
    /// Empty for kinds without namespaces.
    pub namespace: String,
    /// Empty if it cannot be read.
    pub name: String,
}

impl ObjectKey {
    /// A key that is different for all objects.
    pub fn identity(&self) -> (Kind, &str, &str) {
        let namespace =
            if self.kind.is_known_by_namespace() { self.namespace.as_str() } else { "" };
        (self.kind, namespace, &self.name)
    }
}

impl fmt::Display for ObjectKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.kind.name())?;
        match (self.namespace.as_str(), self.name.as_str()) {
            (_, "") => Ok(()),
            ("", name) => write!(f, " {name}"),
            (namespace, name) => write!(f, " {namespace}/{name}"),
        }
    }
}

impl Serialize for ObjectKey {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

/// What a problem is about. As text it is `Kind namespace/name`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Subject {
    /// An object of a kind that Herald reads.
    Object(ObjectKey),
    /// Anything else, by its name.
    Other(String),
}

impl Subject {
    /// An object, as far as it can be read.
    pub fn new(kind: &str, namespace: Option<&str>, name: Option<&str>) -> Self {
        let (namespace, name) = (namespace.unwrap_or_default(), name.unwrap_or_default());
        match Kind::ALL.iter().find(|known| known.name() == kind) {
            Some(kind) => Self::Object(ObjectKey {
                kind: *kind,
                namespace: namespace.to_owned(),
                name: name.to_owned(),
            }),
            None if name.is_empty() => Self::Other(kind.to_owned()),
            None if namespace.is_empty() => Self::Other(format!("{kind} {name}")),
            None => Self::Other(format!("{kind} {namespace}/{name}")),
        }
    }

    /// The object, if Herald reads its kind.
    pub const fn key(&self) -> Option<&ObjectKey> {
        match self {
            Self::Object(key) => Some(key),
            Self::Other(_) => None,
        }
    }

    /// Whether it says what Herald is to do.
    pub fn is_configuration(&self) -> bool {
        self.key().is_some_and(|key| key.kind.is_configuration())
    }
}

impl From<ObjectKey> for Subject {
    fn from(key: ObjectKey) -> Self {
        Self::Object(key)
    }
}

impl From<&str> for Subject {
    fn from(text: &str) -> Self {
        let (kind, rest) = text.split_once(' ').unwrap_or((text, ""));
        let (namespace, name) = rest.split_once('/').unwrap_or(("", rest));
        match Self::new(kind, Some(namespace), Some(name)) {
            Self::Object(key) => Self::Object(key),
            Self::Other(_) => Self::Other(text.to_owned()),
        }
    }
}

impl fmt::Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Object(key) => key.fmt(f),
            Self::Other(name) => f.write_str(name),
        }
    }
}

impl Serialize for Subject {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Subject {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer).map(|text| text.as_str().into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_subject_is_read_back_from_its_text() {
        for (text, is_known) in [
            ("IPAddressPool metallb-system/first", true),
            ("CiliumL2AnnouncementPolicy p", true),
            ("Service", true),
            ("Secret default/web", false),
            ("Nodes", false),
        ] {
            let subject = Subject::from(text);
            assert_eq!(subject.key().is_some(), is_known, "{text}");
            assert_eq!(subject.to_string(), text);
        }
    }
}
