//! A node: its process, its disk, its clock, and its kernel, which outlives the process.

use std::collections::BTreeSet;
use std::sync::Arc;

use herald_leader_election::raft::core::{Action, Core};
use herald_leader_election::raft::image::Image;
use herald_leader_election::raft::version::Versions;
use herald_leader_election::{BootTime, ClaimKey, NodeName, View};

use super::Wall;

/// What the kernel of a node does, process or not.
#[derive(Debug, Default)]
pub struct Kernel {
    pub deadline: BootTime,
    pub keys: BTreeSet<ClaimKey>,
}

pub struct Node {
    pub name: NodeName,
    pub core: Option<Core>,
    pub disk: Image,
    /// What its speaker can take part in.
    pub versions: Versions,
    /// Its speaker is too old for what is on its disk, and ended.
    pub is_outdated: bool,
    pub kernel: Kernel,
    pub view: Option<Arc<View>>,
    pub writes: usize,
    /// Frames sent so far, and their bytes.
    pub sent: (u64, usize),
    /// What is not on disk yet; the first so many are under way.
    pub(super) unwritten: Vec<Action>,
    pub(super) under_way: usize,
    /// How many writes of this process are on disk.
    pub(super) written: u64,
    pub stopped: bool,
    /// Events for an earlier process find another number here.
    pub(super) process: u64,
    /// When its core is to be called again.
    pub(super) wakes_at: Option<Wall>,
    pub(super) busy_until: Wall,
    /// What a stalled process was about to do.
    pub(super) pending: Vec<Action>,
    pub(super) booted: Wall,
    pub(super) boot_offset: u64,
    pub(super) rate_ppm: i64,
    /// For how long its clock stood still, and until when it may answer beside another holder because of that.
    pub(super) paused: (Wall, Wall),
}

impl Node {
    pub fn clock(&self, now: Wall) -> BootTime {
        let passed = i128::from(now.saturating_sub(self.booted + self.paused.0));
        let drift = passed * i128::from(self.rate_ppm) / 1_000_000;
        BootTime::from_nanos(self.boot_offset + u64::try_from(passed + drift).unwrap())
    }

    pub(super) fn wall_of(&self, at: BootTime) -> Wall {
        let passed = i128::from(at.as_nanos().saturating_sub(self.boot_offset));
        let real = passed * 1_000_000 / (1_000_000 + i128::from(self.rate_ppm));
        self.booted + self.paused.0 + u64::try_from(real).unwrap() + 1
    }

    /// Whether the kernel announces the key now.
    pub fn announces(&self, key: &ClaimKey, now: Wall) -> bool {
        self.kernel.keys.contains(key) && self.kernel.deadline > self.clock(now)
    }

    pub fn leads(&self) -> bool {
        self.core.is_some()
            && self.view.as_ref().is_some_and(|view| view.leader.as_ref() == Some(&self.name))
    }
}
