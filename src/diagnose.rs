//! `herald diagnose`: why clients do not reach a Service, and what to do (pure).
//!
//! It follows the way of a client's first packet: does the Service get an address, does one node
//! answer for it, does the client know that node, do endpoints take the traffic, and does a program
//! listen there. Only what stops clients is a cause. Everything else that is not as somebody may
//! expect is in `herald status`.
//!
//! The command ([`crate::cli::diagnose`]) asks the speaker and tries the endpoints; this module draws
//! the conclusions. Read [`Evidence`] for what it knows, and `service` for the order of questions.

mod backend;
mod paste;
mod service;
#[cfg(test)]
mod tests;
mod text;

use std::net::{IpAddr, SocketAddr};

use serde::Serialize;

pub use self::service::{diagnose, endpoints_to_try};
pub use self::text::text;
use crate::status::reasons::Explained;
use crate::status::{Report, ServiceDetails};

/// Everything that is known about one Service.
#[derive(Clone, Copy, Debug)]
pub struct Evidence<'a> {
    /// What the speaker on this node reports.
    pub report: &'a Report,
    /// What the cluster says about the Service.
    pub service: &'a ServiceDetails,
    /// Only this one of its VIPs, if somebody asks about one.
    pub vip: Option<IpAddr>,
    /// Endpoints to which this node tried to connect, with what became of it.
    pub tried: &'a [(SocketAddr, Connected)],
    /// The MAC at which a client looks for the VIP, as the client says.
    pub client_sees: Option<&'a str>,
    /// Whether kube-proxy runs in IPVS mode here, and the kernel answers ARP for its addresses.
    pub kernel_answers_for_ipvs: bool,
}

/// What became of a connection to an endpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Connected {
    /// The endpoint accepted it.
    Accepted,
    /// The endpoint refused it: no program listens at the port.
    Refused,
    /// No answer came in time.
    Silent,
}

/// Whether clients reach a Service, and why not.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Diagnosis {
    /// The Service, as `namespace/name`.
    pub service: String,
    pub addresses: Vec<IpAddr>,
    /// What stops clients, in the order in which their packets meet it. Empty: nothing that can be
    /// seen from here.
    pub causes: Vec<Cause>,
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
