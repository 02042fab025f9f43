//! Where nobody has chosen a timing, it widens after a move without need, and only then.

use herald_leader_election::{Timing, Voters};

use crate::sim::seeds::each_seed;
use crate::sim::{IDEAL, MS, World, patience};

fn settled(seed: u64, timing: Option<Timing>) -> World {
    let mut world = World::new(seed, 3, 1, IDEAL);
    (world.voters, world.timing) = (Voters::Automatic, timing);
    assert!(world.run_while(2 * patience(), World::all_announced).is_some());
    world.run_for(3000 * MS);
    world
}

fn in_force(world: &World) -> Timing {
    world.nodes[world.leader().unwrap()].core.as_ref().unwrap().timing().0.after
}

/// Each node stands still for 300 ms every ten seconds; how often the VIP gets a holder.
fn moves(world: &mut World, minutes: usize) -> u64 {
    let term = |world: &World| world.nodes[0].view.as_ref().unwrap().claims[&world.keys()[0]].term;
    let before = term(world);
    for turn in 0..minutes * 18 {
        world.freeze(turn % 3, 300 * MS);
        world.run_for(3333 * MS);
    }
    term(world) - before
}

#[test]
fn nodes_that_stand_still_move_an_address_twice_at_most() {
    each_seed(0..20, |seed| {
        let mut world = settled(seed, None);
        let moves = moves(&mut world, 10);
        assert!((1..=2).contains(&moves), "seed {seed}: {moves} moves");
        assert_eq!(in_force(&world), Timing::WIDENED[0], "seed {seed}");
    });
}

#[test]
fn a_chosen_timing_stays() {
    let mut world = settled(1, Some(Timing::normal()));
    assert!(moves(&mut world, 1) > 2);
    assert_eq!(in_force(&world), Timing::normal());
}

#[test]
fn a_crash_or_a_long_absence_widens_nothing() {
    each_seed(0..20, |seed| {
        let mut world = settled(seed, None);
        let holder = world.announcer(&world.keys()[0]).unwrap();
        world.kill(holder);
        world.start(holder, 500 * MS);
        world.run_for(5000 * MS);
        world.freeze(world.announcer(&world.keys()[0]).unwrap(), 3000 * MS);
        world.run_for(8000 * MS);
        assert_eq!(in_force(&world), Timing::normal(), "seed {seed}");
    });
}

#[test]
fn one_node_that_stands_still_widens_its_timing() {
    let mut world = World::new(1, 1, 1, IDEAL);
    (world.voters, world.timing) = (Voters::Witnessed, None);
    for _ in 0..5 {
        world.run_for(10_000 * MS);
        world.freeze(0, 300 * MS);
    }
    assert_eq!(in_force(&world), Timing::WIDENED[0]);
}

#[test]
fn it_widens_before_anybody_holds_anything() {
    let mut world = World::new(1, 1, 1, IDEAL);
    (world.voters, world.timing) = (Voters::Witnessed, None);
    world.wanted.claims.clear();
    for _ in 0..5 {
        world.run_for(3000 * MS);
        world.freeze(0, 300 * MS);
    }
    assert_eq!(in_force(&world), Timing::WIDENED[0]);
}
