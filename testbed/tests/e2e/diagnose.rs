//! `herald diagnose` on things that are really broken: it names the cause, and nothing else.

use std::collections::BTreeMap;
use std::process::Command;

use anyhow::{Context, ensure};
use herald_testbed::beside::rules::{self, FIREWALLS};
use herald_testbed::e2e::in_lab;
use herald_testbed::lab::addresses::host;
use herald_testbed::scenario::{PATIENCE, Scenario, directory};
use serde_json::{Value, json};

const CLASS: &str = "loadBalancerClass";

#[test]
fn every_broken_service_gets_its_cause() -> anyhow::Result<()> {
    in_lab(|scenario| {
        scenario.start_all(&[])?;
        scenario.put_all_manifests()?;
        let served = scenario.served()?;
        let expected = put_broken_services(scenario)?;
        for (service, expected) in &expected {
            let what = format!("{service} has the causes {expected:?}");
            let mut last = Vec::new();
            let asked = scenario.wait(&what, PATIENCE, |scenario| {
                let (code, found) = diagnose(scenario, &["-o", "json", service])?;
                if code == 2 {
                    // The speaker has not read the manifest yet.
                    return Ok(None);
                }
                let found = causes(&found)?;
                let is_right = found == *expected && (code == 0) == expected.is_empty();
                if !is_right {
                    last = found;
                }
                Ok(is_right.then_some(()))
            });
            asked.with_context(|| format!("the last causes were {last:?}"))?;
        }
        let (code, text) = diagnose(scenario, &[])?;
        assert_eq!(code, 1);
        assert!(text.contains("(pools_exhausted)") && !text.contains("default/echo:"), "{text}");

        let (code, text) = diagnose(scenario, &["default/echo"])?;
        assert_eq!(code, 0, "{text}");
        assert!(text.contains("a program answers at 10.244."), "{text}");
        let (vip, holder) = &served[0];
        let (vip, other) = (vip.to_string(), if holder == "n1" { "n2" } else { "n1" });
        let mac = |node: &str| host(node).map(|node| node.mac().to_string()).unwrap_or_default();
        let (code, text) = diagnose(scenario, &[&vip, "--client-sees", &mac(holder)])?;
        assert_eq!(code, 0, "{text}");
        let (code, text) = diagnose(scenario, &[&vip, "--client-sees", &mac(other)])?;
        assert!(code == 1 && text.contains("(client_has_old_mac)"), "{text}");

        let (code, text) = diagnose(scenario, &["default/nothing"])?;
        assert!(code == 2 && text.contains("there is no Service default/nothing"), "{text}");
        scenario.kill("n1")?;
        let (code, text) = diagnose(scenario, &["default/echo"])?;
        assert!(code == 2 && text.contains("no speaker answers"), "{text}");
        Ok(())
    })
}

/// The node that is left remembers who held the VIPs, and cannot know who answers now.
#[test]
fn without_a_majority_the_outage_is_the_cause() -> anyhow::Result<()> {
    in_lab(|scenario| {
        scenario.start_all(&[])?;
        scenario.put_all_manifests()?;
        scenario.served()?;
        for node in ["n2", "n3"] {
            scenario.kill(node)?;
        }
        let text = scenario.wait("n1 knows that it is alone", PATIENCE, |scenario| {
            let (code, text) = diagnose(scenario, &["default/echo"])?;
            Ok((code == 1 && text.contains("unknown since")).then_some(text))
        })?;
        first_line(scenario, &["echo"], "no answers from n2 at TCP 192.168.1.12:")?;
        assert_eq!(scenario.status("n1")?.holders(), BTreeMap::new());
        assert!(!text.contains("holds"), "{text}");
        Ok(())
    })
}

