//! Who has which name in the local network (pure). All nodes compute the same.
//!
//! A name must never go from one namespace to another while the first still asks for it. Who had it first stands in the
//! election's records (`kept`); among new ones the oldest object wins. `wishes` has who asks for what.

mod kept;
#[cfg(test)]
mod tests;
mod wishes;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use herald_reasons::reasons;

pub use self::kept::{Kept, MOST_TRIES};
pub use self::wishes::{Policy, Wish, wishes};
use crate::observed::Observed;

reasons! {
    /// Why clients cannot look a name up.
    pub enum NameReason {
        /// Another object had the name first.
        Taken = "name_taken" => "Choose another name, or take it off the other object.",
        /// The name is that of a node, or one that clients trust: localhost, wpad, isatap.
        Reserved = "name_reserved" => "Choose another name.",
        /// There is room for about 1,500 names, and for half of them in one namespace.
        TooMany = "too_many_names" => "Use a DNS server for so many names.",
        /// Another machine in the network has the name. Herald takes the name with a number, up to 9, and keeps that.
        InUse = "name_in_use"
            => "Choose another name. Or rename that machine, take the name off the object, and write it again.",
        /// The Ingress, Gateway or HTTPRoute has no address of Herald's in its status.
        NoAddress = "name_without_address"
            => "Have its controller publish the address of its Service: `kubectl get ingress,gateway -A` shows it.",
        /// No node says the name yet: its address has no holder, or that still asks whether the name is free.
        NotYet = "name_not_announced",
        /// Questions for the name get no answer in the network. Multicast gets lost: at a Wi-Fi access point, at a switch
        /// with IGMP snooping, or in a node's firewall.
        Unheard = "name_not_heard"
            => "Let UDP port 5353 in on the nodes. Switch client isolation and multicast filters off at the access point.",
        /// The speaker cannot use UDP port 5353: another program has it for itself alone.
        NoSocket = "name_port_taken"
            => "Find it with `ss -ulpn 'sport = 5353'`. For avahi, set disallow-other-stacks=no.",
        /// The client is in another network or VLAN than the nodes, and multicast DNS does not cross routers.
        OtherNetwork = "name_in_other_network"
            => "Switch the router's mDNS repeater on for both networks, or use the address.",
    }
}

/// Bytes that the records of all names may have, and those of one namespace.
const ROOM: (usize, usize) = (128 << 10, 64 << 10);
/// What a name takes there beside itself and its namespace.
const OVERHEAD: usize = 60;
/// Who answers for these gets the traffic or the trust of every client.
const RESERVED: [&str; 3] = ["localhost", "wpad", "isatap"];

/// A wish, and what came of it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Name {
    pub wish: Wish,
    /// What is to be kept of it; or why it is refused, with details.
    pub result: Result<Kept, (NameReason, String)>,
}

/// Gives the names out. `kept` is what the records say, each with the address to which it belongs, if that is a VIP.
pub fn assign(
    observed: &Observed,
    mut wishes: Vec<Wish>,
    kept: &[(Option<IpAddr>, Kept)],
) -> Vec<Name> {
    let mut known = BTreeMap::<_, Vec<_>>::new();
    for (vip, kept) in kept {
        known.entry((&kept.name[..], &kept.namespace[..])).or_default().push((*vip, kept));
    }
    // With whether it was kept for another address.
    let had = |wish: &Wish, name: &str| {
        let all = known.get(&(name, &wish.object.namespace[..]))?.iter();
        let all = all
            .map(|(vip, kept)| (vip.is_some_and(|it| wish.addresses.first() != Some(&it)), *kept));
        all.min_by_key(|(has_moved, _)| *has_moved)
            .map(|(has_moved, kept)| (has_moved, kept.clone()))
    };
    for wish in &mut wishes {
        if let Some(second) = wish.second.clone().filter(|second| had(wish, second).is_some()) {
            wish.name = second;
        }
    }
    wishes.sort_by_cached_key(|wish| {
        let right = had(wish, &wish.name).map_or(2, |(has_moved, _)| u8::from(has_moved));
        (right, wish.second.is_some(), wish.created.clone(), wish.object.clone())
    });
    let mut given = Given { nodes: of_nodes(observed), ..Given::default() };
    for mut wish in wishes {
        if let Some(second) = wish.second.clone().filter(|_| given.refusal(&wish).is_some()) {
            wish.name = second;
        }
        let kept = had(&wish, &wish.name).map(|(_, kept)| kept);
        given.add(wish, kept);
    }
    given.names.sort_by(|one, other| one.wish.name.cmp(&other.wish.name));
    given.names
}

/// The names that the nodes have by avahi or systemd-resolved.
pub fn of_nodes(observed: &Observed) -> BTreeSet<String> {
    let short = observed.nodes.keys().filter_map(|node| node.split('.').next());
    short.map(|node| format!("{node}.local")).chain(observed.nodes.keys().cloned()).collect()
}

#[derive(Default)]
struct Given {
    names: Vec<Name>,
    /// The place in `names` of who has each.
    owners: BTreeMap<String, usize>,
    nodes: BTreeSet<String>,
    used: (usize, BTreeMap<String, usize>),
}

impl Given {
    fn add(&mut self, wish: Wish, kept: Option<Kept>) {
        // Services that share an address, and Ingresses for paths of one host.
        let owner = self.owners.get(&wish.name).map(|place| &mut self.names[*place].wish);
        if let Some(owner) = owner.filter(|owner| owner.addresses == wish.addresses) {
            if owner.object.namespace == wish.object.namespace {
                owner.services.extend(wish.services);
            }
            return;
        }
        let new = || Kept::new(&wish.name, &wish.object.namespace);
        let result = self.refusal(&wish).map_or_else(|| Ok(kept.unwrap_or_else(new)), Err);
        if let Ok(kept) = &result {
            self.owners
                .extend([kept.said(), wish.name.clone()].map(|name| (name, self.names.len())));
            let size = kept.name.len() + kept.namespace.len() + OVERHEAD;
            self.used.0 += size;
            *self.used.1.entry(kept.namespace.clone()).or_default() += size;
        }
        self.names.push(Name { wish, result });
    }

    fn refusal(&self, wish: &Wish) -> Option<(NameReason, String)> {
        let label = wish.name.split('.').next().unwrap_or_default();
        let of_namespace = self.used.1.get(&wish.object.namespace).copied().unwrap_or(0);
        let reason = if RESERVED.contains(&label) || self.nodes.contains(&wish.name) {
            NameReason::Reserved
        } else if wish.addresses.is_empty() {
            NameReason::NoAddress
        } else if let Some(place) = self.owners.get(&wish.name) {
            return Some((NameReason::Taken, format!("{} has it", self.names[*place].wish.object)));
        } else if self.used.0 >= ROOM.0 || of_namespace >= ROOM.1 {
            NameReason::TooMany
        } else {
            return None;
        };
        Some((reason, String::new()))
    }
}
