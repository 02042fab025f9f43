//! Which node attaches native XDP now (pure). Some network cards lose their link for a second or more by
//! it. So one node does it at a time, and gives its VIPs to others before.
//!
//! The nodes publish that they wait. The speaker that assigns addresses (the allocator) names the one whose
//! turn it is. While a node has its turn it may hold no VIP that another node can hold
//! ([`crate::desired`]). A node that vanishes during its turn keeps it for a time: its link may be what is
//! gone, and the next node would take its own away as well.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use herald_leader_election::{BootTime, NodeName};

use crate::facts::Turn;

/// How long a node has no VIP before it begins: a node that gives one away can get it back if the others do
/// not know yet that its turn has come.
const EMPTY: Duration = Duration::from_millis(500);
/// It begins after this time although VIPs are left: then nobody takes them.
const LONGEST_GIVING: Duration = Duration::from_secs(10);
/// A card loses its link within this time after the programs are attached, if it does.
const SETTLE: Duration = Duration::from_secs(2);
/// For so long a turn lasts if the link does not come back, and if the node does not.
const LONGEST: Duration = Duration::from_secs(30);

/// What the nodes have published.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Published {
    /// The nodes that want to attach native XDP, each with whether its speaker lives.
    pub nodes: BTreeMap<NodeName, (Turn, bool)>,
    /// Whose turn it is, as the allocator says.
    pub next: Option<NodeName>,
}

/// What this node knows of itself.
#[derive(Clone, Copy, Debug)]
pub struct Own<'a> {
    pub me: &'a NodeName,
    /// It is the allocator.
    pub allocates: bool,
    /// One of its interfaces waits for native XDP.
    pub wants: bool,
    /// It still holds a VIP that another node can hold.
    pub holds: bool,
    /// All its interfaces have a link.
    pub is_linked: bool,
}

/// The turns, as this node sees them.
#[derive(Debug, Default)]
pub struct Turns {
    own: Phase,
    /// As the allocator: whose turn it is, and since when it is gone.
    given: Option<(NodeName, Option<BootTime>)>,
    /// Nodes that did not come back from their turn.
    lost: BTreeSet<NodeName>,
    due: Option<BootTime>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Phase {
    #[default]
    Idle,
    Waits,
    /// It gives its VIPs away.
    Gives {
        since: BootTime,
        empty: Option<BootTime>,
    },
    /// The programs are attached.
    Settles {
        since: BootTime,
    },
}

impl Turns {
    /// What this node publishes about itself.
    pub const fn wish(&self) -> Option<Turn> {
        match self.own {
            Phase::Idle => None,
            Phase::Waits => Some(Turn::Waits),
            Phase::Gives { .. } | Phase::Settles { .. } => Some(Turn::Taken),
        }
    }

    /// What it publishes as the allocator.
    pub fn next(&self) -> Option<&NodeName> {
        self.given.as_ref().map(|(node, _)| node)
    }

    /// When [`Turns::follow`] is to be called although nothing has changed.
    pub fn due(&self, wants: bool, now: BootTime) -> Option<BootTime> {
        if wants && self.own == Phase::Idle { Some(now) } else { self.due }
    }

    /// Goes on. True if this node is to attach native XDP now.
    #[must_use]
    pub fn follow(&mut self, published: &Published, own: &Own<'_>, now: BootTime) -> bool {
        let before = (self.wish(), self.next().cloned());
        self.due = None;
        self.give(published, own, now);
        let attaches = self.take(published, own, now);
        // The others have to know at once.
        if before != (self.wish(), self.next().cloned()) || attaches {
            self.due = Some(now);
        }
        attaches
    }

    fn take(&mut self, published: &Published, own: &Own<'_>, now: BootTime) -> bool {
        match &mut self.own {
            Phase::Idle if own.wants => self.own = Phase::Waits,
            Phase::Waits if !own.wants => self.own = Phase::Idle,
            Phase::Waits if published.next.as_ref() == Some(own.me) => {
                self.own = Phase::Gives { since: now, empty: None };
            }
            Phase::Idle | Phase::Waits => {}
            Phase::Gives { since, empty } => {
                *empty = if own.holds { None } else { empty.or(Some(now)) };
                let begins = empty.map_or(*since + LONGEST_GIVING, |empty| empty + EMPTY);
                if begins <= now {
                    self.own = Phase::Settles { since: now };
                    return true;
                }
                self.wake(begins);
            }
            Phase::Settles { since } => {
                let ends = *since + if own.is_linked { SETTLE } else { LONGEST };
                match ends <= now {
                    true => self.own = Phase::Idle,
                    false => self.wake(ends),
                }
            }
        }
        false
    }

    /// As the allocator: gives the next turn once the last one is over.
    fn give(&mut self, published: &Published, own: &Own<'_>, now: BootTime) {
        if !own.allocates {
            (self.given, self.lost) = (None, BTreeSet::new());
            return;
        }
        if let Some((node, gone)) = &mut self.given {
            match published.nodes.get(node) {
                Some((_, true)) => return *gone = None,
                Some((Turn::Taken, false)) => {
                    let ends = *gone.get_or_insert(now) + LONGEST;
                    if now < ends {
                        return self.wake(ends);
                    }
                    self.lost.insert(node.clone());
                }
                // It has ended its turn, or did not begin it.
                _ => {}
            }
        }
        self.lost.retain(|node| matches!(published.nodes.get(node), Some((_, false))));
        // An earlier allocator may have named a node that has begun.
        let begun = |(node, turn): &(&NodeName, &(Turn, bool))| {
            turn.0 == Turn::Taken && !self.lost.contains(*node)
        };
        let waits = |(_, turn): &(&NodeName, &(Turn, bool))| **turn == (Turn::Waits, true);
        let next = published.nodes.iter().find(begun);
        let next = next.or_else(|| published.nodes.iter().find(waits));
        self.given = next.map(|(node, _)| (node.clone(), None));
    }

