//! The command line: one file a command, all alike: `Args`, then `run`.

pub mod adopt;
pub mod check;
mod confirm;
mod control;
pub mod control_plane;
pub mod definitions;
pub mod detach;
pub mod diagnose;
pub mod flows;
pub mod history;
pub mod recover;
pub mod speaker;
pub mod status;
pub mod steer;
mod values;

use std::process::ExitCode;

use clap::{Parser, Subcommand};

use self::values::duration;
pub use self::values::{Listen, Output};

/// Load balancing for bare-metal Kubernetes on a local network.
///
/// Gives Services of type LoadBalancer an address from a pool, makes exactly one node answer for
/// it on the LAN, and carries the traffic to the pods with eBPF programs, at tc or by XDP.
#[derive(Debug, Parser)]
#[command(name = "herald", version = VERSION, propagate_version = true)]
pub struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    Speaker(Box<speaker::SpeakerArgs>),
    Status(status::StatusArgs),
    Diagnose(diagnose::DiagnoseArgs),
    Flows(flows::FlowsArgs),
    History(history::HistoryArgs),
    Move(steer::MoveArgs),
    Drain(steer::DrainArgs),
    Undrain(steer::UndrainArgs),
    RetryNative(steer::RetryNativeArgs),
    Recover(recover::RecoverArgs),
    Check(check::CheckArgs),
    Adopt(adopt::AdoptArgs),
    Detach(detach::DetachArgs),
    Definitions(definitions::DefinitionsArgs),
    ControlPlane(control_plane::ControlPlaneArgs),
    StaticPod(control_plane::StaticPodArgs),
}

impl Command {
    /// Whether it changes nothing, so that it may end at any moment.
    const fn only_tells(&self) -> bool {
        use Command::{Check, Diagnose, Flows, History, Status};
        matches!(self, Status(_) | Diagnose(_) | Flows(_) | History(_) | Check(_))
    }
}

/// With the commit in an image (testbed/image) and after `cargo install --git` (src/build.rs).
const VERSION: &str = match option_env!("HERALD_VERSION") {
    Some(version) => version,
    None => env!("CARGO_PKG_VERSION"),
};

impl Cli {
    /// Runs the chosen command.
    ///
    /// # Errors
    ///
    /// Whatever ended it, for `main` to print.
    pub fn run(self) -> anyhow::Result<ExitCode> {
        if self.command.only_tells() {
            // It ends quietly when nobody reads on, as with `| head`.
            // SAFETY: the signal's default, set before there is another thread.
            unsafe { libc::signal(libc::SIGPIPE, libc::SIG_DFL) };
        }
        match self.command {
            Command::Speaker(args) => speaker::run(*args),
            Command::Status(args) => status::run(&args),
            Command::Diagnose(args) => diagnose::run(&args, &mut std::io::stdout()),
            Command::Flows(args) => flows::run(&args, &mut std::io::stdout()),
            Command::History(args) => history::run(&args, &mut std::io::stdout()),
            Command::Move(args) => steer::move_vip(&args),
            Command::Drain(args) => steer::drain(&args),
            Command::Undrain(args) => steer::undrain(&args),
            Command::RetryNative(args) => steer::retry_native(&args),
            Command::Recover(args) => recover::run(&args, &mut std::io::stdout()),
            Command::Check(args) => Ok(check::run(&args, &mut std::io::stdout())),
            Command::Adopt(args) => adopt::run(&args, &mut std::io::stdout()),
            Command::Detach(args) => detach::run(&args, &mut std::io::stdout()),
            Command::Definitions(_) => definitions::run(&mut std::io::stdout()),
            Command::ControlPlane(args) => control_plane::run(&args),
            Command::StaticPod(args) => control_plane::write(&args, &mut std::io::stdout()),
        }
    }
}
