//! The speaker's decision (pure): from everything that is known to everything that is to be done. The
//! same knowledge always gives the same decision, so an action that was lost is decided again.
//!
//! It must never let the kernel or the announcer announce a VIP whose claim this node does not hold
//! in the given view. Read [`crate::desired`] first.

mod askers;
mod decision;
mod knowledge;
mod last;
mod link_checks;
mod names;
mod node_liveness;
mod paths;
mod picture;
mod vip_checks;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use herald_announcer::dhcp_client::Wanted as WantedLeases;
use herald_announcer::{AddressCheck, Announced, Answering, Link, MacAddr, Neighbourhood};
use herald_leader_election::{ClaimKey, Eligible, Guard, NodeName, View, Wanted};
use ipnetwork::IpNetwork;

pub(crate) use self::askers::Askers;
use self::decision::Planned;
pub use self::decision::{Decision, Put};
use self::knowledge::ByVip;
pub use self::knowledge::{Database, Heard, Knowledge, Ports, Told};
use self::last::{Basis, Last};
pub use self::paths::PathTest;
use self::paths::Paths;
pub(crate) use self::picture::carried;
use self::vip_checks::Reachability;
use crate::allocator::{self, AT_NODES, Assignment, Plan};
use crate::desired::{self, Input, Vip};
use crate::dhcp;
use crate::election::records;
use crate::facts::{Facts, Forwarding};
use crate::interfaces::mode_fallback::unreached;
use crate::interfaces::mode_rollout::Published;
use crate::node_addresses;
use crate::observed::{Listener, ServiceName};
use crate::tenancy::{self, Denials};

/// What is remembered of the last decision, to make the next one faster.
#[derive(Debug, Default)]
pub struct Memory {
    vips: desired::Memory,
    picture: picture::Memory,
    last: Option<Last>,
}

/// Decides. `memory` only makes it faster: the result does not depend on it.
pub fn decide(known: &Knowledge<'_>, memory: &mut Memory) -> Decision {
    let basis = Basis::of(known);
    let last = memory.last.take().filter(|last| last.basis == basis);
    let next =
        last.and_then(|last| last.with_endpoints(known, &mut memory.vips, &mut memory.picture));
    let mut last = next.unwrap_or_else(|| anew(known, basis, memory));
    let is_planned = known.is_reported || known.database == Database::Records;
    let mut decision = last.decision.clone();
    if let Some(guard) = allocating(known).filter(|_| is_planned) {
        let Planned { plan, dhcp, puts } =
            last.planned.get_or_insert_with(|| planned(known, &decision, &last.facts, guard));
        decision.puts.extend(puts.clone());
        decision.dhcp = Some(dhcp.clone());
        decision.plan = Some(plan.clone());
    }
    memory.last = Some(last);
    decision
}

