//! The marker of a raft speaker as a Lease object, and back (pure). `interlock` says what it is for.

use std::time::Duration;

use herald_leader_election::NodeName;
use k8s_openapi::api::coordination::v1::{Lease, LeaseSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;

use super::interlock::{Marker, MarkerState};

/// The label that only markers have; its value is the back end.
pub const SPEAKER: &str = "herald.io/speaker";
/// The annotation with the marker's state.
pub(super) const STATE: &str = "herald.io/stage";
/// The annotation with the port at which the speaker listens for others.
pub(super) const PORT: &str = "herald.io/raft-port";
/// Where raft speakers listen if nobody says another port, also those whose marker names none.
pub const RAFT_PORT: u16 = 7946;
/// The ttl of a Lease that does not say one.
const DEFAULT_TTL: Duration = Duration::from_secs(60);

/// What is the same in all markers of one speaker.
#[derive(Clone, Copy, Debug)]
pub struct RaftSpeaker {
    /// How long its kernel may announce after its process has ended.
    pub ttl: Duration,
    /// Where it listens for other speakers.
    pub port: u16,
}

/// The name of the marker.
pub fn name(node: &NodeName) -> String {
    format!("raft-{node}")
}

/// The marker of the speaker on `me`; `own` is the one that it replaces.
pub fn lease(
    me: &NodeName,
    own: Option<&Lease>,
    state: MarkerState,
    speaker: RaftSpeaker,
) -> Lease {
    let seconds = i32::try_from(speaker.ttl.as_millis().div_ceil(1000)).unwrap_or(i32::MAX);
    let pair = |(key, value): (&str, &str)| (key.to_owned(), value.to_owned());
    let annotations = [(STATE, state.label()), (PORT, &speaker.port.to_string())];
    Lease {
        metadata: ObjectMeta {
            name: Some(name(me)),
            labels: Some([pair((SPEAKER, "raft"))].into()),
            annotations: Some(annotations.map(pair).into()),
            uid: own.and_then(|own| own.metadata.uid.clone()),
            resource_version: own.and_then(|own| own.metadata.resource_version.clone()),
            ..ObjectMeta::default()
        },
        spec: Some(LeaseSpec {
            holder_identity: Some(me.to_string()),
            lease_duration_seconds: Some(seconds.max(1)),
            ..LeaseSpec::default()
        }),
    }
}

/// The marker in a Lease, if it is one.
pub fn read(lease: &Lease) -> Option<Marker> {
    let node = lease.metadata.name.as_deref()?.strip_prefix("raft-")?;
    Some(Marker { node: node.into(), state: state(lease), ttl: ttl(lease) })
}

pub fn state(lease: &Lease) -> MarkerState {
    MarkerState::of(annotation(lease, STATE).unwrap_or_default())
}

/// Where the speaker of a marker listens for others.
pub fn port(lease: &Lease) -> u16 {
    annotation(lease, PORT).and_then(|text| text.parse().ok()).unwrap_or(RAFT_PORT)
}

pub(super) fn annotation<'a>(lease: &'a Lease, name: &str) -> Option<&'a str> {
    lease.metadata.annotations.as_ref()?.get(name).map(String::as_str)
}

fn ttl(lease: &Lease) -> Duration {
    let seconds = lease.spec.as_ref().and_then(|spec| spec.lease_duration_seconds);
    let seconds = seconds.and_then(|seconds| u64::try_from(seconds).ok());
    seconds.map_or(DEFAULT_TTL, Duration::from_secs)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_marker_reads_back() {
        let (me, ttl) = (NodeName::from("n1"), Duration::from_millis(600));
        for state in [MarkerState::Waiting, MarkerState::Claimed, MarkerState::Announcing] {
            let mut lease = lease(&me, None, state, RaftSpeaker { ttl, port: 7950 });
            let wanted = Marker { node: me.clone(), state, ttl: Duration::from_secs(1) };
            assert_eq!(read(&lease), Some(wanted), "whole seconds, rounded up");
            assert_eq!(port(&lease), 7950);
            lease.metadata.annotations.as_mut().unwrap().remove(PORT);
            assert_eq!(port(&lease), 7946, "as earlier versions");
            assert_eq!(super::super::names::key(lease.metadata.name.as_deref().unwrap()), None);
        }
    }
}
