//! ConfigurationState: whether a component could use the configuration it was given.
//!
//! One object for each speaker, and one for whichever speaker allocates, under the name of
//! MetalLB's controller. An invalid object also gets an Event, and so does any object with a warning.

use serde_json::json;

use super::super::write::{Severity, Target, Write};
use crate::observed::{Kind, Observed, Subject};
use crate::problem::{Level, Problem, Reason};

/// Who reports on the configuration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Component<'a> {
    /// The allocator.
    Controller,
    /// The speaker of a node.
    Speaker(&'a str),
}

/// Whether the configuration can be used.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Verdict {
    result: &'static str,
    /// What is wrong, or why that is unknown.
    summary: String,
    /// Since when, as RFC 3339.
    since: String,
}

impl Verdict {
    /// Before any of it has been read.
    pub fn unknown(now: &str) -> Self {
        let summary = "the configuration has not been read yet".to_owned();
        Self { result: UNKNOWN, summary, since: now.to_owned() }
    }

    /// The verdict by what is wrong with the input; the time is that of the last change of the
    /// result.
    #[must_use]
    pub fn next(&self, problems: &[Problem], now: &str) -> Self {
        let errors: Vec<_> = problems.iter().filter(is_error).map(ToString::to_string).collect();
        let unreadable: Vec<_> =
            problems.iter().filter(is_unreadable).map(ToString::to_string).collect();
        let (result, summary) = match (errors.is_empty(), unreadable.is_empty()) {
            (false, _) => (INVALID, errors.join("; ")),
            (true, false) => (UNKNOWN, unreadable.join("; ")),
            (true, true) => (VALID, String::new()),
        };
        let since = if result == self.result { self.since.clone() } else { now.to_owned() };
        Self { result, summary, since }
    }
}

fn is_error(problem: &&Problem) -> bool {
    let object = problem.object.as_ref();
    problem.level == Level::Error && object.is_some_and(Subject::is_configuration)
}

/// Whether a part of the configuration cannot be read now, so that it may be valid or not.
fn is_unreadable(problem: &&Problem) -> bool {
    let place = problem.location.as_ref().map_or("", |location| &location.file);
    let mut kinds = Kind::ALL.iter().filter(|kind| kind.is_configuration());
    problem.reason == Reason::Unreadable && kinds.any(|kind| kind.plural() == place)
}

/// The ConfigurationState of a component.
pub fn configuration(component: Component<'_>, namespace: &str, verdict: &Verdict) -> Write {
    let (name, labels) = match component {
        Component::Controller => {
            ("herald-controller".to_owned(), json!({"metallb.io/component-type": "controller"}))
        }
        Component::Speaker(node) => (
            format!("herald-speaker-{node}"),
            json!({"metallb.io/component-type": "speaker", "metallb.io/node-name": node}),
        ),
    };
    let target = Target {
        api_version: "metallb.io/v1beta1",
        kind: "ConfigurationState",
        plural: "configurationstates",
        namespace: Some(namespace.to_owned()),
        name,
    };
    let Verdict { result, summary, since } = verdict;
    let (status, reason) = match *result {
        VALID => ("True", "ConfigurationValid"),
        INVALID => ("False", CONFIGURATION_INVALID),
        _ => ("Unknown", "ConfigurationUnknown"),
    };
    let status = json!({
        "result": result,
        "errorSummary": summary,
        "conditions": [{
            "type": "Valid", "status": status, "reason": reason, "message": summary,
            "lastTransitionTime": since,
        }],
    });
    Write::Own { target, labels: labels.into(), status: status.into() }
}

/// The Events about objects of the configuration that cannot be used as they are. MetalLB has none;
/// their reason is that of its condition.
pub fn faults(observed: &Observed, problems: &[Problem]) -> Vec<Write> {
    let event = |problem: &Problem| {
        let key = problem.object.as_ref()?.key()?;
        let invalid = observed.invalid_objects.get(key)?;
        let effect = match invalid.kept {
            true => "what it said before stays in force",
            false => "it has no effect",
        };
        Some(Write::Event {
            about: Target::object(invalid.api_version, key),
            uid: invalid.uid.clone(),
            severity: Severity::Warning,
            reason: CONFIGURATION_INVALID,
            message: format!("{}; {effect}", problem.message),
        })
    };
    problems
        .iter()
        .filter(is_error)
        .filter_map(event)
        .chain(problems.iter().filter_map(|it| warning(observed, it)))
        .collect()
}

/// A warning of `herald check`, as an Event on its object.
fn warning(observed: &Observed, problem: &Problem) -> Option<Write> {
    // Deprecated annotations have MetalLB's Event.
    let is_told = problem.level == Level::Warning && problem.reason != Reason::Deprecated;
    let key = problem.object.as_ref().filter(|_| is_told)?.key()?;
    let object = observed.warned_objects.get(key)?;
    Some(Write::Event {
        about: Target::object(object.api_version, key),
        uid: object.uid.clone(),
        severity: Severity::Warning,
        reason: "ConfigurationWarning",
        message: problem.message.clone(),
    })
}

const CONFIGURATION_INVALID: &str = "ConfigurationInvalid";
const VALID: &str = "Valid";
const INVALID: &str = "Invalid";
const UNKNOWN: &str = "Unknown";
