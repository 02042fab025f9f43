//! Giving an interface its mode. No packet passes unseen meanwhile: an earlier process's link is given the new
//! program, and the program of one mode goes only when that of the other is there.
//!
//! It must never take another's program off an interface. The kernel lets one XDP program and one
//! mode have an interface (net/core/dev.c, `dev_xdp_attach`), so that where there is another, ours
//! stays away, and says whose that is.

use std::path::Path;

use aya::programs::links::{FdLink, PinnedLink};
use aya::programs::xdp::{XdpLink, XdpMode};
use herald_ebpf_common::{HAS_ONE_HOOK, Link};

use super::attachments::failed;
use super::device::{self, unfit};
use super::direction::Direction;
use super::mode::{Attached, Cause, Mode, Wanted};
use super::programs::XDP;
use super::{Datapath, map_access, netlink, occupant};
use crate::Error;
use crate::pins::{self, GENERIC, NATIVE, unpin};

impl Datapath {
    /// Attaches the programs to an interface, or replaces those an earlier process left there.
    ///
    /// # Errors
    ///
    /// [`Error::Occupied`] if somebody else's program is there; [`Error::Attach`] if no wanted mode
    /// works, because the driver or the MTU does not allow it; [`Error::Pin`].
    pub fn attach(&mut self, interface: &str, wanted: Wanted) -> Result<Attached, Error> {
        self.attach_in(interface, wanted, Moment::Any)
    }

    /// As [`Datapath::attach`], but a network card that may lose its link by it neither gets nor loses native XDP,
    /// unless that is demanded. The cause is [`Cause::Later`] then.
    ///
    /// # Errors
    ///
    /// As [`Datapath::attach`].
    pub fn attach_keeping_link(
        &mut self,
        interface: &str,
        wanted: Wanted,
    ) -> Result<Attached, Error> {
        let keeps = device::may_lose_link(interface);
        let moment = if keeps { Moment::KeepsLink } else { Moment::Any };
        self.attach_in(interface, wanted, moment)
    }

    fn attach_in(
        &mut self,
        interface: &str,
        wanted: Wanted,
        moment: Moment,
    ) -> Result<Attached, Error> {
        if self.unpinned.is_some() {
            // No pin says what of ours is there already.
            self.detach(interface);
        }
        // An older version's program at the exit does not read `BRIEF`: it must be gone before flows begin there.
        if self.has_xdp(interface) {
            self.attach_tc(interface, Direction::Egress).inspect_err(|_| self.detach(interface))?;
        }
        let attached = match wanted {
            Wanted::Only(mode) => self.attach_only(interface, mode),
            Wanted::Preferred(mode) => self.attach_best(interface, mode, moment),
        };
        // Else second: where XDP may not be, nothing of ours should be even for a moment.
        let attached = attached
            .and_then(|attached| self.attach_tc(interface, Direction::Egress).map(|()| attached));
        if attached.is_err() {
            self.detach(interface);
        }
        attached
    }

    /// Whether an XDP program of ours is pinned for the interface.
    pub fn has_xdp(&self, interface: &str) -> bool {
        self.has(interface, NATIVE) || self.has(interface, GENERIC)
    }

    /// Detaches all programs from an interface; nothing happens if they are not attached.
    pub fn detach(&mut self, interface: &str) {
        self.release_xdp(interface);
        self.detach_tc(interface, Direction::Ingress);
        self.detach_tc(interface, Direction::Egress);
    }

    fn attach_best(
        &mut self,
        interface: &str,
        mode: Mode,
        moment: Moment,
    ) -> Result<Attached, Error> {
        let is_native = self.adopt_xdp(interface)?;
        let (mode, cause) = match unfit(interface).filter(|_| mode == Mode::Native) {
            Some(cause) => (Mode::Tc, Some(cause)),
            None => (mode, None),
        };
        let (mode, cause) = match (mode, is_native, moment) {
            (Mode::Native, false, Moment::KeepsLink) => (Mode::Tc, Some(Cause::Later)),
            (Mode::Tc, true, Moment::KeepsLink) => (Mode::Native, Some(Cause::Later)),
            _ => (mode, cause),
        };
        let cause = match self.attach_only(interface, mode) {
            Ok(_) => return Ok(Attached { mode, cause }),
            Err(error) if mode == Mode::Tc => return Err(error),
            Err(error @ Error::Occupied { .. }) => Cause::Occupied(error.chain()),
            Err(error) => Cause::Refused(error.chain()),
        };
        Ok(Attached { cause: Some(cause), ..self.attach_only(interface, Mode::Tc)? })
    }

