//! Edge: the machine's network interfaces and their addresses, watched by netlink.
//!
//! After every event all links and addresses are listed again. So the state is right even if an
//! event is lost (ENOBUFS), has only some attributes (wireless drivers send RTM_NEWLINK with two),
//! or is of the bridge family (RTM_DELLINK then means "left the bridge"). [`watch()`] must never
//! return before the first list is complete. The pure functions at the end of the file read the
//! messages of the kernel.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use futures_util::StreamExt;
use futures_util::stream::TryStreamExt;
use ipnetwork::IpNetwork;
use rtnetlink::packet_core::NetlinkMessage;
use rtnetlink::packet_route::RouteNetlinkMessage;
use rtnetlink::packet_route::address::{AddressAttribute, AddressHeaderFlags, AddressMessage};
use rtnetlink::packet_route::link::{
    InfoPortKind, LinkAttribute, LinkFlags, LinkInfo, LinkLayerType, LinkMessage,
};
use rtnetlink::sys::SocketAddr;
use rtnetlink::{Handle, MulticastGroup};
use tokio::sync::watch;
use tokio::task::{JoinHandle, JoinSet};

use crate::error::Error;
use crate::wire::MacAddr;

/// One network interface.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Link {
    /// Its name, like `eth0`.
    pub name: String,
    /// Its index. An interface that is deleted and created again has a new one.
    pub index: u32,
    /// Its Ethernet address, if it is an Ethernet device.
    pub mac: Option<MacAddr>,
    /// Of a bond: the other MACs that its ports have. In the modes balance-tlb and balance-alb it sends from them too.
    pub port_macs: Vec<MacAddr>,
    /// The administrator wants it up.
    pub up: bool,
    /// There is a link to the other end. Never while the interface is down.
    pub carrier: bool,
    /// Largest packet in octets.
    pub mtu: u32,
    /// The loopback interface.
    pub is_loopback: bool,
    /// It belongs to a bridge, a bond or similar, which receives the packets in its place.
    pub is_enslaved: bool,
    /// ARP is switched off on it.
    pub no_arp: bool,
    /// Its own addresses with their subnets, in order. An IPv6 address that is still tested for
    /// duplicates, or has failed this test, is not the machine's (RFC 4862 section 5.4).
    pub addresses: Vec<IpNetwork>,
    /// Those of them that the network is about to take away (RFC 4862 section 5.5.4).
    pub deprecated: Vec<IpNetwork>,
}

impl Link {
    /// Whether neighbours can be asked and answered here.
    pub const fn is_usable(&self) -> bool {
        self.up && self.carrier && !self.is_enslaved && !self.no_arp
    }

    /// An Ethernet interface that is up, with a carrier and the usual MTU, and no addresses.
    pub fn ethernet(name: impl Into<String>, index: u32, mac: MacAddr) -> Self {
        Self {
            name: name.into(),
            index,
            mac: Some(mac),
            port_macs: Vec::new(),
            up: true,
            carrier: true,
            mtu: 1500,
            is_loopback: false,
            is_enslaved: false,
            no_arp: false,
            addresses: Vec::new(),
            deprecated: Vec::new(),
        }
    }

    /// The address from which this machine asks for another one in the same network; none of a Service.
    pub fn own_address_near(&self, ip: IpAddr, is_vip: impl Fn(IpAddr) -> bool) -> Option<IpAddr> {
        let near = self.addresses.iter().filter(|own| own.contains(ip) && own.ip() != ip);
        near.map(IpNetwork::ip).find(|own| !is_vip(*own))
    }
}

/// All network interfaces.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Links {
    /// The interfaces by name.
    pub by_name: BTreeMap<String, Link>,
}

impl Links {
    /// The interface that has the address.
    pub fn with_address(&self, ip: IpAddr) -> Option<&Link> {
        self.by_name.values().find(|link| link.addresses.iter().any(|own| own.ip() == ip))
    }

    /// The interfaces with a subnet that contains the address, by name.
    pub fn with_subnet_of(&self, ip: IpAddr) -> impl Iterator<Item = &Link> {
        self.by_name.values().filter(move |link| link.addresses.iter().any(|own| own.contains(ip)))
    }
}

/// Starts the watch. The receiver has a complete list from the start. The task ends only with an
/// error, or when all receivers are dropped.
///
/// # Errors
/// The kernel refuses the sockets or the first dump.
pub async fn watch() -> Result<(watch::Receiver<Arc<Links>>, JoinHandle<Result<(), Error>>), Error>
{
    // The subscription starts before the first list, so that no change between them is missed.
    // There are two sockets, because many events must not make the buffer for the lists overflow.
    let groups = [MulticastGroup::Link, MulticastGroup::Ipv4Ifaddr, MulticastGroup::Ipv6Ifaddr];
    let (listening, _, events) =
        rtnetlink::new_multicast_connection(&groups).map_err(Error::OpenNetlink)?;
    let (asking, handle, _) = rtnetlink::new_connection().map_err(Error::OpenNetlink)?;
    let mut connections = JoinSet::new();
    connections.spawn(listening);
    connections.spawn(asking);
    let first = dump(&handle).await?;
    let (sender, receiver) = watch::channel(Arc::new(first));
    Ok((receiver, tokio::spawn(follow(sender, handle, events, connections))))
}

