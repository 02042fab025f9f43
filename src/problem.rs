//! What is wrong with the input: where it is, what was found, what was expected.
//!
//! A problem is data. Nothing here decides what a problem leads to; `source` decides which objects
//! stay in force and `cli` how a list of problems is printed. Every problem has a named reason, so
//! that status and metrics can count it by a fixed label.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::observed::Subject;
use crate::reason::reasons;

/// How much a problem matters.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Level {
    /// Something the author wrote does not take effect.
    Error,
    /// It takes effect, but not wholly as its author may expect.
    Warning,
    /// Worth knowing; nothing is wrong.
    Notice,
}

impl Level {
    /// The word that is printed before a message.
    pub const fn label(self) -> &'static str {
        match self {
            Self::Error => "error",
            Self::Warning => "warning",
            Self::Notice => "notice",
        }
    }
}

/// A place in a manifest file; line and column count from 1.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Location {
    /// The file, as it was named by whoever asked for it to be read.
    pub file: String,
    /// The line in the file, not in the document; 0 when the file as a whole is meant.
    pub line: u32,
    /// The column in characters; 0 when the file as a whole is meant.
    pub column: u32,
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.line {
            0 => f.write_str(&self.file),
            line => write!(f, "{}:{}:{}", self.file, line, self.column),
        }
    }
}

/// One thing wrong with the input.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Problem {
    /// How much it matters.
    pub level: Level,
    /// The object that is meant, for example `IPAddressPool metallb-system/first-pool`.
    pub object: Option<Subject>,
    /// Where it is, when it came from a file.
    pub location: Option<Location>,
    /// Which kind of problem it is.
    #[serde(serialize_with = "crate::label::serialize")]
    pub reason: Reason,
    /// The field, the value found and what was expected, in words.
    pub message: String,
}

impl fmt::Display for Problem {
    /// `file:line:column: message`, with the level before the message unless it is an error.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(location) = &self.location {
            write!(f, "{location}: ")?;
        }
        if self.level != Level::Error {
            write!(f, "{}: ", self.level.label())?;
        }
        f.write_str(&self.message)
    }
}

reasons! {
    /// Why something in the input is a problem.
    pub enum Reason {
        /// The file or directory, or the kind in the API server, cannot be read.
        Unreadable = "unreadable"
            => "Check that it exists and that the speaker may read it.",
        /// The file is larger than Herald reads.
        TooLarge = "too_large"
            => "Split the file.",
        /// There are more files, or more bytes in them, than Herald reads.
        TooManyFiles = "too_many_files"
            => "Keep only manifests of this cluster in the directory.",
        /// The directory cannot be watched. Changes are found by reading it again and again.
        NotWatched = "not_watched"
            => "Raise the limits fs.inotify.max_user_watches and max_user_instances.",
        /// The file is not valid YAML.
        YamlSyntax = "yaml_syntax"
            => "Correct the line that the message names.",
        /// The document is not a Kubernetes object.
        NotAnObject = "not_an_object"
            => "Add apiVersion, kind and metadata, or take the document out.",
        /// A field has a value of the wrong type.
        WrongType = "wrong_type"
            => "Correct the field that the message names.",
        /// A field that must be set is missing or empty.
        MissingField = "missing_field"
            => "Set the field that the message names.",
        /// Nobody knows the field; it may be misspelt.
        UnknownField = "unknown_field"
            => "Correct the name of the field, or remove it.",
        /// The value is of the right type, but the field cannot have it.
        BadValue = "bad_value"
            => "Use one of the values that the message names.",
        /// The text is not an address or a range of addresses.
        BadAddress = "bad_address"
            => "Write a range as 192.0.2.10-192.0.2.20 or 192.0.2.0/28.",
        /// The CIDR begins below the address that is written, and those addresses are given away too.
        HostBits = "cidr_with_host_bits"
            => "Write the network's first address, or a range.",
        /// The first address of a range lies after the last.
        RangeReversed = "range_reversed"
            => "Exchange the two addresses.",
        /// The address is of the other IP family than its place asks for.
        WrongFamily = "wrong_family"
            => "Use an address of the other family.",
        /// Two ranges share addresses.
        PoolOverlap = "pool_overlap"
            => "Take the shared addresses out of one of the two pools.",
        /// An object of the same kind and name exists already.
        DuplicateObject = "duplicate_object"
            => "Delete or rename one of the two.",
        /// A list has the same entry twice. It counts once. MetalLB would refuse the configuration.
        ListedTwice = "listed_twice"
            => "Take one of the two out.",
        /// The object that is named does not exist, or Herald does not read it.
        UnknownReference = "unknown_reference"
            => "Correct the name or the namespace, or create the object.",
        /// Two fields ask for addresses, and only one may.
        RequestedTwice = "requested_twice"
            => "Keep one of the two fields.",
        /// Herald does not read objects of this kind. They have no effect.
        KindNotSupported = "kind_not_supported",
        /// Herald reads the field, but does not support it yet.
        NotSupportedYet = "not_supported_yet",
        /// The field works, but a newer one replaces it.
        Deprecated = "deprecated"
            => "Use the field that the message names.",
        /// The newest version has an error. The last good version stays in force.
        LastGoodKept = "last_good_kept"
            => "Correct the error that is reported for the same file or object.",
        /// Another load balancer runs in the cluster. Herald leaves the Services to it that it serves.
        OtherLoadBalancer = "other_load_balancer"
            => "Move over with `herald adopt`, or give the Services that Herald should serve the \
                loadBalancerClass herald.io/herald.",
        /// Every Node is labelled out of external load balancers. Herald takes no notice of the label,
        /// or no node could hold a VIP.
        AllNodesExcluded = "all_nodes_excluded"
            => "Take the label off the Nodes that may hold VIPs, or start the speakers with \
                --ignore-exclude-lb.",
        /// Every Node is not ready. Herald takes that for a failure of the control plane and keeps
        /// all endpoints.
        AllNodesNotReady = "all_nodes_not_ready"
            => "Look at the control plane and at the kubelets.",
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn labels_are_distinct() {
        let labels: BTreeSet<_> = Reason::ALL.iter().map(|reason| reason.label()).collect();
        assert_eq!(labels.len(), Reason::ALL.len());
    }

    #[test]
    fn prints_location_before_message() {
        let location = Location { file: "pools.yaml".into(), line: 7, column: 5 };
        let mut problem = Problem {
            level: Level::Error,
            object: None,
            location: Some(location),
            reason: Reason::BadAddress,
            message: "spec.addresses[0]: \"x\": no address".into(),
        };
        assert_eq!(problem.to_string(), "pools.yaml:7:5: spec.addresses[0]: \"x\": no address");
        problem.level = Level::Notice;
        problem.location = None;
        assert_eq!(problem.to_string(), "notice: spec.addresses[0]: \"x\": no address");
    }
}
