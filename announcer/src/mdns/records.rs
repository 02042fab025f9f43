//! The DNS records of a name (pure).

use std::collections::BTreeSet;
use std::net::IpAddr;

use hickory_proto::rr::rdata::{NULL, PTR, SRV, TXT};
use hickory_proto::rr::{self, Name, RData, RecordType};
use hickory_proto::serialize::binary::BinEncodable;

use super::wanted::Host;

/// A record without its TTL. The order of those of one name is that of RFC 6762 8.2.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Record {
    pub name: Name,
    pub kind: u16,
    octets: Vec<u8>,
    pub data: RData,
}

impl Record {
    fn new(name: &Name, data: RData) -> Self {
        let octets = data.to_bytes().unwrap_or_default();
        Self { name: name.clone(), kind: data.record_type().into(), octets, data }
    }

    pub fn of(record: &rr::Record) -> Self {
        Self::new(&record.name, record.data.clone())
    }

    pub fn is(&self, kind: RecordType) -> bool {
        self.kind == u16::from(kind)
    }

    /// Whether other machines may have records of the same name and type.
    pub fn is_shared(&self) -> bool {
        self.is(RecordType::PTR)
    }

    /// In seconds (RFC 6762 10).
    pub fn ttl(&self) -> u32 {
        if self.is_shared() || self.is(RecordType::TXT) { 4500 } else { 120 }
    }

    /// Octets in a message, at most.
    pub fn size(&self) -> usize {
        self.name.len() + 12 + self.octets.len()
    }

    /// The name whose records the asker will want next (RFC 6762 6.2, RFC 6763 12).
    pub fn leads_to(&self) -> &Name {
        match &self.data {
            RData::PTR(PTR(name)) => name,
            RData::SRV(service) => &service.target,
            _ => &self.name,
        }
    }

    pub fn with_ttl(&self, ttl: u32) -> rr::Record {
        rr::Record::from_rdata(self.name.clone(), ttl, self.data.clone())
    }

    /// As an answer has it: it replaces what caches know (RFC 6762 10.2).
    pub fn flushing(&self) -> rr::Record {
        let mut record = self.with_ttl(self.ttl());
        record.mdns_cache_flush = !self.is_shared();
        record
    }
}

/// `None` if it is too long.
pub(super) fn name(text: &str) -> Option<Name> {
    Name::from_labels(text.split('.').map(str::as_bytes)).ok()
}

/// All records of a host and its services.
pub(super) fn of(text: &str, host: &Host) -> BTreeSet<Record> {
    let Some(name) = name(text) else { return BTreeSet::new() };
    let address = |address: &IpAddr| Record::new(&name, RData::from(*address));
    let mut all: BTreeSet<_> = host.addresses.iter().map(address).collect();
    all.insert(nothing_else(&name, all.iter().map(|record| record.kind)));
    let label = text.strip_suffix(".local").unwrap_or(text);
    let services =
        host.services.iter().filter_map(|(kind, port)| service(label, kind, &name, *port));
    all.extend(services.flatten());
    all
}

/// RFC 6763 4.1, 6.1 and 9. The label of an instance may have dots.
fn service(label: &str, kind: &str, host: &Name, port: u16) -> Option<[Record; 5]> {
    let kind = name(&format!("{kind}.local"))?;
    let instance = kind.prepend_label(label.as_bytes()).ok()?;
    Some([
        Record::new(&name("_services._dns-sd._udp.local")?, RData::PTR(PTR(kind.clone()))),
        Record::new(&kind, RData::PTR(PTR(instance.clone()))),
        Record::new(&instance, RData::SRV(SRV::new(0, 0, port, host.clone()))),
        Record::new(&instance, RData::TXT(TXT::try_new(std::iter::once(Vec::new())).ok()?)),
        nothing_else(&instance, [RecordType::SRV, RecordType::TXT].map(u16::from).into_iter()),
    ])
}

/// Says that a name has no other types, so that nobody waits for an IPv6 address (RFC 6762 6.1).
fn nothing_else(name: &Name, kinds: impl Iterator<Item = u16>) -> Record {
    let mut bitmap = Vec::new();
    for kind in kinds.map(usize::from) {
        bitmap.resize(bitmap.len().max(kind / 8 + 1), 0);
        bitmap[kind / 8] |= 0x80 >> (kind % 8);
    }
    let octets =
        [name.to_bytes().unwrap_or_default(), vec![0, bitmap.len() as u8], bitmap].concat();
    Record::new(name, RData::Unknown { code: RecordType::NSEC, rdata: NULL::with(octets) })
}
