use std::sync::{Arc, LazyLock};

use herald_announcer::{Links, Liveness};
use herald_ebpf::{Protocol as Carried, ServicePort};
use herald_leader_election::{Eligible, SessionState};
use proptest::prelude::*;

use super::*;
use crate::desired::TestCluster;
use crate::fixture::{
    VIP, assigned, claimed, links, mac, node, observed, served, service_name, view, vip_key,
};
use crate::observed::Observed;

fn decision(view: &View, me: u8, leaving: bool) -> Decision {
    decide_with(&observed(), view, me, Forwarding::Programs, leaving)
}

fn decide_with(
    observed: &Observed,
    view: &View,
    me: u8,
    carrier: Forwarding,
    leaving: bool,
) -> Decision {
    let address_checks = BTreeMap::from([(IpAddr::from(VIP), AddressCheck::Clear)]);
    decide_checked(observed, view, me, carrier, leaving, &address_checks)
}

/// Nobody else uses the VIP.
pub(super) fn clear() -> Heard {
    Heard {
        address_checks: Arc::new([(VIP.into(), AddressCheck::Clear)].into()),
        ..Heard::default()
    }
}

fn decide_checked(
    observed: &Observed,
    view: &View,
    me: u8,
    carrier: Forwarding,
    leaving: bool,
    address_checks: &BTreeMap<IpAddr, AddressCheck>,
) -> Decision {
    let interfaces = BTreeMap::from([("eth0".to_owned(), carrier)]);
    let (me, links, view) = (node(me), links(me), Arc::new(view.clone()));
    decide(&Knowledge {
        leaving,
        ..knowledge(
            &me,
            observed,
            &view,
            &links,
            &interfaces,
            &Heard { address_checks: address_checks.clone().into(), ..Heard::default() },
        )
    })
}

/// The addresses that are asked for on the link, and who must answer.
fn macs(decided: &Decision) -> Vec<(IpAddr, MacAddr)> {
    decided.asked.iter().map(|(address, target)| (*address, target.mac)).collect()
}

/// Without anything remembered.
pub(super) fn decide(known: &Knowledge<'_>) -> Decision {
    super::decide(known, &mut Memory::default())
}

pub(super) fn knowledge<'a>(
    me: &'a NodeName,
    observed: &'a Observed,
    view: &'a Arc<View>,
    links: &'a Links,
    interfaces: &'a BTreeMap<String, Forwarding>,
    heard: &'a Heard,
) -> Knowledge<'a> {
    static TOLD: LazyLock<Told> = LazyLock::new(Told::default);
    static PORTS: LazyLock<Ports> = LazyLock::new(Ports::default);
    static ALLOCATOR: allocator::Config = allocator::Config {
        class: None,
        classless: allocator::Classless::Served,
        at_nodes: allocator::NodeAddresses::OnK3s,
    };
    static TENANCY: LazyLock<tenancy::Config> = LazyLock::new(|| tenancy::Config {
        external_ips: vec!["192.168.1.64/28".parse().unwrap()],
        ..tenancy::Config::default()
    });
    static NO_GATEWAYS: BTreeSet<IpAddr> = BTreeSet::new();
    Knowledge {
        me,
        observed,
        view,
        links,
        gateways: &NO_GATEWAYS,
        interfaces,
        heard,
        told: &TOLD,
        ports: &PORTS,
        allocator: &ALLOCATOR,
        tenancy: &TENANCY,
        database: Database::Records,
        is_reported: true,
        has_session: true,
        leaving: false,
    }
}

#[test]
fn only_the_allocator_writes_assignments() {
    assert_eq!(decision(&view(1), 1, false).puts, BTreeMap::new());
    let view = claimed(view(1), ClaimKey::Allocator, 1);
    let decided = decision(&view, 1, false);
    let guard = Guard { key: ClaimKey::Allocator, term: 1 };
    let puts: Vec<_> = decided.puts.iter().map(|(key, put)| (&key[..], put.guard)).collect();
    assert_eq!(puts, [("assignment/default/echo", guard)]);
    assert_eq!(decision(&assigned(view), 1, false).puts, BTreeMap::new(), "already written");
}

