//! Who held a VIP when, and why it got another holder: the records behind `herald history`.

use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use crate::label::Named;
use crate::reason::reasons;

reasons! {
    /// Why a VIP got another holder.
    pub enum HolderChange {
        /// The VIP is new, or no node could hold it before.
        First = "first",
        /// The speaker of the holder before fell silent: the node died, was cut off, or hung.
        Silent = "silent"
            => "Look at that node's log and its cable.",
        /// The speaker of the holder before ended: it was stopped, restarted or upgraded.
        Ended = "ended",
        /// Somebody drained the holder before.
        Drained = "drained",
        /// The holder before gave the VIP away: somebody moved it, or that node may not hold it any
        /// more.
        GivenAway = "given_away",
        /// The speaker on this node did not run when it happened.
        Unseen = "unseen",
    }
}

/// A VIP got another holder.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HolderRecord {
    /// When, as RFC 3339 in UTC.
    pub time: String,
    pub vip: IpAddr,
    /// Who held it before.
    pub from: Option<String>,
    /// Who holds it since then.
    pub to: String,
    /// The claim's term.
    pub term: u64,
    /// Why.
    pub reason: Named<HolderChange>,
    /// For how many milliseconds it had no holder, as this node saw it.
    pub gap_ms: Option<u64>,
}

/// The speakers went over to another timing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TimingRecord {
    /// When, as RFC 3339 in UTC.
    pub time: String,
    /// How long a session lasted without renewal until then.
    pub ttl_before_ms: u128,
    pub ttl_ms: u128,
    /// Nobody has chosen it: the speakers fitted it to how late nodes were.
    pub is_fitted: bool,
}