/// In IPVS mode kube-proxy gives each node the addresses of all Services. Without XDP nothing stops
/// the kernel from answering for them.
#[test]
fn a_kernel_that_answers_for_ipvs_is_named() -> anyhow::Result<()> {
    in_lab(|scenario| {
        scenario.start_all(&["--datapath", "off"])?;
        scenario.put_all_manifests()?;
        let (vip, _) = scenario.served()?.remove(0);
        scenario.command("n1", &["move", &vip.to_string(), "n2"])?;
        let (_, text) = diagnose(scenario, &[&vip.to_string()])?;
        assert!(!text.contains("strict_arp_missing"), "{text}");
        assert!(text.contains("eth0 runs no programs (asked_for)"), "{text}");
        // A bridge stands in for the dummy device, which this kernel may lack.
        scenario.lab.netns("n1")?.ip("link add kube-ipvs0 type bridge\n")?;
        let (code, text) = diagnose(scenario, &[&vip.to_string()])?;
        assert!(code == 1 && text.contains("(strict_arp_missing)"), "{text}");
        scenario.lab.netns("n1")?.sysctl(&[("ipv4/conf/all/arp_ignore", "1")])?;
        let (_, text) = diagnose(scenario, &[&vip.to_string()])?;
        assert!(!text.contains("strict_arp_missing"), "{text}");
        Ok(())
    })
}

/// Where the forwarding of packets to pods is forbidden, as with firewalld, clients are rejected.
#[test]
fn a_firewall_in_front_of_the_pods_is_noticed() -> anyhow::Result<()> {
    in_lab(|scenario| {
        scenario.start_all(&[])?;
        scenario.put_all_manifests()?;
        scenario.served()?;
        let (code, text) = diagnose(scenario, &["default/echo"])?;
        ensure!(code == 0, "{text}");
        let (_, text) = FIREWALLS[0];
        for node in ["n2", "n3"] {
            rules::load(scenario.lab.netns(node)?, &rules::firewall(text, ""))?;
        }
        let (code, text) = diagnose(scenario, &["default/echo"])?;
        ensure!(code == 1 && text.contains("(pod_rejects)"), "{text}");
        Ok(())
    })
}

/// Waits until the first line has these words; returns all lines.
pub fn first_line(
    scenario: &mut Scenario,
    arguments: &[&str],
    words: &str,
) -> anyhow::Result<String> {
    let mut last = String::new();
    let said = scenario.wait(words, PATIENCE, |scenario| {
        last = diagnose(scenario, arguments)?.1;
        Ok(last.lines().next().filter(|line| line.contains(words)).map(|line| println!("{line}")))
    });
    said.with_context(|| last.clone()).map(|()| last)
}

/// Runs the command on n1: its exit code, and its result or complaint.
pub fn diagnose(scenario: &Scenario, arguments: &[&str]) -> anyhow::Result<(i32, String)> {
    let output = scenario.lab.netns("n1")?.inside(|| {
        let mut command = Command::new(scenario.herald());
        command.arg("diagnose").args(arguments);
        command.env("HERALD_RUN_DIR", directory("n1").join("run"));
        command.output().context("cannot run herald diagnose")
    })?;
    let code = output.status.code().context("herald diagnose was killed")?;
    let text = if code == 2 { output.stderr } else { output.stdout };
    Ok((code, String::from_utf8_lossy(&text).into_owned()))
}

fn causes(found: &str) -> anyhow::Result<Vec<String>> {
    let found: Value = serde_json::from_str(found).with_context(|| found.to_owned())?;
    ensure!(found.as_array().is_some_and(|all| all.len() == 1), "{found}");
    let causes = found[0]["causes"].as_array().into_iter().flatten();
    Ok(causes.filter_map(|cause| Some(cause["reason"].as_str()?.to_owned())).collect())
}

