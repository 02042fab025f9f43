//! One holder: at one instant, one node's kernel at most announces a key, whatever goes wrong, by
//! raft and by API objects; also where two machines have one name.

use std::time::Duration;

use crate::sim::seeds::each_seed;
use crate::sim::{self, MS, vip};
use crate::{random_faults, world};
use herald_leader_election::lease::LeaseTiming;
use herald_leader_election::{BootTime, Timing};

#[test]
fn by_raft() {
    each_seed(0..2000, |seed| drop(sim::random_faults::run_with_faults(seed, 12, |_| {})));
}

/// Each process is started with a timing of its own; in the end all have the same, and it holds.
#[test]
fn by_raft_while_the_timing_is_changed() {
    each_seed(0..1000, |seed| {
        let timings = [Timing::fast(), Timing::steady(), Timing::calm()].map(Some);
        let change = |world: &mut sim::World| {
            // It holds for every process that starts from now on.
            let chosen = world.rng.index(4);
            world.timing = timings.get(chosen).copied().flatten();
            let node = world.rng.index(world.nodes.len());
            world.kill(node);
            let away = world.rng.range(0, 300 * MS);
            world.start(node, away);
        };
        drop(sim::random_faults::run_with_faults(seed, 12, change));
    });
}

#[test]
fn by_raft_while_the_timing_fits_itself() {
    each_seed(0..300, |seed| {
        let mut world = sim::random_faults::world_of(seed);
        world.timing = None;
        drop(sim::random_faults::run_world_with_faults(world, 12, |_| {}));
    });
}

/// With every timing, and disks that take up to a second.
#[test]
fn by_raft_with_slow_disks() {
    let timings = [Timing::fast(), Timing::steady(), Timing::calm()];
    let disks = [5 * MS, 100 * MS, 1000 * MS];
    let cases = timings.into_iter().flat_map(|timing| disks.map(|disk| (timing, disk)));
    for (timing, disk) in cases {
        each_seed(0..40, |seed| {
            let mut world = sim::random_faults::world_of(seed);
            (world.timing, world.disk) = (Some(timing), disk);
            drop(sim::random_faults::run_world_with_faults(world, 12, |_| {}));
        });
    }
}

#[test]
fn by_leases() {
    each_seed(0..1000, |seed| {
        drop(random_faults::run_with_faults(world::World::new(seed), 12, |_| {}))
    });
}

/// Each process is started with a timing of its own.
#[test]
fn by_leases_while_the_timing_is_changed() {
    each_seed(0..1000, |seed| {
        let change = |world: &mut world::World| {
            for node in 0..3 {
                let renew = world.rng.range(300, 3000);
                let ttl = renew * world.rng.range(3, 6);
                let [renew, ttl] = [renew, ttl].map(Duration::from_millis);
                world.nodes[node].timing = LeaseTiming { renew, ttl };
            }
        };
        let mut world = world::World::new(seed);
        change(&mut world);
        drop(random_faults::run_with_faults(world, 12, change));
    });
}

#[test]
fn by_leases_with_a_duplicate() {
    each_seed(0..200, |seed| {
        drop(random_faults::run_with_faults(world::with_a_duplicate(seed), 12, |_| {}))
    });
}

#[test]
#[should_panic(expected = "one holder: seed 1: ")]
fn a_second_holder_by_raft_is_seen() {
    let mut world = sim::World::new(1, 3, 1, sim::Conditions::default());
    world.run_for(2000 * MS);
    let silent = (world.announcer(&vip(0)).unwrap() + 1) % 3;
    world.nodes[silent].kernel.keys.insert(vip(0));
    world.run_for(MS);
}

#[test]
#[should_panic(expected = "one holder: seed 1: ")]
fn a_second_holder_by_leases_is_seen() {
    let mut world = world::settled(1);
    let silent = (world.announcer(&vip(0)).unwrap() + 1) % 3;
    world.nodes[silent].keys.insert(vip(0));
    world.nodes[silent].deadline = BootTime::from_nanos(u64::MAX);
    world.run_for(MS);
}
