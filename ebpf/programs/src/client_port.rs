//! Another port for a client that asks two VIPs, or two ports of one, from one port of its own, and
//! gets to one port of one pod with both.
//!
//! The pod tells its peers apart by address and port: it would take the two flows for one, and both
//! would be answered by the VIP that was asked last. So it sees the second flow from another port, and
//! [`crate::egress`] gives its replies the client's own port back.
//!
//! A port whose flow is over is free, so that a client keeps one that means something (below 1024: NFS).
//!
//! Not with SCTP, whose checksum is a long way: there the last VIP answers. An ICMP error about such a
//! reply reaches the pod with the client's own port; Linux keeps what it says of a path by address.

use herald_ebpf_common::checksum::Change;
use herald_ebpf_common::flow::fmix32;
use herald_ebpf_common::parse::words;
use herald_ebpf_common::{ReverseKey, ReverseValue, ServiceKey, protocol};

use crate::hook::{Checksum, Hook};
use crate::maps::{self, Unchanged};
use crate::packet::{ACK, Ports, SYN, TCP_CHECKSUM, TCP_FLAGS, UDP_CHECKSUM, at_variable};
use crate::reverse;

/// How many ports are tried for one flow.
const TRIES: u32 = 4;
const TCP: u32 = protocol::TCP as u32;
/// No IP headers end behind it, as in [`crate::sctp`].
const MOST: usize = 0x3fff;

/// Changes the port of the request that was left to this. Returns a number for the reason of
/// [`crate::ingress::ingress`].
///
/// A function of its own, called when [`crate::ingress`] has returned: together they have more on the
/// stack than Linux 6.1 allows.
#[inline(never)]
pub fn change(ctx: &impl Hook) -> u64 {
    let Some(Unchanged { mut key, mut value, l4 }) = maps::unchanged() else { return 0 };
    let (own, at) = (key.client_port_be, l4 as usize & MOST);
    let flags = at_variable::<[u8; 2]>(ctx, at + TCP_FLAGS).filter(|_| key.protocol == TCP);
    // SAFETY: within the packet, see `at`.
    let opens = flags.is_some_and(|flags| unsafe { (*flags)[1] } & (SYN | ACK) == SYN);
    let is_free = reverse::get(&key).is_none_or(|known| is_past(&key, &known));
    if is_free && opens {
        return take(&key, &value);
    }
    value.client_port_be = own;
    for attempt in 0..TRIES {
        key.client_port_be = other(own, &value, attempt);
        let known = reverse::get_and_keep(&key, || !opens);
        if known == Some(value) || known.is_none() && !is_free && reverse::set(&key, &value) {
            return write(ctx, at, key.protocol, own, key.client_port_be);
        }
    }
    // The last one that asks is answered.
    key.client_port_be = own;
    value.client_port_be = 0;
    take(&key, &value)
}

/// Gives the client's own port to the flow.
#[inline(always)]
fn take(key: &ReverseKey, value: &ReverseValue) -> u64 {
    u64::from(reverse::set(key, value))
}

/// Whether a flow is over that has the port: its connection has ended, or no Service has that VIP's port any
/// more, so that nobody can ask it.
#[inline(always)]
fn is_past(key: &ReverseKey, known: &ReverseValue) -> bool {
    let (vip, port_be, protocol) = (words(&known.vip), known.port_be, key.protocol as u8);
    known.client_port_be == key.client_port_be
        || known.vip != key.pod
            && maps::service(&ServiceKey { vip, port_be, protocol, chunk: 0 }).is_none()
}

/// A port from the upper half, the same each time.
#[inline(always)]
fn other(own: u16, asked: &ReverseValue, attempt: u32) -> u16 {
    let ports = u32::from(own) << 16 | u32::from(asked.port_be);
    // The first octet in the packet is the upper one.
    fmix32(ports ^ fmix32(asked.vip[3] ^ attempt)) as u16 | 0x80_u16
}

#[inline(always)]
fn write(ctx: &impl Hook, l4: usize, protocol: u32, own: u16, new: u16) -> u64 {
    let is_udp = protocol == u32::from(protocol::UDP);
    let offset = l4 + if is_udp { UDP_CHECKSUM } else { TCP_CHECKSUM };
    let (Some(ports), Some(field)) =
        (at_variable::<Ports>(ctx, l4), at_variable::<u16>(ctx, offset))
    else {
        return 0;
    };
    // SAFETY: within the packet, see `at`; no other reference lives.
    unsafe { (*ports).source_be = new };
    ctx.amend(Checksum { field, offset, is_udp }, Change::none(), (own, new));
    1
}
