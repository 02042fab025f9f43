//! Nodes that are not all in one network: no flow goes to a node that this one cannot reach by its
//! MAC, and from each of several networks the pods of all nodes in it are reached.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, SocketAddrV4};

use anyhow::Context;
use herald_testbed::beside::{rules, serving};
use herald_testbed::client::Transport;
use herald_testbed::e2e::in_lab;
use herald_testbed::lab::addresses::{POD_PORT, client_address, host, nodes};
use herald_testbed::lab::{backbone, routed};
use herald_testbed::scenario::{MANIFESTS, PATIENCE, TCP_PORT};
use herald_testbed::services;

/// The VIP of a Service whose only pod is behind the router.
const FAR: Ipv4Addr = Ipv4Addr::new(192, 168, 1, 245);
/// Enough for pods on each of three nodes, but by a chance of one in sixty thousand.
const REQUESTS: usize = 30;

#[test]
fn pods_behind_a_router_get_no_flows_and_are_left_to_kube_proxy_if_there_are_no_others()
-> anyhow::Result<()> {
    in_lab(|scenario| {
        let node = host("n3").context("there is none")?;
        scenario.lab.move_behind_router(node)?;
        let pod = SocketAddrV4::new([10, 244, 3, 2].into(), POD_PORT);
        for node in nodes() {
            rules::load(scenario.lab.netns(&node)?, &rules::kube_proxy(FAR, &[TCP_PORT], pod))?;
        }
        scenario.put_manifest(MANIFESTS[0].0, &routed::moved(MANIFESTS[0].1, node))?;
        scenario.start_all(&[])?;
        for (name, text) in &MANIFESTS[1..] {
            scenario.put_manifest(name, text)?;
        }
        for (vip, holder) in scenario.served()? {
            assert_eq!(serving(scenario, vip)?, ["n1", "n2"]);
            let status = scenario.status(&holder)?;
            let backends = &status.vip(vip).context("it holds it")?.backends;
            let far = backends.iter().filter(|it| it.node.as_deref() == Some("n3"));
            let reasons: BTreeSet<_> = far.map(|it| it.reason.as_deref()).collect();
            assert_eq!(reasons, [Some("node_without_interface")].into());
        }

        let far = services::manifests("far", &[FAR.into()]);
        let is_near =
            |line: &&str| ["n1", "n2"].iter().any(|it| line.contains(&format!("nodeName: {it}")));
        let only_far: Vec<_> = far.lines().filter(|line| !is_near(line)).collect();
        scenario.put_manifest("far.yaml", &only_far.join("\n"))?;
        let answer = scenario.wait("the pod behind the router answers", PATIENCE, |scenario| {
            let reply = scenario.request("c1", FAR.into(), Transport::Tcp);
            Ok(reply.ok().map(|reply| reply.answer))
        })?;
        assert_eq!(answer.node, "n3");
        Ok(())
    })
}

#[test]
fn from_each_of_two_served_networks_pods_on_all_nodes_are_reached() -> anyhow::Result<()> {
    in_lab(|scenario| {
        scenario.lab.add_backbone()?;
        scenario.lab.join_backbone()?;
        let flags = ["--interface", "eth0", "--interface", "eth1"];
        scenario.start_all(&flags)?;
        let vips: [IpAddr; 2] = ["192.168.1.240".parse()?, "10.8.0.240".parse()?];
        let pool = MANIFESTS[1].1.replace("  addresses:\n", "  addresses:\n    - 10.8.0.240/32\n");
        scenario.put_manifest(MANIFESTS[1].0, &pool)?;
        scenario.put_manifest(MANIFESTS[2].0, MANIFESTS[2].1)?;
        scenario.put_manifest("web.yaml", &services::manifests("web", &vips))?;
        let guest = IpAddr::from(backbone::GUEST_ADDRESS);
        for (vip, client) in
            vips.into_iter().zip([host("c1").context("no client")?.v4().into(), guest])
        {
            let what = format!("pods on all nodes answer at {vip}, and see the client");
            scenario.wait(&what, PATIENCE, |scenario| {
                let requests = (0..REQUESTS).map(|_| scenario.request("c1", vip, Transport::Tcp));
                let Ok(replies) = requests.collect::<Result<Vec<_>, _>>() else { return Ok(None) };
                let is_seen = replies.iter().all(|reply| reply.answer.client == client);
                let nodes = BTreeSet::from_iter(replies.iter().map(|reply| &*reply.answer.node));
                Ok((is_seen && nodes == ["n1", "n2", "n3"].into()).then_some(()))
            })?;
        }
        Ok(())
    })
}

/// No node has an address there. The client does what a router with such a route does: it asks the LAN.
#[test]
fn an_address_for_which_the_router_has_a_route_is_answered() -> anyhow::Result<()> {
    in_lab(|scenario| {
        scenario.start_all(&[])?;
        let vip: IpAddr = "10.99.0.200".parse()?;
        let pool = MANIFESTS[1].1.replace("  addresses:\n", "  addresses:\n    - 10.99.0.0/24\n");
        scenario.put_manifest(MANIFESTS[1].0, &pool)?;
        scenario.put_manifest(MANIFESTS[2].0, MANIFESTS[2].1)?;
        scenario.put_manifest("web.yaml", &services::manifests("web", &[vip]))?;
        scenario.lab.netns("c1")?.ip("route add 10.99.0.0/24 dev eth0\n")?;
        let reply = scenario.wait("a pod answers", PATIENCE, |scenario| {
            Ok(scenario.request("c1", vip, Transport::Tcp).ok())
        })?;
        assert_eq!(Some(reply.answer.client), client_address("c1", vip));
        Ok(())
    })
}

/// The provider gives the network another IPv6 prefix. The pool names none, and moves with it.
#[test]
fn a_pool_without_a_network_follows_that_of_the_nodes() -> anyhow::Result<()> {
    in_lab(|scenario| {
        scenario.start_all(&[])?;
        scenario.put_all_manifests()?;
        scenario.put_manifest(MANIFESTS[1].0, &MANIFESTS[1].1.replace("fd00:1::", "::"))?;
        let v6 = |vips: &[(IpAddr, String)]| vips.iter().map(|(vip, _)| *vip).find(IpAddr::is_ipv6);
        let before = v6(&scenario.served()?).context("there is no IPv6 address")?;
        assert_eq!(before, "fd00:1::f0".parse::<IpAddr>()?);

        for name in nodes().chain(["c1".to_owned()]) {
            let host = host(&name).context("there is none")?;
            let (old, new) = (host.v6(), host.v6().to_string().replace("fd00:1:", "fd00:2:"));
            scenario.lab.netns(&name)?.ip(&format!(
                "addr add {new}/64 dev eth0 nodad\n\
                 addr change {old}/64 dev eth0 preferred_lft 0\n"
            ))?;
        }
        let after: IpAddr = "fd00:2::f0".parse()?;
        scenario.wait("the Service has an address in the new network", PATIENCE, |scenario| {
            Ok(scenario.request("c1", after, Transport::Tcp).ok())
        })?;
        let holders = scenario.status("n1")?.holders();
        assert!(holders.contains_key(&after) && !holders.contains_key(&before), "{holders:?}");
        Ok(())
    })
}
