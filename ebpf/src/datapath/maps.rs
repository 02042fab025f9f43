//! Where the maps come from (edge): from their pins alone, where the process before has left the
//! programs that work on them; else from the object, which is loaded for that.

use std::path::{Path, PathBuf};

use aya::maps::{Map, MapData, MapError, MapInfo};
use aya::{Ebpf, EbpfLoader};
use herald_ebpf_common::capacity;
use herald_ebpf_common::reason::REASONS;

use super::map_access::failed;
use super::mode::Mode;
use super::programs::{PinnedMaps, Programs};
use crate::pins::unpin;
use crate::{Error, MAP_DEFINITIONS, OBJECT};

/// Lets a new array be made for the counters if an older version pinned one that has none for the newest
/// reasons. They begin anew then; all other maps stay.
fn make_room_for_reasons(pins: &Path) {
    let pin = pins.join("REASONS");
    if MapInfo::from_pin(&pin).is_ok_and(|map| map.max_entries() < REASONS) {
        unpin(&pin);
    }
}

/// Lets new maps be made for what is known of backends by their indices, if another version ran after this
/// one: it may have given an index to another backend, and has not said so there.
fn forget_names_of_others(pins: &Path) {
    let maps = ["NAMES", "RECENT"].map(|name| pins.join(name));
    if maps.iter().any(|pin| pin.exists()) && !Programs::are_ours(pins) {
        maps.iter().for_each(|pin| unpin(pin));
    }
}

/// Makes maps that are large enough for this machine's CPUs.
fn loader() -> EbpfLoader<'static> {
    let cpus = aya::util::nr_cpus().map_or(1, |cpus| cpus as u32);
    let mut loader = EbpfLoader::new();
    for (name, entries) in capacity::LRU {
        loader.map_max_entries(name, capacity::with_cpus(entries, cpus));
    }
    loader
}

/// The maps that nobody has taken yet, and the programs that work on them.
pub(super) enum Maps {
    /// An earlier process's.
    Pinned { pins: PathBuf, programs: Programs },
    /// Ours; those that were pinned already are the pinned ones. `None` if nothing can be pinned.
    Loaded { ebpf: Box<Ebpf>, pinned: Option<PinnedMaps> },
}

impl Maps {
    pub(super) fn open(pins: &Path, mode: Mode) -> Result<Self, Error> {
        if let Some(programs) = Programs::adopt(pins, mode) {
            return Ok(Self::Pinned { pins: pins.to_owned(), programs });
        }
        make_room_for_reasons(pins);
        forget_names_of_others(pins);
        let ebpf = loader()
            .default_map_pin_directory(pins)
            .load(OBJECT)
            .map_err(|source| Error::Load(Box::new(source)))?;
        let pinned = PinnedMaps::of(&ebpf, pins);
        Ok(Self::Loaded { ebpf: Box::new(ebpf), pinned: Some(pinned) })
    }

    /// Maps that end with this process.
    pub(super) fn unpinned() -> Result<Self, Error> {
        /// Octets of `struct bpf_map_def`, of which the last four say how the map is pinned.
        const DEFINITION: usize = 28;
        let mut object = OBJECT.to_vec();
        for definition in object[MAP_DEFINITIONS].chunks_exact_mut(DEFINITION) {
            definition[DEFINITION - 4..].fill(0);
        }
        let ebpf = loader().load(&object).map_err(|source| Error::Load(Box::new(source)))?;
        Ok(Self::Loaded { ebpf: Box::new(ebpf), pinned: None })
    }

    /// The map of a name, as the type that `convert` makes of it.
    pub(super) fn take<M>(
        &mut self,
        name: &'static str,
        convert: impl FnOnce(Map) -> Result<M, MapError>,
    ) -> Result<M, Error> {
        convert(self.take_any(name)?).map_err(failed("open", name))
    }

    fn take_any(&mut self, name: &'static str) -> Result<Map, Error> {
        match self {
            Self::Pinned { pins, .. } => {
                let opened = MapData::from_pin(pins.join(name)).and_then(Map::from_map_data);
                opened.map_err(failed("open", name))
            }
            Self::Loaded { ebpf, .. } => ebpf.take_map(name).ok_or(Error::Missing(name)),
        }
    }

    /// The programs, once the maps are taken.
    pub(super) fn into_programs(self, pins: &Path, mode: Mode) -> Result<Programs, Error> {
        match self {
            Self::Pinned { programs, .. } => Ok(programs),
            Self::Loaded { ebpf, pinned: Some(pinned) } => {
                Programs::load(*ebpf, &pinned, pins, mode)
            }
            Self::Loaded { ebpf, pinned: None } => Programs::load_unpinned(*ebpf, mode),
        }
    }
}
