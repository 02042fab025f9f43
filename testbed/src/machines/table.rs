//! The table that `testbed/machines` prints (pure).

use std::fmt::Write as _;

use serde::Serialize;

use super::seen::{Count, Seen};

/// A row that was run.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub(super) struct Finished {
    pub(super) name: &'static str,
    /// The nodes' kernel.
    pub(super) kernel: String,
    pub(super) card: String,
    pub(super) ok: bool,
    /// How long all of it took.
    pub(super) seconds: u64,
    #[serde(flatten)]
    pub(super) seen: Seen,
}

/// The columns' names.
const HEAD: [&str; 9] =
    ["row", "kernel", "card", "status says", "ARP, NS", "TCP", "UDP", "bulk", "failover"];

/// A line for each row, and below them what was not as it should be.
pub fn of(rows: &[Finished]) -> String {
    let cells: Vec<[String; 9]> = rows.iter().map(cells).collect();
    let head = HEAD.map(str::to_owned);
    let width = |column: usize| {
        let lines = cells.iter().chain([&head]);
        lines.map(|line| line[column].chars().count()).max().unwrap_or_default()
    };
    let widths: Vec<usize> = (0..HEAD.len()).map(width).collect();
    let mut text = String::new();
    for line in [&head].into_iter().chain(&cells) {
        let padded = line.iter().zip(&widths).map(|(cell, width)| format!("{cell:width$}"));
        text += padded.collect::<Vec<_>>().join("  ").trim_end();
        text.push('\n');
    }
    for row in rows {
        for (way, share) in &row.seen.other_traffic {
            let _ = write!(text, "\n{}: {way}: {share:.2} x the speed without Herald", row.name);
        }
        for failure in &row.seen.failures {
            // Writing to a String does not fail.
            let _ = write!(text, "\n{}: {failure}", row.name);
        }
    }
    text
}

fn cells(row: &Finished) -> [String; 9] {
    let Seen { neighbours, tcp, udp, bulk, outage_ms, .. } = &row.seen;
    let count = |count: &Count| match count.of {
        0 => "-".to_owned(),
        of => format!("{} of {of}", count.ok),
    };
    let outage =
        outage_ms.map_or("-".to_owned(), |ms| format!("{}.{} s", ms / 1000, ms % 1000 / 100));
    [
        row.name.to_owned(),
        row.kernel.clone(),
        row.card.clone(),
        row.seen.modes(),
        count(neighbours),
        count(tcp),
        count(udp),
        count(bulk),
        outage,
    ]
}
