//! Days on which frames get lost, processes stall and machines are paused, while the timing fits itself.

use herald_leader_election::Voters;

use crate::sim::random_faults::{all_vote, heal};
use crate::sim::seeds::each_seed;
use crate::sim::{IDEAL, MS, World, patience};

#[test]
fn only_a_paused_machine_answers_beside_another_and_for_one_ttl() {
    each_seed(0..100, |seed| {
        let mut world = World::new(seed, 3, 2, IDEAL);
        (world.voters, world.timing) = (Voters::Witnessed, None);
        assert!(world.run_while(2 * patience(), all_vote).is_some());
        world.conditions.loss_percent = world.rng.range(0, 10);
        for _ in 0..8 {
            let (node, time) = (world.rng.index(3), world.rng.range(50 * MS, 2500 * MS));
            let (timing, _) = world.nodes[node].core.as_ref().unwrap().timing();
            match world.rng.chance(50) {
                true => world.freeze(node, time / 4),
                false => world.pause(node, time, timing.after.ttl.as_nanos().try_into().unwrap()),
            }
            let rest = world.rng.range(100 * MS, 2000 * MS);
            world.run_for(time + rest);
        }
        world.run_for(4000 * MS);
        heal(&mut world);
    });
}
