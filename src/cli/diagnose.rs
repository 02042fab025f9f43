//! `herald diagnose`: asks the speaker on this node, tries the endpoints from here, and says why
//! clients do not reach a Service.

mod api;
mod client;
mod pods;
mod waiting;

use std::collections::BTreeMap;
use std::fs;
use std::io::Write;
use std::net::IpAddr;
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context, ensure};
use clap::Args;

use self::waiting::Progress;
use crate::cli::{Output, control};
use crate::diagnose::{
    ClientSees, Cluster, Diagnosis, Evidence, diagnose, endpoints_to_try, summary, text,
};
use crate::serve::socket::Ask;
use crate::status::{NetworkDetails, Report, ServiceDetails, age_of_state};

/// Say why clients do not reach a Service, and what to do.
///
/// A test client goes the way of a real one. It has a MAC of its own and a free address of a pool, asks for the
/// Service's address, connects through the holder, and says what the port speaks (HTTP, TLS, SSH, DNS and others). This
/// node also tries up to 64 endpoints of each address. It says "no problem" only if every port has answered.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  herald diagnose default/web
  herald diagnose 192.168.1.240
  herald diagnose                       # every Service with a problem
  kubectl exec -n herald-system ds/herald -- herald diagnose default/web

A client may look for an address at the MAC of a machine that does not hold it any more. Tell what
`ip neigh show to 192.168.1.240` (Linux) or `arp -n 192.168.1.240` (macOS) prints on the client:
  herald diagnose 192.168.1.240 --client-sees 02:00:00:00:01:0b
`manifests/kubectl-herald` does that by itself.

Exit code 1 if it finds a cause, 0 if it finds none, 2 if it cannot ask. The first line, and
`untried` in JSON, say whether packets have shown all of it.")]
pub struct DiagnoseArgs {
    /// The Service, as NAMESPACE/NAME or NAME, or one of its addresses or .local names. Without it, all Services.
    #[arg(value_name = "SERVICE|VIP")]
    target: Option<String>,
    /// The MAC at which a client looks for the address; `incomplete` if it got no answer, or `no-route`.
    #[arg(long, value_name = "MAC", requires = "target")]
    client_sees: Option<ClientSees>,
    /// The address of that client.
    #[arg(long, value_name = "IP")]
    client: Option<IpAddr>,
    /// A free address for the test client, where pools have none; one for each network.
    #[arg(long, value_name = "IP", value_delimiter = ',')]
    from: Vec<IpAddr>,
    /// Do without the test client: a switch with port security may shut a port at which it sees a second MAC.
    #[arg(long, conflicts_with = "from")]
    no_test_client: bool,
    /// Outside of a pod: where to read NetworkPolicies, and pools of other namespaces.
    #[arg(long, value_name = "FILE")]
    kubeconfig: Option<PathBuf>,
    /// Directory of the speaker's socket, as given to `herald speaker`.
    #[arg(long, value_name = "DIR", default_value = "/run/herald", env = "HERALD_RUN_DIR")]
    run_dir: PathBuf,
    /// How to print it.
    #[arg(long, short, value_enum, default_value_t)]
    output: Output,
}

/// Endpoints of each address that are tried.
const MOST: usize = 64;
/// Something cannot be said: the code that clap has for wrong arguments too.
const UNKNOWN: u8 = 2;

