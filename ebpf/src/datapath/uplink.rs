//! The egress program alone (edge), on interfaces that are not served: replies leave by them too where
//! the node's routes say so, and need the VIP as their source there as well.

use super::Datapath;
use super::direction::Direction;
use crate::Error;

impl Datapath {
    /// Attaches the egress program to an interface that is not served, or puts it in
    /// place of the one that an earlier process left there.
    ///
    /// # Errors
    ///
    /// [`Error::Attach`] or [`Error::Pin`]; nothing of ours is there then.
    pub fn attach_to_uplink(&mut self, interface: &str) -> Result<(), Error> {
        if self.unpinned.is_some() {
            // No pin says what of ours is there already.
            self.detach_tc(interface, Direction::Egress);
        }
        let attached = self.attach_tc(interface, Direction::Egress);
        if attached.is_err() {
            self.detach_tc(interface, Direction::Egress);
        }
        attached
    }

    /// Takes the egress program off an interface; nothing happens if it is not attached.
    pub fn detach_from_uplink(&mut self, interface: &str) {
        self.detach_tc(interface, Direction::Egress);
    }
}
