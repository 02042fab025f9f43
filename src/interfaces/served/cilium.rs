//! Whether XDP is left to Cilium (pure). It has an XDP program of its own if its options say so
//! (`loadBalancer.acceleration`), and an interface takes only one. Where another one is, Cilium's agent ends
//! at each start, and the node's pods have no network. So Cilium comes first, whoever was there first.
//!
//! Its options are in the API server. On many nodes that is reached only once Cilium runs, because Cilium
//! carries the traffic to Services, that of the API server too. A speaker that starts before it goes on with
//! a saved state, in which the options may be old ones: so it gives XDP back as soon as Cilium starts, and
//! takes it again when the API server says that it may.

use herald_announcer::Links;

use crate::source::Snapshot;

/// Cilium's agent makes this interface before it attaches anything.
const DEVICE: &str = "cilium_host";

/// Why XDP is left to Cilium.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Claim {
    /// Its options say that it uses XDP.
    Options,
    /// It has started, and nobody could ask for its options yet.
    Unknown,
}

/// What is known of Cilium on this node.
#[derive(Clone, Copy, Debug, Default)]
pub struct Cilium {
    /// While the options are not known for certain: whether it ran already when programs were attached.
    was_running: bool,
    claim: Option<Claim>,
}

impl Cilium {
    /// At the start of a speaker. Where an earlier one left its XDP programs, they did Cilium no harm.
    pub fn beside(has_programs: bool, snapshot: &Snapshot, links: &Links) -> Self {
        let was_running = has_programs && is_running(links);
        let mut this = Self { was_running, claim: None };
        this.follow(snapshot, links);
        this
    }

    /// Takes in what has changed.
    pub fn follow(&mut self, snapshot: &Snapshot, links: &Links) {
        let mut others = snapshot.observed.other_balancers.values();
        self.claim = if others.any(|other| other.takes_xdp) {
            Some(Claim::Options)
        } else if snapshot.is_saved() && is_running(links) && !self.was_running {
            Some(Claim::Unknown)
        } else {
            None
        };
    }

    /// Why XDP is left to it, if it is.
    pub const fn claim(self) -> Option<Claim> {
        self.claim
    }
}

impl Claim {
    /// The same in words.
    pub const fn words(self) -> &'static str {
        match self {
            Self::Options => "Cilium's option bpf-lb-acceleration gives it to Cilium",
            Self::Unknown => {
                "Cilium has started, and the API server has not said yet whether it uses XDP"
            }
        }
    }
}

fn is_running(links: &Links) -> bool {
    links.by_name.contains_key(DEVICE)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use herald_announcer::{Link, MacAddr};
    use herald_leader_election::BootTime;

    use super::*;
    use crate::observed::{Kind, ObjectKey, OtherBalancer, Product};
    use crate::source::Outdated;

    fn links(has_cilium: bool) -> Links {
        let names = ["eth0", DEVICE].into_iter().take(1 + usize::from(has_cilium));
        let link = |name: &str| Link::ethernet(name, 2, MacAddr([2, 0, 0, 0, 0, 1]));
        Links { by_name: names.map(|name| (name.to_owned(), link(name))).collect() }
    }

    fn snapshot(takes_xdp: bool, is_saved: bool) -> Snapshot {
        let mut snapshot = Snapshot::default();
        let object = ObjectKey {
            kind: Kind::ConfigMap,
            namespace: "kube-system".to_owned(),
            name: "cilium-config".to_owned(),
        };
        let (product, class) = (Product::Cilium, None);
        let other = OtherBalancer { product, assigns: true, announces: false, takes_xdp, class };
        snapshot.observed.other_balancers.insert(object, other);
        let (age, at) = (Duration::from_secs(60), BootTime(Duration::from_secs(9)));
        let outdated = Outdated { age, at, is_saved: true, cause: "no answer".to_owned() };
        snapshot.outdated = is_saved.then_some(outdated);
        snapshot
    }

    #[test]
    fn the_options_decide_whoever_was_there_first() {
        for (has_programs, has_cilium, is_saved) in
            [(false, false, false), (true, true, false), (true, false, true), (true, true, true)]
        {
            let links = links(has_cilium);
            let mut cilium = Cilium::beside(has_programs, &snapshot(true, is_saved), &links);
            assert_eq!(cilium.claim(), Some(Claim::Options));
            cilium.follow(&snapshot(false, false), &links);
            assert_eq!(cilium.claim(), None);
            cilium.follow(&snapshot(true, false), &links);
            assert_eq!(cilium.claim(), Some(Claim::Options));
        }
    }

    #[test]
    fn after_a_boot_without_an_api_server_xdp_is_given_back_until_that_answers() {
        let (saved, new) = (snapshot(false, true), snapshot(false, false));
        let mut cilium = Cilium::beside(false, &saved, &links(false));
        assert_eq!(cilium.claim(), None);
        cilium.follow(&saved, &links(true));
        assert_eq!(cilium.claim(), Some(Claim::Unknown));
        // The speaker may end and start again meanwhile.
        cilium = Cilium::beside(false, &saved, &links(true));
        assert_eq!(cilium.claim(), Some(Claim::Unknown));
        cilium.follow(&new, &links(true));
        assert_eq!(cilium.claim(), None);
    }

    #[test]
    fn a_restart_while_the_api_server_is_away_changes_nothing() {
        let saved = snapshot(false, true);
        let mut cilium = Cilium::beside(true, &saved, &links(true));
        assert_eq!(cilium.claim(), None);
        cilium.follow(&saved, &links(true));
        assert_eq!(cilium.claim(), None);
    }
}
