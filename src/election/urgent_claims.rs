//! Changes of claims for which clients wait (pure): this node has taken a VIP over from another
//! node, or should hand one over.
//!
//! A new VIP that nobody held before is not urgent: in a burst of new Services each of them would
//! start a round of its own.

use std::collections::BTreeSet;

use herald_leader_election::{ClaimKey, NodeName, View};

/// The claims that move to this node or away from it, with their terms.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct UrgentChanges(BTreeSet<(ClaimKey, u64)>);

impl UrgentChanges {
    /// The urgent changes in a view.
    pub(crate) fn of(me: &NodeName, view: &View) -> Self {
        let claims = view.claims.values();
        let mine = claims.filter(|claim| claim.holder.as_ref().is_some_and(|(it, _)| it == me));
        let taken = mine.filter(|claim| claim.term > 1 && matches!(claim.key, ClaimKey::Vip(_)));
        // No claim is held in term 0, so it marks the claims to be handed over.
        let given = view.handovers.keys().map(|key| (*key, 0));
        Self(taken.map(|claim| (claim.key, claim.term)).chain(given).collect())
    }

    /// Whether there is a change that was not in `before`.
    #[must_use]
    pub(crate) fn has_more_than(&self, before: &Self) -> bool {
        !self.0.is_subset(&before.0)
    }
}

#[cfg(test)]
mod tests {
    use std::net::{IpAddr, Ipv4Addr};

    use herald_leader_election::Claim;

    use super::*;
    use crate::fixture::view;

    const VIP: ClaimKey = ClaimKey::Vip(IpAddr::V4(Ipv4Addr::new(192, 168, 1, 240)));

    fn held(term: u64, holder: &str) -> View {
        let holder = Some((NodeName::from(holder), 1));
        let claim = Claim { key: VIP, holder, term };
        View { claims: [(VIP, claim)].into(), ..view(1) }
    }

    fn of(view: &View) -> UrgentChanges {
        UrgentChanges::of(&"n1".into(), view)
    }

    #[test]
    fn a_takeover_is_urgent_but_a_new_vip_or_another_nodes_is_not() {
        let nothing = UrgentChanges::default();
        assert!(of(&held(2, "n1")).has_more_than(&nothing));
        assert!(!of(&held(1, "n1")).has_more_than(&nothing));
        assert!(!of(&held(2, "n2")).has_more_than(&nothing));
    }

    #[test]
    fn each_term_is_urgent_once() {
        let before = of(&held(2, "n1"));
        assert!(!of(&held(2, "n1")).has_more_than(&before));
        assert!(!of(&held(3, "n2")).has_more_than(&before));
        assert!(of(&held(4, "n1")).has_more_than(&before));
    }

    #[test]
    fn a_vip_to_be_handed_over_is_urgent() {
        let before = held(2, "n1");
        let mut asked = before.clone();
        asked.handovers.insert(VIP, "n2".into());
        assert!(of(&asked).has_more_than(&of(&before)));
    }
}
