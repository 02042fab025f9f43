//! When the leader puts a higher version of the protocol in force, and what it then does with it.
//!
//! A version is raised for a reason only: there is no way back from it to older speakers. It must
//! never be raised while a member has not said that it can take part.

use std::collections::BTreeMap;

use super::state::Core;
use crate::model::{ClaimKey, NodeName};
use crate::raft::command::{Command, MAX_FORGOTTEN};
use crate::raft::version::{Version, Versions};
use crate::refusals::Refusal;

impl Core {
    pub(super) fn take_versions(&mut self, from: &NodeName, versions: Versions) {
        self.fitting.greeted(from);
        self.spoken.insert(from.clone(), versions);
    }

    /// Whether the node can take part where this version is in force, by its latest greeting.
    pub(super) fn knows(&self, node: &NodeName, version: Version) -> bool {
        let versions = match *node == self.me {
            true => self.versions,
            false => self.spoken.get(node).copied().unwrap_or(Versions::UNNAMED),
        };
        versions.include(version)
    }

    /// Whether one more node can become a member.
    pub(super) fn has_room(&self) -> bool {
        self.machine.members.len() < self.machine.version.most_nodes()
    }

    /// Whether a node can become a member.
    ///
    /// # Errors
    /// Why it cannot as long as the speakers are what they are.
    pub(super) fn admits(&self, node: &NodeName) -> Result<(), Refusal> {
        if !self.knows(node, self.machine.version) {
            return Err(Refusal::OtherVersion);
        }
        if self.has_room() || self.can_upgrade(Version::Two) {
            Ok(())
        } else {
            Err(Refusal::StateFull)
        }
    }

    /// Whether a higher version can be put in force.
    pub(super) fn can_upgrade(&self, to: Version) -> bool {
        let members = self.machine.member_names();
        self.machine.version < to && members.into_iter().all(|node| self.knows(node, to))
    }

    /// Makes room for nodes and claims, if there is too little. Once per heartbeat.
    pub(super) fn make_room(&mut self) {
        let Some(wanted) = self.wanted.as_ref().map(|wanted| wanted.claims.len()) else { return };
        if self.raft.raft.raft_log.last_index() != self.machine.applied {
            // What was asked for already may make room.
            return;
        }
        let (claims, most) = (self.machine.claims.len(), self.machine.version.most_claims());
        let too_many_claims = claims >= most || claims > wanted + self.spare_claims;
        if self.machine.version == Version::One {
            let join_requests =
                self.leadership.as_ref().map(|it| &it.reconfiguration.join_requests);
            let too_many_nodes = !self.has_room() && join_requests.is_some_and(|it| !it.is_empty());
            if (too_many_claims || wanted > most || too_many_nodes)
                && self.can_upgrade(Version::Two)
            {
                self.propose(&Command::Upgrade { version: Version::Two });
            }
        } else if too_many_claims {
            self.forget_unwanted();
        }
    }

    /// Forgets the claims that nobody holds or wants. Their terms stay below those of later claims.
    fn forget_unwanted(&mut self) {
        let (Some(wanted), Some(leadership)) = (&self.wanted, &self.leadership) else { return };
        let is_unwanted = |key: &ClaimKey| {
            !wanted.claims.contains_key(key) && !leadership.claiming.contains_key(key)
        };
        let claims = self.machine.claims.values();
        let free = claims.filter(|claim| is_unwanted(&claim.key) && self.machine.is_free(claim));
        let free: Vec<(ClaimKey, u64)> = free.map(|claim| (claim.key, claim.term)).collect();
        for some in free.chunks(MAX_FORGOTTEN) {
            let claims: BTreeMap<ClaimKey, u64> = some.iter().copied().collect();
            self.propose(&Command::Forget { claims });
        }
    }
}
