//! Flows that their slot does not lead to: it had another pod when they began. The pod's node knows them, so the
//! node of the slot's present pod asks the others, and neither a clock nor a history of the slot decides.
//!
//! It sends the packet itself to the first other node with pods of the Service, under an EtherType that says so. That
//! one sends it back, with the answer in it. If the flow is not there, the next node is asked. If it is, the node
//! notes that in `FLOWS`, and sends it there from then on. If nobody has the flow, it takes the packet itself.
//! Whoever is asked needs to know nothing about slots, so that tables which differ for a moment do no harm: the
//! one who got the packet first asks each node once, and nobody else asks.
//!
//! [`crate::forward`] carries out what is decided here.

use aya_ebpf::bindings::xdp_action;
use aya_ebpf::helpers::bpf_ktime_get_ns;
use aya_ebpf::macros::map;
use aya_ebpf::maps::PerCpuArray;
use herald_ebpf_common::budget::{self, Budget};
use herald_ebpf_common::checksum::Change;
use herald_ebpf_common::headers::{ETH_ANSWERED_BE, ETH_ASKED_BE};
use herald_ebpf_common::{
    FlowKey, IS_GONE, IS_LOCAL, LOCAL_SLOTS, Link, MOST_ASKED, PREVIOUS_IS_CURRENT, PeerKey,
    Reason, Remembered, ReverseKey, ReverseKey4, ReverseValue4, ServiceTable, Slot, protocol,
};

use crate::choose::{self, Asked};
use crate::decision::{
    ASKED, CLIENTS, HERE, NONE, NOT_HERE, QUESTION, SENT, TAKEN, found, kind, next, note_found,
    note_kind, note_next,
};
use crate::elements::Elements;
use crate::forward::{self, addressed};
use crate::hook::Hook;
use crate::maps::{self, BACKENDS, FLOWS, OPENING, PEERS, SERVICES, SERVICES4};
use crate::packet::{
    ETH_IPV4_BE, ETH_IPV6_BE, ETH_LEN, Ethernet, OPEN, Verdict, any, at, drop, mac_number, open,
    pass, read, set_mac, transmit, words,
};
use crate::{request, reverse};

/// Of a flow that is not remembered.
const NOWHERE: Remembered = Remembered { backend: NONE, identity: 0 };

/// The bit of an IP version that is not set in 4 and 6, for [`NOT_HERE`].
const IS_NOT_HERE: u8 = 0x80;

/// How long a node may take for an answer before the next one is asked, in units of [`now`]: a second.
const PATIENCE: u32 = 1_000;

/// Of [`Remembered::backend`] in `OPENING`: the place of a node that was asked, and no backend's index. A Service that
/// did without the search for a while has left such.
const WAS_ASKED: u32 = 1 << 31;
/// Beside that: the node was asked more than once. One question may get lost.
const AGAIN: u32 = 1 << 30;

/// How many flows this CPU may look for now: of TCP and of UDP, so that a flood of one costs the other nothing. Pinned
/// as all maps are.
#[map]
static LOOKS: PerCpuArray<Budget> = PerCpuArray::pinned(2, 0);

/// What becomes of a packet.
#[inline(always)]
pub fn ingress(ctx: impl Hook) -> u64 {
    let _ = unmark(ctx);
    let mut number = crate::ingress::ingress(ctx);
    if number & OPEN != 0 && kind() == CLIENTS {
        number = forward::request(ctx, false);
    }
    if number & OPEN == 0 {
        return number;
    }
    let _ = find(ctx);
    number = decide(ctx);
    if number & OPEN == 0 {
        return number;
    }
    mark(ctx, forward::request(ctx, true))
}

/// Notes what a packet is, and makes an IP packet of it again. Returns a number for the reason of
/// [`crate::ingress::ingress`], as [`find`] does.
#[inline(never)]
fn unmark(ctx: impl Hook) -> u64 {
    note_kind(take_mark(&ctx).unwrap_or(CLIENTS))
}

