//! What a speaker tells of its decisions: to the API server, and to whoever asks for its status.

pub(crate) mod api_reports;
pub(crate) mod build_status;
pub(crate) mod details;
pub(crate) mod flows;
pub(crate) mod network;
pub(crate) mod node_events;
pub(crate) mod old_reports;
