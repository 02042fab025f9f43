//! Herald on two kinds of node that the lab's namespaces are not: Debian 12's own kernel, and a bond.
//! `testbed/machines` has the others.

use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, ensure};
use herald_testbed::machines::rows::select;
use herald_testbed::machines::run_row;
use herald_testbed::machines::seen::Seen;
use herald_testbed::machines::stage::{Parts, logs};
use herald_testbed::sandbox;

#[test]
fn serves_on_the_kernel_of_debian_12() -> anyhow::Result<()> {
    // It loads the programs of both modes.
    holds("6.1-native")
}

#[test]
fn serves_on_a_bond() -> anyhow::Result<()> {
    holds("6.12-bond")
}

fn holds(name: &str) -> anyhow::Result<()> {
    let fetched = fetched()?;
    let rows = select(&[name.to_owned()]).map_err(anyhow::Error::msg)?;
    sandbox::enter()?;
    let parts = Parts { fetched, arm64_programs: None };
    let seen = run_row(&rows[0], &parts, &mut |line| eprintln!("{line}"));
    if !seen.as_ref().is_ok_and(Seen::is_good) {
        eprintln!("{}", logs());
    }
    let seen = seen?;
    ensure!(seen.is_good(), "clients saw {seen:#?}");
    Ok(())
}

/// Where the kernels are, fetched now if they never were.
fn fetched() -> anyhow::Result<PathBuf> {
    let script = || Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/lib/machines.sh"));
    ensure!(script().status()?.success(), "the kernels could not be fetched");
    let output = script().arg("--directory").output()?;
    Ok(String::from_utf8(output.stdout).context("a strange path")?.trim().into())
}
