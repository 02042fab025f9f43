//! Has a test client try the VIPs, one in each network of this node (edge).
//!
//! Where the client cannot go a real one's way, it must say so and report no silence.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use anyhow::Context;
use futures_util::future::join_all;
use herald_announcer::client::Client;
use herald_announcer::exchange::{Exchange, Outcome, Request};
use herald_announcer::{MacAddr, mdns};
use herald_ebpf::Injector;

use super::waiting::{PATIENCE, Progress};
use crate::diagnose::{Way, words};
use crate::observed::Protocol;
use crate::status::{Mode, NetworkDetails, Report, ServiceDetails, Subnet, Vip};

/// For an answer to ARP or a neighbour solicitation.
const RESOLVING: Duration = Duration::from_millis(800);
/// Requests to a port for each node with pods beyond the first, and at most. One of three nodes is missed once in a
/// thousand times.
const REQUESTS: (usize, usize) = (8, 64);

type Ways = BTreeMap<IpAddr, Result<Way, String>>;

pub(super) struct Plan<'a> {
    pub report: &'a Report,
    pub network: &'a NetworkDetails,
    pub services: &'a [ServiceDetails],
    /// Addresses that somebody has given for the client.
    pub from: &'a [IpAddr],
    pub progress: &'a Progress,
}

/// What a request is about.
enum About {
    Port(Protocol, u16),
    Name(String),
}

