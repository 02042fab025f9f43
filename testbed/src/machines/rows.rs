//! The rows of `testbed/machines` (pure): which kernel, which card, and what the node's uplink is
//! made of.

use std::fmt;

/// One kind of node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Row {
    /// What `--rows` selects.
    pub name: &'static str,
    /// The nodes' kernel.
    pub kernel: Kernel,
    /// What they are.
    pub node: Node,
}

/// What a node is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Node {
    /// A virtual machine.
    Machine(Hardware),
    /// A network namespace whose interface is a veth, as in kind, k3d and LXC.
    Container,
}

/// The network side of a virtual machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Hardware {
    /// QEMU's name of the card.
    pub card: &'static str,
    /// How many queues each card has.
    pub queues: u8,
    /// Places for CPUs that are empty. The kernel sizes its maps as if they were not.
    pub spare_cpus: u8,
    /// The speakers' flags for it. Emulated processors are too slow for the timing with which a cluster begins.
    pub timing: &'static [&'static str],
    /// What carries the node's addresses.
    pub uplink: Uplink,
    /// What the speaker is confined by, beside its capabilities.
    pub profile: Profile,
    /// The speaker's `--datapath`.
    pub datapath: &'static str,
    /// Whether it has a tunnel and one more card, for traffic that is not Herald's.
    pub has_tunnel: bool,
}

/// What carries the node's addresses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Uplink {
    /// The card itself.
    Card,
    /// A bond of this mode over two cards.
    Bond(&'static str),
    /// A macvlan on the card.
    Macvlan,
    /// A bridge over the card.
    Bridge,
    /// A VLAN on the card.
    Vlan,
}

/// The AppArmor profile of the speaker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Profile {
    /// None.
    Unconfined,
    /// What a pod gets by default.
    Pod,
}

/// Whose kernel.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kernel {
    /// This machine's.
    Here,
    /// Debian 11's.
    Linux5_10,
    /// That of Debian unstable.
    Newest,
    /// Debian 12's.
    Linux6_1,
    /// Debian 13's, as Debian 12 has it too.
    Linux6_12,
    /// The same for arm64.
    Arm64,
    /// The same with pages of 16 KiB.
    Arm64Pages16k,
}

const VIRTIO: Hardware = Hardware {
    card: "virtio-net-pci",
    queues: 1,
    spare_cpus: 0,
    timing: &["--profile=calm"],
    uplink: Uplink::Card,
    profile: Profile::Unconfined,
    datapath: "auto",
    has_tunnel: false,
};

/// All rows.
pub const ROWS: [Row; 29] = [
    machine("5.10-virtio", Kernel::Linux5_10, VIRTIO),
    machine("5.10-native", Kernel::Linux5_10, NATIVE),
    machine("5.10-128-cpus", Kernel::Linux5_10, Hardware { spare_cpus: 127, ..VIRTIO }),
    machine("6.1-virtio", Kernel::Linux6_1, VIRTIO),
    machine("6.1-own-timing", Kernel::Linux6_1, Hardware { timing: &[], ..VIRTIO }),
    machine("6.1-native", Kernel::Linux6_1, NATIVE),
    machine("6.1-bond-vxlan", Kernel::Linux6_1, Hardware { has_tunnel: true, ..BOND }),
    machine("6.12-virtio", Kernel::Linux6_12, Hardware { has_tunnel: true, ..VIRTIO }),
    machine("6.12-native", Kernel::Linux6_12, Hardware { has_tunnel: true, ..NATIVE }),
    machine("6.12-virtio-queues", Kernel::Linux6_12, Hardware { queues: 4, ..VIRTIO }),
    machine("6.12-e1000e", Kernel::Linux6_12, Hardware { card: "e1000e", ..VIRTIO }),
    machine("6.12-vmxnet3", Kernel::Linux6_12, Hardware { card: "vmxnet3", ..NATIVE }),
    machine("6.12-bond", Kernel::Linux6_12, BOND),
    machine("6.12-bond-alb", Kernel::Linux6_12, bond("balance-alb")),
    machine("6.12-bond-tlb", Kernel::Linux6_12, bond("balance-tlb")),
    machine("6.12-bond-rr", Kernel::Linux6_12, bond("balance-rr")),
    machine("6.12-bond-xor", Kernel::Linux6_12, bond("balance-xor")),
    machine("6.12-bond-broadcast", Kernel::Linux6_12, bond("broadcast")),
    machine("6.12-bond-lacp", Kernel::Linux6_12, Hardware { card: "e1000e", ..bond("802.3ad") }),
    machine("6.12-bridge", Kernel::Linux6_12, Hardware { uplink: Uplink::Bridge, ..VIRTIO }),
    machine("6.12-vlan", Kernel::Linux6_12, Hardware { uplink: Uplink::Vlan, ..VIRTIO }),
    machine("6.12-macvlan", Kernel::Linux6_12, Hardware { uplink: Uplink::Macvlan, ..VIRTIO }),
    machine("sid-virtio", Kernel::Newest, VIRTIO),
    machine("sid-native", Kernel::Newest, NATIVE),
    Row { name: "container", kernel: Kernel::Here, node: Node::Container },
    machine("6.1-apparmor", Kernel::Linux6_1, CONFINED),
    machine("6.12-apparmor", Kernel::Linux6_12, CONFINED),
    machine("6.12-arm64", Kernel::Arm64, VIRTIO),
    machine("6.12-arm64-16k", Kernel::Arm64Pages16k, VIRTIO),
];

