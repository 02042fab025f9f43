//! From the observed state to the wanted state: for each VIP, which nodes may hold it and where its
//! traffic goes. Each "no" has a named reason (pure).
//!
//! Must not know who holds a VIP, nor what the kernel can do: the election and the driver decide
//! that.
//!
//! For each VIP, `announcing` finds the L2Advertisements or policies, `eligibility` the nodes and
//! their interfaces, and `backends` the endpoints. Read `inputs` for what they may depend on.

mod announcing;
mod backends;
mod context;
mod eligibility;
mod fallback;
mod inputs;
mod memory;
mod owners;
mod reachability;
mod reasons;
mod topology;
mod vip;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use herald_leader_election::{NodeName, Session, View};

use self::context::{Context, NodeEligibility, Origin, ServiceWithEndpoints};
use self::inputs::CommonInput;
pub use self::inputs::Input;
#[cfg(test)]
pub(crate) use self::inputs::tests::TestCluster;
use self::memory::KnownVip;
pub use self::memory::Memory;
use self::owners::owners;
pub use self::reasons::{Ineligible, Uncertain, Unused};
pub use self::topology::Topology;
pub use self::vip::{Candidate, EXTERNAL, Vip};
use crate::allocator::AT_NODES;
use crate::facts::Facts;
use crate::observed::{Observed, Service};

/// The facts of all nodes that have ever published any, read from the state of the election.
pub fn facts(view: &View) -> BTreeMap<NodeName, Facts> {
    let decode = |session: &Session| Facts::decode(&session.facts);
    view.sessions.iter().map(|(node, session)| (node.clone(), decode(session))).collect()
}

/// Computes the wanted VIPs. The memory of the last computation makes this one faster and changes
/// nothing in its result.
pub fn desired(input: &Input<'_>, memory: &mut Memory) -> BTreeMap<IpAddr, Arc<Vip>> {
    let inputs = CommonInput::of(input);
    let mut before = std::mem::take(&mut memory.vips);
    if inputs != memory.inputs {
        before.clear();
        memory.inputs = inputs;
    }
    let mut context = Context::new(&memory.inputs);
    let compute = |(address, (origin, services)): (IpAddr, UsedBy<'_>)| {
        let known = before.remove(&address).filter(|it| it.is_current(origin, &services));
        let known = known.unwrap_or_else(|| {
            let vip = Arc::new(context.vip(address, origin, &services));
            KnownVip { services, vip }
        });
        context.last_eligibility = NodeEligibility::of(&known.vip);
        (address, known)
    };
    memory.vips = addresses(input, &memory.inputs).into_iter().map(compute).collect();
    memory.vips.iter().map(|(address, known)| (*address, Arc::clone(&known.vip))).collect()
}

/// What becomes of packets for Services at the nodes' own addresses. Nobody claims those: each is with its
/// node. To be called after [`desired`], with its memory.
pub fn at_nodes(
    observed: &Observed,
    services: &BTreeMap<IpAddr, Vec<&Arc<Service>>>,
    memory: &Memory,
) -> BTreeMap<IpAddr, Arc<Vip>> {
    if services.is_empty() {
        return BTreeMap::new();
    }
    let context = Context::new(&memory.inputs);
    let at = |(address, services): (&IpAddr, &Vec<&Arc<Service>>)| {
        let owner = observed.nodes.values().find(|node| node.addresses.contains(address))?;
        let entrance = memory.inputs.reachability.entrance(*address, &[]);
        let mut services: Vec<_> =
            services.iter().map(|service| ServiceWithEndpoints::of(observed, service)).collect();
        services.sort_by(|one, other| one.age().cmp(&other.age()));
        let backends = services.iter().flat_map(|it| context.backends(*address, it, entrance));
        let proxied = services.iter().filter(|it| it.has_proxy());
        let vip = Vip {
            pool: AT_NODES.to_owned(),
            eligible: Arc::new([(context.node_name(&owner.name), BTreeSet::new())].into()),
            ineligible: Arc::default(),
            preference: BTreeMap::new(),
            backends: backends.collect(),
            kept: BTreeSet::new(),
            proxied: proxied.map(|it| it.name.clone()).collect(),
            uncertain: None,
            services: services.iter().map(|service| service.name.clone()).collect(),
        };
        Some((*address, vip.into()))
    };
    services.iter().filter_map(at).collect()
}

