//! Which nodes test whether packets come through the data planes of others, and what follows (pure).
//! [`herald_announcer::path`] has the tests themselves.
//!
//! A test packet must find the same Service port on all nodes on its way. So each node computes, for
//! each interface of the cluster, who tests it and which third node answers, and all compute the same.
//! While their views differ for a moment, packets get lost; that is why a node needs some time to
//! believe a fault.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use herald_announcer::path::{CONNECTION_PORT, PORT, test_address, test_port};
use herald_announcer::{MacAddr, Path, PathFault, Tested, Way};
use herald_ebpf::{Backend, Picture, Policy, Protocol, ServicePort};
use herald_leader_election::NodeName;

use super::knowledge::Knowledge;
use super::picture::addresses;
use crate::facts::{Facts, Interface, PathReport};

/// How many nodes test an interface. With one alone, its own fault would look like the other's.
const TESTERS: usize = 2;
/// The time between two tests of an address. With IPv4 and IPv6 an interface has two.
const INTERVAL: Duration = Duration::from_secs(20);

/// A test of an interface of this node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PathTest {
    pub interface: String,
    /// The address that is tested.
    pub address: IpAddr,
    /// The node that tests it.
    pub by: NodeName,
    /// What it found: nothing yet, no fault, or a fault.
    pub result: Option<Option<PathFault>>,
}

/// What is known about the nodes.
pub(super) struct Paths<'a> {
    pub known: &'a Knowledge<'a>,
    pub facts: &'a BTreeMap<NodeName, Facts>,
    /// Addresses of Services. An interface can have one although it is not the node's own.
    pub is_vip: &'a dyn Fn(IpAddr) -> bool,
}

/// A speaker at an address.
#[derive(Clone, Copy, Debug)]
struct Speaker<'a> {
    node: &'a NodeName,
    interface: &'a Interface,
    address: IpAddr,
}

/// A speaker that tests an interface, and the one that answers what the interface sends on, if there
/// is one.
#[derive(Clone, Copy, Debug)]
struct Tester<'a> {
    speaker: Speaker<'a>,
    third: Option<Speaker<'a>>,
}

impl<'a> Paths<'a> {
    /// The nodes that this one tests, and whom it answers.
    pub fn tested(&self) -> Tested {
        let mut tested = Tested::default();
        for target in self.programmed() {
            if target.node == self.known.me {
                tested.own.insert(target.address);
                continue;
            }
            let testers = self.testers(&target);
            let ours = testers.iter().find(|tester| tester.speaker.node == self.known.me);
            let path = ours.and_then(|ours| self.path(&target, ours));
            tested.paths.extend(path.map(|path| (target.address, path)));
        }
        let speakers = self.facts.iter().flat_map(|(node, facts)| self.speakers(node, facts));
        let others = speakers.filter(|speaker| speaker.node != self.known.me);
        tested.speakers = others.map(|speaker| speaker.address).collect();
        tested
    }

