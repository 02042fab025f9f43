//! `herald diagnose`: why clients do not reach a Service, and what to do (pure).
//!
//! It follows the way of a client's first packet: does the Service get an address, does one node
//! answer for it, does the client know that node, do endpoints take the traffic, and does a program
//! listen there. Only what stops clients is a cause. Everything else that is not as somebody may
//! expect is in `herald status`.
//!
//! The command ([`crate::cli::diagnose`]) asks the speaker and has a test client try the way; this module draws
//! the conclusions. Read [`Evidence`] for what it knows, and `service` for the order of questions.

mod backend;
mod cluster;
mod evidence;
mod paste;
mod service;
#[cfg(test)]
mod tests;
mod text;
mod way;
mod words;

use std::net::IpAddr;

use serde::Serialize;

pub use self::evidence::{ClientSees, Cluster, Evidence, Way};
pub use self::service::{diagnose, endpoints_to_try};
pub use self::text::{summary, text};
pub use self::words::words;
use crate::status::reasons::Explained;

/// Whether clients reach a Service, and why not.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Diagnosis {
    /// The Service, as `namespace/name`.
    pub service: String,
    pub addresses: Vec<IpAddr>,
    /// What stops clients, in the order in which their packets meet it. Empty: nothing that can be
    /// seen from here.
    pub causes: Vec<Cause>,
    /// The ports at which a test client got an answer.
    pub answered: Vec<String>,
    /// What no packet has shown, and why. There is no problem only if this and `causes` are empty.
    pub untried: Vec<String>,
    /// What was found to be right.
    pub checked: Vec<String>,
    /// What stops nobody, but may explain what somebody sees.
    pub notes: Vec<String>,
    /// Lines for the shell of a client, which try what no node can.
    pub on_client: Vec<String>,
}

/// One thing that stops clients.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Cause {
    /// The named reason.
    pub reason: String,
    /// What was seen: subject, verb, object.
    pub evidence: String,
    /// What the reason means.
    pub meaning: &'static str,
    /// What to do.
    pub remedy: Option<&'static str>,
    /// A line for a shell that does it, or that shows more.
    pub command: Option<String>,
}

impl Cause {
    fn new(reason: impl Into<Explained>, evidence: impl Into<String>) -> Self {
        let Explained { label, sentence, remedy } = reason.into();
        let evidence = evidence.into();
        Self { reason: label, evidence, meaning: sentence, remedy, command: None }
    }

    fn paste(self, command: impl Into<Option<String>>) -> Self {
        Self { command: command.into(), ..self }
    }
}
