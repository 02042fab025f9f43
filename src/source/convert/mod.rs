//! From Kubernetes API types to the values of `observed`.
//!
//! There is one file for each kind, and all have the same form: they take metadata and spec, and
//! return the typed value. What is wrong goes into [`Findings`], with the name of the field.
//! Nothing here knows whether an object comes from a file or from an API server. A field that is
//! accepted but has no effect yet must leave a finding. A field that restricts something must have
//! its effect.

mod address;
mod advertisement;
pub mod annotations;
pub mod balancer;
mod cilium;
mod created;
mod endpoints;
mod exclusion;
mod findings;
mod names;
mod node;
pub mod old_metallb;
mod pool;
mod proxy;
mod request;
mod selector;
mod service;

pub use advertisement::advertisement;
pub use cilium::{policy as cilium_policy, pool as cilium_pool};
pub use endpoints::{endpoints, merged};
pub use exclusion::exclusions;
pub use findings::Findings;
pub use names::route;
pub use node::node;
pub use pool::pool;
pub use service::service;