const NATIVE: Hardware = Hardware { datapath: "prefer-native", ..VIRTIO };
const BOND: Hardware = bond("active-backup");
const CONFINED: Hardware = Hardware { profile: Profile::Pod, ..VIRTIO };

const fn bond(mode: &'static str) -> Hardware {
    Hardware { uplink: Uplink::Bond(mode), ..VIRTIO }
}

const fn machine(name: &'static str, kernel: Kernel, hardware: Hardware) -> Row {
    Row { name, kernel, node: Node::Machine(hardware) }
}

impl Row {
    /// What the table calls its card.
    pub fn card(&self) -> String {
        let Node::Machine(hardware) = self.node else { return "veth (container)".to_owned() };
        let card = hardware.card.trim_end_matches("-pci").replace("virtio-net", "virtio_net");
        let uplink = match hardware.uplink {
            Uplink::Card => "",
            Uplink::Bond(mode) => &format!(", bond {mode}"),
            Uplink::Macvlan => ", macvlan",
            Uplink::Bridge => ", br0",
            Uplink::Vlan => ", VLAN",
        };
        let queues = match hardware.queues {
            1 => String::new(),
            several => format!(", {several} queues"),
        };
        let profile = match hardware.profile {
            Profile::Unconfined => "",
            Profile::Pod => ", AppArmor",
        };
        let tunnel = if hardware.has_tunnel { ", VXLAN" } else { "" };
        let cpus = match hardware.spare_cpus {
            0 => String::new(),
            spare => format!(", {} possible CPUs", spare + hardware.queues),
        };
        format!("{card}{queues}{uplink}{tunnel}{profile}{cpus}")
    }
}

impl Kernel {
    /// The name by which `testbed/lib/machines.sh` fetches it; none for this machine's.
    pub fn fetched_as(self) -> Option<&'static str> {
        match self {
            Self::Here => None,
            Self::Linux5_10 => Some("5.10"),
            Self::Newest => Some("sid"),
            Self::Linux6_1 => Some("6.1"),
            Self::Linux6_12 => Some("6.12"),
            Self::Arm64 => Some("6.12-arm64"),
            Self::Arm64Pages16k => Some("6.12-arm64-16k"),
        }
    }

    /// Whether it runs on arm64.
    pub fn is_arm64(self) -> bool {
        matches!(self, Self::Arm64 | Self::Arm64Pages16k)
    }
}

impl fmt::Display for Kernel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.fetched_as().unwrap_or("this machine's"))
    }
}

