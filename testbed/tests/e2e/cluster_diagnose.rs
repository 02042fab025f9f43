//! `herald diagnose` with a real API server: what only that can break, and every line that it offers for pasting.

use std::process::Command;
use std::time::Duration;

use anyhow::{Context, ensure};
use herald_testbed::beside::rules;
use herald_testbed::cluster::Change;
use herald_testbed::cluster::objects::{DEFINITIONS, POOL};
use herald_testbed::cluster::speakers::run_dir;
use herald_testbed::cluster::whole::Cluster;
use herald_testbed::e2e::on_one_node;
use herald_testbed::lab::process::built;

const LIMIT: Duration = Duration::from_secs(90);
const LINES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../src/diagnose/lines.txt");

const WEB: &str = "{apiVersion: v1, kind: Service, metadata: {name: web}, spec: {selector: {app: echo}, ports: [{port: 80, targetPort: 8080}]}}";
const METALLBS: &str = "{apiVersion: metallb.io/v1beta1, kind: IPAddressPool, metadata: {name: lan, namespace: metallb-system}, spec: {addresses: [192.168.1.240-192.168.1.250]}}";
const CILIUMS: &str = "{apiVersion: cilium.io/v2alpha1, kind: CiliumLoadBalancerIPPool, metadata: {name: lan}, spec: {blocks: [{start: 192.168.1.220, stop: 192.168.1.229}]}}";
const POLICY: &str = "{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: only-echo}, spec: {podSelector: {matchLabels: {app: echo}}}}";

#[test]
fn pasted_remedies_mend_a_service_step_by_step() -> anyhow::Result<()> {
    on_one_node("manifests", |cluster| {
        cluster.kubectl(&["create", "-k", DEFINITIONS])?;
        cluster.change(Change::Start)?;
        let account =
            format!("--kubeconfig={}", cluster.speakers.install(&cluster.plane)?.display());
        let says =
            |cluster: &mut Cluster, words: &str| first_line(cluster, &["web", &account], words);
        let mends = |cluster: &mut Cluster, reason: &str| {
            let text = says(cluster, reason)?;
            let mut lines = text.lines().map(str::trim);
            paste(
                cluster,
                lines
                    .find(|it| it.starts_with("kubectl") || it.starts_with("echo"))
                    .context("no line")?,
            )
        };
        apply(cluster, WEB)?;
        mends(cluster, "(not_a_load_balancer)")?;
        apply(cluster, &METALLBS.replace("metallb-system", "default"))?;
        says(cluster, "the pool lan is in the namespace default")?;
        apply(cluster, &METALLBS.replace("1.250", "1.230"))?;
        says(cluster, "(range_reversed)")?;
        for pool in [METALLBS, CILIUMS] {
            cluster.kubectl(&["delete", "ipaddresspools,l2advertisements", "--all", "-A"])?;
            cluster.kubectl(&["delete", "service", "web"])?;
            apply(cluster, pool)?;
            apply(cluster, &WEB.replace("spec: {", "spec: {type: LoadBalancer, "))?;
            mends(cluster, "(no_advertisement)")?;
            says(cluster, "no problem")?;
        }

        // No network plugin runs here, so the test writes the policy's rules.
        apply(cluster, POLICY)?;
        apply(cluster, &POLICY.replace("echo", "other"))?;
        rules::load(
            cluster.lab.netns("n1")?,
            &rules::policy(&["192.168.1.11".parse()?, "fd00:1::11".parse()?]),
        )?;
        says(cluster, "no answer; NetworkPolicy only-echo selects the pods (clients_kept_out)")?;

        cluster.kubectl(&["create", "configmap", "kube-proxy", "-n", "kube-system"])?;
        std::fs::read_to_string(LINES)?
            .lines()
            .try_for_each(|line| paste(cluster, &line.replace("n1 n2", "n1")))?;

        cluster.plane.signal("kube-apiserver", libc::SIGSTOP)?;
        cluster.wait("status begins with the API server", LIMIT, |cluster| {
            let text = cluster.speakers.status_text("n1")?;
            let is_told = text.starts_with("The API server does not answer")
                && text.contains("requests get no answer");
            Ok(is_told.then(|| println!("{}", text.lines().next().unwrap_or_default())))
        })?;
        cluster.plane.signal("kube-apiserver", libc::SIGCONT)
    })
}

