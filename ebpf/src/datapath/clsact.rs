//! Programs at an interface by a clsact qdisc and its filters (edge): how Linux before 6.6
//! has them, which knows no tcx.
//!
//! A filter belongs to the interface and not to a process, so it needs no pin: ours is found again
//! by its name. Nobody else's filter is ever changed.

use std::io;
use std::os::fd::{AsRawFd, BorrowedFd};

use super::direction::Direction;
use super::netlink::{ask, attribute, push, text};

/// A filter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Filter {
    /// The kernel's number for the eBPF program that it runs, if it runs one.
    pub program: Option<u32>,
    /// What its owner named it.
    pub name: Option<String>,
    priority: u16,
    handle: u32,
}

/// The filters in the order in which they run; none without a clsact qdisc.
pub(super) fn filters(ifindex: u32, direction: Direction) -> io::Result<Vec<Filter>> {
    let answers = dump(ifindex, direction)?;
    Ok(answers.iter().filter_map(|body| filter(body)).collect())
}

/// Makes a program the first one, under a name by which it is found again, in place of
/// the filters of that name. There is no moment without one or the other.
pub(super) fn attach(
    ifindex: u32,
    direction: Direction,
    program: BorrowedFd<'_>,
) -> io::Result<()> {
    let (name, present) = (direction.program(), filters(ifindex, direction)?);
    let is_ours = |filter: &&Filter| filter.name.as_deref() == Some(name);
    let first = present.first().filter(|it| is_ours(it) && it.handle >= HANDLES);
    let (flags, priority, handle) = match first {
        // The kernel replaces a filter of a priority and handle in one step (cls_bpf_change).
        Some(first) => (0, first.priority, first.handle),
        None => {
            add_qdisc(ifindex)?;
            // Of filters of one priority, the one that comes last runs first.
            (libc::NLM_F_CREATE | libc::NLM_F_EXCL, FIRST, free_handle(&present))
        }
    };
    let mut options = Vec::new();
    push(&mut options, TCA_BPF_FD, &program.as_raw_fd().to_ne_bytes());
    push(&mut options, TCA_BPF_NAME, &[name.as_bytes(), &[0]].concat());
    push(&mut options, TCA_BPF_FLAGS, &TCA_BPF_FLAG_ACT_DIRECT.to_ne_bytes());
    let mut request = message(ifindex, handle, direction.parent(), information(priority));
    push(&mut request, TCA_KIND, b"bpf\0");
    push(&mut request, TCA_OPTIONS | NESTED, &options);
    ask(libc::RTM_NEWTFILTER, flags | libc::NLM_F_ACK, &request)?;
    present
        .iter()
        .filter(is_ours)
        .filter(|it| Some(*it) != first)
        .try_for_each(|old| remove(ifindex, direction, old))
}

/// A handle that no filter has.
fn free_handle(present: &[Filter]) -> u32 {
    let mut free = (HANDLES..).filter(|handle| present.iter().all(|it| it.handle != *handle));
    free.next().unwrap_or(HANDLES)
}

/// Removes our filters, and the clsact qdisc if it is empty then: whoever wants it makes
/// it again. Returns whether there was one.
pub(super) fn detach(ifindex: u32, direction: Direction) -> io::Result<bool> {
    let ours: Vec<_> = filters(ifindex, direction)?
        .into_iter()
        .filter(|it| it.name.as_deref() == Some(direction.program()))
        .collect();
    ours.iter().try_for_each(|filter| remove(ifindex, direction, filter))?;
    if !ours.is_empty()
        && is_empty(ifindex, Direction::Egress)?
        && is_empty(ifindex, Direction::Ingress)?
    {
        let request = message(ifindex, CLSACT, CLSACT_PARENT, 0);
        ask(libc::RTM_DELQDISC, libc::NLM_F_ACK, &request)?;
    }
    Ok(!ours.is_empty())
}

