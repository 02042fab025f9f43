use herald_leader_election::View;

use super::*;
use crate::election::records::announced_key;
use crate::fixture::{VIP, assigned, claimed, links, mac, node, observed, served, view, vip_key};
use crate::interfaces::mode_fallback::Unreached;
use crate::speaker::decide::Decision;
use crate::speaker::decide::tests::{decide, knowledge};
use crate::speaker::decide::{Heard, Told};

/// When the programs of every node were attached.
const ATTACHED: u32 = 30;

fn address(n: u8) -> IpAddr {
    [192, 168, 1, 10 + n].into()
}

fn change(view: &mut View, n: u8, change: impl Fn(&mut Facts)) {
    let session = view.sessions.get_mut(&node(n)).unwrap();
    let mut facts = Facts::decode(&session.facts);
    change(&mut facts);
    session.facts = facts.encode().into();
}

/// Three nodes with the programs.
fn attached() -> View {
    let mut view = view(1);
    for n in 1..=3 {
        change(&mut view, n, |facts| facts.interfaces[0].attachment = Some(ATTACHED));
    }
    view
}

fn decision(me: u8, view: &View) -> Decision {
    let attachments = BTreeMap::from([("eth0".to_owned(), ATTACHED)]);
    let told = Told { attachments, ..Told::default() };
    let (me, links, interfaces, clear) = (node(me), links(me), served(), Heard::default());
    let (observed, view) = (observed(), Arc::new(view.clone()));
    let known = knowledge(&me, &observed, &view, &links, &interfaces, &clear);
    decide(&Knowledge { told: &told, ..known })
}

/// Node n says this about node 1.
fn reported(view: &mut View, n: u8, attachment: u32, fault: Option<PathFault>) {
    let report = PathReport { attachment, fault: fault.map(Into::into) };
    change(view, n, |facts| facts.paths = Some([(address(1), report.clone())].into()));
}

/// The nodes behind a port of the test address, as a node's data plane has it.
fn behind(picture: &Picture, port: u16, protocol: Protocol) -> Vec<(SocketAddr, [u8; 6], bool)> {
    let vip = test_address(address(1));
    let set = picture.services.get(&ServicePort { vip, port, protocol });
    let backends = set.into_iter().flat_map(|set| set.iter());
    backends.map(|it| (it.address, it.node_mac, it.is_local)).collect()
}

#[test]
fn every_test_packet_finds_its_way_there_and_on() {
    let view = attached();
    for (me, target) in [(1, 2), (1, 3), (2, 1), (2, 3), (3, 1), (3, 2)] {
        let third = 6 - me - target;
        let tested = decision(me, &view).tested;
        assert_eq!(tested.own, BTreeSet::from([address(me)]));
        assert_eq!(tested.speakers, BTreeSet::from([address(target), address(third)]));
        let path = &tested.paths[&address(target)];
        assert_eq!((path.mac, path.source), (MacAddr(mac(target)), address(me)));
        assert_eq!(path.interface, (2, MacAddr(mac(me))));
        for (way, to) in [
            (Way::Direct, target),
            (Way::Returned, me),
            (Way::Relayed, third),
            (Way::Connected, third),
        ] {
            let (protocol, own) = match way {
                Way::Connected => (Protocol::Tcp, CONNECTION_PORT),
                _ => (Protocol::Udp, PORT),
            };
            let backend = |is_local| (SocketAddr::new(address(to), own), mac(to), is_local);
            let port = path.ports[&way];
            let behind = |node| behind(&decision(node, &view).picture, port, protocol);
            assert_eq!(behind(target), [backend(way == Way::Direct)], "{way:?}");
            assert_eq!(behind(to), [backend(true)], "{way:?}");
        }
    }
}

#[test]
fn two_nodes_test_each_other_and_one_is_not_tested() {
    let mut view = attached();
    view.sessions.remove(&node(3));
    let path = &decision(1, &view).tested.paths[&address(2)];
    assert_eq!(path.ports.keys().copied().collect::<Vec<_>>(), [Way::Direct, Way::Returned]);
    view.sessions.remove(&node(2));
    let alone = decision(1, &view);
    assert_eq!((alone.tested.paths, alone.path_tests), (BTreeMap::new(), vec![]));
}

#[test]
fn a_node_that_uses_its_own_pods_tests_others_and_is_not_tested() {
    let mut view = attached();
    change(&mut view, 2, |facts| facts.interfaces[0].own_pods = true);
    let paths = |me| decision(me, &view).tested.paths.into_keys().collect::<Vec<_>>();
    assert_eq!((paths(1), paths(2)), (vec![address(3)], vec![address(1), address(3)]));
}

#[test]
fn speakers_that_do_not_know_the_tests_take_no_part() {
    let mut view = attached();
    change(&mut view, 2, |facts| {
        facts.paths = None;
        facts.interfaces[0].attachment = None;
    });
    let decided = decision(1, &view);
    assert_eq!(decided.tested.paths.keys().copied().collect::<Vec<_>>(), [address(3)]);
    let by: Vec<_> = decided.path_tests.into_iter().map(|test| test.by).collect();
    assert_eq!(by, [node(3)]);
}

