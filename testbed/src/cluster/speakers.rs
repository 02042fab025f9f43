//! Herald on the cluster's nodes (edge): the manifests applied as a person would, and a speaker in
//! each node's namespace with the token of its ServiceAccount, never as administrator.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, bail, ensure};

use super::Change;
use super::control_plane::{ControlPlane, tail};
use super::release::credentials;
pub use super::release::{Container, Release, herald, install, kubeconfig, kustomization};
use crate::lab::Lab;
use crate::lab::process::Process;
use crate::sandbox::{self, SCRATCH};
use crate::scenario::{STEADY, have_timing, secret};
use crate::status::Status;

/// The speakers that run.
#[derive(Debug)]
pub struct Speakers {
    release: Release,
    logs: PathBuf,
    nodes: Vec<String>,
    running: BTreeMap<String, Process>,
    last_start: Option<LastStart>,
    /// The `--datapath` of those that are started from now on, unless their flags have one.
    pub datapath: &'static str,
}

/// How all speakers were started last.
#[derive(Clone, Debug)]
struct LastStart {
    flags: Vec<String>,
    kubeconfig: PathBuf,
    container: Container,
}

impl Speakers {
    /// None yet.
    pub fn new(manifests: &Path, logs: &Path, nodes: &[String]) -> Self {
        let release = Release { program: None, manifests: manifests.to_owned() };
        let logs = logs.to_owned();
        Self {
            release,
            logs,
            nodes: nodes.to_owned(),
            running: BTreeMap::new(),
            last_start: None,
            datapath: "auto",
        }
    }

    /// What is installed, and started from now on.
    pub fn release(&mut self) -> &mut Release {
        &mut self.release
    }

    /// Does as told; speakers are started with the DaemonSet's own arguments.
    ///
    /// # Errors
    ///
    /// If the manifests are refused, or a speaker does not start or end.
    pub fn change(
        &mut self,
        change: Change,
        lab: &Lab,
        cluster: &ControlPlane,
    ) -> anyhow::Result<()> {
        if change != Change::Start {
            self.stop()?;
        }
        if change != Change::Stop {
            let kubeconfig = self.install(cluster)?;
            self.start_as_told(&kubeconfig, lab, cluster)?;
        }
        Ok(())
    }

    /// Starts speakers as the DaemonSet says that somebody else has installed.
    ///
    /// # Errors
    ///
    /// If there is none, or a speaker does not start.
    pub fn start_installed(&mut self, lab: &Lab, cluster: &ControlPlane) -> anyhow::Result<()> {
        self.start_as_told(&credentials(cluster)?, lab, cluster)
    }

    fn start_as_told(
        &mut self,
        kubeconfig: &Path,
        lab: &Lab,
        cluster: &ControlPlane,
    ) -> anyhow::Result<()> {
        let container = Container::of(cluster)?;
        let flags: Vec<&str> = container.flags.iter().map(String::as_str).collect();
        self.start_on_all(&flags, kubeconfig, &container, lab)
    }

    /// Applies the manifests and writes the kubeconfig of their ServiceAccount.
    ///
    /// # Errors
    ///
    /// If the manifests are refused.
    pub fn install(&self, cluster: &ControlPlane) -> anyhow::Result<PathBuf> {
        install(&self.release.manifests, cluster)
    }

    /// Applies the manifests and starts a speaker with further flags on each node that has none.
    ///
    /// # Errors
    ///
    /// If the manifests are refused, or a speaker does not start.
    pub fn start(
        &mut self,
        flags: &[&str],
        lab: &Lab,
        cluster: &ControlPlane,
    ) -> anyhow::Result<()> {
        let kubeconfig = self.install(cluster)?;
        self.start_on_all(flags, &kubeconfig, &Container::of(cluster)?, lab)
    }

