//! The election's objects as Lease objects, and back (pure).
//!
//! The fields of a Lease say what people look for with `kubectl get leases`: who holds it, since
//! when, in which term. What only speakers need is in annotations. Reading never fails: a value that
//! is missing, or was damaged by hand, reads as its lowest value, and the next write repairs it.
//!
//! A [`Version`] here is uid and resourceVersion. A PUT of a Lease that is no longer there would
//! create it anew; the uid forbids that (apiserver, `rest.DefaultUpdatedObjectInfo`).

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::sync::Arc;
use std::time::Duration;

use herald_leader_election::NodeName;
use herald_leader_election::lease::{
    ClaimObject, Object, ObjectKey, Protocol, SessionObject, Version,
};
use herald_leader_election::model::SessionState;
use k8s_openapi::api::coordination::v1::{Lease, LeaseSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{MicroTime, ObjectMeta};
use k8s_openapi::jiff::Timestamp;

use super::names;

/// The label of all our Leases; its value is `session` or `claim`.
pub const KIND: &str = "herald.io/lease";

/// The label that says who decides. Earlier versions also showed what raft had decided.
const DECIDED_BY: &str = "herald.io/decided-by";
const MANAGED_BY: &str = "app.kubernetes.io/managed-by";
/// The exact ttl in milliseconds. Speakers of the first protocol do not write it.
const TTL: &str = "herald.io/ttl-ms";
const FORGOTTEN: &str = "herald.io/forgotten-term";
const EPOCH: &str = "herald.io/epoch";
const SINCE: &str = "herald.io/since-epoch";
const STATE: &str = "herald.io/state";
const PLACE: &str = "herald.io/place";
const RENEWAL: &str = "herald.io/renewal";
const DRAINING: &str = "herald.io/draining";
const DRAINED: &str = "herald.io/drained";
const FACTS: &str = "herald.io/facts";
const MOVE_TO: &str = "herald.io/move-to";
const RECORD: &str = "herald.io/record";
const RECORD_VALUE: &str = "herald.io/record-value";
/// The ttl of a session that does not say one.
const UNKNOWN_TTL: Duration = Duration::from_secs(60);
/// Begins facts that are not text.
const HEX: &str = "hex:";

/// The Lease for an object: to be created without a version, else to replace that version.
pub fn lease(
    key: &ObjectKey,
    object: &Object,
    expected: Option<&Version>,
    now: Timestamp,
) -> Lease {
    let (kind, spec, annotations) = match object {
        Object::Session(session) => {
            ("session", session_spec(key, session, now), session_annotations(session))
        }
        Object::Claim(claim) => ("claim", claim_spec(claim, now), claim_annotations(claim)),
    };
    let labels = [(MANAGED_BY, "herald"), (KIND, kind), (DECIDED_BY, "lease")];
    let (uid, resource_version) = expected.map(parts).unzip();
    Lease {
        metadata: ObjectMeta {
            name: Some(names::name(key)),
            labels: Some(labels.map(owned).into()),
            annotations: Some(annotations),
            uid: uid.flatten(),
            resource_version,
            ..ObjectMeta::default()
        },
        spec: Some(spec),
    }
}

/// Reads a Lease; `None` if its name is not one of Herald's, or if it has no version.
///
/// A claim that raft decided, which earlier versions showed, reads as one without a holder: the sessions
/// in the API server say nothing about the speakers that elected it.
pub fn read(lease: &Lease) -> Option<(ObjectKey, Object, Version)> {
    let key = names::key(lease.metadata.name.as_deref()?)?;
    let version = version(lease)?;
    let read = Read { lease, spec: lease.spec.clone().unwrap_or_default() };
    let object = match &key {
        ObjectKey::Session(_) => Object::Session(read.session()),
        ObjectKey::Claim(_) => Object::Claim(read.claim()),
    };
    Some((key, object, version))
}

/// The version of the object: its uid and resourceVersion.
pub fn version(lease: &Lease) -> Option<Version> {
    let uid = lease.metadata.uid.as_deref()?;
    let resource_version = lease.metadata.resource_version.as_deref()?;
    Some(Version(format!("{uid}/{resource_version}").into()))
}

/// Whether the Lease only shows what raft decided.
fn is_decided_by_raft(lease: &Lease) -> bool {
    let label = lease.metadata.labels.as_ref().and_then(|labels| labels.get(DECIDED_BY));
    label.is_some_and(|by| by == "raft")
}

/// The Lease of a session, ended for its node by somebody else; it demands the version that was
/// seen.
pub fn revoked(mut lease: Lease) -> Lease {
    let annotations = lease.metadata.annotations.get_or_insert_default();
    annotations.extend([owned((STATE, "revoked"))]);
    if let Some(spec) = &mut lease.spec {
        spec.holder_identity = None;
    }
    lease
}

/// The uid, which stays the same while the object exists, and the resourceVersion.
pub fn parts(version: &Version) -> (Option<String>, String) {
    match version.0.split_once('/') {
        Some((uid, resource_version)) => (Some(uid.to_owned()), resource_version.to_owned()),
        None => (None, version.to_string()),
    }
}

fn session_spec(key: &ObjectKey, session: &SessionObject, now: Timestamp) -> LeaseSpec {
    let holder = match key {
        ObjectKey::Session(node) if session.state == SessionState::Open => Some(node.to_string()),
        _ => None,
    };
    LeaseSpec {
        holder_identity: holder,
        lease_duration_seconds: seconds(session.ttl),
        lease_transitions: Some(transitions(session.epoch)),
        renew_time: Some(MicroTime(now)),
        ..LeaseSpec::default()
    }
}

fn session_annotations(session: &SessionObject) -> BTreeMap<String, String> {
    let state = match session.state {
        SessionState::Open => "open",
        SessionState::Revoked => "revoked",
        SessionState::Closed => "closed",
    };
    let mut annotations = BTreeMap::from([
        owned((STATE, state)),
        (TTL.to_owned(), session.ttl.as_millis().to_string()),
        (EPOCH.to_owned(), session.epoch.to_string()),
        (SINCE.to_owned(), session.since.to_string()),
        owned((PLACE, &session.place)),
        (RENEWAL.to_owned(), session.renewal.to_string()),
        (FACTS.to_owned(), to_text(&session.facts)),
    ]);
    let marks = [(DRAINING, session.draining), (DRAINED, session.drained)];
    let marks = marks.into_iter().filter(|(_, is)| *is);
    annotations.extend(marks.map(|(name, _)| owned((name, "true"))));
    annotations
}

fn claim_spec(claim: &ClaimObject, now: Timestamp) -> LeaseSpec {
    LeaseSpec {
        holder_identity: claim.holder.as_ref().map(|(node, _)| node.to_string()),
        lease_duration_seconds: seconds(claim.ttl),
        lease_transitions: Some(transitions(claim.term)),
        acquire_time: Some(MicroTime(now)),
        ..LeaseSpec::default()
    }
}

fn claim_annotations(claim: &ClaimObject) -> BTreeMap<String, String> {
    let epoch = claim.holder.as_ref().map(|(_, epoch)| (EPOCH.to_owned(), epoch.to_string()));
    let move_to = claim.move_to.as_ref().map(|node| (MOVE_TO.to_owned(), node.to_string()));
    let record = claim.record.iter().flat_map(|(name, value)| {
        [(RECORD.to_owned(), name.clone()), (RECORD_VALUE.to_owned(), to_text(value))]
    });
    let forgotten = (claim.forgotten > 0).then(|| claim.forgotten.to_string());
    let forgotten = forgotten.map(|term| (FORGOTTEN.to_owned(), term));
    epoch.into_iter().chain(move_to).chain(record).chain(forgotten).collect()
}

struct Read<'a> {
    lease: &'a Lease,
    spec: LeaseSpec,
}

