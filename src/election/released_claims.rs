//! Claims that this node has released (pure).
//!
//! The election's view shows a claim as held until the election has taken in its release. If the reason
//! for the release ends meanwhile, as when an interface was down for a moment, a decision by that view
//! would announce the VIP again, beside its next holder. A claim that was released in a term never
//! comes back in that term.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use herald_leader_election::{ClaimKey, NodeName, View};

/// The last term in which each claim was released.
#[derive(Debug, Default)]
pub(crate) struct Released(BTreeMap<ClaimKey, u64>);

impl Released {
    /// Remembers that these claims are released, in the terms of this view.
    pub(crate) fn add(&mut self, keys: &BTreeSet<ClaimKey>, view: &View) {
        let claims = keys.iter().filter_map(|key| view.claims.get(key));
        self.0.extend(claims.map(|claim| (claim.key, claim.term)));
    }

    /// The view in which this node does not hold what it has released.
    pub(crate) fn without(&mut self, me: &NodeName, view: Arc<View>) -> Arc<View> {
        self.0.retain(|key, term| view.claims.get(key).is_none_or(|claim| claim.term <= *term));
        let is_held =
            |key: &ClaimKey, term: u64| view.held(me, key).is_some_and(|claim| claim.term == term);
        let held = self.0.iter().filter(|(key, term)| is_held(key, **term));
        let held: Vec<ClaimKey> = held.map(|(key, _)| *key).collect();
        if held.is_empty() {
            return view;
        }
        let mut view = Arc::unwrap_or_clone(view);
        for key in held {
            if let Some(claim) = view.claims.get_mut(&key) {
                claim.holder = None;
            }
        }
        Arc::new(view)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::{claimed, node, view, vip_key};

    /// A view in which this node holds the VIP in this term.
    fn held_in(term: u64) -> Arc<View> {
        let mut view = claimed(view(1), vip_key(), 1);
        view.claims.get_mut(&vip_key()).unwrap().term = term;
        view.into()
    }

    fn is_held(released: &mut Released, view: &Arc<View>) -> bool {
        released.without(&node(1), Arc::clone(view)).held(&node(1), &vip_key()).is_some()
    }

    #[test]
    fn a_released_claim_is_not_held_until_it_is_won_again() {
        let mut released = Released::default();
        assert!(is_held(&mut released, &held_in(3)));
        released.add(&[vip_key()].into(), &held_in(3));
        for _ in 0..2 {
            assert!(!is_held(&mut released, &held_in(3)), "the view is not up to date");
        }
        assert!(!is_held(&mut released, &view(1).into()), "the view knows nothing for a moment");
        assert!(!is_held(&mut released, &held_in(3)));
        assert!(is_held(&mut released, &held_in(5)));
    }
}
