//! Herald's programs in the kernel: `herald_ingress` ([`tc`]) or `herald_xdp` ([`xdp`]) where packets arrive, and
//! `herald_egress` where they leave. Compiled for `bpfel-unknown-none`; loaded by `herald-ebpf`.
//!
//! The path of a packet: [`fast_path`] handles most of them in a few steps; [`ingress`] parses the
//! others; [`neighbour`] answers ARP and neighbour solicitations for held VIPs; [`forward`] sends a
//! request to a pod's node or to a pod here, as [`choose`] says, or [`seek`] if another node may have its
//! connection; [`icmp`] does so for errors and answers echo requests; [`fence`] drops frames that claim a VIP
//! this node does not hold; [`client_port`] keeps two flows apart that the pod would take for one;
//! [`egress`] gives a pod's reply the VIP as its source; [`egress_slow_path`] does so for replies with VLAN
//! tags or extension headers, and [`egress_icmp`] for ICMP errors about requests to the VIP; [`ends`] says
//! when a connection is over; [`sample`] reports a few packets to userspace.
//!
//! These programs must never answer for a VIP past its deadline, never forward a frame twice,
//! and pass on to the stack whatever they do not understand.

#![no_std]
#![no_main]

mod choose;
mod client_port;
mod decision;
mod deliver;
mod egress;
mod egress_icmp;
mod egress_slow_path;
mod elements;
mod ends;
mod fast_path;
mod fence;
mod forward;
mod hook;
mod icmp;
mod ingress;
mod maps;
mod neighbour;
mod packet;
mod reject;
mod request;
mod reverse;
mod sample;
mod sctp;
mod seek;
mod tc;
mod xdp;

use aya_ebpf::bindings::{TC_ACT_OK, TC_ACT_SHOT, TC_ACT_UNSPEC, xdp_action};
use aya_ebpf::macros::{classifier, xdp};
use aya_ebpf::programs::{TcContext, XdpContext};

use crate::hook::Hook;
use crate::tc::Tc;
use crate::xdp::Xdp;

/// Lets the next program at tc see the packet: `TCX_NEXT`, and the same for clsact. Any other
/// verdict ends the chain (net/core/dev.c, `tcx_run`), and with it what a CNI has behind us.
const GO_ON: i32 = TC_ACT_UNSPEC;

#[xdp]
fn herald_xdp(ctx: XdpContext) -> u32 {
    let ctx = &Xdp(ctx.ctx);
    let number = match fast_path::decide(ctx) {
        Some(verdict) => verdict.number(),
        None => {
            let _ = ctx.strip_priority_tag();
            slow_path(ctx)
        }
    };
    count(ctx, number)
}

#[classifier]
fn herald_ingress(ctx: TcContext) -> i32 {
    let ctx = &Tc(ctx.skb.skb);
    if ctx.is_of_vlan() {
        return GO_ON;
    }
    let number = match fast_path::decide(ctx) {
        Some(verdict) => verdict.number(),
        None => {
            ctx.pull_headers();
            let number = slow_path(ctx);
            let _ = ctx.follow_ether_type();
            number
        }
    };
    match count(ctx, number) {
        xdp_action::XDP_TX => ctx.transmit(),
        xdp_action::XDP_DROP => TC_ACT_SHOT,
        _ => GO_ON,
    }
}

/// Counts a verdict's reason, and returns its action.
#[inline(always)]
fn count(ctx: &impl Hook, number: u64) -> u32 {
    let reason = number as u32;
    if maps::count_number(reason) {
        sample::sample(ctx, reason);
    }
    (number >> 32) as u32
}

/// What becomes of a packet that the fast path does not decide.
///
/// [`sctp::finish`] is called here and not by [`ingress`]: what functions have on the stack adds up
/// along the calls, and the kernel allows 512 octets. Linux 6.1 counts them in steps of 32 for each
/// function: 128 here and 384 in [`ingress`].
#[inline(always)]
fn slow_path(ctx: &impl Hook) -> u64 {
    let number = seek::ingress(*ctx);
    if number & packet::UNFINISHED != 0 {
        // It was seen that there is room for the checksum.
        let _ = sctp::finish(ctx);
    }
    if number & packet::PORT_IN_USE != 0 {
        let _ = client_port::change(ctx);
    }
    number & !(packet::UNFINISHED | packet::PORT_IN_USE)
}

#[classifier]
fn herald_egress(ctx: TcContext) -> i32 {
    if Tc(ctx.skb.skb).is_turned_round() {
        // As with XDP_TX: the programs of a CNI have not seen it arrive, and do not see it leave.
        return TC_ACT_OK;
    }
    if let Some(reason) = fence::fence(&ctx) {
        maps::count(reason);
        return TC_ACT_SHOT;
    }
    let mut number = egress::restore(&ctx);
    if number >> 32 == egress::FOR_SLOW_PATH {
        number = egress_slow_path::restore(&ctx);
    }
    if number >> 32 == egress::UNTOUCHED {
        return GO_ON;
    }
    // What leaves is not sampled.
    let _ = maps::count_number(number as u32);
    match number >> 32 {
        egress::FAILED => TC_ACT_SHOT,
        _ => GO_ON,
    }
}

#[cfg(not(test))]
#[panic_handler]
fn panic(_info: &core::panic::PanicInfo) -> ! {
    // No code path panics: the verifier would refuse an endless loop that can be reached.
    loop {}
}

#[unsafe(link_section = "license")]
#[unsafe(no_mangle)]
static LICENSE: [u8; 4] = *b"GPL\0";
