//! The kernel's side (edge): loading, attaching, pinning, and writing the maps.
//!
//! Maps and links are pinned, so the data plane goes on while no process lives; a new process
//! adopts the maps and replaces the programs in the pinned links without a packet in between.

mod attach;
mod attachments;
mod clsact;
pub mod detach;
mod device;
mod digest;
pub mod direction;
pub mod fill;
pub mod filter_changes;
mod flows;
pub mod held_back;
mod lacking;
mod map_access;
mod maps;
pub mod mode;
mod neighbourhood;
mod netlink;
pub mod occupant;
mod programs;
pub mod samples;
mod services;
mod sweeps;
pub mod tc;
mod uplink;

use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, Ipv6Addr};
use std::path::{Path, PathBuf};
use std::time::Duration;

use aya::maps::lpm_trie::{Key, LpmTrie};
use aya::maps::{Array, HashMap, MapData, MapError, PerCpuArray, PerCpuHashMap};
use aya::programs::{SchedClassifier, Xdp};
use herald_ebpf_common as common;
use herald_ebpf_common::sample::Counted;
use herald_ebpf_common::{Reason, WHILE_SESSION};

use self::attachments::Attachments;
use self::digest::Digest;
use self::direction::Direction;
use self::flows::Flows;
use self::lacking::Lacking;
use self::map_access::{failed, reconcile, remove};
use self::maps::Maps;
use self::mode::Mode;
use self::neighbourhood::Neighbourhood;
use self::programs::Programs;
use self::samples::Samples;
use self::services::Services;
use crate::fallback::Fallback;
use crate::fence::{self, SessionFence};
use crate::picture::Picture;
use crate::tables::{Tables, Update, Write};
use crate::{Error, pins};

/// One of the programs' counters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Counter {
    /// Which.
    pub reason: Reason,
    /// Packets since the maps were first pinned, over all CPUs.
    pub packets: u64,
}

/// The loaded programs and their maps.
pub struct Datapath {
    programs: Programs,
    /// Where everything is pinned, or would be.
    pins: PathBuf,
    attachments: Attachments,
    /// Why nothing is pinned, if nothing is.
    unpinned: Option<String>,
    /// Whether to use tcx where the kernel has it.
    has_tcx: bool,
    vips: HashMap<MapData, common::VipKey, common::VipState>,
    fenced: HashMap<MapData, common::Address, common::VipState>,
    links: HashMap<MapData, u32, common::Link>,
    peers: HashMap<MapData, common::PeerKey, common::Peer>,
    services: Services,
    digest: Digest,
    backends: Array<MapData, common::BackendEntry>,
    names_of_backends: Array<MapData, u64>,
    sources: LpmTrie<MapData, [u32; 5], u32>,
    reasons: PerCpuArray<MapData, Counted>,
    held_back: PerCpuHashMap<MapData, common::HeldBackKey, u64>,
    tables: Tables,
    /// What `LINKS`, `PEERS`, `FENCED` and `VIPS` hold, if that is certain.
    neighbourhood: Option<Neighbourhood>,
    /// What `SOURCES` holds, if that is certain.
    listed: Option<BTreeSet<common::SourceKey>>,
    fallback: HashMap<MapData, common::ServiceKey, common::ReverseValue>,
    /// What `FALLBACK` should hold.
    names: Fallback,
    /// Whether it holds that for certain.
    has_names: bool,
    drain: Duration,
    sweeps: sweeps::Sweeps,
    /// None if nothing is pinned: then flows that a pod had come back to it.
    flows: Option<Flows>,
    /// Until somebody takes it.
    samples: Option<Samples>,
}

/// How long a slot whose backend changed remembers its flows, unless told otherwise.
pub const DRAIN: Duration = Duration::from_secs(15 * 60);

impl Datapath {
    /// Loads the programs; adopts what is pinned under `pin_dir`. If nothing can be pinned there,
    /// programs and maps end with this process, see [`Datapath::unpinned`].
    ///
    /// # Errors
    ///
    /// [`Error::OwnBootClock`], or what the kernel refuses.
    pub fn open(pin_dir: &Path) -> Result<(Self, SessionFence), Error> {
        Self::open_with(pin_dir, DRAIN, Mode::Native)
    }