#[inline(always)]
fn take_mark(ctx: &impl Hook) -> Option<u32> {
    let ether_type_be = read::<Ethernet>(ctx, 0)?.ether_type_be;
    if ether_type_be != ETH_ASKED_BE && ether_type_be != ETH_ANSWERED_BE {
        return None;
    }
    let version = at::<[u8; 2]>(ctx, ETH_LEN)?;
    let (ethernet, _) = addressed(ctx)?;
    // Anybody else's means something else.
    maps::lookup(&PEERS, &PeerKey { mac: ethernet.source, reserved: 0 })?;
    // SAFETY: within the packet, see `at`; no other reference to it lives.
    let first = unsafe { (*version)[0] };
    // SAFETY: as above.
    unsafe { (*version)[0] = first & !IS_NOT_HERE };
    ctx.note_change(Change::none().half((first & IS_NOT_HERE).into(), 0));
    ethernet.ether_type_be = if first & 0x70 == 0x40 { ETH_IPV4_BE } else { ETH_IPV6_BE };
    Some(match (ether_type_be == ETH_ASKED_BE, first & IS_NOT_HERE == 0) {
        (true, _) => QUESTION,
        (false, true) => HERE,
        (false, false) => NOT_HERE,
    })
}

/// Notes the index of the pod here that has the flow, or of a backend on the node that answered to have it; and who is
/// asked next. [`NONE`] if there is none.
#[inline(never)]
fn find(ctx: impl Hook) -> u64 {
    let ctx = &ctx;
    note_next(NONE);
    note_found(search(ctx, kind()).unwrap_or(NONE))
}

#[inline(always)]
fn search(ctx: &impl Hook, kind: u32) -> Option<u32> {
    let asked = request::left()?.asked;
    // Not by `maps::service`: the verifier would walk through both searches with both maps.
    match asked.key.short() {
        Some(key) => search_in(ctx, kind, asked, maps::lookup(&SERVICES4, &key)?, here_v4),
        None => search_in(ctx, kind, asked, maps::lookup(&SERVICES, &asked.key)?, here_v6),
    }
}

#[inline(always)]
fn search_in(
    ctx: &impl Hook,
    kind: u32,
    asked: &Asked,
    table: &ServiceTable,
    here: impl FnOnce(&ServiceTable, &Asked, u16) -> Option<u32>,
) -> Option<u32> {
    if kind == HERE || kind == NOT_HERE {
        let source = mac_number(&read::<Ethernet>(ctx, 0)?.source);
        // Or the verifier would go on once for each place.
        let place = any(ctx, place_of(table, source)?.into()) as u32;
        if kind == HERE {
            return Some(other(table, place));
        }
        if place + 1 < table.others() {
            note_next(place + 1);
            return None;
        }
    }
    // A connection that is over still has last packets. But another node may have a newer one of the same ports.
    let may_be_over = kind == NOT_HERE || kind == CLIENTS && table.others() == 0;
    // Or the verifier would walk through the search twice.
    let may_be_over = any(ctx, may_be_over.into()) as u16;
    here(table, asked, asked.client_port_be * may_be_over)
}

/// A backend on the other node that is asked in this place.
#[inline(always)]
fn other(table: &ServiceTable, place: u32) -> u32 {
    table.local[(table.here() + place) as usize & (LOCAL_SLOTS - 1)].into()
}

/// The place of the node of a MAC among those that are asked.
#[inline(always)]
fn place_of(table: &ServiceTable, mac: u64) -> Option<u32> {
    for place in 0..MOST_ASKED as u32 {
        if place >= table.others() {
            break;
        }
        if mac_number(&BACKENDS.at(other(table, place))?.node_mac) == mac {
            return Some(place);
        }
    }
    None
}

#[inline(always)]
fn here_v4(table: &ServiceTable, asked: &Asked, over_port_be: u16) -> Option<u32> {
    let wanted = ReverseValue4::new(asked.key.vip[3], asked.key.port_be).word();
    let (client, protocol) = ((asked.client[3], asked.client_port_be), asked.key.protocol);
    let here = table.here();
    for place in 0..MOST_ASKED {
        if place as u32 >= here {
            break;
        }
        let index = u32::from(table.local[place]);
        let backend = BACKENDS.at(index)?;
        let pod = (backend.address[3], backend.port_be);
        let known = reverse::entry_v4(&ReverseKey4::new(pod, client, protocol));
        // SAFETY: an LRU element may be recycled while it is read; then the flow counts as unknown.
        if known.is_some_and(|known| {
            let known = unsafe { *known };
            let other = known.with_client_port(0).word() << 16 ^ wanted << 16;
            other | neither(known.client_port_be(), over_port_be) == 0
        }) {
            return Some(index);
        }
    }
    None
}

/// Zero if a number is zero or this one. Without a branch: the verifier would walk on from both its ends, in each
/// round of the loops here.
#[inline(always)]
fn neither(number: u16, this: u16) -> u64 {
    u64::from(number) * u64::from(number ^ this)
}

