//! Reads addresses and ranges as people write them.
//!
//! A range is a CIDR, or two addresses with a dash. As in MetalLB, there may be spaces around each of
//! the two addresses, and none around a CIDR. The host bits of a CIDR are ignored.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use ipnetwork::IpNetwork;

use super::super::tree::quoted;
use crate::observed::AddressRange;
use crate::problem::Reason;

/// Why a text is not a valid address: the reason, and a sentence that quotes the text.
pub type AddressProblem = (Reason, String);

/// One address.
pub fn address(text: &str) -> Result<IpAddr, AddressProblem> {
    let address: IpAddr = text.parse().map_err(|_| {
        let message = format!(
            "{}: not an IP address; expected one such as 192.0.2.10 or 2001:db8::10",
            quoted(text)
        );
        (Reason::BadAddress, message)
    })?;
    match address {
        // Everything that compares addresses would take the two spellings for two addresses.
        IpAddr::V6(v6) if v6.to_ipv4_mapped().is_some() => {
            let message =
                format!("{}: IPv4 written as IPv6; expected the IPv4 address itself", quoted(text));
            Err((Reason::BadAddress, message))
        }
        address => Ok(address),
    }
}

/// An address at which clients can reach a Service.
pub fn service_address(text: &str) -> Result<IpAddr, AddressProblem> {
    let address = address(text)?;
    if is_reachable(address) { Ok(address) } else { Err(unreachable(text)) }
}

/// A CIDR or a range of addresses at which clients can reach Services.
pub fn range(text: &str) -> Result<AddressRange, AddressProblem> {
    let (first, last) = match text.split_once('-') {
        Some((first, last)) => (end(text, first.trim())?, end(text, last.trim())?),
        None => network(text)?,
    };
    if first.is_ipv4() != last.is_ipv4() {
        let message = format!(
            "{}: one end is IPv4 and the other IPv6; expected both of one family",
            quoted(text)
        );
        return Err((Reason::WrongFamily, message));
    }
    let Some(range) = AddressRange::new(first, last) else {
        let message =
            format!("{}: range is reversed; expected first address <= last", quoted(text));
        return Err((Reason::RangeReversed, message));
    };
    if special_ranges().any(|special| special.overlaps(range)) {
        return Err(unreachable(text));
    }
    Ok(range)
}

/// A warning about a CIDR that stands for addresses below the one that is written.
pub fn host_bits(text: &str) -> Option<String> {
    let (written, prefix) = text.split_once('/')?;
    let (first, last) = network(text).ok()?;
    (address(written).ok()? != first).then(|| {
        format!(
            "{}: stands for {first} to {last}; expected {first}/{prefix}, or {written}-{last}",
            quoted(text)
        )
    })
}

/// A network of clients, in CIDR notation; its host bits are ignored.
pub fn source_range(text: &str) -> Result<IpNetwork, AddressProblem> {
    let wrong = || {
        let message = format!(
            "{}: not a network; expected a CIDR such as 192.0.2.0/24 or 2001:db8::/32",
            quoted(text)
        );
        (Reason::BadAddress, message)
    };
    let (base, prefix) = text.split_once('/').ok_or_else(wrong)?;
    let base = address(base).map_err(|_| wrong())?;
    let network = IpNetwork::new(base, prefix.parse().map_err(|_| wrong())?);
    let network = network.map_err(|_| wrong())?;
    IpNetwork::new(network.network(), network.prefix()).map_err(|_| wrong())
}

/// Networks without any client: no client sends from the unspecified address (RFC 1122 section
/// 3.2.1.3, RFC 4291 section 2.5.2).
pub fn networks_without_clients() -> [IpNetwork; 2] {
    [Ipv4Addr::UNSPECIFIED.into(), Ipv6Addr::UNSPECIFIED.into()].map(|ip: IpAddr| ip.into())
}

fn end(text: &str, end: &str) -> Result<IpAddr, AddressProblem> {
    address(end).map_err(|(reason, _)| (reason, expected_range(text)))
}

fn network(text: &str) -> Result<(IpAddr, IpAddr), AddressProblem> {
    let wrong = || (Reason::BadAddress, expected_range(text));
    let (base, prefix) = text.split_once('/').ok_or_else(wrong)?;
    let base = address(base).map_err(|_| wrong())?;
    // The library would also accept a mask such as 255.255.255.0. MetalLB does not.
    let prefix = prefix.parse().map_err(|_| wrong())?;
    let network = IpNetwork::new(base, prefix).map_err(|_| wrong())?;
    Ok((network.network(), network.broadcast()))
}