    /// As [`Datapath::open`]; a slot whose backend changes, and one that an earlier process left
    /// so, remembers its flows for `drain`. With [`Mode::Tc`] no interface can get native XDP: its program is not loaded.
    ///
    /// # Errors
    ///
    /// As there.
    pub fn open_with(
        pin_dir: &Path,
        drain: Duration,
        mode: Mode,
    ) -> Result<(Self, SessionFence), Error> {
        fence::check_boot_clock()?;
        // A card may have to keep it until its turn comes.
        let mode = if pins::has_native(pin_dir) { Mode::Native } else { mode };
        let (pins, unpinned) = match pins::directory(pin_dir) {
            Ok(pins) => (pins, None),
            Err(error) => (pin_dir.join(common::PIN_FORMAT), Some(error.chain())),
        };
        let (mut maps, attachments) = match unpinned {
            None => (Maps::open(&pins, mode)?, Attachments::Pinned),
            Some(_) => (Maps::unpinned()?, Attachments::Held(BTreeMap::new())),
        };
        let session = maps.take("SESSION", Array::try_from)?;
        let services = Services::new(
            maps.take("SERVICES", HashMap::try_from)?,
            maps.take("SERVICES4", HashMap::try_from)?,
        );
        let digest = Digest::new(
            maps.take("NODE", Array::try_from)?,
            maps.take("VIP_FILTER", Array::try_from)?,
        );
        let mut datapath = Self {
            vips: maps.take("VIPS", HashMap::try_from)?,
            fenced: maps.take("FENCED", HashMap::try_from)?,
            links: maps.take("LINKS", HashMap::try_from)?,
            peers: maps.take("PEERS", HashMap::try_from)?,
            services,
            digest,
            backends: maps.take("BACKENDS", Array::try_from)?,
            names_of_backends: maps.take("NAMES", Array::try_from)?,
            sources: maps.take("SOURCES", LpmTrie::try_from)?,
            reasons: maps.take("REASONS", PerCpuArray::try_from)?,
            held_back: maps.take("HELD_BACK", PerCpuHashMap::try_from)?,
            tables: Tables::new(drain),
            neighbourhood: None,
            listed: None,
            fallback: maps.take("FALLBACK", HashMap::try_from)?,
            names: Fallback::default(),
            has_names: false,
            drain,
            sweeps: sweeps::Sweeps::default(),
            flows: unpinned.is_none().then(|| Flows::open(&pins)).transpose()?,
            samples: Some(Samples::open(&mut maps)?),
            programs: maps.into_programs(&pins, mode)?,
            pins,
            attachments,
            unpinned,
            has_tcx: true,
        };
        datapath.adopt(boot_now())?;
        Ok((datapath, SessionFence::new(session)))
    }

    /// Why nothing is pinned, if that is so: then nothing forwards from the end of this process until
    /// the next one has loaded everything anew, and connections that only the maps knew are lost.
    pub fn unpinned(&self) -> Option<&str> {
        self.unpinned.as_deref()
    }

    /// Lets go of what programs of another format left pinned. To be called when all interfaces are
    /// attached: until then, the links among it carry traffic.
    pub fn forget_other_formats(&self) {
        pins::forget_others(&self.pins);
    }

    /// When [`Datapath::apply`] should be called again with the same picture, on the boot clock.
    pub fn next_work(&self) -> Option<Duration> {
        self.next_deadline().into_iter().chain(self.sweeps.due).min()
    }

    /// When slots become clean. Later does no harm but cost.
    pub fn next_deadline(&self) -> Option<Duration> {
        self.tables.next_deadline()
    }

    /// Takes in that this node had no part in the cluster for a while, in which others may have served its flows. The
    /// next [`Datapath::apply`] follows from it.
    pub fn was_away(&mut self) {
        self.tables.was_away();
    }

