//! Other load balancers that are known to run in the cluster, and which Services are theirs.
//!
//! What somebody else has assigned Herald leaves alone anyway, whoever that is (`allocator::ownership`).
//! This list is for what has to be known before: who is about to give a new Service its address, and who
//! answers for addresses that are in Herald's own pools too. And people want to read a name.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::service::{BGP, L2_ANNOUNCER, Service};

/// Another load balancer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Product {
    MetalLb,
    /// Cilium's LB-IPAM and L2 announcements.
    Cilium,
    /// kube-vip, where it serves Services.
    KubeVip,
    /// The one that is built into K3s.
    ServiceLb,
}

impl Product {
    /// The name that `herald adopt` takes.
    pub const fn argument(self) -> &'static str {
        match self {
            Self::MetalLb => "metallb",
            Self::Cilium => "cilium",
            Self::KubeVip => "kube-vip",
            Self::ServiceLb => "servicelb",
        }
    }
}

impl fmt::Display for Product {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::MetalLb => "MetalLB",
            Self::Cilium => "Cilium",
            Self::KubeVip => "kube-vip",
            Self::ServiceLb => "K3s ServiceLB",
        })
    }
}

/// A part of another load balancer that runs now.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OtherBalancer {
    /// Whose part it is.
    pub product: Product,
    /// It gives addresses to Services.
    pub assigns: bool,
    /// It answers for the addresses of Services.
    pub announces: bool,
    /// It has an XDP program of its own on the nodes' interfaces.
    #[serde(default)]
    pub takes_xdp: bool,
    /// The only loadBalancerClass that it serves. `None`: Services without a class.
    pub class: Option<String>,
}

impl OtherBalancer {
    /// Whether the Service is one of its own, going by the class.
    pub fn serves(&self, service: &Service) -> bool {
        let is_ciliums = self.product == Product::Cilium;
        match service.class.as_deref() {
            class if self.class.is_some() => class == self.class.as_deref(),
            None => true,
            Some(class) => is_ciliums && class == L2_ANNOUNCER,
        }
    }
}

/// To which Services Cilium gives addresses, by its options.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CiliumIpam {
    /// Services without a class get addresses of its pools.
    pub pools: bool,
    /// Services without a class get the nodes' addresses.
    pub nodes: bool,
    /// Those of the class for L2 announcements get addresses of its pools.
    pub l2: bool,
    /// Those of the class for BGP get addresses of its pools.
    pub bgp: bool,
}

impl CiliumIpam {
    /// Whether it gives the Service its addresses, or will not let it have any others.
    ///
    /// LB-IPAM sleeps until there is a pool. From then on it is responsible for every Service of its
    /// classes, and takes off what it has not assigned, also where no pool selects the Service
    /// (Cilium, `operator/pkg/lbipam`, `isResponsibleForSVC`).
    pub fn takes(self, service: &Service, has_pool: bool) -> bool {
        match service.class.as_deref() {
            None => self.nodes || (self.pools && has_pool),
            Some(L2_ANNOUNCER) => self.l2 && has_pool,
            Some(BGP) => self.bgp && has_pool,
            Some(_) => false,
        }
    }

    /// Whether it gives addresses to no Service at all.
    pub fn is_off(&self) -> bool {
        *self == Self::default()
    }
}