    fn start_on_all(
        &mut self,
        flags: &[&str],
        kubeconfig: &Path,
        container: &Container,
        lab: &Lab,
    ) -> anyhow::Result<()> {
        self.last_start = Some(LastStart {
            flags: flags.iter().map(|flag| (*flag).to_owned()).collect(),
            kubeconfig: kubeconfig.to_owned(),
            container: container.clone(),
        });
        for node in self.nodes.clone() {
            if let Some(speaker) = self.running.get_mut(&node)
                && speaker.status()?.is_none()
            {
                continue;
            }
            let command = self.speaker(&node, &node, flags, kubeconfig)?;
            let speaker = self.spawn(&node, command, container, lab)?;
            self.running.insert(node, speaker);
        }
        Ok(())
    }

    /// Kills a node's speaker.
    ///
    /// # Errors
    ///
    /// If none runs there.
    pub fn kill_on(&mut self, node: &str) -> anyhow::Result<()> {
        self.on(node)?.kill()?;
        self.running.remove(node);
        Ok(())
    }

    /// Starts a speaker on each node that has none, as the last ones were started. This needs no API
    /// server.
    ///
    /// # Errors
    ///
    /// If none was started before, or one does not start.
    pub fn start_again(&mut self, lab: &Lab) -> anyhow::Result<()> {
        let LastStart { flags, kubeconfig, container } =
            self.last_start.clone().context("no speaker was started yet")?;
        let flags: Vec<&str> = flags.iter().map(String::as_str).collect();
        self.start_on_all(&flags, &kubeconfig, &container, lab)
    }

    /// A speaker in its node's namespace, with no more capabilities than the DaemonSet gives it.
    fn spawn(
        &self,
        node: &str,
        command: Command,
        container: &Container,
        lab: &Lab,
    ) -> anyhow::Result<Process> {
        let (name, log) = (format!("herald on {node}"), self.log_file(node));
        let confinement = Some(container.confinement.clone());
        Process::start_confined(&name, command, lab.netns(node)?, &log, confinement)
    }

    /// Starts a speaker on a node that has none; it calls itself `name`.
    ///
    /// # Errors
    ///
    /// If the manifests are refused, or it does not start.
    pub fn start_as(
        &mut self,
        name: &str,
        node: &str,
        flags: &[&str],
        lab: &Lab,
        cluster: &ControlPlane,
    ) -> anyhow::Result<()> {
        let kubeconfig = self.install(cluster)?;
        let command = self.speaker(name, node, flags, &kubeconfig)?;
        let speaker = self.spawn(node, command, &Container::of(cluster)?, lab)?;
        self.running.insert(node.to_owned(), speaker);
        Ok(())
    }

    fn speaker(
        &self,
        name: &str,
        node: &str,
        flags: &[&str],
        kubeconfig: &Path,
    ) -> anyhow::Result<Command> {
        let program = match &self.release.program {
            Some(program) => program.clone(),
            None => herald()?,
        };
        let mut command = command(&program, (name, node), flags, kubeconfig)?;
        command.env("HERALD_DATAPATH", self.datapath);
        Ok(command)
    }

    fn log_file(&self, node: &str) -> PathBuf {
        self.logs.join(format!("herald-{node}.log"))
    }

    /// A node's speaker.
    ///
    /// # Errors
    ///
    /// If none runs there.
    pub fn on(&mut self, node: &str) -> anyhow::Result<&mut Process> {
        self.running.get_mut(node).with_context(|| format!("no speaker runs on {node}"))
    }

    /// Fails if a speaker has ended by itself.
    ///
    /// # Errors
    ///
    /// Which one, and how.
    pub fn check(&mut self) -> anyhow::Result<()> {
        for (node, speaker) in &mut self.running {
            if let Some(status) = speaker.status()? {
                bail!("the speaker on {node} has ended: {status}");
            }
        }
        Ok(())
    }

    /// What a node's speaker reports.
    ///
    /// # Errors
    ///
    /// If it does not.
    pub fn status(&self, node: &str) -> anyhow::Result<Status> {
        let text = self.ask(node, "json")?;
        serde_json::from_str(&text).with_context(|| format!("cannot read the status of {node}"))
    }

    /// The same for people.
    ///
    /// # Errors
    ///
    /// If it does not.
    pub fn status_text(&self, node: &str) -> anyhow::Result<String> {
        self.ask(node, "table")
    }

