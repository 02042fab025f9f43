//! Heartbeats as datagrams (pure): TCP sends a lost segment again after 200 ms, and a session lasts 180.
//!
//! A datagram belongs to a sealed connection and ends with it. It has that connection's keys, and a nonce from the half
//! that the connection never reaches (Noise, section 11.4). On the wire: the length of the sender's name, the name, its
//! number, and sealed: the number of the last datagram that the sender has received, then frames with their lengths.
//! Frames go by the connection as well until the peer confirms datagrams, so older speakers and firewalls that let
//! only TCP pass lose nothing.

use std::sync::{Mutex, MutexGuard, PoisonError};

use super::channel::{Keys, TAG};
use crate::model::NodeName;
use crate::raft::frame::{Frame, RaftKind};

/// Fits into any frame of IPv6 (RFC 8200 5).
pub(super) const MAX_DATAGRAM: usize = 1200;
const FIRST_NONCE: u64 = 1 << 63;
/// So many datagrams may be unconfirmed: a grant gets no answer.
const UNCONFIRMED: u64 = 1;
/// If so many are, the peer takes none, and only one of so many is still sent.
const SELDOM: u64 = 32;

/// The datagrams to and from one peer.
#[derive(Default)]
pub(super) struct Datagrams(Mutex<State>);

#[derive(Default)]
struct State {
    /// Of the connection that this node made, and of the one that it accepted.
    outgoing: Option<Keys>,
    incoming: Option<Keys>,
    /// The numbers of the last datagrams.
    sent: u64,
    confirmed: Option<u64>,
    received: u64,
    /// Datagrams since the last confirmation.
    unanswered: u64,
}

/// A datagram to send.
pub(super) struct Sealed {
    pub bytes: Vec<u8>,
    /// The ones before it have arrived, so the connection need not carry its frames.
    pub is_enough: bool,
}

/// Whether a frame is sent with each heartbeat. Raft takes these twice and in any order.
pub(super) fn is_heartbeat(frame: &Frame) -> bool {
    match frame {
        Frame::Raft(it) => matches!(it.kind, RaftKind::Heartbeat | RaftKind::HeartbeatResponse),
        Frame::Renew(..) | Frame::Grant(_) => true,
        _ => false,
    }
}

/// Who a datagram says that it is from, and the rest of it.
pub(super) fn sender(datagram: &[u8]) -> Option<(&str, &[u8])> {
    let (name, rest) = counted(datagram)?;
    Some((str::from_utf8(name).ok()?, rest))
}

impl Datagrams {
    /// This node's connection to the peer has begun, or ended.
    pub fn set_outgoing(&self, keys: Option<Keys>) {
        let mut state = self.state();
        (state.outgoing, state.confirmed, state.unanswered) = (keys, None, 0);
    }

    /// The same for the peer's connection to this node.
    pub fn set_incoming(&self, keys: Option<Keys>) {
        let mut state = self.state();
        (state.incoming, state.received) = (keys, 0);
    }

