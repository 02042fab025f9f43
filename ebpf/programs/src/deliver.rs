//! Destination NAT to a pod of this node, in place; checksums follow by what changed.

use herald_ebpf_common::checksum::Change;
use herald_ebpf_common::{
    Address, BackendEntry, FROM_INSIDE, HAS_NEW_PODS, IS_LOCAL, Reason, ReverseKey, ReverseValue,
    ServiceKey, V4_MAPPED, mapped, protocol,
};

use crate::choose::IN_DOUBT;
use crate::hook::{Checksum, Hook};
use crate::packet::{
    FIN, Ipv4, Ipv6, Ports, RST, SCTP_LEN, TCP_CHECKSUM, UDP_CHECKSUM, Verdict, at, at_variable,
    drop, open, pass, read_variable, words,
};
use crate::request::Request;
use crate::{choose, ends, maps, reverse, sctp};

/// Gives a request to a pod; the reply's way back is remembered first. `flags` are those of the Service's
/// table and [`IN_DOUBT`]; [`HAS_NEW_PODS`] only if the packet may be the stack's, and `SEEKS` only if another pod may
/// have the flow.
#[inline(always)]
pub fn deliver(
    ctx: &impl Hook,
    request: &Request,
    backend: &BackendEntry,
    flags: u32,
    reason: Reason,
) -> Verdict {
    let asked = request.asked;
    let reverse = ReverseKey {
        pod: words(&backend.address),
        client: words(&asked.client),
        pod_port_be: backend.port_be,
        client_port_be: asked.client_port_be,
        protocol: u32::from(asked.key.protocol),
    };
    // A connection that its client resets is over at once, see `ends`: no reply will say so.
    let is_reset = u16::from(choose::has_flag(ctx, asked.key.protocol, request.l4, RST));
    let mut value = ReverseValue {
        vip: words(&asked.key.vip),
        port_be: asked.key.port_be,
        client_port_be: asked.client_port_be * is_reset,
    };
    let known =
        reverse::get_and_keep(&reverse, || !choose::opens(ctx, asked.key.protocol, request.l4));
    let is_over = known.is_some_and(|known| ends::is_over(&reverse, &known));
    // Or the pod knows another one by the client's port.
    let is_known = known.is_some_and(|known| {
        known.vip == value.vip
            && known.port_be == value.port_be
            && (known.client_port_be == 0 || is_over)
    });
    let begins_again = is_over && choose::may_open(ctx, asked.key.protocol, request.l4);
    let is_port_in_use = known.is_some() && !is_known && asked.key.protocol != protocol::SCTP;
    // After its end, the client's port may have got to another pod while that had the slot.
    let may_be_elsewhere = known.is_none() || is_over && flags & IN_DOUBT != 0;
    if may_be_elsewhere && choose::seeks(flags) {
        return open();
    }
    if known.is_none() && flags & HAS_NEW_PODS != 0 {
        // The pod would reset what it does not know.
        return pass(Reason::BeganInStack);
    }
    if !is_known || begins_again || is_reset != 0 {
        if flags & FROM_INSIDE == 0 && maps::is_inside(&asked.client) {
            return drop(Reason::InsideSource);
        }
        // Nobody answers the FIN of a connection that nobody knows. Its entry must not claim the next one of the port.
        if !is_port_in_use && choose::has_flag(ctx, asked.key.protocol, request.l4, FIN) {
            value.client_port_be = asked.client_port_be;
        }
        let is_kept = match is_port_in_use {
            true => maps::set_unchanged(&reverse, &value, request.l4),
            false => reverse::set(&reverse, &value),
        };
        if !is_kept {
            // The reply would leave with the pod's address, which the client does not know.
            return pass(Reason::ReverseFull);
        }
    }
    match rewrite(ctx, request, backend) {
        Some(is_unfinished) => Verdict { is_unfinished, is_port_in_use, ..pass(reason) },
        None => pass(Reason::Truncated),
    }
}

/// Whether a request's checksum can only follow if the packet's length is known.
#[inline(always)]
pub fn needs_length(request: &Request, backend: &BackendEntry) -> bool {
    let asked = &request.asked.key;
    asked.protocol == protocol::SCTP
        && backend.flags & IS_LOCAL != 0
        && backend.port_be != asked.port_be
}

