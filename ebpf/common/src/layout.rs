//! Keys and values of the maps. A change here is a change of the pinned format: raise
//! [`PIN_FORMAT`], so that a new speaker does not adopt maps it would misread.

use crate::address::{Address, Mac};
use crate::flow::fmix32;

/// Names the format of everything pinned; part of the pin directory's path.
pub const PIN_FORMAT: &str = "v7";

/// `VipState::valid_until` of a VIP that is announced as long as the session lasts.
pub const WHILE_SESSION: u64 = u64::MAX;

/// Key of the map `VIPS`: a VIP on one interface.
#[repr(C)]
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct VipKey {
    /// The VIP.
    pub address: Address,
    /// Index of the interface it is announced on.
    pub ifindex: u32,
}

/// Value of the maps `VIPS` and `FENCED`.
#[repr(C)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VipState {
    /// Boot-time nanoseconds until which the VIP is answered for, or [`WHILE_SESSION`]. The
    /// session's own deadline (map `SESSION`) bounds it in any case.
    pub valid_until: u64,
}

/// Key of the map `HELD_BACK`: what the fence stopped, and where.
#[repr(C)]
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct HeldBackKey {
    /// Index of the interface the frame would have left by.
    pub ifindex: u32,
    /// The number of its `Reason`.
    pub reason: u32,
}

/// Value of the map `LINKS`, keyed by interface index.
#[repr(C)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Link {
    /// The interface's own MAC.
    pub mac: Mac,
    /// [`HAS_ONE_HOOK`].
    pub flags: u16,
}

/// `Link::flags`: Herald has the interface at XDP or at tc, not at both. Not set while the mode changes, nor by
/// speakers that know no tc mode.
pub const HAS_ONE_HOOK: u16 = 1;

/// Our interfaces that [`Node`] has room for.
pub const NODE_LINKS: usize = 64;
/// Bits of [`Node::peers`].
pub const PEER_BITS: u32 = 2048;

/// The one value of the array `NODE`: the maps `LINKS` and `PEERS` in a form that takes no hash
/// look-up, for the fast path. What it does not have, those maps do.
#[repr(C)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Node {
    /// By the low bits of the interface's index; another interface may be in the place.
    pub links: [NodeLink; NODE_LINKS],
    /// A Bloom filter of one hash: a MAC whose bit ([`peer_bit`]) is not set is no peer's.
    pub peers: [u64; PEER_BITS as usize / 64],
}

/// An entry of [`Node::links`].
#[repr(C)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NodeLink {
    /// The interface's own MAC, see [`mac_number`](crate::mac_number).
    pub mac: u64,
    /// The interface; 0 is none.
    pub ifindex: u32,
    /// No meaning; keeps the size explicit.
    pub reserved: u32,
}

/// The bit of a peer's MAC in [`Node::peers`].
#[inline(always)]
pub const fn peer_bit(mac: u64) -> u32 {
    fmix32(mac as u32 ^ (mac >> 16) as u32) & (PEER_BITS - 1)
}

/// Key of the map `PEERS`: the MAC another speaker forwards with.
#[repr(C)]
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct PeerKey {
    /// The peer's MAC.
    pub mac: Mac,
    /// No meaning; keeps the size explicit.
    pub reserved: u16,
}

/// Value of the map `PEERS`: the peer's own addresses. A frame from a peer's MAC is final unless
/// the peer itself is the client.
#[repr(C)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Peer {
    /// The peer's IPv4 address in the common form, or zeros.
    pub v4: Address,
    /// The peer's IPv6 address, or zeros.
    pub v6: Address,
}

/// Key of the map `SOURCES`, a longest-prefix-match trie (`struct bpf_lpm_trie_key`).
#[repr(C)]
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct SourceKey {
    /// How many bits of what follows count: at least the 32 of `list`.
    pub prefix_bits: u32,
    /// `ServiceTable::sources`.
    pub list: u32,
    /// A network's address.
    pub address: Address,
}

/// `SourceKey::list` of the networks whose clients reach pods at the pods' own addresses.
pub const DIRECT: u32 = u32::MAX;
/// The list of networks whose clients never ask a VIP over the network.
pub const INSIDE: u32 = u32::MAX - 1;

/// Bits of a [`SourceKey`] that a whole address makes.
pub const WHOLE_SOURCE: u32 = 32 + 128;