/// Where an address comes from, and the Services that use it.
type UsedBy<'a> = (Origin<'a>, Vec<ServiceWithEndpoints>);

/// All addresses to announce: those that are assigned, and externalIPs that a policy announces.
fn addresses<'a>(input: &Input<'a>, inputs: &CommonInput) -> BTreeMap<IpAddr, UsedBy<'a>> {
    let mut addresses = BTreeMap::<IpAddr, UsedBy<'_>>::new();
    for (name, assignment) in input.assignments {
        if assignment.pool == AT_NODES {
            continue;
        }
        let Some(service) = input.observed.services.get(name) else { continue };
        // The kernel would keep the other load balancer from answering for a VIP that it knows.
        if input.observed.announced_by_other(service).is_some() {
            continue;
        }
        let service = ServiceWithEndpoints::of(input.observed, service);
        let is_denied = |address: &&IpAddr| input.denials.has(name, **address);
        for address in assignment.addresses.iter().filter(|it| !is_denied(it)) {
            let origin = Origin::Pool(&assignment.pool);
            addresses.entry(*address).or_insert((origin, vec![])).1.push(service.clone());
        }
    }
    for (address, services) in external_ips(input, inputs) {
        // Nobody can take an assigned address from its Service by writing it into externalIPs.
        addresses.entry(address).or_insert((Origin::External, services));
    }
    // Who has been there longer gets a port that several Services name.
    for (_, services) in addresses.values_mut() {
        services.sort_by(|one, other| one.age().cmp(&other.age()));
    }
    addresses
}

/// The externalIPs that policies announce, each with the Services that list it.
fn external_ips(
    input: &Input<'_>,
    inputs: &CommonInput,
) -> BTreeMap<IpAddr, Vec<ServiceWithEndpoints>> {
    let Input { observed, denials, .. } = *input;
    let mut external = BTreeMap::<_, Vec<_>>::new();
    let listing = observed.services.values().filter(|it| !it.external_ips.is_empty());
    let listing = listing.filter(|it| observed.external_ips_announced_by_other(it).is_none());
    let policies = || inputs.advertisements.values();
    for service in listing.filter(|it| policies().any(|ad| ad.covers_external_ips(it))) {
        let is_denied = |address: &&IpAddr| denials.has(&service.name, **address);
        let listed = service.external_ips.iter().filter(|it| !is_denied(it));
        for address in listed.collect::<BTreeSet<_>>() {
            let service = ServiceWithEndpoints::of(observed, service);
            external.entry(*address).or_default().push(service);
        }
    }
    external
}

impl Context<'_> {
    fn vip(&self, vip: IpAddr, origin: Origin<'_>, services: &[ServiceWithEndpoints]) -> Vip {
        let owners = owners(services);
        let announcing = self.announcing(vip, origin, &owners);
        let advertisements = announcing.as_ref().map_err(|why| *why);
        let advertisements = advertisements.map(|it| &it.advertisements[..]);
        let entrance = self.inputs.reachability.entrance(vip, advertisements.unwrap_or_default());
        let backends = services.iter().flat_map(|it| self.backends(vip, it, entrance)).collect();
        let NodeEligibility { eligible, ineligible } =
            self.node_eligibility(vip, advertisements, &owners);
        let mut preference = self.preference(advertisements.unwrap_or_default(), eligible.keys());
        self.prefer_own_pods(vip, &owners, eligible.keys(), &mut preference);
        let is_kept = |it: &&ServiceWithEndpoints| it.endpoints().any(|it| it.kept);
        let has_proxy = |it: &&ServiceWithEndpoints| it.has_proxy();
        let is_meant = advertisements.is_ok_and(|all| all.iter().all(|ad| ad.names_interfaces()));
        let is_uncertain = !eligible.is_empty() && !is_meant && self.is_routed(vip);
        let uncertain = announcing.as_ref().ok().and_then(|it| it.uncertain);
        let uncertain = uncertain.or(is_uncertain.then_some(Uncertain::NotInSubnet));
        Vip {
            services: services.iter().map(|service| service.name.clone()).collect(),
            pool: origin.pool().to_owned(),
            eligible,
            ineligible,
            preference,
            backends,
            kept: services.iter().filter(is_kept).map(|it| it.name.clone()).collect(),
            proxied: services.iter().filter(has_proxy).map(|it| it.name.clone()).collect(),
            uncertain,
        }
    }
}

#[cfg(test)]
mod tests;
