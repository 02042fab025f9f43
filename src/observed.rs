//! The state of the cluster as typed values, without anything that Herald does not need.
//!
//! Later stages know the cluster only from here. `source` checks every value before it builds an
//! [`Observed`], so nobody has to check again. Nothing here does I/O or reads a clock.
//!
//! Read `range` for addresses and `selector` for labels. `pool`, `advertisement` and `service` hold
//! what the objects of Kubernetes, MetalLB and Cilium have in common.

mod advertisement;
mod application;
mod balancer;
mod endpoint;
mod exclusion;
mod invalid_object;
mod names;
mod node;
mod object;
mod pattern;
mod pool;
mod range;
mod range_map;
mod selector;
mod service;
mod service_name;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use serde::{Deserialize, Deserializer, Serialize};

pub use advertisement::{Advertisement, PreferredNodes};
pub use balancer::{CiliumIpam, OtherBalancer, Product};
pub use endpoint::{Endpoint, EndpointPort};
pub use exclusion::Exclusions;
pub use invalid_object::InvalidObject;
pub use names::{Naming, Route};
pub use node::{MOST_WEIGHT, Node, WEIGHT};
pub use object::{Kind, ObjectKey, Subject};
pub use pattern::{Pattern, PatternError};
pub use pool::{ANY_BY_DHCP, Allocation, CILIUM_PREFIX, Pool, PoolKind};
pub use range::{AddressRange, IpFamily};
pub use range_map::RangeMap;
pub use selector::{Requirement, Selector};
pub use service::{
    ADDRESSES, ALLOCATED_FROM, ASSIGNED, BGP, CLEANUP, CiliumSharing, FamilyPolicy, Grants, HERALD,
    L2_ANNOUNCER, Listener, MOST_ADDRESSES, OLD_REQUEST_SATISFIED, PREVIOUS, Protocol,
    REQUEST_SATISFIED, Reported, Service, ServicePort, SessionAffinity, TargetPort, TrafficPolicy,
    WRITER,
};
pub use service_name::{NameParts, ServiceName, ServiceNameError};

use crate::shared::Shared;

/// The endpoints of each Service, sorted by address.
pub type Endpoints = BTreeMap<ServiceName, Arc<[Endpoint]>>;

/// The observed state of the cluster. Services and endpoints are shared with earlier states, so
/// that a change of one object does not copy the others.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Observed {
    /// Pools by name. The ranges of pools without a conflict never overlap.
    pub pools: BTreeMap<String, Pool>,
    /// Whether an invalid manifest may contain a pool that is missing here. While it is true,
    /// Services keep addresses that are in no known pool.
    pub pools_incomplete: bool,
    /// Whether an invalid manifest may contain an advertisement that is missing here. While it is
    /// true, VIPs that were announced stay announced.
    pub advertisements_incomplete: bool,
    /// Whether an invalid manifest may contain a Service that is missing here. While it is true,
    /// the addresses of missing Services are not assigned to others.
    pub services_incomplete: bool,
    /// Services that exist but cannot be read, with their addresses. No other Service gets them.
    #[serde(rename = "hidden")]
    pub unreadable_services: BTreeMap<ServiceName, Vec<IpAddr>>,
    /// Advertisements by name.
    pub advertisements: BTreeMap<String, Advertisement>,
    /// Interfaces on which nothing is announced.
    pub exclusions: Exclusions,
    /// The status conditions of Cilium's policies, by the name of the policy. Policies that cannot
    /// be read are included.
    pub policies: BTreeMap<String, Vec<serde_json::Value>>,
    /// Invalid objects of the configuration in an API server.
    #[serde(rename = "faulty", skip_deserializing)]
    pub invalid_objects: BTreeMap<ObjectKey, InvalidObject>,
    /// Objects in an API server about which there is a warning.
    #[serde(skip)]
    pub warned_objects: BTreeMap<ObjectKey, InvalidObject>,
    /// What runs of other load balancers, by its object.
    #[serde(deserialize_with = "of_known_kinds")]
    pub other_balancers: BTreeMap<ObjectKey, OtherBalancer>,
    /// To which Services Cilium gives addresses, where it runs.
    #[serde(default, skip_serializing_if = "CiliumIpam::is_off")]
    pub cilium_ipam: CiliumIpam,
    /// Whether Herald may not read which other load balancers run, and has never read it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub balancers_unknown: bool,
    /// Services from which somebody takes Herald's addresses off again and again.
    #[serde(skip)]
    pub taken_off: BTreeSet<ServiceName>,
    /// Services that are deleted and wait in vain for somebody to clean up their load balancer.
    #[serde(skip)]
    pub abandoned: BTreeSet<ServiceName>,
    /// All Services, of every type.
    pub services: Shared<BTreeMap<ServiceName, Arc<Service>>>,
    /// The endpoints of each Service, sorted by address.
    pub endpoints: Shared<Endpoints>,
    /// Gateways, and the Ingresses and HTTPRoutes with names of the local network.
    #[serde(
        default,
        deserialize_with = "of_known_kinds",
        skip_serializing_if = "BTreeMap::is_empty"
    )]
    pub routes: BTreeMap<ObjectKey, Route>,
    /// Nodes by name.
    pub nodes: BTreeMap<String, Node>,
    /// The labels of namespaces, by the name of the namespace.
    pub namespaces: BTreeMap<String, BTreeMap<String, String>>,
}

impl Observed {
    /// Who else gives the Service its addresses, as far as that is known before it has any.
    pub fn assigned_by_other(&self, service: &Service) -> Option<Product> {
        self.other(|other| match other.product {
            Product::Cilium => self.cilium_ipam.takes(service, self.has_ciliums_pool()),
            _ => other.assigns && other.serves(service),
        })
    }

    /// Who else answers for the addresses that the Service has in its status.
    pub fn announced_by_other(&self, service: &Service) -> Option<Product> {
        self.answered_by_other(service, |policy| policy.load_balancer_ips)
    }

    /// Who else answers for its externalIPs.
    pub fn external_ips_announced_by_other(&self, service: &Service) -> Option<Product> {
        self.answered_by_other(service, |policy| policy.external_ips)
    }

    /// Cilium answers for nothing that none of its policies selects.
    fn answered_by_other(
        &self,
        service: &Service,
        is_meant: impl Fn(&Advertisement) -> bool,
    ) -> Option<Product> {
        let policies = || self.advertisements.values().filter(|it| it.kind == PoolKind::Cilium);
        let is_selected = || policies().any(|it| is_meant(it) && it.covers_service(service));
        self.other(|other| {
            let answers = other.announces && other.serves(service);
            answers && (other.product != Product::Cilium || is_selected())
        })
    }

    fn other(&self, is_meant: impl Fn(&OtherBalancer) -> bool) -> Option<Product> {
        self.other_balancers.values().find(|other| is_meant(other)).map(|other| other.product)
    }

    /// Whether there is any pool of Cilium's.
    pub fn has_ciliums_pool(&self) -> bool {
        self.pools.values().any(|pool| pool.kind == PoolKind::Cilium)
    }
}

/// A saved state of an older speaker may have kinds that are not read any more.
fn of_known_kinds<'de, D: Deserializer<'de>, T: Deserialize<'de>>(
    deserializer: D,
) -> Result<BTreeMap<ObjectKey, T>, D::Error> {
    let saved = BTreeMap::<Subject, T>::deserialize(deserializer)?;
    Ok(saved.into_iter().filter_map(|(it, other)| Some((it.key()?.clone(), other))).collect())
}
