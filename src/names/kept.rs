//! What the cluster remembers of a name, so that every holder goes on where the last one was. Plain values.

use std::net::IpAddr;

use serde::{Deserialize, Serialize};

/// The last number that is tried after conflicts: somebody may answer for every name.
pub const MOST_TRIES: u8 = 9;

/// One name in a record.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Kept {
    /// As it is asked for.
    pub name: String,
    /// Whose it is.
    pub namespace: String,
    /// The machine that has it, and the number that is added because of that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub conflict: Option<(IpAddr, u8)>,
    /// Nobody objected to the probes.
    pub is_announced: bool,
}

impl Kept {
    pub fn new(name: &str, namespace: &str) -> Self {
        Self {
            name: name.to_owned(),
            namespace: namespace.to_owned(),
            conflict: None,
            is_announced: false,
        }
    }

    /// The name that clients can look up: `web-2.local` after a conflict (RFC 6762 9).
    pub fn said(&self) -> String {
        match (self.conflict, self.name.split_once('.')) {
            (Some((_, number)), Some((label, rest))) => format!("{label:.61}-{number}.{rest}"),
            _ => self.name.clone(),
        }
    }
}
