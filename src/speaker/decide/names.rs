//! What this node does about names (pure). The holder of a name's first address says it, and writes down what came of
//! that; the allocator does both for Services at the nodes' own addresses. Up to two other nodes test each of them.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use herald_announcer::mdns::{Host, NameState, Role, WantedNames};
use herald_leader_election::{ClaimKey, Guard, NodeName};

use super::askers::Askers;
use super::decision::{Decision, Put};
use super::knowledge::Knowledge;
use crate::election::records;
use crate::facts::Facts;
use crate::names::{self, Kept, MOST_TRIES, Name, NameReason};
use crate::status;

/// Adds the names to a decision about addresses.
pub(super) fn add(
    known: &Knowledge<'_>,
    facts: &BTreeMap<NodeName, Facts>,
    decision: &mut Decision,
) {
    let served = decision.current.iter().map(|(name, it)| (name, &it.addresses[..]));
    let served = served.filter(|(name, all)| !all.iter().any(|it| decision.denials.has(name, *it)));
    let wishes = names::wishes(known.observed, served, known.tenancy.names);
    let kept = records::names(&known.view.records);
    if wishes.is_empty() && kept.is_empty() {
        return;
    }
    let all = names::assign(known.observed, wishes, &kept);
    let context = Context { known, facts, decision, all: &all };
    let (wanted, puts) = (context.wanted(), context.puts(kept));
    decision.names = Arc::new(all.iter().map(|name| context.status(name)).collect());
    decision.said = Arc::new(wanted);
    decision.puts.extend(puts);
    for state in known.heard.names.values() {
        match state {
            NameState::Unheard(node) => _ = decision.facts.names_unheard.insert(node.clone()),
            NameState::NoSocket(why) => decision.facts.names_fault = Some(why.clone()),
            _ => {}
        }
    }
}

struct Context<'a> {
    known: &'a Knowledge<'a>,
    facts: &'a BTreeMap<NodeName, Facts>,
    decision: &'a Decision,
    all: &'a [Name],
}

