//! `herald control-plane`, and `herald static-pod`, which writes what starts it.

use std::fmt::Write as _;
use std::io::Write;
use std::net::IpAddr;
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context, ensure};
use clap::{Args, ValueEnum};
use herald_leader_election::Key;

use crate::control_plane::{self, Config};
use crate::election::TwoNodes;

/// Answer for the address of the control plane, on one of its nodes at a time.
///
/// Started by what `herald static-pod` writes. The node that answers has the address itself, so that its API
/// server serves it. If that server or its node fails, another node takes over.
#[derive(Debug, Args)]
pub struct ControlPlaneArgs {
    #[command(flatten)]
    address: AddressArgs,
}

/// Write a manifest that gives the control plane an address of its own, before there is a cluster.
///
/// The same manifest is for every node of the control plane.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  # kubeadm, on each node of the control plane, before `kubeadm init` and `kubeadm join`
  herald static-pod --vip 192.168.1.230 --node n1=192.168.1.11 --node n2=192.168.1.12 \\
    --node n3=192.168.1.13 > /etc/kubernetes/manifests/herald.yaml
  kubeadm init --control-plane-endpoint 192.168.1.230:6443 ...          # on n1

  # K3s, on each server, before K3s starts; the binary is at /usr/local/bin/herald
  herald static-pod --for k3s --vip ... --node ... > /etc/systemd/system/herald-control-plane.service
  systemctl enable --now herald-control-plane
  k3s server --cluster-init --tls-san 192.168.1.230 ...                 # on n1

Where the node has only the image, write `ctr -n k8s.io run --rm docker.io/library/herald:latest once
/herald` for `herald`.

Name the node first on which the cluster begins. Every node needs the same --key-file, with any secret text
that only root can read:
  (umask 077 && head -c 32 /dev/urandom | base64 > /etc/kubernetes/herald.key)

Keep the address out of your pools. The nodes must reach each other at TCP port 7951.")]
pub struct StaticPodArgs {
    #[command(flatten)]
    address: AddressArgs,
    /// What runs the control plane.
    #[arg(long = "for", value_enum, default_value_t = Distribution::Kubeadm)]
    distribution: Distribution,
    /// With kubeadm: the image, as the node's containerd knows it.
    #[arg(long, default_value = "docker.io/library/herald:latest")]
    image: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Distribution {
    /// A manifest for the kubelet.
    Kubeadm,
    /// A unit for systemd: K3s has no kubelet before it has an API server.
    K3s,
}

#[derive(Clone, Debug, Args)]
struct AddressArgs {
    /// The address of the control plane, one for each family. Nobody else may use it.
    #[arg(long, required = true, value_name = "IP")]
    vip: Vec<IpAddr>,
    /// A node of the control plane and its address, once for each, the first one first.
    #[arg(long, required = true, value_name = "NAME=IP", value_parser = node)]
    node: Vec<(String, IpAddr)>,
    /// The interface at which to answer. Default: the one that has the node's address.
    #[arg(long, value_name = "NAME")]
    interface: Option<String>,
    /// The port of the API servers.
    #[arg(long, value_name = "PORT", default_value_t = 6443)]
    port: u16,
    /// The TCP and UDP port at which the nodes decide who answers.
    #[arg(long, value_name = "PORT", default_value_t = 7951)]
    raft_port: u16,
    /// With two nodes: when one goes on without the other [default: gateway].
    #[arg(long, value_enum, value_name = "RULE")]
    two_nodes: Option<TwoNodes>,
    /// File with the key that the nodes share.
    #[arg(long, value_name = "FILE", default_value = "/etc/kubernetes/herald.key")]
    key_file: PathBuf,
    /// Directory for what the nodes decided; must survive a restart.
    #[arg(long, value_name = "DIR", default_value = "/var/lib/herald-control-plane")]
    state_dir: PathBuf,
}

fn node(text: &str) -> anyhow::Result<(String, IpAddr)> {
    let (name, address) = text.split_once('=').context("this is not NAME=IP")?;
    ensure!(!name.is_empty(), "the node has no name");
    Ok((name.to_owned(), address.parse().context("this is no IP address")?))
}

impl AddressArgs {
    fn config(&self) -> anyhow::Result<Config> {
        let vips = &self.vip;
        let is_double = vips.len() > 2 || vips.len() == 2 && vips[0].is_ipv4() == vips[1].is_ipv4();
        ensure!(!is_double, "--vip takes one address of each family");
        for (place, (name, address)) in self.node.iter().enumerate() {
            let before = &self.node[..place];
            let is_double = before.iter().any(|(other, at)| other == name || at == address);
            ensure!(!is_double, "--node {name}={address}: this name or address came before");
            ensure!(!vips.contains(address), "{address} is the address of {name}: take a free one");
        }
        Ok(Config {
            vips: vips.clone(),
            nodes: self.node.clone(),
            interface: self.interface.clone(),
            port: self.port,
            raft_port: self.raft_port,
            two_nodes: self.two_nodes.unwrap_or_default(),
            key_file: self.key_file.clone(),
            state_dir: self.state_dir.clone(),
        })
    }

