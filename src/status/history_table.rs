//! What `herald history` prints (pure).

use std::collections::BTreeSet;

use super::grid::{grid, or_dash};
use super::reasons::{Explained, explain};
use super::{HolderRecord, TimingRecord};

/// Changes of the timing for a terminal; nothing if there were none.
pub fn timing_table(records: &[TimingRecord]) -> String {
    let row = |record: &TimingRecord| {
        let why = match (record.is_fitted, record.ttl_ms > record.ttl_before_ms) {
            (true, true) => "widened: nodes that lived were late, by stalls or lost frames",
            (true, false) => "narrowed: no node was late for a week",
            (false, _) => "chosen by --profile, --heartbeat or --ttl, or the usual one again",
        };
        let ttl = format!("{} ms -> {} ms", record.ttl_before_ms, record.ttl_ms);
        [record.time.clone(), ttl, why.to_owned()]
    };
    let mut out = String::new();
    if !records.is_empty() {
        out.push('\n');
        grid(&mut out, ["TIME", "TTL", "REASON"], &records.iter().map(row).collect::<Vec<_>>());
    }
    out
}

/// Records for a terminal, with what their reasons mean.
pub fn history_table(records: &[HolderRecord]) -> String {
    let mut out = String::new();
    if records.is_empty() {
        return "no VIP has had a holder in the last week, as far as this node has seen\n"
            .to_owned();
    }
    let row = |record: &HolderRecord| {
        [
            record.time.clone(),
            record.vip.to_string(),
            or_dash(record.from.as_ref()),
            record.to.clone(),
            or_dash(record.gap_ms.map(|ms| format!("{ms} ms"))),
            record.reason.to_string(),
        ]
    };
    let rows: Vec<_> = records.iter().map(row).collect();
    grid(&mut out, ["TIME", "VIP", "FROM", "TO", "GAP", "REASON"], &rows);
    let reasons: BTreeSet<_> = records.iter().map(|record| &record.reason).collect();
    out.push('\n');
    explain(&mut out, &reasons.into_iter().map(Explained::from).collect::<Vec<_>>());
    out
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::status::HolderChange;

    #[test]
    fn shows_each_move_and_explains_its_reason() {
        let first = HolderRecord {
            time: "2026-11-21T19:20:00.125Z".into(),
            vip: [192, 168, 1, 240].into(),
            from: None,
            to: "n1".into(),
            term: 1,
            reason: HolderChange::First.into(),
            gap_ms: None,
        };
        let drained = HolderRecord {
            time: "2026-11-22T08:00:01.500Z".into(),
            from: Some("n1".into()),
            to: "n2".into(),
            term: 2,
            reason: HolderChange::Drained.into(),
            gap_ms: Some(3),
            ..first.clone()
        };
        assert_eq!(
            history_table(&[first, drained]),
            "TIME                      VIP            FROM  TO  GAP   REASON\n\
             2026-11-21T19:20:00.125Z  192.168.1.240  -     n1  -     first\n\
             2026-11-22T08:00:01.500Z  192.168.1.240  n1    n2  3 ms  drained\n\
             \n  first\n      The VIP is new, or no node could hold it before.\n  \
               drained\n      Somebody drained the holder before.\n"
        );
        assert!(history_table(&[]).starts_with("no VIP has had a holder"));
    }
}
