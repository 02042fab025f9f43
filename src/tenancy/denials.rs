//! What a denial depends on and what it says (pure data). The rules are in the other files of this
//! folder.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use herald_leader_election::NodeName;
use ipnetwork::IpNetwork;

use crate::allocator::{Assignment, Plan, Refusal, RefusalReason};
use crate::facts::Facts;
use crate::observed::{Observed, Service, ServiceName};

/// What the administrator lets Services have.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Config {
    /// Which names of the local network they may have.
    pub names: crate::names::Policy,
    /// The only externalIPs that are announced.
    pub external_ips: Vec<IpNetwork>,
    /// Where this speaker reaches the API server, if it knows that by address.
    pub api_server: Option<IpAddr>,
    /// The part of each table of the data plane that one Service may fill.
    pub service_share: Percent,
    /// The part that all Services of one namespace may fill together.
    pub namespace_share: Percent,
}

/// A part of a whole, from 1 to 100.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Percent(pub u8);

impl Default for Config {
    /// With these, one namespace changes nothing for the others as long as they need no more than
    /// half of a table together.
    fn default() -> Self {
        Self {
            external_ips: Vec::new(),
            api_server: None,
            names: crate::names::Policy::default(),
            service_share: Percent(25),
            namespace_share: Percent(50),
        }
    }
}

/// What the denials depend on.
#[derive(Clone, Copy, Debug)]
pub struct Input<'a> {
    /// The cluster.
    pub observed: &'a Observed,
    /// The addresses of each Service.
    pub assignments: &'a BTreeMap<ServiceName, Assignment>,
    /// What the nodes say about themselves.
    pub facts: &'a BTreeMap<NodeName, Facts>,
    /// What the administrator allows.
    pub config: &'a Config,
}

/// Entries in each table of the data plane that Services fill; `room` has their names.
pub(super) type Entries = [u64; 5];

/// What is needed of these tables.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Room {
    /// By the Services of each namespace, but for those that need too much by themselves.
    pub namespaces: BTreeMap<String, Entries>,
    /// A Service was denied for want of it.
    pub is_scarce: bool,
}

/// The addresses at which Services are not served, and why.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Denials {
    pub(super) addresses: BTreeMap<ServiceName, BTreeSet<IpAddr>>,
    pub(super) refusals: BTreeMap<ServiceName, Refusal>,
    pub(super) room: Room,
}

impl Denials {
    /// Whether the Service is not served at this address.
    pub fn has(&self, service: &ServiceName, address: IpAddr) -> bool {
        self.addresses.get(service).is_some_and(|denied| denied.contains(&address))
    }

    /// Adds the reasons to those of the allocator, for status and Events. A Service has one reason
    /// at a time, and the allocator's come first.
    #[must_use]
    pub fn explain(&self, mut plan: Plan) -> Plan {
        for (service, refusal) in &self.refusals {
            plan.refusals.entry(service.clone()).or_insert_with(|| refusal.clone());
        }
        plan
    }

    pub(super) fn add(
        &mut self,
        service: &ServiceName,
        addresses: impl IntoIterator<Item = IpAddr>,
        reason: RefusalReason,
        message: String,
    ) {
        self.addresses.entry(service.clone()).or_default().extend(addresses);
        let refusal = || Refusal { reason, message };
        self.refusals.entry(service.clone()).or_insert_with(refusal);
    }
}

/// The addresses at which a Service is to be served: its VIPs, and externalIPs that are announced.
pub(super) fn addresses<'a>(
    input: &Input<'a>,
    denials: &Denials,
    service: &'a Service,
) -> BTreeSet<IpAddr> {
    let assigned = input.assignments.get(&service.name).into_iter().flat_map(|it| &it.addresses);
    let external = announced_external_ips(input.observed, service);
    let all = assigned.chain(external).copied();
    all.filter(|address| !denials.has(&service.name, *address)).collect()
}

/// The Service's externalIPs, if a policy announces them.
pub(super) fn announced_external_ips<'a>(
    observed: &Observed,
    service: &'a Service,
) -> &'a [IpAddr] {
    let covers = || observed.advertisements.values().any(|ad| ad.covers_external_ips(service));
    match service.external_ips.is_empty() || !covers() {
        true => &[],
        false => &service.external_ips,
    }
}