    /// The same as flags.
    fn flags(&self) -> Vec<String> {
        let mut flags: Vec<String> = self.vip.iter().map(|vip| format!("--vip={vip}")).collect();
        flags.extend(self.node.iter().map(|(name, address)| format!("--node={name}={address}")));
        flags.extend(self.interface.iter().map(|name| format!("--interface={name}")));
        flags.push(format!("--port={}", self.port));
        flags.push(format!("--raft-port={}", self.raft_port));
        let rule = self.two_nodes.and_then(|rule| rule.to_possible_value());
        flags.extend(rule.map(|rule| format!("--two-nodes={}", rule.get_name())));
        flags.push(format!("--key-file={}", self.key_file.display()));
        flags.push(format!("--state-dir={}", self.state_dir.display()));
        flags
    }
}

/// Runs `herald control-plane`.
///
/// # Errors
///
/// What is missing, or the part that failed.
pub fn run(args: &ControlPlaneArgs) -> anyhow::Result<ExitCode> {
    let config = args.address.config()?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(control_plane::run(config))?;
    Ok(ExitCode::SUCCESS)
}

/// Runs `herald static-pod`.
///
/// # Errors
///
/// What cannot be right about the flags.
pub fn write(args: &StaticPodArgs, out: &mut impl Write) -> anyhow::Result<ExitCode> {
    args.address.config()?;
    let text = match args.distribution {
        Distribution::Kubeadm => manifest(&args.address, &args.image),
        Distribution::K3s => unit(&args.address),
    };
    out.write_all(text.as_bytes())?;
    let key = &args.address.key_file;
    if Key::is_open(key) {
        let key = key.display();
        eprintln!("warning: every user of this machine can read {key}: `chmod 600 {key}`");
    }
    Ok(ExitCode::SUCCESS)
}

fn manifest(address: &AddressArgs, image: &str) -> String {
    let mut flags = String::new();
    for flag in address.flags() {
        // Writing to a string cannot fail.
        let _ = writeln!(flags, "    - {flag}");
    }
    let (key, state) = (address.key_file.display(), address.state_dir.display());
    format!(
        "\
apiVersion: v1
kind: Pod
metadata:
  name: herald-control-plane
  namespace: kube-system
  labels: {{app.kubernetes.io/name: herald-control-plane}}
spec:
  hostNetwork: true
  priorityClassName: system-node-critical
  containers:
  - name: herald
    image: {image}
    imagePullPolicy: IfNotPresent
    args:
    - control-plane
{flags}    # It changes how the node answers ARP, and which addresses it has.
    securityContext: {{privileged: true}}
    volumeMounts:
    - {{name: key, mountPath: {key}, readOnly: true}}
    - {{name: state, mountPath: {state}}}
  volumes:
  - {{name: key, hostPath: {{path: {key}, type: File}}}}
  - {{name: state, hostPath: {{path: {state}, type: DirectoryOrCreate}}}}
"
    )
}

fn unit(address: &AddressArgs) -> String {
    format!(
        "\
[Unit]
Description=Address of the control plane (Herald)
Wants=network-online.target
After=network-online.target
Before=k3s.service

[Service]
ExecStart=/usr/local/bin/herald control-plane {}
Restart=always
RestartSec=1

[Install]
WantedBy=multi-user.target
",
        address.flags().join(" ")
    )
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use clap::{CommandFactory, Parser};

    use super::*;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        args: StaticPodArgs,
    }

    const NODES: &str = "--node n1=192.168.1.11 --node n2=192.168.1.12";

    fn written(line: &str) -> anyhow::Result<String> {
        let words = std::iter::once("herald").chain(line.split_whitespace());
        let mut out = Vec::new();
        write(&Line::try_parse_from(words)?.args, &mut out)?;
        Ok(String::from_utf8(out)?)
    }

    #[test]
    fn the_manifest_starts_it_with_the_same_flags() {
        let text = written(&format!("--vip 192.168.1.230 --vip fd00:1::e6 {NODES}")).unwrap();
        let args = text.lines().skip_while(|line| !line.ends_with(" args:")).skip(1);
        let args: Vec<_> = args.map_while(|line| line.strip_prefix("    - ")).collect();
        let again = crate::cli::Cli::try_parse_from(std::iter::once("herald").chain(args.clone()));
        assert!(again.is_ok() && args.len() > 4, "{args:?}");
        let unit = written(&format!("--for k3s --vip 192.168.1.230 {NODES}")).unwrap();
        let line = unit.lines().find_map(|line| line.strip_prefix("ExecStart=/usr/local/bin/"));
        assert!(crate::cli::Cli::try_parse_from(line.unwrap().split(' ')).is_ok(), "{unit}");
    }

    #[test]
    fn the_command_for_the_key_makes_a_file_for_root_alone() {
        let help = Line::command().render_long_help().to_string();
        let command = help.lines().find(|line| line.contains("/dev/urandom")).unwrap();
        let directory = tempfile::tempdir().unwrap();
        let command = command.replace("/etc/kubernetes", &directory.path().display().to_string());
        let usual = format!("umask 022\n{command}");
        assert!(Command::new("sh").args(["-c", &usual]).status().unwrap().success());
        let key = directory.path().join("herald.key");
        assert!(Key::read(&key).is_ok() && !Key::is_open(&key), "{command}");
    }

    #[test]
    fn says_what_cannot_be_right() {
        for (line, said) in [
            (format!("--vip 10.0.0.1 --vip 10.0.0.2 {NODES}"), "one address of each family"),
            (format!("--vip 192.168.1.12 {NODES}"), "take a free one"),
            (format!("--vip 10.0.0.1 {NODES} --node n1=10.0.0.3"), "came before"),
            ("--vip 10.0.0.1 --node n1".to_owned(), "NAME=IP"),
        ] {
            let error = format!("{:#}", written(&line).unwrap_err());
            assert!(error.contains(said), "{line}: {error}");
        }
    }
}