    fn attach_only(&mut self, interface: &str, mode: Mode) -> Result<Attached, Error> {
        if mode == Mode::Native && unfit(interface) == Some(Cause::Bond) {
            return Err(Error::Unfit { interface: interface.to_owned(), cause: Cause::Bond });
        }
        let index = netlink::index(interface).ok();
        let known = index.and_then(|index| Some((index, self.links.get(&index, 0).ok()?)));
        self.write_link(
            known.map(|(index, link)| (index, Link { flags: link.flags & !HAS_ONE_HOOK, ..link })),
        )?;
        let changed = self.change_to(interface, mode);
        self.write_link(known)?;
        changed.map(|()| Attached { mode, cause: None })
    }

    fn write_link(&mut self, entry: Option<(u32, Link)>) -> Result<(), Error> {
        let Some((index, link)) = entry else { return Ok(()) };
        self.links.insert(index, link, 0).map_err(map_access::failed("write", "LINKS"))
    }

    fn change_to(&mut self, interface: &str, mode: Mode) -> Result<(), Error> {
        // Generic XDP has to go before native XDP can come.
        if mode == Mode::Tc || self.has(interface, GENERIC) {
            self.attach_tc(interface, Direction::Ingress)?;
            self.release_xdp(interface);
        }
        if mode == Mode::Native {
            if !self.adopt_xdp(interface)? {
                self.attach_xdp(interface)?;
            }
            self.detach_tc(interface, Direction::Ingress);
        }
        Ok(())
    }

    /// Puts the program into a link of an earlier process; false if there is none.
    fn adopt_xdp(&mut self, interface: &str) -> Result<bool, Error> {
        let pin = pins::link(&self.pins, NATIVE, interface);
        self.attachments.release_held(&pin);
        for found in pins::of_all_formats(&pin) {
            let program = self.programs.xdp()?;
            let Some(link) = adopt(&found).and_then(|link| XdpLink::try_from(link).ok()) else {
                continue;
            };
            // A link whose interface is gone refuses (ENOLINK), and is of no use any more.
            let Ok(id) = program.attach_to_link(link) else {
                unpin(&found);
                continue;
            };
            let link = program.take_link(id).map_err(failed(XDP, interface))?;
            self.attachments.adopt(FdLink::try_from(link), &found, pin)?;
            return Ok(true);
        }
        Ok(false)
    }

    /// Puts the program onto an interface that has none.
    fn attach_xdp(&mut self, interface: &str) -> Result<(), Error> {
        let pin = pins::link(&self.pins, NATIVE, interface);
        let program = self.programs.xdp()?;
        let id =
            program.attach(interface, XdpMode::Driver).map_err(|source| {
                match occupant::of(interface) {
                    Some(occupant) => Error::Occupied { interface: interface.into(), occupant },
                    None => failed(XDP, interface)(source),
                }
            })?;
        let link = program.take_link(id).map_err(failed(XDP, interface))?;
        self.attachments.add(FdLink::try_from(link), pin)
    }

    /// Takes our XDP program off an interface, at once.
    fn release_xdp(&mut self, interface: &str) {
        for kind in [NATIVE, GENERIC] {
            self.attachments.release_all(&pins::link(&self.pins, kind, interface));
        }
    }

    fn has(&self, interface: &str, kind: &str) -> bool {
        !pins::of_all_formats(&pins::link(&self.pins, kind, interface)).is_empty()
    }
}

/// Whether the interface may lose its link now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Moment {
    Any,
    KeepsLink,
}

fn adopt(pin: &Path) -> Option<FdLink> {
    PinnedLink::from_pin(pin).ok().map(FdLink::from)
}