#[inline(always)]
fn here_v6(table: &ServiceTable, asked: &Asked, over_port_be: u16) -> Option<u32> {
    let vip = &asked.key.vip;
    let here = table.here();
    let mut key = ReverseKey {
        // The pod's part is written below; zeros here would call memset.
        pod: words(&asked.client),
        client: words(&asked.client),
        pod_port_be: 0,
        client_port_be: asked.client_port_be,
        protocol: u32::from(asked.key.protocol),
    };
    for place in 0..MOST_ASKED {
        if place as u32 >= here {
            break;
        }
        let index = u32::from(table.local[place]);
        let backend = BACKENDS.at(index)?;
        key.pod = words(&backend.address);
        key.pod_port_be = backend.port_be;
        // SAFETY: as above.
        if reverse::entry_v6(&key).is_some_and(|known| {
            let known = unsafe { &*known };
            let other = known.vip[0] ^ vip[0]
                | known.vip[1] ^ vip[1]
                | known.vip[2] ^ vip[2]
                | known.vip[3] ^ vip[3]
                | u32::from(known.port_be ^ asked.key.port_be);
            u64::from(other) | neither(known.client_port_be, over_port_be) == 0
        }) {
            return Some(index);
        }
    }
    None
}

/// Decides what becomes of the request that was left. [`crate::ingress`] does it, unless this is a question.
#[inline(never)]
fn decide(ctx: impl Hook) -> u64 {
    let ctx = &ctx;
    any(ctx, choose(ctx, kind(), found()).number())
}

#[inline(always)]
fn choose(ctx: &impl Hook, kind: u32, found: u32) -> Verdict {
    let Some((ethernet, own)) = addressed(ctx) else {
        return pass(Reason::OtherMac);
    };
    if kind == QUESTION {
        return answer(ctx, ethernet, own, found != NONE);
    }
    let Some(sought) = request::left() else {
        return pass(Reason::NoLocalBackend);
    };
    let Some(table) = maps::service(&sought.asked.key) else {
        return pass(Reason::NotForVip);
    };
    let asked = sought.asked;
    let hash = choose::hash(table, asked);
    let Some(slot) = choose::slot_of(table, &asked.key, hash) else {
        return pass(Reason::NoLocalBackend);
    };
    let flow = asked.flow();
    // SAFETY: an LRU element may be recycled while it is read; the identity tells whether what was read
    // belongs together.
    let known = FLOWS.get_ptr(&flow).map_or(NOWHERE, |known| unsafe { *known });
    let is_udp = asked.key.protocol == protocol::UDP;
    // Of UDP, flows of other pods here are remembered too, or the fast path would take them for new ones.
    let is_news = kind == HERE || kind == CLIENTS && is_udp && known.backend == NONE;
    if found != NONE && is_news {
        let _ = choose::remember(&FLOWS, &flow, found);
    }
    let mut next = next();
    let (step, index) = if found != NONE {
        (if kind == HERE { SENT } else { TAKEN }, found)
    } else if kind == CLIENTS {
        let elsewhere = elsewhere(known, mac_number(&ethernet.source));
        // No other sign tells whether a flow of UDP is new. Of one that was elsewhere, the backend may be gone by
        // which its node was remembered.
        // A slot that has no pod here got one, or lost it, a moment ago: the node that sent the packet knows more.
        let may_be_old = !is_udp
            || slot.current != slot.previous
            || known.backend != NONE
            || !is_here(slot.current.into());
        // A tag in the frame has an EtherType of its own, so such frames are not sent round.
        if elsewhere == NONE && may_be_old && sought.l3 == ETH_LEN {
            next = first(&flow);
            if next < table.others() && !may_look(asked.key.protocol) {
                if !is_udp {
                    // Its client sends it again.
                    return drop(Reason::LookingLimited);
                }
                next = NONE;
            }
        }
        (SENT, elsewhere)
    } else {
        (SENT, NONE)
    };
    let (step, index) = if index != NONE {
        (step, index)
    } else if next < table.others() {
        wait_for(&flow, next);
        (ASKED, other(table, next))
    } else {
        (TAKEN, own_pod(table, slot, hash, asked.key.protocol))
    };
    if step != ASKED {
        let _ = OPENING.remove(&flow);
    }
    note_kind(step);
    note_found(index);
    open()
}

/// Marks a packet that leaves as a question.
#[inline(never)]
fn mark(ctx: impl Hook, number: u64) -> u64 {
    let ctx = &ctx;
    if kind() == ASKED
        && (number >> 32) as u32 == xdp_action::XDP_TX
        && let Some(ethernet) = at::<Ethernet>(ctx, 0)
    {
        // SAFETY: within the packet, see `at`; no other reference lives.
        unsafe { (*ethernet).ether_type_be = ETH_ASKED_BE };
    } else if kind() == ASKED
        && let Some(request) = request::left()
    {
        // Its TTL has run out. Nobody was asked, and must not be passed over for the next flow of these ports.
        let _ = OPENING.remove(&request.asked.flow());
    }
    number & !OPEN
}

