//! What each client knows a pod of this node as: the way back of its replies, and the proof that its flow is here.
//!
//! A flow begins in `BRIEF`, is copied to `REVERSE` by its first packet that is neither its first nor a SYN, and goes
//! back when it ends. So neither a flood nor any number of ended connections pushes a silent one out. Where both have a
//! flow, `REVERSE` counts.

use aya_ebpf::bindings::BPF_F_MMAPABLE;
use aya_ebpf::helpers::bpf_get_prandom_u32;
use aya_ebpf::macros::map;
use aya_ebpf::maps::{Array, LruHashMap};
use herald_ebpf_common::{
    IS_GONE, RECENT_LINES, RecentFlows, ReverseKey, ReverseKey4, ReverseValue, ReverseValue4,
    SEVERAL, capacity, is_mapped, mapped, protocol, recent_flow,
};

use crate::elements::Elements;
use crate::maps::{BACKENDS, NAMES};

/// Of IPv6. An evicted flow's replies are restored by `FALLBACK`, unless two VIPs share the pod's port.
#[map]
static REVERSE: LruHashMap<ReverseKey, ReverseValue> = LruHashMap::pinned(capacity::BY_LOADER, 0);

#[map]
pub static REVERSE4: LruHashMap<ReverseKey4, ReverseValue4> =
    LruHashMap::pinned(capacity::BY_LOADER, 0);

#[map]
static BRIEF: LruHashMap<ReverseKey, ReverseValue> = LruHashMap::pinned(capacity::BY_LOADER, 0);

#[map]
pub static BRIEF4: LruHashMap<ReverseKey4, ReverseValue4> =
    LruHashMap::pinned(capacity::BY_LOADER, 0);

/// See [`herald_ebpf_common::recent`]; the fast path alone writes it. With this flag the kernel lets the
/// values begin with a page, so that each is one cache line.
#[map]
static RECENT: Array<RecentFlows> = Array::pinned(RECENT_LINES, BPF_F_MMAPABLE);

/// The entry of a flow over IPv4. An LRU element may be recycled while it is read; an active flow is the last to be.
#[inline(always)]
pub fn entry_v4(key: &ReverseKey4) -> Option<*const ReverseValue4> {
    REVERSE4.get_ptr(key).or_else(|| BRIEF4.get_ptr(key))
}

/// As [`entry_v4`], over IPv6.
#[inline(always)]
pub fn entry_v6(key: &ReverseKey) -> Option<*const ReverseValue> {
    REVERSE.get_ptr(key).or_else(|| BRIEF.get_ptr(key))
}

/// What a client knows a pod as.
#[inline(always)]
pub fn get(key: &ReverseKey) -> Option<ReverseValue> {
    get_and_keep(key, || false)
}

/// As [`get`], for a packet of the flow: if that shows that the flow goes on, it is kept from now on.
#[inline(always)]
pub fn get_and_keep(key: &ReverseKey, goes_on: impl FnOnce() -> bool) -> Option<ReverseValue> {
    let own = key.client_port_be;
    if !is_mapped(&key.pod) {
        return read(&REVERSE, &BRIEF, key, |known| known.client_port_be != own && goes_on());
    }
    let short = short(key);
    let known = match recent(&short) {
        Some(known) => known,
        None => {
            read(&REVERSE4, &BRIEF4, &short, |known| known.client_port_be() != own && goes_on())?
        }
    };
    let (vip, port_be) = (mapped(known.vip()), known.port_be());
    Some(ReverseValue { vip, port_be, client_port_be: known.client_port_be() })
}

#[inline(always)]
fn read<K, V: Copy>(
    kept: &LruHashMap<K, V>,
    brief: &LruHashMap<K, V>,
    key: &K,
    keeps: impl FnOnce(&V) -> bool,
) -> Option<V> {
    // SAFETY: values of maps, see `entry_v4`.
    unsafe {
        let entry = match kept.get_ptr(key) {
            Some(entry) => entry,
            None => {
                let entry = brief.get_ptr(key)?;
                if keeps(&*entry) {
                    let _ = kept.insert(key, &*entry, 0);
                }
                entry
            }
        };
        Some(*entry)
    }
}

/// Remembers a flow that begins or ends; false if there is no room. Another CPU finds it at any moment.
#[inline(always)]
pub fn set(key: &ReverseKey, value: &ReverseValue) -> bool {
    if !is_mapped(&key.pod) {
        let is_set = BRIEF.insert(key, value, 0).is_ok();
        let _ = REVERSE.remove(key);
        return is_set;
    }
    forget_recent(key);
    let known = ReverseValue4::new(value.vip[3], value.port_be);
    let (key, known) = (short(key), known.with_client_port(value.client_port_be));
    let is_set = BRIEF4.insert(&key, &known, 0).is_ok();
    let _ = REVERSE4.remove(&key);
    is_set
}

/// Forgets what a client knows a pod as.
#[inline(always)]
pub fn forget(key: &ReverseKey) {
    let _ = match is_mapped(&key.pod) {
        true => (BRIEF4.remove(&short(key)), REVERSE4.remove(&short(key))),
        false => (BRIEF.remove(key), REVERSE.remove(key)),
    };
    forget_recent(key);
}

/// Forgets that a flow had a request a short time ago, so that its entry counts.
#[inline(always)]
fn forget_recent(key: &ReverseKey) {
    let key = short(key);
    if let Some(line) = RECENT.at_mut(RecentFlows::line(&key)) {
        // SAFETY: as in `set_recent`.
        unsafe { (*line).forget(&key) };
    }
}

/// What a client knows a pod as, if the flow had a request a short time ago.
#[inline(always)]
fn recent(key: &ReverseKey4) -> Option<ReverseValue4> {
    if key.protocol() == protocol::SCTP {
        return None;
    }
    let line = RECENT.at(RecentFlows::line(key))?;
    let index = u32::from(line.backend(key)?);
    let (backend, name) = (BACKENDS.at(index)?, *NAMES.at(index)?);
    let is_it = name != 0
        && name != SEVERAL
        && backend.flags & IS_GONE == 0
        && key.has_pod(backend.address[3], backend.port_be);
    is_it.then_some(ReverseValue4::of_word(name))
}

/// Whether a flow had a request a short time ago that this pod got.
#[inline(always)]
pub fn is_recent(key: &ReverseKey4, backend: u16) -> bool {
    RECENT.at(RecentFlows::line(key)).is_some_and(|line| line.has(recent_flow(key, backend)))
}

/// Notes a flow that had a request.
#[inline(always)]
pub fn set_recent(key: &ReverseKey4, backend: u16) {
    let flow = recent_flow(key, backend);
    if let Some(line) = RECENT.at_mut(RecentFlows::line(key)) {
        // SAFETY: a map's value, of whole words. Another processor may write one of them too; then one of the
        // two flows is not noted. The helper takes no arguments.
        unsafe {
            if !(*line).has(flow) {
                (*line).add(flow, bpf_get_prandom_u32());
            }
        }
    }
}

#[inline(always)]
fn short(key: &ReverseKey) -> ReverseKey4 {
    let (pod, client) = (key.pod[3], key.client[3]);
    ReverseKey4::new((pod, key.pod_port_be), (client, key.client_port_be), key.protocol as u8)
}
