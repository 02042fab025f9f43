//! A request to a service port of a VIP: to the pod's node by MAC (L2 direct server return), or
//! to a pod on this node by destination NAT and the stack.
//!
//! A frame from a peer is final: it is given to a pod of this node or to the stack, never sent
//! on, so that two nodes whose tables differ for a moment cannot play ping-pong. The stack gets
//! the packet after the NAT, so conntrack, the CNI and NetworkPolicy see client -> pod.

use herald_ebpf_common::checksum::Change;
use herald_ebpf_common::parse::of_pieces;
use herald_ebpf_common::{
    ALL_ARE_NEW, Address, BackendEntry, DRAINS_ONLY, FragmentKey, Guess, HAS_NEW_PODS, IS_GONE,
    IS_LOCAL, IS_NEW, Link, Mac, PeerKey, REJECT_WHEN_EMPTY, Reason, Remembered, SEEKS, SourceKey,
    WHOLE_SOURCE,
};

use crate::choose::{self, Choice};
use crate::decision::{Decision, decision};
use crate::deliver::{self, deliver};
use crate::elements::Elements;
use crate::hook::Hook;
use crate::maps::{self, BACKENDS, FRAGMENTS, LINKS, PEERS, SOURCES};
use crate::packet::{
    Ethernet, Ipv4, Ipv6, Verdict, any, at, drop, open, pass, set_mac, transmit, words,
};
use crate::reject;
use crate::request::{self, Request};

/// Of [`Remembered::backend`] of a packet in pieces: its first one was sent on, although a peer had sent it here.
pub const SENT_ON: u32 = 1 << 31;
/// Of a packet of which another piece than the first came first. Nobody knew whom it was for, so the stack has it, and
/// gets all others: it puts them together, and kube-proxy delivers the whole.
const STACKS: Remembered = Remembered { backend: u32::MAX, identity: 0 };

/// What becomes of the request that was left, as [`Verdict::number`] has it; by [`decision`] if `is_decided`.
/// A function of its own for the reasons of [`crate::ingress::ingress`].
#[inline(never)]
pub fn request(ctx: impl Hook, is_decided: bool) -> u64 {
    let ctx = &ctx;
    let verdict = match request::left() {
        Some(request) => decide(ctx, &request, is_decided),
        None => pass(Reason::NoBackend),
    };
    any(ctx, verdict.number())
}

#[inline(always)]
fn decide(ctx: &impl Hook, request: &Request, is_decided: bool) -> Verdict {
    let asked = request.asked;
    let Some(table) = maps::service(&asked.key) else {
        return pass(Reason::NotForVip);
    };
    let Some((ethernet, own)) = addressed(ctx) else {
        return pass(Reason::OtherMac);
    };
    if !is_decided && table.sources != 0 && !may_ask(table.sources, &asked.client) {
        return drop(Reason::SourceRefused);
    }
    let is_closed = || choose::may_open(ctx, asked.key.protocol, request.l4);
    let is_empty = || table.backends == 0 || (table.flags & DRAINS_ONLY != 0 && is_closed());
    if !is_decided && is_empty() {
        let is_final = from_peer(ethernet.source, &asked.client);
        return match table.flags & REJECT_WHEN_EMPTY != 0 && !is_final {
            true => reject::reject(ctx, request, own),
            false => pass(Reason::NoBackend),
        };
    }
    let is_final = from_peer(ethernet.source, &asked.client);
    let looks = !is_decided
        && choose::seeks(table.flags)
        && !choose::opens(ctx, asked.key.protocol, request.l4);
    let (chosen, is_sent, is_question) = match is_decided {
        true => {
            let Decision { index, is_sent, is_question } = decision();
            (Choice::of(index), is_sent, is_question)
        }
        false => {
            let chosen = choose::backend(ctx, table, asked, Some(request.l4), is_final);
            (chosen, !is_final, false)
        }
    };
    let backend = chosen.backend();
    let Choice { index, is_elsewhere, doubt } = chosen;
    if is_final && looks && (backend.is_none() || is_elsewhere) {
        return open();
    }
    let Some(backend) = backend else {
        return pass(if is_final { Reason::NoLocalBackend } else { Reason::NoBackend });
    };
    let reason = match (is_final, is_elsewhere) {
        (false, _) => Reason::Delivered,
        (true, false) => Reason::DeliveredFromPeer,
        (true, true) => Reason::DeliveredElsewhere,
    };
    if request.pieces.are_expected() && !is_question {
        if deliver::needs_length(request, backend) {
            // No piece of it is rewritten, so the stack has all of them.
            return pass(Reason::SctpPieces);
        }
        let key = FragmentKey {
            vip: words(&asked.key.vip),
            client: words(&asked.client),
            identification: request.pieces.identification(),
            protocol: of_pieces(asked.key.protocol, request.is_v4),
        };
        // SAFETY: an LRU element may be recycled while it is read; then the packet is another one's.
        if FRAGMENTS
            .get_ptr(&key)
            .is_some_and(|known| unsafe { (*known).backend } == STACKS.backend)
        {
            return pass(Reason::Fragment);
        }
        let sent_on = if is_final && is_sent { SENT_ON } else { 0 };
        let remembered = Remembered { backend: index | sent_on, identity: backend.identity };
        // Without the entry the other fragments go to the stack, which drops them in time.
        let _ = FRAGMENTS.insert(&key, &remembered, 0);
    }
    match backend.flags & IS_LOCAL != 0 {
        true => {
            let may_be_the_stacks = table.flags & HAS_NEW_PODS != 0
                && is_final
                && (backend.flags & IS_NEW != 0 || table.flags & ALL_ARE_NEW != 0)
                && !choose::may_open(ctx, asked.key.protocol, request.l4);
            let mask = if may_be_the_stacks { u32::MAX } else { !HAS_NEW_PODS };
            let mask = if looks { mask } else { mask & !SEEKS };
            let flags = any(ctx, (table.flags & mask | doubt).into()) as u32;
            deliver(ctx, request, backend, flags, reason)
        }
        false if !is_sent => pass(Reason::NoLocalBackend),
        false => {
            let reason = if is_question { Reason::LookingForFlow } else { Reason::Forwarded };
            send(ctx, request.l3, request.is_v4, backend, own, reason)
        }
    }
}

