//! Which interfaces are served and how (edge): attaches the programs, falls back to `off` with
//! the reason, and attaches again where an interface went and came back.

mod cilium;
mod filters;
mod stay_first;
mod turn;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use anyhow::bail;
use herald_announcer::{Link, Links};
use herald_ebpf::{
    Attached, Cause, Datapath, Detached, Error, HeldBack, Mode, OtherProgram, SessionFence, Wanted,
};
use herald_leader_election::BootTime;

use super::choose::choose;
use super::config::Config;
use crate::facts::Forwarding;
use crate::interfaces::mode_choice::{Choice, Choices};
use crate::interfaces::mode_fallback::Unreached;
use crate::interfaces::uplinks::{self, Uplinks};
use crate::label::Named;
use crate::source::Snapshot;
use crate::status::{self, InterfaceReason};

use self::cilium::{Cilium, Claim};
use self::filters::Filters;

/// The interfaces this speaker serves.
pub struct ServedInterfaces {
    choices: Choices,
    datapath: Option<Datapath>,
    /// Why there is no data plane at all, if there is none.
    off: Option<Why>,
    served: BTreeMap<String, Served>,
    uplinks: Uplinks,
    /// Whether XDP is left to it.
    cilium: Cilium,
    filters: Filters,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Served {
    /// The index it was attached at; another one is another interface of the same name.
    index: Option<u32>,
    /// The MTU it was attached with: a large one may be what is in the way of the driver's mode.
    mtu: u32,
    mode: Option<Mode>,
    /// Why it is not in the wanted mode.
    why: Option<Why>,
    /// When its programs were attached, in seconds since boot; none without programs.
    attachment: Option<u32>,
    /// What other nodes say is wrong with it, and since when.
    unreached: Option<(Unreached, BootTime)>,
}

/// Why an interface is not in the wanted mode.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Why {
    reason: InterfaceReason,
    /// What else there is to know, or the same in other words.
    words: String,
}

impl Why {
    fn new(reason: InterfaceReason, words: impl Into<String>) -> Self {
        Self { reason, words: words.into() }
    }
}

impl From<Cause> for Why {
    fn from(cause: Cause) -> Self {
        let reason = match cause {
            Cause::Refused(_) => InterfaceReason::DriverWithoutXdp,
            Cause::Bond => InterfaceReason::Bond,
            Cause::Vlans => InterfaceReason::Vlans,
            Cause::Occupied(_) => InterfaceReason::Occupied,
            Cause::Later => InterfaceReason::WaitsForTurn,
        };
        Self::new(reason, cause.to_string())
    }
}

impl Served {
    /// Without programs.
    fn off(link: Option<&Link>, why: Option<Why>) -> Self {
        let index = link.map(|link| link.index);
        let mtu = link.map_or(0, |link| link.mtu);
        Self { index, mtu, mode: None, why, attachment: None, unreached: None }
    }

    /// Somebody else's program has the interface, and may go some day.
    fn is_occupied(&self) -> bool {
        self.why.as_ref().is_some_and(|why| why.reason == InterfaceReason::Occupied)
    }

    /// Cilium's XDP program is to have the interface.
    fn is_ciliums(&self) -> bool {
        self.why.as_ref().is_some_and(|why| why.reason == InterfaceReason::LeftToCilium)
    }

    /// It gets the wanted mode when it is this node's turn.
    fn waits(&self) -> bool {
        self.why.as_ref().is_some_and(|why| why.reason == InterfaceReason::WaitsForTurn)
    }

    /// When it gets the next worse mode, if it is to get one.
    fn step_down_at(&self) -> Option<BootTime> {
        let (unreached, since) = self.unreached?;
        unreached.next(self.mode?).map(|_| since + unreached.patience())
    }
}

