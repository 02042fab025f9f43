//! The fast path of a packet that comes in: TCP or UDP, whole, without tags, options or extension
//! headers, for no VIP, or for a Service without source ranges whose slot alone says which pod has the flow.
//!
//! It must decide exactly as [`crate::ingress`] would, or return `None`; then [`crate::ingress`]
//! handles the packet from its start. Nothing is written before the decision.

use herald_ebpf_common::checksum::Change;
use herald_ebpf_common::flow::Flow;
use herald_ebpf_common::parse;
use herald_ebpf_common::{
    Address, BackendEntry, FROM_INSIDE, FlowKey, Guess, HAS_SEVERAL_NAMES, IS_LOCAL, NODE_LINKS,
    Node, NodeLink, PEER_BITS, Reason, ReverseKey4, ReverseValue4, SEEKS, ServiceKey, ServiceKey4,
    ServiceTable, chunk_of, mapped, peer_bit, protocol,
};

use crate::choose::IN_DOUBT;
use crate::elements::Elements;
use crate::forward::from_peer;
use crate::hook::{Checksum, Hook};
use crate::maps::{self, FLOWS, NODE, SERVICES, SERVICES4};
use crate::packet::{
    ACK, ETH_IPV4_BE, ETH_IPV6_BE, ETH_LEN, Ethernet, InPlace, Ipv4, Ipv6, Ports, RST, SYN,
    TCP_CHECKSUM, TCP_FLAGS, UDP_CHECKSUM, Verdict, at, pass, read, transmit, words,
};
use crate::reverse::{self, BRIEF4, REVERSE4};
use crate::{choose, ends};

/// Bits of the IP header's checksum, which differs from packet to packet: one in 64 has none of them.
const REFRESHES: u16 = 63;
/// No index: other clients know the pod as something else.
const UNNOTED: u32 = u32::MAX;
/// Beside a table's flags: the packet opens a connection.
const BEGINS: u32 = IN_DOUBT >> 1;
/// A MAC's bits of a word of eight octets.
const MAC_BITS: u64 = 0xffff_ffff_ffff;

/// What becomes of a packet, if the fast path can decide it.
#[inline(always)]
pub fn decide(ctx: &impl Hook) -> Option<Verdict> {
    let ethernet = read::<Ethernet>(ctx, 0)?;
    match ethernet.ether_type_be {
        ETH_IPV4_BE => v4(ctx),
        ETH_IPV6_BE => v6(ctx),
        _ => None,
    }
}

#[inline(always)]
fn v4(ctx: &impl Hook) -> Option<Verdict> {
    let frame = InPlace(ctx);
    let (ip, ports) = parse::usual_v4(&frame)?;
    let vip = ip.destination;
    let guess = maps::guess(vip);
    if guess == Guess::NONE {
        return Some(pass(Reason::NotForVip));
    }
    if guess == Guess::POD {
        return not_for_vip(ctx, 0, ip.protocol, ETH_LEN + size_of::<Ipv4>());
    }
    let client = mapped(ip.source);
    let hash = hash(guess, &client, ports);
    let chunk = chunk_of(hash, guess.chunks());
    let key = ServiceKey4::new(vip, ports.destination_be, ip.protocol).with_chunk(chunk);
    let Some(part) = maps::lookup(&SERVICES4, &key) else {
        return not_for_vip(ctx, chunk, ip.protocol, ETH_LEN + size_of::<Ipv4>());
    };
    if part.guess != guess.number() {
        return None;
    }
    let (index, backend, doubt, is_final) = backend(ctx, part, hash, &client)?;
    if backend.flags & IS_LOCAL != 0 {
        return deliver(ctx, &key, (index, backend), part.flags | doubt, delivered(is_final));
    }
    if is_final || ip.ttl <= 1 {
        return None;
    }
    let ip = at::<Ipv4>(ctx, ETH_LEN)?;
    // SAFETY: within the packet, see `at`; no other reference is used from here on.
    unsafe {
        // One less in the upper octet of a word is one more in the checksum (RFC 1141); the end
        // carry keeps a sum of ones from becoming the other zero.
        let sum = u32::from((*ip).checksum) + 1;
        (*ip).checksum = (sum + u32::from(sum >= 0xffff)) as u16;
        (*ip).ttl -= 1;
    }
    send(ctx, backend)
}