async fn follow(
    sender: watch::Sender<Arc<Links>>,
    handle: Handle,
    mut events: impl futures_util::Stream<Item = Event> + Unpin,
    mut connections: JoinSet<()>,
) -> Result<(), Error> {
    loop {
        tokio::select! {
            () = sender.closed() => return Ok(()),
            event = events.next() => {
                if event.is_none() {
                    return Err(Error::NetlinkEnded);
                }
            }
            _ = connections.join_next() => return Err(Error::NetlinkEnded),
        }
        // One list is enough for all events that have already arrived.
        while let Some(event) = futures_util::FutureExt::now_or_never(events.next()) {
            if event.is_none() {
                return Err(Error::NetlinkEnded);
            }
        }
        let links = dump(&handle).await?;
        sender.send_if_modified(|current| {
            let changed = **current != links;
            if changed {
                *current = Arc::new(links);
            }
            changed
        });
    }
}

type Event = (NetlinkMessage<RouteNetlinkMessage>, SocketAddr);

async fn dump(handle: &Handle) -> Result<Links, Error> {
    let failed = |what| move |source| Error::List { what, source };
    let links: Vec<_> =
        handle.link().get().execute().try_collect().await.map_err(failed("links"))?;
    let addresses: Vec<_> =
        handle.address().get().execute().try_collect().await.map_err(failed("addresses"))?;
    Ok(read_links(&links, &addresses))
}

fn read_links(links: &[LinkMessage], addresses: &[AddressMessage]) -> Links {
    let mut by_index: BTreeMap<u32, Link> =
        links.iter().filter_map(link).map(|link| (link.index, link)).collect();
    for (bond, mac) in links.iter().filter_map(port_of_bond) {
        if let Some(bond) = by_index.get_mut(&bond).filter(|bond| bond.mac != Some(mac)) {
            bond.port_macs.push(mac);
        }
    }
    for message in addresses {
        // The interface was deleted before the links were listed. The event for this will follow.
        if let Some(link) = by_index.get_mut(&message.header.index)
            && let Some(address) = address(message)
        {
            link.addresses.push(address);
            if message.header.flags.contains(AddressHeaderFlags::Deprecated) {
                link.deprecated.push(address);
            }
        }
    }
    let mut by_name = BTreeMap::new();
    for mut link in by_index.into_values() {
        link.addresses.sort();
        by_name.insert(link.name.clone(), link);
    }
    Links { by_name }
}

/// The index of the bond whose port an interface is, and the port's MAC.
fn port_of_bond(message: &LinkMessage) -> Option<(u32, MacAddr)> {
    let (mut bond, mut is_port) = (None, false);
    for attribute in &message.attributes {
        match attribute {
            LinkAttribute::Controller(index) => bond = Some(*index),
            LinkAttribute::LinkInfo(info) => {
                is_port = info.contains(&LinkInfo::PortKind(InfoPortKind::Bond))
            }
            _ => {}
        }
    }
    Some((bond.filter(|_| is_port)?, link(message)?.mac?))
}

fn link(message: &LinkMessage) -> Option<Link> {
    let flags = message.header.flags;
    let is_ethernet = message.header.link_layer_type == LinkLayerType::Ether;
    let mut name = None;
    let mut mac = None;
    let mut mtu = 0;
    let mut is_enslaved = false;
    for attribute in &message.attributes {
        match attribute {
            LinkAttribute::IfName(value) => name = Some(value.clone()),
            LinkAttribute::Address(octets) if is_ethernet => {
                mac = octets.as_slice().try_into().ok().map(MacAddr);
            }
            LinkAttribute::Mtu(value) => mtu = *value,
            LinkAttribute::Controller(index) => is_enslaved = *index != 0,
            _ => {}
        }
    }
    Some(Link {
        name: name?,
        index: message.header.index,
        mac,
        port_macs: Vec::new(),
        up: flags.contains(LinkFlags::Up),
        carrier: flags.contains(LinkFlags::LowerUp),
        mtu,
        is_loopback: flags.contains(LinkFlags::Loopback),
        is_enslaved,
        no_arp: flags.contains(LinkFlags::Noarp),
        addresses: Vec::new(),
        deprecated: Vec::new(),
    })
}

