//! The gateways of this machine's default routes (edge), which no Service may take.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::time::Duration;

use herald_leader_election::BootTime;

/// They are read again after this time: a machine may have a million routes.
const INTERVAL: Duration = Duration::from_secs(10);

/// The gateways as they were read last.
#[derive(Debug, Default)]
pub struct Gateways {
    known: BTreeSet<IpAddr>,
    read_at: Option<BootTime>,
}

impl Gateways {
    /// Reads them again if that is due.
    pub fn update(&mut self, now: BootTime) {
        if self.read_at.is_none_or(|at| now.since(at) >= INTERVAL) {
            *self = Self { known: read(), read_at: Some(now) };
        }
    }

    /// The gateways.
    pub const fn known(&self) -> &BTreeSet<IpAddr> {
        &self.known
    }
}

/// Reads them from the kernel. None where that fails: then other rules still protect the gateway.
pub fn read() -> BTreeSet<IpAddr> {
    let text = |file: &str| std::fs::read_to_string(file).unwrap_or_default();
    of(&text("/proc/self/net/route"), &text("/proc/self/net/ipv6_route"))
}

/// From the kernel's tables (net/ipv4/fib_trie.c, `fib_route_seq_show`; net/ipv6/route.c,
/// `rt6_info_route` and ip6_fib.c, `ipv6_route_native_seq_show`).
fn of(v4: &str, v6: &str) -> BTreeSet<IpAddr> {
    let columns = |line: &str| line.split_whitespace().map(str::to_owned).collect::<Vec<_>>();
    let v4 = v4.lines().map(columns).filter_map(|route| {
        let number = |column: usize| u32::from_str_radix(route.get(column)?, 16).ok();
        let is_default = (number(1)?, number(7)?) == (0, 0);
        // The kernel prints the four octets as one number of this machine.
        let gateway = Ipv4Addr::from(number(2)?.to_ne_bytes());
        (is_default && !gateway.is_unspecified()).then_some(IpAddr::from(gateway))
    });
    let v6 = v6.lines().map(columns).filter_map(|route| {
        let number = |column: usize| u128::from_str_radix(route.get(column)?, 16).ok();
        let is_default = (number(0)?, number(1)?) == (0, 0);
        let gateway = Ipv6Addr::from(number(4)?);
        (is_default && !gateway.is_unspecified()).then_some(IpAddr::from(gateway))
    });
    v4.chain(v6).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// As Linux 6.18 prints them for `default via 192.168.1.1` and `default via fe80::1`.
    #[test]
    fn finds_the_gateways_of_default_routes_alone() {
        let v4 = "Iface\tDestination\tGateway\tFlags\tRefCnt\tUse\tMetric\tMask\tMTU\tWindow\tIRTT\n\
                  eth0\t00000000\t0101A8C0\t0003\t0\t0\t0\t00000000\t0\t0\t0\n\
                  eth0\t0000000A\t0201A8C0\t0003\t0\t0\t0\t000000FF\t0\t0\t0\n\
                  eth0\t0001A8C0\t00000000\t0001\t0\t0\t0\t00FFFFFF\t0\t0\t0\n";
        let (none, next) = ("0".repeat(32), "fe800000000000000000000000000001");
        let rest = "00000400 00000001 00000000 00000003     eth0";
        let v6 = format!(
            "{none} 00 {none} 00 {next} {rest}\n{none} 00 {none} 00 {none} {rest}\n\
             fd000001000000000000000000000000 40 {none} 00 {next} {rest}\n"
        );
        let expected = ["192.168.1.1", "fe80::1"].map(|text| text.parse().unwrap());
        assert_eq!(of(v4, &v6), BTreeSet::from(expected));
        assert_eq!(of("", "garbage"), BTreeSet::new());
    }
}
