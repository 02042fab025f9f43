//! Invalid objects of the configuration. Herald reports the problem at the object itself, because
//! its author looks there.

use serde::Serialize;

/// An invalid object of an API server.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct InvalidObject {
    /// Group and version, `v1` for the core group.
    pub api_version: &'static str,
    pub uid: String,
    /// Whether its last valid version stays in force.
    pub kept: bool,
}
