//! What one fault costs, and what its absence does.

use super::random_faults::run_with_faults;
use crate::sim::MS;
use crate::sim::seeds::each_seed;
use crate::world::{Event, World, settled, settled_with};

#[test]
fn a_dead_nodes_vips_are_back_within_a_ttl_and_a_second() {
    for seed in 0..20 {
        let mut world = settled(seed);
        world.kill(1);
        world.nodes[1].keys.clear();
        let took = world.run_while(20_000 * MS, World::all_announced).unwrap();
        assert!(took < 6000 * MS, "seed {seed}: {} ms", took / MS);
    }
}

#[test]
fn a_process_that_is_back_soon_keeps_everything() {
    let mut world = settled(1);
    let before = world.announcers();
    assert!(!world.nodes[2].keys.is_empty());
    world.kill(2);
    world.after(500 * MS, Event::Start(2));
    world.run_for(12_000 * MS);
    assert_eq!(before, world.announcers());
}

#[test]
fn a_node_cut_off_falls_silent_and_takes_nothing_back() {
    let mut world = settled(2);
    world.nodes[0].connected = false;
    world.run_for(5000 * MS);
    assert!(!world.announcers().contains(&Some(0)));
    world.run_for(2000 * MS);
    assert!(world.all_announced());
    world.reconnect();
    world.run_for(10_000 * MS);
    assert!(!world.announcers().contains(&Some(0)));
    assert!(world.nodes[0].view.as_ref().unwrap().is_settled());
}

#[test]
fn nothing_moves_when_the_api_server_was_away_for_a_minute() {
    let mut world = settled(3);
    let before = world.announcers();
    world.api.down = true;
    world.run_for(60_000 * MS);
    assert_eq!(world.announcers(), [None; 7]);
    world.api.down = false;
    let took = world.run_while(10_000 * MS, World::all_announced).unwrap();
    assert!(took < 3000 * MS, "{} ms", took / MS);
    world.run_for(10_000 * MS);
    assert_eq!(before, world.announcers());
}

#[test]
fn the_steady_state_writes_one_object_per_node_and_renewal_however_many_vips() {
    for vips in [6, 200] {
        let mut world = settled_with(World::with_vips(5, vips));
        let before = world.api.writes;
        world.run_for(15_000 * MS);
        let writes = world.api.writes - before;
        assert!((27..=31).contains(&writes), "{writes} for {vips} VIPs");
    }
}

/// A busy API server lets each write wait for its turn.
#[test]
fn sessions_last_while_every_write_waits_for_up_to_half_a_ttl() {
    for wait in [1200, 1600, 2300] {
        let mut world = settled(4);
        let before = world.announcers();
        world.writes_wait = wait * MS;
        let silent = world.run_while(120_000 * MS, |world| !world.all_announced());
        assert_eq!(silent, None, "silent when writes wait for {wait} ms");
        assert_eq!(before, world.announcers());

        let mut world = World::new(5);
        world.writes_wait = wait * MS;
        let took = world.run_while(60_000 * MS, World::all_announced);
        assert!(took.is_some(), "nobody answers when writes wait for {wait} ms");
    }
}

#[test]
fn only_a_paused_machine_answers_beside_another_and_for_one_ttl() {
    each_seed(0..100, |seed| {
        run_with_faults(World::new(seed), 8, |world| {
            let (node, time) = (world.rng.index(3), world.rng.range(100 * MS, 12_000 * MS));
            let (now, node) = (world.now, &mut world.nodes[node]);
            if node.busy_until <= now {
                let ttl = u64::try_from(node.timing.ttl.as_nanos()).unwrap();
                node.busy_until = now + time;
                node.paused = (node.paused.0 + time, now + time + ttl);
                world.run_for(time);
            }
        });
    });
}