impl ServedInterfaces {
    /// Loads the data plane and attaches it to every interface. What the kernel's verifier says of a
    /// program that it refuses goes to a file in `run_dir`.
    ///
    /// # Errors
    ///
    /// If there is no interface to serve, or a mode was demanded that cannot be had.
    pub fn open(
        config: &Config,
        node: &str,
        run_dir: &Path,
        (snapshot, links): (&Snapshot, &Links),
    ) -> anyhow::Result<(Self, Option<SessionFence>)> {
        let (choices, pin_dir) = (config.modes.clone(), &config.pin_dir);
        let addresses = snapshot.observed.nodes.get(node).map_or(&[][..], |node| &node.addresses);
        let interfaces = &choose(&config.names, node, addresses, links)?;
        let is_unserved = |name: &&str| !interfaces.iter().any(|it| it == name);
        if let Some(name) = choices.named().find(is_unserved) {
            bail!("--datapath names {name}, but the speaker serves: {}", interfaces.join(", "));
        }
        let mut asked = interfaces.iter().map(|name| choices.of(name));
        let mode = if asked.clone().any(Choice::is_native) { Mode::Native } else { Mode::Tc };
        let (datapath, fence, off) = match asked.clone().all(|choice| choice == Choice::Off) {
            true => {
                give_up(pin_dir);
                (None, None, Some(asked_off()))
            }
            false => match Datapath::open_with(pin_dir, config.drain, mode) {
                Ok((mut datapath, fence)) => {
                    if std::env::var_os(WITHOUT_TCX).is_some() {
                        datapath.leave_tcx_alone();
                    }
                    (Some(datapath), Some(fence), None)
                }
                Err(error) => {
                    let reason = refusal(&error, run_dir);
                    if asked.any(Choice::is_demanded) {
                        bail!("cannot open the data plane: {reason}");
                    }
                    (None, None, Some(Why::new(InterfaceReason::NotLoaded, reason)))
                }
            },
        };
        let (served, uplinks) = (BTreeMap::new(), Uplinks::default());
        let has_programs = |datapath: &Datapath| interfaces.iter().any(|it| datapath.has_xdp(it));
        let has_programs = datapath.as_ref().is_some_and(has_programs);
        let cilium = Cilium::beside(has_programs, snapshot, links);
        let filters = Filters::listen();
        let mut this = Self { choices, datapath, off, served, uplinks, cilium, filters };
        for name in interfaces {
            let Some(link) = links.by_name.get(name) else { continue };
            let served = this.attach(link);
            if let (Some(why), true, None) =
                (&served.why, this.choices.of(name).is_demanded(), served.mode)
            {
                bail!("{}", why.words);
            }
            this.set(name, served);
        }
        if let Some(datapath) = &this.datapath {
            let uplinks = uplinks::beside(links, |name| interfaces.iter().any(|it| it == name));
            let uplinks: Vec<_> = uplinks.map(|link| link.name.clone()).collect();
            tell(&datapath.detach_others(interfaces, &uplinks));
        }
        this.follow_uplinks(links);
        if let Some(datapath) = &this.datapath {
            datapath.forget_other_formats();
        }
        Ok((this, fence))
    }

    /// Attaches anew where an interface was replaced by another of its name, where its MTU changed
    /// and a better mode may work now, and where somebody else's program was in the way.
    pub fn follow(&mut self, links: &Links) {
        let served: Vec<_> =
            self.served.iter().map(|(name, it)| (name.clone(), it.clone())).collect();
        for (name, before) in served {
            let now = match links.by_name.get(&name) {
                None if before.index.is_none() => continue,
                None => {
                    let why = Why::new(InterfaceReason::Missing, "the interface does not exist");
                    Served::off(None, Some(why))
                }
                Some(link)
                    if before.index != Some(link.index)
                        || before.is_occupied() && !herald_ebpf::is_occupied(&name)
                        || before.is_ciliums() != self.ciliums_claim(&name).is_some() =>
                {
                    self.attach(link)
                }
                Some(link) if before.mtu != link.mtu => self.resized(link, before),
                Some(_) => continue,
            };
            self.set(&name, now);
        }
        self.follow_uplinks(links);
    }

    /// Takes in whether Cilium is to have XDP. If that has changed, [`ServedInterfaces::follow`] carries it out.
    #[must_use]
    pub fn follow_cilium(&mut self, snapshot: &Snapshot, links: &Links) -> bool {
        let before = self.cilium.claim();
        self.cilium.follow(snapshot, links);
        self.cilium.claim() != before
    }

    /// Why an interface is left to Cilium. At tc nothing is in the way of its XDP program, so doubt is no reason.
    fn ciliums_claim(&self, name: &str) -> Option<Claim> {
        self.cilium
            .claim()
            .filter(|claim| *claim == Claim::Options || self.choices.of(name).is_native())
    }

    fn follow_uplinks(&mut self, links: &Links) {
        let Some(datapath) = &mut self.datapath else { return };
        // Where no interface has programs, kube-proxy carries everything, with its replies.
        let has_programs = self.served.values().any(|served| served.mode.is_some());
        self.uplinks.follow(datapath, links, |it| !has_programs || self.served.contains_key(it));
    }

    /// Interfaces that are not served, and by which replies may leave, for status.
    pub fn uplinks(&self) -> Vec<status::Uplink> {
        self.uplinks.report()
    }

    /// Notes the interfaces through which clients do not reach this node.
    pub fn set_unreached(&mut self, interfaces: &BTreeMap<String, Unreached>, now: BootTime) {
        for (name, served) in &mut self.served {
            let before = served.unreached;
            served.unreached = interfaces.get(name).map(|unreached| {
                let same = before.filter(|(before, _)| before == unreached);
                same.unwrap_or((*unreached, now))
            });
        }
    }

