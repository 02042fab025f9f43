//! A node that is a virtual machine (edge): QEMU in software emulation boots a Debian kernel with
//! [`GUEST`] as its first process; its cards are taps at the lab's bridge. It does what it is told
//! through a serial port of its own, so that it can be asked whatever became of its network.

use std::fs::{self, File};
use std::io::{BufRead, BufReader, Read, Write};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use herald_announcer::MacAddr;

use super::archive::Archive;
use super::rows::{Hardware, Kernel, Uplink};
use crate::clock;
use crate::lab::addresses::{Host, POD_PORT};
use crate::lab::netns::{self, Netns};
use crate::lab::process::Process;
use crate::lab::trunk::{Trunk, VLAN};
use crate::sandbox::SCRATCH;

/// What runs in the machine first.
const GUEST: &str = include_str!("guest.sh");
/// MiB: kernel, archive and a speaker.
const MEMORY: u32 = 700;
/// A kernel boots within 5 s on a quiet machine, one for arm64 in 20.
const BOOT: Duration = Duration::from_secs(300);
/// A command that takes longer hangs.
const ANSWER: Duration = Duration::from_secs(60);

/// A running machine. It ends when dropped.
#[derive(Debug)]
pub struct Machine {
    process: Process,
    channel: BufReader<UnixStream>,
    _trunk: Option<Trunk>,
}

/// What a machine is made of.
#[derive(Clone, Copy, Debug)]
pub struct Plan<'a> {
    /// Its place on the LAN.
    pub host: Host,
    /// Its kernel.
    pub kernel: Kernel,
    /// Its cards.
    pub hardware: Hardware,
    /// The directory that `testbed/lib/machines.sh` filled for the kernel.
    pub fetched: &'a Path,
    /// Further files, by their paths in the machine.
    pub files: &'a [(String, Vec<u8>)],
}

impl Machine {
    /// Starts it in the calling thread's namespace, which is the bridge's; [`Machine::up`] waits for
    /// it.
    ///
    /// # Errors
    ///
    /// If a tap cannot be made, or QEMU does not start.
    pub fn start(plan: &Plan) -> anyhow::Result<Self> {
        let name = plan.host.name;
        let archive = Path::new(SCRATCH).join(format!("{name}.cpio"));
        write_archive(plan, &archive)?;
        for card in 0..plan.hardware.cards() {
            make_tap(plan, card)?;
        }
        if plan.hardware.needs_port_group() {
            group_ports(plan.host)?;
        }
        let is_trunk = plan.hardware.uplink == Uplink::Vlan;
        let trunk = is_trunk.then(|| Trunk::at(&port(plan.host, 0))).transpose()?;
        let socket = Path::new(SCRATCH).join(format!("{name}.socket"));
        let mut command = Command::new(emulator(plan.kernel));
        command.args(arguments(plan, &archive, &socket));
        let what = format!("the machine {name}");
        let process = Process::start(&what, command, &Netns::here()?, &log(name))?;
        let mut machine =
            Self { process, channel: BufReader::new(UnixStream::pair()?.0), _trunk: trunk };
        machine.connect(&socket)?;
        // The kernel has it in its memory by the time it has opened the port.
        Ok(machine)
    }

    /// QEMU makes its end of the port when it starts.
    fn connect(&mut self, socket: &Path) -> anyhow::Result<()> {
        let stream = clock::await_for("QEMU starts", Duration::from_secs(60), || {
            self.is_alive()?;
            Ok(UnixStream::connect(socket).ok())
        })?;
        stream.set_read_timeout(Some(BOOT))?;
        self.channel = BufReader::new(stream);
        Ok(())
    }

    /// Waits until its network and its pods are set up.
    ///
    /// # Errors
    ///
    /// If that does not happen in time.
    pub fn up(&mut self) -> anyhow::Result<()> {
        let mut line = String::new();
        self.channel.read_line(&mut line).context("the machine did not boot in time")?;
        ensure!(line.trim() == "up", "the machine ended while it booted");
        self.channel.get_ref().set_read_timeout(Some(ANSWER))?;
        Ok(())
    }

    /// Has the machine's shell run a line, and returns whether it succeeded and what it printed.
    ///
    /// # Errors
    ///
    /// If the machine does not answer in time.
    pub fn run(&mut self, line: &str) -> anyhow::Result<(bool, String)> {
        self.is_alive()?;
        let mut ask = || -> anyhow::Result<(bool, String)> {
            self.channel.get_mut().write_all(format!("{line}\n").as_bytes())?;
            let mut head = String::new();
            self.channel.read_line(&mut head)?;
            let (code, length) = head.trim().split_once(' ').context("not an answer")?;
            let mut text = vec![0; length.trim().parse()?];
            self.channel.read_exact(&mut text)?;
            Ok((code == "0", String::from_utf8_lossy(&text).into_owned()))
        };
        ask().with_context(|| format!("the machine does not answer: {line}"))
    }

    fn is_alive(&mut self) -> anyhow::Result<()> {
        match self.process.status()? {
            None => Ok(()),
            Some(status) => bail!("QEMU has ended: {status}\n{}", self.process.output()),
        }
    }
}

/// What the machine prints on its console.
pub fn log(name: &str) -> PathBuf {
    Path::new(SCRATCH).join(format!("logs/machine-{name}.log"))
}

/// The bridge's end of a card's cable: the first is the host's port, as with every host.
pub fn port(host: Host, card: u8) -> String {
    match card {
        0 => host.port(),
        _ => format!("{}-{card}", host.port()),
    }
}

