//! One issue, and how it names many things.

use serde::{Serialize, Serializer};

use crate::status::reasons::Explained;

/// One thing that is not as somebody may expect.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Issue {
    /// Subject, verb, object.
    pub what: String,
    /// Why.
    #[serde(serialize_with = "label")]
    pub reason: Explained,
    /// What else there is to know.
    pub detail: String,
    /// What follows from it, and is no issue of its own.
    pub follows: Vec<String>,
    /// Whether somebody has configured it so, or it passes by itself.
    pub is_expected: bool,
}

fn label<S: Serializer>(reason: &Explained, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(&reason.label)
}

impl Issue {
    pub(super) fn new(
        what: String,
        reason: impl Into<Explained>,
        detail: impl Into<String>,
    ) -> Self {
        Self {
            what,
            reason: reason.into(),
            detail: detail.into(),
            follows: Vec::new(),
            is_expected: false,
        }
    }

    pub(super) fn expected(self, is_expected: bool) -> Self {
        Self { is_expected, ..self }
    }

    pub(super) fn in_brief(&self) -> String {
        format!("{} ({})", self.what, self.reason.label)
    }
}

/// The first few of many.
pub fn some(all: &[impl ToString]) -> String {
    let first = all.iter().take(FEW).map(ToString::to_string).collect::<Vec<_>>().join(", ");
    match all.len().saturating_sub(FEW) {
        0 => first,
        more => format!("{first} and {more} more"),
    }
}

const FEW: usize = 4;
