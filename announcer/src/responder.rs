//! The answer to one frame: whether it asks for an announced VIP, and the bytes of the reply.
//!
//! The XDP program gives the same answers. Its tests compare it with this file, so a change of a
//! rule here needs the same change there. The responder must never answer for an address that is
//! not announced. It must also never answer an announcement: another machine claims the address,
//! and a reply would make the neighbours' caches change again and again. Read [`crate::wire`]
//! first.

#![forbid(unsafe_code)]

use std::net::{IpAddr, Ipv6Addr};

use crate::wire::ndp::ALL_NODES;
use crate::wire::{
    Arp, Ethernet, MacAddr, Ndp, NeighbourAdvertisement, NeighbourSolicitation, Operation,
    ParseReason, ethernet, solicited_node,
};
use herald_reasons::reasons;

/// This machine on the link that received the frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LinkIdentity {
    /// The MAC of the interface.
    pub mac: MacAddr,
}

/// What to do with a frame.
#[must_use]
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Send this frame on the interface that received the request.
    Reply(Vec<u8>),
    /// Do not answer.
    Ignore(IgnoreReason),
}

/// Why a frame gets no answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum IgnoreReason {
    /// Its content does not match its type, or its RFC says to discard it.
    Malformed(ParseReason),
    /// It is valid, and asks for nothing that this node has to answer.
    NotForUs(NotForUs),
}

reasons! {
    /// Why a valid frame gets no answer.
    pub enum NotForUs {
        /// The frame is neither ARP nor IPv6.
        OtherProtocol = "other_protocol",
        /// The frame is for another machine, and a switch has sent it to all ports.
        OtherMac = "other_mac",
        /// The frame is an answer and not a request.
        NotARequest = "not_a_request",
        /// The sender announces that it has the address itself (RFC 5227 2.3).
        Announcement = "announcement",
        /// The solicitation was sent neither to its target nor to the target's solicited-node group.
        OtherDestination = "other_destination",
        /// The frame asks for an address that this node does not announce.
        NotOurs = "not_ours",
    }
}

impl IgnoreReason {
    /// The fixed name in metrics, logs and status.
    pub const fn label(self) -> &'static str {
        match self {
            Self::Malformed(reason) => reason.label(),
            Self::NotForUs(reason) => reason.label(),
        }
    }
}

impl From<NotForUs> for IgnoreReason {
    fn from(reason: NotForUs) -> Self {
        Self::NotForUs(reason)
    }
}

impl From<ParseReason> for IgnoreReason {
    fn from(reason: ParseReason) -> Self {
        Self::Malformed(reason)
    }
}

/// Decides about one frame, given as the bytes on the wire.
pub fn respond(
    frame: &[u8],
    link: &LinkIdentity,
    is_announced: impl Fn(IpAddr) -> bool,
) -> Verdict {
    let answer = Ethernet::parse(frame).map_err(IgnoreReason::from).and_then(|frame| {
        match frame.ether_type {
            ethernet::ARP => arp(&frame, link, is_announced),
            ethernet::IPV6 => ndp(&frame, link, is_announced),
            _ => Err(NotForUs::OtherProtocol.into()),
        }
    });
    match answer {
        Ok(reply) => Verdict::Reply(reply),
        Err(reason) => Verdict::Ignore(reason),
    }
}

/// The reply goes to the sender's MAC as the packet states it (RFC 826, "Packet Reception"), by
/// unicast. A probe (sender 0.0.0.0) is answered like any other request. Otherwise its sender would
/// think that the VIP is free (RFC 5227 2.1.1).
fn arp(
    frame: &Ethernet<'_>,
    link: &LinkIdentity,
    is_announced: impl Fn(IpAddr) -> bool,
) -> Result<Vec<u8>, IgnoreReason> {
    // Hosts use unicast requests to verify an entry of their cache (RFC 1122 2.3.2.1).
    if frame.destination != MacAddr::BROADCAST && frame.destination != link.mac {
        return Err(NotForUs::OtherMac.into());
    }
    let request = Arp::parse(frame.payload)?;
    if request.operation != Operation::Request {
        return Err(NotForUs::NotARequest.into());
    }
    if request.is_announcement() {
        return Err(NotForUs::Announcement.into());
    }
    if !is_announced(IpAddr::V4(request.target)) {
        return Err(NotForUs::NotOurs.into());
    }
    let reply = Arp {
        operation: Operation::Reply,
        sender_mac: link.mac,
        sender: request.target,
        target_mac: request.sender_mac,
        target: request.sender,
    };
    Ok(reply.to_frame(request.sender_mac))
}

fn ndp(
    frame: &Ethernet<'_>,
    link: &LinkIdentity,
    is_announced: impl Fn(IpAddr) -> bool,
) -> Result<Vec<u8>, IgnoreReason> {
    let Ndp::Solicitation(question) = Ndp::parse(frame.payload)? else {
        return Err(NotForUs::NotARequest.into());
    };
    // A multicast packet in a unicast frame is allowed (RFC 6085). Some access points convert
    // frames in this way.
    let group_mac = MacAddr::of_ipv6_multicast(question.destination);
    let by_group = question.destination.is_multicast() && frame.destination == group_mac;
    if !by_group && frame.destination != link.mac {
        return Err(NotForUs::OtherMac.into());
    }
    // These are the only two destinations of a solicitation (RFC 4861 7.2.2 and 7.3.3).
    let target = question.target;
    if question.destination != target && question.destination != solicited_node(target) {
        return Err(NotForUs::OtherDestination.into());
    }
    if !is_announced(IpAddr::V6(target)) {
        return Err(NotForUs::NotOurs.into());
    }
    Ok(advertisement(&question, frame.source, link.mac))
}

/// The answer of RFC 4861 7.2.4.
///
/// - The source is the VIP. It must be an address of the sending interface (4.4), and the VIP is
///   the only one that is certain to exist there.
/// - To duplicate address detection (unspecified source): the answer goes to all nodes, with
///   Solicited = 0.
/// - To other solicitations: the answer goes to the sender, with Solicited = 1. The frame goes to
///   the MAC in the source link-layer option, or without this option to the MAC that sent the
///   request. Reachability checks (7.3.3) may lack the option. MetalLB does not answer them, and
///   the client then removes the entry (metallb#2920).
/// - Override = 1: 7.2.4 wants 0 only for anycast and proxied addresses. The VIP has only one
///   holder, and an entry for the last holder must be replaced.
fn advertisement(question: &NeighbourSolicitation, asker: MacAddr, own: MacAddr) -> Vec<u8> {
    let to_all = question.source == Ipv6Addr::UNSPECIFIED;
    let destination = if to_all { ALL_NODES } else { question.source };
    let destination_mac = if to_all {
        MacAddr::of_ipv6_multicast(ALL_NODES)
    } else {
        question.source_mac.unwrap_or(asker)
    };
    let answer = NeighbourAdvertisement {
        source: question.target,
        destination,
        router: false,
        solicited: !to_all,
        overrides: true,
        target: question.target,
        target_mac: Some(own),
    };
    answer.to_frame(own, destination_mac)
}

#[cfg(test)]
mod tests;