/// Runs the command.
///
/// # Errors
///
/// If nobody reads what is printed.
pub fn run(args: &DiagnoseArgs, out: &mut impl Write) -> anyhow::Result<ExitCode> {
    let found = match diagnoses(args) {
        Ok(found) => found,
        Err(error) => {
            complain(&error);
            return Ok(ExitCode::from(UNKNOWN));
        }
    };
    let is_well = found.iter().all(|it| it.causes.is_empty());
    match args.output {
        Output::Json => writeln!(out, "{}", serde_json::to_string_pretty(&found)?)?,
        Output::Table if args.target.is_none() => write!(out, "{}", summary(&found))?,
        Output::Table => write!(out, "{}", found.iter().map(text).collect::<Vec<_>>().join("\n"))?,
    }
    Ok(if is_well { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// As `main` prints errors, but with a code of its own.
fn complain(error: &anyhow::Error) {
    eprintln!("herald: {error:#}");
}

fn diagnoses(args: &DiagnoseArgs) -> anyhow::Result<Vec<Diagnosis>> {
    let run_dir = &args.run_dir;
    let report = control::report(run_dir)?;
    let vip = args.target.as_deref().and_then(|target| target.parse::<IpAddr>().ok());
    let names = match (&args.target, vip) {
        (None, _) => report.services.iter().map(|service| service.name.clone()).collect(),
        (Some(_), Some(vip)) => services_at(&report, vip)?,
        (Some(name), None) if name.ends_with(".local") => services_named(&report, name)?,
        (Some(name), None) => vec![name.clone()],
    };
    let mut all = Vec::new();
    for name in names {
        let services: Vec<ServiceDetails> =
            control::read(&control::ask(run_dir, &Ask::Service { name: name.clone() })?)
                .context("the speaker is older than this command: use the one in its image")?;
        let age = age_of_state(&report).map(|age| format!(", and {age}")).unwrap_or_default();
        ensure!(
            !services.is_empty(),
            "there is no Service {name}{age}: see `kubectl get services -A`"
        );
        all.extend(services);
    }
    // An older speaker does not tell it.
    let network =
        control::ask(run_dir, &Ask::Network).and_then(|it| control::read(&it)).unwrap_or_default();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    Ok(runtime.block_on(examine(args, &report, &network, &all, vip)))
}

async fn examine(
    args: &DiagnoseArgs,
    report: &Report,
    network: &NetworkDetails,
    services: &[ServiceDetails],
    vip: Option<IpAddr>,
) -> Vec<Diagnosis> {
    let endpoints = services.iter().flat_map(|service| endpoints_to_try(report, service, MOST));
    let progress = Progress::default();
    let plan = client::Plan { report, network, services, from: &args.from, progress: &progress };
    let ways = async { if args.no_test_client { BTreeMap::new() } else { plan.ways().await } };
    let (tried, ways) = tokio::select! {
        found = async { tokio::join!(pods::connect(endpoints.collect(), &progress), ways) } => found,
        never = progress.show() => match never {},
    };
    let client =
        args.client.map(|ip| (ip, network.subnets.iter().any(|it| it.network.contains(ip))));
    let (client_sees, kernel_answers_for_ipvs) = (args.client_sees, kernel_answers_for_ipvs());
    let (tried, ways) = (&tried[..], &ways);
    let with = |cluster: &Cluster| -> Vec<Diagnosis> {
        let evidence = |service| Evidence {
            report,
            service,
            vip,
            tried,
            ways,
            cluster,
            client,
            client_sees,
            kernel_answers_for_ipvs,
        };
        services.iter().map(|service| diagnose(&evidence(service))).collect()
    };
    let found = with(&Cluster::default());
    if found.iter().all(|it| it.causes.is_empty()) {
        return found;
    }
    with(&api::cluster(args.kubeconfig.as_deref()).await)
}

/// The Services to which a name of the local network leads.
fn services_named(report: &Report, name: &str) -> anyhow::Result<Vec<String>> {
    let found =
        report.names.iter().find(|it| it.wanted == name || it.name.as_deref() == Some(name));
    let found = found.with_context(|| {
        format!("nothing asks for the name {name}: annotate a Service with herald.io/hostname")
    })?;
    let address = found.addresses.first();
    services_at(
        report,
        *address.with_context(|| {
            format!("{} has no address of Herald's in its status", found.object)
        })?,
    )
}

/// The Services that have an address, also one from somebody else.
fn services_at(report: &Report, vip: IpAddr) -> anyhow::Result<Vec<String>> {
    if let Some(vip) = report.vips.iter().find(|it| it.address == vip) {
        return Ok(vip.service.split(',').map(ToOwned::to_owned).collect());
    }
    let services = report.services.iter().filter(|it| it.addresses.contains(&vip));
    let names: Vec<_> = services.map(|service| service.name.clone()).collect();
    ensure!(!names.is_empty(), "no Service has the address {vip}: see `kubectl get services -A`");
    Ok(names)
}

/// In IPVS mode kube-proxy gives all addresses of Services to an interface of each node. The kernel
/// then answers ARP for them at every interface, unless `arp_ignore` forbids it (strictARP).
fn kernel_answers_for_ipvs() -> bool {
    let ignore = fs::read_to_string("/proc/sys/net/ipv4/conf/all/arp_ignore").unwrap_or_default();
    let interfaces = fs::read_to_string("/proc/net/dev").unwrap_or_default();
    let is_there = interfaces.lines().any(|line| line.trim_start().starts_with("kube-ipvs0:"));
    is_there && ignore.trim() == "0"
}
