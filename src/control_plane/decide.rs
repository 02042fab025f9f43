//! Which node may answer for the control plane, and what this one has to do (pure).
//!
//! A node whose API server does not answer gives the address up if another one's does. One whose server says
//! that it is not ready waits a while before it does: usually it is the datastore, and then all servers say
//! so within a moment. If all of them fail, nothing changes.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use herald_announcer::{MacAddr, Neighbourhood};
use herald_leader_election::{BootTime, ClaimKey, Eligible, NodeName, View, Wanted};
use serde::{Deserialize, Serialize};

/// How an API server is, the best last.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Server {
    /// It does not answer.
    #[default]
    Silent,
    /// It answers, and says that it is not ready.
    NotReady,
    Ready,
}

/// How this node's API server is, and since when.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ServerState {
    pub server: Server,
    pub since: BootTime,
}

/// What a node tells the others.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Told {
    server: Server,
    /// From where it answers.
    mac: Option<[u8; 6]>,
}

/// What is known at one moment.
#[derive(Clone, Copy, Debug)]
pub struct Known<'a> {
    pub me: &'a NodeName,
    pub view: &'a View,
    pub vips: &'a [IpAddr],
    pub server: ServerState,
    pub mac: Option<MacAddr>,
    pub now: BootTime,
}

/// What follows.
#[derive(Debug, PartialEq, Eq)]
pub struct Decision {
    pub told: Told,
    pub wanted: Wanted,
    /// The addresses for which this node answers.
    pub held: BTreeSet<IpAddr>,
    /// What it gives up.
    pub released: Vec<ClaimKey>,
    /// When to decide again, if nothing happens before.
    pub look_at: Option<BootTime>,
}

/// For so long a server may say that it is not ready.
const PATIENCE: Duration = Duration::from_secs(3);

pub fn decide(known: &Known<'_>) -> Decision {
    let Known { me, view, vips, server: own, mac, now } = known;
    let told = Told { server: own.server, mac: mac.map(|mac| mac.0) };
    let mut servers: BTreeMap<&NodeName, Server> =
        others(me, view).map(|(node, told)| (node, told.server)).collect();
    let best_other = servers.values().max().copied();
    let is_late = *now >= own.since + PATIENCE;
    let gives_up = match own.server {
        Server::Ready => false,
        Server::NotReady => is_late && best_other == Some(Server::Ready),
        Server::Silent => best_other > Some(Server::Silent),
    };
    servers.insert(me, own.server);
    let best = servers.values().max().copied();
    let able = servers.into_iter().filter(|(_, server)| Some(*server) == best);
    let able: Eligible = able.map(|(node, _)| node.clone()).collect();
    let claims = vips.iter().map(|vip| (ClaimKey::Vip(*vip), able.clone())).collect();
    let ours = view.claims_of(me).map(|claim| claim.key);
    let (released, held): (Vec<_>, Vec<_>) =
        ours.partition(|key| gives_up || view.handovers.contains_key(key));
    let is_waiting = own.server == Server::NotReady && !is_late;
    Decision {
        told,
        wanted: Wanted { claims },
        held: held.into_iter().filter_map(address).collect(),
        released,
        look_at: is_waiting.then(|| own.since + PATIENCE),
    }
}

/// The other nodes' network cards: a late frame from one of them is no conflict.
pub fn peers(me: &NodeName, view: &View) -> Neighbourhood {
    let peers = others(me, view).filter_map(|(_, told)| told.mac.map(MacAddr));
    Neighbourhood { probed: BTreeMap::new(), peers: peers.collect() }
}

/// What the other nodes that run say.
fn others<'a>(me: &'a NodeName, view: &'a View) -> impl Iterator<Item = (&'a NodeName, Told)> {
    let sessions = view.sessions.values().filter(|it| it.node != *me && view.is_alive(&it.node));
    // A newer process may say more, and nothing that changes the meaning of this.
    sessions.map(|it| (&it.node, serde_json::from_slice(&it.facts).unwrap_or_default()))
}

fn address(key: ClaimKey) -> Option<IpAddr> {
    match key {
        ClaimKey::Vip(vip) => Some(vip),
        ClaimKey::Allocator => None,
    }
}

impl Told {
    /// For the other nodes.
    pub fn encode(&self) -> Vec<u8> {
        // Fails for no value of this type.
        serde_json::to_vec(self).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::{VIP, claimed, node, view, vip_key};

    const NOW: BootTime = BootTime(Duration::from_secs(100));

    /// Node 1 holds the address. Its server has been so for this long; those of nodes 2 and 3 are so.
    fn decided(own: Server, seconds: u64, others: [Server; 2]) -> Decision {
        let mut view = claimed(view(1), vip_key(), 1);
        for (n, server) in (2..).zip(others) {
            let told = Told { server, mac: Some([2, 0, 0, 0, 0, n]) };
            view.sessions.get_mut(&node(n)).unwrap().facts = told.encode().into();
        }
        let since = NOW.earlier(Duration::from_secs(seconds));
        let server = ServerState { server: own, since };
        let (me, vips) = (node(1), [VIP.into()]);
        decide(&Known { me: &me, view: &view, vips: &vips, server, mac: None, now: NOW })
    }

    #[test]
    fn gives_up_only_what_another_server_does_better() {
        use Server::{NotReady, Ready, Silent};
        for (own, seconds, others, gives_up) in [
            (Ready, 9, [Ready, Ready], false),
            (Silent, 0, [Ready, Silent], true),
            (Silent, 0, [Silent, NotReady], true),
            (Silent, 9, [Silent, Silent], false),
            (NotReady, 2, [Ready, Ready], false),
            (NotReady, 3, [Silent, Ready], true),
            (NotReady, 9, [NotReady, NotReady], false),
        ] {
            let decision = decided(own, seconds, others);
            let what = format!("{own:?} for {seconds} s, others {others:?}");
            assert_eq!(decision.released == [vip_key()], gives_up, "{what}");
            assert_eq!(decision.held.is_empty(), gives_up, "{what}");
        }
    }

    #[test]
    fn the_nodes_with_the_best_servers_may_take_it() {
        use Server::{NotReady, Ready, Silent};
        let able = |own, others| {
            let wanted = decided(own, 0, others).wanted;
            wanted.claims[&vip_key()].nodes().cloned().collect::<Vec<_>>()
        };
        assert_eq!(able(Ready, [Silent, Ready]), [node(1), node(3)]);
        assert_eq!(able(NotReady, [Silent, Silent]), [node(1)]);
        assert_eq!(able(Silent, [Silent, Silent]), [1, 2, 3].map(node));
    }

    #[test]
    fn looks_again_when_patience_ends() {
        let at = |server, seconds| decided(server, seconds, [Server::Ready; 2]).look_at;
        assert_eq!(at(Server::NotReady, 1), Some(NOW + Duration::from_secs(2)));
        assert_eq!((at(Server::NotReady, 3), at(Server::Ready, 1)), (None, None));
    }
}
