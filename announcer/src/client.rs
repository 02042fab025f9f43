//! A test client on the network (edge): a machine with a MAC and an address of its own, for some seconds, behind the
//! cable of this node. Policies, firewalls and the data plane take it for any client.
//!
//! It must never use an address that another machine answers for, and it changes nothing on this node.

use std::hash::{BuildHasher, RandomState};
use std::net::IpAddr;
use std::time::Duration;

use tokio::time::timeout;

use crate::announcement;
use crate::clock::boot_now;
use crate::error::Error;
use crate::exchange::{Exchange, Request};
use crate::question::Asker;
use crate::socket::{Kind, PacketSocket};
use crate::wire::{
    Arp, Ethernet, MacAddr, Ndp, NeighbourAdvertisement, Operation, ethernet, solicited_node,
};

/// A request is sent so many times while it is waited for.
const TRIES: u32 = 4;
/// For an answer to a probe. The address is one that nobody should have.
const PROBING: Duration = Duration::from_millis(400);
/// After an answer a second machine has this long to answer too.
const LINGER: Duration = Duration::from_millis(30);
/// Requests that begin in one tick, and that are under way at most.
const AT_ONCE: (usize, usize) = (8, 512);
const TICK: Duration = Duration::from_millis(2);

/// The client. `I` hands a frame to this node itself.
#[derive(Debug)]
pub struct Client<I> {
    own: Asker,
    has_address: bool,
    node: MacAddr,
    socket: PacketSocket,
    inject: I,
    random: u32,
}

/// An exchange under way: its place, when it is sent again, and when it ends.
struct Open(usize, Duration, Duration);

impl<I: Fn(&[u8])> Client<I> {
    /// Takes the first of these addresses that is free, at the interface with this index and MAC.
    ///
    /// # Errors
    /// If packet sockets are not allowed, or fail.
    pub async fn start(
        (ifindex, node): (u32, MacAddr),
        addresses: &[IpAddr],
        inject: I,
    ) -> Result<Option<Self>, Error> {
        let Some(&address) = addresses.first() else { return Ok(None) };
        // Locally administered, and always the same for one node.
        let [first, _, third, fourth, fifth, sixth] = node.0;
        let mac =
            MacAddr([if first == 0x4a { 0x4e } else { 0x4a }, 0x48, !third, fourth, fifth, sixth]);
        let socket = PacketSocket::open(ifindex, Kind::Client(mac))?;
        socket.receive_for(mac)?;
        let (own, random) = (Asker { address, mac }, RandomState::new().hash_one(address) as u32);
        let mut client = Self { own, has_address: false, node, socket, inject, random };
        for address in addresses {
            client.own.address = *address;
            if !client
                .ask(vec![Request::Probe], PROBING, || ())
                .await?
                .iter()
                .any(Exchange::is_done)
            {
                if let IpAddr::V6(address) = address {
                    client
                        .socket
                        .receive_for(MacAddr::of_ipv6_multicast(solicited_node(*address)))?;
                }
                client.has_address = true;
                client.send(Some(announcement::defence(*address, mac)));
                return Ok(Some(client));
            }
        }
        Ok(None)
    }

    /// The address that it has taken.
    pub const fn address(&self) -> IpAddr {
        self.own.address
    }

    /// Makes requests, many at once, and returns them in their order. `ended` is called once for each.
    ///
    /// # Errors
    /// If the socket fails.
    pub async fn ask(
        &mut self,
        requests: Vec<Request>,
        patience: Duration,
        ended: impl Fn(),
    ) -> Result<Vec<Exchange>, Error> {
        let (mut waiting, mut all, mut open) =
            (requests.into_iter(), Vec::<Exchange>::new(), Vec::new());
        let (mut buffer, mut tick) = ([0; 2048], Duration::ZERO);
        while waiting.len() > 0 || !open.is_empty() {
            let now = boot_now();
            if now >= tick {
                tick = now + TICK;
                for request in waiting.by_ref().take(AT_ONCE.0.min(AT_ONCE.1 - open.len())) {
                    self.random = self.random.wrapping_add(1);
                    open.push(Open(all.len(), now, now + patience));
                    all.push(Exchange::new(request, self.own, self.random));
                }
                for Open(place, ..) in open.extract_if(.., |Open(_, _, end)| *end <= now) {
                    self.send(all[place].last_frame());
                    ended();
                }
                for Open(place, again, end) in &mut open {
                    if all[*place].is_done() {
                        *end = (*end).min(now + LINGER);
                    } else if *again <= now {
                        *again = now + patience / TRIES;
                        self.send(all[*place].frame());
                    }
                }
            }
            let Ok(length) = timeout(TICK, self.socket.recv(&mut buffer)).await else { continue };
            let frame = &buffer[..length?];
            if Ethernet::parse(frame).is_ok_and(|it| it.source != self.own.mac) {
                self.send(self.reply(frame));
                open.iter().for_each(|Open(place, ..)| self.send(all[*place].receive(frame)));
            }
        }
        Ok(all)
    }

    /// Does what a switch would. A frame that cannot be sent is lost like any other.
    fn send(&self, frame: Option<Vec<u8>>) {
        let Some(frame) = frame else { return };
        let Ok(Ethernet { destination, .. }) = Ethernet::parse(&frame) else { return };
        if destination != self.node {
            let _ = self.socket.send(&frame);
        }
        if destination == self.node || destination.is_multicast() {
            (self.inject)(&frame);
        }
    }

    /// The answer to who asks for the client's address. A probe gets none: whoever wants the address may have it.
    fn reply(&self, frame: &[u8]) -> Option<Vec<u8>> {
        let (frame, Asker { address, mac }) =
            (Ethernet::parse(frame).ok().filter(|_| self.has_address)?, self.own);
        if frame.ether_type == ethernet::ARP {
            let Arp { operation, sender_mac, sender, target, .. } =
                Arp::parse(frame.payload).ok()?;
            let is_asked = operation == Operation::Request && target == address && sender != target;
            let operation = Operation::Reply;
            let reply = Arp {
                operation,
                sender_mac: mac,
                sender: target,
                target_mac: sender_mac,
                target: sender,
            };
            return (is_asked && !sender.is_unspecified()).then(|| reply.to_frame(sender_mac));
        }
        let Ndp::Solicitation(asked) = Ndp::parse(frame.payload).ok()? else { return None };
        let reply = NeighbourAdvertisement {
            source: asked.target,
            destination: asked.source,
            router: false,
            solicited: true,
            overrides: true,
            target: asked.target,
            target_mac: Some(mac),
        };
        (asked.target == address && !asked.source.is_unspecified())
            .then(|| reply.to_frame(mac, frame.source))
    }
}