fn remove(ifindex: u32, direction: Direction, filter: &Filter) -> io::Result<()> {
    let request = message(ifindex, filter.handle, direction.parent(), information(filter.priority));
    ask(libc::RTM_DELTFILTER, libc::NLM_F_ACK, &request).map(drop)
}

fn add_qdisc(ifindex: u32) -> io::Result<()> {
    let mut request = message(ifindex, CLSACT, CLSACT_PARENT, 0);
    push(&mut request, TCA_KIND, b"clsact\0");
    let flags = libc::NLM_F_CREATE | libc::NLM_F_EXCL | libc::NLM_F_ACK;
    match ask(libc::RTM_NEWQDISC, flags, &request) {
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => Err(error),
        _ => Ok(()),
    }
}

/// Whether there is no filter of any kind.
fn is_empty(ifindex: u32, direction: Direction) -> io::Result<bool> {
    Ok(dump(ifindex, direction)?.is_empty())
}

fn dump(ifindex: u32, direction: Direction) -> io::Result<Vec<Vec<u8>>> {
    let answers =
        ask(libc::RTM_GETTFILTER, libc::NLM_F_DUMP, &message(ifindex, 0, direction.parent(), 0))?;
    let filters = answers.into_iter().filter(|(kind, _)| *kind == libc::RTM_NEWTFILTER);
    Ok(filters.map(|(_, body)| body).collect())
}

/// The filter in a message, if there is one (pure): some tell of a priority alone.
fn filter(body: &[u8]) -> Option<Filter> {
    let word = |at: usize| Some(u32::from_ne_bytes(body.get(at..at + 4)?.try_into().ok()?));
    let attributes = body.get(HEADER..)?;
    let options = attribute(attributes, TCA_OPTIONS)?;
    // Other kinds have other options by the same numbers.
    let is_bpf = attribute(attributes, TCA_KIND).and_then(text).as_deref() == Some("bpf");
    let option = |number| attribute(options, number).filter(|_| is_bpf);
    let program = option(TCA_BPF_ID).and_then(|it| it.try_into().ok());
    Some(Filter {
        program: program.map(u32::from_ne_bytes),
        name: option(TCA_BPF_NAME).and_then(text),
        priority: (word(16)? >> 16) as u16,
        handle: word(8)?,
    })
}

/// `struct tcmsg`.
fn message(ifindex: u32, handle: u32, parent: u32, information: u32) -> Vec<u8> {
    [0, ifindex, handle, parent, information].into_iter().flat_map(u32::to_ne_bytes).collect()
}

/// A filter's priority and the protocol it is for: all.
const fn information(priority: u16) -> u32 {
    (priority as u32) << 16 | (libc::ETH_P_ALL as u16).to_be() as u32
}

/// Octets of `struct tcmsg`.
const HEADER: usize = 20;
/// The lowest number, which runs first; 0 would let the kernel choose.
const FIRST: u16 = 1;
/// The first of our handles, "He" and zeros. Other programs take 1 at the same priority, whatever is
/// there, and so would replace ours: Cilium does (pkg/datapath/loader/tc.go, `upsertTCProgram`).
const HANDLES: u32 = 0x4865_0000;
/// linux/pkt_sched.h: `TC_H_CLSACT` as a handle and as a parent.
const CLSACT: u32 = 0xffff_0000;
const CLSACT_PARENT: u32 = 0xffff_fff1;
/// linux/rtnetlink.h and linux/pkt_cls.h.
const TCA_KIND: u16 = 1;
const TCA_OPTIONS: u16 = 2;
const NESTED: u16 = 0x8000;
const TCA_BPF_FD: u16 = 6;
const TCA_BPF_NAME: u16 = 7;
const TCA_BPF_FLAGS: u16 = 8;
const TCA_BPF_ID: u16 = 11;
const TCA_BPF_FLAG_ACT_DIRECT: u32 = 1;
