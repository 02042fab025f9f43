//! Bounds-checked access to the bytes of a packet, the offsets of what is in its headers, and the
//! verdict a program ends with. The headers themselves are in `herald_ebpf_common::headers`.

use aya_ebpf::bindings::xdp_action;
use aya_ebpf::programs::TcContext;
pub use herald_ebpf_common::headers::{
    DESTINATION, ETH_ARP_BE, ETH_IPV4_BE, ETH_IPV6_BE, ETH_LEN, EXTENSIONS, Ethernet, Extension,
    FRAGMENT, Fragment, HOP_BY_HOP, Header, Ipv4, Ipv6, Ports, ROUTING, TAG_LEN, Tag, VERSION_6_BE,
    is_tag,
};
pub use herald_ebpf_common::mac_number;
pub use herald_ebpf_common::parse::words;
use herald_ebpf_common::parse::{OFFSETS, Octets};
use herald_ebpf_common::{Mac, Reason};

use crate::hook::Hook;

/// The bits of a tag that name its VLAN.
pub const VLAN_ID: u16 = 0x0fff;

/// The MAC of everybody on the segment.
pub const BROADCAST: Mac = [0xffff; 3];

/// Offset of the data offset in a TCP header, and of the flags behind it (RFC 9293 3.1). Two octets, because the
/// verifier does not follow the check for one.
pub const TCP_FLAGS: usize = 12;
/// TCP flags (RFC 9293 3.1).
pub const FIN: u8 = 0x01;
pub const SYN: u8 = 0x02;
pub const RST: u8 = 0x04;
pub const ACK: u8 = 0x10;
/// Offset of the checksum in a TCP header (RFC 9293 3.1).
pub const TCP_CHECKSUM: usize = 16;
/// Offset of the checksum in a UDP header (RFC 768).
pub const UDP_CHECKSUM: usize = 6;
/// Offset of the checksum in an SCTP header (RFC 9260 3.1).
pub const SCTP_CHECKSUM: usize = 8;
/// Octets of an SCTP header.
pub const SCTP_LEN: u16 = 12;

/// Copies a MAC by its words: as a whole, LLVM calls memmove, which BPF has not.
#[inline(always)]
pub fn set_mac(to: &mut Mac, from: &Mac) {
    let (first, second, third) = (from[0], from[1], from[2]);
    to[0] = first;
    to[1] = second;
    to[2] = third;
}

/// Writes the MAC that [`mac_number`] read.
#[inline(always)]
pub fn set_mac_number(to: &mut Mac, number: u64) {
    to[0] = number as u16;
    to[1] = (number >> 16) as u16;
    to[2] = (number >> 32) as u16;
}

/// The bit of [`Verdict::number`] that says that `sctp::finish` has to finish the packet.
pub const UNFINISHED: u64 = 1 << 63;
/// The one that says that `client_port::change` has to.
pub const PORT_IN_USE: u64 = 1 << 62;

/// The one that says that another part decides about the request: [`crate::forward`], or [`crate::seek`] if that
/// knows no pod.
pub const OPEN: u64 = 1 << 61;

/// What becomes of a packet, and why.
#[must_use]
#[derive(Clone, Copy)]
pub struct Verdict {
    /// By the numbers of XDP, at either hook.
    pub action: u32,
    pub reason: Reason,
    /// Whether `sctp::finish` has to finish the packet.
    pub is_unfinished: bool,
    /// Whether `client_port::change` has to.
    pub is_port_in_use: bool,
    /// Whether another part decides, see [`OPEN`].
    pub is_open: bool,
}

impl Verdict {
    /// The action above, the reason below, [`UNFINISHED`], [`PORT_IN_USE`] and [`OPEN`].
    #[inline(always)]
    pub const fn number(self) -> u64 {
        let unfinished = if self.is_unfinished { UNFINISHED } else { 0 };
        let in_use = if self.is_port_in_use { PORT_IN_USE } else { 0 };
        let open = if self.is_open { OPEN } else { 0 };
        unfinished | in_use | open | (self.action as u64) << 32 | self.reason as u64
    }
}

#[inline(always)]
pub const fn pass(reason: Reason) -> Verdict {
    verdict(xdp_action::XDP_PASS, reason)
}

#[inline(always)]
pub const fn drop(reason: Reason) -> Verdict {
    verdict(xdp_action::XDP_DROP, reason)
}

/// Out of the interface the packet came in by.
#[inline(always)]
pub const fn transmit(reason: Reason) -> Verdict {
    verdict(xdp_action::XDP_TX, reason)
}