#[inline(always)]
fn v6(ctx: &impl Hook) -> Option<Verdict> {
    let frame = InPlace(ctx);
    let (ip, ports) = parse::usual_v6(&frame)?;
    let guess = maps::guess(ip.destination[3]);
    if guess == Guess::NONE {
        return Some(pass(Reason::NotForVip));
    }
    if guess == Guess::POD {
        return not_for_vip(ctx, 0, ip.next_header, ETH_LEN + size_of::<Ipv6>());
    }
    let client = words(&ip.source);
    let hash = hash(guess, &client, ports);
    let chunk = chunk_of(hash, guess.chunks());
    // By words, for the reason of `ServiceKey4`.
    let [a, b, c, d] = words(&ip.destination);
    let last = u32::from(ports.destination_be) | u32::from(ip.next_header) << 16 | chunk << 24;
    // SAFETY: a service key is five words without padding.
    let key = unsafe { core::mem::transmute::<[u32; 5], ServiceKey>([a, b, c, d, last]) };
    let Some(part) = maps::lookup(&SERVICES, &key) else {
        return not_for_vip(ctx, chunk, ip.next_header, ETH_LEN + size_of::<Ipv6>());
    };
    if part.guess != guess.number() {
        return None;
    }
    let (_, backend, _, is_final) = backend(ctx, part, hash, &client)?;
    if backend.flags & IS_LOCAL != 0 || is_final || ip.hop_limit <= 1 {
        return None;
    }
    let ip = at::<Ipv6>(ctx, ETH_LEN)?;
    // SAFETY: within the packet, see `at`; no other reference is used from here on.
    unsafe { (*ip).hop_limit -= 1 };
    send(ctx, backend)
}

/// Gives a request to a pod here, as [`crate::deliver`] does.
#[inline(always)]
fn deliver(
    ctx: &impl Hook,
    key: &ServiceKey4,
    (index, backend): (u16, &BackendEntry),
    flags: u32,
    reason: Reason,
) -> Option<Verdict> {
    const L4: usize = ETH_LEN + size_of::<Ipv4>();
    let is_udp = key.protocol() == protocol::UDP;
    let (field, offset) = match is_udp {
        true => (at::<u16>(ctx, L4 + UDP_CHECKSUM)?, L4 + UDP_CHECKSUM),
        false => (at::<u16>(ctx, L4 + TCP_CHECKSUM)?, L4 + TCP_CHECKSUM),
    };
    let tcp_flags = if is_udp { 0 } else { *tcp_flags(ctx)? };
    if tcp_flags & RST != 0 {
        return None;
    }
    let ports = at::<Ports>(ctx, L4)?;
    let ip = at::<Ipv4>(ctx, ETH_LEN)?;
    let (pod, port_be) = (backend.address[3], backend.port_be);
    // SAFETY: all three lie within the packet, see `at`, and do not overlap; no other reference
    // is used from here on.
    unsafe {
        let client = ((*ip).source, (*ports).source_be);
        let reverse = ReverseKey4::new((pod, port_be), client, key.protocol());
        let value = ReverseValue4::new(key.vip(), key.port_be());
        // One packet in 64 looks the flow up in the map all the same: when the map is full, it forgets the
        // flows that were not looked up for longest.
        let refreshes = (*ip).checksum & REFRESHES == 0;
        let is_noted = backend.flags & HAS_SEVERAL_NAMES == 0;
        if !(is_noted && !refreshes && reverse::is_recent(&reverse, index)) {
            let index = if is_noted { u32::from(index) } else { UNNOTED };
            let begins = tcp_flags & (SYN | ACK) == SYN;
            let flags = if begins { flags & !SEEKS | BEGINS } else { flags };
            if learn(&reverse, &value, flags, index) == 0 {
                return None;
            }
        }
        let change = Change::none().word(key.vip(), pod);
        (*ip).destination = pod;
        (*ip).checksum = change.apply((*ip).checksum);
        (*ports).destination_be = port_be;
        ctx.amend(Checksum { field, offset, is_udp }, change, (key.port_be(), port_be));
    }
    Some(pass(reason))
}

/// Has the reply's way back remembered, and the flow noted as one of the backend of this index; zero if the
/// slow path must see to it.
///
/// A function of its own, so that most packets do not carry its stack; it returns a number for the reason
/// of [`crate::ingress::ingress`].
#[inline(never)]
fn learn(reverse: &ReverseKey4, value: &ReverseValue4, flags: u32, index: u32) -> u64 {
    let kept = REVERSE4.get_ptr(reverse);
    // SAFETY: an LRU element may be recycled while it is read; the worst is that the slow path looks again.
    match kept.or_else(|| BRIEF4.get_ptr(reverse)).map(|known| unsafe { *known }) {
        Some(known) if known == *value => {}
        // The pod knows another flow by the client's port.
        Some(_) => return 0,
        None if choose::seeks(flags) && may_be_elsewhere(reverse, value, flags) => return 0,
        None if flags & FROM_INSIDE == 0 && maps::is_inside(&mapped(reverse.client())) => return 0,
        None => return BRIEF4.insert(reverse, value, 0).is_ok().into(),
    }
    if kept.is_none() && (flags & BEGINS != 0 || REVERSE4.insert(reverse, value, 0).is_err()) {
        return 1;
    }
    if index != UNNOTED {
        reverse::set_recent(reverse, index as u16);
    }
    1
}

