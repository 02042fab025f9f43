//! Other programs at an interface's egress: Herald's sees every packet, and so do they, whoever came
//! first. In a network namespace of the test's own thread, with frames out of its loopback
//! interface: to send one that a program drops fails.

use std::collections::BTreeSet;
use std::ffi::CString;
use std::io;
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd};
use std::path::Path;
use std::process::Command;

use aya::programs::links::FdLink;
use aya::programs::tc::TcAttachOptions;
use aya::programs::{LinkOrder, TcAttachType};
use herald_ebpf::common::PIN_FORMAT;
use herald_ebpf::{Direction, FilterChanges, Mode, Picture, Wanted};

use crate::build::arp;
use crate::kernel::{IFINDEX, Kernel};
use crate::{BROADCAST, CLIENT, CLIENT4, OURS, Pods, VIP4, picture};

const TC: Wanted = Wanted::Only(Mode::Tc);
/// Verdicts of the other program: the packet leaves and no further program sees it, as Cilium's
/// has it; or it is dropped.
const LEAVES: u32 = 0;
const DROPPED: u32 = 2;

#[test]
fn sees_what_a_program_that_came_before_ends() {
    for hook in Hook::all() {
        let mut kernel = kernel(hook);
        let other = Other::attach(&kernel, hook, LEAVES, Place::First);
        assert!(announces(), "the other program lets it leave");
        kernel.datapath.attach("lo", TC).unwrap();
        assert!(!announces(), "the fence stops it");
        assert_eq!(kernel.counters().get("fence_dropped_arp"), Some(&1));
        assert_eq!(others(&mut kernel), [(other.id, false)]);
    }
}

#[test]
fn lets_a_program_that_came_later_see_all_packets() {
    for hook in Hook::all() {
        let mut kernel = kernel(hook);
        kernel.datapath.attach("lo", TC).unwrap();
        assert!(asks());
        assert_eq!(others(&mut kernel), []);
        let other = Other::attach(&kernel, hook, DROPPED, Place::Last);
        assert!(!asks(), "the other program drops it");
        assert_eq!(others(&mut kernel), [(other.id, false)]);
    }
}

#[test]
fn goes_before_a_program_that_was_put_first_later() {
    for hook in Hook::all() {
        let mut kernel = kernel(hook);
        kernel.datapath.attach("lo", TC).unwrap();
        assert!(!kernel.datapath.put_first("lo", Direction::Egress).unwrap());
        for _ in 0..3 {
            let other = Other::attach(&kernel, hook, LEAVES, Place::First);
            assert!(announces(), "the other program lets it leave");
            assert!(kernel.datapath.put_first("lo", Direction::Egress).unwrap());
            assert!(!announces(), "the fence stops it");
            assert!(others(&mut kernel).contains(&(other.id, false)));
            assert!(
                !kernel.datapath.put_first("lo", Direction::Egress).unwrap(),
                "it is the first now"
            );
        }
    }
}

/// As Cilium does on Linux before 6.6: it writes to a handle without asking whose that is.
#[test]
fn is_not_replaced_by_a_filter_of_a_usual_handle() {
    let mut kernel = kernel(Hook::Filter);
    kernel.datapath.attach("lo", TC).unwrap();
    let ours = filters().lines().find(|line| line.contains("herald")).unwrap().to_owned();
    for handle in [1, 2] {
        let pin = kernel.directory.path().join(format!("other-{handle}"));
        pin_program(&load(LEAVES), &pin);
        let filter = format!("prio 1 handle {handle} bpf da pinned {}", pin.display());
        assert!(run("tc", &format!("filter replace dev lo egress {filter}")));
        assert!(filters().contains(&ours), "{}", filters());
    }
    assert!(kernel.datapath.put_first("lo", Direction::Egress).unwrap());
    assert!(!announces());
    // A classic program, which lets everything leave.
    let classic = ["bytecode", "1,6 0 0 4294967295,"];
    let filter = "filter add dev lo egress prio 1 bpf".split(' ').chain(classic);
    assert!(Command::new("tc").args(filter).status().unwrap().success());
    assert!(announces());
    assert!(kernel.datapath.put_first("lo", Direction::Egress).unwrap());
    assert!(!announces());
}