/// Whether the packet is still to be finished.
#[inline(always)]
fn rewrite(ctx: &impl Hook, request: &Request, backend: &BackendEntry) -> Option<bool> {
    let ports = at::<Ports>(ctx, request.l4)?;
    let offset = match request.asked.key.protocol {
        protocol::TCP => TCP_CHECKSUM,
        protocol::UDP => UDP_CHECKSUM,
        _ => return rewrite_sctp(ctx, request, backend),
    };
    let offset = request.l4 + offset;
    let field = at::<u16>(ctx, offset)?;
    let addresses = destination(ctx, request.l3, request.is_v4, &backend.address)?;
    let ServiceKey { port_be, protocol, .. } = request.asked.key;
    // SAFETY: within the packet, see `at`; no other reference lives.
    unsafe { (*ports).destination_be = backend.port_be };
    let checksum = Checksum { field, offset, is_udp: protocol == protocol::UDP };
    ctx.amend(checksum, addresses, (port_be, backend.port_be));
    Some(false)
}

/// As [`rewrite`]; SCTP's checksum covers no address.
#[inline(always)]
fn rewrite_sctp(ctx: &impl Hook, request: &Request, backend: &BackendEntry) -> Option<bool> {
    let (old, new) = (request.asked.key.port_be, backend.port_be);
    let is_unfinished = old != new;
    if is_unfinished {
        let length = length(ctx, request)?;
        let header = at_variable::<[u16; SCTP_LEN as usize / 2]>(ctx, request.l4)?;
        if length < SCTP_LEN || !sctp::defer(request.l4, old, new, length) {
            return None;
        }
        // SAFETY: within the packet, see `at`; no other reference lives.
        unsafe { (*header)[1] = new };
    }
    let _ = address(ctx, request.l3, request.is_v4, &backend.address)?;
    Some(is_unfinished)
}

/// Octets behind a packet's IP headers, as those say, which leave some.
#[inline(always)]
fn length(ctx: &impl Hook, request: &Request) -> Option<u16> {
    let before = request.l4 - request.l3;
    let all = match request.is_v4 {
        true => u16::from_be(read_variable::<Ipv4>(ctx, request.l3)?.total_length_be) as usize,
        false => {
            let payload = u16::from_be(read_variable::<Ipv6>(ctx, request.l3)?.payload_length_be);
            size_of::<Ipv6>() + payload as usize
        }
    };
    Some((all - before) as u16)
}

/// As [`address`], of a packet whose transport checksum is left to the hook, or is in another fragment.
#[inline(always)]
pub fn destination(ctx: &impl Hook, l3: usize, is_v4: bool, to: &Address) -> Option<Change> {
    let change = address(ctx, l3, is_v4, to)?;
    if !is_v4 {
        ctx.note_change(change);
    }
    Some(change)
}

/// Writes the destination address of the IP header; what the transport checksum must follow.
#[inline(always)]
pub fn address(ctx: &impl Hook, l3: usize, is_v4: bool, to: &Address) -> Option<Change> {
    if is_v4 {
        let ip = at_variable::<Ipv4>(ctx, l3)?;
        // SAFETY: within the packet, see `at`; no other reference lives.
        let ip = unsafe { &mut *ip };
        let change = Change::none().word(ip.destination, to[3]);
        ip.destination = to[3];
        ip.checksum = change.apply(ip.checksum);
        return Some(change);
    }
    let ip = at::<Ipv6>(ctx, l3)?;
    // SAFETY: within the packet, see `at`; no other reference lives.
    let ip = unsafe { &mut *ip };
    let change = changed(&ip.destination, to);
    ip.destination = words(to);
    Some(change)
}

/// The change from one address to another.
#[inline(always)]
pub fn changed(from: &Address, to: &Address) -> Change {
    Change::none()
        .word(from[0], to[0])
        .word(from[1], to[1])
        .word(from[2], to[2])
        .word(from[3], to[3])
}

const _: () = {
    // `address` writes the last word of a mapped address into an IPv4 header.
    let loopback = mapped(0x7f00_0001_u32.to_be());
    assert!(loopback[2] == V4_MAPPED && loopback[3] == 0x7f00_0001_u32.to_be());
};
