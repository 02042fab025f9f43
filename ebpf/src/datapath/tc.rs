//! Attaching the programs at tc (edge), and who else is at an interface's egress.
//!
//! Programs there run one after the other until one ends the chain, as those of some CNIs do. So
//! ours is the first, and lets all packets go on that it does not drop: neither loses a packet to
//! the other, whoever came first. By tcx, which Linux has since 6.6, else by clsact. Somebody may come
//! later and be put before it, or take all filters off: whoever holds the [`Datapath`] has it look again.

use std::fs;
use std::io;
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};

use aya::programs::LinkOrder;
use aya::programs::links::{FdLink, PinnedLink};
use aya::programs::tc::TcAttachOptions;

use super::attachments::failed;
use super::direction::Direction;
use super::{Datapath, clsact, netlink, occupant};
use crate::{Error, link, pins};

/// Somebody else's program at an interface's egress.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OtherProgram {
    /// The kernel's number for it, as in `bpftool prog show id`.
    pub id: u32,
    /// Its name, where it can be found out without CAP_SYS_ADMIN.
    pub name: Option<String>,
    /// Whether it runs before ours: if it ends the chain, ours does not see the packet.
    pub is_before: bool,
}

impl Datapath {
    /// The other programs at an interface's egress, in the order in which they run.
    ///
    /// # Errors
    ///
    /// If the kernel does not say, or there is no such interface.
    pub fn others_at_egress(&self, interface: &str) -> io::Result<Vec<OtherProgram>> {
        let direction = Direction::Egress;
        let ours = self.programs.id(direction);
        let ifindex = netlink::index(interface)?;
        let tcx = link::tcx(ifindex, direction.tcx())?.unwrap_or_default();
        let names = if tcx.len() > 1 { ciliums(&self.pins, interface) } else { Vec::new() };
        let name = |link: u32| names.iter().find(|(id, _)| *id == link).map(|(_, it)| it.clone());
        let tcx = tcx.into_iter().map(|(program, link)| (program, name(link)));
        // Filters run when all tcx programs have let a packet go on.
        let filters = clsact::filters(ifindex, direction)?.into_iter();
        let filters = filters.filter_map(|it| Some((it.program?, it.name)));
        let all: Vec<_> = tcx.chain(filters).collect();
        let place = all.iter().position(|(id, _)| Some(*id) == ours).unwrap_or(all.len());
        let others = all.into_iter().enumerate().filter(|(at, _)| *at != place);
        let other = |(at, (id, name)): (usize, (u32, Option<String>))| {
            // The kernel itself tells names only to CAP_SYS_ADMIN.
            let name = name.or_else(|| occupant::name(id));
            OtherProgram { id, name, is_before: at < place }
        };
        Ok(others.map(other).collect())
    }

    /// Makes our program the first one again, if another one was put before it or somebody took
    /// it off. Returns whether that was so.
    ///
    /// # Errors
    ///
    /// [`Error::Attach`] or [`Error::Pin`].
    pub fn put_first(&mut self, interface: &str, direction: Direction) -> Result<bool, Error> {
        let name = direction.program();
        let ifindex = netlink::index(interface).map_err(failed(name, interface))?;
        let first = match self.tcx(ifindex, direction).map_err(failed(name, interface))? {
            Some(chain) => chain.first().map(|(program, _)| *program),
            None => {
                let filters =
                    clsact::filters(ifindex, direction).map_err(failed(name, interface))?;
                filters.first().and_then(|filter| filter.program)
            }
        };
        if first.is_some() && first == self.programs.id(direction) {
            return Ok(false);
        }
        if self.unpinned.is_some() {
            // No pin says what of ours is there already.
            self.detach_tc(interface, direction);
        }
        self.attach_tc(interface, direction).map(|()| true)
    }

    /// Has the programs attached as on Linux before 6.6, which has no tcx: for tests.
    pub const fn leave_tcx_alone(&mut self) {
        self.has_tcx = false;
    }