fn make_tap(plan: &Plan, card: u8) -> anyhow::Result<()> {
    let port = port(plan.host, card);
    let queues = if plan.hardware.queues > 1 { " multi_queue" } else { "" };
    netns::ip(&format!("tuntap add dev {port} mode tap{queues}\nlink set {port} master br0 up\n"))
}

/// Has two ports behave as a switch's static group: what is for all leaves by one of them, and nothing comes back
/// by the other.
fn group_ports(host: Host) -> anyhow::Result<()> {
    let (first, second) = (port(host, 0), port(host, 1));
    let name = host.name;
    netns::ip(&format!(
        "link add group-{name} up type bridge mcast_snooping 0\n\
         link add up-{name} up master br0 type veth peer name down-{name}\n\
         link set down-{name} master group-{name} up\n\
         link set {first} master group-{name}\n\
         link set {second} master group-{name}\n\
         link set {first} type bridge_slave isolated on\n\
         link set {second} type bridge_slave isolated on flood off mcast_flood off bcast_flood off\n"
    ))
}

/// The fetched archive, and behind it what is this machine's own.
fn write_archive(plan: &Plan, path: &Path) -> anyhow::Result<()> {
    let mut archive = Archive::default()
        .file("/init", GUEST.as_bytes())
        .file("/lab/settings", settings(plan).as_bytes());
    for (path, contents) in plan.files {
        archive = archive.file(path, contents);
    }
    let base = plan.fetched.join("base.cpio");
    let write = || -> std::io::Result<()> {
        fs::copy(&base, path)?;
        File::options().append(true).open(path)?.write_all(&archive.end())
    };
    write().with_context(|| format!("cannot add to {} as {}", base.display(), path.display()))
}

/// What [`GUEST`] reads.
fn settings(plan: &Plan) -> String {
    let uplink = match plan.hardware.uplink {
        Uplink::Card => "card",
        Uplink::Bond(mode) => &format!("bond\nBOND={mode}"),
        Uplink::Macvlan => "macvlan",
        Uplink::Bridge => "bridge",
        Uplink::Vlan => "vlan",
    };
    format!(
        "NODE={}\nUPLINK={uplink}\nVLAN={VLAN}\nDRIVERS={}\nPOD_PORT={POD_PORT}\n",
        crate::lab::addresses::number(plan.host),
        plan.hardware.driver(),
    )
}

fn emulator(kernel: Kernel) -> &'static str {
    if kernel.is_arm64() { "qemu-system-aarch64" } else { "qemu-system-x86_64" }
}

fn arguments(plan: &Plan, archive: &Path, socket: &Path) -> Vec<String> {
    let (kind, processor, console) = match plan.kernel.is_arm64() {
        // The architecture's own way to sign pointers is slow to emulate.
        true => ("virt", "max,pauth-impdef=on", "ttyAMA0"),
        false => ("pc", "max", "ttyS0"),
    };
    let queues = plan.hardware.queues;
    let cpus = queues + plan.hardware.spare_cpus;
    let mut words: Vec<String> = [
        "-nodefaults -no-user-config -no-reboot -display none -monitor none -serial stdio",
        &format!(
            "-machine {kind} -accel tcg,thread=multi -cpu {processor} -m {MEMORY} -smp {queues},maxcpus={cpus}"
        ),
        &format!("-kernel {}/vmlinuz -initrd {}", plan.fetched.display(), archive.display()),
        &format!("-chardev socket,id=lab,path={},server=on,wait=off", socket.display()),
        "-device virtio-serial-pci -device virtserialport,chardev=lab,name=lab",
    ]
    .iter()
    .flat_map(|part| part.split(' '))
    .map(str::to_owned)
    .collect();
    words.push("-append".to_owned());
    words.push(format!("console={console} quiet loglevel=3 panic=-1 net.ifnames=0"));
    for card in 0..plan.hardware.cards() {
        let (port, mac) = (port(plan.host, card), mac(plan.host, card));
        // Two vectors for each queue, one for the configuration, one for the control queue.
        let (several, device) = match queues {
            1 => (String::new(), String::new()),
            _ => (format!(",queues={queues}"), format!(",mq=on,vectors={}", 2 * queues + 2)),
        };
        words.push("-netdev".to_owned());
        words.push(format!("tap,id=card{card},ifname={port},script=no,downscript=no{several}"));
        words.push("-device".to_owned());
        words.push(format!("{},netdev=card{card},mac={mac}{device}", plan.hardware.card));
    }
    words
}

/// The first card has the host's MAC.
pub fn mac(host: Host, card: u8) -> MacAddr {
    let mut mac = host.mac();
    mac.0[3] += card;
    mac
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::lab::addresses::host;
    use crate::machines::rows::{Node, ROWS};

    fn line(row: &str) -> String {
        let row = ROWS.iter().find(|candidate| candidate.name == row).unwrap();
        let Node::Machine(hardware) = row.node else { panic!("{} is no machine", row.name) };
        let plan = Plan {
            host: host("n1").unwrap(),
            kernel: row.kernel,
            hardware,
            fetched: Path::new("/k"),
            files: &[],
        };
        arguments(&plan, Path::new("/a"), Path::new("/s")).join(" ")
    }

    #[test]
    fn a_bond_has_two_cards_with_macs_of_their_own() {
        let line = line("6.12-bond");
        assert!(
            line.contains("ifname=port-n1,") && line.contains("mac=02:00:00:00:01:0b"),
            "{line}"
        );
        assert!(
            line.contains("ifname=port-n1-1,") && line.contains("mac=02:00:00:01:01:0b"),
            "{line}"
        );
    }

    #[test]
    fn each_queue_has_a_processor() {
        let line = line("6.12-virtio-queues");
        assert!(
            line.contains("-smp 4") && line.contains("queues=4") && line.contains("vectors=10"),
            "{line}"
        );
    }
}