#[test]
fn wants_every_assigned_vip_held_by_an_eligible_node() {
    let all: Eligible = (1..=3).map(node).collect();
    let wanted = decision(&assigned(view(1)), 1, false).wanted;
    assert_eq!(
        wanted.claims,
        BTreeMap::from([(ClaimKey::Allocator, all.clone()), (vip_key(), all)])
    );
}

#[test]
fn announces_only_the_vips_it_holds() {
    let view = claimed(assigned(view(1)), vip_key(), 1);
    let ours = decision(&view, 1, false);
    assert_eq!(ours.picture.vips, BTreeSet::from([(IpAddr::from(VIP), 2)]));
    assert_eq!(ours.announced.vips.len(), 1);
    let theirs = decision(&View { me: node(2), ..view }, 2, false);
    assert_eq!((theirs.picture.vips.len(), theirs.announced.vips.len()), (0, 0));
    assert_eq!(theirs.picture.services.len(), 2, "but it delivers to its own pods");
}

#[test]
fn probes_for_a_vip_nobody_ever_announced_and_is_silent_meanwhile() {
    let view = claimed(assigned(view(1)), vip_key(), 1);
    for address_checks in [BTreeMap::new(), BTreeMap::from([(VIP.into(), AddressCheck::Probing)])] {
        let decided =
            decide_checked(&observed(), &view, 1, Forwarding::Programs, false, &address_checks);
        assert!(decided.neighbourhood.probed.contains_key(&IpAddr::from(VIP)));
        assert_eq!((decided.picture.vips.len(), decided.announced.vips.len()), (0, 0));
        assert_eq!(decided.puts, BTreeMap::new());
        assert_eq!(decided.releases, BTreeSet::new());
    }
    let peers = decision(&view, 1, false).neighbourhood.peers;
    assert_eq!(peers, BTreeSet::from([MacAddr(mac(2)), MacAddr(mac(3))]));
}

#[test]
fn remembers_an_announced_vip_and_takes_it_over_without_a_probe() {
    let mut view = claimed(assigned(view(1)), vip_key(), 1);
    let puts = decision(&view, 1, false).puts;
    let key = records::announced_key(VIP.into());
    let put = Put { value: Some(b"n1".to_vec()), guard: Guard { key: vip_key(), term: 1 } };
    assert_eq!(puts, BTreeMap::from([(key.clone(), put)]));
    view.records.insert(key, b"n1".to_vec());
    let at_once =
        decide_checked(&observed(), &view, 1, Forwarding::Programs, false, &BTreeMap::new());
    assert_eq!((at_once.picture.vips.len(), at_once.announced.vips.len()), (1, 1));
    assert_eq!(at_once.puts, BTreeMap::new());
}

#[test]
fn keeps_a_vip_that_another_machine_uses_but_does_not_announce_it() {
    let view = claimed(assigned(view(1)), vip_key(), 1);
    let blocked = BTreeMap::from([(VIP.into(), AddressCheck::Blocked)]);
    let decided = decide_checked(&observed(), &view, 1, Forwarding::Programs, false, &blocked);
    assert_eq!((decided.picture.vips.len(), decided.announced.vips.len()), (0, 0));
    assert_eq!(decided.releases, BTreeSet::new());
}

#[test]
fn announces_nothing_while_leaving() {
    let view = claimed(assigned(view(1)), vip_key(), 1);
    let decided = decision(&view, 1, true);
    assert_eq!((decided.picture.vips.len(), decided.announced.vips.len()), (0, 0));
    assert_eq!(decided.releases, BTreeSet::new(), "the drain gives it away");
}