    /// Makes the maps equal to `picture`, as far as there is room.
    ///
    /// # Errors
    ///
    /// [`Error::Lacking`] if there is no room for some entries; all others are written. Else
    /// [`Error::Map`]. The next call writes the rest.
    pub fn apply(&mut self, picture: &Picture) -> Result<(), Error> {
        self.apply_at(picture, boot_now())
    }

    /// As [`Datapath::apply`], before other nodes send requests here. What an earlier process left in the
    /// maps stays as it is: requests go by that already.
    ///
    /// # Errors
    ///
    /// As there.
    pub fn prepare(&mut self, picture: &Picture) -> Result<(), Error> {
        if !self.tables.is_unused() {
            return Ok(());
        }
        let now = boot_now();
        let update = self.tables.prepare(picture, now);
        self.carry_out(picture, &update, now)
    }

    /// As [`Datapath::apply`], at a moment on the boot clock.
    ///
    /// # Errors
    ///
    /// As there.
    pub fn apply_at(&mut self, picture: &Picture, now: Duration) -> Result<(), Error> {
        let update = self.tables.update(picture, now);
        self.carry_out(picture, &update, now)
    }

    fn carry_out(
        &mut self,
        picture: &Picture,
        update: &Update,
        now: Duration,
    ) -> Result<(), Error> {
        let mut lacking = Lacking::default();
        let done =
            self.sweep(update, now).and_then(|()| self.apply_parts(picture, update, &mut lacking));
        if done.is_err() || lacking.entries() > 0 {
            self.neighbourhood = None;
            self.listed = None;
            self.has_names = false;
            // The tables took the writes for done; only the kernel knows which were. The lists keep their
            // keys: under new ones they might find no room.
            let lists = self.tables.lists();
            self.adopt(now)?;
            self.tables.keep_lists(lists);
        }
        done?;
        if update.refused > 0 {
            lacking.add(update.refused, Error::TooManyBackends { limit: common::BACKENDS });
        }
        lacking.into_result()
    }

    fn sweep(&mut self, update: &Update, now: Duration) -> Result<(), Error> {
        let which = self.sweeps.take(update.has_settled, self.drain, now);
        if self.sweeps.due.is_none() && self.tables.next_deadline().is_some() {
            self.sweeps.plan(self.drain, now);
        }
        self.flows.as_mut().zip(which).map_or(Ok(()), |(flows, which)| flows.forget_ended(which))
    }

    fn apply_parts(
        &mut self,
        picture: &Picture,
        update: &Update,
        lacking: &mut Lacking,
    ) -> Result<(), Error> {
        let same = self.neighbourhood.take().filter(|known| known.is_of(picture));
        if same.is_none() {
            self.write_neighbours(picture, lacking)?;
        }
        // Networks that may ask are there before a table names them, and go after it went.
        let direct = picture.direct.iter().flatten();
        let direct: BTreeSet<_> = direct.map(|network| network.key(common::DIRECT)).collect();
        let inside: BTreeSet<_> =
            picture.inside.iter().map(|network| network.key(common::INSIDE)).collect();
        let listed = match self.listed.take() {
            Some(listed) => listed,
            None => self.read_sources()?,
        };
        let is_direct_known = self.add_sources(direct.difference(&listed), lacking);
        self.add_sources(inside.difference(&listed), lacking);
        let mut sources = self.tables.sources();
        self.add_sources(sources.difference(&listed), lacking);
        sources.extend(direct);
        sources.extend(inside);
        self.digest.admit(self.tables.guesses())?;
        self.write_tables(&update.writes, lacking);
        if let Some(flows) = self.flows.as_mut().filter(|_| !update.left.is_empty()) {
            flows.forget(&update.left)?;
        }
        self.digest.admit_only(self.tables.guesses())?;
        for key in listed.difference(&sources) {
            self.sources.remove(&trie_key(key)).map_err(failed("remove from", "SOURCES"))?;
        }
        self.listed = Some(sources);
        if is_direct_known {
            self.write_fallback(picture, lacking)?;
        } else {
            // Replies within the cluster would be taken for replies to clients outside.
            self.write_fallback(&Picture { direct: None, ..picture.clone() }, lacking)?;
        }
        if same.is_none() {
            // Last: an answer draws traffic, which the tables must be ready for.
            self.announce(picture, lacking)?;
        }
        self.neighbourhood = Some(same.unwrap_or_else(|| Neighbourhood::of(picture)));
        Ok(())
    }