fn expected_range(text: &str) -> String {
    // Word processors and web pages put in dashes and blanks that look right.
    if let Some(strange) = text.chars().find(|letter| !letter.is_ascii()) {
        let code = u32::from(strange);
        return format!(
            "{}: has the character U+{code:04X}; expected plain digits, blanks and \"-\"",
            quoted(text)
        );
    }
    format!(
        "{}: not a range of addresses; expected a CIDR such as 192.0.2.0/28 or a range such as \
         192.0.2.10-192.0.2.20",
        quoted(text)
    )
}

fn unreachable(text: &str) -> AddressProblem {
    let message = format!(
        "{}: holds loopback, multicast or unspecified addresses; expected addresses that a host \
         can have",
        quoted(text)
    );
    (Reason::BadAddress, message)
}

fn is_reachable(address: IpAddr) -> bool {
    !special_ranges().any(|special| special.contains(address))
}

/// Addresses that no host on a network has (RFC 6890, RFC 4291 section 2.4).
fn special_ranges() -> impl Iterator<Item = AddressRange> {
    let v4 = [
        (Ipv4Addr::UNSPECIFIED, Ipv4Addr::UNSPECIFIED),
        (Ipv4Addr::new(127, 0, 0, 0), Ipv4Addr::new(127, 255, 255, 255)),
        (Ipv4Addr::new(224, 0, 0, 0), Ipv4Addr::new(239, 255, 255, 255)),
        (Ipv4Addr::BROADCAST, Ipv4Addr::BROADCAST),
    ];
    let v6 = [
        (Ipv6Addr::UNSPECIFIED, Ipv6Addr::LOCALHOST),
        (Ipv6Addr::new(0xff00, 0, 0, 0, 0, 0, 0, 0), Ipv6Addr::from_bits(u128::MAX)),
    ];
    let v4 = v4.into_iter().map(|(first, last)| (IpAddr::V4(first), IpAddr::V4(last)));
    let v6 = v6.into_iter().map(|(first, last)| (IpAddr::V6(first), IpAddr::V6(last)));
    v4.chain(v6).filter_map(|(first, last)| AddressRange::new(first, last))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Result<String, Reason> {
        range(text).map(|range| range.to_string()).map_err(|(reason, _)| reason)
    }

    #[test]
    fn reads_what_metallb_reads() {
        assert_eq!(read("192.0.2.1-192.0.2.9").as_deref(), Ok("192.0.2.1-192.0.2.9"));
        assert_eq!(read("192.0.2.1 - 192.0.2.9").as_deref(), Ok("192.0.2.1-192.0.2.9"));
        assert_eq!(read(" 192.0.2.1-192.0.2.9 ").as_deref(), Ok("192.0.2.1-192.0.2.9"));
        assert_eq!(read("192.0.2.77/24").as_deref(), Ok("192.0.2.0-192.0.2.255"));
        assert_eq!(read("192.0.2.0/31").as_deref(), Ok("192.0.2.0-192.0.2.1"));
        assert_eq!(
            read("2001:db8::/64").as_deref(),
            Ok("2001:db8::-2001:db8::ffff:ffff:ffff:ffff")
        );
        assert_eq!(read("2001:db8::1-2001:db8::f").as_deref(), Ok("2001:db8::1-2001:db8::f"));
    }

    #[test]
    fn refuses_what_metallb_refuses() {
        for text in [
            " 192.0.2.0/24",
            "192.0.2.0/24 ",
            "192.0.2.0/33",
            "192.0.2.1",
            "192.0.2.0/255.255.255.0",
            "a-b",
            "-",
            "",
        ] {
            assert_eq!(read(text), Err(Reason::BadAddress), "{text:?}");
        }
        assert_eq!(read("192.0.2.9-192.0.2.1"), Err(Reason::RangeReversed));
        assert_eq!(read("192.0.2.1-2001:db8::1"), Err(Reason::WrongFamily));
    }

    #[test]
    fn refuses_addresses_that_no_host_has() {
        for text in ["127.0.0.0/24", "224.0.0.1-224.0.0.2", "0.0.0.0/0", "::/64", "ff02::1-ff02::2"]
        {
            assert_eq!(read(text), Err(Reason::BadAddress), "{text:?}");
        }
        assert!(service_address("255.255.255.255").is_err());
        assert!(address("::ffff:192.0.2.1").is_err());
    }
}