/// Decides on everything but what the allocator plans.
fn anew(known: &Knowledge<'_>, basis: Basis, memory: &mut Memory) -> Last {
    let current = match known.database {
        Database::Records => records::assignments(&known.view.records),
        Database::ServiceStatus => allocator::reported(known.observed, known.allocator),
    };
    // This node knows the state of its own interfaces before the other nodes do. An interface that
    // has just gone down is not used while they do not know it yet.
    let mut ours = Facts {
        gateways: known.gateways.clone(),
        turn: known.told.turn.map(Into::into),
        next: known.told.next.as_ref().map(ToString::to_string),
        free_ports: free_ports(known),
        ..Facts::of(known.links, known.interfaces)
    };
    for interface in &mut ours.interfaces {
        interface.attachment = known.told.attachments.get(&interface.name).copied();
        interface.own_pods = known.told.own_pods.contains(&interface.name);
    }
    let mut facts = desired::facts(known.view);
    facts.insert(known.me.clone(), ours.clone());
    let denials = Denials::of(&tenancy::Input {
        observed: known.observed,
        assignments: &current,
        facts: &facts,
        config: known.tenancy,
    });
    let assigned = assigned(known, &current);
    let of_nodes = link_checks::apply(known, &mut facts, |ip| assigned.contains(ip));
    let silent = node_liveness::silent(known, &facts, &assigned);
    let gone = node_liveness::gone(known, &silent);
    let announced_before = records::announced(&known.view.records);
    let input = Input {
        me: known.me,
        observed: known.observed,
        assignments: &current,
        view: known.view,
        facts: &facts,
        gone: &gone,
        announced: &announced_before,
        denials: &denials,
    };
    let vips = desired::desired(&input, &mut memory.vips);
    // A VIP that this node is asked to hand over is not announced any more, like one that it may not
    // hold.
    let is_asked_for = |key: &ClaimKey| known.view.handovers.contains_key(key);
    let held: ByVip = vips
        .iter()
        .filter(|_| !known.leaving)
        .filter(|(vip, _)| !is_asked_for(&ClaimKey::Vip(**vip)))
        .filter(|(vip, _)| known.view.held(known.me, &ClaimKey::Vip(**vip)).is_some())
        .filter_map(|(vip, wanted)| Some((*vip, wanted.eligible.get(known.me)?.clone())))
        .collect();
    // A leaving speaker gives all claims away with one command (`drain`). A claim that it released
    // before the other nodes know that it leaves could be given to it again.
    let releases = known
        .view
        .claims_of(known.me)
        .filter(|_| !known.leaving)
        .filter(|claim| match claim.key {
            ClaimKey::Vip(vip) => !held.contains_key(&vip),
            ClaimKey::Allocator => is_asked_for(&claim.key),
        })
        .map(|claim| claim.key)
        .collect();
    let (announced, probed) = split_by_first_use(known, held);
    let reachability =
        Reachability { known, facts: &facts, askers: Askers::new(known.view, &facts) };
    let mut of_others = reachability.asked(&vips, &announced_before);
    of_others.extend(of_nodes);
    let unanswered = reachability.unanswered_here(&announced);
    let is_vip = |ip: IpAddr| vips.get(&ip).is_some_and(|vip| !vip.is_address_of_a_node());
    let paths = Paths { known, facts: &facts, is_vip: &is_vip };
    let unreachable =
        reachability.unreachable(&announced, |name, is_v4| paths.comes_through(name, is_v4));
    let tested = paths.tested();
    let unreachable = unreached(unreachable, paths.faults());
    let published = Facts {
        unanswered: Some(reachability.unanswered(&of_others)),
        in_use: in_use(known),
        paths: Some(paths.reports(&tested)),
        ..ours
    };
    let mut asked = of_others;
    asked.extend(node_liveness::targets(&silent));
    let is_denied = |name: &ServiceName| {
        let addresses = current.get(name).into_iter().flat_map(|it| &it.addresses);
        addresses.into_iter().any(|address| denials.has(name, *address))
    };
    let mut services = node_addresses::served(known.observed, &current, &known.ports.before);
    services.values_mut().for_each(|all| all.retain(|service| !is_denied(&service.name)));
    let at_nodes = desired::at_nodes(known.observed, &services, &memory.vips);
    let mut picture = picture::picture(
        known,
        &facts,
        (&vips, &at_nodes),
        &announced,
        memory.vips.topology(),
        &mut memory.picture,
    );
    paths.add_services(&mut picture);
    let mut decision = Decision {
        wanted: wanted(known.view, &vips, &current).into(),
        releases,
        puts: first_announcements(known, &announced),
        picture: picture.into(),
        announced: for_announcer(known, &announced).into(),
        neighbourhood: Neighbourhood { probed, peers: peers(known, &facts) },
        asked: asked.into(),
        unanswered,
        tested,
        path_tests: paths.tests(),
        unreachable,
        dhcp: None,
        facts: published,
        turns: turns(known, &facts),
        vips: vips.into(),
        at_nodes,
        current: current.into(),
        denials,
        allocates: allocating(known).is_some(),
        plan: None,
        names: Arc::default(),
        said: Arc::default(),
    };
    names::add(known, &facts, &mut decision);
    let endpoints = known.observed.endpoints.clone();
    Last { basis, endpoints, facts, decision, planned: None }
}

/// What this node decides as the allocator.
fn planned(
    known: &Knowledge<'_>,
    decision: &Decision,
    facts: &BTreeMap<NodeName, Facts>,
    guard: Guard,
) -> Planned {
    let (plan, dhcp) = plan(known, &decision.current, facts);
    let plan = decision.denials.explain(plan);
    let puts = assignments(known, &plan, &decision.vips, guard);
    Planned { plan: plan.into(), dhcp, puts }
}

/// The allocator's plan, and who is to have an address from the network's DHCP server.
fn plan(
    known: &Knowledge<'_>,
    current: &BTreeMap<ServiceName, Assignment>,
    facts: &BTreeMap<NodeName, Facts>,
) -> (Plan, WantedLeases) {
    let config = known.allocator;
    let allocate = |observed: &_, current: &_| match known.database {
        Database::Records => allocator::allocate(observed, current, config),
        Database::ServiceStatus => Plan {
            binds_addresses: known.binds_addresses(),
            ..node_addresses::plan(observed, current, config, facts)
        },
    };
    let in_use = facts.values().flat_map(|facts| &facts.in_use).copied().collect();
    let leases = (&*known.heard.dhcp, &in_use);
    let (plan, wishes) = dhcp::plan(known.observed, current, config, leases, allocate);
    let gateways = facts.values().flat_map(|facts| &facts.gateways).copied();
    let others = gateways.chain(known.tenancy.api_server);
    let used = match wishes.is_empty() {
        true => BTreeSet::new(),
        false => dhcp::used(known.observed, &plan.assignments, others),
    };
    (plan, WantedLeases { interface: interface_to_servers(known), wishes, used })
}

