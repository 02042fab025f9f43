//! Keeps speakers that elect by raft and speakers that elect by Leases from announcing at the same
//! time (pure). While `--election` is being changed both kinds run side by side, and neither knows
//! the other's claims.
//!
//! # Why the two kinds never announce at the same time
//!
//! Each speaker first makes itself visible and then looks for speakers of the other kind. The API
//! server orders writes and consistent reads, so of two speakers that do this at least one sees the
//! other.
//!
//! 1. A speaker by Leases is visible by its open session. Each time it has opened one, it looks for
//!    the markers of raft speakers. While a marker says that its speaker may announce, this one takes
//!    no claim and announces nothing.
//! 2. A raft speaker is visible by its marker, in the state [`MarkerState::Claimed`]. Then it looks
//!    for sessions. While one is open it waits. It revokes a session that was not renewed for its
//!    ttl by a write that names the version it saw, as another speaker by Leases would
//!    (`herald_leader_election::lease`, 2). When no session is left, it goes on to
//!    [`MarkerState::Announcing`].
//! 3. A marker stays until its speaker has ended in good order beside other nodes, or until the next speaker on its
//!    node replaces it. So raft needs the API server only to start. The marker of a dead raft speaker
//!    keeps the speakers by Leases silent, because nobody can know that it is dead.
//! 4. Where one raft speaker announces, all other raft speakers may: no speaker by Leases does.

use std::collections::BTreeMap;
use std::time::Duration;

use herald_leader_election::lease::Version;
use herald_leader_election::{BootTime, NodeName};

/// What a raft speaker's marker says about it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MarkerState {
    /// It has seen speakers by Leases and is silent.
    Waiting,
    /// It wants to announce, and looks for speakers by Leases.
    Claimed,
    /// It announces.
    Announcing,
}

impl MarkerState {
    /// The text in the marker.
    pub const fn label(self) -> &'static str {
        match self {
            Self::Waiting => "waiting",
            Self::Claimed => "claimed",
            Self::Announcing => "speaking",
        }
    }

    /// The state with this label. An unknown label, of a later version, counts as announcing.
    pub fn of(label: &str) -> Self {
        match label {
            "waiting" => Self::Waiting,
            "claimed" => Self::Claimed,
            _ => Self::Announcing,
        }
    }
}

/// The marker of a raft speaker: a Lease that shows that the speaker exists.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Marker {
    pub node: NodeName,
    /// What the speaker does.
    pub state: MarkerState,
    /// How long its kernel may still announce after its process has ended.
    pub ttl: Duration,
}

/// The open session of a speaker by Leases.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Session {
    pub node: NodeName,
    /// The version that was seen.
    pub version: Version,
    /// How long it lasts without renewal.
    pub ttl: Duration,
}

/// Whether a speaker may announce.
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use]
pub enum Answer {
    /// It may.
    Announce,
    /// It must stay silent because of speakers of the other kind.
    Wait {
        /// Nodes whose speakers are alive, or may be.
        alive: Vec<NodeName>,
        /// Nodes whose speaker is dead: its session, or its marker, must be ended first.
        dead: Vec<NodeName>,
    },
}

/// The sessions that a raft speaker has seen, each with its version and when it first saw that.
#[derive(Debug, Default)]
pub struct SeenSessions(BTreeMap<NodeName, (Version, BootTime)>);

impl SeenSessions {
    /// Whether a raft speaker may announce.
    pub fn check(&mut self, markers: &[Marker], sessions: &[Session], now: BootTime) -> Answer {
        let is_same = |node: &NodeName, version: &Version| {
            sessions.iter().any(|it| it.node == *node && it.version == *version)
        };
        self.0.retain(|node, (version, _)| is_same(node, version));
        let is_announcing = |marker: &Marker| marker.state == MarkerState::Announcing;
        if sessions.is_empty() || markers.iter().any(is_announcing) {
            return Answer::Announce;
        }
        let (mut alive, mut dead) = (Vec::new(), Vec::new());
        for session in sessions {
            let first = (session.version.clone(), now);
            let (_, since) = self.0.entry(session.node.clone()).or_insert(first);
            let is_over = now.since(*since) >= timeout(session.ttl);
            let list = if is_over { &mut dead } else { &mut alive };
            list.push(session.node.clone());
        }
        Answer::Wait { alive, dead }
    }
}

/// Whether a speaker by Leases may announce: that on the node `me`, started at `started`.
pub fn check(me: &NodeName, markers: &[Marker], started: BootTime, now: BootTime) -> Answer {
    let (mut alive, mut dead) = (Vec::new(), Vec::new());
    for marker in markers {
        // The raft process on this node has ended, since this one runs; only its kernel may still
        // announce.
        let is_over = marker.node == *me
            && (marker.state == MarkerState::Waiting || now.since(started) >= timeout(marker.ttl));
        match (is_over, marker.state) {
            (true, _) => dead.push(marker.node.clone()),
            (false, MarkerState::Waiting) => {}
            (false, MarkerState::Claimed | MarkerState::Announcing) => {
                alive.push(marker.node.clone());
            }
        }
    }
    match (&alive[..], &dead[..]) {
        ([], []) => Answer::Announce,
        _ => Answer::Wait { alive, dead },
    }
}

