//! From records to datagrams that fit into a frame (pure).

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use hickory_proto::op::{Message, MessageType, OpCode, Query};
use hickory_proto::rr::{self, RecordType};

use super::records::{self, Record};

/// The port of multicast DNS.
pub const PORT: u16 = 5353;
/// Octets of records in one datagram: it fits into the smallest frame of IPv6.
const ROOM: usize = 1200;
/// What a resolver takes that knows nothing of multicast DNS (RFC 1035 4.2.1), and the TTL for it (RFC 6762 6.7).
const LEGACY: (usize, u32) = (512, 10);

/// One datagram.
#[derive(Debug)]
pub(super) struct Packet {
    /// `None`: to the groups of both families.
    pub to: Option<SocketAddr>,
    pub message: Message,
}

/// Where multicast DNS goes in the family of this address (RFC 6762 3).
pub const fn group(like: IpAddr) -> IpAddr {
    match like {
        IpAddr::V4(_) => IpAddr::V4(Ipv4Addr::new(224, 0, 0, 251)),
        IpAddr::V6(_) => IpAddr::V6(Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 0xfb)),
    }
}

/// A datagram that asks for all addresses of a name.
pub fn question(name: &str) -> Vec<u8> {
    lookup(name).message.to_vec().unwrap_or_default()
}

pub(super) fn lookup(name: &str) -> Packet {
    let mut message = Message::new(0, MessageType::Query, OpCode::Query);
    message.queries.extend(records::name(name).map(|name| Query::query(name, RecordType::ANY)));
    Packet { to: None, message }
}

/// Asks for the names of these records. Never for unicast answers: another program may get those (RFC 6762 15.1).
pub(super) fn probes(records: &BTreeSet<Record>) -> Vec<Packet> {
    let probe = |records: Vec<&Record>| {
        let mut message = Message::new(0, MessageType::Query, OpCode::Query);
        message.queries =
            records.iter().map(|it| Query::query(it.name.clone(), RecordType::ANY)).collect();
        message.queries.dedup();
        message.authorities = records.iter().map(|it| it.with_ttl(it.ttl())).collect();
        Packet { to: None, message }
    };
    // A question is no longer than a record.
    split(records, ROOM / 2).into_iter().map(probe).collect()
}

/// Answers, with as much of what is `useful` beside each as there is room for.
pub(super) fn answers(
    records: &BTreeSet<Record>,
    to: Option<SocketAddr>,
    useful: impl Fn(&Record) -> BTreeSet<Record>,
) -> Vec<Packet> {
    let packet = |part: Vec<&Record>| {
        let mut message = response(0, part.iter().map(|it| it.flushing()));
        let room = ROOM.saturating_sub(part.iter().map(|it| it.size()).sum());
        let more =
            part.iter().flat_map(|it| useful(it)).filter(|it| !records.contains(it)).collect();
        let more = split(&more, room).into_iter().next().unwrap_or_default();
        if more.iter().map(|it| it.size()).sum::<usize>() <= room {
            message.additionals = more.into_iter().map(Record::flushing).collect();
        }
        Packet { to, message }
    };
    split(records, ROOM).into_iter().map(packet).collect()
}

/// RFC 6762 10.1.
pub(super) fn goodbyes(records: &BTreeSet<Record>) -> Vec<Packet> {
    let packet = |part: Vec<&Record>| Packet {
        to: None,
        message: response(0, part.iter().map(|it| it.with_ttl(0))),
    };
    split(records, ROOM).into_iter().map(packet).collect()
}

/// The one answer to an ordinary resolver, such as `dig`.
pub(super) fn legacy(query: &Message, records: &BTreeSet<Record>, to: SocketAddr) -> Packet {
    let mut message = response(query.metadata.id, [].into_iter());
    message.queries.clone_from(&query.queries);
    for record in records.iter().filter(|it| !it.is(RecordType::NSEC)) {
        message.answers.push(record.with_ttl(LEGACY.1));
        if !message.to_vec().is_ok_and(|octets| octets.len() <= LEGACY.0) {
            message.answers.pop();
            message.metadata.truncation = true;
            break;
        }
    }
    Packet { to: Some(to), message }
}

fn response(id: u16, answers: impl Iterator<Item = rr::Record>) -> Message {
    let mut message = Message::response(id, OpCode::Query);
    message.metadata.authoritative = true;
    message.answers = answers.collect();
    message
}

/// Parts of so many octets. The records of one name stay together if they fit into one.
fn split(records: &BTreeSet<Record>, room: usize) -> Vec<Vec<&Record>> {
    let (mut parts, mut left) = (Vec::<Vec<_>>::new(), 0);
    for of_name in Vec::from_iter(records).chunk_by(|one, other| one.name == other.name) {
        if of_name.iter().map(|it| it.size()).sum::<usize>() > left {
            left = 0;
        }
        for record in of_name {
            match parts.last_mut().filter(|_| record.size() <= left) {
                Some(part) => part.push(*record),
                None => {
                    parts.push(vec![*record]);
                    left = room;
                }
            }
            left = left.saturating_sub(record.size());
        }
    }
    parts
}
