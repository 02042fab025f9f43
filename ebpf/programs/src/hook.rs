//! What differs between the two places where a packet that arrives is seen: XDP, in the driver, and tc, behind the
//! kernel's aggregation. All else is written once, for any [`Hook`].

use herald_ebpf_common::checksum::Change;

/// A packet at a hook. Whatever changes its size or a checksum leaves no pointer into it valid.
pub trait Hook: Copy {
    /// Where the octets begin that can be read in place.
    fn data(&self) -> usize;

    /// Where they end.
    fn data_end(&self) -> usize;

    /// Octets of the whole frame.
    fn length(&self) -> usize;

    /// The interface by which it came. Read anew each time, see `packet::any`.
    fn ifindex(&self) -> u32;

    /// Whether the kernel knows that the frame is for this machine, whatever its MAC is.
    fn is_for_host(&self) -> bool;

    /// Whether it is certain that no program of Herald's has had the packet before.
    fn is_first(&self) -> bool;

    /// Whether a card is still to compute the transport checksum.
    fn is_checksum_pending(&self) -> bool;

    /// Cuts or extends the frame's end.
    fn set_length(&self, length: usize) -> Option<()>;

    /// Makes room before the frame.
    fn prepend(&self, room: usize) -> Option<()>;

    /// Takes in a change of the packet that no checksum in its IP header makes up for.
    fn note_change(&self, change: Change);

    /// Has a transport checksum follow a change of the addresses, and of a port from one to another.
    fn amend(&self, checksum: Checksum, addresses: Change, port: (u16, u16));
}

/// The checksum of a TCP or UDP header.
pub struct Checksum {
    /// Within the packet.
    pub field: *mut u16,
    /// Where that is.
    pub offset: usize,
    /// Then zero means that none was computed, and a computed zero is sent as all ones (RFC 768).
    pub is_udp: bool,
}
