//! Everything that is written to an API server, and the definitions of what is read from one.
//!
//! `report` decides, purely, what should stand in the cluster: Service status, pool counters,
//! conditions, ServiceL2Status, ConfigurationState, Events. `writer` is the edge that makes it so.
//! `crds` generates the CustomResourceDefinitions from the types, and `definitions` installs them. `token` keeps the
//! key that the API server asks for. `own_daemon_set`
//! tells an uninstall from an upgrade. Reading is `source::kubernetes`.

pub mod crds;
#[cfg(test)]
mod daemonset;
pub mod definitions;
pub mod own_daemon_set;
pub mod report;
pub mod token;
pub mod write;
pub mod writer;

pub use write::{Severity, Target, Write};
