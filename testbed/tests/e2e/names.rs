//! Names in the local network, as the real avahi, systemd-resolved and dig see them.

pub mod resolver;

use std::fs;
use std::net::IpAddr;
use std::time::Duration;

use anyhow::{Context, ensure};
use herald_testbed::beside::rules;
use herald_testbed::clock;
use herald_testbed::e2e::in_lab;
use herald_testbed::scenario::{MANIFESTS, PATIENCE, Scenario, directory};
use herald_testbed::trial::gather;

use self::resolver::{Resolver, dig};
use crate::bad_days::says;
use crate::diagnose::first_line;
use crate::members::{put_nodes, start};

#[test]
fn a_name_comes_moves_and_goes() -> anyhow::Result<()> {
    in_lab(|scenario| {
        let avahi = Resolver::start(&scenario.lab, "avahi", "c1", "laptop")?;
        let resolved = Resolver::start(&scenario.lab, "resolved", "r1", "router")?;
        let vips = serving(scenario)?;
        let begun = clock::now();
        annotate(
            scenario,
            "herald.io/hostname: 'Web, shop.local', external-dns.alpha.kubernetes.io/hostname: 'a.example.org,wiki.local.'",
        )?;
        avahi.finds("web.local", vips[0])?;
        println!("avahi has the name after {:.1?}", begun.elapsed());
        for (name, vip) in
            [("web.local", vips[1]), ("shop.local", vips[0]), ("wiki.local", vips[0])]
        {
            avahi.finds(name, vip)?;
            resolved.finds(name, vip)?;
        }
        let shown = format!("web;_http._tcp;local;web.local;{};80", vips[0]);
        avahi.until(&shown, || Ok(avahi.browse(&["--all", "--resolve"])?.contains(&shown)))?;
        let text = first_line(scenario, &["web.local"], "a test client got answers")?;
        ensure!(text.contains("a test client looked up web.local"), "{text}");

        for (holder, other) in [("n1", "n2"), ("n2", "n3"), ("n3", "n1")] {
            gather(scenario, &vips, holder)?;
            assert_eq!(resolved.look_up("web.local", "-4")?, Some(vips[0]));
            assert_eq!(dig(&scenario.lab, holder, "web.local")?, vips[0].to_string());
            assert_eq!(dig(&scenario.lab, other, "web.local")?, "");
        }
        scenario.kill("n3")?;
        assert_eq!(resolved.look_up("web.local", "-4")?, Some(vips[0]));
        assert_eq!(avahi.look_up("web.local", "-6")?, Some(vips[1]));

        // Without a goodbye avahi would show it for 75 minutes.
        scenario.put_manifest(MANIFESTS[3].0, "")?;
        avahi.until("the Service is gone", || Ok(!avahi.browse(&["_http._tcp"])?.contains("web")))
    })
}

#[test]
fn other_programs_keep_their_names_and_the_port() -> anyhow::Result<()> {
    in_lab(|scenario| {
        let printer = Resolver::start(&scenario.lab, "avahi", "c1", "printer")?;
        let before = Resolver::start(&scenario.lab, "avahi", "n1", "n1")?;
        let vips = serving(scenario)?;
        gather(scenario, &vips, "n2")?;
        annotate(
            scenario,
            "herald.io/hostname: 'printer,web,n1,wpad,localhost', herald.io/service-type: _echo._udp",
        )?;
        printer.finds("printer-2.local", vips[0])?;
        let after = Resolver::start(&scenario.lab, "resolved", "n2", "n2")?;
        for (node, own, address) in [("n2", after, "192.168.1.12"), ("n1", before, "192.168.1.11")]
        {
            gather(scenario, &vips, node)?;
            // systemd-resolved ignores what its own machine sends.
            if node == "n1" { &own } else { &printer }.finds("web.local", vips[0])?;
            printer.finds(&format!("{node}.local"), address.parse()?)?;
            ensure!(own.look_up("printer.local", "-4")?.is_some_and(|it| it != vips[0]));
            ensure!(node != "n1" || dig(&scenario.lab, node, "n1.local")? == address);
        }
        printer.until("the type", || Ok(printer.browse(&["--all"])?.contains("web;_echo._udp")))?;
        says(scenario, "n3", |text| {
            let reserved =
                text.lines().find(|line| line.contains("name_reserved")).unwrap_or_default();
            text.contains("has it; use printer-2.local")
                && ["n1.local", "wpad.local", "localhost.local"]
                    .iter()
                    .all(|it| reserved.contains(it))
        })
    })
}