#[test]
fn releases_a_vip_that_no_service_has_any_more() {
    let mut observed = observed();
    observed.services.remove(&service_name());
    let view = claimed(assigned(view(1)), vip_key(), 1);
    let decided = decide_with(&observed, &view, 1, Forwarding::Programs, false);
    assert_eq!(decided.releases, BTreeSet::from([vip_key()]));
    assert_eq!(decided.picture.vips.len(), 0);
}

#[test]
fn knows_which_backends_are_here() {
    let picture = decision(&assigned(view(2)), 2, false).picture;
    let vip = IpAddr::from(VIP);
    let web = ServicePort { vip, port: 80, protocol: Carried::Tcp };
    let here: Vec<_> = picture.services[&web].iter().map(|b| (b.node_mac, b.is_local)).collect();
    assert_eq!(here, [(mac(1), false), (mac(2), true), (mac(3), false)]);
    let peers: Vec<_> = picture.peers.keys().copied().collect();
    assert_eq!(peers, [mac(1), mac(3)]);
    assert_eq!(picture.links, BTreeMap::from([(2, mac(2))]));
}

#[test]
fn without_xdp_the_announcer_answers_and_the_kernel_does_not() {
    let view = claimed(assigned(view(1)), vip_key(), 1);
    let decided = decide_with(&observed(), &view, 1, Forwarding::Off, false);
    assert_eq!(decided.picture.vips, BTreeSet::new());
    assert_eq!(decided.announced.answering["eth0"], Answering::Userspace);
    assert_eq!(decided.announced.vips.len(), 1);
}

#[test]
fn stops_announcing_what_it_is_asked_to_hand_over_and_releases_it() {
    let held = claimed(claimed(assigned(view(1)), vip_key(), 1), ClaimKey::Allocator, 1);
    let asked = |key| View { handovers: BTreeMap::from([(key, node(2))]), ..held.clone() };
    let decided = decision(&asked(vip_key()), 1, false);
    assert_eq!((decided.picture.vips.len(), decided.announced.vips.len()), (0, 0));
    assert_eq!(decided.releases, BTreeSet::from([vip_key()]));
    assert_eq!(decided.picture.services.len(), 2, "it forwards on");
    assert!(decided.allocates && decided.plan.is_some());

    let decided = decision(&asked(ClaimKey::Allocator), 1, false);
    assert!(!decided.allocates && decided.plan.is_none());
    assert_eq!(decided.releases, BTreeSet::from([ClaimKey::Allocator]));
}

#[test]
fn makes_a_plan_only_if_the_decision_is_reported() {
    let (observed, view) = (observed(), claimed(view(1), ClaimKey::Allocator, 1).into());
    let (me, links) = (node(1), links(1));
    let interfaces = BTreeMap::from([("eth0".to_owned(), Forwarding::Programs)]);
    let heard = Heard::default();
    for (database, is_reported, is_planned) in [
        (Database::ServiceStatus, true, true),
        (Database::ServiceStatus, false, false),
        (Database::Records, false, true),
    ] {
        let known = knowledge(&me, &observed, &view, &links, &interfaces, &heard);
        let decided = decide(&Knowledge { database, is_reported, ..known });
        assert!(decided.allocates);
        assert_eq!(decided.plan.is_some(), is_planned, "{database:?} {is_reported}");
    }
}

#[test]
fn keeps_the_pods_of_a_node_that_lives_without_its_speaker() {
    let mut view = assigned(view(1));
    view.sessions.get_mut(&node(3)).unwrap().state = SessionState::Revoked;
    let (view, address) = (view.into(), IpAddr::from([192, 168, 1, 13]));
    let with = |liveness: &[(IpAddr, Liveness)]| {
        let heard =
            Heard { liveness: Arc::new(liveness.iter().copied().collect()), ..Heard::default() };
        let interfaces = BTreeMap::from([("eth0".to_owned(), Forwarding::Programs)]);
        decide(&knowledge(&node(1), &observed(), &view, &links(1), &interfaces, &heard))
    };
    let pods = |decided: &Decision| decided.picture.services.values().next().unwrap().len();
    let asked = [(address, MacAddr(mac(3)))];
    for liveness in [vec![], vec![(address, Liveness::Unknown)], vec![(address, Liveness::Alive)]] {
        let decided = with(&liveness);
        assert_eq!((pods(&decided), &*macs(&decided)), (3, &asked[..]), "{liveness:?}");
    }
    let decided = with(&[(address, Liveness::Gone)]);
    assert_eq!((pods(&decided), &*macs(&decided)), (2, &asked[..]), "it is still asked");
}

