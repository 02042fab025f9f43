//! TCP segments (RFC 9293 3.1) in whole packets, as far as it takes to open a connection and to say one
//! thing.

use std::net::SocketAddr;

use super::packet::Packet;
use super::parse::{ParseReason, array, byte, word};
use super::{MacAddr, checksum};

/// The protocol's number in IP headers.
pub const PROTOCOL: u8 = 6;
const HEADER_LENGTH: usize = 20;
const CHECKSUM: usize = 16;
/// Octets that the sender takes before it wants an acknowledgement; any number will do.
const WINDOW: u16 = 1024;

/// What a segment is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// Asks for a connection (SYN).
    Open,
    /// Accepts it (SYN, ACK).
    Accept,
    /// Belongs to one that is open (ACK).
    Carry,
    /// The same, and its sender has no more to say (FIN, ACK).
    Close,
    /// Refuses or ends it (RST).
    Reset,
}

/// One segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Tcp<'a> {
    /// Who sent it.
    pub source: SocketAddr,
    /// Whom it is for.
    pub destination: SocketAddr,
    /// What it is for.
    pub purpose: Purpose,
    /// The number of its first octet.
    pub sequence: u32,
    /// The number of the octet that the sender waits for.
    pub acknowledgement: u32,
    /// What it carries.
    pub payload: &'a [u8],
}

impl<'a> Tcp<'a> {
    /// Reads a frame. The checksum is not looked at: it may be left to the network card.
    ///
    /// # Errors
    /// It has no whole segment.
    pub fn parse(frame: &'a [u8]) -> Result<Self, ParseReason> {
        let packet = Packet::parse(frame)?;
        let segment = packet.payload;
        if packet.protocol != PROTOCOL {
            return Err(ParseReason::NotTcp);
        }
        let header = usize::from(byte(segment, 12)? >> 4) * 4;
        if header < HEADER_LENGTH {
            return Err(ParseReason::NotTcp);
        }
        Ok(Self {
            source: SocketAddr::new(packet.source, word(segment, 0)?),
            destination: SocketAddr::new(packet.destination, word(segment, 2)?),
            purpose: match byte(segment, 13)? & (SYN | ACK | RST | FIN) {
                SYN => Purpose::Open,
                flags if flags == SYN | ACK => Purpose::Accept,
                ACK => Purpose::Carry,
                flags if flags == FIN | ACK => Purpose::Close,
                flags if flags & RST != 0 => Purpose::Reset,
                _ => return Err(ParseReason::NotTcp),
            },
            sequence: u32::from_be_bytes(array(segment, 4)?),
            acknowledgement: u32::from_be_bytes(array(segment, 8)?),
            payload: segment.get(header..).ok_or(ParseReason::Truncated)?,
        })
    }

    /// The frame as it is sent. Both addresses must be of one family; if they are not, there is no frame.
    pub fn to_frame(&self, from: MacAddr, to: MacAddr, hops: u8) -> Option<Vec<u8>> {
        let flags = match self.purpose {
            Purpose::Open => SYN,
            Purpose::Accept => SYN | ACK,
            Purpose::Carry if self.payload.is_empty() => ACK,
            Purpose::Carry => ACK | PSH,
            Purpose::Close => FIN | ACK,
            Purpose::Reset => RST | ACK,
        };
        let mut segment = Vec::with_capacity(HEADER_LENGTH + self.payload.len());
        segment.extend_from_slice(&self.source.port().to_be_bytes());
        segment.extend_from_slice(&self.destination.port().to_be_bytes());
        segment.extend_from_slice(&self.sequence.to_be_bytes());
        segment.extend_from_slice(&self.acknowledgement.to_be_bytes());
        segment.extend_from_slice(&[(HEADER_LENGTH as u8 / 4) << 4, flags]);
        segment.extend_from_slice(&WINDOW.to_be_bytes());
        segment.extend_from_slice(&[0; 4]);
        segment.extend_from_slice(self.payload);
        let (source, destination) = (self.source.ip(), self.destination.ip());
        let sum = checksum::transport(PROTOCOL, source, destination, &segment).to_be_bytes();
        segment[CHECKSUM..CHECKSUM + 2].copy_from_slice(&sum);
        let packet = Packet { source, destination, protocol: PROTOCOL, payload: &segment };
        packet.to_frame(from, to, hops)
    }
}

const FIN: u8 = 0x01;
const SYN: u8 = 0x02;
const RST: u8 = 0x04;
const PSH: u8 = 0x08;
const ACK: u8 = 0x10;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::packet;

    const MAC: MacAddr = MacAddr([2, 0, 0, 0, 1, 1]);

    #[test]
    fn reads_back_what_it_wrote() {
        for (source, destination) in
            [("192.168.1.11:40000", "192.0.2.1:9"), ("[fd00::1]:40000", "[2001:db8::1]:9")]
        {
            for (purpose, payload) in
                [(Purpose::Open, &b""[..]), (Purpose::Accept, b""), (Purpose::Carry, b"abc")]
            {
                let (source, destination) = (source.parse().unwrap(), destination.parse().unwrap());
                let (sequence, acknowledgement) = (0x0102_0304, 0x0506_0708);
                let segment =
                    Tcp { source, destination, purpose, sequence, acknowledgement, payload };
                let frame = segment.to_frame(MAC, MAC, 2).unwrap();
                assert_eq!(Tcp::parse(&frame), Ok(segment));
                let at = packet::offset(source.ip());
                let (source, destination) = (source.ip(), destination.ip());
                assert_eq!(checksum::transport(PROTOCOL, source, destination, &frame[at..]), 0);
            }
        }
    }

    #[test]
    fn a_reset_is_one_whatever_other_flags_it_has() {
        let (source, destination) = ("10.0.0.1:1".parse().unwrap(), "10.0.0.2:2".parse().unwrap());
        let (purpose, sequence, acknowledgement) = (Purpose::Carry, 1, 2);
        let segment = Tcp { source, destination, purpose, sequence, acknowledgement, payload: b"" };
        let mut frame = segment.to_frame(MAC, MAC, 2).unwrap();
        let flags = packet::offset(source.ip()) + 13;
        frame[flags] |= RST;
        assert_eq!(Tcp::parse(&frame), Ok(Tcp { purpose: Purpose::Reset, ..segment }));
        assert_eq!(Tcp::parse(&frame[..40]), Err(ParseReason::Truncated));
    }
}
