//! Which backend a flow has: its slot's, and [`crate::seek`] finds it if it is elsewhere.
//!
//! Some Services have a node that does not look for flows, see [`SEEKS`]. Where a slot of theirs changed a short
//! time ago, it is dirty, and its flows are remembered in a table. That is this node's: if the holder changes
//! meanwhile, the next one knows no flow that was opened since its slot changed: it takes it for one from before,
//! and the former backend resets it.

use aya_ebpf::maps::LruHashMap;
use herald_ebpf_common::flow::Flow;
use herald_ebpf_common::{
    Address, BackendEntry, CLIENT_AFFINITY, FlowKey, IS_GONE, IS_LOCAL, LOCAL_SLOTS,
    PREVIOUS_IS_CURRENT, Remembered, SEEKS, SLOTS, ServiceKey, ServiceTable, Slot, chunk_of,
    protocol,
};

use crate::elements::Elements;
use crate::hook::Hook;
use crate::maps::{self, BACKENDS, FLOWS, OPENING};
use crate::packet::{ACK, SYN, TCP_FLAGS, read, words};

/// A flow as its client sends it.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct Asked {
    pub key: ServiceKey,
    pub client: Address,
    pub client_port_be: u16,
}

impl Asked {
    #[inline(always)]
    pub fn flow(&self) -> FlowKey {
        FlowKey {
            vip: words(&self.key.vip),
            client: words(&self.client),
            port_be: self.key.port_be,
            client_port_be: self.client_port_be,
            protocol: u32::from(self.key.protocol),
        }
    }
}

/// What a packet says about its flow.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Sign {
    /// It begins here.
    Opens,
    /// It may have begun long ago. UDP has no other sign.
    Continues,
    /// It is another's flow, quoted in an error: nothing is remembered.
    Quoted,
}

/// Which backend a flow has.
#[derive(Clone, Copy)]
pub struct Choice {
    pub index: u32,
    /// The slot has another one: who sent the flow here knows other backends than this node.
    pub is_elsewhere: bool,
    /// [`IN_DOUBT`], or nothing.
    pub doubt: u32,
}

impl Choice {
    const NONE: Self = Self::of(u32::MAX);

    /// A backend that is certain.
    #[inline(always)]
    pub const fn of(index: u32) -> Self {
        Self { index, is_elsewhere: false, doubt: 0 }
    }

    /// None if the flow has no backend.
    #[inline(always)]
    pub fn backend(&self) -> Option<&'static BackendEntry> {
        BACKENDS.at(self.index)
    }
}

/// Beside a table's flags: the flow's slot changed a short time ago.
pub const IN_DOUBT: u32 = 1 << 31;

/// Whether all nodes of a Service with these flags look for flows.
#[inline(always)]
pub const fn seeks(flags: u32) -> bool {
    flags & SEEKS != 0
}

/// The backend of a slot of the part that has the flow's, its index and [`IN_DOUBT`]; none if the flow table has to
/// say which one it is.
#[inline(always)]
pub fn clean(part: &ServiceTable, hash: u32) -> Option<(u16, &'static BackendEntry, u32)> {
    let slot = slot(part, hash);
    let doubt = doubt(slot);
    if doubt != 0 && !seeks(part.flags) {
        return None;
    }
    Some((slot.current, BACKENDS.at(u32::from(slot.current))?, doubt))
}

#[inline(always)]
const fn doubt(slot: Slot) -> u32 {
    if slot.current == slot.previous { 0 } else { IN_DOUBT }
}

/// The flow's backend, by the first part of its table. `l4` is where a packet of the flow itself
/// has its transport header; `is_final` if a peer sent it, so that the backend must be here.
#[inline(always)]
pub fn backend(
    ctx: &impl Hook,
    table: &'static ServiceTable,
    asked: &Asked,
    l4: Option<usize>,
    is_final: bool,
) -> Choice {
    // A choice without a backend, because the verifier refuses an `Option` that has no value and is copied.
    choice(ctx, table, asked, l4, is_final).unwrap_or(Choice::NONE)
}

