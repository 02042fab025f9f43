//! The ports at which programs of this machine listen (edge). No Service may take them at the node's own
//! address.

use std::collections::BTreeSet;
use std::time::Duration;

use herald_leader_election::BootTime;

use crate::observed::{Listener, Protocol};

/// They are read again after this time: the kernel lists all connections with them.
const INTERVAL: Duration = Duration::from_secs(10);

/// The kernel's tables, each with the state of a socket that waits for anybody (include/net/tcp_states.h:
/// TCP_LISTEN, and TCP_CLOSE for a datagram socket that is not connected).
const TABLES: [(&str, Protocol, &str); 4] = [
    ("/proc/self/net/tcp", Protocol::Tcp, "0A"),
    ("/proc/self/net/tcp6", Protocol::Tcp, "0A"),
    ("/proc/self/net/udp", Protocol::Udp, "07"),
    ("/proc/self/net/udp6", Protocol::Udp, "07"),
];

/// The ports as they were read last.
#[derive(Debug, Default)]
pub struct Listening {
    known: Option<BTreeSet<Listener>>,
    read_at: Option<BootTime>,
}

impl Listening {
    /// Reads them again if that is due.
    pub fn update(&mut self, now: BootTime) {
        if self.read_at.is_none_or(|at| now.since(at) >= INTERVAL) {
            *self = Self { known: read(), read_at: Some(now) };
        }
    }

    /// The ports; `None` if they cannot be read.
    pub const fn known(&self) -> Option<&BTreeSet<Listener>> {
        self.known.as_ref()
    }
}

fn read() -> Option<BTreeSet<Listener>> {
    let mut ports = BTreeSet::new();
    for (file, protocol, state) in TABLES {
        match std::fs::read_to_string(file) {
            Ok(table) => ports.extend(of(&table, state).map(|port| (protocol, port))),
            // A kernel without IPv6 has no such table.
            Err(_) if file.ends_with('6') => {}
            Err(_) => return None,
        }
    }
    Some(ports)
}

/// From a table of the kernel (net/ipv4/tcp_ipv4.c, `get_openreq4`, and the like): the second column is the
/// local address and port, the fourth the state.
fn of<'a>(table: &'a str, state: &'a str) -> impl Iterator<Item = u16> + 'a {
    table.lines().filter_map(move |line| {
        let mut columns = line.split_whitespace().skip(1);
        let (address, port) = columns.next()?.split_once(':')?;
        let is_waiting = columns.nth(1) == Some(state);
        // Who listens on the loopback interface alone loses nothing.
        let is_loopback = address.ends_with("7F") && address.len() == 8 || address == LOOPBACK_V6;
        u16::from_str_radix(port, 16).ok().filter(|_| is_waiting && !is_loopback)
    })
}

/// `::1`, each word as a number of this machine.
const LOOPBACK_V6: &str = "00000000000000000000000001000000";

#[cfg(test)]
mod tests {
    use super::*;

    /// As Linux 6.18 prints them.
    #[test]
    fn finds_who_waits_for_clients_from_elsewhere() {
        let tcp = "  sl  local_address rem_address   st tx_queue rx_queue\n\
             0: 00000000:0016 00000000:0000 0A 00000000:00000000\n\
             1: 0100007F:1F90 00000000:0000 0A 00000000:00000000\n\
             2: 0B01A8C0:0016 3201A8C0:D431 01 00000000:00000000\n\
             3: 0B01A8C0:192B 00000000:0000 0A 00000000:00000000\n";
        assert_eq!(of(tcp, "0A").collect::<Vec<_>>(), [22, 6443]);
        let tcp6 =
            format!("0: {}:280A {0}:0000 0A\n1: {LOOPBACK_V6}:0050 {0}:0000 0A\n", "0".repeat(32));
        assert_eq!(of(&tcp6, "0A").collect::<Vec<_>>(), [10250]);
        assert_eq!(of("garbage", "0A").count(), 0);
    }
}