/// A fragment that is not its packet's first: it has no ports and follows the one that had.
#[inline(always)]
pub fn follow(ctx: &impl Hook, l3: usize, is_v4: bool, key: &FragmentKey) -> Verdict {
    let Some(known) = FRAGMENTS.get_ptr(key) else {
        if maps::guess(key.vip[3]) != Guess::NONE {
            let _ = FRAGMENTS.insert(key, &STACKS, 0);
        }
        return pass(Reason::Fragment);
    };
    // SAFETY: an LRU element may be recycled while it is read; the identity tells whether what
    // was read belongs together.
    let known = unsafe { *known };
    let Some((ethernet, own)) = addressed(ctx) else {
        return pass(Reason::OtherMac);
    };
    let is_sent_on = known.backend & SENT_ON != 0;
    let backend = BACKENDS.at(known.backend & !SENT_ON);
    let Some(backend) = backend.filter(|b| b.identity == known.identity && b.flags & IS_GONE == 0)
    else {
        return pass(Reason::Fragment);
    };
    let is_final = from_peer(ethernet.source, &key.client);
    if backend.flags & IS_LOCAL == 0 {
        return match is_final && !is_sent_on {
            true => pass(Reason::NoLocalBackend),
            false => send(ctx, l3, is_v4, backend, own, Reason::Forwarded),
        };
    }
    // The transport checksum is in the first fragment and was right for all of them there.
    match deliver::destination(ctx, l3, is_v4, &backend.address) {
        Some(_) if is_final => pass(Reason::DeliveredFromPeer),
        Some(_) => pass(Reason::Delivered),
        None => pass(Reason::Truncated),
    }
}

/// The Ethernet header and our interface, if the frame is for our MAC.
#[inline(always)]
pub fn addressed(ctx: &impl Hook) -> Option<(&'static mut Ethernet, &'static Link)> {
    let ethernet = at::<Ethernet>(ctx, 0)?;
    // SAFETY: within the packet, see `at`; no other reference lives.
    let ethernet = unsafe { &mut *ethernet };
    let own = maps::lookup(&LINKS, &(ctx.ifindex()))?;
    (own.mac == ethernet.destination || ctx.is_for_host()).then_some((ethernet, own))
}

/// Sends a packet on to a pod's node, one hop older.
#[inline(always)]
pub fn send(
    ctx: &impl Hook,
    l3: usize,
    is_v4: bool,
    backend: &BackendEntry,
    own: &Link,
    reason: Reason,
) -> Verdict {
    match age(ctx, l3, is_v4) {
        None => return pass(Reason::Truncated),
        Some(false) => return pass(Reason::TtlExpired),
        Some(true) => {}
    }
    let Some(ethernet) = at::<Ethernet>(ctx, 0) else {
        return pass(Reason::Truncated);
    };
    // SAFETY: within the packet, see `at`; no other reference lives.
    let ethernet = unsafe { &mut *ethernet };
    set_mac(&mut ethernet.destination, &backend.node_mac);
    // Our own MAC, or the switch would learn the client's behind our port.
    set_mac(&mut ethernet.source, &own.mac);
    transmit(reason)
}

/// Takes one from the TTL or hop limit, as every forwarder must (RFC 1812 5.3.1, RFC 8200 3);
/// false if there is none left to take.
#[inline(always)]
fn age(ctx: &impl Hook, l3: usize, is_v4: bool) -> Option<bool> {
    if is_v4 {
        let ip = at::<Ipv4>(ctx, l3)?;
        // SAFETY: within the packet, see `at`; no other reference lives.
        let ip = unsafe { &mut *ip };
        if ip.ttl <= 1 {
            return Some(false);
        }
        let word = |ttl: u8| u16::from_ne_bytes([ttl, ip.protocol]);
        let change = Change::none().half(word(ip.ttl), word(ip.ttl - 1));
        ip.ttl -= 1;
        ip.checksum = change.apply(ip.checksum);
        return Some(true);
    }
    let ip = at::<Ipv6>(ctx, l3)?;
    // SAFETY: within the packet, see `at`; no other reference lives.
    let ip = unsafe { &mut *ip };
    if ip.hop_limit <= 1 {
        return Some(false);
    }
    ip.hop_limit -= 1;
    Some(true)
}

/// Whether a peer forwarded this frame, rather than being the client itself.
#[inline(always)]
pub fn from_peer(source: Mac, client: &Address) -> bool {
    match maps::lookup(&PEERS, &PeerKey { mac: source, reserved: 0 }) {
        Some(peer) => peer.v4 != *client && peer.v6 != *client,
        None => false,
    }
}

/// Whether a client is in one of a Service's loadBalancerSourceRanges.
#[inline(always)]
pub fn may_ask(list: u32, client: &Address) -> bool {
    let key = SourceKey { prefix_bits: WHOLE_SOURCE, list, address: words(client) };
    maps::contains(&SOURCES, &key)
}