/// The interface behind which a DHCP server is asked: one with a gateway, or else the first with IPv4.
fn interface_to_servers(known: &Knowledge<'_>) -> String {
    let links = known.interfaces.keys().filter_map(|name| known.links.by_name.get(name));
    let has = |link: &Link, gateway: IpAddr| link.addresses.iter().any(|own| own.contains(gateway));
    let has_gateway = |link: &&Link| known.gateways.iter().any(|gateway| has(link, *gateway));
    let with_v4 = links.filter(|link| link.addresses.iter().any(IpNetwork::is_ipv4));
    with_v4.min_by_key(|link| !has_gateway(link)).map(|link| link.name.clone()).unwrap_or_default()
}

/// The ports that Services want at this node's own address, and that are free here.
fn free_ports(known: &Knowledge<'_>) -> BTreeSet<Listener> {
    let Some(listening) = &known.ports.listening else { return BTreeSet::new() };
    if known.database == Database::Records {
        return BTreeSet::new();
    }
    let wanted = node_addresses::wanted_ports(known.observed, known.allocator);
    wanted.difference(listening).copied().collect()
}

/// The addresses of Services, but for those that are a node's own.
fn assigned(
    known: &Knowledge<'_>,
    current: &BTreeMap<ServiceName, Assignment>,
) -> BTreeSet<IpAddr> {
    let mut assigned: BTreeSet<IpAddr> =
        current.values().flat_map(|assignment| &assignment.addresses).copied().collect();
    let services = known.observed.services.values();
    assigned.extend(services.flat_map(|service| &service.external_ips));
    for address in known.observed.nodes.values().flat_map(|node| &node.addresses) {
        assigned.remove(address);
    }
    assigned
}

/// What the nodes say about their turns to attach native XDP.
fn turns(known: &Knowledge<'_>, facts: &BTreeMap<NodeName, Facts>) -> Published {
    let wish = |(node, facts): (&NodeName, &Facts)| {
        let turn = facts.turn.as_ref()?.known()?;
        Some((node.clone(), (turn, known.view.is_alive(node))))
    };
    let allocator = known.view.holder(&ClaimKey::Allocator).and_then(|node| facts.get(node));
    let next = allocator.and_then(|facts| facts.next.as_deref()).map(NodeName::from);
    Published { nodes: facts.iter().filter_map(wish).collect(), next }
}

/// The held VIPs to announce, and those to probe for first: a VIP that was never announced could be
/// the address of another machine (RFC 5227 2.1). If another machine uses it, this node keeps the
/// claim and does not announce it: another node would announce it.
fn split_by_first_use(known: &Knowledge<'_>, held: ByVip) -> (ByVip, ByVip) {
    let is_first = |vip: &IpAddr| !known.view.records.contains_key(&records::announced_key(*vip));
    held.into_iter().partition(|(vip, _)| match known.heard.address_checks.get(vip) {
        Some(AddressCheck::Blocked) => false,
        Some(AddressCheck::Clear) => true,
        Some(AddressCheck::Probing) | None => !is_first(vip),
    })
}

/// The allocator's claim, if this node holds it.
fn allocating(known: &Knowledge<'_>) -> Option<Guard> {
    let key = ClaimKey::Allocator;
    let is_leaving = known.leaving || known.view.handovers.contains_key(&key);
    let claim = known.view.held(known.me, &key).filter(|_| !is_leaving)?;
    Some(Guard { key: claim.key, term: claim.term })
}

/// The records that the allocator writes: assignments, unless the Services' status has them, and the
/// removal of `announced` records of VIPs that no Service has any more.
fn assignments(
    known: &Knowledge<'_>,
    plan: &Plan,
    vips: &BTreeMap<IpAddr, Arc<Vip>>,
    guard: Guard,
) -> BTreeMap<String, Put> {
    let records = &known.view.records;
    let mut writes = match known.database {
        Database::Records => records::difference(records, &plan.assignments),
        Database::ServiceStatus => records::stale_announced(records, &plan.assignments),
    };
    // A Service's externalIPs are announced, although the allocator did not assign them.
    let external = vips.iter().filter(|(_, vip)| vip.pool == desired::EXTERNAL);
    for (vip, _) in external {
        writes.remove(&records::announced_key(*vip));
    }
    writes.into_iter().map(|(key, value)| (key, Put { value, guard })).collect()
}

