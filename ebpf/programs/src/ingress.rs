//! Parses a packet with `herald_ebpf_common::parse` and calls the part that handles its kind. Must
//! stay cheap for packets that are not for a VIP: they are most of a node's traffic.

use herald_ebpf_common::parse::{self, Transport, Ways};
use herald_ebpf_common::{FragmentKey, Reason};

use crate::hook::Hook;
use crate::packet::{InPlace, Verdict, any, open, pass};
use crate::{forward, icmp, neighbour, request};

/// What becomes of any packet, as [`Verdict::number`] has it.
///
/// A function of its own, so that the fast path does not carry its stack; it returns a number
/// because the verifier refuses what a function that returns nothing leaves in its register.
#[inline(never)]
pub fn ingress(ctx: impl Hook) -> u64 {
    let ctx = &ctx;
    // What the caller does then is the same for all reasons.
    any(ctx, parse::walk(&InPlace(ctx), InPlace(ctx)).number())
}

impl<H: Hook> Ways for InPlace<'_, H> {
    type Verdict = Verdict;

    #[inline(always)]
    fn pass(self, reason: Reason) -> Verdict {
        pass(reason)
    }

    #[inline(always)]
    fn arp(self) -> Verdict {
        neighbour::arp(self.0)
    }

    #[inline(always)]
    fn request(self, transport: &Transport) -> Verdict {
        request::leave(transport);
        open()
    }

    #[inline(always)]
    fn later_fragment(self, l3: usize, is_v4: bool, key: &FragmentKey) -> Verdict {
        forward::follow(self.0, l3, is_v4, key)
    }

    #[inline(always)]
    fn icmp(self, l3: usize, l4: usize) -> Verdict {
        icmp::v4(self.0, l3, l4)
    }

    #[inline(always)]
    fn icmpv6(self, l3: usize, l4: usize) -> Verdict {
        icmp::v6(self.0, l3, l4)
    }

    #[inline(always)]
    fn solicitation(self) -> Verdict {
        neighbour::icmpv6(self.0)
    }
}