#[test]
fn three_hundred_names_and_then_silence() -> anyhow::Result<()> {
    in_lab(|scenario| {
        rules::load(scenario.lab.netns("c1")?, &multicast("accept"))?;
        let vips = serving(scenario)?;
        let names: Vec<_> = (0..300).map(|number| format!("name-{number}")).collect();
        annotate(scenario, &format!("herald.io/hostname: '{}'", names.join(",")))?;
        says(scenario, "n1", |text| {
            text.contains("name-299.local") && !text.contains("name_not_")
        })?;
        let count = scenario.wait("the network is quiet", PATIENCE, |scenario| {
            let count = || rules::counted(scenario.lab.netns("c1")?, "names", "seen");
            let before = count()?;
            clock::pause(Duration::from_secs(8));
            Ok((count()? == before && before > 0).then_some(before))
        })?;
        println!("300 names took {count} datagrams");
        let avahi = Resolver::start(&scenario.lab, "avahi", "c1", "laptop")?;
        avahi.until("300 names", || {
            Ok(avahi.browse(&["_http._tcp"])?.matches(";IPv4;name-").count() == 300)
        })?;
        avahi.finds("name-299.local", vips[0])
    })
}

#[test]
fn where_multicast_gets_lost_status_says_so() -> anyhow::Result<()> {
    in_lab(|scenario| {
        let vips = serving(scenario)?;
        gather(scenario, &vips, "n2")?;
        rules::load(scenario.lab.netns("n2")?, &multicast("drop"))?;
        annotate(scenario, "herald.io/hostname: web")?;
        says(scenario, "n2", |text| text.contains("n1 and n3 got no answer from n2"))?;
        first_line(scenario, &["echo"], "(name_not_heard)")?;
        gather(scenario, &vips, "n3")?;
        rules::load(scenario.lab.netns("n2")?, "delete table inet names")?;
        first_line(scenario, &["echo", "--client=198.51.100.2"], "(name_in_other_network)")
            .map(drop)
    })
}

#[test]
fn two_clusters_in_one_network_want_one_name() -> anyhow::Result<()> {
    in_lab(|scenario| {
        put_nodes(scenario, 1)?;
        let source = directory("second");
        fs::create_dir_all(&source)?;
        fs::write(
            source.join("node.yaml"),
            MANIFESTS[0].1.split("---\n").nth(2).context("no n2")?,
        )?;
        for (name, text) in &MANIFESTS[1..] {
            scenario.put_manifest(name, text)?;
            fs::write(
                source.join(name),
                text.replace("1.240-", "1.245-").replace("::f0-", "::f8-"),
            )?;
        }
        scenario.set_environment("HERALD_DATAPATH", "off");
        let mut second =
            scenario.speaker_command_without_source("n2", "n2", &directory("n2").join("state"));
        second.args(["--insecure-peers", "--names=all", "--source"]).arg(&source);
        scenario.start_command("n2", second)?;
        annotate(scenario, "herald.io/hostname: echo")?;
        start(scenario, "n1")?;
        scenario.wait("each has a name of its own", PATIENCE, |scenario| {
            let has =
                |node, name| Ok::<_, anyhow::Error>(!dig(&scenario.lab, node, name)?.is_empty());
            let (first, second) =
                if has("n1", "echo.local")? { ("n1", "n2") } else { ("n2", "n1") };
            Ok((has(first, "echo.local")?
                && has(second, "echo-2.local")?
                && !has(second, "echo.local")?)
            .then_some(()))
        })
    })
}

pub fn serving(scenario: &mut Scenario) -> anyhow::Result<Vec<IpAddr>> {
    scenario.start_all(&[])?;
    scenario.put_all_manifests()?;
    Ok(scenario.served()?.into_iter().map(|(vip, _)| vip).collect())
}

fn annotate(scenario: &Scenario, annotations: &str) -> anyhow::Result<()> {
    let (name, text) = MANIFESTS[3];
    scenario.put_manifest(
        name,
        &text.replace("metadata:\n", &format!("metadata:\n  annotations: {{{annotations}}}\n")),
    )
}

/// Counts the multicast DNS that comes to a host.
fn multicast(verdict: &str) -> String {
    format!(
        "table inet names {{ counter seen {{}}\n chain early {{ type filter hook prerouting priority 0;\n\
         udp dport 5353 meta pkttype multicast counter name seen {verdict}\n }}\n }}\n"
    )
}