impl Read<'_> {
    fn session(&self) -> SessionObject {
        let epoch = self.number(EPOCH);
        let state = match self.annotation(STATE) {
            Some("revoked") => SessionState::Revoked,
            Some("closed") => SessionState::Closed,
            _ => SessionState::Open,
        };
        let exact = self.annotation(TTL).and_then(|text| text.parse().ok());
        let (protocol, ttl) = match exact {
            Some(milliseconds) => (Protocol::Two, Duration::from_millis(milliseconds)),
            None => (Protocol::One, self.duration().unwrap_or(UNKNOWN_TTL)),
        };
        SessionObject {
            protocol,
            ttl,
            epoch,
            since: self.number(SINCE).min(epoch),
            state,
            place: self.annotation(PLACE).unwrap_or_default().into(),
            renewal: self.number(RENEWAL),
            draining: self.annotation(DRAINING) == Some("true"),
            drained: self.annotation(DRAINED) == Some("true"),
            facts: self.annotation(FACTS).map_or_else(|| Arc::from(&b""[..]), from_text),
        }
    }

    fn claim(&self) -> ClaimObject {
        let is_held = |node: &&str| !node.is_empty() && !is_decided_by_raft(self.lease);
        let holder = self.spec.holder_identity.as_deref().filter(is_held);
        ClaimObject {
            holder: holder.map(|node| (NodeName::from(node), self.number(EPOCH))),
            term: self.spec.lease_transitions.and_then(|it| u64::try_from(it).ok()).unwrap_or(0),
            move_to: self.annotation(MOVE_TO).map(NodeName::from),
            record: self.annotation(RECORD).map(|name| {
                (name.to_owned(), from_text(self.annotation(RECORD_VALUE).unwrap_or_default()))
            }),
            ttl: self.duration().unwrap_or_default(),
            forgotten: self.number(FORGOTTEN),
        }
    }

    fn duration(&self) -> Option<Duration> {
        let seconds = self.spec.lease_duration_seconds?;
        u64::try_from(seconds).ok().map(Duration::from_secs)
    }

    fn annotation(&self, name: &str) -> Option<&str> {
        Some(self.lease.metadata.annotations.as_ref()?.get(name)?)
    }

    fn number(&self, name: &str) -> u64 {
        self.annotation(name).and_then(|text| text.parse().ok()).unwrap_or(0)
    }
}