#[inline(always)]
fn choice(
    ctx: &impl Hook,
    table: &'static ServiceTable,
    asked: &Asked,
    l4: Option<usize>,
    is_final: bool,
) -> Option<Choice> {
    let hash = hash(table, asked);
    let mut wanted = slot_of(table, &asked.key, hash)?;
    let doubt = doubt(wanted);
    if seeks(table.flags) {
        if l4.is_none()
            && let Some(index) = known(&asked.flow(), Sign::Quoted)
        {
            return Some(Choice::of(index));
        }
        wanted.previous = wanted.current;
    }
    let slot = match is_final {
        true => of_this_node(table, wanted, hash, || {
            l4.is_some_and(|l4| opens(ctx, asked.key.protocol, l4))
        })?,
        false => wanted,
    };
    let index = match slot.current == slot.previous || seeks(table.flags) {
        true => u32::from(slot.current),
        false => dirty(ctx, slot, asked, l4)?,
    };
    let is_elsewhere = index != u32::from(wanted.current) && index != u32::from(wanted.previous);
    Some(Choice { index, is_elsewhere, doubt })
}

/// The hash of a flow of a table.
#[inline(always)]
pub fn hash(table: &ServiceTable, asked: &Asked) -> u32 {
    let flow = Flow {
        client: words(&asked.client),
        client_port_be: asked.client_port_be,
        port_be: asked.key.port_be,
    };
    match table.flags & CLIENT_AFFINITY {
        0 => flow.hash(),
        _ => flow.of_client().hash(),
    }
}

/// The slot of a hash, by the first part of a table.
#[inline(always)]
pub fn slot_of(table: &'static ServiceTable, key: &ServiceKey, hash: u32) -> Option<Slot> {
    Some(slot(part(table, key, hash)?, hash))
}

/// The slot as it counts for a flow that a peer sent here, whose backend must be on this node: the slot's other
/// one, if only that is, else any. It is remembered, because this node may soon get the backend that the peer
/// means. A node whose pods all get no new flows may still have this one.
#[inline(always)]
fn of_this_node(
    table: &ServiceTable,
    slot: Slot,
    hash: u32,
    opens: impl FnOnce() -> bool,
) -> Option<Slot> {
    let is_here = |index: u16| {
        BACKENDS.at(u32::from(index)).is_some_and(|backend| backend.flags & IS_LOCAL != 0)
    };
    let previous = PREVIOUS_IS_CURRENT;
    match (is_here(slot.current), is_here(slot.previous)) {
        (true, true) => Some(slot),
        (true, false) => Some(Slot { previous, ..slot }),
        (false, true) => Some(Slot { current: slot.previous, previous }),
        (false, false) => {
            let count = match table.local_count {
                0 if table.keeping() > 0 && !opens() => table.keeping(),
                0 => return None,
                count => count,
            };
            let place = (hash % count) as usize & (LOCAL_SLOTS - 1);
            Some(Slot { current: table.local[place], previous })
        }
    }
}

/// The part of the table that has the slot of a hash.
#[inline(always)]
fn part(
    first: &'static ServiceTable,
    key: &ServiceKey,
    hash: u32,
) -> Option<&'static ServiceTable> {
    let chunk = chunk_of(hash, first.chunks);
    if chunk == 0 {
        return Some(first);
    }
    let (vip, port_be, protocol) = (words(&key.vip), key.port_be, key.protocol);
    maps::service(&ServiceKey { vip, port_be, protocol, chunk: chunk as u8 })
}

#[inline(always)]
fn slot(part: &ServiceTable, hash: u32) -> Slot {
    part.slots[hash as usize & (SLOTS - 1)]
}

