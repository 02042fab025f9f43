//! A diagnosis for a terminal (pure).

use std::fmt::Write;

use super::{Cause, Diagnosis};
use crate::status::{fold, some};

/// What is wrong, and what to do; or what was checked.
pub fn text(diagnosis: &Diagnosis) -> String {
    let Diagnosis { service, causes, untried, checked, notes, on_client, .. } = diagnosis;
    let mut out = format!("{service}: {}\n", first_line(diagnosis));
    for (place, Cause { reason, evidence, meaning, remedy, command }) in causes.iter().enumerate() {
        if place > 0 {
            let _ = writeln!(out, "\n  Also: {evidence} ({reason})");
        }
        fold(&mut out, "      ", meaning);
        if let Some(remedy) = remedy {
            fold(&mut out, "   -> ", remedy);
        }
        if let Some(command) = command {
            let _ = writeln!(out, "      {command}");
        }
    }
    for (title, lines) in
        [("Checked", checked), ("Not shown by a packet", untried), ("Note", notes)]
    {
        if !lines.is_empty() {
            let _ = writeln!(out, "\n{title}:");
        }
        for line in lines {
            fold(&mut out, "  ", line);
        }
    }
    if !on_client.is_empty() {
        let _ = writeln!(
            out,
            "\nA client's own route, Wi-Fi and neighbour table can be tried only there:"
        );
    }
    for line in on_client {
        let _ = writeln!(out, "  {line}");
    }
    if let Some(address) = diagnosis.addresses.first().filter(|_| !on_client.is_empty()) {
        let _ = writeln!(
            out,
            "If not, run `kubectl herald diagnose {address}` there, or see --client-sees."
        );
    }
    out
}

fn first_line(Diagnosis { causes, answered, untried, .. }: &Diagnosis) -> String {
    match (causes.first(), &answered[..], untried.first()) {
        (Some(cause), ..) => format!("{} ({})", cause.evidence, cause.reason),
        (None, [], why) => format!(
            "no cause found, but not shown to work: {}",
            why.map_or("it has no port", |it| it)
        ),
        (None, _, None) => format!("no problem: a test client got answers at {}", some(answered)),
        (None, _, Some(_)) => format!(
            "a test client got answers at {}; the rest is not shown to work",
            some(answered)
        ),
    }
}

/// Many Services: those with a cause in full, then the others in brief.
pub fn summary(all: &[Diagnosis]) -> String {
    let (failing, rest): (Vec<_>, Vec<_>) = all.iter().partition(|it| !it.causes.is_empty());
    let (shown, open): (Vec<_>, Vec<_>) =
        rest.into_iter().partition(|it| it.untried.is_empty() && !it.answered.is_empty());
    let mut out = String::new();
    // An outage is one cause, however many Services it has.
    for alike in failing.chunk_by(|one, other| one.causes == other.causes) {
        let service = some(&alike.iter().map(|it| &it.service).collect::<Vec<_>>());
        let _ = writeln!(out, "{}", text(&Diagnosis { service, ..alike[0].clone() }));
    }
    let _ = match all.len() {
        0 => writeln!(out, "There is no Service of type LoadBalancer."),
        count if count == shown.len() => {
            writeln!(out, "No problem: a test client got answers from {count} of {count} Services.")
        }
        count => writeln!(
            out,
            "Of {count} Services, {} answered a test client at all ports, and {} failed.",
            shown.len(),
            failing.len()
        ),
    };
    if !open.is_empty() {
        let names: Vec<_> = open.iter().map(|it| &it.service).collect();
        let _ = writeln!(
            out,
            "Not shown to work in whole: {}. `herald diagnose NAME` says why.",
            some(&names)
        );
    }
    out
}