/// Whole seconds, as Kubernetes counts.
fn seconds(ttl: Duration) -> Option<i32> {
    let seconds = ttl.as_millis().div_ceil(1000);
    (seconds > 0).then(|| i32::try_from(seconds).unwrap_or(i32::MAX))
}

/// A term grows by one with every new holder, so it never needs more than 31 bits.
fn transitions(number: u64) -> i32 {
    i32::try_from(number).unwrap_or(i32::MAX)
}

fn owned((name, value): (&str, &str)) -> (String, String) {
    (name.to_owned(), value.to_owned())
}

/// Facts are usually text; other bytes are written in hexadecimal, so that they read back equal.
fn to_text(bytes: &[u8]) -> String {
    match std::str::from_utf8(bytes) {
        Ok(text) if !text.starts_with(HEX) => text.to_owned(),
        _ => bytes.iter().fold(HEX.to_owned(), |mut text, byte| {
            let _ = write!(text, "{byte:02x}");
            text
        }),
    }
}

fn from_text(text: &str) -> Arc<[u8]> {
    let Some(digits) = text.strip_prefix(HEX) else { return Arc::from(text.as_bytes()) };
    let byte = |pair: &[u8]| {
        let pair = std::str::from_utf8(pair).ok()?;
        u8::from_str_radix(pair, 16).ok()
    };
    digits.as_bytes().chunks(2).map(byte).collect::<Option<Vec<u8>>>().unwrap_or_default().into()
}

#[cfg(test)]
mod tests {
    use herald_leader_election::ClaimKey;

    use super::*;