/// `BackendEntry::flags`: the pod lives on this node.
pub const IS_LOCAL: u32 = 1;
/// `BackendEntry::flags`: no service has it any more; flows that remember it choose again.
pub const IS_GONE: u32 = 2;

/// `BackendEntry::flags`: the node got the pod a short time ago, see
/// [`HAS_NEW_PODS`](crate::service::HAS_NEW_PODS).
pub const IS_NEW: u32 = 4;

/// `BackendEntry::flags`: clients know the pod as several ports of VIPs, or did once.
pub const HAS_SEVERAL_NAMES: u32 = 8;

/// Value of the array `BACKENDS`.
#[repr(C)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BackendEntry {
    /// The pod's address.
    pub address: Address,
    /// MAC of the pod's node on the LAN.
    pub node_mac: Mac,
    /// The pod's port.
    pub port_be: u16,
    /// [`IS_LOCAL`], [`IS_GONE`], [`IS_NEW`], [`HAS_SEVERAL_NAMES`].
    pub flags: u32,
    /// Tells the backend from the next one of its index.
    pub identity: u32,
}

/// Value of the array `NAMES` for a backend that [`HAS_SEVERAL_NAMES`]. For any other it is what all
/// clients know the backend as, over IPv4: the [word](ReverseValue4::word) of the VIP's port.
pub const SEVERAL: u64 = u64::MAX;

/// Key of the maps `FLOWS` and `OPENING`: a flow of a dirty slot.
#[repr(C)]
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct FlowKey {
    /// The VIP.
    pub vip: Address,
    /// The client's address.
    pub client: Address,
    /// The Service's port.
    pub port_be: u16,
    /// The client's port.
    pub client_port_be: u16,
    /// TCP, UDP or SCTP, see [`protocol`](crate::address::protocol).
    pub protocol: u32,
}

/// A backend as a flow or a fragmented packet remembers it; values of `FLOWS`,
/// `OPENING` and `FRAGMENTS`.
#[repr(C)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Remembered {
    /// Index into `BACKENDS`.
    pub backend: u32,
    /// `BackendEntry::identity` at the time.
    pub identity: u32,
}

/// Key of the map `FRAGMENTS`: a packet that arrives in pieces (RFC 791 3.2, RFC 8200 4.5).
#[repr(C)]
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct FragmentKey {
    /// The VIP.
    pub vip: Address,
    /// The client's address.
    pub client: Address,
    /// The packet's identification, as it lies in it.
    pub identification: u32,
    /// Of an IPv4 packet: TCP, UDP or SCTP. See [`of_pieces`](crate::parse::of_pieces).
    pub protocol: u32,
}

/// Key of the map `REVERSE`: a flow as the pod's node sends its replies.
#[repr(C)]
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct ReverseKey {
    /// The pod's address.
    pub pod: Address,
    /// The client's address.
    pub client: Address,
    /// The pod's port.
    pub pod_port_be: u16,
    /// The client's port.
    pub client_port_be: u16,
    /// TCP, UDP or SCTP, see [`protocol`](crate::address::protocol).
    pub protocol: u32,
}

/// Key of the map `REVERSE4`: as [`ReverseKey`], over IPv4. The map holds a quarter of a million
/// flows, so a short key is also less memory to miss the cache on.
#[repr(C)]
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct ReverseKey4 {
    addresses: u64,
    ports_and_protocol: u64,
}

impl ReverseKey4 {
    /// The key of a flow.
    #[inline(always)]
    pub const fn new(
        (pod, pod_port_be): (u32, u16),
        (client, client_port_be): (u32, u16),
        protocol: u8,
    ) -> Self {
        let ports = pod_port_be as u64 | (client_port_be as u64) << 16;
        Self {
            addresses: pod as u64 | (client as u64) << 32,
            ports_and_protocol: ports | (protocol as u64) << 32,
        }
    }

    /// The client's address.
    #[inline(always)]
    pub const fn client(&self) -> u32 {
        (self.addresses >> 32) as u32
    }

    /// The client's port.
    #[inline(always)]
    pub const fn client_port_be(&self) -> u16 {
        (self.ports_and_protocol >> 16) as u16
    }

    /// TCP, UDP or SCTP, see [`protocol`](crate::address::protocol).
    #[inline(always)]
    pub const fn protocol(&self) -> u8 {
        (self.ports_and_protocol >> 32) as u8
    }