    /// Adds the Service ports that tests need: those of this node itself, and those of each node to which
    /// it sends test packets on.
    pub fn add_services(&self, picture: &mut Picture) {
        let mut services = BTreeMap::<ServicePort, BTreeSet<Backend>>::new();
        let mut add = |speaker: &Speaker<'_>| {
            let Some(node_mac) = speaker.interface.mac() else { return };
            let vip = test_address(speaker.address);
            let port = test_port(speaker.address);
            for (protocol, own) in [(Protocol::Udp, PORT), (Protocol::Tcp, CONNECTION_PORT)] {
                let backend = Backend {
                    address: SocketAddr::new(speaker.address, own),
                    node_mac,
                    is_local: speaker.node == self.known.me,
                };
                let port = ServicePort { vip, port, protocol };
                services.entry(port).or_default().insert(backend);
            }
        };
        for ours in self.programmed().filter(|speaker| speaker.node == self.known.me) {
            add(&ours);
            for tester in self.testers(&ours) {
                add(&tester.speaker);
                tester.third.iter().for_each(&mut add);
            }
        }
        // The nodes themselves ask.
        let policy = Arc::new(Policy { from_inside: true, ..Policy::default() });
        picture.policies.extend(services.keys().map(|port| (*port, Arc::clone(&policy))));
        picture.services.extend(services.into_iter().map(|(port, set)| (port, Arc::new(set))));
    }

    /// What this node found out about those that it tests.
    pub fn reports(&self, tested: &Tested) -> BTreeMap<IpAddr, PathReport> {
        let report = |address: &IpAddr| {
            let state = self.known.heard.paths.get(address)?;
            let fault = state.fault.map(Into::into);
            Some((*address, PathReport { attachment: state.attachment, fault }))
        };
        tested.paths.keys().filter_map(report).collect()
    }

    /// Interfaces of this node through which packets do not come, as everybody says who tests them. Where those
    /// of one address family come, the programs work, and the network loses the others.
    pub fn faults(&self) -> BTreeMap<String, PathFault> {
        let mut agreed = BTreeMap::<String, Option<PathFault>>::new();
        for ours in self.programmed().filter(|speaker| speaker.node == self.known.me) {
            // The least that all agree on.
            let results = self.results(&ours).into_iter().map(|(_, result)| result.flatten());
            let Some(least) = results.min() else { continue };
            let all = agreed.entry(ours.interface.name.clone()).or_insert(least);
            *all = least.min(*all);
        }
        agreed.into_iter().filter_map(|(name, fault)| Some((name, fault?))).collect()
    }

    /// Whether somebody's packets of an address family come through an interface of this node.
    pub fn comes_through(&self, interface: &str, is_v4: bool) -> bool {
        let ours = self.programmed().filter(|speaker| {
            speaker.node == self.known.me
                && speaker.interface.name == interface
                && speaker.address.is_ipv4() == is_v4
        });
        let mut results = ours.flat_map(|ours| self.results(&ours));
        results.any(|(_, result)| result == Some(None))
    }

    /// The tests of this node.
    pub fn tests(&self) -> Vec<PathTest> {
        let ours = self.programmed().filter(|speaker| speaker.node == self.known.me);
        let tests = ours.flat_map(|Speaker { interface, address, .. }| {
            let results = self.results(&Speaker { node: self.known.me, interface, address });
            results.into_iter().map(move |(by, result)| {
                let (interface, by) = (interface.name.clone(), by.clone());
                PathTest { interface, address, by, result }
            })
        });
        tests.collect()
    }

    fn results(&self, ours: &Speaker<'a>) -> Vec<(&'a NodeName, Option<Option<PathFault>>)> {
        let result = |tester: Tester<'a>| {
            let node = tester.speaker.node;
            let reports = self.facts[node].paths.as_ref();
            let report = reports.and_then(|reports| reports.get(&ours.address));
            let is_current =
                |report: &&PathReport| Some(report.attachment) == ours.interface.attachment;
            let fault = |report: &PathReport| report.fault.as_ref().and_then(|it| it.known());
            (node, report.filter(is_current).map(fault))
        };
        self.testers(ours).into_iter().map(result).collect()
    }

    /// All addresses of living speakers whose interfaces have the programs.
    fn programmed(&self) -> impl Iterator<Item = Speaker<'a>> {
        let speakers = self.facts.iter().flat_map(|(node, facts)| self.speakers(node, facts));
        speakers.filter(|speaker| speaker.interface.attachment.is_some())
    }

    /// The addresses of a node, if its speaker lives and knows the tests.
    fn speakers(&self, node: &'a NodeName, facts: &'a Facts) -> Vec<Speaker<'a>> {
        if facts.paths.is_none() || !self.known.view.is_alive(node) {
            return Vec::new();
        }
        let speakers = facts.interfaces.iter().flat_map(|interface| {
            let (v4, v6) = addresses(interface, self.is_vip);
            let both = [v4.map(IpAddr::from), v6.map(IpAddr::from)].into_iter().flatten();
            both.map(move |address| Speaker { node, interface, address })
        });
        speakers.collect()
    }

    /// Who tests a node at an address. Where nothing is sent on there is nothing to test but the VIPs,
    /// and the network may refuse the tests as it refuses replies.
    fn testers(&self, target: &Speaker<'a>) -> Vec<Tester<'a>> {
        if target.interface.own_pods {
            return Vec::new();
        }
        let mut near = Vec::new();
        for (node, facts) in self.facts.iter().filter(|(node, _)| *node != target.node) {
            let is_near = |speaker: &Speaker<'_>| {
                speaker.address.is_ipv4() == target.address.is_ipv4()
                    && speaker.interface.is_in_network_of(target.address)
            };
            near.extend(self.speakers(node, facts).into_iter().find(is_near));
        }
        if near.is_empty() {
            return Vec::new();
        }
        // Neighbouring addresses are tested by different nodes.
        let first = usize::from(test_port(target.address)) % near.len();
        near.rotate_left(first);
        let answers = |speaker: &&Speaker<'_>| speaker.interface.attachment.is_some();
        let third = |tester: &Speaker<'_>| {
            near.iter().filter(answers).find(|third| third.node != tester.node).copied()
        };
        let testers = near.iter().take(TESTERS);
        testers.map(|speaker| Tester { speaker: *speaker, third: third(speaker) }).collect()
    }

    fn path(&self, target: &Speaker<'a>, ours: &Tester<'a>) -> Option<Path> {
        let Tester { speaker, third } = ours;
        let link = self.known.links.by_name.get(&speaker.interface.name)?;
        let mut ports = BTreeMap::from([
            (Way::Direct, test_port(target.address)),
            (Way::Returned, test_port(speaker.address)),
        ]);
        if let Some(third) = third {
            let port = test_port(third.address);
            ports.extend([(Way::Relayed, port), (Way::Connected, port)]);
        }
        Some(Path {
            mac: MacAddr(target.interface.mac()?),
            interface: (link.index, MacAddr(speaker.interface.mac()?)),
            source: speaker.address,
            ports,
            attachment: target.interface.attachment?,
            interval: INTERVAL,
        })
    }
}

#[cfg(test)]
mod tests;
