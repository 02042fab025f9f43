//! Puts the commit into the version after `cargo install --git`. In a checkout of one's own it does nothing, so that a new
//! commit compiles nothing anew.

use std::path::Path;
use std::process::Command;

fn main() {
    println!("cargo::rerun-if-changed=src/build.rs");
    // Cargo marks the checkouts that it makes.
    if Path::new(".cargo-ok").exists()
        && let Ok(output) = Command::new("git").args(["rev-parse", "--short=12", "HEAD"]).output()
        && output.status.success()
    {
        let commit = String::from_utf8_lossy(&output.stdout);
        println!(
            "cargo::rustc-env=HERALD_VERSION={} ({})",
            env!("CARGO_PKG_VERSION"),
            commit.trim()
        );
    }
}
