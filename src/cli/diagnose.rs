//! `herald diagnose`: asks the speaker on this node, tries the endpoints from here, and says why
//! clients do not reach a Service.

use std::collections::BTreeSet;
use std::io::{self, IsTerminal, Write};
use std::net::{IpAddr, SocketAddr, TcpStream};
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{self, Sender};
use std::time::Duration;
use std::{fs, thread};

use anyhow::{Context, ensure};
use clap::Args;
use herald_announcer::MacAddr;
use herald_leader_election::clock::boot_now;

use crate::cli::{Output, control};
use crate::diagnose::{Connected, Diagnosis, Evidence, diagnose, endpoints_to_try, text};
use crate::serve::socket::Ask;
use crate::status::{Report, ServiceDetails, age_of_state};

/// Say why clients do not reach a Service, and what to do.
///
/// Follows the way of a client's packet: does the Service get an address, does one node answer for
/// it, do endpoints take the traffic, does a program listen there. Connects to the endpoints from this
/// node to find out: to 64 of each address, or to 4 if all Services are asked about.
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

Exit code 0 if no problem can be seen from here, 1 if there is one, 2 if it cannot be said.")]
pub struct DiagnoseArgs {
    /// The Service, as NAMESPACE/NAME or NAME, or one of its addresses. Without it, all Services.
    #[arg(value_name = "SERVICE|VIP")]
    target: Option<String>,
    /// The MAC at which a client looks for the address.
    #[arg(long, value_name = "MAC", requires = "target")]
    client_sees: Option<MacAddr>,
    /// Directory of the speaker's socket, as given to `herald speaker`.
    #[arg(long, value_name = "DIR", default_value = "/run/herald", env = "HERALD_RUN_DIR")]
    run_dir: PathBuf,
    /// How to print it.
    #[arg(long, short, value_enum, default_value_t)]
    output: Output,
}

/// An endpoint in the cluster answers within a millisecond, or not at all.
const PATIENCE: Duration = Duration::from_secs(1);
/// Endpoints of each address that are tried: of one Service, and of each of all.
const MOST: (usize, usize) = (64, 4);
/// Connections that are tried at a time.
const AT_ONCE: usize = 64;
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
        Output::Table => print(&found, args.target.is_some(), out)?,
    }
    Ok(if is_well { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// As `main` prints errors, but with a code of its own.
fn complain(error: &anyhow::Error) {
    eprintln!("herald: {error:#}");
}

/// All that are asked for; of all Services, only those with a problem are printed.
fn print(found: &[Diagnosis], is_asked: bool, out: &mut impl Write) -> io::Result<()> {
    let shown: Vec<_> = found.iter().filter(|it| is_asked || !it.causes.is_empty()).collect();
    if shown.is_empty() {
        return writeln!(out, "{} Services: no problem can be seen from here", found.len());
    }
    let texts: Vec<_> = shown.into_iter().map(text).collect();
    write!(out, "{}", texts.join("\n"))
}

fn diagnoses(args: &DiagnoseArgs) -> anyhow::Result<Vec<Diagnosis>> {
    let run_dir = &args.run_dir;
    let report = control::report(run_dir)?;
    let vip = args.target.as_deref().and_then(|target| target.parse::<IpAddr>().ok());
    let names = match (&args.target, vip) {
        (None, _) => report.services.iter().map(|service| service.name.clone()).collect(),
        (Some(_), Some(vip)) => services_at(&report, vip)?,
        (Some(name), None) => vec![name.clone()],
    };
    let client_sees = args.client_sees.map(|mac| mac.to_string());
    let kernel_answers_for_ipvs = kernel_answers_for_ipvs();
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
    let most = if args.target.is_some() { MOST.0 } else { MOST.1 };
    let endpoints: BTreeSet<_> =
        all.iter().flat_map(|service| endpoints_to_try(&report, service, most)).collect();
    let tried = connect(&Vec::from_iter(endpoints));
    let diagnosis = |service| {
        diagnose(&Evidence {
            report: &report,
            service,
            vip,
            tried: &tried,
            client_sees: client_sees.as_deref(),
            kernel_answers_for_ipvs,
        })
    };
    Ok(all.iter().map(diagnosis).collect())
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

/// Connects to all, many at once, and closes the connections without a word. Tells a person who waits how far it is.
fn connect(endpoints: &[SocketAddr]) -> Vec<(SocketAddr, Connected)> {
    let try_it = |endpoint: SocketAddr| match TcpStream::connect_timeout(&endpoint, PATIENCE) {
        Ok(_) => Connected::Accepted,
        Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => Connected::Refused,
        Err(_) => Connected::Silent,
    };
    let (next, (tell, told)) = (AtomicUsize::new(0), mpsc::channel());
    let work = |tell: Sender<_>| {
        while let Some(endpoint) = endpoints.get(next.fetch_add(1, Ordering::Relaxed)) {
            // Whoever is told waits for all of them.
            let _ = tell.send((*endpoint, try_it(*endpoint)));
        }
    };
    let work = &work;
    thread::scope(|scope| {
        for _ in 0..endpoints.len().min(AT_ONCE) {
            let tell = tell.clone();
            scope.spawn(move || work(tell));
        }
        drop(tell);
        let (mut tried, mut said) = (Vec::new(), boot_now());
        for result in told {
            tried.push(result);
            if boot_now().since(said) >= PATIENCE && io::stderr().is_terminal() {
                eprintln!("tried {} of {} endpoints", tried.len(), endpoints.len());
                said = boot_now();
            }
        }
        tried.sort_unstable_by_key(|(endpoint, _)| *endpoint);
        tried
    })
}

/// In IPVS mode kube-proxy gives all addresses of Services to an interface of each node. The kernel
/// then answers ARP for them at every interface, unless `arp_ignore` forbids it (strictARP).
fn kernel_answers_for_ipvs() -> bool {
    let ignore = fs::read_to_string("/proc/sys/net/ipv4/conf/all/arp_ignore").unwrap_or_default();
    let interfaces = fs::read_to_string("/proc/net/dev").unwrap_or_default();
    let is_there = interfaces.lines().any(|line| line.trim_start().starts_with("kube-ipvs0:"));
    is_there && ignore.trim() == "0"
}
