//! The programs (edge): loaded once per boot and version, pinned, and taken over by the next
//! process.
//!
//! The verifier looks at every path through the programs: 0.4 s of a quiet CPU, 7 to 11 s on a
//! machine with two CPUs and twenty runnable tasks (measured with `strace -T -e bpf`). A speaker
//! that is started again after a crash has less than a ttl until its node stops answering, so it
//! must not pay that again: programs made of the same object, working on the very maps that are pinned
//! here, are the same programs. It must never take over any others. So the name of a program's pin
//! says of which object it is made and on which maps it works: to ask the kernel for a program's
//! maps takes CAP_SYS_ADMIN (kernel/bpf/syscall.c, `bpf_map_get_fd_by_id`), which the DaemonSet
//! does not have.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::panic::resume_unwind;
use std::path::{Path, PathBuf};
use std::thread;

use aya::Ebpf;
use aya::maps::MapInfo;
use aya::programs::{Program, SchedClassifier, Xdp};
use aya_obj::Object;
use aya_obj::programs::XdpAttachType;

use super::direction::Direction;
use super::mode::Mode;
use crate::pins::{self, unpin};
use crate::{Error, OBJECT};

pub(super) const XDP: &str = "herald_xdp";
const INGRESS: &str = Direction::Ingress.program();
const EGRESS: &str = Direction::Egress.program();

/// The programs.
pub(super) enum Programs {
    /// Those of a process before this one, by their names.
    Kept(BTreeMap<&'static str, Program>),
    /// Those that this process has loaded.
    Loaded(Ebpf),
}

impl Programs {
    /// Takes over the pinned programs if they are these ones and work on all maps that are pinned:
    /// then the object need not be loaded, for which aya reads and parses the types of the whole
    /// kernel: 5 MB, a fifth of the processor time until a speaker has its session again.
    pub(super) fn adopt(pins: &Path, mode: Mode) -> Option<Self> {
        Self::kept(&PinnedMaps::in_directory(pins), pins, mode)
    }

    /// Whether the pinned programs are these ones, whatever else is pinned: no other version ran after this
    /// one.
    pub(super) fn are_ours(pins: &Path) -> bool {
        let Ok(object) = Object::parse(OBJECT) else { return false };
        let maps = PinnedMaps::named(object.maps.into_keys(), pins);
        pin(pins, EGRESS, OBJECT, &maps).exists()
    }

    /// Takes over the pinned programs if they are these ones; loads and pins them otherwise.
    pub(super) fn load(
        mut ebpf: Ebpf,
        maps: &PinnedMaps,
        pins: &Path,
        mode: Mode,
    ) -> Result<Self, Error> {
        if let Some(kept) = Self::kept(maps, pins, mode) {
            return Ok(kept);
        }
        forget_all_but(pins, &[]);
        load(&mut ebpf, mode)?;
        let mut loaded = Self::Loaded(ebpf);
        for name in needed(mode) {
            // Without these pins the next process only starts more slowly.
            if let Err(error) = loaded.named(name)?.pin(pin(pins, name, OBJECT, maps)) {
                tracing::warn!(%error, "cannot pin the programs");
            }
        }
        Ok(loaded)
    }

    /// Loads the programs for this process alone.
    pub(super) fn load_unpinned(mut ebpf: Ebpf, mode: Mode) -> Result<Self, Error> {
        load(&mut ebpf, mode)?;
        Ok(Self::Loaded(ebpf))
    }

    /// The pinned programs, if all are there that are needed.
    fn kept(maps: &PinnedMaps, pins: &Path, mode: Mode) -> Option<Self> {
        let ours: Vec<_> = needed(mode).iter().map(|name| pin(pins, name, OBJECT, maps)).collect();
        let open = |(&name, pin): (&&'static str, &PathBuf)| {
            let program = match name {
                XDP => Xdp::from_pin(pin, XdpAttachType::Interface).map(Program::Xdp),
                _ => SchedClassifier::from_pin(pin).map(Program::SchedClassifier),
            };
            Some((name, program.ok()?))
        };
        let kept = needed(mode).iter().zip(&ours).map(open).collect::<Option<_>>()?;
        forget_all_but(pins, &ours);
        tracing::info!("taking over the programs of the process before");
        Some(Self::Kept(kept))
    }

    pub(super) fn xdp(&mut self) -> Result<&mut Xdp, Error> {
        self.named(XDP)?.try_into().map_err(|_| Error::Missing(XDP))
    }

