//! How a speaker takes part in the election: which back end it starts, with whom, and until when it may answer. Who
//! holds what is decided in the crate `herald-leader-election`. Read [`start`] first.

pub(crate) mod auto;
mod config;
pub(crate) mod earlier_permission;
pub(crate) mod fence;
pub mod lease;
pub mod raft_key;
pub mod records;
pub(crate) mod released_claims;
pub(crate) mod spread_addresses;
pub(crate) mod start;
pub(crate) mod state_dir;
pub(crate) mod thread;
pub(crate) mod urgent_claims;
pub(crate) mod voters;
pub(crate) mod watchdog;
pub(crate) mod witness;

pub use self::config::{Config, Election, KeySource, TwoNodes};
