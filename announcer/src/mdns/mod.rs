//! Names for addresses by multicast DNS (RFC 6762), and their services by DNS-SD (RFC 6763).
//!
//! `responder` is the protocol on one interface, without a clock or a socket; `task` runs one for each. Which node says
//! which name is decided elsewhere. Libraries that are whole responders cannot do that: a name must go from one
//! machine to the next without a goodbye and without a pause.

mod answers;
mod lookups;
mod packets;
mod records;
mod responder;
mod sockets;
mod task;
#[cfg(test)]
mod tests;
mod wanted;

pub use self::packets::{PORT, group, question};
pub use self::task::{NamesHandle, start};
pub use self::wanted::{Host, NameState, NameStates, Role, WantedNames};
