//! Which VIPs got another holder between two views, and why (pure).

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::SystemTime;

use herald_leader_election::{BootTime, ClaimKey, NodeName, SessionState, View};

use crate::status::{HolderChange, HolderRecord};

/// What is remembered of each VIP.
#[derive(Debug, Default)]
pub(super) struct Changes {
    vips: BTreeMap<IpAddr, Known>,
}

#[derive(Debug)]
struct Known {
    /// The last holder.
    holder: String,
    term: u64,
    /// When and why it lost the VIP, if it has. Without a time this process did not see it.
    lost: Option<(Option<BootTime>, HolderChange)>,
}

impl Changes {
    /// Goes on after these records, the newest last.
    pub fn after(records: impl IntoIterator<Item = HolderRecord>) -> Self {
        let known = |record: HolderRecord| {
            let lost = Some((None, HolderChange::Unseen));
            (record.vip, Known { holder: record.to, term: record.term, lost })
        };
        Self { vips: records.into_iter().map(known).collect() }
    }

    /// The VIPs that have another holder than before.
    pub fn between(&mut self, view: &View, now: BootTime, time: SystemTime) -> Vec<HolderRecord> {
        let mut found = Vec::new();
        for (key, claim) in &view.claims {
            let ClaimKey::Vip(vip) = key else { continue };
            let holder = view.holder(key);
            match (self.vips.get_mut(vip), holder) {
                (None, None) => {}
                (Some(known), None) => known.lose(view, now),
                (Some(known), Some(node)) if known.is_still(node, claim.term) => known.lost = None,
                (known, Some(node)) => {
                    let known = known.map(|known| {
                        known.lose(view, now);
                        &*known
                    });
                    let lost = known.and_then(|known| known.lost);
                    let gap = lost.and_then(|(since, _)| Some(now.since(since?)));
                    found.push(HolderRecord {
                        time: humantime::format_rfc3339_millis(time).to_string(),
                        vip: *vip,
                        from: known.map(|known| known.holder.clone()),
                        to: node.to_string(),
                        term: claim.term,
                        reason: lost.map_or(HolderChange::First, |(_, why)| why).into(),
                        gap_ms: gap.and_then(|gap| gap.as_millis().try_into().ok()),
                    });
                    let holder = node.to_string();
                    self.vips.insert(*vip, Known { holder, term: claim.term, lost: None });
                }
            }
        }
        // A VIP that comes back after its Service was deleted begins anew.
        self.vips.retain(|vip, _| view.claims.contains_key(&ClaimKey::Vip(*vip)));
        found
    }
}

impl Known {
    /// Whether the node has held the VIP all the while. In an unseen time it may have lost it and got
    /// it back, which the term tells.
    fn is_still(&self, node: &NodeName, term: u64) -> bool {
        node.as_str() == self.holder && term == self.term
    }

    /// Notes that the holder has lost the VIP, unless that is known.
    fn lose(&mut self, view: &View, now: BootTime) {
        if self.lost.is_some() {
            return;
        }
        let holder = NodeName::from(self.holder.clone());
        let session = view.sessions.get(&holder);
        let why = match session.map(|session| session.state) {
            Some(SessionState::Revoked) => HolderChange::Silent,
            None | Some(SessionState::Closed) => HolderChange::Ended,
            Some(SessionState::Open) if view.drained.contains(&holder) => HolderChange::Drained,
            Some(SessionState::Open) if session.is_some_and(|it| it.draining) => {
                HolderChange::Ended
            }
            Some(SessionState::Open) => HolderChange::GivenAway,
        };
        self.lost = Some((Some(now), why));
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::fixture::{VIP, node, view};

    fn at(ms: u64) -> BootTime {
        BootTime(Duration::from_millis(ms))
    }

    fn held_by(n: u8, term: u64) -> View {
        let mut view = view(1);
        let key = ClaimKey::Vip(VIP.into());
        let epoch = view.sessions[&node(n)].epoch;
        let claim = herald_leader_election::Claim { key, holder: Some((node(n), epoch)), term };
        view.claims.insert(key, claim);
        view
    }

    fn told(found: Vec<HolderRecord>) -> Vec<String> {
        let line = |it: HolderRecord| {
            let from = it.from.unwrap_or_else(|| "nobody".into());
            format!("{from} {} {} {:?}", it.to, it.reason, it.gap_ms)
        };
        found.into_iter().map(line).collect()
    }

    fn with_state(mut view: View, n: u8, state: SessionState) -> View {
        view.sessions.get_mut(&node(n)).unwrap().state = state;
        view
    }

    #[test]
    fn a_holder_that_falls_silent_leaves_a_gap() {
        let mut changes = Changes::default();
        let mut see = |view: &View, ms| told(changes.between(view, at(ms), SystemTime::UNIX_EPOCH));
        assert_eq!(see(&held_by(2, 1), 0), ["nobody n2 first None"]);
        assert_eq!(see(&held_by(2, 1), 10), [""; 0]);
        let silent = with_state(held_by(2, 1), 2, SessionState::Revoked);
        assert_eq!(see(&silent, 600), [""; 0]);
        assert_eq!(see(&silent, 610), [""; 0]);
        let taken = with_state(held_by(3, 2), 2, SessionState::Revoked);
        assert_eq!(see(&taken, 640), ["n2 n3 silent Some(40)"]);
    }

    #[test]
    fn reasons_tell_a_move_from_a_drain_and_an_end() {
        let why = |change: fn(&mut View)| {
            let mut changes = Changes::default();
            changes.between(&held_by(2, 1), at(0), SystemTime::UNIX_EPOCH);
            let mut next = held_by(3, 2);
            change(&mut next);
            told(changes.between(&next, at(5), SystemTime::UNIX_EPOCH))
        };
        assert_eq!(why(|_| {}), ["n2 n3 given_away Some(0)"]);
        let drains = |view: &mut View| assert!(view.drained.insert(node(2)));
        assert_eq!(why(drains), ["n2 n3 drained Some(0)"]);
        let ends = |view: &mut View| view.sessions.get_mut(&node(2)).unwrap().draining = true;
        assert_eq!(why(ends), ["n2 n3 ended Some(0)"]);
    }

    #[test]
    fn goes_on_after_a_restart() {
        let mut changes = Changes::default();
        let written = changes.between(&held_by(2, 1), at(0), SystemTime::UNIX_EPOCH);
        let after = |view: &View| {
            let mut changes = Changes::after(written.clone());
            told(changes.between(view, at(9), SystemTime::UNIX_EPOCH))
        };
        assert_eq!(after(&held_by(2, 1)), [""; 0], "nothing has happened");
        assert_eq!(after(&held_by(3, 4)), ["n2 n3 unseen None"]);
        assert_eq!(after(&held_by(2, 3)), ["n2 n2 unseen None"]);
    }
}