impl Plan<'_> {
    pub async fn ways(&self) -> Ways {
        let (mut ways, mut by_subnet) = (Ways::new(), BTreeMap::<_, Vec<_>>::new());
        let held = self.report.vips.iter().filter(|vip| vip.holder.is_some());
        for vip in held.filter(|vip| self.services_at(vip).next().is_some()) {
            match self.subnet(vip) {
                Ok(place) => by_subnet.entry(place).or_default().push(vip),
                Err(why) => _ = ways.insert(vip.address, Err(why)),
            }
        }
        let all = by_subnet.iter().map(async |(place, vips)| {
            let found = self.try_all(&self.network.subnets[*place], vips).await;
            found.unwrap_or_else(|error| {
                vips.iter().map(|vip| (vip.address, Err(format!("{error:#}")))).collect()
            })
        });
        ways.extend(join_all(all).await.into_iter().flatten());
        ways
    }

    fn services_at(&self, vip: &Vip) -> impl Iterator<Item = &ServiceDetails> {
        self.services.iter().filter(|it| vip.service.split(',').any(|name| name == it.name))
    }

    /// The place of the network in which the VIP can be tried.
    fn subnet(&self, vip: &Vip) -> Result<usize, String> {
        let (node, subnets) = (&self.report.node, &self.network.subnets);
        let place = subnets.iter().position(|it| it.network.contains(vip.address));
        let place =
            place.ok_or_else(|| format!("{node} is not in its network; ask on another node"))?;
        let mut modes =
            self.report.datapath.iter().filter(|it| it.interface == subnets[place].interface);
        if vip.holder.as_ref() == Some(node) && modes.any(|it| it.mode == Mode::Native) {
            return Err(format!(
                "a test client on {node} does not reach XDP in its own driver; ask on another node"
            ));
        }
        Ok(place)
    }

    async fn try_all(&self, subnet: &Subnet, vips: &[&Vip]) -> anyhow::Result<Ways> {
        let injector =
            Injector::new(subnet.index).context("the test client needs the speaker's rights")?;
        let given: Vec<_> =
            self.from.iter().copied().filter(|it| subnet.network.contains(*it)).collect();
        let addresses = if given.is_empty() { &subnet.spare } else { &given };
        let client =
            Client::start((subnet.index, subnet.mac.parse()?), addresses, |it: &[u8]| {
                _ = injector.inject(it)
            });
        let mut client = client
            .await?
            .context("the test client has no free address; give it one with --from")?;
        // Who is asked learns where the client is.
        let asked = vips.iter().map(|vip| vip.address).chain(subnet.neighbours.iter().copied());
        let resolved =
            self.ask(&mut client, asked.map(Request::Resolve).collect(), RESOLVING).await?;
        let (of_vips, of_neighbours) = resolved.split_at(vips.len());
        let (mut ways, mut about, mut requests) = (BTreeMap::new(), Vec::new(), Vec::new());
        for (vip, found) in vips.iter().zip(of_vips) {
            let (from, resolved) = (client.address(), self.who(found));
            ways.insert(
                vip.address,
                Way { from, resolved, ports: BTreeMap::new(), names: BTreeMap::new() },
            );
            // Nothing goes to a machine that is no node.
            let node =
                found.by.iter().find(|mac| self.network.nodes.contains_key(&mac.to_string()));
            for (what, request) in node.map(|mac| self.requests(vip, *mac)).unwrap_or_default() {
                about.push((vip.address, what));
                requests.push(request);
            }
        }
        for ((vip, what), found) in
            about.into_iter().zip(self.ask(&mut client, requests, PATIENCE).await?)
        {
            let Some(way) = ways.get_mut(&vip) else { continue };
            match what {
                About::Port(protocol, port) => way
                    .ports
                    .entry((protocol, port))
                    .or_default()
                    .push((found.outcome, self.who(&found))),
                About::Name(name) => _ = way.names.insert(name, found.outcome == Outcome::Answered),
            }
        }
        let is_heard = of_neighbours.is_empty() || of_neighbours.iter().any(Exchange::is_done);
        let judged = ways.into_iter().map(|(vip, way)| {
            // What a pod of this node says is true all the same.
            let says_more = way.ports.values().flatten().map(|(it, _)| *it).min().is_some_and(|it| Outcome::Silent < it && it < Outcome::Accepted);
            let why = "no other machine answers the test client: this node is cut off, or a hypervisor or Wi-Fi drops a second MAC";
            (vip, if is_heard || says_more { Ok(way) } else { Err(why.to_owned()) })
        });
        Ok(judged.collect())
    }

    async fn ask(
        &self,
        client: &mut Client<impl Fn(&[u8])>,
        requests: Vec<Request>,
        patience: Duration,
    ) -> anyhow::Result<Vec<Exchange>> {
        self.progress.add(requests.len());
        Ok(client.ask(requests, patience, || self.progress.ended()).await?)
    }

    fn requests(&self, vip: &Vip, holder: MacAddr) -> Vec<(About, Request)> {
        let nodes: BTreeSet<_> =
            vip.backends.iter().filter(|it| it.used).map(|it| &it.node).collect();
        let count = (1 + nodes.len().saturating_sub(1) * REQUESTS.0).min(REQUESTS.1);
        let mut all = Vec::new();
        for port in self.services_at(vip).flat_map(|service| &service.ports) {
            let server = SocketAddr::new(vip.address, port.port);
            let (protocol, request) = match (port.protocol, words(port)) {
                (Some(it @ Protocol::Tcp), words) => (it, Request::Connect(server, holder, words)),
                (Some(it @ Protocol::Udp), Some(words)) => {
                    (it, Request::Send(server, holder, words))
                }
                _ => continue,
            };
            all.extend((0..count).map(|_| (About::Port(protocol, port.port), request.clone())));
        }
        let group = SocketAddr::new(mdns::group(vip.address), mdns::PORT);
        let names = self.report.names.iter().filter(|it| it.addresses.contains(&vip.address));
        all.extend(names.filter_map(|it| it.name.clone()).map(|name| {
            let request =
                Request::Send(group, MacAddr::of_multicast(group.ip()), mdns::question(&name));
            (About::Name(name), request)
        }));
        all
    }

    fn who(&self, exchange: &Exchange) -> Vec<String> {
        let macs = exchange.by.iter().map(ToString::to_string);
        let names: BTreeSet<_> =
            macs.map(|mac| self.network.nodes.get(&mac).cloned().unwrap_or(mac)).collect();
        names.into_iter().collect()
    }
}
