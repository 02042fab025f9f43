//! `herald speaker`: the process that runs on every node.

use std::net::SocketAddr;
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

mod election;
mod tenancy;

use anyhow::Context;
use clap::Args;
use herald_ebpf::common::sample::{EVERY, MAX_EVERY};

use crate::allocator;
use crate::allocator::{Classless, NodeAddresses};
use crate::cli::Listen;
use crate::interfaces::mode_choice::Choices;
use crate::speaker::{self, Config, Origin};
use crate::{interfaces, serve, source};

/// Run the speaker of this node: it holds VIPs, answers for them and forwards their traffic.
///
/// Reads Services, EndpointSlices, Nodes and pools from the API server, or from a directory of
/// manifests, and elects with the other speakers: by Leases in the API server, or by raft among
/// themselves. After SIGTERM it gives all VIPs to other nodes before it ends; the programs in the
/// kernel stay and go on forwarding, and the next speaker takes them over.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  herald speaker --node-name n1                  # in a pod: by Leases of the cluster around it
  herald speaker --node-name n1 --election raft --key-file /etc/herald/key
  herald speaker --node-name n1 --source /etc/herald --key-file /etc/herald.key
  herald speaker --node-name n1 --source /etc/herald --key-file /etc/herald.key --datapath off

Leases need only the API server. A dead node's VIPs move after --lease-ttl, and no VIP is answered
while the API server is down for longer than that. Raft does not need the API server, and moves the
VIPs within a second. To change from one to the other, set --election and restart all speakers:
speakers of both kinds never announce at the same time.

With raft, speakers reach each other at the first InternalIP of their Nodes. Three nodes vote, five
from five nodes on, and one of two; members come and go with their Nodes. Give the same --voters, or
none, on every node.

Without a BPF filesystem at the pin directory (mount -t bpf bpf /sys/fs/bpf), forwarding stops when
the speaker ends.")]
pub struct SpeakerArgs {
    /// This node, as its Node object is named.
    #[arg(long, value_name = "NAME", env = "NODE_NAME")]
    node_name: String,
    /// Directory of manifests to read instead of an API server; it is watched.
    #[arg(long, value_name = "DIR", conflicts_with = "kubeconfig")]
    source: Option<PathBuf>,
    /// How to reach the API server; by default the one of the cluster this runs in.
    #[arg(long, value_name = "FILE")]
    kubeconfig: Option<PathBuf>,
    /// Namespace of Herald's own objects in the API server, Leases among them.
    #[arg(long, value_name = "NAME", env = "POD_NAMESPACE", default_value = "herald-system")]
    namespace: String,
    #[command(flatten)]
    election: election::ElectionArgs,
    /// Directory of the status socket.
    #[arg(long, value_name = "DIR", default_value = "/run/herald", env = "HERALD_RUN_DIR")]
    run_dir: PathBuf,
    /// Directory on a BPF filesystem for programs and maps, so that they outlive the speaker; not
    /// used with --datapath off.
    #[arg(long, value_name = "DIR", default_value = "/sys/fs/bpf/herald", env = "HERALD_PIN_DIR")]
    pin_dir: PathBuf,
    /// Interface to announce on; repeat for more. Default: the interfaces with the node's addresses.
    #[arg(long, value_name = "NAME")]
    interface: Vec<String>,
    /// How traffic is carried: MODE, or INTERFACE=MODE for one interface; commas between several.
    ///
    /// auto: the programs run at tc, which costs other traffic nothing; off if that loses packets.
    /// own-pods: as auto, for networks that refuse replies from another machine than the one that
    ///   was asked. The node that answers uses its own pods; without any, kube-proxy carries the traffic.
    /// prefer-native: XDP in the driver where the interface takes it and loses nothing, else as auto.
    /// native, tc: that mode, or refuse to start. (generic is an older name for tc.)
    /// off: no programs. The speaker answers, and kube-proxy carries the traffic.
    ///
    /// Native XDP forwards the most small packets. But on many cards, virtio_net among them, it
    /// slows all large transfers into the node.
    #[arg(
        long,
        value_name = "MODE",
        default_value = "auto",
        env = "HERALD_DATAPATH",
        verbatim_doc_comment
    )]
    datapath: Choices,
    /// For this long after a Service's backends changed, UDP packets are taken for flows that may be with an
    /// earlier backend, and looked for on the other nodes: from 1s to 7d. Connections of TCP keep their backend
    /// without it. Some Services have to do without the search, such as those of SCTP and those that still have
    /// backends on nodes with an older Herald: there, open connections keep their old backend for this long, are
    /// cut off then and must connect again, and each takes an entry in a table of 32768 on the node. No effect with
    /// --datapath off.
    #[arg(long, value_name = "TIME", default_value = "15m", value_parser = drain_time)]
    drain_time: Duration,
    /// Sample one packet of this many, at random, for `herald flows`, `herald status` and metrics; at
    /// most 32 a second on each CPU. 0 samples none, 1 samples every packet up to that limit. No
    /// effect with --datapath off.
    #[arg(long, value_name = "PACKETS", default_value_t = EVERY, value_parser = clap::value_parser!(u32).range(..=i64::from(MAX_EVERY)))]
    flow_samples: u32,
    /// The only loadBalancerClass to serve; without it, Services that have no class, and the
    /// classes herald.io/herald, io.cilium/l2-announcer and io.cilium/bgp-control-plane (addresses
    /// only).
    #[arg(long, value_name = "CLASS", visible_alias = "lb-class")]
    load_balancer_class: Option<String>,
    /// Who gives addresses to Services without a class, as Cilium's option of this name.
    #[arg(long, value_enum, default_value_t, conflicts_with = "load_balancer_class")]
    default_lb_service_ipam: Classless,
    /// When a Service that no pool serves gets the addresses of the nodes, as K3s' ServiceLB does it.
    /// Ports at which programs of a node listen are never taken there.
    #[arg(long, value_enum, value_name = "WHEN", default_value_t)]
    node_addresses: NodeAddresses,
    /// Namespace whose IPAddressPools and L2Advertisements count; repeat for more.
    #[arg(
        long,
        visible_alias = "pool-namespaces",
        value_name = "NAME",
        value_delimiter = ',',
        default_values_t = source::kubernetes::Config::default().pool_namespaces
    )]
    pool_namespace: Vec<String>,
    /// Let nodes take part that are labelled
    /// node.kubernetes.io/exclude-from-external-load-balancers.
    #[arg(long)]
    ignore_exclude_lb: bool,
    #[command(flatten)]
    tenancy: tenancy::TenancyArgs,
    /// Address and port of an HTTP server with /metrics (Prometheus), /healthz and /readyz, such as
    /// 0.0.0.0:7947; none by default.
    #[arg(long, value_name = "ADDRESS")]
    metrics_listen: Option<SocketAddr>,
    /// Address and port of a page to look at in a browser, or `off`. Whoever reaches it sees all that
    /// `herald status` tells.
    #[arg(long, value_name = "ADDRESS", default_value = "127.0.0.1:7949")]
    page_listen: Listen,
}