    /// When the programs were attached to each interface that has them.
    pub fn attachments(&self) -> BTreeMap<String, u32> {
        let row = |(name, served): (&String, &Served)| Some((name.clone(), served.attachment?));
        self.served.iter().filter_map(row).collect()
    }

    /// When [`ServedInterfaces::step_down`] has something to do, if it will have.
    pub fn step_down_at(&self) -> Option<BootTime> {
        self.served.iter().filter_map(|(name, served)| self.due(name, served)).min()
    }

    fn due(&self, name: &str, served: &Served) -> Option<BootTime> {
        served.step_down_at().filter(|_| self.choices.of(name).is_free())
    }

    /// Gives interfaces through which clients do not reach this node the next mode: a driver can accept
    /// a program and lose what it sends.
    pub fn step_down(&mut self, links: &Links, now: BootTime) {
        if self.step_down_at().is_none_or(|at| at > now) {
            return;
        }
        let next = |served: &Served| {
            let ((unreached, _), mode) = (served.unreached?, served.mode?);
            let (next, reason) = unreached.next(mode)?;
            Some((next, Why::new(reason, unreached.words(mode))))
        };
        let is_due = |name: &str, served| self.due(name, served).is_some_and(|at| at <= now);
        let due = self.served.iter().filter(|(name, served)| is_due(name, served));
        let due: Vec<_> = due.filter_map(|(name, it)| Some((name.clone(), next(it)?))).collect();
        for (name, (mode, why)) in due {
            let (Some(link), Some(datapath)) = (links.by_name.get(&name), &mut self.datapath)
            else {
                continue;
            };
            let why = Some(why);
            let served = match mode {
                Some(mode) => match attached_as(link, datapath.attach(&name, Wanted::Only(mode))) {
                    served if served.mode.is_some() => Served { why, ..served },
                    refused => refused,
                },
                None => {
                    datapath.detach(&name);
                    Served::off(Some(link), why)
                }
            };
            self.set(&name, served);
        }
    }

    /// Whether [`ServedInterfaces::follow`] should be called now and then, although nothing changed: the
    /// kernel does not tell when a program is taken off an interface.
    pub fn is_waiting(&self) -> bool {
        self.served.values().any(Served::is_occupied)
    }

    /// Who carries each interface.
    pub fn forwarding(&self) -> BTreeMap<String, Forwarding> {
        let carrier = |served: &Served| match served.mode {
            Some(_) => Forwarding::Programs,
            None => Forwarding::Off,
        };
        self.served.iter().map(|(name, served)| (name.clone(), carrier(served))).collect()
    }

    /// Those from which nothing may go to pods on other nodes.
    pub fn own_pods(&self) -> BTreeSet<String> {
        let names = self.served.keys().filter(|name| self.choices.of(name).uses_own_pods());
        names.cloned().collect()
    }

    /// The data plane, unless everything is off.
    pub fn datapath(&mut self) -> Option<&mut Datapath> {
        self.datapath.as_mut()
    }

    /// Why interfaces are not in the wanted mode.
    pub fn reasons(&self) -> Vec<(String, InterfaceReason)> {
        let row =
            |(name, served): (&String, &Served)| Some((name.clone(), served.why.as_ref()?.reason));
        self.served.iter().filter_map(row).collect()
    }

    /// The modes, for status.
    pub fn report(&self) -> Vec<status::Datapath> {
        let row = |(name, served): (&String, &Served)| status::Datapath {
            interface: name.clone(),
            mode: Named::of(served.mode.map_or("off", Mode::label)),
            reason: served.why.as_ref().map(|why| why.words.clone()),
            cause: served.why.as_ref().map(|why| why.reason.into()),
            own_pods: served.mode.is_some() && self.choices.of(name).uses_own_pods(),
            fence: self.fence(served),
            no_fence: served.mode.is_none().then(|| status::NO_FENCE.to_owned()),
            egress_others: self.others_at_egress(name, served),
            tests: Vec::new(),
            unpinned: self.unpinned(served),
        };
        self.served.iter().map(row).collect()
    }

    /// What it costs that nothing is pinned, if nothing is.
    fn unpinned(&self, served: &Served) -> Option<String> {
        let why = self.datapath.as_ref()?.unpinned().filter(|_| served.mode.is_some())?;
        Some(format!("{}: {why}", status::UNPINNED))
    }

    /// Who else sees what leaves, where our own program does.
    fn others_at_egress(&self, name: &str, served: &Served) -> Vec<status::EgressProgram> {
        let (Some(datapath), Some(_)) = (&self.datapath, served.mode) else { return Vec::new() };
        let others = datapath.others_at_egress(name).unwrap_or_else(|error| {
            tracing::warn!(interface = name, %error, "cannot ask for the programs at the egress");
            Vec::new()
        });
        let row = |OtherProgram { id, name, is_before }| {
            let runs = if is_before { "before" } else { "after" };
            status::EgressProgram { id, name, runs: Named::of(runs) }
        };
        others.into_iter().map(row).collect()
    }