    fn wake(&mut self, at: BootTime) {
        self.due = Some(self.due.map_or(at, |due| due.min(at)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::node;

    /// Nodes that run this code, and see at once what the others publish.
    struct Cluster {
        nodes: Vec<(NodeName, Turns, State)>,
        allocator: usize,
        now: BootTime,
    }

    #[derive(Clone, Copy)]
    struct State {
        wants: bool,
        holds: bool,
        lives: bool,
        is_linked: bool,
        attached: Option<u64>,
    }

    impl Cluster {
        fn of(count: u8) -> Self {
            let (wants, holds, lives, is_linked) = (true, false, true, true);
            let state = State { wants, holds, lives, is_linked, attached: None };
            let nodes = (1..=count).map(|n| (node(n), Turns::default(), state)).collect();
            Self { nodes, allocator: 0, now: BootTime(Duration::from_secs(100)) }
        }

        fn state(&mut self, n: usize) -> &mut State {
            &mut self.nodes[n - 1].2
        }

        /// For so many milliseconds, all look at what there is a hundred times a second.
        fn run(&mut self, milliseconds: u64) {
            for _ in 0..milliseconds / 10 {
                self.now = self.now + Duration::from_millis(10);
                let next = self.nodes[self.allocator].1.next().cloned();
                let wish = |(node, turns, state): &(NodeName, Turns, State)| {
                    Some((node.clone(), (turns.wish()?, state.lives)))
                };
                let published =
                    Published { nodes: self.nodes.iter().filter_map(wish).collect(), next };
                for (index, (me, turns, state)) in self.nodes.iter_mut().enumerate() {
                    let State { wants, holds, is_linked, .. } = *state;
                    let allocates = index == self.allocator;
                    let own = Own { me, allocates, wants, holds, is_linked };
                    if state.lives && turns.follow(&published, &own, self.now) {
                        state.attached = Some(self.now.0.as_millis() as u64 - 100_000);
                        state.wants = false;
                    }
                }
            }
        }

        fn attached(&self) -> Vec<Option<u64>> {
            self.nodes.iter().map(|(.., state)| state.attached).collect()
        }
    }

    #[test]
    fn one_node_after_another_attaches_and_all_do() {
        let mut cluster = Cluster::of(3);
        cluster.run(20_000);
        let times: Vec<u64> = cluster.attached().into_iter().map(Option::unwrap).collect();
        assert!(times.windows(2).all(|pair| pair[1] - pair[0] >= 2500), "{times:?}");
        assert!(cluster.nodes.iter().all(|(_, turns, _)| turns.wish().is_none()));
        assert_eq!(cluster.nodes[0].1.next(), None);
        assert_eq!(cluster.nodes[0].1.due(false, cluster.now), None);
    }

    #[test]
    fn a_node_alone_gives_itself_the_turn() {
        let mut cluster = Cluster::of(1);
        cluster.run(1000);
        assert!(cluster.attached()[0].is_some());
    }

    #[test]
    fn a_node_begins_once_it_holds_nothing_or_nobody_takes_it() {
        let mut cluster = Cluster::of(1);
        cluster.state(1).holds = true;
        cluster.run(5000);
        assert_eq!(cluster.attached(), [None]);
        cluster.state(1).holds = false;
        cluster.run(600);
        assert!(cluster.attached()[0].is_some());
        let mut cluster = Cluster::of(1);
        cluster.state(1).holds = true;
        cluster.run(10_100);
        assert!(cluster.attached()[0].is_some(), "nobody takes them");
    }

    #[test]
    fn the_next_node_waits_until_the_link_is_back() {
        let mut cluster = Cluster::of(2);
        cluster.run(1000);
        cluster.state(1).is_linked = false;
        cluster.run(9000);
        assert_eq!(cluster.attached()[1], None);
        cluster.state(1).is_linked = true;
        cluster.run(1000);
        assert!(cluster.attached()[1].is_some());
    }

    /// It is the allocator itself here; another node becomes that.
    #[test]
    fn a_node_that_dies_during_its_turn_holds_the_others_up_for_a_while() {
        let mut cluster = Cluster::of(3);
        cluster.run(1000);
        assert!(cluster.attached()[0].is_some());
        cluster.state(1).lives = false;
        cluster.allocator = 1;
        cluster.run(29_000);
        assert_eq!(cluster.attached()[1..], [None; 2]);
        cluster.run(10_000);
        assert!(cluster.attached().iter().all(Option::is_some));
        assert_eq!(cluster.nodes[1].1.next(), None, "it does not wait for the dead one again");
    }

    #[test]
    fn a_node_that_dies_while_it_waits_holds_nobody_up() {
        let mut cluster = Cluster::of(3);
        cluster.run(1000);
        cluster.state(2).lives = false;
        cluster.run(4000);
        assert!(cluster.attached()[2].is_some());
    }
}
