//! A row's LAN (edge): the lab's clients and router, two nodes of the row's kind, and a third speaker
//! on a host of the lab. That one has no pods and may hold nothing; raft needs it to go on when a
//! node is cut off, and it is there to be asked.

use std::collections::BTreeMap;
use std::fs;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, ensure};

use super::machine::{self, Machine, Plan};
use super::manifest::Container;
pub use super::manifests::{NODES, WITNESS};
use super::rows::{Hardware, Kernel, Node, Profile, Row};
use super::{apparmor, manifests, program};
use crate::lab::addresses::{Host, host, number};
use crate::lab::confinement::Confinement;
use crate::lab::process::{Process, built};
use crate::lab::{Lab, netns};
use crate::sandbox::{self, SCRATCH};
use crate::scenario;
use crate::status::{Datapath, Status};

/// The speakers' secret.
const KEY: &str = "the key of testbed/machines";
/// Datagrams come soon to pods of the node that started last, and not to those that were there before.
const DRAIN: &str = "--drain-time=1s";

/// What the rows are made of.
#[derive(Clone, Debug)]
pub struct Parts {
    /// Directory of the fetched kernels, as `testbed/lib/machines.sh` prints it.
    pub fetched: PathBuf,
    /// Directory of `herald` and `herald-lab` for arm64, if they were built.
    pub arm64_programs: Option<PathBuf>,
}

/// The running LAN.
#[derive(Debug)]
pub struct Stage {
    /// The network, clients included.
    pub lab: Lab,
    herald: PathBuf,
    machines: BTreeMap<&'static str, Machine>,
    speakers: BTreeMap<&'static str, Process>,
    pub(super) hardware: Option<Hardware>,
}

impl Stage {
    /// Builds it in the calling thread's private namespaces and starts the speakers.
    ///
    /// # Errors
    ///
    /// What could not be made.
    pub fn build(row: &Row, parts: &Parts) -> anyhow::Result<Self> {
        let logs = Path::new(SCRATCH).join("logs");
        fs::create_dir_all(&logs).with_context(|| format!("cannot make {}", logs.display()))?;
        manifests::write(&scenario::manifests())?;
        scenario::secret("key", KEY)?;
        let mut stage = Self {
            lab: Lab::without_nodes()?,
            herald: built("herald")?,
            machines: BTreeMap::new(),
            speakers: BTreeMap::new(),
            hardware: None,
        };
        stage.lab.host(place(WITNESS)?)?;
        match row.node {
            Node::Container => stage.containers(&logs)?,
            Node::Machine(hardware) => stage.boot(row.kernel, hardware, parts)?,
        }
        let timing = stage.hardware.map(|it| it.timing).unwrap_or_default();
        stage.speaker(WITNESS, &[&["--datapath=off"], timing].concat())?;
        Ok(stage)
    }

    fn containers(&mut self, logs: &Path) -> anyhow::Result<()> {
        for name in NODES {
            self.lab.host(place(name)?)?;
        }
        for name in NODES {
            self.lab.node(number(place(name)?), logs)?;
            sandbox::mount_bpf(&scenario::directory(name).join("bpf"))?;
            self.speaker(name, &[])?;
        }
        Ok(())
    }

    fn boot(&mut self, kernel: Kernel, hardware: Hardware, parts: &Parts) -> anyhow::Result<()> {
        let name = kernel.fetched_as().context("this kernel needs no machine")?;
        let fetched = parts.fetched.join(name);
        let container = Container::with_raft()?;
        let mut files = files(kernel, parts)?;
        if hardware.profile == Profile::Pod {
            files.push(("/lab/profile".to_owned(), apparmor::compile(&parts.fetched)?));
        }
        for name in NODES {
            let plan =
                Plan { host: place(name)?, kernel, hardware, fetched: &fetched, files: &files };
            self.machines.insert(name, Machine::start(&plan)?);
        }
        for (name, machine) in &mut self.machines {
            machine.up().with_context(|| format!("{name} does not come up"))?;
            let (is_done, said) = machine.run(&speaker_line(name, hardware, &container))?;
            ensure!(is_done, "no speaker starts on {name}: {said}");
        }
        self.hardware = Some(hardware);
        Ok(())
    }

    /// Starts a speaker in a namespace of the lab.
    fn speaker(&mut self, name: &'static str, flags: &[&str]) -> anyhow::Result<()> {
        let (own, container) = (scenario::directory(name), Container::with_raft()?);
        let mut command = Command::new(&self.herald);
        command.args(["speaker", "--node-name", name, "--election=raft", DRAIN]).args(flags);
        command.arg("--source").arg(scenario::manifests());
        command.arg("--key-file").arg(Path::new(SCRATCH).join("key"));
        command.arg("--state-dir").arg(own.join("state")).arg("--run-dir").arg(own.join("run"));
        command.arg("--pin-dir").arg(own.join("bpf"));
        let confinement = Confinement::to(container.capabilities.iter().map(String::as_str))?;
        let (netns, log) = (self.lab.netns(name)?, scenario::log(name));
        let what = format!("herald on {name}");
        let speaker = Process::start_confined(&what, command, netns, &log, Some(confinement))?;
        self.speakers.insert(name, speaker);
        Ok(())
    }

    /// What a node's speaker says about itself.
    ///
    /// # Errors
    ///
    /// If it does not answer.
    pub fn status(&mut self, name: &str) -> anyhow::Result<Status> {
        let text = match self.machines.get_mut(name) {
            Some(machine) => {
                let (is_done, said) = machine.run("herald status --output json")?;
                ensure!(is_done, "no status of {name}: {}", said.trim());
                said
            }
            None => {
                let mut command = Command::new(&self.herald);
                command.args(["status", "--output", "json", "--run-dir"]);
                command.arg(scenario::directory(name).join("run")).stdin(Stdio::null());
                let output = command.output().context("cannot run herald status")?;
                let said = String::from_utf8_lossy(&output.stderr);
                ensure!(output.status.success(), "no status of {name}: {}", said.trim());
                String::from_utf8(output.stdout).context("strange bytes were printed")?
            }
        };
        serde_json::from_str(&text).with_context(|| format!("cannot read the status of {name}"))
    }

