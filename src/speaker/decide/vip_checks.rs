//! Whether clients reach the VIPs (pure): other nodes ask for them on the link, as clients do.
//!
//! A node cannot know by itself whether the answers of its programs leave its network card. Some
//! drivers accept an XDP program and then drop what it sends. So each VIP is asked for by other nodes
//! now and then. They publish the VIPs that are not answered, and the holder changes the mode of its
//! interface.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use herald_announcer::{Hearers, Liveness, MacAddr, Target};
use herald_leader_election::{ClaimKey, NodeName};

use super::askers::Askers;
use super::knowledge::{ByVip, Knowledge};
use crate::desired::Vip;
use crate::facts::Facts;

/// The time from an answer to the next request for the VIP.
const INTERVAL: Duration = Duration::from_secs(10);
/// A node sends one request in this time, however many VIPs there are: every host receives them.
const SPACING: Duration = Duration::from_millis(100);

/// What is known about the VIPs and the nodes that ask for them.
pub(super) struct Reachability<'a> {
    pub known: &'a Knowledge<'a>,
    pub facts: &'a BTreeMap<NodeName, Facts>,
    pub askers: Askers<'a>,
}

impl Reachability<'_> {
    /// The VIPs of other nodes that this node asks for, each with the MAC that must answer. Not those that were
    /// never announced: their holder first makes sure that nobody else uses them. None while the election does
    /// not go on: then every holder is silent, and not by a fault of its interface.
    pub fn asked(
        &self,
        vips: &BTreeMap<IpAddr, Arc<Vip>>,
        announced: &BTreeSet<IpAddr>,
    ) -> BTreeMap<IpAddr, Target> {
        let Self { known, facts, askers } = self;
        if !known.has_session {
            return BTreeMap::new();
        }
        let known_to_be_announced = vips.iter().filter(|(vip, _)| announced.contains(*vip));
        let of_others = known_to_be_announced.filter_map(|(vip, wanted)| {
            let holder = known.view.holder(&ClaimKey::Vip(*vip)).filter(|it| *it != known.me)?;
            let is_mine = || askers.of(*vip, holder).contains(&known.me);
            let mac = holders_mac(*vip, wanted, holder, facts.get(holder)?)?;
            (known.view.is_alive(holder) && is_mine()).then_some((*vip, mac))
        });
        let of_others: Vec<_> = of_others.collect();
        let count = u32::try_from(of_others.len()).unwrap_or(u32::MAX);
        let interval = INTERVAL.max(SPACING.saturating_mul(count));
        let target = |(place, (vip, mac))| {
            let (hearers, delay) = (Hearers::Everybody, SPACING.saturating_mul(place));
            (vip, Target { mac, hearers, delay, interval })
        };
        (1..).zip(of_others).map(target).collect()
    }

    /// Those of them that were not answered.
    pub fn unanswered(&self, asked: &BTreeMap<IpAddr, Target>) -> BTreeSet<IpAddr> {
        let is_unanswered =
            |vip: &&IpAddr| self.known.heard.liveness.get(vip) == Some(&Liveness::Gone);
        asked.keys().filter(is_unanswered).copied().collect()
    }

    /// The VIPs of this node for which nobody who asks gets an answer.
    pub fn unanswered_here(&self, announced: &ByVip) -> BTreeSet<IpAddr> {
        announced.keys().filter(|vip| self.has_failed(**vip) == Some(true)).copied().collect()
    }

    /// Whether nobody who asks for a VIP of this node gets an answer. None: nobody asks.
    fn has_failed(&self, vip: IpAddr) -> Option<bool> {
        let askers = self.askers.of(vip, self.known.me);
        let is_silent = || askers.iter().all(|node| is_unanswered(vip, &self.facts[*node]));
        (!askers.is_empty()).then(is_silent)
    }

    /// Interfaces of this node on which none of its VIPs is answered, as far as other nodes ask. `comes_through`
    /// tells whether packets of an address family (IPv4 if true) do come through one: if those of
    /// the other family do, the programs answer, and the network loses the questions.
    pub fn unreachable(
        &self,
        announced: &ByVip,
        comes_through: impl Fn(&str, bool) -> bool,
    ) -> BTreeSet<String> {
        let Self { known, facts, .. } = self;
        let (mut failed, mut works) = (BTreeSet::new(), BTreeSet::new());
        for (vip, interfaces) in announced {
            let Some(has_failed) = self.has_failed(*vip) else { continue };
            let ours = facts.get(known.me).into_iter().flat_map(|facts| &facts.interfaces);
            let near = ours.filter(|it| interfaces.contains(&it.name) && it.is_in_network_of(*vip));
            let names = near.map(|interface| interface.name.clone());
            match has_failed {
                true => failed.extend(names.filter(|name| !comes_through(name, vip.is_ipv6()))),
                false => works.extend(names),
            }
        }
        failed.difference(&works).cloned().collect()
    }
}

