//! Values of closed sets, each with a fixed name that reports, metrics and logs use.

use std::fmt;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

pub use herald_reasons::{Label, labels};

/// Writes a value as its label, for `#[serde(serialize_with)]`.
pub fn serialize<S: Serializer>(value: &impl Label, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(value.label())
}

/// A value in a report. Another version of Herald may have written a label that this one does not
/// know; it is kept as it is.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Named<T> {
    /// A value that this version knows.
    Known(T),
    /// The label of another.
    Unknown(Box<str>),
}

impl<T: Label> Named<T> {
    /// The value with this label.
    pub fn of(label: &str) -> Self {
        let known = T::ALL.iter().copied().find(|known| known.label() == label);
        known.map_or_else(|| Self::Unknown(label.into()), Self::Known)
    }

    /// The fixed name.
    pub fn label(&self) -> &str {
        match self {
            Self::Known(value) => value.label(),
            Self::Unknown(label) => label,
        }
    }

    /// The value, if this version knows it.
    pub fn known(&self) -> Option<T> {
        match self {
            Self::Known(value) => Some(*value),
            Self::Unknown(_) => None,
        }
    }
}

impl<T: Label> From<T> for Named<T> {
    fn from(value: T) -> Self {
        Self::Known(value)
    }
}

impl<T: Label> PartialEq<T> for Named<T> {
    fn eq(&self, other: &T) -> bool {
        self.known() == Some(*other)
    }
}

impl<T: Label> fmt::Display for Named<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.label())
    }
}

impl<T: Label> Serialize for Named<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.label())
    }
}

impl<'de, T: Label> Deserialize<'de> for Named<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer).map(|label| Self::of(&label))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    labels! {
        pub enum Lamp {
            /// Gives light.
            On = "on",
            /// Gives none.
            Off = "off",
        }
    }

    #[test]
    fn a_label_that_is_not_known_survives() {
        let read: Vec<Named<Lamp>> = serde_json::from_str(r#"["off", "dimmed"]"#).unwrap();
        assert_eq!(read[0], Lamp::Off);
        assert_eq!((read[1].known(), read[1].label()), (None, "dimmed"));
        assert_eq!(serde_json::to_string(&read).unwrap(), r#"["off","dimmed"]"#);
    }
}
