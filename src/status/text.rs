//! What `herald status` prints (pure): first what is wrong, then how this node and the VIPs are,
//! then every issue with its reason, then what the reasons mean and what to do.

mod node;
mod summary;

use std::collections::BTreeSet;
use std::fmt::Write;

use super::grid::{grid, or_dash};
use super::issues::{Issue, issues};
use super::peer_reasons;
use super::reasons::explain;
use super::report::{Backend, Report, Vip};

/// A report as text.
pub fn text(report: &Report) -> String {
    let issues = issues(report);
    let mut out = String::new();
    for line in summary::lines(report, &issues) {
        let _ = writeln!(out, "{line}");
    }
    out.push('\n');
    for line in node::lines(report) {
        let _ = writeln!(out, "{line}");
    }
    out.push('\n');
    let vips: Vec<_> = report.vips.iter().map(|vip| row(vip, report)).collect();
    grid(&mut out, ["VIP", "SERVICE", "HOLDER", "TERM", "EXPIRES", "BACKENDS", "POOL"], &vips);
    let names: Vec<_> = report.names.iter().filter_map(name).collect();
    if !names.is_empty() {
        out.push('\n');
        grid(&mut out, ["NAME", "ADDRESSES", "OF", "NODE", "SERVICES"], &names);
    }
    for (head, is_expected) in [("ISSUE", false), ("EXPECTED", true)] {
        let of_kind = issues.iter().filter(|issue| issue.is_expected == is_expected);
        let cells = |issue: &Issue| {
            let mut rows =
                vec![[issue.what.clone(), issue.reason.label.clone(), issue.detail.clone()]];
            rows.extend(
                issue.follows.iter().map(|it| [format!("  so {it}"), String::new(), String::new()]),
            );
            rows
        };
        let rows: Vec<_> = of_kind.flat_map(cells).collect();
        if !rows.is_empty() {
            out.push('\n');
            grid(&mut out, [head, "REASON", "DETAIL"], &rows);
        }
    }
    let mut reasons = Vec::new();
    let refused = peer_reasons::refused(&report.counters).map(|(reason, _)| (&reason).into());
    for reason in issues.into_iter().map(|issue| issue.reason).chain(refused) {
        if !reasons.contains(&reason) {
            reasons.push(reason);
        }
    }
    if !reasons.is_empty() {
        out.push_str("\nWhat the reasons mean, and what to do:\n");
        explain(&mut out, &reasons);
    }
    out
}

fn row(vip: &Vip, report: &Report) -> [String; 7] {
    [
        vip.address.to_string(),
        vip.service.clone(),
        or_dash(vip.holder.clone().or_else(|| report.election.unknown())),
        vip.term.to_string(),
        or_dash(vip.expires_ms.map(|ms| format!("{ms} ms"))),
        used(&vip.backends),
        vip.pool.clone(),
    ]
}

fn name(name: &super::Name) -> Option<[String; 5]> {
    let services: Vec<_> = name.services.keys().collect();
    let (addresses, node) = (super::some(&name.addresses), or_dash(name.node.as_ref()));
    Some([name.name.clone()?, addresses, name.object.clone(), node, super::some(&services)])
}

/// How many of how many backends are used, and how they are weighed if not alike.
fn used(backends: &[Backend]) -> String {
    let used = || backends.iter().filter(|backend| backend.used);
    let weights: BTreeSet<u32> = used().map(|backend| backend.weight).collect();
    let weighed = match (weights.first(), weights.last()) {
        (Some(least), Some(most)) if least != most => format!(" (weights {least}-{most})"),
        _ => String::new(),
    };
    format!("{}/{}{weighed}", used().count(), backends.len())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::golden::assert_golden;
    use crate::status::fixture;

    #[test]
    fn golden_reports_keep_their_json_and_their_text() {
        for (name, report) in fixture::all() {
            let json = serde_json::to_string_pretty(&report).unwrap() + "\n";
            assert_golden(&format!("status/testdata/{name}.json"), &json);
            let read: Report = serde_json::from_str(&json).unwrap();
            assert_eq!(read, report, "the commands read what the speaker writes");
            assert_golden(&format!("status/testdata/{name}.txt"), &text(&read));
        }
    }

    #[test]
    fn shows_how_backends_are_weighed_unless_they_weigh_the_same() {
        let shown = |weights: &[(u32, bool)]| {
            let backend = |(weight, used): &(u32, bool)| Backend {
                weight: *weight,
                used: *used,
                ..fixture::backend(1, None)
            };
            used(&weights.iter().map(backend).collect::<Vec<_>>())
        };
        assert_eq!(shown(&[(1, true), (1, true)]), "2/2");
        assert_eq!(shown(&[(3, true), (1, true), (0, false)]), "2/3 (weights 1-3)");
        assert_eq!(shown(&[(3, true), (0, false)]), "1/2");
    }
}
