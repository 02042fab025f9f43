//! Reads the state of the cluster, from a directory of manifests or from an API server.
//!
//! The result is a [`Snapshot`]: the observed state as typed values, and all problems of the input.
//! Everything is pure except two edges: `directory` reads and watches a directory, and `kubernetes`
//! watches an API server. An object of an API server is treated like a file with one object. So
//! both sources share the same code, and both keep the last good state.
//!
//! The way of a file: bytes -> `yaml` -> tree with positions -> `document` (by kind) ->
//! `deserialize` -> `convert` -> objects of one `file` -> `assemble` (all files, last good state)
//! -> `readiness` (endpoints while the control plane fails) -> `Snapshot`.
//!
//! The way of an object of an API server: `kubernetes` -> `watch_state` (only complete lists) ->
//! `document` and then as above.

pub mod assemble;
mod conflicts;
mod convert;
mod defaults;
mod deserialize;
pub mod directory;
mod document;
mod file;
pub mod kubernetes;
mod object;
mod outdated;
pub(crate) mod over_time;
pub mod overlay;
mod pool_overlap;
mod readiness;
mod slices;
mod tree;
mod watch_state;
mod weights;
pub(crate) mod yaml;

#[cfg(test)]
pub(crate) use convert::annotations;
pub(crate) use convert::balancer;

/// The namespace of Cilium and its options.
const CILIUM_NAMESPACE: &str = "kube-system";

pub use assemble::{ApiObject, Assembler, FileState, Options, Snapshot};
pub use directory::{WatchError, watch, watch_with};
pub use object::Kind;
pub use outdated::Outdated;
pub use tree::Tree;
