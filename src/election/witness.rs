//! Asks the network while the other one of two nodes is missing (edge): whether this node reaches its gateway, whether
//! the other machine runs, and whether anybody answers for a VIP. The election decides what follows.
//!
//! It must never report silence that this node could not have heard: the gateway answers before and after.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use herald_announcer::liveness_prober::answered;
use herald_announcer::{Error, Link, Links};
use herald_leader_election::{ClaimKey, Finding, Handle, Missing, View, Witness, clock};
use tokio::sync::watch;

use super::TwoNodes;
use crate::facts::Facts;
use crate::gateways;

/// Between two rounds of questions.
const PAUSE: Duration = Duration::from_millis(500);
/// So many VIPs are asked for: every host receives the questions.
const MOST_VIPS: usize = 8;

/// Runs until the process ends.
///
/// # Errors
///
/// If packet sockets are not allowed, or fail.
pub(crate) async fn run(
    election: Handle,
    links: watch::Receiver<Arc<Links>>,
    two_nodes: TwoNodes,
) -> Result<(), Error> {
    let mut last = None;
    loop {
        let missing = election.missing().await;
        let asked_at = clock::boot_now();
        let view = election.view().borrow().clone();
        let finding = ask(&links, &missing, &view, two_nodes).await?;
        election.witness(Witness { asked_at, finding });
        if last.replace(finding) != Some(finding) {
            tracing::info!(node = %missing.node, ?finding, "the other node is missing: asked the network");
        }
        tokio::time::sleep(PAUSE).await;
    }
}

async fn ask(
    links: &watch::Receiver<Arc<Links>>,
    missing: &Missing,
    view: &View,
    two_nodes: TwoNodes,
) -> Result<Finding, Error> {
    let before = links.borrow().clone();
    let near = |ip: &IpAddr, is_meant: fn(&Link) -> bool| {
        let mut links = before.by_name.values().filter(|link| is_meant(link));
        links.any(|link| link.addresses.iter().any(|own| own.contains(*ip) && own.ip() != *ip))
    };
    let can_ask = |ip: &IpAddr| near(ip, Link::is_usable);
    let node: BTreeSet<_> = addresses(missing, view).filter(can_ask).collect();
    let vips: BTreeSet<_> = vips(view).filter(can_ask).take(MOST_VIPS).collect();
    let mut gateways = gateways::read();
    // The other node may be this one's router.
    gateways.retain(|it| {
        two_nodes == TwoNodes::Gateway && !node.contains(it) && near(it, |link| !link.no_arp)
    });
    let is_connected = async || {
        let own = links.borrow().with_address(missing.own_address).map(|it| it.up && it.carrier);
        let answers = answered(links.clone(), &gateways, |it| !it.is_empty()).await?;
        let has_link = own == Some(true) || !node.is_empty();
        Ok::<_, Error>(has_link && (gateways.is_empty() || !answers.is_empty()))
    };
    if !is_connected().await? {
        return Ok(Finding::CutOff);
    }
    let answers = answered(links.clone(), &(&node | &vips), |it| !it.is_disjoint(&vips)).await?;
    let is_kept = |link: &Link| links.borrow().by_name.get(&link.name).is_some_and(Link::is_usable);
    let asks =
        |link: &&Link| link.addresses.iter().any(|own| node.iter().any(|it| own.contains(*it)));
    let are_kept = before.by_name.values().filter(|it| it.is_usable()).filter(asks).all(is_kept);
    Ok(if !answers.is_disjoint(&vips) {
        Finding::VipAnswered
    } else if !are_kept || !is_connected().await? {
        Finding::CutOff
    } else if answers.is_empty() && !node.is_empty() {
        Finding::NodeSilent
    } else if vips.is_empty() {
        Finding::NothingToAsk
    } else {
        Finding::VipsSilent
    })
}

/// All that is known of the other node: raft may have a cable of its own.
fn addresses(missing: &Missing, view: &View) -> impl Iterator<Item = IpAddr> {
    let facts = view.sessions.get(&missing.node).map(|session| Facts::decode(&session.facts));
    let published = facts.into_iter().flat_map(|it| it.interfaces).flat_map(|it| it.addresses);
    published.map(|network| network.ip()).chain([missing.address])
}

/// The VIPs that had a holder, those of the other node first; after an end in good order, all that ever had one. Not
/// those that a stranger uses: they are answered in any case.
fn vips(view: &View) -> impl Iterator<Item = IpAddr> {
    let in_use = view.sessions.values().flat_map(|session| Facts::decode(&session.facts).in_use);
    let in_use: BTreeSet<_> = in_use.collect();
    let all = view.claims.values().filter_map(|claim| match claim.key {
        ClaimKey::Vip(vip) if !in_use.contains(&vip) => {
            Some((claim.holder.as_ref().map(|(node, _)| *node == view.me), vip))
        }
        _ => None,
    });
    let (held, released): (BTreeSet<_>, _) = all.partition(|(is_mine, _)| is_mine.is_some());
    if held.is_empty() { released } else { held }.into_iter().map(|(_, vip)| vip)
}
