//! What a speaker serves to people and programs: the socket of the commands, metrics and probes, and the page.

pub(crate) mod http;
pub(crate) mod metrics;
pub(crate) mod page;
pub mod socket;
