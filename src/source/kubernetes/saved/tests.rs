//! A state is read back as it was written, or not at all.

use std::collections::BTreeMap;

use futures_util::FutureExt;

use super::*;
use crate::fixture;
use crate::golden::assert_golden;
use crate::source::{Assembler, FileState};

const NOW: SystemTime = UNIX_EPOCH;

fn place(directory: &tempfile::TempDir) -> Place {
    Place { directory: directory.path().join("state"), cluster: 7 }
}

/// Pools, policies and Services as people write them.
fn real() -> Observed {
    let manifests = [
        include_bytes!("../../testdata/reference/metallb-homelab.yaml").as_slice(),
        include_bytes!("../../testdata/reference/cilium-homelab.yaml"),
        include_bytes!("../../testdata/reference/k3s-service.yaml"),
        include_bytes!("../../testdata/reference/grafana-service.yaml"),
    ];
    let files = manifests.into_iter().enumerate();
    let files = files.map(|(n, bytes)| (n.to_string(), FileState::Bytes(bytes.to_vec())));
    Assembler::default().update(files.collect()).observed
}

/// Without the fields that only reports to the API server need.
fn saved_part(mut observed: Observed) -> Observed {
    observed.invalid_objects = BTreeMap::new();
    observed.pools.values_mut().for_each(|pool| pool.api_version = "");
    observed.services.values_mut().for_each(|it| Arc::make_mut(it).deprecated.clear());
    observed
}

#[test]
fn a_state_is_read_as_it_was_written() {
    let directory = tempfile::tempdir().unwrap();
    let place = place(&directory);
    assert_eq!(place.read(), Err(Unusable::Missing));
    let written = NOW + Duration::from_secs(1_766_000_000);
    for observed in [Observed::default(), fixture::observed(), real()] {
        place.write(&observed, written).unwrap();
        assert_eq!(place.read(), Ok(Saved { observed: saved_part(observed), written }));
    }
    assert!(real().pools.len() > 1 && real().services.len() > 1, "they are read at all");
}

#[test]
fn a_damaged_or_foreign_file_is_not_used() {
    let directory = tempfile::tempdir().unwrap();
    let place = place(&directory);
    place.write(&fixture::observed(), NOW).unwrap();
    let good = std::fs::read(place.path()).unwrap();
    let read = |bytes: &[u8]| place.parse(bytes).map(drop);
    assert_eq!(read(&good), Ok(()));
    for length in [0, 1, good.len() / 2, good.len() - 1] {
        assert_eq!(read(&good[..length]), Err(Unusable::Damaged), "{length} bytes");
    }
    for at in (0..good.len()).step_by(97) {
        let mut bad = good.clone();
        bad[at] ^= 1;
        assert!(read(&bad).is_err(), "bit 0 of byte {at}");
    }
    let other = Place { cluster: 8, ..place.clone() };
    assert_eq!(other.read(), Err(Unusable::OtherCluster));
    for (head, state) in [
        (r#"{"form":99,"cluster":7}"#, "{}"),
        (r#"{"cluster":7}"#, "{}"),
        (r#"{"form":1,"cluster":7}"#, "{}"),
    ] {
        let lines = format!("{head}\n{state}\n");
        let mut sum = crc32fast::Hasher::new();
        sum.update(lines.as_bytes());
        let end = End { written: 1, crc32: checksum(sum, 1) };
        let file = format!("{lines}{}", serde_json::to_string(&end).unwrap());
        assert_eq!(read(file.as_bytes()), Err(Unusable::OtherForm), "{head}");
    }
}

#[test]
fn no_more_is_written_than_would_be_read() {
    let mut lines = Summed { inner: Vec::new(), sum: crc32fast::Hasher::new(), left: 3 };
    lines.write_all(b"abc").unwrap();
    assert_eq!(lines.write_all(b"d").unwrap_err().kind(), ErrorKind::FileTooLarge);
}

/// The file is one that an older speaker wrote. That one also read Deployments.
#[test]
fn the_state_of_an_older_speaker_is_read() {
    let mut saved: serde_json::Value = serde_json::from_str(include_str!("form-1.json")).unwrap();
    let part = serde_json::json!({
        "product": "MetalLb", "assigns": true, "announces": false, "class": null,
    });
    saved["other_balancers"] =
        serde_json::json!({"DaemonSet a/speaker": part, "Deployment a/controller": part});
    let read: Observed = serde_json::from_value(saved).unwrap();
    let known: Vec<_> = read.other_balancers.keys().map(ToString::to_string).collect();
    assert_eq!(known, ["DaemonSet a/speaker"]);
    let read = Observed { other_balancers: BTreeMap::new(), ..read };
    assert_eq!(read, saved_part(fixture::observed()));
}

/// If this file changes, states that were saved before cannot be read, or are read wrongly: give
/// [`FORM`] the next number.
#[test]
fn golden_form_of_the_state() {
    let text = serde_json::to_string_pretty(&fixture::observed()).unwrap();
    assert_golden("source/kubernetes/saved/form-1.json", &format!("{text}\n"));
}

#[test]
fn a_few_changes_are_written_at_once_and_endless_ones_once_a_minute() {
    let begin = now();
    let (mut writes, mut at) = (Writes { paid_off_at: begin }, begin);
    let seconds: Vec<u64> = (0..13)
        .map(|_| {
            at = writes.next(at);
            (at - begin).as_secs()
        })
        .collect();
    assert_eq!(seconds, [1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 60, 120, 180]);
    let later = at + INTERVAL * 2;
    assert_eq!(writes.next(later), later + QUIET);
}

#[tokio::test]
async fn a_change_that_waits_for_its_turn_is_written_when_the_speaker_ends() {
    let directory = tempfile::tempdir().unwrap();
    let (sender, states) = watch::channel(None);
    sender.send_replace(Some(Arc::new(Snapshot { observed: real(), ..Snapshot::default() })));
    assert_eq!(keep(place(&directory), states).now_or_never(), None);
    assert_eq!(place(&directory).read().unwrap().observed, saved_part(real()));
}
