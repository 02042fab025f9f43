//! When a client's port is free for another flow to the same pod: its replies go to whom the client asked last.
//!
//! The entry of a connection that is over stays, because its last packets need it. It says so by naming the
//! client's own port as the one that replies get, which changes nothing about them.

use herald_ebpf_common::parse::{usual_v4, usual_v6, words};
use herald_ebpf_common::{ReverseKey, ReverseValue, mapped};

use crate::hook::Hook;
use crate::packet::{ETH_IPV4_BE, ETH_IPV6_BE, Ethernet, InPlace, read};
use crate::reverse;

/// Whether an entry says that its connection is over.
#[inline(always)]
pub fn is_over(key: &ReverseKey, known: &ReverseValue) -> bool {
    known.client_port_be == key.client_port_be
}

/// Takes in that the pod ends a connection. Where the client has another port for the pod than its own, nobody
/// wants that one.
///
/// In a function of its own, and with a number, for the reasons of [`crate::ingress::ingress`].
#[inline(never)]
pub fn end(key: &ReverseKey) -> u64 {
    let Some(known) = reverse::get(key).filter(|known| known.client_port_be == 0) else {
        return 0;
    };
    let over = ReverseValue { client_port_be: key.client_port_be, ..known };
    reverse::set(key, &over).into()
}

/// Takes in a packet that may open a flow to a pod's own address: the answer comes from there, although the client
/// has asked a VIP from the same port before. It may do so again.
///
/// In a function of its own, as [`end`].
#[inline(never)]
pub fn direct(ctx: impl Hook) -> u64 {
    // Or the compiler passes what it needs of the context, and the verifier no longer follows it.
    let ctx = &core::hint::black_box(ctx);
    if let Some(key) = flow(ctx)
        && reverse::get(&key).is_some_and(|known| known.vip != key.pod)
        // Or it may have been for a VIP when it came.
        && ctx.is_first()
    {
        reverse::forget(&key);
    }
    0
}

/// The flow of a usual packet to a pod's own address.
#[inline(always)]
fn flow(ctx: &impl Hook) -> Option<ReverseKey> {
    let frame = InPlace(ctx);
    let (pod, client, ports, protocol) = match read::<Ethernet>(ctx, 0)?.ether_type_be {
        ETH_IPV4_BE => {
            let (ip, ports) = usual_v4(&frame)?;
            (mapped(ip.destination), mapped(ip.source), ports, ip.protocol)
        }
        ETH_IPV6_BE => {
            let (ip, ports) = usual_v6(&frame)?;
            (words(&ip.destination), words(&ip.source), ports, ip.next_header)
        }
        _ => return None,
    };
    let (pod_port_be, client_port_be) = (ports.destination_be, ports.source_be);
    Some(ReverseKey { pod, client, pod_port_be, client_port_be, protocol: protocol.into() })
}