/// The records that say which VIPs were announced, so that no node probes for them again.
fn first_announcements(known: &Knowledge<'_>, announced: &ByVip) -> BTreeMap<String, Put> {
    let mut puts = BTreeMap::new();
    for vip in announced.keys() {
        let key = records::announced_key(*vip);
        let claim = known.view.held(known.me, &ClaimKey::Vip(*vip));
        if let Some(claim) = claim.filter(|_| !known.view.records.contains_key(&key)) {
            let guard = Guard { key: claim.key, term: claim.term };
            puts.insert(key, Put { value: Some(known.me.as_str().as_bytes().to_vec()), guard });
        }
    }
    puts
}

/// VIPs of this node that a machine outside the cluster uses.
fn in_use(known: &Knowledge<'_>) -> BTreeSet<IpAddr> {
    let is_ours = |vip: &IpAddr| known.view.holder(&ClaimKey::Vip(*vip)) == Some(known.me);
    let blocked =
        |(vip, check): (&IpAddr, &AddressCheck)| (*check == AddressCheck::Blocked).then_some(*vip);
    known.heard.address_checks.iter().filter_map(blocked).filter(is_ours).collect()
}

/// The MAC addresses of the other speakers. A late frame from one of them is not a conflict.
fn peers(known: &Knowledge<'_>, facts: &BTreeMap<NodeName, Facts>) -> BTreeSet<MacAddr> {
    let others = facts.iter().filter(|(node, _)| *node != known.me);
    let interfaces = others.flat_map(|(_, facts)| &facts.interfaces);
    interfaces.filter_map(|interface| interface.mac().map(MacAddr)).collect()
}

/// Who may hold each VIP, and who may be the allocator: any running speaker.
fn wanted(
    view: &View,
    vips: &BTreeMap<IpAddr, Arc<Vip>>,
    current: &BTreeMap<ServiceName, Assignment>,
) -> Wanted {
    let apart = apart(current);
    let speakers = view.sessions.keys().filter(|node| view.is_alive(node)).cloned().collect();
    let mut claims = BTreeMap::from([(ClaimKey::Allocator, speakers)]);
    // Most VIPs have the same eligible nodes, and share one copy.
    let mut before: Option<(&Vip, Eligible)> = None;
    for (vip, wanted) in vips {
        let is_alike = |other: &Vip| {
            Arc::ptr_eq(&other.eligible, &wanted.eligible) && other.preference == wanted.preference
        };
        let eligible = match &before {
            Some((other, eligible)) if is_alike(other) => eligible.clone(),
            _ => {
                let preference = |node| wanted.preference.get(node).copied().unwrap_or(0);
                wanted.eligible.keys().map(|node| (node.clone(), preference(node))).collect()
            }
        };
        let of_service = apart.get(vip).map(|keys| eligible.clone().apart(Arc::clone(keys)));
        claims.insert(ClaimKey::Vip(*vip), of_service.unwrap_or_else(|| eligible.clone()));
        before = Some((wanted, eligible));
    }
    Wanted { claims }
}

/// The addresses of Services that have several of a family, each with all of these. Different nodes should
/// hold them: then the death of one node concerns some of the clients, and others carry a part of the traffic.
fn apart(current: &BTreeMap<ServiceName, Assignment>) -> BTreeMap<IpAddr, Arc<BTreeSet<ClaimKey>>> {
    let mut apart = BTreeMap::new();
    for assignment in current.values().filter(|it| it.addresses.len() > 1 && it.pool != AT_NODES) {
        for is_v4 in [true, false] {
            let of_family = assignment.addresses.iter().filter(|it| it.is_ipv4() == is_v4);
            let keys: BTreeSet<_> = of_family.map(|vip| ClaimKey::Vip(*vip)).collect();
            if keys.len() > 1 {
                let keys = Arc::new(keys);
                let of_family = assignment.addresses.iter().filter(|it| it.is_ipv4() == is_v4);
                apart.extend(of_family.map(|vip| (*vip, Arc::clone(&keys))));
            }
        }
    }
    apart
}

fn for_announcer(known: &Knowledge<'_>, announced: &ByVip) -> Announced {
    let answering = known.interfaces.iter().map(|(name, forwarding)| {
        let answering = match forwarding {
            Forwarding::Programs => Answering::Datapath,
            Forwarding::Off => Answering::Userspace,
        };
        (name.clone(), answering)
    });
    Announced { vips: announced.clone(), answering: answering.collect() }
}

#[cfg(test)]
mod tests;
