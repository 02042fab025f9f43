//! The real avahi, systemd-resolved and dig on a host of the lab.

use std::net::IpAddr;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use anyhow::Context;
use herald_testbed::clock;
use herald_testbed::lab::Lab;
use herald_testbed::lab::process::Process;
use herald_testbed::scenario::{PATIENCE, directory};

const SCRIPT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/lib/resolvers.sh");

pub struct Resolver {
    program: &'static str,
    directory: PathBuf,
    process: Process,
}

impl Resolver {
    /// Starts `avahi` or `resolved` on a host that calls itself `name`.
    pub fn start(lab: &Lab, program: &'static str, host: &str, name: &str) -> anyhow::Result<Self> {
        let (directory, mut command) =
            (directory(&format!("{program}-{host}")), Command::new(SCRIPT));
        command.arg(program).arg(&directory).arg(name);
        let process =
            Process::start(program, command, lab.netns(host)?, &directory.with_extension("log"))?;
        let resolver = Self { program, directory, process };
        resolver.until(name, || Ok(resolver.look_up(&format!("{name}.local"), "-4")?.is_some()))?;
        Ok(resolver)
    }

    /// One look-up; systemd-resolved has no cache for it.
    pub fn look_up(&self, name: &str, family: &str) -> anyhow::Result<Option<IpAddr>> {
        let text = match self.program {
            "avahi" => self.ask(&["avahi-resolve", family, "-n", name])?,
            _ => self.ask(&["resolvectl", "query", "--cache=no", family, name])?,
        };
        Ok(text.split_whitespace().find_map(|word| word.parse().ok()))
    }

    pub fn finds(&self, name: &str, address: IpAddr) -> anyhow::Result<()> {
        let family = if address.is_ipv4() { "-4" } else { "-6" };
        self.until(&format!("{name} is {address}"), || {
            Ok(self.look_up(name, family)? == Some(address))
        })
    }

    /// What a network view would show.
    pub fn browse(&self, flags: &[&str]) -> anyhow::Result<String> {
        self.ask(
            &[&["avahi-browse", "--terminate", "--parsable", "--no-db-lookup"], flags].concat(),
        )
    }

    pub fn until(
        &self,
        what: &str,
        is_so: impl Fn() -> anyhow::Result<bool>,
    ) -> anyhow::Result<()> {
        clock::await_for(what, Duration::from_secs(PATIENCE), || Ok(is_so()?.then_some(())))
            .with_context(|| format!("{}: {}", self.program, self.process.output()))
    }

    fn ask(&self, words: &[&str]) -> anyhow::Result<String> {
        let output = Command::new(SCRIPT).arg("ask").arg(&self.directory).args(words).output()?;
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }
}

/// What a host of the lab answers when the client asks it directly.
pub fn dig(lab: &Lab, host: &str, name: &str) -> anyhow::Result<String> {
    let server =
        format!("@{}", herald_testbed::lab::addresses::host(host).context("no such host")?.v4());
    let words = ["+short", "+time=1", "+tries=2", "-p", "5353", &server, name];
    let output = lab.netns("c1")?.inside(|| Ok(Command::new("dig").args(words).output()?))?;
    let text = String::from_utf8_lossy(&output.stdout);
    Ok(text.lines().filter(|line| !line.starts_with(';')).collect())
}