    /// What the fence held back where one is attached.
    fn fence(&self, served: &Served) -> Option<status::Fence> {
        let (Some(datapath), Some(index), Some(_)) = (&self.datapath, served.index, served.mode)
        else {
            return None;
        };
        match datapath.held_back(index) {
            Ok(HeldBack { arp, advertisements, solicitations }) => {
                Some(status::Fence { arp, advertisements, solicitations })
            }
            Err(error) => {
                tracing::warn!(%error, "cannot read what the fence held back");
                None
            }
        }
    }

    fn set(&mut self, name: &str, served: Served) {
        let same = |before: &Served| (before.mode, &before.why) == (served.mode, &served.why);
        if !self.served.get(name).is_some_and(same) {
            let mode = served.mode.map_or("off", Mode::label);
            let why = served.why.as_ref();
            let (reason, cause) = (why.map(|why| &why.words), why.map(|why| why.reason.label()));
            tracing::info!(interface = name, mode, cause, reason, "data plane");
        }
        self.served.insert(name.to_owned(), served);
    }

    fn attach(&mut self, link: &Link) -> Served {
        let claim = self.ciliums_claim(&link.name);
        let Some(datapath) = &mut self.datapath else {
            return Served::off(Some(link), self.off.clone());
        };
        match (self.choices.of(&link.name).wanted(), claim) {
            (Some(_), Some(claim)) => {
                datapath.detach(&link.name);
                let why = Why::new(InterfaceReason::LeftToCilium, claim.words());
                Served::off(Some(link), Some(why))
            }
            (Some(wanted), None) => {
                attached_as(link, datapath.attach_keeping_link(&link.name, wanted))
            }
            (None, _) => {
                // An earlier speaker may have been asked for another mode.
                datapath.detach(&link.name);
                Served::off(Some(link), Some(asked_off()))
            }
        }
    }

    /// After a change of the MTU. Natively attached, nothing has to be done: the driver itself
    /// refuses an MTU that XDP cannot have.
    fn resized(&mut self, link: &Link, before: Served) -> Served {
        let was_refused =
            before.why.as_ref().is_some_and(|why| why.reason == InterfaceReason::DriverWithoutXdp);
        match was_refused || before.mode.is_none() {
            true => self.attach(link),
            false => Served { mtu: link.mtu, ..before },
        }
    }
}

/// In the environment of a speaker: it attaches its programs as on Linux before 6.6. For tests on a
/// newer one.
const WITHOUT_TCX: &str = "HERALD_TEST_WITHOUT_TCX";

fn asked_off() -> Why {
    Why::new(InterfaceReason::AskedFor, "asked for by --datapath off")
}

/// Why there is no data plane, in one sentence. What the kernel's verifier says, hundreds of lines,
/// goes to a file, which the sentence names.
fn refusal(error: &Error, run_dir: &Path) -> String {
    let reason = error.chain();
    let Some(log) = error.verifier_log() else { return reason };
    let file = run_dir.join("verifier.log");
    match fs::create_dir_all(run_dir).and_then(|()| fs::write(&file, log)) {
        Ok(()) => format!("{reason}; what it says is in {}", file.display()),
        Err(error) => {
            format!("{reason}; what it says cannot be written to {}: {error}", file.display())
        }
    }
}

/// Takes off what an earlier speaker attached, which forwards by what it knew then.
fn give_up(pin_dir: &Path) {
    match herald_ebpf::detach(pin_dir) {
        Ok(removed) => tell(&removed.programs),
        Err(Error::NotBpffs(_)) => {}
        Err(error) => {
            let error = format!("{:#}", anyhow::Error::new(error));
            tracing::warn!(error, "cannot detach what an earlier speaker attached");
        }
    }
}

fn tell(detached: &[Detached]) {
    for Detached { interface, program } in detached {
        tracing::info!(interface, program, "detached from an interface that is not served");
    }
}

fn attached_as(link: &Link, result: Result<Attached, Error>) -> Served {
    match result {
        Ok(Attached { mode, cause }) => {
            let why = cause.map(Why::from);
            let attachment = Some(herald_announcer::clock::boot_now().as_secs() as u32);
            Served { mode: Some(mode), attachment, ..Served::off(Some(link), why) }
        }
        Err(error) => {
            let reason = match error {
                Error::Occupied { .. } => InterfaceReason::Occupied,
                _ => InterfaceReason::NotAttached,
            };
            Served::off(Some(link), Some(Why::new(reason, error.chain())))
        }
    }
}