/// The backend of a flow whose slot changed within the drain time.
#[inline(always)]
fn dirty(ctx: &impl Hook, slot: Slot, asked: &Asked, l4: Option<usize>) -> Option<u32> {
    let sign = match l4 {
        Some(l4) => sign(ctx, asked.key.protocol, l4)?,
        None => Sign::Quoted,
    };
    let flow = asked.flow();
    if sign != Sign::Opens
        && let Some(backend) = known(&flow, sign)
    {
        return Some(backend);
    }
    let current = u32::from(slot.current);
    let previous = u32::from(slot.previous);
    let lives = |index| BACKENDS.at(index).is_some_and(|backend| backend.flags & IS_GONE == 0);
    let follows = sign != Sign::Opens && slot.previous != PREVIOUS_IS_CURRENT && lives(previous);
    let index = if follows { previous } else { current };
    if sign != Sign::Quoted {
        open(&flow, index)?;
    }
    Some(index)
}

/// Remembers a flow of which this is the first packet that is known.
#[inline(always)]
fn open(flow: &FlowKey, index: u32) -> Option<()> {
    if FLOWS.get_ptr(flow).is_some() {
        // An old flow of the same ports, which must not be found any more.
        remember(&FLOWS, flow, index)?;
    }
    remember(&OPENING, flow, index)
}

/// The backend that a flow is remembered to have.
#[inline(always)]
fn known(flow: &FlowKey, sign: Sign) -> Option<u32> {
    if let Some(backend) = living(FLOWS.get_ptr(flow)) {
        return Some(backend);
    }
    let backend = living(OPENING.get_ptr(flow))?;
    if sign == Sign::Continues {
        // Its second packet: it is no part of a flood of first ones.
        remember(&FLOWS, flow, backend)?;
    }
    Some(backend)
}

/// What a flow is remembered to have, if that is there.
#[inline(always)]
fn living(known: Option<*const Remembered>) -> Option<u32> {
    // SAFETY: an LRU element may be recycled while it is read; the identity tells whether what was
    // read belongs together.
    let known = known.map(|known| unsafe { *known })?;
    let backend = BACKENDS.at(known.backend)?;
    let is_there = backend.identity == known.identity && backend.flags & IS_GONE == 0;
    is_there.then_some(known.backend)
}

/// Remembers a flow's backend; none if there is no such backend. Without the entry the flow is
/// looked up in the slot again, which is right for one that was there before the slot changed.
#[inline(always)]
pub fn remember(map: &LruHashMap<FlowKey, Remembered>, flow: &FlowKey, index: u32) -> Option<()> {
    let remembered = Remembered { backend: index, identity: BACKENDS.at(index)?.identity };
    let _ = map.insert(flow, &remembered, 0);
    Some(())
}

/// Whether a packet may begin its flow. One of UDP always may.
#[inline(always)]
pub fn may_open(ctx: &impl Hook, protocol: u8, l4: usize) -> bool {
    protocol == protocol::UDP || opens(ctx, protocol, l4)
}

/// Whether a packet begins its flow for certain.
#[inline(always)]
pub fn opens(ctx: &impl Hook, protocol: u8, l4: usize) -> bool {
    matches!(sign(ctx, protocol, l4), Some(Sign::Opens))
}

/// Whether a packet is of TCP and has one of these flags.
#[inline(always)]
pub fn has_flag(ctx: &impl Hook, protocol: u8, l4: usize, any: u8) -> bool {
    protocol == protocol::TCP
        && read::<[u8; 2]>(ctx, l4 + TCP_FLAGS).is_some_and(|[_, flags]| flags & any != 0)
}

/// Whether a packet begins its flow: a SYN without ACK (RFC 9293 3.5), an INIT (RFC 9260 5.1).
#[inline(always)]
fn sign(ctx: &impl Hook, protocol: u8, l4: usize) -> Option<Sign> {
    // TCP's data offset and flags, or the type and flags of SCTP's first chunk.
    const DECISIVE: usize = TCP_FLAGS;
    const INIT: u8 = 1;
    if protocol == protocol::UDP {
        return Some(Sign::Continues);
    }
    let [first, second] = read::<[u8; 2]>(ctx, l4 + DECISIVE)?;
    let opens = match protocol {
        protocol::TCP => second & (SYN | ACK) == SYN,
        protocol::SCTP => *first == INIT,
        _ => false,
    };
    Some(if opens { Sign::Opens } else { Sign::Continues })
}