    /// The VIPs, IPv4 first, with their holders, once each has one that announces it, and no node has to
    /// give them away for a better mode of its card.
    pub fn served(&mut self) -> Option<Vec<(IpAddr, String)>> {
        let is_ready = |node: &str| {
            let rows = self.status(node).map(|status| status.datapath);
            let waits = |row: &Datapath| row.cause.as_deref() == Some("waits_for_its_turn");
            rows.is_ok_and(|rows| !rows.iter().any(waits))
        };
        if !NODES.into_iter().all(is_ready) {
            return None;
        }
        let holders = self.status(WITNESS).ok()?.holders();
        let mut served: Vec<(IpAddr, String)> = holders.into_iter().collect();
        served.sort_by_key(|(vip, _)| vip.is_ipv6());
        let is_announced = served.iter().all(|(vip, holder)| {
            self.status(holder).is_ok_and(|own| own.vip(*vip).is_some_and(|vip| vip.announcing))
        });
        (served.len() == 2 && is_announced).then_some(served)
    }

    /// The status of each machine, and why its kernel refused a program if it did: for a person who looks
    /// for what went wrong.
    pub fn explanations(&mut self) -> String {
        let mut text = String::new();
        for (name, machine) in &mut self.machines {
            let said = machine.run(EXPLAIN).map_or_else(|error| format!("{error:#}"), |it| it.1);
            text += &format!("--- {name} says:\n{said}\n");
        }
        text
    }

    /// Cuts a node off the LAN without its noticing.
    ///
    /// # Errors
    ///
    /// If there is no such node.
    pub fn cut(&self, name: &str) -> anyhow::Result<()> {
        self.set_ports(name, "disabled")
    }

    /// Runs a line in a machine's shell, and returns what it printed.
    pub(super) fn run(&mut self, name: &str, line: &str) -> anyhow::Result<String> {
        let (is_done, said) = self.machines.get_mut(name).context("no such machine")?.run(line)?;
        ensure!(is_done, "{name}: {line}: {said}");
        Ok(said)
    }

    /// Gives a node's ports at the bridge a state.
    pub(super) fn set_ports(&self, name: &str, state: &str) -> anyhow::Result<()> {
        let cards = self.hardware.map_or(1, |hardware| hardware.cards());
        for card in 0..cards {
            let port = machine::port(place(name)?, card);
            netns::quietly("bridge", &["link", "set", "dev", &port, "state", state])?;
        }
        Ok(())
    }
}

/// The last lines of every log of the row that runs in the calling thread's namespaces, for a person
/// who looks for what went wrong.
pub fn logs() -> String {
    let files = NODES.map(machine::log).into_iter();
    let files = files.chain(NODES.into_iter().chain([WITNESS]).map(scenario::log));
    let mut text = String::new();
    for file in files {
        let Ok(log) = fs::read(&file) else { continue };
        let log = String::from_utf8_lossy(&log).into_owned();
        let lines: Vec<&str> = log.lines().collect();
        let tail = &lines[lines.len().saturating_sub(LOG_LINES)..];
        let name = file.file_name().unwrap_or_default().display().to_string();
        text += &format!("--- {name}, last {} lines:\n{}\n", tail.len(), tail.join("\n"));
    }
    text
}

/// A host's place on the LAN.
fn place(name: &str) -> anyhow::Result<Host> {
    host(name).with_context(|| format!("the lab has no {name}"))
}

/// What each machine has beside the fetched archive.
fn files(kernel: Kernel, parts: &Parts) -> anyhow::Result<Vec<(String, Vec<u8>)>> {
    let path = |name: &str| match kernel.is_arm64() {
        false => built(name),
        true => {
            let programs =
                parts.arm64_programs.as_ref().context("Herald was not built for arm64")?;
            Ok(programs.join(name))
        }
    };
    let mut files = vec![("/etc/herald/key".to_owned(), KEY.as_bytes().to_vec())];
    for name in ["herald", "herald-lab"] {
        files.extend(program::files(&path(name)?)?);
    }
    if !kernel.is_arm64() {
        // That of busybox makes neither tunnels nor macvlans.
        files.extend(program::files(Path::new("/sbin/ip"))?);
    }
    files.extend(
        manifests::all().map(|(name, text)| (format!("{SOURCE}/{name}"), text.into_bytes())),
    );
    Ok(files)
}

/// Where a machine has its manifests.
const SOURCE: &str = "/lab/manifests";

/// What the machine's shell is told (see `speaker` in guest.sh).
fn speaker_line(name: &str, hardware: Hardware, container: &Container) -> String {
    let Container { flags, capabilities, pins } = container;
    let timing = hardware.timing.join(" ");
    let profile = match hardware.profile {
        Profile::Unconfined => "",
        Profile::Pod => "--profile=pod ",
    };
    format!(
        "PINS={pins} speaker herald-lab confined {profile}--capabilities={} -- \
         herald speaker --node-name={name} --source={SOURCE} {timing} {DRAIN} --datapath={} {}",
        capabilities.join(","),
        hardware.datapath,
        flags.join(" "),
    )
}

/// How much of a log is shown when something failed.
const LOG_LINES: usize = 40;
/// Prints a node's status, and why the kernel refused a program if it did.
const EXPLAIN: &str = "herald status; tail -n 30 /run/herald/verifier.log 2>/dev/null";