/// MetalLB's DaemonSet is there without its pods, and the test writes the status that it would.
#[test]
fn another_balancer_and_a_frozen_api_server_are_named() -> anyhow::Result<()> {
    on_one_node("manifests", |cluster| {
        cluster.kubectl(&["create", "-k", DEFINITIONS])?;
        cluster.start(&["--election=lease"])?;
        cluster.apply(POOL)?;
        apply(cluster, &WEB.replace("spec: {", "spec: {type: LoadBalancer, "))?;
        first_line(cluster, &["web"], "no problem")?;
        cluster.plane.signal("kube-apiserver", libc::SIGSTOP)?;
        let text = first_line(cluster, &["web"], "(api_server_silent)")?;
        ensure!(text.contains("unknown") && !text.contains("holds"), "{text}");
        cluster.plane.signal("kube-apiserver", libc::SIGCONT)?;

        let (metallb, services) = crate::cluster_foreign::OTHERS
            .split_once("apiVersion: v1\nkind: Service")
            .context("no Service")?;
        cluster.apply(metallb)?;
        cluster.wait("MetalLB is known", LIMIT, |it| {
            Ok(it.speakers.status_text("n1")?.contains("MetalLB").then_some(()))
        })?;
        cluster.apply(&format!("apiVersion: v1\nkind: Service{services}"))?;
        first_line(cluster, &["metallb"], "MetalLB")?;
        let status = r#"{"status":{"loadBalancer":{"ingress":[{"ip":"192.168.1.200"}]}}}"#;
        cluster.kubectl(&["patch", "service", "metallb", "--subresource=status", "-p", status])?;
        let text = first_line(cluster, &["192.168.1.200"], "default/metallb")?;
        ensure!(text.contains("MetalLB"), "{text}");
        Ok(())
    })
}

fn apply(cluster: &Cluster, object: &str) -> anyhow::Result<String> {
    // kubectl takes what begins with a brace for JSON.
    cluster.apply(&format!("---\n{object}"))
}

fn first_line(cluster: &mut Cluster, arguments: &[&str], words: &str) -> anyhow::Result<String> {
    let mut last = String::new();
    let said = cluster.wait(words, LIMIT, |cluster| {
        let mut command = Command::new(built("herald")?);
        command.arg("diagnose").args(arguments).arg("--run-dir").arg(run_dir("n1"));
        let output = cluster.lab.netns("n1")?.inside(|| Ok(command.output()?))?;
        last = String::from_utf8([output.stdout, output.stderr].concat())?;
        Ok(last.lines().next().filter(|line| line.contains(words)).map(|line| println!("{line}")))
    });
    said.with_context(|| last.clone()).map(|()| last)
}

/// Into a shell whose editor changes nothing.
fn paste(cluster: &Cluster, line: &str) -> anyhow::Result<()> {
    let kubectl = cluster.plane.kubectl_command(&[]);
    let mut shell = Command::new("bash");
    shell.args([
        "-eo",
        "pipefail",
        "-c",
        &format!(r#"it=("$@"); kubectl() {{ "${{it[@]}}" "$@"; }}; {line}"#),
        "-",
    ]);
    shell.arg(kubectl.get_program()).args(kubectl.get_args()).env("KUBE_EDITOR", "true");
    shell.envs(kubectl.get_envs().filter_map(|(name, value)| Some((name, value?))));
    let output = cluster.plane.netns.inside(|| Ok(shell.output()?))?;
    ensure!(output.status.success(), "{line}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}