/// Another part decides.
#[inline(always)]
pub const fn open() -> Verdict {
    Verdict { is_open: true, ..pass(Reason::NoLocalBackend) }
}

#[inline(always)]
const fn verdict(action: u32, reason: Reason) -> Verdict {
    Verdict { action, reason, is_unfinished: false, is_port_in_use: false, is_open: false }
}

/// A `T` at `offset` of the packet, if the packet is that long.
///
/// The pointer is aligned as the headers are: two bytes after a word boundary for everything
/// behind Ethernet. BPF loads it as whole words all the same, which this target's kernels allow
/// (`bpf_verifier.c`, packet pointers with efficient unaligned access).
#[inline(always)]
pub fn at<T>(ctx: &impl Hook, offset: usize) -> Option<*mut T> {
    let start = ctx.data();
    if start + offset + size_of::<T>() > ctx.data_end() {
        return None;
    }
    Some((start + offset) as *mut T)
}

/// As [`at`], for offsets that are sums of the same variable: the compiler concludes from the
/// check of one that another is needless, which the verifier does not. So it may not see the sum.
#[inline(always)]
pub fn at_variable<T>(ctx: &impl Hook, offset: usize) -> Option<*mut T> {
    at::<T>(ctx, core::hint::black_box(offset))
}

/// As [`at_variable`], for reading.
#[inline(always)]
pub fn read_variable<T>(ctx: &impl Hook, offset: usize) -> Option<&T> {
    // SAFETY: within the packet; nothing else holds a reference while the caller reads.
    at_variable::<T>(ctx, offset).map(|value| unsafe { &*value })
}

/// As [`at`], for reading.
#[inline(always)]
pub fn read<T>(ctx: &impl Hook, offset: usize) -> Option<&T> {
    // SAFETY: within the packet; nothing else holds a reference while the caller reads.
    at::<T>(ctx, offset).map(|value| unsafe { &*value })
}

/// A packet as the parser reads it: its headers in place.
pub struct InPlace<'a, H>(pub &'a H);

impl<H: Hook> Octets for InPlace<'_, H> {
    type Seen<'a, T: Header + 'a>
        = &'a T
    where
        Self: 'a;

    #[inline(always)]
    fn read<T: Header>(&self, offset: usize) -> Option<&T> {
        read::<T>(self.0, offset)
    }

    #[inline(always)]
    fn any_offset(&self, offset: usize) -> usize {
        any(self.0, offset as u64) as usize & OFFSETS
    }
}

/// The same number, of which the verifier no longer knows which one it is. It walks once through what
/// follows, and not once for each number.
#[inline(always)]
pub fn any(ctx: &impl Hook, number: u64) -> u64 {
    hide(number, || ctx.ifindex())
}

/// As [`any`], for a packet that leaves.
#[inline(always)]
pub fn tc_any(ctx: &TcContext, number: u64) -> u64 {
    // SAFETY: the kernel's context of this packet, which lasts until the program ends.
    hide(number, || unsafe { (&raw const (*ctx.skb.skb).ifindex).read_volatile() })
}

/// Twice the same changes nothing, but the verifier does not know that it is the same.
#[inline(always)]
fn hide(number: u64, unknown: impl Fn() -> u32) -> u64 {
    number ^ u64::from(unknown()) ^ u64::from(unknown())
}

/// As [`read`], of an outgoing packet's linear part.
#[inline(always)]
pub fn tc_read<T>(ctx: &TcContext, offset: usize) -> Option<&T> {
    let start = ctx.data();
    if start + offset + size_of::<T>() > ctx.data_end() {
        return None;
    }
    // SAFETY: within the linear data; nothing writes while the caller reads.
    Some(unsafe { &*((start + offset) as *const T) })
}

/// As [`tc_read`], for offsets that are sums, for the reason of [`at_variable`].
#[inline(always)]
pub fn tc_read_variable<T>(ctx: &TcContext, offset: usize) -> Option<&T> {
    tc_read::<T>(ctx, core::hint::black_box(offset))
}

/// Whether an IPv4 address (as it lies in the packet) can be a host's, or is a probe's 0.0.0.0:
/// no multicast, broadcast or loopback address.
#[inline(always)]
pub fn is_host(ip: u32) -> bool {
    let first = ip.to_ne_bytes()[0];
    first != 127 && first & 0xf0 != 224 && ip != u32::MAX
}
