//! Every way a packet can leave the programs has a name here, and a counter in the per-CPU array
//! `REASONS` at the index of its number.

herald_reasons::reasons! {
    /// Why a program returned the verdict it did.
    #[repr(u32)]
    pub enum Reason {
        /// Passed on: the packet is shorter than its headers say.
        Truncated = "pass_truncated",
        /// Passed on: neither ARP nor IP.
        OtherProtocol = "pass_other_protocol",
        /// Passed on: not for a Service's port at a VIP.
        NotForVip = "pass_not_for_vip",
        /// Passed on: for the MAC of another machine. The switch sent it to all ports.
        OtherMac = "pass_other_mac",
        /// Passed on: a fragment that came before the first one of its packet, or after such a one.
        /// kube-proxy delivers the packet. Or it has too many IPv6 extension headers.
        Fragment = "pass_fragment",
        /// Passed on: the Service's port has no endpoint that can be reached.
        NoBackend = "pass_no_backend"
            => "Look at the Service's pods, and run `herald status`.",
        /// Passed on: another node sent it here, but no endpoint is here.
        NoLocalBackend = "pass_no_local_backend",
        /// Answered: an ARP request for a VIP that this node holds.
        ArpAnswered = "arp_answered",
        /// Passed on: an ARP packet that asks for no VIP of this node.
        ArpPassed = "arp_passed",
        /// Dropped: an ARP request for a VIP that this node may not announce any more.
        ArpExpired = "arp_expired",
        /// Answered: a neighbour solicitation for a VIP that this node holds.
        NsAnswered = "ns_answered",
        /// Dropped: a neighbour solicitation for a VIP that this node may not announce any more.
        NsExpired = "ns_expired",
        /// Passed on: a neighbour solicitation that is invalid (RFC 4861, 7.1.1), or that the network stack
        /// has to answer.
        NsPassed = "ns_passed",
        /// Sent to the node of the pod.
        Forwarded = "forwarded",
        /// Delivered to a pod on this node, which holds the VIP.
        Delivered = "delivered",
        /// Delivered to a pod on this node. The holder of the VIP had sent it here.
        DeliveredFromPeer = "delivered_from_peer",
        /// Delivered to another pod on this node than the holder of the VIP had chosen: one of the two
        /// nodes does not know the newest endpoints yet.
        DeliveredElsewhere = "delivered_elsewhere",
        /// A reply that left with the VIP as its source.
        Restored = "restored",
        /// Dropped: a reply that could not get the VIP as its source.
        RestoreFailed = "drop_restore_failed",
        /// Dropped on its way out: an ARP frame that announces a VIP which this node may not announce.
        FenceDroppedArp = "fence_dropped_arp",
        /// Dropped on its way out: a neighbour advertisement that announces a VIP which this node may not
        /// announce.
        FenceDroppedNa = "fence_dropped_na",
        /// Dropped: the client is in none of the Service's loadBalancerSourceRanges.
        SourceRefused = "drop_source_not_allowed"
            => "Add the client's network to loadBalancerSourceRanges if it should have access.",
        /// Refused with an ICMP error: no endpoint of the Service is ready.
        Rejected = "rejected_no_backend"
            => "Look at the Service's pods and their readiness probes.",
        /// Passed on: the packet may not go further than this node. The network stack tells the sender.
        TtlExpired = "pass_ttl_expired",
        /// Answered: a ping to a VIP that this node holds.
        EchoAnswered = "echo_answered",
        /// An ICMP error, sent to the node of the pod that it is for.
        ErrorForwarded = "icmp_error_forwarded",
        /// An ICMP error, delivered to the pod on this node that it is for.
        ErrorDelivered = "icmp_error_delivered",
        /// Passed on: an SCTP packet in fragments whose port would have to change.
        SctpPieces = "pass_sctp_pieces"
            => "Use the same number for port and targetPort of the Service.",
        /// A reply that left with the VIP as its source although its connection was forgotten: only one VIP
        /// uses that pod and port.
        RestoredByPort = "restored_by_port",
        /// Dropped on its way out: a neighbour solicitation from a VIP which this node may not announce.
        FenceDroppedNs = "fence_dropped_ns",
        /// Dropped: no endpoint of the Service is ready, and too many ICMP errors were sent already.
        RejectLimited = "drop_reject_limited"
            => "Look at the Service's pods and their readiness probes.",
        /// An ICMP error that left with the VIP in the packet it quotes, not the pod.
        ErrorRestored = "icmp_error_restored",
        /// Passed on: there is no room to remember the connection, so its replies would leave with the
        /// pod's address.
        ReverseFull = "pass_reverse_full",
        /// Dropped: a request came from the network with the address of a pod or a node as its source.
        /// Those reach VIPs by the proxy of their own node, so the address is forged.
        InsideSource = "drop_source_inside"
            => "`herald flows` shows the packets. Find out who sends them, and filter such sources where \
                the network begins.",
        /// Passed on: the connection began before this node knew the pod. The network stack got its first
        /// packet, and so it gets the others.
        BeganInStack = "pass_began_in_stack",
        /// Sent to another node with pods of the Service, or back: the connection is not here, and may have
        /// begun before pods came or went.
        LookingForFlow = "looking_for_flow",
        /// Sent back to the node that looks for the connection: its pod is here.
        FoundFlow = "found_flow",
        /// Dropped: the connection is not here, and too many are being looked for.
        LookingLimited = "drop_looking_limited"
            => "`herald flows` shows who sends most. Packets of no connection may be an attack.",
    }
}

/// Entries of the array `REASONS`.
pub const REASONS: u32 = Reason::ALL.len() as u32;