/// After this time without a renewal a speaker is dead. Clocks may differ in rate: the allowance is
/// ten times that of the elections.
fn timeout(ttl: Duration) -> Duration {
    ttl + ttl / 10 + Duration::from_millis(10)
}

#[cfg(test)]
mod tests {
    use super::*;

    const TTL: Duration = Duration::from_secs(5);

    fn at(seconds: u64) -> BootTime {
        BootTime(Duration::from_secs(seconds))
    }

    fn marker(node: &str, state: MarkerState) -> Marker {
        Marker { node: node.into(), state, ttl: TTL }
    }

    fn session(node: &str, version: &str) -> Session {
        Session { node: node.into(), version: Version(version.into()), ttl: TTL }
    }

    fn wait(alive: &[&str], dead: &[&str]) -> Answer {
        let names = |list: &[&str]| list.iter().map(|node| (*node).into()).collect();
        Answer::Wait { alive: names(alive), dead: names(dead) }
    }

    #[test]
    fn a_raft_speaker_waits_for_sessions_and_revokes_those_not_renewed() {
        let mut seen = SeenSessions::default();
        let ours = [marker("n1", MarkerState::Claimed)];
        assert_eq!(seen.check(&ours, &[], at(0)), Answer::Announce);
        let both = |version| [session("n2", "a"), session("n3", version)];
        assert_eq!(seen.check(&ours, &both("a"), at(0)), wait(&["n2", "n3"], &[]));
        assert_eq!(
            seen.check(&ours, &both("b"), at(5)),
            wait(&["n2", "n3"], &[]),
            "its ttl is not over"
        );
        assert_eq!(seen.check(&ours, &both("c"), at(6)), wait(&["n3"], &["n2"]));
        assert_eq!(seen.check(&ours, &[session("n3", "d")], at(9)), wait(&["n3"], &[]));
        // Its session was gone for a while, so its time counts anew.
        let back = [session("n2", "a"), session("n3", "d")];
        assert_eq!(seen.check(&ours, &back, at(12)), wait(&["n2", "n3"], &[]));
    }

    #[test]
    fn where_one_raft_speaker_announces_the_others_may() {
        let waiting = [session("n3", "a")];
        for (state, answer) in [
            (MarkerState::Announcing, Answer::Announce),
            (MarkerState::Claimed, wait(&["n3"], &[])),
            (MarkerState::Waiting, wait(&["n3"], &[])),
        ] {
            let markers = [marker("n2", state)];
            assert_eq!(
                SeenSessions::default().check(&markers, &waiting, at(0)),
                answer,
                "{state:?}"
            );
        }
    }

    #[test]
    fn a_speaker_by_leases_waits_for_markers_of_speakers_that_may_announce() {
        let answer = |markers: &[Marker], now| check(&"n1".into(), markers, at(0), at(now));
        assert_eq!(answer(&[], 0), Answer::Announce);
        assert_eq!(answer(&[marker("n2", MarkerState::Waiting)], 0), Answer::Announce);
        for state in
            [MarkerState::Claimed, MarkerState::Announcing, MarkerState::of("of a later version")]
        {
            // Nobody can know whether it is dead.
            assert_eq!(answer(&[marker("n2", state)], 1000), wait(&["n2"], &[]));
        }
    }

    #[test]
    fn a_marker_of_the_own_node_is_dead_once_its_kernel_is_silent() {
        let answer = |state, now| check(&"n1".into(), &[marker("n1", state)], at(10), at(now));
        assert_eq!(answer(MarkerState::Announcing, 10), wait(&["n1"], &[]));
        assert_eq!(answer(MarkerState::Announcing, 15), wait(&["n1"], &[]));
        assert_eq!(answer(MarkerState::Announcing, 16), wait(&[], &["n1"]));
        assert_eq!(answer(MarkerState::Waiting, 10), wait(&[], &["n1"]), "it never announced");
    }

    #[test]
    fn marker_states_read_back() {
        for state in [MarkerState::Waiting, MarkerState::Claimed, MarkerState::Announcing] {
            assert_eq!(MarkerState::of(state.label()), state);
        }
    }

    /// Every order in which two speakers can write and look: they never both announce.
    #[test]
    fn at_least_one_of_two_speakers_waits() {
        // Each speaker writes, then looks. R is a step of the raft speaker, L of the one by Leases.
        for order in ["RRLL", "RLRL", "RLLR", "LRRL", "LRLR", "LLRR"] {
            let (mut markers, mut sessions) = (Vec::new(), Vec::new());
            let (mut raft, mut lease) = (None, None);
            for turn in order.chars() {
                match turn {
                    'R' if markers.is_empty() => markers.push(marker("n1", MarkerState::Claimed)),
                    'R' => raft = Some(SeenSessions::default().check(&markers, &sessions, at(0))),
                    _ if sessions.is_empty() => sessions.push(session("n2", "a")),
                    _ => lease = Some(check(&"n2".into(), &markers, at(0), at(0))),
                }
            }
            let (raft, lease) = (raft.unwrap(), lease.unwrap());
            assert!(raft != Answer::Announce || lease != Answer::Announce, "{order}");
        }
    }
}