/// Sends a question back to who asked.
#[inline(always)]
fn answer(ctx: &impl Hook, ethernet: &mut Ethernet, own: &Link, is_here: bool) -> Verdict {
    let Some(version) = at::<[u8; 2]>(ctx, ETH_LEN) else {
        return pass(Reason::Truncated);
    };
    let source = [ethernet.source[0], ethernet.source[1], ethernet.source[2]];
    set_mac(&mut ethernet.destination, &source);
    set_mac(&mut ethernet.source, &own.mac);
    ethernet.ether_type_be = ETH_ANSWERED_BE;
    if is_here {
        return transmit(Reason::FoundFlow);
    }
    // SAFETY: within the packet, see `at`, and behind the Ethernet header.
    unsafe { (*version)[0] |= IS_NOT_HERE };
    transmit(Reason::LookingForFlow)
}

/// The place of the node that is asked about a client's packet: the first, unless that was asked and does not answer.
#[inline(always)]
fn first(flow: &FlowKey) -> u32 {
    // SAFETY: an LRU element may be recycled while it is read; then another node is asked.
    match OPENING.get_ptr(flow).map(|waiting| unsafe { *waiting }) {
        Some(Remembered { backend, identity: since }) if backend & WAS_ASKED != 0 => {
            let is_late = u32::from(now().wrapping_sub(since) > PATIENCE);
            (backend & (AGAIN - 1)) + (is_late & (backend / AGAIN))
        }
        _ => 0,
    }
}

/// Remembers which node was asked for a flow, and since when.
#[inline(always)]
fn wait_for(flow: &FlowKey, place: u32) {
    let asked = WAS_ASKED | place;
    // SAFETY: as in `first`.
    let waiting = match OPENING.get_ptr(flow).map(|waiting| unsafe { *waiting }) {
        Some(waiting) if waiting.backend & !AGAIN == asked => {
            Remembered { backend: asked | AGAIN, ..waiting }
        }
        _ => Remembered { backend: asked, identity: now() },
    };
    let _ = OPENING.insert(flow, &waiting, 0);
}

/// About milliseconds, of a clock that starts again after seven weeks.
#[inline(always)]
fn now() -> u32 {
    // SAFETY: the helper takes no arguments.
    (unsafe { bpf_ktime_get_ns() } >> 20) as u32
}

/// Whether a backend lives on this node.
#[inline(always)]
fn is_here(index: u32) -> bool {
    BACKENDS.at(index).is_some_and(|it| it.flags & (IS_LOCAL | IS_GONE) == IS_LOCAL)
}

/// Who takes a flow that nobody knows: a connection of which this node has lost its memory is rather that of the slot's
/// former owner.
#[inline(always)]
fn own_pod(table: &ServiceTable, slot: Slot, hash: u32, number: u8) -> u32 {
    let is_former = number == protocol::TCP
        && slot.previous != slot.current
        && slot.previous != PREVIOUS_IS_CURRENT;
    if is_former && is_here(slot.previous.into()) {
        return slot.previous.into();
    }
    if is_here(slot.current.into()) {
        return slot.current.into();
    }
    // Another node's table is older, or newer.
    let count = if table.local_count > 0 { table.local_count } else { table.here() };
    if count == 0 {
        return NONE;
    }
    table.local[(hash % count) as usize & (LOCAL_SLOTS - 1)].into()
}

/// The backend by which it is remembered on which other node a flow is. Who has just sent the packet has it no longer.
#[inline(always)]
fn elsewhere(known: Remembered, source: u64) -> u32 {
    let Some(backend) = BACKENDS.at(known.backend) else {
        return NONE;
    };
    let is_there = backend.identity == known.identity
        && backend.flags & (IS_GONE | IS_LOCAL) == 0
        && mac_number(&backend.node_mac) != source;
    if is_there { known.backend } else { NONE }
}

/// Whether one more flow may be looked for on other nodes.
#[inline(always)]
fn may_look(number: u8) -> bool {
    let Some(budget) = LOOKS.at_mut((number == protocol::UDP).into()) else { return false };
    // SAFETY: a per-CPU value that only this program, on this CPU, is using now; the helper takes no arguments.
    unsafe { (*budget).take(budget::LOOKS, bpf_ktime_get_ns()) }
}
