//! What is wrong with this node's data plane, and what Herald makes of its labels, as Events about its
//! Node (pure).
//!
//! The words are those of the named reasons. Each text is written once while its cause lasts, so none
//! has a number in it that changes.

use std::collections::BTreeSet;
use std::net::IpAddr;

use crate::kubernetes::write::{Severity, Target, Write};
use crate::problem::{self, Problem};
use crate::reason::Reason;
use crate::status::reasons::VipReason;
use crate::status::{InterfaceReason, KernelRefusal};

/// What there may be to say.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct DataPlaneState {
    /// Why interfaces are not in native mode.
    pub interfaces: Vec<(String, InterfaceReason)>,
    /// What the kernel refused of the last decision.
    pub refusal: Option<(KernelRefusal, String)>,
    /// The VIPs that this node announces and that no other node gets an answer for.
    pub unanswered: BTreeSet<IpAddr>,
}

/// The Events about a node in this state.
pub(crate) fn events(node: &str, state: &DataPlaneState) -> Vec<Write> {
    let event = |reason, message| Write::Event {
        about: Target::node(node),
        // As the kubelet does: `kubectl describe node` looks for Events of this uid too.
        uid: node.to_owned(),
        severity: Severity::Warning,
        reason,
        message,
    };
    let mut events = Vec::new();
    let faults = state.interfaces.iter().filter(|(_, why)| !why.is_expected());
    for (interface, why) in faults {
        events.push(event("DataPlaneDegraded", message(&format!("{interface} of {node}"), *why)));
    }
    if let Some((why, words)) = &state.refusal {
        let what = format!("the data plane of {node} refuses a part of the configuration: {words}");
        events.push(event("DataPlaneRefused", message(&what, *why)));
    }
    if let Some(first) = state.unanswered.first() {
        let what = format!("{node} does not answer for VIPs, {first} among them");
        events.push(event("VIPNotAnswered", message(&what, VipReason::NotAnswered)));
    }
    events
}

/// The Event that tells that a label of the node has no effect.
pub(crate) fn ignored_label(node: &str, problems: &[Problem]) -> Option<Write> {
    let why = problem::Reason::AllNodesExcluded;
    let told = problems.iter().any(|problem| problem.reason == why);
    told.then(|| Write::Event {
        about: Target::node(node),
        uid: node.to_owned(),
        severity: Severity::Normal,
        reason: "ExcludeLabelIgnored",
        message: message(&format!("{node} may hold VIPs although a label excludes it"), why),
    })
}

fn message(what: &str, why: impl Reason) -> String {
    let remedy = why.remedy().map(|remedy| format!(" {remedy}")).unwrap_or_default();
    format!("{what} ({}): {}{remedy}", why.label(), why.sentence())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The reason and the text of each Event.
    fn texts(state: &DataPlaneState) -> Vec<(&'static str, String)> {
        let text = |event| match event {
            Write::Event { about, uid, reason, message, severity: Severity::Warning } => {
                assert_eq!((about, uid.as_str()), (Target::node("n1"), "n1"));
                (reason, message)
            }
            other => panic!("{other:?}"),
        };
        events("n1", state).into_iter().map(text).collect()
    }

    #[test]
    fn what_somebody_wants_so_is_no_event() {
        let interfaces = vec![
            ("eth0".to_owned(), InterfaceReason::AskedFor),
            ("bond0".to_owned(), InterfaceReason::Bond),
        ];
        assert_eq!(texts(&DataPlaneState { interfaces, ..DataPlaneState::default() }), []);
    }

    #[test]
    fn a_fault_is_told_in_the_words_of_its_reason() {
        let state = DataPlaneState {
            interfaces: vec![("eth0".to_owned(), InterfaceReason::NotReachedNative)],
            refusal: Some((KernelRefusal::TableFull, "cannot write the map SERVICES4".to_owned())),
            unanswered: [[192, 168, 1, 241], [192, 168, 1, 240]].map(IpAddr::from).into(),
        };
        let texts = texts(&state);
        let reasons: Vec<_> = texts.iter().map(|(reason, _)| *reason).collect();
        assert_eq!(reasons, ["DataPlaneDegraded", "DataPlaneRefused", "VIPNotAnswered"]);
        let begins = [
            "eth0 of n1 (not_reached_in_native_mode): Other nodes did not reach this node while",
            "the data plane of n1 refuses a part of the configuration: cannot write the map SERVICES4 \
             (table_full): A table in the kernel is full",
            "n1 does not answer for VIPs, 192.168.1.240 among them (not_answered): Other nodes ask for",
        ];
        for ((_, text), begin) in texts.iter().zip(begins) {
            assert!(text.starts_with(begin), "{text}");
            assert!(text.len() <= 1024, "the API server refuses longer ones: {text}");
        }
    }
}
