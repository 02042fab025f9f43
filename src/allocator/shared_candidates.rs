//! Finds an address that a Service can share with other Services of its group.
//!
//! Ten thousand Services of one group may all listen on port 80. Then each has its own address, and
//! a search for an address to share would check all of them in vain. So there is a cursor for each
//! protocol and port. It remembers that all addresses below it already use this port.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use crate::observed::{AddressRange, Listener, Service};

/// The addresses that the Services of one group have.
#[derive(Default)]
pub(super) struct SharedCandidates {
    addresses: BTreeSet<IpAddr>,
    /// For the first address of each range and for each protocol and port: all addresses of the
    /// group below the cursor use this port. `None`: all addresses of the range do.
    cursors: BTreeMap<(IpAddr, Listener), Option<IpAddr>>,
}

impl SharedCandidates {
    pub fn add(&mut self, address: IpAddr, range: Option<AddressRange>) {
        if let Some(range) = range.filter(|_| self.addresses.insert(address)) {
            for cursor in self.cursors_in(range) {
                lower(cursor, address);
            }
        }
    }

    /// Removes an address that no Service has any more.
    pub fn remove(&mut self, address: IpAddr) {
        self.addresses.remove(&address);
    }

    /// Records that one Service has released the address, which others still have. The ports of
    /// this Service are unused there now.
    pub fn release(
        &mut self,
        address: IpAddr,
        range: AddressRange,
        listeners: impl Iterator<Item = Listener>,
    ) {
        for listener in listeners {
            if let Some(cursor) = self.cursors.get_mut(&(range.first(), listener)) {
                lower(cursor, address);
            }
        }
    }

    /// The first address of the range that the Service can share. For an address, `check` returns
    /// whether this is so, and a function that tells whether another Service uses a port there.
    pub fn next<U: Fn(Listener) -> bool>(
        &mut self,
        service: &Service,
        range: AddressRange,
        check: impl Fn(IpAddr) -> (bool, U),
    ) -> Option<IpAddr> {
        let first = range.first();
        let cursor = |listener| self.cursors.get(&(first, listener)).copied();
        let known: Vec<_> =
            service.listeners().map(|it| (it, cursor(it).unwrap_or(Some(first)))).collect();
        // A cursor past the end means that all addresses of the range use this port.
        if known.iter().any(|(_, cursor)| cursor.is_none()) {
            return None;
        }
        let begin = known.iter().filter_map(|(_, cursor)| *cursor).max().unwrap_or(first);
        let last = known.iter().filter(|(_, cursor)| *cursor == Some(begin));
        let mut in_all: Vec<Listener> = last.map(|(listener, _)| *listener).collect();
        let mut moves = BTreeMap::new();
        let mut found = None;
        for address in self.addresses.range(begin..=range.last()).copied() {
            let (is_allowed, is_in_use) = check(address);
            if is_allowed {
                found = Some(address);
                break;
            }
            in_all.retain(|listener| is_in_use(*listener));
            moves.extend(in_all.iter().map(|it| ((first, *it), range.after(address))));
        }
        self.cursors.extend(moves);
        found
    }

    fn cursors_in(&mut self, range: AddressRange) -> impl Iterator<Item = &mut Option<IpAddr>> {
        let first = range.first();
        let of_range = move |((range, _), _): &(&(IpAddr, Listener), &mut _)| *range == first;
        let from = (first, (crate::observed::Protocol::Tcp, 0));
        self.cursors.range_mut(from..).take_while(of_range).map(|(_, cursor)| cursor)
    }
}

fn lower(cursor: &mut Option<IpAddr>, to: IpAddr) {
    *cursor = Some(cursor.map_or(to, |cursor| cursor.min(to)));
}