    fn session() -> SessionObject {
        SessionObject {
            protocol: Protocol::Two,
            ttl: Duration::from_millis(4500),
            epoch: 7,
            since: 5,
            state: SessionState::Open,
            place: "here".into(),
            renewal: 42,
            draining: true,
            drained: false,
            facts: Arc::from(&br#"{"interfaces":[]}"#[..]),
        }
    }

    fn claim() -> ClaimObject {
        ClaimObject {
            holder: Some(("n1".into(), 7)),
            term: 3,
            move_to: Some("n2".into()),
            record: Some(("announced/192.168.1.240".into(), Arc::from(&b"n1"[..]))),
            ttl: Duration::from_secs(5),
            forgotten: 9,
        }
    }

    /// As the API server would give it back.
    fn stored(key: &ObjectKey, object: &Object) -> Lease {
        let mut lease = lease(key, object, None, Timestamp::UNIX_EPOCH);
        assert_eq!((&lease.metadata.uid, &lease.metadata.resource_version), (&None, &None));
        lease.metadata.uid = Some("u".into());
        lease.metadata.resource_version = Some("12".into());
        lease
    }

    fn vip() -> ObjectKey {
        ObjectKey::Claim(ClaimKey::Vip([192, 168, 1, 240].into()))
    }

    #[test]
    fn every_object_reads_back_as_it_was_written() {
        let odd = SessionObject {
            state: SessionState::Revoked,
            drained: true,
            facts: Arc::from(&[0xff, 0x00][..]),
            ..session()
        };
        let like_hex = SessionObject { facts: Arc::from(&b"hex:41"[..]), ..session() };
        let released = ClaimObject { term: 3, ..ClaimObject::default() };
        for (key, object) in [
            (ObjectKey::Session("n1".into()), Object::Session(session())),
            (ObjectKey::Session("n1".into()), Object::Session(odd)),
            (ObjectKey::Session("n1".into()), Object::Session(like_hex)),
            (vip(), Object::Claim(claim())),
            (ObjectKey::Claim(ClaimKey::Allocator), Object::Claim(released)),
        ] {
            let lease = stored(&key, &object);
            assert_eq!(read(&lease), Some((key, object, Version("u/12".into()))));
        }
    }

    #[test]
    fn kubectl_shows_the_holder_and_the_term() {
        let shown = stored(&vip(), &Object::Claim(claim()));
        let spec = shown.spec.unwrap();
        assert_eq!(shown.metadata.name.as_deref(), Some("vip-192.168.1.240"));
        assert_eq!(spec.holder_identity.as_deref(), Some("n1"));
        assert_eq!((spec.lease_transitions, spec.lease_duration_seconds), (Some(3), Some(5)));
        let ended = SessionObject { state: SessionState::Closed, ..session() };
        let shown = stored(&ObjectKey::Session("n1".into()), &Object::Session(ended));
        assert_eq!(shown.spec.unwrap().holder_identity, None, "the session has ended");
    }

    #[test]
    fn a_write_names_the_version_that_was_seen() {
        let expected = Version("u/12".into());
        let claim = Object::Claim(claim());
        let lease = lease(&vip(), &claim, Some(&expected), Timestamp::UNIX_EPOCH);
        assert_eq!(lease.metadata.uid.as_deref(), Some("u"));
        assert_eq!(lease.metadata.resource_version.as_deref(), Some("12"));
    }

    #[test]
    fn a_revoked_session_keeps_its_version() {
        let key = ObjectKey::Session("n1".into());
        let lease = stored(&key, &Object::Session(session()));
        let ended = SessionObject { state: SessionState::Revoked, ..session() };
        let (_, before, version) = read(&lease).unwrap();
        assert_ne!(before, Object::Session(ended.clone()));
        assert_eq!(read(&revoked(lease)), Some((key, Object::Session(ended), version)));
    }

    #[test]
    fn a_claim_that_raft_decided_reads_as_one_without_a_holder() {
        let mut lease = stored(&vip(), &Object::Claim(claim()));
        lease.metadata.labels.as_mut().unwrap().extend([owned((DECIDED_BY, "raft"))]);
        assert_eq!(lease.spec.as_ref().unwrap().holder_identity.as_deref(), Some("n1"));
        let Some((_, Object::Claim(claim), _)) = read(&lease) else { panic!("no claim") };
        assert_eq!((claim.holder, claim.term), (None, 3));
    }

    #[test]
    fn missing_values_read_as_the_lowest() {
        let mut lease = stored(&vip(), &Object::Claim(claim()));
        lease.spec = Some(LeaseSpec { lease_transitions: Some(-1), ..LeaseSpec::default() });
        lease.metadata.annotations = None;
        let nothing = ClaimObject::default();
        assert_eq!(read(&lease).map(|it| it.1), Some(Object::Claim(nothing)));
        let key = ObjectKey::Session("n1".into());
        let mut lease = stored(&key, &Object::Session(session()));
        lease.metadata.annotations = None;
        let Some((_, Object::Session(found), _)) = read(&lease) else { panic!("no session") };
        assert_eq!((found.epoch, found.since, found.renewal), (0, 0, 0));
        // A speaker of the first protocol wrote it. Its ttl is rounded up.
        assert_eq!((found.protocol, found.ttl), (Protocol::One, Duration::from_secs(5)));
        lease.metadata.name = Some("other".into());
        assert_eq!(read(&lease), None);
    }
}
