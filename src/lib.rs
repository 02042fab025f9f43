//! Herald: a load balancer for bare-metal Kubernetes on a local network.
//!
//! Data goes one way. A module imports only from those that this list names before it:
//!
//! - [`shared`], [`label`], [`reason`], [`private_file`], [`process`], [`gateways`]: what all may use.
//! - [`api`], [`observed`], [`problem`], [`source`]: what the cluster looks like.
//! - [`facts`]: what nodes say of themselves.
//! - [`allocator`], [`dhcp`], [`node_addresses`]: addresses from pools, from the network's server, of the nodes.
//! - [`names`]: who has which name in the local network.
//! - [`tenancy`]: keeps Services from harming others.
//! - [`desired`]: who may hold an address, and where its traffic goes.
//! - [`status`], [`metrics`], [`history`], [`diagnose`]: what is told, and in which words.
//! - [`kubernetes`]: writes to the API server.
//! - [`election`], [`interfaces`], [`serve`]: the parts of a speaker, each with its configuration.
//! - [`speaker`]: decides, makes the link and the kernel follow, and reports.
//! - [`control_plane`]: a process of its own, which gives the API servers an address.
//! - [`cli`]: the commands.

#![allow(
    missing_docs,
    reason = "the library of one program: a comment that restates a name helps nobody"
)]

pub mod allocator;
pub mod api;
pub mod cli;
pub mod control_plane;
pub mod desired;
pub mod dhcp;
pub mod diagnose;
pub mod election;
pub mod facts;
#[cfg(test)]
mod fixture;
mod gateways;
#[cfg(test)]
mod golden;
mod history;
pub mod interfaces;
pub mod kubernetes;
pub mod label;
pub mod metrics;
pub mod names;
pub mod node_addresses;
pub mod observed;
mod private_file;
pub mod problem;
mod process;
pub mod reason;
#[cfg(test)]
mod reference;
pub mod serve;
pub mod shared;
pub mod source;
pub mod speaker;
pub mod status;
pub mod tenancy;