/// Whether another pod may have a flow that is not known here, and does not begin with this packet if it is of TCP.
/// Nothing else tells whether one of UDP does: in a slot that has been this pod's for long it does, unless it was
/// found elsewhere.
#[inline(always)]
fn may_be_elsewhere(reverse: &ReverseKey4, value: &ReverseValue4, flags: u32) -> bool {
    let protocol = reverse.protocol();
    if protocol != protocol::UDP || flags & IN_DOUBT != 0 {
        return true;
    }
    let flow = FlowKey {
        vip: mapped(value.vip()),
        client: mapped(reverse.client()),
        port_be: value.port_be(),
        client_port_be: reverse.client_port_be(),
        protocol: u32::from(protocol),
    };
    FLOWS.get_ptr(&flow).is_some()
}

/// The octet of a whole IPv4 packet without options that has TCP's flags.
#[inline(always)]
fn tcp_flags(ctx: &impl Hook) -> Option<&u8> {
    read::<u8>(ctx, ETH_LEN + size_of::<Ipv4>() + TCP_FLAGS + 1)
}

/// The hash of a flow of a table as guessed.
#[inline(always)]
fn hash(guess: Guess, client: &Address, ports: &Ports) -> u32 {
    let client = words(client);
    let flow = Flow { client, client_port_be: ports.source_be, port_be: ports.destination_be };
    match guess.is_by_client() {
        false => flow.hash(),
        true => flow.of_client().hash(),
    }
}

/// There is no such part: the guess was wrong, unless it is the first, which every table has. Then the packet
/// may ask a pod at its own address.
#[inline(always)]
fn not_for_vip(ctx: &impl Hook, chunk: u32, protocol: u8, l4: usize) -> Option<Verdict> {
    if chunk != 0 {
        return None;
    }
    if choose::may_open(ctx, protocol, l4) {
        let _ = ends::direct(*ctx);
    }
    Some(pass(Reason::NotForVip))
}

/// The backend of a flow's slot, for a frame that is for us, with what [`choose::clean`] says beside it, and whether
/// a peer sent the frame here.
#[inline(always)]
fn backend(
    ctx: &impl Hook,
    part: &ServiceTable,
    hash: u32,
    client: &Address,
) -> Option<(u16, &'static BackendEntry, u32, bool)> {
    let node = NODE.at(0)?;
    // Both MACs in two words.
    let &first = read::<u64>(ctx, 0)?;
    let &rest = read::<u32>(ctx, 8)?;
    let own = first & MAC_BITS;
    let ifindex = ctx.ifindex();
    let link = link(node, ifindex);
    if link.ifindex != ifindex || link.mac != own {
        return None;
    }
    let source = first >> 48 | u64::from(rest) << 16;
    let is_final = may_be_peer(node, source)
        && from_peer([source as u16, (source >> 16) as u16, (source >> 32) as u16], client);
    let (index, backend, doubt) = choose::clean(part, hash)?;
    Some((index, backend, doubt, is_final))
}

#[inline(always)]
fn link(node: &Node, ifindex: u32) -> &NodeLink {
    &node.links[ifindex as usize & (NODE_LINKS - 1)]
}

#[inline(always)]
fn may_be_peer(node: &Node, mac: u64) -> bool {
    let bit = peer_bit(mac);
    node.peers[(bit & (PEER_BITS - 1)) as usize / 64] >> (bit % 64) & 1 != 0
}

/// The reason of a delivery to a pod here, of a frame that a peer sent or did not.
#[inline(always)]
const fn delivered(is_final: bool) -> Reason {
    match is_final {
        true => Reason::DeliveredFromPeer,
        false => Reason::Delivered,
    }
}

/// Sends the frame to the pod's node.
#[inline(always)]
fn send(ctx: &impl Hook, backend: &BackendEntry) -> Option<Verdict> {
    let start = ctx.data();
    if start + size_of::<Ethernet>() > ctx.data_end() {
        return None;
    }
    // SAFETY: the MAC and the port behind it are eight octets of an aligned value.
    let to = unsafe { *(&raw const backend.node_mac).cast::<u64>() } & MAC_BITS;
    // SAFETY: twelve octets within the packet. Our own MAC, which the frame was sent to, is the
    // source, or the switch would learn the client's behind our port.
    unsafe {
        let own = *(start as *const u64) & MAC_BITS;
        *(start as *mut u64) = to | own << 48;
        *((start + 8) as *mut u32) = (own >> 16) as u32;
    }
    Some(transmit(Reason::Forwarded))
}
