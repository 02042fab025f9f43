//! Which node holds which VIP: sessions, claims and the deadline until which a node may announce.
//!
//! A node keeps one session alive; its claims on VIPs hang on that session, so the steady cost
//! grows with nodes and never with VIPs. A back end decides: raft among the speakers themselves
//! ([`raft`]), or objects of the Kubernetes API server ([`lease`]). Both share [`model`] and
//! [`placement`].
//!
//! This crate must never send anything on the link and never import Kubernetes types. It says who
//! may announce and until when; the kernel fence behind [`Fence`] enforces it. Read [`model`]
//! first, then the argument in [`raft`] why two nodes never announce one VIP.

#![deny(unsafe_code)]

pub mod clock;
mod error;
mod group;
mod handle;
pub mod handover;
pub mod lease;
pub mod model;
pub mod pace;
pub mod placement;
pub mod raft;
mod refusals;
mod request;
mod timing;
mod unreached;
mod witness;

pub use error::Error;
pub use group::Founding;
pub use handle::Handle;
pub use handover::{MoveReason, MoveRefusal};
pub use model::{
    BootTime, Claim, ClaimKey, Eligible, Fence, Guard, NodeName, Session, SessionState, View,
    Wanted,
};
pub use raft::agreed_timing::AgreedTiming;
pub use raft::{Key, KeyError, Patience, RaftConfig, Voters, start, start_with_key};
pub use refusals::Refusal;
pub use request::Request;
pub use timing::{Timing, TimingError};
pub use witness::{Finding, Missing, Witness};
