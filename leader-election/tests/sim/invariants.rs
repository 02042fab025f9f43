//! What holds at every instant of every run, each promise under its own name.
//!
//! Both worlds, raft's and that of API objects, ask here after every event, so that a run made for
//! one promise ends at a breach of any. Each has a file of its own with runs with random faults of
//! both back ends: `one_holder`, `terms_grow`, `agreement`, `heals`. Nothing here may look into a
//! core: kernels, views and what was written are all that counts.

use std::collections::BTreeMap;

use herald_leader_election::{Claim, ClaimKey, NodeName, Session, View};

use super::{MS, Wall};

/// What a run has shown so far.
#[derive(Debug)]
pub struct Invariants {
    seed: u64,
    /// Somebody restored an old state of what was decided: terms may be smaller than before.
    went_back: bool,
    /// The term in which a key was last announced, and by whom.
    announced: BTreeMap<ClaimKey, (u64, NodeName)>,
    holders: BTreeMap<(ClaimKey, u64), NodeName>,
    /// The sessions after so many log entries.
    states: BTreeMap<u64, BTreeMap<NodeName, Session>>,
}

impl Invariants {
    pub fn new(seed: u64) -> Self {
        let went_back = false;
        Self {
            seed,
            went_back,
            announced: BTreeMap::new(),
            holders: BTreeMap::new(),
            states: BTreeMap::new(),
        }
    }

    /// From now on only one holder and healing are checked: what was decided is forgotten.
    pub fn datastore_went_back(&mut self) {
        self.went_back = true;
    }

    /// One holder: at one instant, one kernel at most announces a key. `speakers` are named with
    /// what their processes know, if they live.
    pub fn one_holder(
        &mut self,
        key: &ClaimKey,
        at: Wall,
        speakers: &[(&NodeName, Option<&View>)],
        world: impl FnOnce() -> String,
    ) {
        let seed = self.seed;
        if speakers.len() > 1 {
            let names: Vec<&NodeName> = speakers.iter().map(|(name, _)| *name).collect();
            let at = at / MS;
            panic!("one holder: seed {seed}: {names:?} announce {key} at {at} ms\n{}", world());
        }
        let Some((name, Some(view))) = speakers.first() else { return };
        // A process that starts anew reads of old terms first, and announces by none of them.
        if let Some(claim) = view.held(name, key).filter(|_| view.is_settled()) {
            self.announced_in(*key, claim.term, name);
        }
    }

    /// Terms grow: whoever announces a key does so in no smaller term than any holder before, and
    /// another node in a greater one.
    fn announced_in(&mut self, key: ClaimKey, term: u64, name: &NodeName) {
        let seed = self.seed;
        if self.went_back {
            return;
        }
        if let Some((last, by)) = self.announced.get(&key) {
            let grows = term > *last || (term == *last && by == name);
            assert!(
                grows,
                "terms grow: seed {seed}: {name} announces {key} in term {term}, {by} did in {last}"
            );
            if term == *last {
                return;
            }
        }
        self.announced.insert(key, (term, name.clone()));
    }

    /// Terms grow: what is written, or learned later, is never in a smaller term.
    pub fn terms_grow(&self, key: &ClaimKey, before: u64, now: u64) {
        let grows = now >= before || self.went_back;
        assert!(grows, "terms grow: seed {}: {key}: {now} after {before}", self.seed);
    }

    /// Agreement: a key has one holder in a term, whoever says so.
    pub fn agreed_on_holders<'a>(&mut self, claims: impl Iterator<Item = &'a Claim>) {
        for claim in claims.filter(|_| !self.went_back) {
            let Some((holder, _)) = &claim.holder else { continue };
            let known = self.holders.entry((claim.key, claim.term)).or_insert(holder.clone());
            let (seed, key, term) = (self.seed, claim.key, claim.term);
            assert_eq!(known, holder, "agreement: seed {seed}: who holds {key} in term {term}");
        }
    }

    /// Agreement: whoever applied as much of the log knows the same sessions.
    pub fn agreed_on_sessions(&mut self, view: &View) {
        if self.went_back {
            return;
        }
        let known = self.states.entry(view.applied).or_insert(view.sessions.clone());
        let (seed, applied) = (self.seed, view.applied);
        assert_eq!(*known, view.sessions, "agreement: seed {seed}: sessions at {applied}");
    }

    /// Agreement: when all is well and has been for a while, all nodes know the same.
    pub fn all_know_the_same(&self, views: &[&View]) {
        for pair in views.windows(2) {
            let (one, other) = (&pair[0], &pair[1]);
            let who = format!("agreement: seed {}: {} and {}", self.seed, one.me, other.me);
            assert_eq!(one.claims, other.claims, "{who}");
            assert_eq!(one.sessions, other.sessions, "{who}");
        }
    }

    /// Heals: when nothing is wrong any more, every key is announced after a bounded time.
    pub fn healed(&self, took: Option<Wall>, world: impl FnOnce() -> String) {
        if took.is_none() {
            panic!("heals: seed {}: not every key is announced\n{}", self.seed, world());
        }
    }
}
