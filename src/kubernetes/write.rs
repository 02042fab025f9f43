//! One wanted write to an API server, as data.
//!
//! A write says what the state should be, not what to change: performing it twice does no harm.

use std::fmt;
use std::sync::Arc;

use serde_json::Value;

use crate::observed::{ObjectKey, ServiceName};

/// Which object.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Target {
    /// Group and version, `v1` for the core group.
    pub api_version: &'static str,
    pub kind: &'static str,
    /// The name of the kind in addresses.
    pub plural: &'static str,
    /// The namespace; none for kinds without.
    pub namespace: Option<String>,
    pub name: String,
}

/// What should be written.
#[derive(Clone, Debug, PartialEq)]
pub enum Write {
    /// A merge patch of the status; metadata in it is written too, where the kind allows it. A
    /// `metadata.resourceVersion` in it makes it fail on any other version.
    Status {
        /// Which object.
        target: Target,
        patch: Json,
    },
    /// An object that belongs to Herald: it is created if it is missing, and its status is replaced.
    Own {
        /// Which object.
        target: Target,
        labels: Json,
        status: Json,
    },
    /// An object that belongs to Herald is deleted.
    Gone(Target),
    /// An Event about an object; the same text is sent once.
    Event {
        /// The object.
        about: Target,
        /// The uid of the object.
        uid: String,
        /// Whether it is a warning.
        severity: Severity,
        /// The reason, one word that tools look for.
        reason: &'static str,
        /// A sentence.
        message: String,
    },
}

/// JSON as the text that is sent. A parsed value takes ten times the memory, and ten thousand
/// writes may wait.
#[derive(Clone, PartialEq, Eq)]
pub struct Json(Arc<str>);

/// The type of an Event.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Severity {
    /// Information.
    Normal,
    /// Something is wrong.
    Warning,
}

impl Json {
    /// The parsed value.
    pub fn value(&self) -> Value {
        serde_json::from_str(&self.0).unwrap_or_default()
    }
}

impl From<Value> for Json {
    fn from(value: Value) -> Self {
        Self(value.to_string().into())
    }
}

impl fmt::Debug for Json {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl Severity {
    /// As Kubernetes writes it.
    pub const fn label(self) -> &'static str {
        match self {
            Self::Normal => "Normal",
            Self::Warning => "Warning",
        }
    }
}

impl Target {
    /// Whether it is a Service.
    pub fn is_service(&self) -> bool {
        (self.api_version, self.kind) == ("v1", "Service")
    }

    /// An object of a kind that Herald reads.
    pub fn object(api_version: &'static str, key: &ObjectKey) -> Self {
        Self {
            api_version,
            kind: key.kind.name(),
            plural: key.kind.plural(),
            namespace: key.kind.is_namespaced().then(|| key.namespace.clone()),
            name: key.name.clone(),
        }
    }

    pub fn node(name: &str) -> Self {
        Self {
            api_version: "v1",
            kind: "Node",
            plural: "nodes",
            namespace: None,
            name: name.to_owned(),
        }
    }

    pub fn service(name: &ServiceName) -> Self {
        Self {
            api_version: "v1",
            kind: "Service",
            plural: "services",
            namespace: Some(name.namespace.clone()),
            name: name.name.clone(),
        }
    }
}