#[test]
fn comes_back_where_all_filters_were_taken_off() {
    let mut kernel = kernel(Hook::Filter);
    kernel.datapath.attach("lo", TC).unwrap();
    let mut changes = FilterChanges::listen().unwrap();
    assert!(!changes.take());
    for taken_off in ["filter del dev lo egress", "qdisc del dev lo clsact"] {
        assert!(run("tc", taken_off));
        assert!(changes.take(), "{taken_off}");
        assert!(announces());
        assert!(kernel.datapath.put_first("lo", Direction::Egress).unwrap());
        assert!(!announces());
        assert!(changes.take(), "its own changes are told as well");
        assert!(!changes.take());
    }
}

#[test]
fn goes_first_where_an_earlier_speaker_was_last() {
    let hook = Hook::Tcx;
    if !Hook::all().contains(&hook) {
        return;
    }
    let mut kernel = kernel(hook);
    let mut earlier = Kernel::with(&Picture { vips: BTreeSet::new(), ..picture(Pods::Here) });
    let _other = Other::attach(&kernel, hook, LEAVES, Place::Last);
    let pin = kernel.directory.path().join(PIN_FORMAT).join("egress-lo");
    for is_same_version in [false, true] {
        let speaker = if is_same_version { &mut kernel } else { &mut earlier };
        let program = speaker.datapath.tc_program(Direction::Egress).unwrap();
        let order = TcAttachOptions::TcxOrder(LinkOrder::last());
        let id = program.attach_with_options("lo", TcAttachType::Egress, order).unwrap();
        let link = FdLink::try_from(program.take_link(id).unwrap()).unwrap();
        link.pin(&pin).unwrap();
        assert!(announces(), "the earlier link is behind the other program");
        for _ in 0..2 {
            kernel.datapath.attach("lo", TC).unwrap();
            assert!(!announces(), "the fence stops it");
            assert_eq!(others(&mut kernel).len(), 1, "the earlier link is gone");
        }
        kernel.datapath.detach("lo");
    }
}

#[test]
fn leaves_nothing_but_the_other_program() {
    for hook in Hook::all() {
        let mut kernel = kernel(hook);
        kernel.datapath.attach("lo", TC).unwrap();
        let other = Other::attach(&kernel, hook, LEAVES, Place::Last);
        kernel.datapath.detach("lo");
        assert!(announces());
        assert_eq!(others(&mut kernel), [(other.id, true)]);
    }
}

/// How programs come to the egress.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Hook {
    /// Since Linux 6.6.
    Tcx,
    /// Before that.
    Filter,
}

impl Hook {
    /// Those that this kernel has.
    fn all() -> Vec<Self> {
        let has_tcx = create_link(&load(LEAVES), Place::Last).is_some();
        if has_tcx { vec![Self::Tcx, Self::Filter] } else { vec![Self::Filter] }
    }
}

/// Of a node that holds no VIP, in a new network namespace.
fn kernel(hook: Hook) -> Kernel {
    let mut kernel = Kernel::with(&Picture { vips: BTreeSet::new(), ..picture(Pods::Here) });
    if hook == Hook::Filter {
        kernel.datapath.leave_tcx_alone();
    }
    // SAFETY: takes a number.
    assert_eq!(unsafe { libc::unshare(libc::CLONE_NEWNET) }, 0);
    assert!(run("ip", "link set lo up"));
    kernel
}

/// The egress filters as `tc` shows them.
fn filters() -> String {
    let output = Command::new("tc").args("filter show dev lo egress".split(' ')).output().unwrap();
    String::from_utf8(output.stdout).unwrap()
}

fn others(kernel: &mut Kernel) -> Vec<(u32, bool)> {
    let others = kernel.datapath.others_at_egress("lo").unwrap();
    others.into_iter().map(|other| (other.id, other.is_before)).collect()
}

/// Whether an announcement of a VIP leaves.
fn announces() -> bool {
    leaves(&arp(BROADCAST, 1, (OURS, VIP4), ([0; 6], VIP4)))
}

/// Whether a question leaves that concerns no VIP.
fn asks() -> bool {
    leaves(&arp(BROADCAST, 1, (CLIENT, CLIENT4), ([0; 6], [192, 168, 1, 1])))
}