#[test]
fn an_assigned_address_that_is_bound_to_a_node_is_not_its_own() {
    let bound: [IpAddr; 3] = [VIP.into(), [192, 168, 1, 9].into(), "2001:db8::9".parse().unwrap()];
    let assignment = Assignment { pool: "first".into(), addresses: bound.to_vec() };
    let wanted = BTreeMap::from([(service_name(), assignment)]);
    let records = records::difference(&BTreeMap::new(), &wanted);
    let mut view = view(1);
    view.records = records.into_iter().filter_map(|(key, value)| Some((key, value?))).collect();
    // As kube-proxy in IPVS mode binds them, and before the node's own.
    let mut theirs = links(2);
    let addresses = &mut theirs.by_name.get_mut("eth0").unwrap().addresses;
    addresses.push("2001:db8::12/64".parse().unwrap());
    addresses.splice(0..0, bound.map(Into::into));
    let session = view.sessions.get_mut(&node(2)).unwrap();
    session.facts = Facts::of(&theirs, &served()).encode().into();
    let own = (Some([192, 168, 1, 12].into()), Some("2001:db8::12".parse().unwrap()));
    assert_eq!(decision(&view, 1, false).picture.peers[&mac(2)], own);
    view.sessions.get_mut(&node(2)).unwrap().state = SessionState::Revoked;
    let asked = [([192, 168, 1, 12].into(), MacAddr(mac(2)))];
    assert_eq!(macs(&decision(&view, 1, false)), asked);
}

#[test]
fn hands_over_from_a_cordoned_node_what_another_can_have() {
    let mut observed = observed();
    let view = claimed(assigned(view(1)), vip_key(), 1);
    for name in ["n1", "n2"] {
        observed.nodes.get_mut(name).unwrap().cordoned = true;
    }
    let decided = decide_with(&observed, &view, 1, Forwarding::Programs, false);
    assert_eq!(decided.releases, BTreeSet::from([vip_key()]));
    assert_eq!(decided.wanted.claims[&vip_key()], [node(3)].into());
    assert_eq!((decided.picture.vips.len(), decided.picture.services.len()), (0, 2), "forwards on");
    observed.nodes.get_mut("n3").unwrap().cordoned = true;
    let decided = decide_with(&observed, &view, 1, Forwarding::Programs, false);
    assert_eq!((decided.releases.len(), decided.announced.vips.len()), (0, 1), "nobody else can");
}

#[test]
fn releases_the_vips_of_an_interface_that_goes_down() {
    let view = claimed(assigned(view(1)), vip_key(), 1).into();
    let mut down = links(1);
    let decided = |links: &Links| {
        decide(&Knowledge {
            me: &node(1),
            observed: &observed(),
            view: &view,
            links,
            gateways: &BTreeSet::new(),
            interfaces: &BTreeMap::from([("eth0".to_owned(), Forwarding::Programs)]),
            heard: &clear(),
            told: &Told::default(),
            ports: &Ports::default(),
            allocator: &allocator::Config::default(),
            tenancy: &tenancy::Config::default(),
            database: Database::Records,
            is_reported: true,
            has_session: true,
            leaving: false,
        })
    };
    assert_eq!(decided(&down).releases, BTreeSet::new());
    down.by_name.get_mut("eth0").unwrap().carrier = false;
    let decided = decided(&down);
    assert_eq!(decided.releases, BTreeSet::from([vip_key()]));
    assert_eq!((decided.picture.vips.len(), decided.announced.vips.len()), (0, 0));
    assert!(decided.facts.interfaces.is_empty(), "the other nodes are told");
}