    /// The pod's address.
    #[inline(always)]
    pub const fn pod(&self) -> u32 {
        self.addresses as u32
    }

    /// The pod's port.
    #[inline(always)]
    pub const fn pod_port_be(&self) -> u16 {
        self.ports_and_protocol as u16
    }

    /// Whether this is the flow's pod.
    #[inline(always)]
    pub const fn has_pod(&self, pod: u32, port_be: u16) -> bool {
        self.pod() == pod && self.pod_port_be() == port_be
    }

    /// As two words.
    #[inline(always)]
    pub const fn words(self) -> [u64; 2] {
        [self.addresses, self.ports_and_protocol]
    }
}

/// Value of the map `REVERSE4`.
#[repr(transparent)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReverseValue4(u64);

impl ReverseValue4 {
    /// What the client knows the pod as.
    #[inline(always)]
    pub const fn new(vip: u32, port_be: u16) -> Self {
        Self(vip as u64 | (port_be as u64) << 32)
    }

    /// The same with [`ReverseValue::client_port_be`].
    #[inline(always)]
    #[must_use]
    pub const fn with_client_port(self, port_be: u16) -> Self {
        Self(self.0 | (port_be as u64) << 48)
    }

    /// As one word.
    #[inline(always)]
    pub const fn word(self) -> u64 {
        self.0
    }

    /// Of what [`ReverseValue4::word`] returned.
    #[inline(always)]
    pub const fn of_word(word: u64) -> Self {
        Self(word)
    }

    /// The VIP.
    #[inline(always)]
    pub const fn vip(self) -> u32 {
        self.0 as u32
    }

    /// The Service's port.
    #[inline(always)]
    pub const fn port_be(self) -> u16 {
        (self.0 >> 32) as u16
    }

    /// See [`ReverseValue::client_port_be`].
    #[inline(always)]
    pub const fn client_port_be(self) -> u16 {
        (self.0 >> 48) as u16
    }
}

/// Value of the map `REVERSE`: what the client knows the pod as.
#[repr(C)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReverseValue {
    /// The VIP.
    pub vip: Address,
    /// The Service's port.
    pub port_be: u16,
    /// The client's own port, if the pod knows the flow by another one; else zero.
    pub client_port_be: u16,
}

#[cfg(feature = "user")]
mod user {
    use super::{
        BackendEntry, FlowKey, FragmentKey, HeldBackKey, Link, Node, Peer, PeerKey, Remembered,
        ReverseKey, ReverseKey4, ReverseValue, ReverseValue4, SourceKey, VipKey, VipState,
    };

    macro_rules! plain {
        ($($name:ident)*) => {$(
            // SAFETY: `repr(C)` of integers without padding (asserted below): any bytes are valid.
            unsafe impl aya::Pod for $name {}
        )*};
    }
    plain!(VipKey VipState Link PeerKey Peer BackendEntry Node ReverseKey4 ReverseValue4);
    plain!(ReverseKey ReverseValue FlowKey FragmentKey Remembered SourceKey HeldBackKey);
}

// No struct has padding: its size is the sum of its fields.
const _: () = {
    assert!(size_of::<VipKey>() == 16 + 4);
    assert!(size_of::<HeldBackKey>() == 4 + 4);
    assert!(size_of::<Link>() == 8);
    assert!(size_of::<NodeLink>() == 16);
    assert!(size_of::<Node>() == 16 * NODE_LINKS + PEER_BITS as usize / 8);
    assert!(size_of::<ReverseKey4>() == 16);
    assert!(size_of::<ReverseValue4>() == 8);
    assert!(size_of::<PeerKey>() == 8);
    assert!(size_of::<Peer>() == 32);
    assert!(size_of::<SourceKey>() == 4 + 4 + 16);
    assert!(size_of::<FlowKey>() == 16 + 16 + 2 + 2 + 4);
    assert!(size_of::<FragmentKey>() == 16 + 16 + 4 + 4);
    assert!(size_of::<Remembered>() == 8);
    assert!(size_of::<BackendEntry>() == 16 + 6 + 2 + 4 + 4);
    // The fast path reads MAC and port are read as one word.
    assert!(core::mem::offset_of!(BackendEntry, node_mac) == 16);
    assert!(size_of::<ReverseKey>() == 16 + 16 + 2 + 2 + 4);
    assert!(size_of::<ReverseValue>() == 16 + 4);
};