fn leaves(frame: &[u8]) -> bool {
    // SAFETY: an all-zero address is a valid value.
    let mut to: libc::sockaddr_ll = unsafe { std::mem::zeroed() };
    to.sll_family = libc::AF_PACKET as u16;
    to.sll_ifindex = IFINDEX as i32;
    // SAFETY: a socket of our own, a frame and an address of their own sizes.
    let sent = unsafe {
        let socket = libc::socket(libc::AF_PACKET, libc::SOCK_RAW | libc::SOCK_CLOEXEC, 0);
        assert!(socket >= 0, "{}", io::Error::last_os_error());
        let socket = OwnedFd::from_raw_fd(socket);
        let size = size_of::<libc::sockaddr_ll>() as u32;
        let to = (&raw const to).cast();
        libc::sendto(socket.as_raw_fd(), frame.as_ptr().cast(), frame.len(), 0, to, size)
    };
    let error = io::Error::last_os_error();
    assert!(sent >= 0 || error.raw_os_error() == Some(libc::ENOBUFS), "{error}");
    sent >= 0
}

/// Somebody else's program at the egress of the loopback interface.
struct Other {
    id: u32,
    _link: Option<OwnedFd>,
}

/// Where another program wants to be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Place {
    First,
    Last,
}

impl Other {
    fn attach(kernel: &Kernel, hook: Hook, verdict: u32, place: Place) -> Self {
        let program = load(verdict);
        let id = id(&program);
        if hook == Hook::Tcx {
            return Self { id, _link: Some(create_link(&program, place).unwrap()) };
        }
        let pin = kernel.directory.path().join(format!("other-{id}"));
        pin_program(&program, &pin);
        // Of filters of one priority, the one that comes last runs first.
        let priority = if place == Place::First { 1 } else { 2 };
        let pin = pin.display();
        assert!(run("tc", "qdisc replace dev lo clsact"));
        assert!(run(
            "tc",
            &format!("filter add dev lo egress prio {priority} bpf da pinned {pin}")
        ));
        Self { id, _link: None }
    }
}

fn run(command: &str, arguments: &str) -> bool {
    Command::new(command).args(arguments.split(' ')).status().unwrap().success()
}

/// `r0 = verdict; exit`, as linux/bpf.h lays instructions out on little-endian machines.
fn load(verdict: u32) -> OwnedFd {
    const BPF_PROG_LOAD: i32 = 5;
    const SCHED_CLS: u64 = 3;
    let instructions = [u64::from(verdict) << 32 | 0xb7, 0x95];
    let license = c"GPL";
    let mut attributes = [0_u64; 8];
    attributes[0] = SCHED_CLS | 2 << 32;
    attributes[1] = instructions.as_ptr() as u64;
    attributes[2] = license.as_ptr() as u64;
    bpf(BPF_PROG_LOAD, &mut attributes).unwrap()
}

/// In the tcx chain; none if the kernel has no tcx.
fn create_link(program: &OwnedFd, place: Place) -> Option<OwnedFd> {
    const BPF_LINK_CREATE: i32 = 28;
    const TCX_EGRESS: u64 = 47;
    const BPF_F_BEFORE: u64 = 1 << 3;
    let program = program.as_raw_fd() as u64;
    let flags = if place == Place::First { BPF_F_BEFORE } else { 0 };
    let mut attributes = [program | u64::from(IFINDEX) << 32, TCX_EGRESS | flags << 32, 0, 0];
    bpf(BPF_LINK_CREATE, &mut attributes).ok()
}

fn pin_program(program: &OwnedFd, path: &Path) {
    const BPF_OBJ_PIN: i32 = 6;
    let path = CString::new(path.to_str().unwrap()).unwrap();
    let mut attributes = [path.as_ptr() as u64, program.as_raw_fd() as u64];
    // It returns zero, which is no descriptor of ours.
    std::mem::forget(bpf(BPF_OBJ_PIN, &mut attributes).unwrap());
}

fn id(program: &OwnedFd) -> u32 {
    let path = format!("/proc/self/fdinfo/{}", program.as_raw_fd());
    let info = std::fs::read_to_string(path).unwrap();
    let id = info.lines().find_map(|line| line.strip_prefix("prog_id:")).unwrap();
    id.trim().parse().unwrap()
}

fn bpf<const N: usize>(command: i32, attributes: &mut [u64; N]) -> io::Result<OwnedFd> {
    // SAFETY: the kernel reads as many octets as there are; what they point to outlives the call.
    let result = unsafe { libc::syscall(libc::SYS_bpf, command, attributes.as_mut_ptr(), 8 * N) };
    if result < 0 {
        return Err(io::Error::last_os_error());
    }
    // SAFETY: the kernel has just made it for us.
    Ok(unsafe { OwnedFd::from_raw_fd(result as i32) })
}