#[test]
fn an_interface_has_a_fault_only_if_everybody_who_tests_it_says_so() {
    let faulty = Some(PathFault::NotForwarded);
    let unreachable = |second: Option<(u32, Option<PathFault>)>| {
        let mut view = attached();
        reported(&mut view, 2, ATTACHED, faulty);
        if let Some((attachment, fault)) = second {
            reported(&mut view, 3, attachment, fault);
        }
        decision(1, &view).unreachable.get("eth0").copied()
    };
    assert_eq!(unreachable(None), None, "node 3 has not tested it yet");
    assert_eq!(unreachable(Some((ATTACHED, None))), None, "the fault may be that of node 2");
    assert_eq!(unreachable(Some((ATTACHED - 1, faulty))), None, "that was about other programs");
    let found = unreachable(Some((ATTACHED, faulty)));
    assert_eq!(found, Some(Unreached::Path(PathFault::NotForwarded)));
    let silent = unreachable(Some((ATTACHED, Some(PathFault::Silent))));
    assert_eq!(silent, Some(Unreached::Path(PathFault::Silent)), "what both agree on");
}

/// A switch that loses one address family, as MLD snooping without a querier does, is no fault of the programs.
#[test]
fn a_fault_of_one_address_family_leaves_the_interface_as_it_is() {
    let v6 = |n: u8| IpAddr::from([0xfd00, 1, 0, 0, 0, 0, 0, 0x10 + u16::from(n)]);
    let faults = |families: &[bool]| {
        let mut view = attached();
        for n in 1..=3 {
            change(&mut view, n, |facts| {
                let network = format!("{}/64", v6(n)).parse().unwrap();
                facts.interfaces[0].addresses.push(network);
            });
        }
        for n in [2, 3] {
            let report = |is_v4: bool| {
                let fault = families.contains(&is_v4).then(|| PathFault::NotForwarded.into());
                (if is_v4 { address(1) } else { v6(1) }, PathReport { attachment: ATTACHED, fault })
            };
            change(&mut view, n, |facts| facts.paths = Some([true, false].map(report).into()));
        }
        let mut links = links(1);
        let ours = links.by_name.get_mut("eth0").unwrap();
        ours.addresses.push(format!("{}/64", v6(1)).parse().unwrap());
        let attachments = BTreeMap::from([("eth0".to_owned(), ATTACHED)]);
        let told = Told { attachments, ..Told::default() };
        let (me, interfaces, clear) = (node(1), served(), Heard::default());
        let (observed, view) = (observed(), Arc::new(view));
        let known = knowledge(&me, &observed, &view, &links, &interfaces, &clear);
        decide(&Knowledge { told: &told, ..known }).unreachable.len()
    };
    assert_eq!((faults(&[]), faults(&[true]), faults(&[false])), (0, 0, 0));
    assert_eq!(faults(&[true, false]), 1);
}

/// Nor is one that loses the questions for the VIPs of one family, where the node holds no others.
#[test]
fn unanswered_vips_of_one_address_family_are_no_fault_while_the_other_comes_through() {
    let unreachable = |other_family: Option<Option<PathFault>>| {
        let v6: IpAddr = [0xfd00, 1, 0, 0, 0, 0, 0, 0x11].into();
        let mut view = claimed(assigned(attached()), vip_key(), 1);
        view.records.insert(announced_key(VIP.into()), vec![]);
        change(&mut view, 1, |facts| {
            facts.interfaces[0].addresses.push(format!("{v6}/64").parse().unwrap());
        });
        for n in [2, 3] {
            change(&mut view, n, |facts| {
                let own = format!("fd00:1::1{n}/64").parse().unwrap();
                facts.interfaces[0].addresses.push(own);
                facts.unanswered = Some(BTreeSet::from([VIP.into()]));
                let report = |fault: Option<PathFault>| {
                    (v6, PathReport { attachment: ATTACHED, fault: fault.map(Into::into) })
                };
                facts.paths = Some(other_family.map(report).into_iter().collect());
            });
        }
        let mut links = links(1);
        let ours = links.by_name.get_mut("eth0").unwrap();
        ours.addresses.push(format!("{v6}/64").parse().unwrap());
        let attachments = BTreeMap::from([("eth0".to_owned(), ATTACHED)]);
        let told = Told { attachments, ..Told::default() };
        let (me, interfaces, clear) = (node(1), served(), Heard::default());
        let (observed, view) = (observed(), Arc::new(view));
        let known = knowledge(&me, &observed, &view, &links, &interfaces, &clear);
        decide(&Knowledge { told: &told, ..known }).unreachable.get("eth0").copied()
    };
    assert_eq!(unreachable(None), Some(Unreached::Vips), "nothing is known of the other");
    assert_eq!(unreachable(Some(Some(PathFault::NotForwarded))), Some(Unreached::Vips));
    assert_eq!(unreachable(Some(None)), None);
}
