//! The tests of the whole election, in one program: each would compile the simulation anew.
//!
//! `sim` is the simulated network with its disks and clocks, `lan` a few speakers on real sockets.

#![allow(clippy::unwrap_used, reason = "test helpers; a panic is a failed test")]

mod bad_days;
mod failover;
mod fitting;
mod joining;
mod lan;
mod large_clusters;
mod loopback;
mod membership;
mod model_lease;
mod model_timing;
mod pauses;
mod preference;
mod refused;
mod restart;
mod sim;
mod simulation;
mod slow_disks;
mod two_nodes;
mod version_one;
mod versions;
