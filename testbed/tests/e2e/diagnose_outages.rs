//! `herald diagnose` while clients really wait: the first line is the cause.

use std::fs;
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt;
use std::process::Command;

use anyhow::{Context, ensure};
use herald_testbed::beside::rules;
use herald_testbed::e2e::in_lab;
use herald_testbed::lab::addresses::{host, nodes};
use herald_testbed::scenario::{MANIFESTS, Scenario, directory};
use herald_testbed::trial::gather;
use serde_json::json;

use crate::diagnose::{diagnose, first_line};
use crate::members::{put_nodes, start};
use crate::names::serving;

const PODS: [&str; 6] =
    ["10.244.1.2", "10.244.1.3", "10.244.2.2", "10.244.2.3", "10.244.3.2", "10.244.3.3"];

#[test]
fn a_policy_that_lets_only_nodes_in_is_found_from_the_holder_and_from_others() -> anyhow::Result<()>
{
    in_lab(|scenario| {
        let vips = serving(scenario)?;
        let hosts = nodes().filter_map(|node| host(&node));
        let allowed: Vec<_> = hosts.flat_map(|it| [it.v4().into(), it.v6().into()]).collect();
        for (holder, verdict, reason) in
            [("n1", "drop", "(clients_kept_out)"), ("n2", "reject", "(pod_rejects)")]
        {
            gather(scenario, &vips, holder)?;
            let both = format!(
                "got answers at TCP {}:80, TCP [{}]:80; the rest is not shown",
                vips[0], vips[1]
            );
            let text = first_line(scenario, &["echo"], &both)?;
            ensure!(text.contains("Test-NetConnection") && text.contains("UDP"), "{text}");
            let n3 = scenario.lab.netns("n3")?;
            rules::load(n3, &rules::policy(&allowed).replace("drop", verdict))?;
            let (code, text) = diagnose(scenario, &["echo"])?;
            ensure!(
                code == 1 && text.lines().next().is_some_and(|it| it.ends_with(reason)),
                "{text}"
            );
            println!("{text}");
            rules::load(n3, "delete table inet netpol")?;
        }
        Ok(())
    })
}

#[test]
fn pods_that_hang_or_refuse_are_named() -> anyhow::Result<()> {
    in_lab(|scenario| {
        serving(scenario)?;
        put_web(scenario, &PODS, true, &[])?;
        first_line(scenario, &["web"], "default/web: no problem")?;
        first_line(scenario, &["web", "--no-test-client"], "not shown to work")?;
        // The router has this address.
        first_line(scenario, &["web", "--from=192.168.1.1"], "no free address")?;

        let last = scenario.lab.room_for_pod(3, 3)?;
        put_web(scenario, &[&PODS[..], &["10.244.3.4"]].concat(), true, &[])?;
        first_line(scenario, &[], "default/web: 10.244.3.4:8080 refused a connection")?;

        let other = scenario.lab.room_for_pod(2, 3)?;
        let listen = || Ok(TcpListener::bind("0.0.0.0:8080")?);
        let _hanging = (last.inside(listen)?, other.inside(listen)?);
        put_web(scenario, &["10.244.2.4", "10.244.3.4"], true, &[])?;
        first_line(
            scenario,
            &["web"],
            "10.244.2.4:8080, 10.244.3.4:8080 accepted a connection, and did not answer",
        )?;
        put_web(scenario, &["10.244.2.4", "10.244.3.4"], false, &[])?;
        crate::bad_days::says(scenario, "n1", |text| text.contains("not_ready"))?;
        let (code, text) = diagnose(scenario, &["web"])?;
        ensure!(
            code == 1
                && text
                    .lines()
                    .next()
                    .is_some_and(|it| it.contains("(program_hangs)") || it.contains("not_ready")),
            "{text}"
        );

        put_web(scenario, &PODS, true, &["198.51.100.0/24"])?;
        first_line(scenario, &["web"], "only clients in 198.51.100.0/24")?;
        first_line(scenario, &["web", "--client=192.168.1.100"], "(source_not_allowed)")?;

        put_web(scenario, &[], true, &[])?;
        first_line(scenario, &["web"], "(no_selector)")?;
        let (_, text) = scenario.command("n1", &["status"])?;
        ensure!(text.contains("so no node answers") && !text.contains("cannot hold"), "{text}");
        Ok(())
    })
}