/// Services with the causes that they should get.
type Expected = BTreeMap<&'static str, &'static [&'static str]>;

/// Writes the Services.
fn put_broken_services(scenario: &Scenario) -> anyhow::Result<Expected> {
    let pod = |ready: bool| json!([{"addresses": ["10.244.1.2"], "nodeName": "n1", "conditions": {"ready": ready}}]);
    let port = |number: u16| json!([{"protocol": "TCP", "port": number}]);
    let (none, annotations) = (json!({}), |pool: &str| json!({"metallb.io/address-pool": pool}));
    let plain = |target: Value| json!({"selector": {"app": "echo"}, "ports": [{"port": 80, "targetPort": target}]});
    let with = |name: &str, value: Value| {
        let mut spec = plain(json!(8080));
        spec[name] = value;
        spec
    };
    let works = Some((pod(true), port(8080)));
    let rows: [(_, &[&str], _, _, _); 13] = [
        ("no-pods", &["no_pod_selected"], &none, plain(json!(8080)), None),
        ("no-selector", &["no_selector"], &none, with("selector", json!({})), None),
        ("not-ready", &["not_ready"], &none, plain(json!(8080)), Some((pod(false), port(8080)))),
        ("closed", &["target_port_closed"], &none, plain(json!(9)), Some((pod(true), port(9)))),
        (
            "named",
            &["target_port_unknown"],
            &none,
            plain(json!("http")),
            Some((pod(true), json!([]))),
        ),
        (
            "internal",
            &["not_a_load_balancer"],
            &none,
            with("type", json!("ClusterIP")),
            works.clone(),
        ),
        ("elsewhere", &["other_load_balancer"], &none, with(CLASS, json!("a.b/c")), works.clone()),
        ("unknown", &["unknown_pool"], &annotations("nowhere"), plain(json!(8080)), works.clone()),
        ("first", &[], &annotations("small"), plain(json!(8080)), works.clone()),
        ("second", &["pools_exhausted"], &annotations("small"), plain(json!(8080)), works.clone()),
        (
            "silent",
            &["no_advertisement"],
            &annotations("silent"),
            plain(json!(8080)),
            works.clone(),
        ),
        ("taken", &["address_in_use"], &annotations("taken"), plain(json!(8080)), works.clone()),
        ("foreign", &["not_in_subnet"], &annotations("foreign"), plain(json!(8080)), works),
    ];
    let mut objects = vec![
        pool("small", "192.168.1.229/32"),
        pool("silent", "192.168.1.230/32"),
        pool("taken", "192.168.1.228/32"),
        pool("foreign", "198.51.100.1/32"),
        json!({
            "apiVersion": "metallb.io/v1beta1", "kind": "L2Advertisement",
            "metadata": {"name": "broken", "namespace": "metallb-system"},
            "spec": {"ipAddressPools": ["small", "taken", "foreign"]},
        }),
    ];
    // Another machine has this address.
    scenario.lab.netns("r1")?.ip("addr add 192.168.1.228/32 dev eth0\n")?;
    let mut expected = BTreeMap::new();
    for (name, causes, annotations, mut spec, endpoints) in rows {
        if spec["type"].is_null() {
            spec["type"] = json!("LoadBalancer");
        }
        objects.push(json!({
            "apiVersion": "v1", "kind": "Service", "spec": spec,
            "metadata": {"name": name, "namespace": "broken", "annotations": annotations},
        }));
        if let Some((endpoints, ports)) = endpoints {
            objects.push(json!({
                "apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice", "addressType": "IPv4",
                "metadata": {
                    "name": name, "namespace": "broken",
                    "labels": {"kubernetes.io/service-name": name},
                },
                "endpoints": endpoints, "ports": ports,
            }));
        }
        expected.insert(name, causes);
    }
    let documents: Vec<_> = objects.iter().map(ToString::to_string).collect();
    scenario.put_manifest("broken.yaml", &documents.join("\n---\n"))?;
    Ok(expected)
}

fn pool(name: &str, address: &str) -> Value {
    json!({
        "apiVersion": "metallb.io/v1beta1", "kind": "IPAddressPool",
        "metadata": {"name": name, "namespace": "metallb-system"},
        "spec": {"addresses": [address], "autoAssign": false},
    })
}
