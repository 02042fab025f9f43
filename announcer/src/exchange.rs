//! One thing that the test client says, and what comes back (pure): the frames of [`crate::client`].
//!
//! It is no TCP stack. It opens a connection, says one segment, and resets it at the first octet of an answer.

#![forbid(unsafe_code)]

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};

use crate::probe;
use crate::question::{self, Asker, Hearers};
use crate::wire::tcp::Purpose;
use crate::wire::udp::{self, Checksum};
use crate::wire::{Arp, Ethernet, MacAddr, Ndp, Packet, Tcp, Udp, ethernet};

const HOPS: u8 = 64;

/// What the client wants.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    /// To know whether another machine has its own address.
    Probe,
    /// The MAC of an address.
    Resolve(IpAddr),
    /// A connection by way of this MAC. With words, which may be empty, it waits for an answer to them.
    Connect(SocketAddr, MacAddr, Option<Vec<u8>>),
    /// An answer to a datagram.
    Send(SocketAddr, MacAddr, Vec<u8>),
}

/// What came back.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Outcome {
    /// Nothing.
    Silent,
    /// An ICMP error.
    Rejected,
    /// A reset in place of a connection.
    Refused,
    /// An answer from another address than was asked.
    Misaddressed,
    /// A connection, and then nothing.
    Hanging,
    /// A connection. Nothing was said, or the other side closed it without a word.
    Accepted,
    /// An answer.
    Answered,
}

/// A request, as far as it has come.
#[derive(Clone, Debug)]
pub struct Exchange {
    request: Request,
    client: Asker,
    port: u16,
    /// The numbers of the client's first octet, and of the server's.
    sequence: (u32, Option<u32>),
    /// So far.
    pub outcome: Outcome,
    /// The machines that answered.
    pub by: BTreeSet<MacAddr>,
}

impl Exchange {
    /// `random` must differ by one from that of the exchange before.
    pub fn new(request: Request, client: Asker, random: u32) -> Self {
        let (port, sequence) = (0x8000 | random as u16, (random, None));
        Self { request, client, port, sequence, outcome: Outcome::Silent, by: BTreeSet::new() }
    }

    /// Whether nothing more is waited for.
    pub const fn is_done(&self) -> bool {
        !matches!(self.outcome, Outcome::Silent | Outcome::Hanging)
    }

    /// What to send now, at first and again.
    pub fn frame(&self) -> Option<Vec<u8>> {
        match &self.request {
            Request::Probe => Some(probe::frame(self.client.address, self.client.mac)),
            Request::Resolve(it) => {
                question::frame(*it, MacAddr::BROADCAST, Hearers::Everybody, self.client)
            }
            Request::Connect(..) if self.sequence.1.is_none() => {
                self.segment(Purpose::Open, -1, &[])
            }
            Request::Connect(.., words) => {
                self.segment(Purpose::Carry, 0, words.as_deref().unwrap_or_default())
            }
            Request::Send(destination, mac, payload) => {
                let datagram = Udp { source: self.own(), destination: *destination, payload };
                let mut frame = datagram.to_frame(self.client.mac, *mac, HOPS)?;
                udp::finish(&mut frame, datagram.offset());
                Some(frame)
            }
        }
    }

    /// What to send at the end, so that nobody keeps a connection.
    pub fn last_frame(&self) -> Option<Vec<u8>> {
        let Request::Connect(.., words) = &self.request else { return None };
        self.segment(Purpose::Reset, words.as_ref().map_or(0, Vec::len) as i32, &[])
            .filter(|_| self.sequence.1.is_some())
    }

    /// Takes any frame of another machine; returns what to send at once.
    pub fn receive(&mut self, frame: &[u8]) -> Option<Vec<u8>> {
        let (source, was_open) = (Ethernet::parse(frame).ok()?.source, self.sequence.1.is_some());
        let (outcome, by) = match &self.request {
            Request::Probe => {
                (claimed(frame)? == self.client.address).then_some((Outcome::Answered, source))?
            }
            Request::Resolve(address) => (
                Outcome::Answered,
                question::answer(frame).filter(|it| it.address == *address)?.mac,
            ),
            _ if self.is_done() => return None,
            _ if rejected_port(frame) == Some(self.port) => (Outcome::Rejected, source),
            Request::Send(server, ..) => {
                let answer = Udp::parse(frame, Checksum::LeftToCard)
                    .ok()
                    .filter(|it| it.destination == self.own())?;
                let is_right = answer.source == *server || server.ip().is_multicast();
                (if is_right { Outcome::Answered } else { Outcome::Misaddressed }, source)
            }
            Request::Connect(server, _, words) => {
                let segment = Tcp::parse(frame).ok().filter(|it| it.destination == self.own())?;
                let outcome = match segment.purpose {
                    _ if segment.source != *server => Outcome::Misaddressed,
                    Purpose::Accept if segment.acknowledgement == self.sequence.0 => {
                        self.sequence.1 = Some(segment.sequence.wrapping_add(1));
                        if words.is_some() { Outcome::Hanging } else { Outcome::Accepted }
                    }
                    Purpose::Reset if !was_open => Outcome::Refused,
                    Purpose::Carry | Purpose::Close if was_open && !segment.payload.is_empty() => {
                        Outcome::Answered
                    }
                    Purpose::Close | Purpose::Reset if was_open => Outcome::Accepted,
                    _ => return None,
                };
                (outcome, source)
            }
        };
        self.outcome = outcome;
        self.by.insert(by);
        self.frame().filter(|_| !was_open && self.sequence.1.is_some())
    }

    const fn own(&self) -> SocketAddr {
        SocketAddr::new(self.client.address, self.port)
    }

    fn segment(&self, purpose: Purpose, offset: i32, payload: &[u8]) -> Option<Vec<u8>> {
        let Request::Connect(destination, mac, _) = self.request else { return None };
        let (sequence, acknowledgement) =
            (self.sequence.0.wrapping_add_signed(offset), self.sequence.1.unwrap_or(0));
        let segment =
            Tcp { source: self.own(), destination, purpose, sequence, acknowledgement, payload };
        segment.to_frame(self.client.mac, mac, HOPS)
    }
}

/// The address that the sender of an ARP packet or a neighbour advertisement says it has.
fn claimed(frame: &[u8]) -> Option<IpAddr> {
    let frame = Ethernet::parse(frame).ok()?;
    if frame.ether_type == ethernet::ARP {
        return Some(Arp::parse(frame.payload).ok()?.sender.into());
    }
    let Ndp::Advertisement(advertisement) = Ndp::parse(frame.payload).ok()? else { return None };
    Some(advertisement.target.into())
}

/// The source port of the packet that an ICMP error "destination unreachable" quotes (RFC 792, RFC 4443 3.1).
fn rejected_port(frame: &[u8]) -> Option<u16> {
    let Packet { protocol, payload, .. } = Packet::parse(frame).ok()?;
    let quoted_header = match (protocol, payload.first()?) {
        (1, 3) => 20,
        (58, 1) => 40,
        _ => return None,
    };
    Some(u16::from_be_bytes(*payload.get(8 + quoted_header..)?.first_chunk()?))
}