    /// Whether there was room for all of them.
    fn add_sources<'k>(
        &mut self,
        keys: impl Iterator<Item = &'k common::SourceKey>,
        lacking: &mut Lacking,
    ) -> bool {
        let before = lacking.entries();
        for key in keys {
            let written = self.sources.insert(&trie_key(key), 0, 0);
            lacking.note(written.map_err(failed("write", "SOURCES")));
        }
        lacking.entries() == before
    }

    /// Writes the tables. Where a part of one cannot be written, the first part stays as it is: then
    /// the old table goes on, if there was one.
    fn write_tables(&mut self, writes: &[Write], lacking: &mut Lacking) {
        let mut cut_short = BTreeSet::new();
        for write in writes {
            let table = match write {
                Write::Backend(..) | Write::Name(..) => None,
                Write::Service(key, _) | Write::NoService(key) => {
                    Some(common::ServiceKey { chunk: 0, ..*key })
                }
            };
            if table.is_some_and(|table| cut_short.contains(&table)) {
                continue;
            }
            if !lacking.note(self.write(write)) {
                cut_short.extend(table);
            }
        }
    }

    /// Which VIP's port each port of this node's pods is known as.
    fn write_fallback(&mut self, picture: &Picture, lacking: &mut Lacking) -> Result<(), Error> {
        const NAME: &str = "FALLBACK";
        let changed = self.names.update(picture);
        if !std::mem::replace(&mut self.has_names, false) {
            reconcile(NAME, &mut self.fallback, self.names.values(), lacking)?;
        } else {
            for pod in &changed {
                match self.names.value(pod) {
                    Some(value) => {
                        let written = self.fallback.insert(pod, value, 0);
                        lacking.note(written.map_err(failed("write", NAME)));
                    }
                    None => remove(NAME, &mut self.fallback, pod)?,
                }
            }
        }
        self.has_names = true;
        Ok(())
    }

    fn write_neighbours(&mut self, picture: &Picture, lacking: &mut Lacking) -> Result<(), Error> {
        let links = picture.links.iter().map(|(index, mac)| {
            (*index, common::Link { mac: common::mac(*mac), flags: common::HAS_ONE_HOOK })
        });
        reconcile("LINKS", &mut self.links, links.collect(), lacking)?;
        let peers = picture.peers.iter().map(|(mac, (v4, v6))| {
            let key = common::PeerKey { mac: common::mac(*mac), reserved: 0 };
            (key, peer(*v4, *v6))
        });
        reconcile("PEERS", &mut self.peers, peers.collect(), lacking)?;
        self.digest.write_neighbours(picture)
    }

    fn announce(&mut self, picture: &Picture, lacking: &mut Lacking) -> Result<(), Error> {
        let before = lacking.entries();
        reconcile("FENCED", &mut self.fenced, fenced(picture), lacking)?;
        let are_all_fenced = lacking.entries() == before;
        let vips = picture.vips.iter().map(|(vip, ifindex)| {
            let key = common::VipKey { address: common::address(*vip), ifindex: *ifindex };
            (key, common::VipState { valid_until: WHILE_SESSION })
        });
        // No answer for a VIP without a fence.
        let is_fenced =
            |key: &common::VipKey| are_all_fenced || self.fenced.get(&key.address, 0).is_ok();
        let vips = vips.filter(|(key, _)| is_fenced(key)).collect();
        reconcile("VIPS", &mut self.vips, vips, lacking)
    }

    /// Takes what is in the maps for what was written.
    fn adopt(&mut self, now: Duration) -> Result<(), Error> {
        let services = self.services.entries()?;
        let known: Vec<common::ServiceKey> = services.iter().map(|(key, _)| *key).collect();
        let backend = |number| {
            let name = self.names_of_backends.get(&u32::from(number), 0).unwrap_or(0);
            Some((self.backends.get(&u32::from(number), 0).ok()?, name))
        };
        self.tables = Tables::adopt(self.drain, now, services, backend);
        // Chunks that no table has: an earlier process was stopped while it wrote them.
        let used = self.tables.keys();
        for key in known.iter().filter(|key| !used.contains(key)) {
            self.services.remove(key)?;
        }
        Ok(())
    }

    fn read_sources(&self) -> Result<BTreeSet<common::SourceKey>, Error> {
        let key = |key: Result<Key<[u32; 5]>, MapError>| {
            let key = key.map_err(failed("read", "SOURCES"))?;
            let [list, a, b, c, d] = key.data();
            let address = [a, b, c, d];
            Ok(common::SourceKey { prefix_bits: key.prefix_len(), list, address })
        };
        self.sources.keys().map(key).collect()
    }

    /// The programs' counters that are not zero.
    ///
    /// # Errors
    ///
    /// [`Error::Map`].
    pub fn counters(&self) -> Result<Vec<Counter>, Error> {
        let mut counters = Vec::new();
        for (index, &reason) in (0..).zip(Reason::ALL) {
            let read = self.reasons.get(&index, 0).map_err(failed("read", "REASONS"))?;
            let packets = read.iter().map(|counted| counted.packets).sum();
            if packets > 0 {
                counters.push(Counter { reason, packets });
            }
        }
        Ok(counters)
    }

    /// The reader of flow samples, once.
    pub const fn samples(&mut self) -> Option<Samples> {
        self.samples.take()
    }

    /// The loaded XDP program, for running it on packets of one's own (`BPF_PROG_TEST_RUN`).
    ///
    /// # Errors
    ///
    /// [`Error::Missing`].
    pub fn xdp_program(&mut self) -> Result<&mut Xdp, Error> {
        self.programs.xdp()
    }

    /// A loaded tc program, for running it on packets of one's own.
    ///
    /// # Errors
    ///
    /// [`Error::Missing`].
    pub fn tc_program(&mut self, direction: Direction) -> Result<&mut SchedClassifier, Error> {
        self.programs.tc(direction)
    }

    fn write(&mut self, write: &Write) -> Result<(), Error> {
        let failed = |map| failed("write", map);
        match write {
            Write::Backend(index, entry) => {
                self.backends.set(u32::from(*index), entry, 0).map_err(failed("BACKENDS"))
            }
            Write::Name(index, name) => {
                self.names_of_backends.set(u32::from(*index), name, 0).map_err(failed("NAMES"))
            }
            Write::Service(key, table) => self.services.insert(key, table),
            Write::NoService(key) => self.services.remove(key),
        }
    }
}

