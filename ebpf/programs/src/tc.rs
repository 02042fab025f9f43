//! The hook behind the kernel's aggregation: a packet may stand for many frames (GRO), its transport checksum may be
//! left to a card (CHECKSUM_PARTIAL), the kernel may keep a sum of all of it (CHECKSUM_COMPLETE), and its VLAN tag lies
//! beside it.

use aya_ebpf::bindings::{__sk_buff, BPF_F_MARK_MANGLED_0, BPF_F_PSEUDO_HDR};
use aya_ebpf::helpers::generated::{
    bpf_csum_update, bpf_l4_csum_replace, bpf_redirect, bpf_skb_change_head, bpf_skb_change_tail,
    bpf_skb_pull_data, bpf_skb_vlan_pop, bpf_skb_vlan_push,
};
use herald_ebpf_common::checksum::Change;
use herald_ebpf_common::headers::{ETH_ANSWERED_BE, ETH_ASKED_BE};
use herald_ebpf_common::{HAS_ONE_HOOK, WHILE_SESSION};

use crate::hook::{Checksum, Hook};
use crate::maps::{self, LINKS};
use crate::neighbour::is_before;
use crate::packet::{Ethernet, VLAN_ID, at, read};

/// Octets with all headers that anybody sends, also those in an error's quote.
const HEADERS: usize = 256;
/// `tc_index` of a frame that [`Tc::transmit`] sends: "He". The kernel clears it when the frame may leave.
const TURNED_ROUND: u32 = 0x4865;
/// linux/if_packet.h.
const PACKET_HOST: u32 = 0;
const ETH_VLAN_BE: u16 = 0x8100_u16.to_be();

/// The kernel's context of a packet, which lasts until the program ends.
#[derive(Clone, Copy)]
pub struct Tc(pub *mut __sk_buff);

// SAFETY, of all blocks: fields of this program's own context, and helpers on it.
impl Tc {
    /// Whether the frame is for a VLAN's interface, where it arrives next.
    #[inline(always)]
    pub fn is_of_vlan(&self) -> bool {
        unsafe { (*self.0).vlan_present != 0 && (*self.0).vlan_tci as u16 & VLAN_ID != 0 }
    }

    /// Brings the headers to where they can be read. Those of an aggregate are there.
    #[inline(always)]
    pub fn pull_headers(&self) {
        let wanted = HEADERS.min(self.length());
        if !self.is_aggregate() && self.data_end() - self.data() < wanted {
            unsafe { bpf_skb_pull_data(self.0, wanted as u32) };
        }
    }

    /// Tells the kernel that [`crate::seek`] has changed the EtherType, if it has: the stack and the drivers go by a
    /// copy. No helper writes that, but it is read anew when a tag is taken out of the frame (net/core/skbuff.c,
    /// `__skb_vlan_pop`), where the second of two tags puts the first.
    #[inline(always)]
    pub fn follow_ether_type(&self) -> Option<()> {
        let (now, before) =
            (read::<Ethernet>(self, 0)?.ether_type_be, unsafe { (*self.0).protocol } as u16);
        let is_ours =
            |ether_type_be| ether_type_be == ETH_ASKED_BE || ether_type_be == ETH_ANSWERED_BE;
        if is_ours(now) == is_ours(before) {
            return None;
        }
        if self.is_aggregate() {
            // Nobody can cut such a question into frames. Its headers ask as well; the rest is lost.
            self.set_length(HEADERS.min(self.length() - 1))?;
        }
        unsafe {
            bpf_skb_vlan_push(self.0, ETH_VLAN_BE, 0);
            bpf_skb_vlan_push(self.0, ETH_VLAN_BE, 0);
            bpf_skb_vlan_pop(self.0);
            bpf_skb_vlan_pop(self.0);
        }
        Some(())
    }

    /// The verdict that sends the frame out of the interface by which it came, without a priority tag.
    #[inline(always)]
    pub fn transmit(&self) -> i32 {
        unsafe {
            if (*self.0).vlan_present != 0 {
                bpf_skb_vlan_pop(self.0);
            }
            (*self.0).tc_index = TURNED_ROUND;
            bpf_redirect(self.ifindex(), 0) as i32
        }
    }

    /// Whether a frame that leaves comes from [`Tc::transmit`].
    #[inline(always)]
    pub fn is_turned_round(&self) -> bool {
        unsafe { (*self.0).tc_index == TURNED_ROUND }
    }

    #[inline(always)]
    fn is_aggregate(&self) -> bool {
        unsafe { (*self.0).gso_size != 0 }
    }
}

impl Hook for Tc {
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
        unsafe { (*self.0).len as usize }
    }

    #[inline(always)]
    fn ifindex(&self) -> u32 {
        unsafe { (&raw const (*self.0).ifindex).read_volatile() }
    }

    /// A bond in mode balance-alb gives clients the MACs of all its ports.
    #[inline(always)]
    fn is_for_host(&self) -> bool {
        unsafe { (*self.0).pkt_type == PACKET_HOST }
    }

    /// An older speaker that comes back attaches XDP and leaves this program where it is. It has written `LINKS`
    /// by the time it has a session.
    #[inline(always)]
    fn is_first(&self) -> bool {
        maps::lookup(&LINKS, &self.ifindex()).is_some_and(|link| link.flags & HAS_ONE_HOOK != 0)
            && is_before(WHILE_SESSION)
    }

    /// No field says so, but the helper changes nothing in such a packet (net/core/utils.c,
    /// `inet_proto_csum_replace_by_diff`). It is tried on the frame's first word.
    #[inline(always)]
    fn is_checksum_pending(&self) -> bool {
        let Some(&before) = read::<u16>(self, 0) else { return true };
        unsafe {
            bpf_l4_csum_replace(self.0, 0, 0, 1, 0);
            at::<u16>(self, 0).is_none_or(|word| word.replace(before) == before)
        }
    }

    #[inline(always)]
    fn set_length(&self, length: usize) -> Option<()> {
        (unsafe { bpf_skb_change_tail(self.0, length as u32, 0) } == 0).then_some(())
    }

    #[inline(always)]
    fn prepend(&self, room: usize) -> Option<()> {
        (unsafe { bpf_skb_change_head(self.0, room as u32, 0) } == 0).then_some(())
    }

    #[inline(always)]
    fn note_change(&self, change: Change) {
        unsafe { bpf_csum_update(self.0, change.sum()) };
    }

    /// The helper cannot fail: the field can be written in place.
    #[inline(always)]
    fn amend(&self, checksum: Checksum, addresses: Change, (old, new): (u16, u16)) {
        let offset = checksum.offset as u32;
        let zero = u64::from(checksum.is_udp) * u64::from(BPF_F_MARK_MANGLED_0);
        let pseudo = u64::from(BPF_F_PSEUDO_HDR);
        unsafe {
            bpf_l4_csum_replace(self.0, offset, 0, addresses.sum().into(), pseudo | zero);
            bpf_l4_csum_replace(self.0, offset, old.into(), new.into(), zero | 2);
        }
    }
}
