use super::*;
use crate::fixture::{VIP, node, view};

/// An interface whose MAC ends in the last number.
fn interface(name: &str, last: u8, addresses: &[&str]) -> Interface {
    Interface {
        port_macs: vec![],
        name: name.into(),
        mac: format!("02:00:00:00:01:{last:02x}"),
        addresses: addresses.iter().map(|it| it.parse().unwrap()).collect(),
        forwarding: Forwarding::Programs,
        attachment: None,
        own_pods: false,
    }
}

/// How node 1 reaches node 2.
fn reached(ours: Vec<Interface>, theirs: Vec<Interface>) -> Reachability {
    let of = |interfaces| Facts { interfaces, ..Facts::default() };
    let facts = [(node(1), of(ours)), (node(2), of(theirs))].into();
    Reachability::of(&node(1), &view(1), &facts, |_| false)
}

#[test]
fn a_node_is_reached_only_if_both_are_in_one_network() {
    let table: [(&str, &[&str], &[&str], bool); 7] = [
        ("one subnet", &["192.168.1.11/24"], &["192.168.1.12/24"], true),
        ("a subnet behind a router", &["192.168.1.11/24"], &["192.168.3.12/24"], false),
        (
            "two subnets on one segment: replies would go through the router, which may know nothing \
             of the request",
            &["192.168.1.11/24", "fe80::11/64"],
            &["192.168.2.12/24", "fe80::12/64"],
            false,
        ),
        ("only link-local addresses", &["fe80::11/64"], &["fe80::12/64"], false),
        ("addresses without a subnet", &["fd00:1::11/128"], &["fd00:1::12/128"], false),
        ("the other family is enough", &["10.0.0.1/8", "fd00:1::1/64"], &["fd00:1::2/64"], true),
        ("no address at all", &["192.168.1.11/24"], &[], false),
    ];
    for (what, ours, theirs, is_reached) in table {
        let to = reached(vec![interface("eth0", 1, ours)], vec![interface("eth0", 2, theirs)]);
        let expected = if is_reached { Ok([2, 0, 0, 0, 1, 2]) } else { Err(Unused::NoInterface) };
        assert_eq!(to.mac("n2", Some("eth0")), expected, "{what}");
        assert_eq!(to.mac("n1", Some("eth0")), Ok([2, 0, 0, 0, 1, 1]), "{what}: this node itself");
    }
}

#[test]
fn a_flow_leaves_where_it_came_in_and_needs_the_mac_of_that_network() {
    let lan = |n: u8| interface("eth0", n, &[&format!("192.168.1.{n}/24")]);
    let other = |n: u8| interface("eth1", 0x80 + n, &[&format!("10.8.0.{n}/24")]);
    let to = reached(vec![lan(1), other(1)], vec![lan(2), other(2)]);
    let any = Advertisement::default();
    let named = Advertisement { interfaces: ["eth1".to_owned()].into(), ..any.clone() };
    let entrance = |vip: [u8; 4], ads: &[&Advertisement]| {
        let entrance = to.entrance(vip.into(), ads).unwrap();
        (entrance.to_owned(), to.mac("n2", Some(entrance)).unwrap()[5])
    };
    assert_eq!(entrance(VIP, &[&any]), ("eth0".into(), 2));
    assert_eq!(entrance([10, 8, 0, 240], &[&any]), ("eth1".into(), 0x82));
    assert_eq!(entrance(VIP, &[&named]), ("eth1".into(), 0x82), "whatever the VIP's network is");
    assert_eq!(entrance([10, 9, 0, 1], &[]), ("eth0".into(), 2));
    let apart = reached(vec![lan(1), other(1)], vec![other(2)]);
    assert_eq!(apart.mac("n2", Some("eth0")), Err(Unused::NoInterface));
}

#[test]
fn of_two_interfaces_in_the_network_the_one_with_xdp_is_reached() {
    let ours = || vec![interface("eth0", 1, &["192.168.1.11/24"])];
    let off =
        Interface { forwarding: Forwarding::Off, ..interface("eth0", 2, &["192.168.1.12/24"]) };
    let mac = |theirs| reached(ours(), theirs).mac("n2", Some("eth0"));
    assert_eq!(mac(vec![off.clone()]), Err(Unused::NodeWithoutXdp));
    let second = interface("eth1", 3, &["192.168.1.112/24"]);
    assert_eq!(mac(vec![off.clone(), second]), Ok([2, 0, 0, 0, 1, 3]));
    let elsewhere = interface("eth1", 3, &["10.0.0.12/24"]);
    assert_eq!(mac(vec![off, elsewhere]), Err(Unused::NodeWithoutXdp));
}

#[test]
fn a_node_that_uses_its_own_pods_sends_nothing_to_others() {
    let own = Interface { own_pods: true, ..interface("eth0", 1, &["192.168.1.11/24"]) };
    let theirs = || vec![interface("eth0", 2, &["192.168.1.12/24"])];
    let to = reached(vec![own.clone()], theirs());
    assert_eq!(to.mac("n2", Some("eth0")), Err(Unused::OnOtherNode));
    assert_eq!(to.mac("n1", Some("eth0")), Ok([2, 0, 0, 0, 1, 1]));
    // Without XDP, kube-proxy forwards everything.
    let off = Interface { forwarding: Forwarding::Off, ..own };
    assert_eq!(reached(vec![off], theirs()).mac("n2", Some("eth0")), Ok([2, 0, 0, 0, 1, 2]));
}

/// While the cable is out nothing is sent; the tables are as before when it is back.
#[test]
fn without_an_interface_of_its_own_a_node_keeps_the_others_in_its_tables() {
    let to = reached(vec![], vec![interface("eth0", 2, &["192.168.1.12/24"])]);
    assert_eq!(to.entrance(VIP.into(), &[]), None);
    assert_eq!(to.mac("n2", None), Ok([2, 0, 0, 0, 1, 2]));
    assert_eq!(to.mac("n4", None), Err(Unused::NodeSessionLost), "it never had a speaker");
}