    fn ask(&self, node: &str, output: &str) -> anyhow::Result<String> {
        let said = self.command(node, &["status", "--output", output]);
        said.with_context(|| format!("no status of {node}"))
    }

    /// Runs a `herald` command that asks a node's speaker, and returns what it printed.
    ///
    /// # Errors
    ///
    /// If it fails.
    pub fn command(&self, node: &str, arguments: &[&str]) -> anyhow::Result<String> {
        let mut command = Command::new(herald()?);
        command.args(arguments).arg("--run-dir").arg(run_dir(node)).stdin(Stdio::null());
        let output =
            command.output().with_context(|| format!("cannot run herald {arguments:?}"))?;
        let said = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "herald {arguments:?} failed: {}", said.trim());
        String::from_utf8(output.stdout).context("strange bytes were printed")
    }

    /// Asks a node's speaker to end and waits for that.
    ///
    /// # Errors
    ///
    /// If none runs there, or it does not end within `limit`.
    pub fn stop_on(&mut self, node: &str, limit: Duration) -> anyhow::Result<()> {
        self.on(node)?.terminate(limit)?;
        self.running.remove(node);
        Ok(())
    }

    /// Asks all speakers to end at once, as a kubelet does when their DaemonSet is deleted, and waits for
    /// that.
    ///
    /// # Errors
    ///
    /// If one does not end within `limit`.
    pub fn stop_together(&mut self, limit: Duration) -> anyhow::Result<()> {
        for speaker in self.running.values_mut() {
            speaker.signal(libc::SIGTERM)?;
        }
        while let Some((_, mut speaker)) = self.running.pop_first() {
            speaker.ended_within(limit)?;
        }
        Ok(())
    }

    /// All that a node's speakers have logged.
    pub fn log(&self, node: &str) -> String {
        fs::read_to_string(self.log_file(node)).unwrap_or_default()
    }

    /// The last lines of each log.
    pub fn logs(&self) -> String {
        let mut text = String::new();
        for node in &self.nodes {
            text += &format!("--- the speaker on {node}:\n{}\n", tail(&self.log(node)));
        }
        text
    }

    fn stop(&mut self) -> anyhow::Result<()> {
        let mut failed = Vec::new();
        while let Some((node, mut speaker)) = self.running.pop_first() {
            // One that has ended by itself needs no asking.
            if speaker.status()?.is_none()
                && let Err(error) = speaker.terminate(LIMIT)
            {
                failed.push(format!("{node}: {error:#}"));
            }
        }
        if !failed.is_empty() {
            bail!("not all speakers ended when asked to: {}", failed.join("; "));
        }
        Ok(())
    }
}

/// A speaker on the machine of `node` that calls itself `name`.
fn command(
    program: &Path,
    (name, node): (&str, &str),
    flags: &[&str],
    kubeconfig: &Path,
) -> anyhow::Result<Command> {
    let directory = Path::new(SCRATCH).join(node);
    let pins = directory.join("bpf");
    if !pins.is_dir() {
        sandbox::mount_bpf(&pins)?;
    }
    let mut command = Command::new(program);
    command.args(["speaker", "--node-name", name]);
    let has = |part: &str| flags.iter().any(|flag| flag.contains(part));
    let may_be_raft = has("raft") || has("--voters") || has("auto");
    if may_be_raft && !have_timing(flags) {
        command.args(STEADY);
    }
    if (has("raft") || has("--voters")) && !has("--key-") {
        // The release before knows no variable for it.
        command.arg("--key-file").arg(secret("speakers-key", "the key of the lab's speakers")?);
    }
    command.arg("--kubeconfig").arg(kubeconfig);
    command.arg("--state-dir").arg(directory.join("state"));
    command.arg("--run-dir").arg(run_dir(node));
    command.arg("--pin-dir").arg(pins).args(flags);
    Ok(command)
}

/// Where the socket of a node's speaker is.
pub fn run_dir(node: &str) -> PathBuf {
    Path::new(SCRATCH).join(node).join("run")
}

/// How long a speaker may take to give its VIPs away.
const LIMIT: Duration = Duration::from_secs(10);
