//! Herald: a load balancer for bare-metal Kubernetes on a local network.
//!
//! Data goes one way, and a module imports only from earlier ones:
//!
//! [`source`] reads what the cluster looks like ([`observed`]); [`allocator`] gives Services their
//! addresses, [`dhcp`] those of the network's own server, and [`node_addresses`] those of the nodes
//! where there is no pool; [`tenancy`] keeps Services from harming others; [`desired`] says who may hold
//! an address and where its traffic goes; the election (crate `herald-leader-election`) says who holds
//! it; [`speaker`] makes the link (crate `herald-announcer`) and the kernel (crate `herald-ebpf`) follow;
//! [`status`] tells; [`diagnose`] says why clients do not reach a Service.
//!
//! [`control_plane`] is a process of its own, which gives the API servers an address.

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
#[cfg(test)]
mod golden;
mod history;
pub mod interfaces;
pub mod kubernetes;
pub mod label;
pub mod metrics;
pub mod node_addresses;
pub mod observed;
mod private_file;
pub mod problem;
mod process;
pub mod reason;
pub mod serve;
pub mod shared;
pub mod source;
pub mod speaker;
pub mod status;
pub mod tenancy;
