//! Two nodes, with a model of the network that they ask. After every event at most one of them answers.

use herald_leader_election::{ClaimKey, Finding, Request, Voters, Witness};

use crate::sim::random_faults::all_vote;
use crate::sim::seeds::each_seed;
use crate::sim::{IDEAL, MS, Wall, World};

/// The last question of a round is sent so long after the first; the result comes 100 ms later.
const QUESTIONS: Wall = 300 * MS;

struct Pair {
    world: World,
    /// Whether each machine runs and has its cable.
    on_network: [bool; 2],
    /// The round under way, and when the last one began.
    rounds: [(Option<Witness>, Wall); 2],
}

impl Pair {
    fn new(seed: u64) -> Self {
        let mut world = World::new(seed, 2, 2, IDEAL);
        (world.voters, world.timing) = (Voters::Witnessed, None);
        let mut pair = Self { world, on_network: [true; 2], rounds: [(None, 0); 2] };
        pair.until(all_vote);
        pair.run_for(2000 * MS);
        pair
    }

    fn step(&mut self) {
        self.world.run_for(5 * MS);
        let Self { world, on_network, rounds } = self;
        for (me, (round, began)) in rounds.iter_mut().enumerate() {
            let (node, other) = (&world.nodes[me], &world.nodes[1 - me]);
            if !world.can_act(me) {
                *round = None;
                continue;
            }
            let misses = node.core.as_ref().is_some_and(|core| core.missing().is_some());
            if round.is_none() && misses && world.now >= *began + 900 * MS {
                let asked_at = node.clock(world.now);
                (*round, *began) =
                    (Some(Witness { asked_at, finding: Finding::NodeSilent }), world.now);
            }
            let Some(witness) = round else { continue };
            let mut vips = world.keys().into_iter().filter(|key| *key != ClaimKey::Allocator);
            let is_heard = on_network[1 - me] && world.now <= *began + QUESTIONS;
            witness.finding = match witness.finding {
                _ if !on_network[me] => Finding::CutOff,
                _ if is_heard && vips.any(|key| other.announces(&key, world.now)) => {
                    Finding::VipAnswered
                }
                Finding::NodeSilent if is_heard => Finding::VipsSilent,
                finding => finding,
            };
            if world.now >= *began + QUESTIONS + 100 * MS {
                world.input(me, Request::Witness(round.take().unwrap()));
            }
        }
    }

    fn run_for(&mut self, time: Wall) {
        (0..time / (5 * MS)).for_each(|_| self.step());
    }

    fn until(&mut self, is_so: impl Fn(&World) -> bool) -> Wall {
        let begin = self.world.now;
        while !is_so(&self.world) {
            self.step();
            assert!(self.world.now - begin < 60_000 * MS, "{}", self.world.describe());
        }
        self.world.now - begin
    }

    fn switch_off(&mut self, node: usize) {
        self.world.cut_power(node);
        self.on_network[node] = false;
    }

    fn mend(&mut self) {
        self.on_network = [true; 2];
        self.world.cut.clear();
        (0..2).for_each(|node| self.world.start(node, 0));
        self.run_for(8000 * MS);
        (0..2).for_each(|node| self.world.start(node, 0));
        self.until(all_vote);
    }
}

fn alone(node: usize) -> impl Fn(&World) -> bool {
    move |world| {
        world.voters().len() == 1
            && world.keys().iter().all(|key| world.announcer(key) == Some(node))
    }
}

#[test]
fn either_dies_and_the_other_one_answers_within_a_simulated_second() {
    each_seed(0..40, |seed| {
        let (mut pair, dead) = (Pair::new(seed / 2), (seed % 2) as usize);
        pair.switch_off(dead);
        assert!(pair.until(alone(1 - dead)) < 1000 * MS);
        pair.mend();
    });
}

#[test]
fn who_leaves_in_good_order_gives_its_vote_up() {
    each_seed(0..40, |seed| {
        let (mut world, leaving) = (Pair::new(seed / 2).world, (seed % 2) as usize);
        world.leave(leaving, Request::Close);
        // Nobody asks the network here.
        world.run_for(3000 * MS);
        assert!(world.nodes[leaving].stopped && alone(1 - leaving)(&world), "{}", world.describe());
    });
}

#[test]
fn each_went_on_alone_in_its_turn() {
    each_seed(0..40, |seed| {
        let (mut pair, first) = (Pair::new(seed), (seed % 2) as usize);
        // Neither learns what the other one decided.
        pair.world.invariants.datastore_went_back();
        pair.switch_off(first);
        pair.until(alone(1 - first));
        pair.switch_off(1 - first);
        pair.on_network[first] = true;
        pair.world.start(first, 0);
        pair.until(alone(first));
        if seed % 4 < 2 {
            pair.switch_off(first);
        }
        pair.mend();
    });
}

#[test]
fn no_single_fault_of_any_length_makes_both_answer() {
    each_seed(0..100, |seed| {
        let mut pair = Pair::new(seed);
        for _ in 0..4 {
            let world = &mut pair.world;
            let (node, time) = (world.rng.index(2), world.rng.range(20 * MS, 6000 * MS));
            match world.rng.range(0, 8) {
                0 => pair.switch_off(node),
                1 => world.kill(node),
                2 => world.freeze(node, time),
                3 => world.leave(node, Request::Close),
                // A firewall, in one direction and in both.
                4 => drop(world.cut.insert((node, 1 - node))),
                5 => world.isolate(node),
                // A cable, and the switch.
                kind => {
                    world.isolate(node);
                    pair.on_network = [kind == 6; 2];
                    pair.on_network[node] = false;
                }
            }
            pair.run_for(time);
            // Raft's connections come back later than the network.
            pair.on_network = [true; 2];
            pair.run_for(time % (800 * MS));
            pair.mend();
        }
    });
}

#[test]
fn one_node_grows_to_five_and_shrinks_again_without_asking_the_network() {
    each_seed(0..20, |seed| {
        let mut world = World::new(seed, 5, 2, IDEAL);
        (world.voters, world.timing) = (Voters::Witnessed, None);
        world.patience.forget_after = std::time::Duration::from_secs(2);
        let mut before = 0;
        for (count, voters) in [(1, 1), (2, 2), (3, 3), (5, 5), (4, 3), (3, 3), (2, 2), (1, 1)] {
            (count..before).for_each(|node| world.leave(node, Request::Close));
            world.list(world.nodes[..count].iter().map(|node| node.name.clone()).collect());
            for _ in 0..6000 {
                world.run_for(MS);
                // A handover takes some round trips.
                let most = if before == 0 { 2000 } else { 50 };
                assert!(
                    world.run_while(most * MS, World::all_announced).is_some(),
                    "{count} nodes"
                );
            }
            assert_eq!(world.voters().len(), voters, "{count} nodes");
            before = count;
        }
    });
}