    /// As [`link::tcx`], unless tcx is to be left alone.
    fn tcx(&self, ifindex: u32, direction: Direction) -> io::Result<Option<Vec<(u32, u32)>>> {
        if self.has_tcx { link::tcx(ifindex, direction.tcx()) } else { Ok(None) }
    }

    pub(super) fn attach_tc(&mut self, interface: &str, direction: Direction) -> Result<(), Error> {
        let name = direction.program();
        let ifindex = netlink::index(interface).map_err(failed(name, interface))?;
        match self.tcx(ifindex, direction).map_err(failed(name, interface))? {
            Some(chain) => {
                self.attach_tcx(interface, direction, chain.first().map(|(_, link)| *link))
            }
            None => {
                let program = self.programs.tc(direction)?;
                let program = program.fd().map_err(failed(name, interface))?;
                clsact::attach(ifindex, direction, program.as_fd()).map_err(failed(name, interface))
            }
        }
    }

    /// Takes our program off an interface.
    pub(super) fn detach_tc(&mut self, interface: &str, direction: Direction) {
        let pin = pins::link(&self.pins, direction.label(), interface);
        self.attachments.release_all(&pin);
        let filters = netlink::index(interface).and_then(|index| clsact::detach(index, direction));
        if let Err(error) = filters
            && error.raw_os_error() != Some(libc::ENODEV)
        {
            tracing::warn!(interface, %error, program = direction.program(), "cannot detach a program");
        }
    }

    /// Puts the program into an earlier process's link, if that is the first of the chain. Else
    /// makes a link that is, and only then takes the earlier one off.
    fn attach_tcx(
        &mut self,
        interface: &str,
        direction: Direction,
        first: Option<u32>,
    ) -> Result<(), Error> {
        let name = direction.program();
        let pin = pins::link(&self.pins, direction.label(), interface);
        let program = self.programs.tc(direction)?;
        let mut earlier: Vec<PathBuf> = Vec::new();
        for found in pins::of_all_formats(&pin) {
            let Some((id, link)) = adopt(&found) else { continue };
            if Some(id) != first {
                earlier.push(found);
                continue;
            }
            let link = link.try_into().map_err(failed(name, interface))?;
            let id = program.attach_to_link(link).map_err(failed(name, interface))?;
            let link = program.take_link(id).map_err(failed(name, interface))?;
            return self.attachments.adopt(FdLink::try_from(link), &found, pin);
        }
        let mut attach = || {
            let order = TcAttachOptions::TcxOrder(LinkOrder::first());
            program.attach_with_options(interface, direction.attach_type(), order)
        };
        let id = match attach() {
            // One program cannot be in the chain twice: the earlier process had the very same one,
            // and somebody has put another before it since. Nothing of ours is there for a moment.
            Err(_) if !earlier.is_empty() => {
                earlier.iter().for_each(|pin| self.attachments.release(pin));
                attach()
            }
            attached => attached,
        };
        let link = id.and_then(|id| program.take_link(id)).map_err(failed(name, interface))?;
        earlier.iter().for_each(|pin| self.attachments.release(pin));
        self.attachments.add(FdLink::try_from(link), pin)
    }
}

/// A pinned link and its number.
fn adopt(pin: &Path) -> Option<(u32, FdLink)> {
    let link = FdLink::from(PinnedLink::from_pin(pin).ok()?);
    Some((link.info().ok()?.id(), link))
}

/// The names of Cilium's programs on an interface by the numbers of their links. It pins each link
/// under the program's name, at `cilium/devices/INTERFACE/links` of the BPF filesystem.
fn ciliums(pins: &Path, interface: &str) -> Vec<(u32, String)> {
    let directories = pins.ancestors().map(|it| it.join("cilium/devices").join(interface));
    let entries = directories.filter_map(|it| fs::read_dir(it.join("links")).ok()).flatten();
    let name = |entry: fs::DirEntry| {
        Some((adopt(&entry.path())?.0, entry.file_name().into_string().ok()?))
    };
    entries.flatten().filter_map(name).collect()
}