    pub(super) fn tc(&mut self, direction: Direction) -> Result<&mut SchedClassifier, Error> {
        let name = direction.program();
        self.named(name)?.try_into().map_err(|_| Error::Missing(name))
    }

    /// The kernel's number for a program at tc.
    pub(super) fn id(&self, direction: Direction) -> Option<u32> {
        let program = match self {
            Self::Kept(kept) => kept.get(direction.program()),
            Self::Loaded(ebpf) => ebpf.program(direction.program()),
        };
        Some(program?.info().ok()?.id())
    }

    fn named(&mut self, name: &'static str) -> Result<&mut Program, Error> {
        let program = match self {
            Self::Kept(kept) => kept.get_mut(name),
            Self::Loaded(ebpf) => ebpf.program_mut(name),
        };
        program.ok_or(Error::Missing(name))
    }
}

/// The programs of a mode, and of the one that takes its place when it fails.
const fn needed(mode: Mode) -> &'static [&'static str] {
    match mode {
        Mode::Native => &[XDP, INGRESS, EGRESS],
        Mode::Tc => &[INGRESS, EGRESS],
    }
}

fn load(ebpf: &mut Ebpf, mode: Mode) -> Result<(), Error> {
    tracing::info!("loading the programs, which the kernel verifies: seconds on a busy machine");
    let mut programs: BTreeMap<_, _> = ebpf.programs_mut().collect();
    // All at once, where there is a CPU for each.
    thread::scope(|threads| {
        let start = |&name: &&'static str| {
            let program = programs.remove(name);
            threads.spawn(move || {
                let loaded = match program {
                    Some(Program::Xdp(program)) => program.load(),
                    Some(Program::SchedClassifier(program)) => program.load(),
                    _ => return Err(Error::Missing(name)),
                };
                loaded.map_err(|source| Error::program(name, source))
            })
        };
        let loading: Vec<_> = needed(mode).iter().map(start).collect();
        loading
            .into_iter()
            .try_for_each(|it| it.join().unwrap_or_else(|panic| resume_unwind(panic)))
    })
}

/// The kernel's numbers of the pinned maps, which are never used twice between two boots; a pin
/// does not survive one. Somebody may have removed a map's pin: there is a new map then, with a new
/// number, and a program that works on the old one is of no use any more.
pub(super) struct PinnedMaps(BTreeMap<String, u32>);

impl PinnedMaps {
    /// Those of a loaded object. The compiler's constants are a map without a pin, part of the
    /// object.
    pub(super) fn of(ebpf: &Ebpf, pins: &Path) -> Self {
        Self::named(ebpf.maps().map(|(name, _)| name.to_owned()), pins)
    }

    /// All that are pinned there: one more or less than the programs work on, and they are not
    /// found.
    fn in_directory(pins: &Path) -> Self {
        Self::named(pins::maps(pins).into_iter(), pins)
    }

    fn named(names: impl Iterator<Item = String>, pins: &Path) -> Self {
        let number = |name: &String| Some(MapInfo::from_pin(pins.join(name)).ok()?.id());
        Self(names.filter_map(|name| number(&name).map(|number| (name, number))).collect())
    }
}

/// Where a program made of this object for these maps is pinned.
fn pin(pins: &Path, name: &str, object: &[u8], maps: &PinnedMaps) -> PathBuf {
    let mut digest = DefaultHasher::new();
    (object, &maps.0).hash(&mut digest);
    pins::program(pins, &format!("{name}-{:016x}", digest.finish()))
}

/// Removes the pins of all other programs. Where one is still attached, it stays until it is
/// replaced.
fn forget_all_but(pins: &Path, ours: &[PathBuf]) {
    for path in pins::programs(pins) {
        if !ours.contains(&path) {
            unpin(&path);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_object_each_program_and_each_set_of_maps_has_a_pin_of_its_own() {
        let maps = |id| PinnedMaps([("VIPS".to_owned(), id), ("NODE".to_owned(), 9)].into());
        let of = |name, object: &[u8], id| pin(Path::new("pins"), name, object, &maps(id));
        assert_eq!(of(XDP, b"one", 7), of(XDP, b"one", 7));
        assert_ne!(of(XDP, b"one", 7), of(XDP, b"two", 7));
        assert_ne!(of(XDP, b"one", 7), of(EGRESS, b"one", 7));
        assert_ne!(of(XDP, b"one", 7), of(XDP, b"one", 8));
    }
}