#[test]
fn a_node_that_is_alone_tries_itself() -> anyhow::Result<()> {
    in_lab(|scenario| {
        put_nodes(scenario, 1)?;
        MANIFESTS[1..3].iter().try_for_each(|(name, text)| scenario.put_manifest(name, text))?;
        put_web(scenario, &PODS[..2], true, &[])?;
        start(scenario, "n1")?;
        first_line(scenario, &[], "No problem")?;
        scenario.lab.cut("n1")?;
        first_line(scenario, &["web"], "this node is cut off").map(drop)
    })
}

#[test]
fn a_firewall_between_the_speakers_is_named_by_its_port() -> anyhow::Result<()> {
    in_lab(|scenario| {
        serving(scenario)?;
        for node in nodes() {
            rules::load(
                scenario.lab.netns(&node)?,
                "table inet closed { chain input { type filter hook input priority 0;\n tcp dport 7950 drop\n }\n }",
            )?;
            scenario.kill(&node)?;
        }
        nodes().try_for_each(|node| scenario.start(&node, &["--raft-port=7950"]))?;
        first_line(scenario, &["echo"], "no answers from n2 at TCP 192.168.1.12:7950").map(drop)
    })
}

/// `kubectl-herald` on the client; a script stands in for `kubectl exec`.
#[test]
fn the_client_tells_what_only_it_can_see() -> anyhow::Result<()> {
    in_lab(|scenario| {
        let vip = serving(scenario)?[0];
        let own = directory("n1");
        let script = format!(
            "#!/bin/sh\nshift 6\nexec nsenter --net=/run/netns/n1 {} \"$@\"",
            scenario.herald().display()
        );
        fs::write(own.join("kubectl"), script)?;
        fs::set_permissions(own.join("kubectl"), fs::Permissions::from_mode(0o755))?;
        let client = scenario.lab.netns("c1")?;
        let shell = |line: &str| {
            let mut command = Command::new("sh");
            let path = format!(
                "{}:{}/../manifests:{}",
                own.display(),
                env!("CARGO_MANIFEST_DIR"),
                std::env::var("PATH")?
            );
            command.args(["-c", line]).env("PATH", path).env("HERALD_RUN_DIR", own.join("run"));
            let output = client.inside(|| Ok(command.output()?))?;
            Ok::<_, anyhow::Error>(String::from_utf8([output.stdout, output.stderr].concat())?)
        };
        let says = |words: &str| {
            let text = shell(&format!("kubectl-herald diagnose {vip}"))?;
            ensure!(text.lines().next().is_some_and(|line| line.contains(words)), "{text}");
            Ok(text)
        };
        let line = |text: &str, begin: &str| {
            text.lines()
                .find(|it| it.trim().starts_with(begin))
                .map(str::to_owned)
                .context("no line")
        };
        client.ip(&format!("neigh replace {vip} lladdr 02:00:00:00:09:09 dev eth0 nud stale\n"))?;
        shell(&line(&says("(client_has_old_mac)")?, "ip neigh")?)?;
        let connect = line(&says("a test client got answers")?, "nc ")?;
        let said = shell(&connect)?;
        ensure!(said.contains("succeeded") || said.contains("open"), "{said}");
        let _deaf = scenario.lab.deafen("c1")?;
        client.ip("neigh flush dev eth0\n")?;
        shell(&connect)?;
        says("(client_gets_no_answer)")?;
        client.ip("route flush dev eth0\n")?;
        says("(client_has_no_route)").map(drop)
    })
}

/// A Service with one port, of HTTP.
fn put_web(
    scenario: &Scenario,
    pods: &[&str],
    is_ready: bool,
    sources: &[&str],
) -> anyhow::Result<()> {
    let endpoint = |pod: &&str| json!({"addresses": [pod], "nodeName": format!("n{}", &pod[7..8]), "conditions": {"ready": is_ready}});
    let service = json!({
        "apiVersion": "v1", "kind": "Service", "metadata": {"name": "web"},
        "spec": {"type": "LoadBalancer", "loadBalancerSourceRanges": sources, "ports": [{"port": 80, "targetPort": 8080}]},
    });
    let slice = json!({
        "apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice", "addressType": "IPv4",
        "metadata": {"name": "web", "labels": {"kubernetes.io/service-name": "web"}},
        "endpoints": pods.iter().map(endpoint).collect::<Vec<_>>(), "ports": [{"port": 8080}],
    });
    scenario.put_manifest("web.yaml", &format!("{service}\n---\n{slice}"))
}
