//! `herald history`: prints who held which VIP when.

use std::io::Write;
use std::net::IpAddr;
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::Context;
use clap::Args;

use crate::cli::Output;
use crate::history::file::{history, timings};
use crate::status::{history_table, timing_table};

/// Show which node held a VIP when, and why it moved.
///
/// Each speaker keeps what it saw for a week. REASON is explained below the table; GAP is how long no
/// node held the VIP, as this node saw it. The last changes of the timing follow.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  herald history
  herald history 192.168.1.240
  herald history --output json | jq 'select(.reason == \"silent\")'
  kubectl exec -n herald-system ds/herald -- herald history")]
pub struct HistoryArgs {
    /// Only this VIP.
    vip: Option<IpAddr>,
    /// Directory with the history, as given to `herald speaker`.
    #[arg(long, value_name = "DIR", default_value = "/var/lib/herald")]
    state_dir: PathBuf,
    /// How to print it; as JSON, one record a line.
    #[arg(long, short, value_enum, default_value_t)]
    output: Output,
}

/// Runs the command.
///
/// # Errors
///
/// If the history cannot be read, or nobody reads what is printed.
pub fn run(args: &HistoryArgs, out: &mut impl Write) -> anyhow::Result<ExitCode> {
    let mut records = history(&args.state_dir)
        .with_context(|| format!("cannot read the history in {}", args.state_dir.display()))?;
    records.retain(|record| args.vip.is_none_or(|vip| record.vip == vip));
    match args.output {
        Output::Json => {
            for record in &records {
                writeln!(out, "{}", serde_json::to_string(record)?)?;
            }
        }
        Output::Table => {
            let timings =
                timings(&args.state_dir).context("cannot read the changes of the timing")?;
            write!(out, "{}{}", history_table(&records), timing_table(&timings))?;
        }
    }
    Ok(ExitCode::SUCCESS)
}