/// Whether a node with these facts asked for the VIP without getting an answer.
fn is_unanswered(vip: IpAddr, facts: &Facts) -> bool {
    facts.unanswered.as_ref().is_some_and(|unanswered| unanswered.contains(&vip))
}

/// The MAC with which the holder answers for the VIP in the network of the VIP.
fn holders_mac(vip: IpAddr, wanted: &Vip, holder: &NodeName, facts: &Facts) -> Option<MacAddr> {
    let eligible = wanted.eligible.get(holder)?;
    let mut interfaces = facts.interfaces.iter();
    let is_meant = |name: &String| eligible.contains(name);
    let interface = interfaces.find(|it| is_meant(&it.name) && it.is_in_network_of(vip))?;
    interface.mac().map(MacAddr)
}

#[cfg(test)]
mod tests {
    use herald_leader_election::View;

    use super::*;
    use crate::election::records::announced_key;
    use crate::facts::Forwarding;
    use crate::fixture::{VIP, assigned, claimed, links, mac, node, observed, view, vip_key};
    use crate::interfaces::mode_fallback::Unreached;
    use crate::speaker::decide::tests::{clear, decide, knowledge};
    use crate::speaker::decide::{Decision, Heard};

    fn decision(me: u8, view: &View, liveness: &[(IpAddr, Liveness)]) -> Decision {
        let interfaces = BTreeMap::from([("eth0".to_owned(), Forwarding::Programs)]);
        let heard = Heard { liveness: Arc::new(liveness.iter().copied().collect()), ..clear() };
        decide(&knowledge(
            &node(me),
            &observed(),
            &Arc::new(view.clone()),
            &links(me),
            &interfaces,
            &heard,
        ))
    }

    /// Node 1 holds the VIP. These nodes have published that it was not answered.
    fn held(unanswered_by: &[u8]) -> View {
        let mut view = claimed(assigned(view(1)), vip_key(), 1);
        view.records.insert(announced_key(VIP.into()), vec![]);
        for n in unanswered_by {
            let session = view.sessions.get_mut(&node(*n)).unwrap();
            let unanswered = Some(BTreeSet::from([VIP.into()]));
            let facts = Facts { unanswered, ..Facts::decode(&session.facts) };
            session.facts = facts.encode().into();
        }
        view
    }

    #[test]
    fn the_other_nodes_ask_for_a_vip_and_publish_that_it_is_not_answered() {
        let view = held(&[]);
        assert!(decision(1, &view, &[]).asked.is_empty(), "nobody asks itself");
        for n in [2, 3] {
            let asked = decision(n, &view, &[]).asked;
            let macs: Vec<_> = asked.iter().map(|(vip, target)| (*vip, target.mac)).collect();
            assert_eq!(macs, [(VIP.into(), MacAddr(mac(1)))]);
            for (liveness, is_published) in
                [(Liveness::Unknown, false), (Liveness::Alive, false), (Liveness::Gone, true)]
            {
                let published = decision(n, &view, &[(VIP.into(), liveness)]).facts.unanswered;
                assert_eq!(published.unwrap().contains(&VIP.into()), is_published, "{liveness:?}");
            }
        }
    }

    #[test]
    fn nobody_asks_while_the_election_stands_still() {
        let (view, me, links) = (Arc::new(held(&[])), node(2), links(2));
        let interfaces = BTreeMap::from([("eth0".to_owned(), Forwarding::Programs)]);
        let clear = clear();
        let observed = observed();
        let asked = |has_session| {
            let known = knowledge(&me, &observed, &view, &links, &interfaces, &clear);
            decide(&Knowledge { has_session, ..known }).asked
        };
        assert!(!asked(true).is_empty());
        assert!(asked(false).is_empty());
    }

    #[test]
    fn an_interface_is_unreachable_only_if_everybody_who_asks_says_so() {
        let unreachable = |unanswered_by| decision(1, &held(unanswered_by), &[]).unreachable;
        assert_eq!(unreachable(&[]), BTreeMap::new());
        assert_eq!(unreachable(&[3]), BTreeMap::new(), "the fault may be that of node 3");
        let eth0 = BTreeMap::from([("eth0".to_owned(), Unreached::Vips)]);
        assert_eq!(unreachable(&[2, 3]), eth0);
        let unanswered = decision(1, &held(&[2, 3]), &[]).unanswered;
        assert_eq!(unanswered, BTreeSet::from([VIP.into()]));
    }

    #[test]
    fn a_node_alone_has_nobody_to_test_it() {
        let mut view = held(&[]);
        view.sessions.retain(|it, _| *it == node(1));
        let facts = crate::desired::facts(&view);
        assert_eq!(Askers::new(&view, &facts).of(VIP.into(), &node(1)), Vec::<&NodeName>::new());
        assert_eq!(decision(1, &view, &[]).unreachable, BTreeMap::new());
    }
}