impl Context<'_> {
    /// The names that are given, each with the claim whose holder says it.
    fn given(&self) -> impl Iterator<Item = (&Name, &Kept, ClaimKey)> {
        self.all
            .iter()
            .filter_map(|name| Some((name, name.result.as_ref().ok()?, self.claim(name)?)))
    }

    fn claim(&self, name: &Name) -> Option<ClaimKey> {
        let first = name.wish.addresses.first()?;
        Some(if self.decision.at_nodes.contains_key(first) {
            ClaimKey::Allocator
        } else {
            ClaimKey::Vip(*first)
        })
    }

    fn is_mine(&self, claim: ClaimKey) -> bool {
        match claim {
            ClaimKey::Vip(vip) => self.decision.announced.vips.contains_key(&vip),
            ClaimKey::Allocator => self.decision.allocates,
        }
    }

    /// This node's interfaces in the network of any of these addresses.
    fn near(&self, addresses: &BTreeSet<IpAddr>) -> BTreeSet<String> {
        let ours = self.decision.facts.interfaces.iter();
        let near = ours.filter(|it| addresses.iter().any(|address| it.is_in_network_of(*address)));
        near.map(|interface| interface.name.clone()).collect()
    }

    fn wanted(&self) -> WantedNames {
        let Self { known, facts, decision, .. } = self;
        let (askers, mut tested) = (Askers::new(known.view, facts), BTreeSet::new());
        let mut hosts = BTreeMap::new();
        for (Name { wish, .. }, kept, claim) in self.given() {
            let Some(first) = wish.addresses.first() else { continue };
            // Nobody will say it, so the last holder says goodbye.
            if decision.wanted.claims.get(&claim).is_none_or(|it| it.nodes().next().is_none()) {
                continue;
            }
            let role = match known.view.holder(&claim).filter(|_| known.has_session) {
                Some(_) if self.is_mine(claim) && kept.is_announced => Role::Continue,
                Some(_) if self.is_mine(claim) => Role::Take,
                Some(holder) if kept.is_announced && tested.insert(holder) => {
                    let tests = askers.of(*first, holder).contains(&known.me);
                    if tests { Role::Test(holder.to_string()) } else { Role::None }
                }
                _ => Role::None,
            };
            let announced = decision.announced.vips.get(first).cloned();
            let interfaces = announced.unwrap_or_else(|| self.near(&wish.addresses));
            let (addresses, services) = (wish.addresses.clone(), wish.services.clone());
            hosts.insert(kept.said(), Host { addresses, services, role, interfaces });
        }
        let networks = facts.values().flat_map(|it| &it.interfaces).flat_map(|it| &it.addresses);
        WantedNames { hosts, peers: networks.map(|network| network.ip()).collect() }
    }

    /// The records of this node's claims that differ from what should be kept.
    fn puts(&self, before: Vec<(Option<IpAddr>, Kept)>) -> BTreeMap<String, Put> {
        let mut lists = BTreeMap::<_, (Vec<_>, Vec<_>)>::new();
        for (vip, kept) in before {
            lists.entry(vip.map_or(ClaimKey::Allocator, ClaimKey::Vip)).or_default().0.push(kept);
        }
        for (_, kept, claim) in self.given().filter(|(.., claim)| self.is_mine(*claim)) {
            lists.entry(claim).or_default().1.push(self.next(kept));
        }
        let changed =
            lists.into_iter().filter(|(key, (before, now))| self.is_mine(*key) && before != now);
        let puts = changed.filter_map(|(key, (_, list))| {
            let guard = Guard { key, term: self.known.view.held(self.known.me, &key)?.term };
            Some((
                records::names_key(key),
                Put { value: Some(serde_json::to_vec(&list).ok()?), guard },
            ))
        });
        puts.collect()
    }

    /// What is to be kept after what the network has said.
    fn next(&self, kept: &Kept) -> Kept {
        match self.known.heard.names.get(&kept.said()) {
            Some(NameState::Announced) => Kept { is_announced: true, ..kept.clone() },
            Some(NameState::Conflict(other)) => {
                let (first, number) = kept.conflict.unwrap_or((*other, 1));
                let nodes = names::of_nodes(self.known.observed);
                let is_free = |said: String| {
                    !nodes.contains(&said) && self.all.iter().all(|it| it.wish.name != said)
                };
                let lost = Kept { is_announced: false, ..kept.clone() };
                let with = |number| Kept { conflict: Some((first, number)), ..lost.clone() };
                let next =
                    (number.saturating_add(1)..=MOST_TRIES).map(with).find(|it| is_free(it.said()));
                next.unwrap_or(lost)
            }
            _ => kept.clone(),
        }
    }

    fn status(&self, name: &Name) -> status::Name {
        let claim = self.claim(name).filter(|_| name.result.is_ok());
        let node = claim.and_then(|claim| self.known.view.holder(&claim));
        let fault = match &name.result {
            Ok(kept) => self.fault(kept, node),
            Err(refusal) => Some(refusal.clone()),
        };
        let said = name.result.as_ref().ok().filter(|kept| kept.is_announced && node.is_some());
        status::Name {
            wanted: name.wish.name.clone(),
            name: said.map(Kept::said),
            object: name.wish.object.to_string(),
            addresses: name.wish.addresses.iter().copied().collect(),
            services: name.wish.services.clone(),
            node: node.map(ToString::to_string),
            reason: fault.as_ref().map(|(reason, _)| (*reason).into()),
            detail: fault.map(|(_, detail)| detail).unwrap_or_default(),
        }
    }

    fn fault(&self, kept: &Kept, node: Option<&NodeName>) -> Option<(NameReason, String)> {
        let Some(node) = node else { return Some((NameReason::NotYet, String::new())) };
        let Self { known, facts, .. } = self;
        let here = known.heard.names.get(&kept.said()).filter(|_| node == known.me);
        let here =
            here.and_then(|it| if let NameState::NoSocket(why) = it { Some(why) } else { None });
        if let Some(why) = here.or(facts.get(node).and_then(|it| it.names_fault.as_ref())) {
            return Some((NameReason::NoSocket, format!("on {node}, {why}")));
        }
        if let Some((other, _)) = kept.conflict {
            return Some((NameReason::InUse, format!("{other} has it; use {}", kept.said())));
        }
        let deaf = facts.iter().filter(|(asker, it)| match *asker == known.me {
            true => known
                .heard
                .names
                .values()
                .any(|it| matches!(it, NameState::Unheard(of) if of == node.as_str())),
            false => known.view.is_alive(asker) && it.names_unheard.contains(node.as_str()),
        });
        let deaf: Vec<_> = deaf.map(|(asker, _)| asker.as_str()).collect();
        if !deaf.is_empty() {
            return Some((
                NameReason::Unheard,
                format!("{} got no answer from {node}", deaf.join(" and ")),
            ));
        }
        (!kept.is_announced).then(|| (NameReason::NotYet, String::new()))
    }
}
