//! Interfaces whose driver takes native XDP but cannot be served by it, by the kind that the kernel
//! says they are, and cards that may lose their link when they get it (edge).

use std::fs;
use std::path::Path;

use super::mode::Cause;
use super::netlink::{self, attribute, text};

/// Why native XDP is of no use on an interface, if the kernel says that it is of such a kind. If it
/// does not say, native XDP is tried.
pub(super) fn unfit(interface: &str) -> Option<Cause> {
    if kind(&netlink::link(interface).ok()?).as_deref() == Some("bond") {
        return Some(Cause::Bond);
    }
    let index = netlink::index(interface).ok()?.to_ne_bytes();
    let is_its_vlan = |(_, link): &(u32, Vec<u8>)| {
        kind(link).as_deref() == Some("vlan") && attribute(link, libc::IFLA_LINK) == Some(&index)
    };
    netlink::links().ok()?.iter().any(is_its_vlan).then_some(Cause::Vlans)
}

/// Whether the interface may lose its link for a second or more when native XDP comes or goes: drivers of
/// network cards start the card anew to give XDP its own queues (ixgbe, igc and mlx5, for example). An
/// interface without a device is virtual and has no link to lose, and virtio_net keeps its own.
pub(super) fn may_lose_link(interface: &str) -> bool {
    let driver = Path::new("/sys/class/net").join(interface).join("device/driver");
    let driver = fs::read_link(driver).ok();
    let name = driver.as_deref().and_then(Path::file_name);
    name.is_some_and(|name| name != "virtio_net")
}

/// The kind of a virtual interface, by its attributes (pure); none of a card.
fn kind(link: &[u8]) -> Option<String> {
    const IFLA_LINKINFO: u16 = 18;
    const IFLA_INFO_KIND: u16 = 1;
    text(attribute(attribute(link, IFLA_LINKINFO)?, IFLA_INFO_KIND)?)
}
