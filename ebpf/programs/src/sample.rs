//! A closer look at one packet of many: what became of it is written into the ring buffer
//! `SAMPLES`, with the beginning of the frame as it leaves the program. Userspace reads the rest
//! out of it.
//!
//! Never touched by a packet that is not due; whatever fails here, the verdict stays.

use aya_ebpf::helpers::generated::{bpf_get_prandom_u32, bpf_ktime_get_boot_ns};
use herald_ebpf_common::sample::{FRAME, RATE, Sample};

use crate::elements::Elements;
use crate::hook::Hook;
use crate::maps::{REASONS, SAMPLER, SAMPLES, SAMPLING};

/// Settles whether a packet that is due is sampled, and does it.
///
/// A function of its own, as `ingress` is, so that the fast path does not carry its registers and
/// stack.
#[inline(never)]
pub fn sample(ctx: &impl Hook, reason: u32) -> u64 {
    u64::from(take(ctx, reason).is_some())
}

#[inline(always)]
fn take(ctx: &impl Hook, reason: u32) -> Option<()> {
    let every = SAMPLING.at(0).copied()?;
    let counted = REASONS.at_mut(reason)?;
    let sampler = SAMPLER.at_mut(0)?;
    // SAFETY: per-CPU values that only this program, on this CPU, is writing now, and helpers
    // without arguments.
    let (counted, sampler, now) = unsafe {
        if !(*counted).settle(reason, every, bpf_get_prandom_u32()) {
            return None;
        }
        (&mut *counted, &mut *sampler, bpf_ktime_get_boot_ns())
    };
    if !sampler.budget.take(RATE, now) {
        sampler.limited += 1;
        return None;
    }
    let Some(mut entry) = SAMPLES.reserve::<Sample>(0) else {
        sampler.full += 1;
        return None;
    };
    let sample = entry.as_mut_ptr();
    // SAFETY: the entry is a sample's memory, which nothing else refers to.
    unsafe {
        (*sample).at = now;
        (*sample).packets = counted.weight();
        (*sample).reason = reason;
        (*sample).ifindex = ctx.ifindex();
        (*sample).length = ctx.length() as u32;
        (*sample).held = copy(ctx, (&raw mut (*sample).frame).cast());
    }
    entry.submit(0);
    counted.note();
    sampler.written += 1;
    Some(())
}

/// Copies the beginning of the frame; returns how many octets. `to` has room for [`FRAME`].
///
/// In units of two octets, so that of a short frame of an odd length the last one is missing: no
/// header ends there. `bpf_xdp_load_bytes` would do the same, but Linux has it only since 5.18.
///
/// # Safety
///
/// `to` points to [`FRAME`] octets that can be written.
#[inline(always)]
unsafe fn copy(ctx: &impl Hook, to: *mut u16) -> u32 {
    const UNIT: usize = size_of::<u16>();
    let (start, end) = (ctx.data(), ctx.data_end());
    let mut unit = 0;
    while unit < FRAME / UNIT && start + (unit + 1) * UNIT <= end {
        // SAFETY: within the packet and within the caller's room. Volatile, or the compiler makes a
        // call of memcpy of the loop, which BPF has not.
        unsafe { to.add(unit).write(((start + unit * UNIT) as *const u16).read_volatile()) };
        unit += 1;
    }
    (unit * UNIT) as u32
}
