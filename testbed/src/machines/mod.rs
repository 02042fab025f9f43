//! `testbed/machines`: Herald on the kernels and cards that people have. Each row boots two nodes on
//! the lab's LAN and is judged by what clients see there.
//!
//! Read `rows` for what there is, `stage` for a row's LAN, `machine` and `guest.sh` for a node, and
//! `seen` for what is asked of it.

mod apparmor;
mod archive;
pub mod confined;
mod machine;
mod manifest;
mod manifests;
mod other_traffic;
mod program;
pub mod rows;
pub mod seen;
pub mod stage;
mod table;

use std::ffi::OsString;
use std::fs::{self, File};
use std::os::fd::{FromRawFd, RawFd};
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Instant;

use anyhow::{Context, anyhow};
use clap::Args;
use serde::Serialize;

use self::rows::{Row, select};
use self::seen::Seen;
use self::stage::{Parts, Stage};
use self::table::Finished;
use crate::bench::report::{self, Machine};
use crate::{clock, sandbox};

/// How it is run.
#[derive(Debug, Args)]
pub struct MachinesArgs {
    /// Write the results to this file.
    #[arg(long, value_name = "FILE")]
    json: Option<PathBuf>,
    #[command(flatten)]
    what: What,
}

/// What is run.
#[derive(Clone, Debug, Args)]
pub struct What {
    /// Only the rows of these names; `*` stands for any text.
    #[arg(long, value_name = "PATTERN", value_delimiter = ',')]
    rows: Vec<String>,
    /// Directory of the kernels, as testbed/lib/machines.sh prints it.
    #[arg(long, value_name = "DIR", env = "HERALD_MACHINES", default_value = "")]
    fetched: PathBuf,
    /// Directory of herald and herald-lab for arm64.
    #[arg(long, value_name = "DIR", env = "HERALD_MACHINES_ARM64_PROGRAMS")]
    arm64_programs: Option<PathBuf>,
}

/// The same, inside.
#[derive(Debug, Args)]
pub struct InsideArgs {
    #[command(flatten)]
    what: What,
    report: RawFd,
}

/// The results. The field names are fixed.
#[derive(Debug, Serialize)]
struct Report {
    /// Whether all rows that were asked for are there.
    complete: bool,
    #[serde(flatten)]
    machine: Machine,
    rows: Vec<Finished>,
}

/// Runs the rows in namespaces of their own.
///
/// # Errors
///
/// What is not there, or could not be written.
pub fn run(args: &MachinesArgs) -> anyhow::Result<ExitCode> {
    select(&args.what.rows).map_err(|error| anyhow!(error))?;
    if let Some(path) = &args.json {
        report::can_hold_a_file(path)?;
    }
    let mut arguments: Vec<OsString> = vec!["machines-inside".into()];
    arguments.extend(args.what.repeated());
    let (code, values) = sandbox::run(&arguments)?;
    if let Some((path, report)) = args.json.as_ref().zip(report::last(&values)) {
        report::write_file(path, report)?;
    }
    Ok(ExitCode::from(code))
}

/// The second half of [`run`], inside.
///
/// # Errors
///
/// What could not be tried.
pub fn run_inside(args: &InsideArgs) -> anyhow::Result<ExitCode> {
    sandbox::enter_as_first_process()?;
    // SAFETY: the outer process opened it for this one, and nothing else here uses it.
    let mut output = unsafe { File::from_raw_fd(args.report) };
    let rows = select(&args.what.rows).map_err(|error| anyhow!(error))?;
    let parts = args.what.parts();
    let mut report = Report { complete: false, machine: Machine::here()?, rows: Vec::new() };
    for (index, row) in rows.iter().enumerate() {
        println!("{} ({} of {}): {}", row.name, index + 1, rows.len(), row.card());
        let begin = clock::now();
        let seen = in_namespaces(*row, parts.clone(), begin);
        let seen = seen.unwrap_or_else(|error| Seen::nothing(&format!("{error:#}")));
        report.rows.push(Finished {
            name: row.name,
            kernel: release(row, &parts)?,
            card: row.card(),
            ok: seen.is_good(),
            seconds: (clock::now() - begin).as_secs(),
            seen,
        });
        report.complete = report.rows.len() == rows.len();
        report::hand_over(&report, &mut output)?;
    }
    println!("\n{}", table::of(&report.rows));
    Ok(if report.rows.iter().all(|row| row.ok) { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// A thread has mounts and a network of its own, which end with the row.
fn in_namespaces(row: Row, parts: Parts, begin: Instant) -> anyhow::Result<Seen> {
    let work = move || {
        sandbox::enter()?;
        let mut say =
            |line: &str| println!("{:6.1} s  {line}", (clock::now() - begin).as_secs_f32());
        let seen = run_row(&row, &parts, &mut say);
        if !seen.as_ref().is_ok_and(Seen::is_good) {
            println!("{}", stage::logs());
        }
        seen
    };
    std::thread::spawn(work).join().map_err(|_| anyhow!("the row crashed"))?
}

/// Runs a row in the calling thread's private namespaces, where [`stage::logs`] finds its logs.
///
/// # Errors
///
/// What could not be made.
pub fn run_row(row: &Row, parts: &Parts, say: &mut dyn FnMut(&str)) -> anyhow::Result<Seen> {
    say("starting two nodes");
    let mut stage = Stage::build(row, parts)?;
    let seen = seen::look(&mut stage, say)?;
    match seen.is_good() {
        true => say("all of it held"),
        false => {
            let failures = seen.failures.join("\n");
            say(&format!("NOT all of it held\n{failures}\n{}", stage.explanations()));
        }
    }
    Ok(seen)
}

/// The release of a row's kernel.
fn release(row: &Row, parts: &Parts) -> anyhow::Result<String> {
    let file = match row.kernel.fetched_as() {
        Some(name) => parts.fetched.join(name).join("release"),
        None => "/proc/sys/kernel/osrelease".into(),
    };
    let text = fs::read_to_string(&file);
    Ok(text.with_context(|| format!("cannot read {}", file.display()))?.trim().to_owned())
}

impl What {
    fn parts(&self) -> Parts {
        Parts { fetched: self.fetched.clone(), arm64_programs: self.arm64_programs.clone() }
    }

    /// The same arguments once more, for the process inside.
    fn repeated(&self) -> Vec<OsString> {
        let mut arguments: Vec<OsString> = Vec::new();
        for pattern in &self.rows {
            arguments.extend(["--rows".into(), pattern.into()]);
        }
        arguments.extend(["--fetched".into(), self.fetched.clone().into()]);
        if let Some(programs) = &self.arm64_programs {
            arguments.extend(["--arm64-programs".into(), programs.into()]);
        }
        arguments
    }
}
