//! Every named reason there is, in one place: what it means and what to do about it.
//!
//! `herald status` explains the reasons it prints with these words, `herald status --reasons` lists
//! all of them, and so does the documentation (`src/README.md`, written by a test below).

use std::fmt::Write;

use herald_announcer::PathFault;
use herald_announcer::responder::NotForUs;
use herald_announcer::wire::ParseReason;
use herald_ebpf::common::Reason as Packet;
use herald_leader_election::{MoveReason, Refusal};

use super::fold::fold;
use super::{
    DiagnosisReason, HolderChange, InterfaceReason, KernelRefusal, LostSample, RetryReason,
};
use crate::allocator::{ChangeReason, RefusalReason};
use crate::desired::{Ineligible, Uncertain, Unused};
use crate::label::Named;
use crate::problem;
use crate::reason::{Reason, reasons};
use crate::source::kubernetes::saved::Unusable;
use crate::status::wait_reason::WaitReason;

reasons! {
    /// Why a VIP is not served as it should be, whichever node is looked at.
    pub enum VipReason {
        /// No node holds the VIP, so no node answers for it.
        NoHolder = "no_holder"
            => "See why each node cannot hold it. If no node is named, look at the speakers' logs.",
        /// Other nodes ask for the VIP on the network, as clients do, and its holder does not answer.
        NotAnswered = "not_answered"
            => "The holder gives its interface a slower mode that works, if it can. If this stays, look \
                for a switch, a firewall or a source filter between the nodes.",
        /// Another machine in the network uses the address.
        AddressInUse = "address_in_use"
            => "Find the machine by its MAC and change its address, or take the VIP out of the pool.",
        /// No endpoint of the Service gets traffic, so clients are refused.
        NoBackend = "no_backend"
            => "Look at the Service's pods and its selector: `kubectl get endpointslices`.",
        /// Cilium made the Service for an Ingress or a Gateway. Herald answers for the address, and
        /// leaves the packets to Cilium's proxy on the same node.
        LeftToProxy = "left_to_cilium_proxy",
        /// All endpoints turned not ready at the same moment. Herald takes that for a fault of
        /// whoever checks them, and still sends them traffic.
        AllNotReadyTogether = "all_not_ready_together"
            => "Look at the pods, the kubelets and the control plane.",
    }
}

reasons! {
    /// Why a node does not do its part.
    pub enum NodeReason {
        /// The node has no session, so it may not announce any VIP.
        NoSession = "no_session"
            => "Look at the log of its speaker: it cannot reach the other speakers or the API server.",
        /// The speakers have not formed a cluster yet, or have not taken this node into it.
        NotAMember = "no_cluster"
            => "Start the speakers that are waited for, and check that they reach each other. If they are \
                lost for good, run `herald recover` on one node.",
        /// The API server does not answer, and the election needs it.
        ApiServerSilent = "api_server_silent"
            => "Bring the API server back. With --election raft the speakers go on without it.",
        /// Herald's program is not at an interface by which replies may leave. They have the address
        /// of the pod there, and clients do not understand them.
        RepliesNotRestored = "replies_not_restored"
            => "See the words beside it, or have the node's routes lead over an interface that is served.",
        /// The speakers have no leader, so no VIP can get another holder.
        NoLeader = "no_leader"
            => "Start speakers until a majority of the voters run and reach each other. If they are lost \
                for good, run `herald recover` on one node.",
        /// The speaker was started with another --heartbeat or --ttl than the cluster goes by. It goes by
        /// what the others do.
        OtherTiming = "other_timing"
            => "Give all speakers the same --profile, --heartbeat and --ttl. The cluster takes them over \
                once all nodes run and one that has them leads.",
        /// The speaker cannot write to its state directory. Nothing is written while all is well, but it ends at the next
        /// election or move, and its vote is missing then.
        StateNotWritable = "state_not_writable"
            => "Make room on that disk, or mount it for writing again; `dmesg` tells why it turned read-only.",
        /// The other speakers cannot go on without this voter: if it dies, no VIP is answered until it is back or somebody
        /// runs `herald recover`.
        VoterNeeded = "voter_needed"
            => "Start the speakers that are missing, or add a node. Two nodes need no third one without --voters and \
                --two-nodes strict.",
        /// There are two nodes. If one dies, all VIPs are silent for about a second; then the other one goes on, by the
        /// rule of --two-nodes.
        TwoNodes = "two_nodes",
        /// Somebody drained the node. It holds no VIPs until that is taken back.
        Drained = "drained"
            => "Run `herald undrain NODE` when the work on the node is done.",
    }
}

reasons! {
    /// Why a speaker goes on with an old state of the cluster.
    pub enum StateReason {
        /// The API server does not answer. The speaker goes on with what it read last, so changes of
        /// Services, pods and pools have no effect.
        ReadBefore = "old_state"
            => "Bring the API server back, or the network between this node and it.",
        /// The API server has not answered since the speaker started. The speaker goes on with what
        /// an earlier one read and saved on the node's disk when it had last changed.
        Saved = "saved_state"
            => "Bring the API server back, or the network between this node and it.",
    }
}

/// A reason with its words, whatever its type is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Explained {
    /// The fixed name.
    pub label: String,
    /// What it means.
    pub sentence: &'static str,
    /// What to do about it, if anything.
    pub remedy: Option<&'static str>,
}