/// Runs the command until the speaker ends.
///
/// # Errors
///
/// What is missing, in one sentence; or the part that failed.
pub fn run(args: SpeakerArgs) -> anyhow::Result<ExitCode> {
    let election = args.election.settings(args.node_name, args.namespace, args.source.is_some())?;
    election.check_key()?;
    let config = Config {
        election,
        origin: match args.source {
            Some(directory) => Origin::Directory(directory),
            None => Origin::Kubernetes(args.kubeconfig),
        },
        interfaces: interfaces::Config {
            names: args.interface,
            modes: args.datapath,
            pin_dir: args.pin_dir,
            drain: args.drain_time,
        },
        serve: serve::Config {
            run_dir: args.run_dir,
            metrics: args.metrics_listen,
            page: args.page_listen.0,
        },
        flow_samples: args.flow_samples,
        allocator: allocator::Config {
            class: args.load_balancer_class,
            classless: args.default_lb_service_ipam,
            at_nodes: args.node_addresses,
        },
        tenancy: args.tenancy.into(),
        reading: source::kubernetes::Config {
            pool_namespaces: args.pool_namespace,
            options: source::Options { ignores_exclude_label: args.ignore_exclude_lb },
            saved: None,
        },
    };
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()
        .context("cannot start the runtime")?;
    runtime.block_on(speaker::run(config))?;
    Ok(ExitCode::SUCCESS)
}

/// A drain time within the allowed range.
fn drain_time(text: &str) -> Result<Duration, String> {
    let time = super::duration(text)?;
    match DRAIN_TIMES.contains(&time) {
        true => Ok(time),
        false => Err("it may be from 1s to 7d".to_owned()),
    }
}

/// The allowed range of `--drain-time`.
const DRAIN_TIMES: RangeInclusive<Duration> =
    Duration::from_secs(1)..=Duration::from_secs(7 * 24 * 3600);

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        speaker: SpeakerArgs,
    }

    fn parse(line: &str) -> Result<SpeakerArgs, clap::Error> {
        let words = ["herald", "--node-name=n1"].into_iter().chain(line.split_whitespace());
        Ok(Line::try_parse_from(words)?.speaker)
    }

    #[test]
    fn pools_count_in_metallbs_namespace_and_heralds_own_unless_told_otherwise() {
        for (line, wanted) in [
            ("", &["metallb-system", "herald-system"][..]),
            ("--pool-namespace a", &["a"]),
            ("--pool-namespace a,b --pool-namespace c", &["a", "b", "c"]),
        ] {
            assert_eq!(parse(line).unwrap().pool_namespace, wanted, "{line:?}");
        }
    }

    #[test]
    fn says_who_serves_services_without_a_class() {
        for (line, wanted) in [
            ("", Classless::Served),
            ("--default-lb-service-ipam lbipam", Classless::Served),
            ("--default-lb-service-ipam none", Classless::Ignored),
        ] {
            assert_eq!(parse(line).unwrap().default_lb_service_ipam, wanted, "{line:?}");
        }
        assert!(parse("--default-lb-service-ipam none --lb-class x").is_err());
        assert!(parse("--default-lb-service-ipam nodeipam").is_err(), "not what Herald does");
    }

    fn drain_of(flags: &[&str]) -> Option<Duration> {
        let line = [&["speaker", "--node-name", "n1"], flags].concat();
        Line::try_parse_from(line).ok().map(|line| line.speaker.drain_time)
    }

    #[test]
    fn drains_for_a_quarter_of_an_hour_unless_told_otherwise() {
        assert_eq!(drain_of(&[]), Some(herald_ebpf::DRAIN));
        assert_eq!(drain_of(&["--drain-time", "90s"]), Some(Duration::from_secs(90)));
        for refused in ["0s", "999ms", "8d", "10", "soon"] {
            assert_eq!(drain_of(&["--drain-time", refused]), None, "{refused}");
        }
    }
}