    /// `None` if the connection has to carry these frames alone.
    pub fn seal<'a>(
        &self,
        me: &NodeName,
        frames: impl Iterator<Item = &'a Frame>,
    ) -> Option<Sealed> {
        let mut state = self.state();
        let is_enough = state.confirmed.is_some_and(|it| state.sent - it <= UNCONFIRMED);
        state.unanswered += 1;
        if state.unanswered > SELDOM && !state.unanswered.is_multiple_of(SELDOM) {
            return None;
        }
        let mut plain = state.received.to_be_bytes().to_vec();
        for frame in frames {
            count(&frame.encode(), &mut plain)?;
        }
        let mut bytes = Vec::new();
        count(me.as_str().as_bytes(), &mut bytes)?;
        state.sent += 1;
        bytes.extend(state.sent.to_be_bytes());
        let head = bytes.len();
        bytes.resize(head + plain.len() + TAG, 0);
        let keys = state.outgoing.as_ref()?;
        keys.write_message(FIRST_NONCE + state.sent, &plain, &mut bytes[head..]).ok()?;
        (bytes.len() <= MAX_DATAGRAM).then_some(Sealed { bytes, is_enough })
    }

    /// The frames in what follows the [`sender`]. `None` for a copy, a replay or a forgery.
    pub fn open(&self, datagram: &[u8]) -> Option<Vec<Frame>> {
        let (number, sealed) = datagram.split_first_chunk()?;
        let mut state = self.state();
        let number = Some(u64::from_be_bytes(*number)).filter(|it| *it > state.received)?;
        let mut plain = [0; MAX_DATAGRAM];
        let nonce = FIRST_NONCE.checked_add(number)?;
        let length = state.incoming.as_ref()?.read_message(nonce, sealed, &mut plain).ok()?;
        let (confirmed, mut rest) = plain[..length].split_first_chunk()?;
        state.received = number;
        // A higher number is that of the process before this one.
        let confirmed = Some(u64::from_be_bytes(*confirmed));
        let confirmed = confirmed.filter(|it| (1..=state.sent).contains(it));
        if confirmed > state.confirmed {
            (state.confirmed, state.unanswered) = (confirmed, 0);
        }
        let mut frames = Vec::new();
        while let Some((frame, after)) = counted(rest) {
            frames.extend(Frame::decode(frame).ok().filter(is_heartbeat));
            rest = after;
        }
        Some(frames)
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn count(bytes: &[u8], to: &mut Vec<u8>) -> Option<()> {
    to.push(bytes.len().try_into().ok()?);
    to.extend(bytes);
    Some(())
}

fn counted(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let (length, rest) = bytes.split_first()?;
    rest.split_at_checked((*length).into())
}

#[cfg(test)]
mod tests {
    use super::super::channel::Channel;
    use super::*;
    use crate::raft::frame::Renewal;
    use crate::raft::key::Key;

    const GRANT: Frame = Frame::Grant(Renewal { raft_term: 1, epoch: 2, seq: 3 });

    async fn connect(from: &Datagrams, to: &Datagrams) {
        let (key, name) = (Key::from_bytes([7; 32]), NodeName::from("n"));
        let (mut one, mut other) = tokio::io::duplex(1024);
        let (made, accepted) = tokio::join!(
            Channel::connect(&mut one, Some(&key), &name),
            Channel::accept(&mut other, Some(&key), &name)
        );
        from.set_outgoing(made.unwrap().keys());
        to.set_incoming(accepted.unwrap().keys());
    }

    fn seal(from: &Datagrams) -> Sealed {
        from.seal(&"n".into(), [GRANT].iter()).unwrap()
    }

    fn open(to: &Datagrams, bytes: &[u8]) -> Option<Vec<Frame>> {
        to.open(sender(bytes)?.1)
    }

    #[tokio::test]
    async fn a_datagram_counts_once_unchanged_and_with_its_connection() {
        let (a, b) = (Datagrams::default(), Datagrams::default());
        connect(&a, &b).await;
        let bytes = seal(&a).bytes;
        for at in 2..bytes.len() {
            let mut changed = bytes.clone();
            changed[at] ^= 0x80;
            assert_eq!((open(&b, &changed), open(&b, &bytes[..at])), (None, None));
        }
        assert_eq!(open(&b, &bytes), Some(vec![GRANT]));
        assert_eq!(open(&b, &bytes), None);
        connect(&a, &b).await;
        assert_eq!(open(&b, &bytes), None);
    }

    #[tokio::test]
    async fn the_connection_carries_heartbeats_while_datagrams_are_not_confirmed() {
        let (a, b) = (Datagrams::default(), Datagrams::default());
        connect(&a, &b).await;
        connect(&b, &a).await;
        let first = seal(&a);
        assert!(!first.is_enough);
        open(&b, &first.bytes).unwrap();
        open(&a, &seal(&b).bytes).unwrap();
        assert_eq!([(); 3].map(|()| seal(&a).is_enough), [true, true, false]);
    }
}