impl Hardware {
    /// Whether the switch must know that two of its ports lead to one bond.
    pub fn needs_port_group(&self) -> bool {
        matches!(self.uplink, Uplink::Bond("balance-rr" | "balance-xor" | "broadcast"))
    }

    /// How often one answer to a neighbour's question may be heard.
    pub fn copies_of_an_answer(&self) -> usize {
        match self.uplink {
            Uplink::Bond("broadcast") => 2,
            // The bond sends two of its own (drivers/net/bonding/bond_alb.c, `rlb_update_client`).
            Uplink::Bond("balance-alb") => 3,
            _ => 1,
        }
    }

    /// How many cards there are.
    pub fn cards(&self) -> u8 {
        1 + u8::from(matches!(self.uplink, Uplink::Bond(_))) + u8::from(self.has_tunnel)
    }

    /// The kernel's driver of the card.
    pub fn driver(&self) -> &'static str {
        if self.card == VIRTIO.card { "virtio_net" } else { self.card }
    }
}

/// The rows whose names match one of the patterns, in which `*` stands for any text; all without a
/// pattern.
///
/// # Errors
///
/// A pattern that no row matches.
pub fn select(patterns: &[String]) -> Result<Vec<Row>, String> {
    let is_stray = |pattern: &&String| !ROWS.iter().any(|row| matches(pattern, row.name));
    if let Some(stray) = patterns.iter().find(is_stray) {
        let names: Vec<&str> = ROWS.iter().map(|row| row.name).collect();
        return Err(format!("no row is called {stray}; there are {}", names.join(", ")));
    }
    let is_wanted = |row: &&Row| {
        patterns.is_empty() || patterns.iter().any(|pattern| matches(pattern, row.name))
    };
    Ok(ROWS.iter().filter(is_wanted).copied().collect())
}

fn matches(pattern: &str, name: &str) -> bool {
    match pattern.split_once('*') {
        None => pattern == name,
        Some((start, rest)) => name.strip_prefix(start).is_some_and(|name| {
            (0..=name.len())
                .any(|skipped| name.is_char_boundary(skipped) && matches(rest, &name[skipped..]))
        }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn selected(patterns: &[&str]) -> Result<Vec<&'static str>, String> {
        let patterns: Vec<String> = patterns.iter().map(ToString::to_string).collect();
        Ok(select(&patterns)?.iter().map(|row| row.name).collect())
    }

    #[test]
    fn rows_are_selected_by_patterns_in_the_tables_order() {
        assert_eq!(selected(&[]).unwrap().len(), ROWS.len());
        assert_eq!(
            selected(&["container", "6.1-*"]).unwrap(),
            [
                "6.1-virtio",
                "6.1-own-timing",
                "6.1-native",
                "6.1-bond-vxlan",
                "container",
                "6.1-apparmor"
            ]
        );
        assert_eq!(selected(&["*bond-a*"]).unwrap(), ["6.12-bond-alb"]);
        assert!(selected(&["6.1"]).is_err_and(|error| error.contains("6.1-virtio")));
    }

    /// The script knows the rows too, so that it can list them before anything is built.
    #[test]
    fn the_script_lists_the_same_rows() {
        let script = include_str!("../../machines").replace("'\"'\"'", "'");
        let table = script.split("all_rows='\n").nth(1).unwrap().split("\n'\n").next().unwrap();
        let line = |row: &Row| format!("{:20} {:15} {}", row.name, row.kernel, row.card());
        assert_eq!(table.lines().collect::<Vec<_>>(), ROWS.iter().map(line).collect::<Vec<_>>());
    }

    #[test]
    fn the_table_tells_what_is_special() {
        let shown = |name: &str| ROWS.iter().find(|row| row.name == name).unwrap().card();
        assert_eq!(shown("6.1-virtio"), "virtio_net");
        assert_eq!(shown("6.12-virtio-queues"), "virtio_net, 4 queues");
        assert_eq!(shown("6.12-bond"), "virtio_net, bond active-backup");
        assert_eq!(shown("6.12-apparmor"), "virtio_net, AppArmor");
        assert_eq!(shown("container"), "veth (container)");
    }
}
