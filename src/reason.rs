//! Reasons within other sentences. The crate `herald-reasons` says what a reason is.

pub use herald_reasons::{Reason, reasons};

pub trait Clause: Reason {
    /// The sentence as a part of another one: `because ...`.
    fn clause(self) -> String {
        let sentence = self.sentence().trim_end_matches('.');
        let mut letters = sentence.chars();
        match (letters.next(), letters.next()) {
            // A name like L2Advertisement stays as it is.
            (Some(first), Some(second)) if second.is_lowercase() || second == ' ' => {
                format!("{}{}", first.to_lowercase(), &sentence[first.len_utf8()..])
            }
            _ => sentence.to_owned(),
        }
    }
}

impl<R: Reason> Clause for R {}

#[cfg(test)]
mod tests {
    use super::*;

    reasons! {
        /// Why it is dark.
        pub enum Dark {
            /// The lamp is off, and nobody
            /// has noticed.
            Off = "off" => "Turn it on.",
            /// It is night.
            Night = "night",
        }
    }

    #[test]
    fn the_documentation_is_the_sentence() {
        assert_eq!(Dark::Off.sentence(), "The lamp is off, and nobody has noticed.");
        assert_eq!((Dark::Off.remedy(), Dark::Night.remedy()), (Some("Turn it on."), None));
        assert_eq!(Dark::Night.clause(), "it is night");
        assert_eq!(Dark::ALL.len(), 2);
    }
}
