//! This node's network: which interfaces are served, in which mode, and what else the machine has there. Read
//! [`served`] first.

pub(crate) mod choose;
mod config;
pub(crate) mod listening;
pub mod mode_choice;
pub(crate) mod mode_fallback;
pub(crate) mod mode_retry;
pub mod mode_rollout;
pub(crate) mod own_prefix;
pub mod served;
pub(crate) mod uplinks;

pub use self::config::Config;
