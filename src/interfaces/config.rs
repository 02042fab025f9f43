//! Which interfaces are to be served, and how.

use std::path::PathBuf;
use std::time::Duration;

use super::mode_choice::Choices;

#[derive(Clone, Debug)]
pub struct Config {
    /// Interfaces to serve; empty: those with the node's addresses.
    pub names: Vec<String>,
    pub modes: Choices,
    /// Where programs and maps are pinned.
    pub pin_dir: PathBuf,
    /// How long a slot counts as changed after it got another backend.
    pub drain: Duration,
}