impl<R: Reason> From<R> for Explained {
    fn from(reason: R) -> Self {
        let label = reason.label().to_owned();
        Self { label, sentence: reason.sentence(), remedy: reason.remedy() }
    }
}

impl<R: Reason> From<&Named<R>> for Explained {
    fn from(reason: &Named<R>) -> Self {
        match reason {
            Named::Known(reason) => (*reason).into(),
            Named::Unknown(label) => Self {
                label: label.to_string(),
                sentence: "The speaker is newer than this command, which does not know the reason.",
                remedy: Some("Run the `herald status` of the speaker's version."),
            },
        }
    }
}

/// The reasons about one kind of thing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Group {
    /// What they are about.
    pub title: &'static str,
    /// Where their labels are found.
    pub place: &'static str,
    pub reasons: Vec<Explained>,
}

/// Every reason there is.
pub fn all() -> Vec<Group> {
    vec![
        group::<RefusalReason>(
            "A Service does not have the addresses it wants",
            "services[].reason",
        ),
        group::<ChangeReason>("The addresses of a Service change", "Events"),
        group::<VipReason>("A VIP is not served as it should be", "herald status"),
        group::<Uncertain>(
            "A VIP is announced although its configuration cannot be read",
            "vips[].uncertain",
        ),
        group::<Ineligible>("A node cannot hold a VIP", "vips[].ineligible[].reason"),
        group::<crate::names::NameReason>("A name cannot be looked up", "names[].reason"),
        group::<NodeReason>("A node does not do its part", "herald status"),
        group::<StateReason>("The state of the cluster is old", "outdated.reason"),
        group::<Unusable>(
            "A speaker starts without the API server and cannot use the saved state",
            "the speaker's log",
        ),
        group::<WaitReason>("A speaker waits for other speakers", "election.waits.reason"),
        group::<Unused>("An endpoint gets no traffic", "vips[].backends[].reason"),
        group::<InterfaceReason>("An interface does not have the best mode", "datapath[].cause"),
        group::<PathFault>("Test packets do not come through a node", "datapath[].tests[].fault"),
        group::<KernelRefusal>(
            "A part of the configuration has no effect in the data plane",
            "refusal.reason",
        ),
        group::<problem::Reason>("The configuration has a problem", "problems[].reason"),
        group::<Packet>("What the data plane did with a packet", "counters: xdp_*"),
        group::<NotForUs>(
            "A speaker does not answer a frame by itself (`--datapath off`)",
            "counters: announcer_ignored_*",
        ),
        group::<ParseReason>(
            "A frame is not valid, and a speaker does not answer it",
            "counters: announcer_ignored_*",
        ),
        group::<LostSample>("A flow sample is missing", "herald_flow_samples_lost"),
        group::<DiagnosisReason>(
            "Clients do not reach a Service, for a reason that only `herald diagnose` finds",
            "herald diagnose",
        ),
        group::<HolderChange>("A VIP got another holder", "herald history"),
        group::<MoveReason>(
            "A VIP is not moved, a node not drained, a cluster not recovered",
            "herald move",
        ),
        group::<RetryReason>("XDP in the driver is not tried again", "herald retry-native"),
        group::<Refusal>("A speaker refuses another one", "counters: peer_refused_*"),
    ]
}

fn group<R: Reason>(title: &'static str, place: &'static str) -> Group {
    Group { title, place, reasons: R::ALL.iter().copied().map(Into::into).collect() }
}

/// Every reason, for a terminal.
pub fn list() -> String {
    let mut out = String::new();
    for Group { title, reasons, .. } in all() {
        let _ = writeln!(out, "{title}:");
        explain(&mut out, &reasons);
        out.push('\n');
    }
    out.truncate(out.trim_end().len());
    out.push('\n');
    out
}

/// Appends what reasons mean and what to do about them.
pub(super) fn explain(out: &mut String, reasons: &[Explained]) {
    for Explained { label, sentence, remedy } in reasons {
        let _ = writeln!(out, "  {label}");
        fold(out, "      ", sentence);
        if let Some(remedy) = remedy {
            fold(out, "      -> ", remedy);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::golden::assert_golden_section;

    #[test]
    fn golden_documentation_has_every_reason() {
        let mut text = String::new();
        for Group { title, place, reasons } in all() {
            let _ = write!(text, "\n## {title}\n\nIn `{place}`.\n\n");
            text.push_str("| Reason | What it means | What to do |\n|---|---|---|\n");
            for Explained { label, sentence, remedy } in reasons {
                let _ =
                    writeln!(text, "| `{label}` | {sentence} | {} |", remedy.unwrap_or_default());
            }
        }
        text.push('\n');
        assert_golden_section("reasons.md", "reasons", &text);
    }

    #[test]
    fn every_reason_has_one_label_in_its_group_and_whole_sentences() {
        for Group { title, reasons, .. } in all() {
            let labels: BTreeSet<_> = reasons.iter().map(|reason| &reason.label).collect();
            assert_eq!(labels.len(), reasons.len(), "{title}");
            for Explained { label, sentence, remedy } in &reasons {
                for text in [Some(*sentence), *remedy].into_iter().flatten() {
                    let is_whole = text.ends_with('.') && !text.contains("  ");
                    assert!(is_whole, "{label}: {text:?}");
                }
            }
        }
    }
}