#[test]
fn tells_the_election_which_nodes_are_preferred() {
    let mut observed = observed();
    let everywhere = crate::observed::Selector::default();
    for ad in observed.advertisements.values_mut() {
        let preferred =
            crate::observed::PreferredNodes { weight: 30, selector: everywhere.clone() };
        ad.preferred_nodes = vec![preferred];
    }
    let decided = decide_with(&observed, &assigned(view(1)), 1, Forwarding::Programs, false);
    let preferred: Eligible = (1..=3).map(|n| (node(n), 30)).collect();
    assert_eq!(decided.wanted.claims[&vip_key()], preferred);
}

#[test]
fn an_external_ip_is_claimed_and_announced_and_its_record_stays() {
    let external: IpAddr = [192, 168, 1, 77].into();
    let key = ClaimKey::Vip(external);
    let mut observed = observed();
    let service = Arc::make_mut(observed.services.get_mut(&service_name()).unwrap());
    service.external_ips = vec![external];
    let policy = crate::observed::Advertisement {
        kind: crate::observed::PoolKind::Cilium,
        external_ips: true,
        ..Default::default()
    };
    observed.advertisements.insert("cilium.io/p".into(), policy);
    let view = claimed(assigned(view(1)), ClaimKey::Allocator, 1);
    let mut view = claimed(view, key, 1);
    view.records.insert(records::announced_key(external), b"n1".to_vec());
    let decided = decide_with(&observed, &view, 1, Forwarding::Programs, false);
    assert!(decided.announced.vips.contains_key(&external));
    assert!(decided.wanted.claims.contains_key(&key));
    assert_eq!(decided.puts, BTreeMap::new(), "its record is not stale");
    assert_eq!(decided.plan.unwrap().assignments[&service_name()].addresses, [IpAddr::from(VIP)]);
    Arc::make_mut(observed.services.get_mut(&service_name()).unwrap()).external_ips.clear();
    let decided = decide_with(&observed, &view, 1, Forwarding::Programs, false);
    assert_eq!(decided.releases, BTreeSet::from([key]));
    assert_eq!(decided.puts[&records::announced_key(external)].value, None);
}

proptest! {
    #![proptest_config(crate::fixture::proptest_config())]

    #[test]
    fn what_is_remembered_of_the_last_decision_changes_nothing(
        edits in prop::collection::vec((0..40_u8, 0..12_u8, any::<bool>()), 1..40),
        is_allocator: bool,
    ) {
        let (mut cluster, mut memory) = (TestCluster::new(), Memory::default());
        // What the Services' status reports is assigned to them.
        for (n, service) in cluster.observed.services.values_mut().enumerate() {
            let service = Arc::make_mut(service);
            let given = IpAddr::from([192, 168, 1, 240 + n as u8]);
            service.reported.addresses = vec![given];
            service.reported.pool = Some("first".into());
            cluster.view = claimed(cluster.view, ClaimKey::Vip(given), 1);
        }
        for (n, node) in (1..).zip(cluster.observed.nodes.values_mut()) {
            node.pod_networks = vec![format!("10.244.{n}.0/24").parse().unwrap()];
        }
        if is_allocator {
            cluster.view = claimed(cluster.view, ClaimKey::Allocator, 1);
        }
        let (me, links, heard) = (node(1), links(1), Heard::default());
        let interfaces = BTreeMap::from([("eth0".to_owned(), Forwarding::Programs)]);
        for (what, n, is_on) in edits {
            // Half of them change endpoints alone.
            cluster.edit(if what < 18 { what } else { 0 }, n, is_on);
            let view = Arc::new(cluster.view.clone());
            let known =
                knowledge(&me, &cluster.observed, &view, &links, &interfaces, &heard);
            let (database, is_reported) = (Database::ServiceStatus, n < 6);
            let known = Knowledge { database, is_reported, ..known };
            prop_assert_eq!(super::decide(&known, &mut memory), decide(&known));
        }
    }
}
