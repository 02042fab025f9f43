//! The hook in the driver: a packet is one frame as it was on the wire, with finished checksums.

use aya_ebpf::bindings::xdp_md;
use aya_ebpf::helpers::{bpf_xdp_adjust_head, bpf_xdp_adjust_tail};
use herald_ebpf_common::checksum::Change;
use herald_ebpf_common::parse::SOLICITATION;
use herald_ebpf_common::protocol;

use crate::hook::{Checksum, Hook};
use crate::packet::{
    ETH_ARP_BE, ETH_IPV6_BE, ETH_LEN, Ethernet, Ipv6, TAG_LEN, VLAN_ID, at, is_tag, read,
};

/// The kernel's context of a packet, which lasts until the program ends.
#[derive(Clone, Copy)]
pub struct Xdp(pub *mut xdp_md);

impl Xdp {
    /// Takes a tag off ARP and neighbour solicitations that has a priority and names no VLAN (IEEE 802.1Q 9.6): they
    /// are asked of this interface.
    #[inline(always)]
    pub fn strip_priority_tag(&self) -> Option<()> {
        const L3: usize = ETH_LEN + TAG_LEN;
        let &[control_be, ether_type_be] = read::<[u16; 2]>(self, ETH_LEN)?;
        if !is_tag(read::<Ethernet>(self, 0)?.ether_type_be) || control_be & VLAN_ID.to_be() != 0 {
            return None;
        }
        let is_question = ether_type_be == ETH_ARP_BE
            || ether_type_be == ETH_IPV6_BE
                && read::<[u8; 2]>(self, L3 + size_of::<Ipv6>())?[0] == SOLICITATION
                && read::<Ipv6>(self, L3)?.next_header == protocol::ICMPV6;
        let words = at::<[u32; 4]>(self, 0).filter(|_| is_question)?.cast::<u32>();
        // SAFETY: four words within the packet; volatile, or the compiler calls memmove.
        unsafe {
            words.add(3).write_volatile(*words.add(2));
            words.add(2).write_volatile(*words.add(1));
            words.add(1).write_volatile(*words);
            (bpf_xdp_adjust_head(self.0, TAG_LEN as i32) == 0).then_some(())
        }
    }
}

// SAFETY, of all blocks: fields of this program's own context, and helpers on it.
impl Hook for Xdp {
    #[inline(always)]
    fn data(&self) -> usize {
        unsafe { (*self.0).data as usize }
    }

    #[inline(always)]
    fn data_end(&self) -> usize {
        unsafe { (*self.0).data_end as usize }
    }

    #[inline(always)]
    fn length(&self) -> usize {
        self.data_end() - self.data()
    }

    #[inline(always)]
    fn ifindex(&self) -> u32 {
        unsafe { (&raw const (*self.0).ingress_ifindex).read_volatile() }
    }

    #[inline(always)]
    fn is_for_host(&self) -> bool {
        false
    }

    #[inline(always)]
    fn is_first(&self) -> bool {
        true
    }

    #[inline(always)]
    fn is_checksum_pending(&self) -> bool {
        false
    }

    #[inline(always)]
    fn set_length(&self, length: usize) -> Option<()> {
        let change = length as i64 - self.length() as i64;
        (change == 0 || unsafe { bpf_xdp_adjust_tail(self.0, change as i32) } == 0).then_some(())
    }

    #[inline(always)]
    fn prepend(&self, room: usize) -> Option<()> {
        (unsafe { bpf_xdp_adjust_head(self.0, -(room as i32)) } == 0).then_some(())
    }

    #[inline(always)]
    fn note_change(&self, _: Change) {}

    #[inline(always)]
    fn amend(&self, checksum: Checksum, addresses: Change, (old, new): (u16, u16)) {
        // SAFETY: within the packet, as `Checksum` says.
        let field = unsafe { &mut *checksum.field };
        if !(checksum.is_udp && *field == 0) {
            let sum = addresses.half(old, new).apply(*field);
            *field = if checksum.is_udp && sum == 0 { 0xffff } else { sum };
        }
    }
}
