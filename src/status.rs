//! What a speaker says about itself: the report behind `herald status`, as JSON or as text.
//!
//! The JSON is an interface: fields are added, never renamed. Everything that could be "yes" and
//! is not carries a reason. The speaker builds the report ([`crate::speaker`]), serves it on its
//! socket and as metrics, and the commands read it back into the same types. Read `report` for its
//! shape, `issues` for what counts as wrong, and `text` for what people see.

mod details;
mod diagnosis_reasons;
#[cfg(test)]
pub(crate) mod fixture;
mod flows;
mod fold;
mod grid;
mod history;
mod history_table;
mod issues;
mod labels;
mod names;
mod peer_reasons;
pub mod reasons;
mod report;
mod sample_reasons;
mod text;
pub mod wait_reason;

pub use self::details::{EndpointDetails, NetworkDetails, PortDetails, ServiceDetails, Subnet};
pub use self::diagnosis_reasons::DiagnosisReason;
pub use self::flows::{Flow, FlowSum, Flows, Recent, line, table};
pub use self::fold::fold;
pub use self::history::{HolderChange, HolderRecord, TimingRecord};
pub use self::history_table::{history_table, timing_table};
pub use self::issues::{
    Issue, age_of_state, circumstances, is_served_by_other, is_without_backend, issues, node_issue,
    some,
};
pub use self::labels::{ElectionKind, InterfaceReason, KernelRefusal, Mode, Order, RetryReason};
pub use self::names::Name;
pub use self::reasons::StateReason;
pub use self::report::{
    Addresses, Backend, Conflict, Datapath, EgressProgram, Election, Fence, Founding, Frames,
    Ineligible, Lease, Member, NO_FENCE, Outdated, PathTest, Pool, Problem, Refusal, Report,
    Service, Session, Table, Timing, UNPINNED, Unreached, Uplink, Vip, Waits,
};
pub use self::sample_reasons::LostSample;
pub use self::text::text;