/// A key of `SOURCES` as aya has it: the same 24 octets.
const fn trie_key(key: &common::SourceKey) -> Key<[u32; 5]> {
    let [a, b, c, d] = key.address;
    Key::new(key.prefix_bits, [key.list, a, b, c, d])
}

/// The boot clock, which the kernel's programs read too.
fn boot_now() -> Duration {
    let mut now = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: a timespec that outlives the call; this clock always exists.
    unsafe { libc::clock_gettime(libc::CLOCK_BOOTTIME, &raw mut now) };
    Duration::new(now.tv_sec.unsigned_abs(), now.tv_nsec.unsigned_abs() as u32)
}

fn peer(v4: Option<Ipv4Addr>, v6: Option<Ipv6Addr>) -> common::Peer {
    common::Peer {
        v4: v4.map_or([0; 4], |v4| common::address(v4.into())),
        v6: v6.map_or([0; 4], |v6| common::address(v6.into())),
    }
}

/// Every VIP, with until when this node may announce it on some interface.
fn fenced(picture: &Picture) -> BTreeMap<common::Address, common::VipState> {
    let all = picture.all_vips.iter().map(|vip| (*vip, 0));
    let held = picture.vips.iter().map(|(vip, _)| (*vip, WHILE_SESSION));
    all.chain(held)
        .map(|(vip, valid_until)| (common::address(vip), common::VipState { valid_until }))
        .collect()
}