/// On a point-to-point link IFA_ADDRESS is the other end's and IFA_LOCAL our own; IPv6 has only
/// the former otherwise (linux/if_addr.h).
fn address(message: &AddressMessage) -> Option<IpNetwork> {
    let not_ours = AddressHeaderFlags::Tentative | AddressHeaderFlags::Dadfailed;
    if message.header.flags.intersects(not_ours) {
        return None;
    }
    let mut local = None;
    let mut other = None;
    for attribute in &message.attributes {
        match attribute {
            AddressAttribute::Local(ip) => local = Some(*ip),
            AddressAttribute::Address(ip) => other = Some(*ip),
            _ => {}
        }
    }
    IpNetwork::new(local.or(other)?, message.header.prefix_len).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ethernet(index: u32, name: &str, flags: LinkFlags) -> LinkMessage {
        let mut message = LinkMessage::default();
        message.header.index = index;
        message.header.link_layer_type = LinkLayerType::Ether;
        message.header.flags = flags;
        message.attributes = vec![
            LinkAttribute::IfName(name.to_owned()),
            LinkAttribute::Address(vec![2, 0, 0, 0, 0, index as u8]),
            LinkAttribute::Mtu(1500),
        ];
        message
    }

    fn own(index: u32, attributes: Vec<AddressAttribute>, prefix: u8) -> AddressMessage {
        let mut message = AddressMessage::default();
        message.header.index = index;
        message.header.prefix_len = prefix;
        message.attributes = attributes;
        message
    }

    fn ip(text: &str) -> IpAddr {
        text.parse().unwrap()
    }

    #[test]
    fn reads_a_link_with_its_addresses() {
        let mut port = ethernet(2, "eth0", LinkFlags::Up | LinkFlags::LowerUp);
        port.attributes.push(LinkAttribute::Controller(7));
        let mut addresses = [
            own(2, vec![AddressAttribute::Address(ip("fd00:1::11"))], 64),
            own(2, vec![AddressAttribute::Local(ip("192.168.1.11"))], 24),
            own(9, vec![AddressAttribute::Local(ip("192.168.9.9"))], 24),
        ];
        addresses[0].header.flags = AddressHeaderFlags::Deprecated;
        let expected = Link {
            name: "eth0".to_owned(),
            index: 2,
            mac: Some(MacAddr([2, 0, 0, 0, 0, 2])),
            port_macs: Vec::new(),
            up: true,
            carrier: true,
            mtu: 1500,
            is_loopback: false,
            is_enslaved: true,
            no_arp: false,
            addresses: vec!["192.168.1.11/24".parse().unwrap(), "fd00:1::11/64".parse().unwrap()],
            deprecated: vec!["fd00:1::11/64".parse().unwrap()],
        };
        let links = read_links(&[port], &addresses);
        assert_eq!(links.by_name.into_values().collect::<Vec<_>>(), [expected]);
    }

    #[test]
    fn an_address_that_is_tested_for_duplicates_is_not_ours_yet() {
        for flag in [AddressHeaderFlags::Tentative, AddressHeaderFlags::Dadfailed] {
            let mut tested = own(2, vec![AddressAttribute::Address(ip("fd00:1::11"))], 64);
            tested.header.flags = flag | AddressHeaderFlags::Permanent;
            let links = read_links(&[ethernet(2, "eth0", LinkFlags::Up)], &[tested]);
            assert_eq!(links.by_name["eth0"].addresses, []);
        }
    }

    #[test]
    fn asks_from_an_address_in_the_same_network_that_is_no_vip() {
        let mut link = Link::ethernet("eth0", 2, MacAddr([2, 0, 0, 0, 0, 2]));
        let own = ["10.0.0.1/8", "192.168.1.5/24", "192.168.1.11/24", "fd00:1::11/64"];
        link.addresses = own.map(|it| it.parse().unwrap()).to_vec();
        let near = |at: &str| link.own_address_near(ip(at), |it| it == ip("192.168.1.5"));
        assert_eq!(near("192.168.1.12"), Some(ip("192.168.1.11")));
        assert_eq!(near("fd00:1::12"), Some(ip("fd00:1::11")));
        assert_eq!(near("192.168.2.12"), None);
    }

    #[test]
    fn own_end_of_a_point_to_point_link_is_the_local_address() {
        let both = vec![
            AddressAttribute::Address(ip("10.0.0.2")),
            AddressAttribute::Local(ip("10.0.0.1")),
        ];
        let links = read_links(&[ethernet(2, "ppp0", LinkFlags::Up)], &[own(2, both, 32)]);
        assert!(links.with_address(ip("10.0.0.1")).is_some());
        assert!(links.with_address(ip("10.0.0.2")).is_none());
    }

    #[test]
    fn finds_links_by_address_and_by_subnet() {
        let links = read_links(
            &[ethernet(2, "eth0", LinkFlags::Up), ethernet(3, "eth1", LinkFlags::Up)],
            &[
                own(2, vec![AddressAttribute::Local(ip("192.168.1.11"))], 24),
                own(3, vec![AddressAttribute::Local(ip("192.168.2.11"))], 24),
            ],
        );
        let names =
            |at: &str| links.with_subnet_of(ip(at)).map(|l| l.name.as_str()).collect::<Vec<_>>();
        assert_eq!(names("192.168.2.240"), ["eth1"]);
        assert_eq!(names("192.168.3.240"), Vec::<&str>::new());
        assert_eq!(links.with_address(ip("192.168.1.11")).map(|l| l.index), Some(2));
    }

    #[test]
    fn an_infiniband_address_is_no_mac() {
        let mut message = ethernet(2, "ib0", LinkFlags::Up);
        message.header.link_layer_type = LinkLayerType::Infiniband;
        message.attributes.push(LinkAttribute::Address(vec![0; 20]));
        assert_eq!(read_links(&[message], &[]).by_name["ib0"].mac, None);
    }
}
