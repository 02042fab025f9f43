//! Which XDP program an interface has (edge), whoever attached it and however: asked by rtnetlink,
//! for programs attached without a link are in no list of links. Only looks, never changes
//! anything.

use std::fmt;

use super::netlink::{self, attribute, attributes};

/// An XDP program on an interface.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Occupant {
    /// The kernel's number for it, as in `bpftool prog show id`.
    pub id: u32,
    /// Its name, if it has one; to ask for it takes CAP_SYS_ADMIN.
    pub name: Option<String>,
    /// `native` or `generic`; none if in hardware, or in several ways.
    pub mode: Option<&'static str>,
}

impl fmt::Display for Occupant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(name) = &self.name {
            write!(f, "{name}, ")?;
        }
        write!(f, "program id {}", self.id)?;
        match self.mode {
            Some(mode) => write!(f, ", {mode}"),
            None => Ok(()),
        }
    }
}

/// Whether an interface has an XDP program, whoever's it is.
pub fn is_occupied(interface: &str) -> bool {
    netlink::link(interface).is_ok_and(|link| read(&link).is_some())
}

/// The program on an interface, if there is one and the kernel says so.
pub(super) fn of(interface: &str) -> Option<Occupant> {
    let link = netlink::link(interface)
        .inspect_err(|error| tracing::warn!(interface, %error, "cannot ask for the XDP program"));
    let (id, mode) = read(&link.ok()?)?;
    Some(Occupant { id, name: name(id), mode })
}

/// A program's name, if it has one and we may ask for it.
pub(super) fn name(id: u32) -> Option<String> {
    let programs = aya::programs::loaded_programs().map_while(Result::ok);
    let program = programs.into_iter().find(|program| program.id() == id)?;
    program.name_as_str().filter(|name| !name.is_empty()).map(str::to_owned)
}

/// linux/if_link.h.
const IFLA_XDP: u16 = 43;
const IFLA_XDP_ATTACHED: u16 = 2;
const IFLA_XDP_PROG_ID: u16 = 4;
const IFLA_XDP_PROG_IDS: std::ops::RangeInclusive<u16> = 5..=7;
const ATTACHED_DRV: u8 = 1;
const ATTACHED_SKB: u8 = 2;

/// The program's number and mode among a link's attributes (pure).
fn read(link: &[u8]) -> Option<(u32, Option<&'static str>)> {
    let nested = attribute(link, IFLA_XDP)?;
    let mut id = None;
    let mut mode = None;
    for (kind, value) in attributes(nested) {
        match kind {
            IFLA_XDP_ATTACHED => {
                mode = match *value.first()? {
                    ATTACHED_DRV => Some("native"),
                    ATTACHED_SKB => Some("generic"),
                    _ => None,
                };
            }
            // The latter where there are several: any of them is in the way.
            IFLA_XDP_PROG_ID => id = Some(value),
            _ if IFLA_XDP_PROG_IDS.contains(&kind) => id = id.or(Some(value)),
            _ => {}
        }
    }
    let id = u32::from_ne_bytes(id?.try_into().ok()?);
    (id != 0).then_some((id, mode))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn encoded(kind: u16, value: &[u8]) -> Vec<u8> {
        let length = (4 + value.len()) as u16;
        let mut bytes = [length.to_ne_bytes(), kind.to_ne_bytes()].concat();
        bytes.extend(value);
        bytes.resize(bytes.len().next_multiple_of(4), 0);
        bytes
    }

    fn message(xdp: &[u8]) -> Vec<u8> {
        // A name before it, of a length that needs padding.
        let mut bytes = encoded(3, b"eth0\0");
        bytes.extend(encoded(IFLA_XDP | 0x8000, xdp));
        bytes
    }

    #[test]
    fn reads_the_program_of_a_link() {
        let native = [encoded(IFLA_XDP_ATTACHED, &[1]), encoded(4, &77_u32.to_ne_bytes())];
        let generic = [encoded(IFLA_XDP_ATTACHED, &[2]), encoded(4, &78_u32.to_ne_bytes())];
        let none = encoded(IFLA_XDP_ATTACHED, &[0]);
        let both = [encoded(IFLA_XDP_ATTACHED, &[4]), encoded(7, &79_u32.to_ne_bytes())];
        assert_eq!(read(&message(&native.concat())), Some((77, Some("native"))));
        assert_eq!(read(&message(&generic.concat())), Some((78, Some("generic"))));
        assert_eq!(read(&message(&none)), None);
        assert_eq!(read(&message(&both.concat())), Some((79, None)));
    }

    #[test]
    fn a_message_cut_short_says_nothing() {
        let whole = message(&encoded(4, &77_u32.to_ne_bytes()));
        for length in 0..whole.len() {
            assert_eq!(read(&whole[..length]), None, "{length} octets");
        }
    }

    #[test]
    fn loopback_has_none() {
        assert_eq!(read(&netlink::link("lo").unwrap()), None);
        assert!(netlink::link("no-such-interface").is_err());
    }
}
