//! What the manifests say about the speaker's container (pure), read from them line by line, so that
//! a row fails when they ask for something that does not work.

use anyhow::Context;

/// What everybody installs.
const INSTALL: &str = include_str!("../../../manifests/install/daemonset.yaml");
/// What changes with raft.
const RAFT: &str = include_str!("../../../manifests/raft/daemonset.yaml");

/// Where a machine has the key.
const KEY_FILE: &str = "--key-file=/etc/herald/key";

/// The speaker's container.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Container {
    /// The speaker's flags.
    pub flags: Vec<String>,
    /// Its capabilities.
    pub capabilities: Vec<String>,
    /// Where the node's BPF file system is mounted in it.
    pub pins: String,
}

impl Container {
    /// As `manifests/raft` installs it, but with the key in a file: the machines have no API server.
    ///
    /// # Errors
    ///
    /// If the manifests are written in another way than this file reads.
    pub fn with_raft() -> anyhow::Result<Self> {
        let flags = RAFT.lines().filter_map(|line| line.trim().strip_prefix("- --"));
        let flags = flags.map(|flag| match flag.starts_with("key-secret=") {
            true => KEY_FILE.to_owned(),
            false => format!("--{flag}"),
        });
        let mut variable = INSTALL.lines().skip_while(|it| it.trim() != "- name: HERALD_PIN_DIR");
        let pin_dir = variable.nth(1).and_then(|line| line.trim().strip_prefix("value: "));
        let pin_dir = pin_dir.context("the DaemonSet names no directory for pins")?;
        let capabilities = INSTALL.lines().find_map(|line| line.trim().strip_prefix("add: ["));
        let capabilities = capabilities.and_then(|list| list.strip_suffix(']'));
        let mut mounts = INSTALL.lines().skip_while(|line| line.trim() != "volumeMounts:");
        mounts.by_ref().find(|line| line.trim() == "- name: bpf");
        let pins = mounts.next().and_then(|line| line.trim().strip_prefix("mountPath: "));
        Ok(Self {
            flags: flags.chain([format!("--pin-dir={pin_dir}")]).collect(),
            capabilities: capabilities
                .context("the DaemonSet lists no capabilities")?
                .split(", ")
                .map(str::to_owned)
                .collect(),
            pins: pins.context("the DaemonSet mounts no BPF file system")?.to_owned(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_what_the_manifests_say() {
        let container = Container::with_raft().unwrap();
        assert!(container.flags.contains(&"--election=raft".to_owned()), "{container:?}");
        assert!(container.flags.contains(&KEY_FILE.to_owned()));
        assert!(container.capabilities.contains(&"NET_ADMIN".to_owned()), "{container:?}");
        let below_mount = format!("--pin-dir={}/", container.pins);
        assert!(container.flags.iter().any(|it| it.starts_with(&below_mount)), "{container:?}");
    }
}
