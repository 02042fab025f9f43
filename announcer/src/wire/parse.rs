//! What all parsers of this folder share: the reasons to refuse bytes, and access to bytes that
//! cannot panic.

use herald_reasons::reasons;

reasons! {
    /// Why bytes are not a valid packet.
    pub enum ParseReason {
        /// The frame is shorter than its headers, or than the length that a header states.
        Truncated = "truncated",
        /// The Ethernet source is a group address (IEEE 802.3 3.2.3).
        EthernetSource = "ethernet_source",
        /// The ARP packet is for another kind of hardware than Ethernet.
        ArpHardwareType = "arp_hardware_type",
        /// The ARP packet is for another protocol than IPv4.
        ArpProtocolType = "arp_protocol_type",
        /// The hardware addresses of the ARP packet are not six octets long.
        ArpHardwareLength = "arp_hardware_length",
        /// The protocol addresses of the ARP packet are not four octets long.
        ArpProtocolLength = "arp_protocol_length",
        /// The ARP packet is neither a request nor a reply.
        ArpOperation = "arp_operation",
        /// The ARP sender's hardware address is not that of a single machine.
        ArpSenderMac = "arp_sender_mac",
        /// The ARP sender's protocol address is not that of a host.
        ArpSenderAddress = "arp_sender_address",
        /// The IP version does not match the Ethernet type.
        IpVersion = "ip_version",
        /// The IPv4 header is shorter than five words.
        Ipv4HeaderLength = "ipv4_header_length",
        /// The IPv4 packet is shorter than its header.
        Ipv4TotalLength = "ipv4_total_length",
        /// The IPv4 header checksum is wrong.
        Ipv4Checksum = "ipv4_checksum",
        /// The payload is not a whole UDP datagram.
        NotUdp = "not_udp",
        /// The UDP checksum is wrong.
        UdpChecksum = "udp_checksum",
        /// The payload is not a segment of a TCP connection.
        NotTcp = "not_tcp",
        /// The IPv6 payload is not ICMPv6, or is behind extension headers.
        NotIcmpv6 = "not_icmpv6",
        /// The IPv6 source is a multicast address (RFC 4291 2.7).
        Ipv6Source = "ipv6_source",
        /// The hop limit is not 255: a router has forwarded the packet (RFC 4861 7.1).
        HopLimit = "hop_limit",
        /// The ICMPv6 checksum is wrong (RFC 4861 7.1).
        Icmpv6Checksum = "icmpv6_checksum",
        /// The packet is neither a neighbour solicitation nor a neighbour advertisement.
        Icmpv6Type = "icmpv6_type",
        /// The ICMPv6 code is not 0 (RFC 4861 7.1).
        Icmpv6Code = "icmpv6_code",
        /// The target is a multicast address (RFC 4861 7.1).
        TargetMulticast = "target_multicast",
        /// An option states the length 0 (RFC 4861 4.6: discard the packet).
        OptionZeroLength = "option_zero_length",
        /// An option is longer than the rest of the packet.
        OptionTruncated = "option_truncated",
        /// A link-layer address option does not hold the Ethernet address of one machine.
        OptionLinkLayer = "option_link_layer",
        /// The packet is from the unspecified address, and not to a solicited-node address
        /// (RFC 4861 7.1.1).
        UnspecifiedDestination = "unspecified_destination",
        /// The packet is from the unspecified address, and has a source link-layer address
        /// (RFC 4861 7.1.1).
        UnspecifiedLinkLayer = "unspecified_link_layer",
        /// An advertisement to a multicast address says that it was solicited (RFC 4861 7.1.2).
        SolicitedMulticast = "solicited_multicast",
    }
}

impl std::error::Error for ParseReason {}

/// The first `N` bytes at `offset`.
pub fn array<const N: usize>(bytes: &[u8], offset: usize) -> Result<[u8; N], ParseReason> {
    bytes
        .get(offset..)
        .and_then(|rest| rest.first_chunk::<N>())
        .copied()
        .ok_or(ParseReason::Truncated)
}

/// The byte at `offset`.
pub fn byte(bytes: &[u8], offset: usize) -> Result<u8, ParseReason> {
    bytes.get(offset).copied().ok_or(ParseReason::Truncated)
}

/// The number in network order at `offset`.
pub fn word(bytes: &[u8], offset: usize) -> Result<u16, ParseReason> {
    array(bytes, offset).map(u16::from_be_bytes)
}
