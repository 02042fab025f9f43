//! Announces VIPs on the local network and answers requests for them: by ARP for IPv4, by neighbour
//! discovery for IPv6.
//!
//! Three layers, to be read in this order:
//!
//! 1. [`wire`]: from bytes to checked values, and back. The other layers do not check them again.
//! 2. [`responder`], [`announcement`], [`burst`], [`wanted`]: what to send, when and where.
//!    [`claim`], [`probe`], [`conflict`]: whether another host uses a VIP. [`liveness`],
//!    [`question`]: which nodes still answer. [`path`]: whether packets come through them. [`dhcp`]: addresses from the
//!    network's own server. All of this is pure: no clock, no socket.
//! 3. [`socket`], [`groups`], [`links`], [`own_address`], [`clock`]: access to the kernel.
//!    [`announcer`] connects all parts.
//!
//! `README.md` lists all frames that this crate sends by itself.
//!
//! The crate knows neither Kubernetes nor the election. The caller says which VIPs to announce, on
//! which interfaces and until when. The crate must never send anything for another VIP, or after
//! that time.

pub mod announcement;
pub mod announcer;
mod answers;
pub mod burst;
pub mod claim;
pub mod client;
pub mod clock;
pub mod conflict;
pub mod counters;
pub mod dhcp;
pub mod dhcp_client;
pub mod dhcp_message;
pub mod error;
pub mod exchange;
pub mod groups;
pub mod links;
mod listener;
pub mod liveness;
pub mod liveness_prober;
pub mod mdns;
pub mod own_address;
pub mod path;
mod path_connection;
mod path_message;
pub mod path_prober;
pub mod probe;
pub mod question;
mod reports;
pub mod responder;
pub mod socket;
pub mod wanted;
pub mod wire;

pub use announcer::{Announcer, AnnouncerHandle};
pub use conflict::{AddressCheck, Conflict, ConflictState};
pub use counters::{Counters, VipCounters};
pub use dhcp::{Lease, Wish, Wishes};
pub use dhcp_client::DhcpHandle;
pub use error::Error;
pub use links::{Link, Links};
pub use liveness::{Liveness, Target};
pub use liveness_prober::{LivenessHandle, NodeLiveness};
pub use path::{Path, PathFault, PathState, Way};
pub use path_prober::{PathHandle, PathStates, Tested};
pub use question::Hearers;
pub use reports::{AddressChecks, ConflictReports};
pub use wanted::{Announced, Answering, Neighbourhood};
pub use wire::MacAddr;

/// The octets of a table of hexadecimal digits; colons and spaces are free, `#` begins a remark.
#[cfg(test)]
pub(crate) fn hex(table: &str) -> Vec<u8> {
    let digits: String = table
        .lines()
        .flat_map(|line| line.split('#').next().unwrap_or_default().chars())
        .filter(|c| !c.is_whitespace() && *c != ':')
        .collect();
    assert!(digits.len().is_multiple_of(2), "half an octet in {table}");
    let pairs = digits.as_bytes().chunks(2).map(|pair| std::str::from_utf8(pair).unwrap());
    pairs.map(|pair| u8::from_str_radix(pair, 16).unwrap()).collect()
}
