//! Named reasons: one recipe for every "why not".
//!
//! A reason is one variant of an enum. It has a label for programs, a sentence that says what it
//! means, and a remedy where somebody can do something about it. Status, metrics, Events and the
//! documentation take all three from here. `src/reasons.md` lists every reason there is.

#![no_std]

use core::fmt;

/// A value that programs know by a fixed name.
pub trait Label: Copy + PartialEq + fmt::Debug + 'static {
    /// Every value there is.
    const ALL: &'static [Self];

    /// The fixed name.
    fn label(self) -> &'static str;
}

/// Defines an enum whose variants have labels: `ALL`, `label()`, and what is printed.
#[macro_export]
macro_rules! labels {
    (
        $(#[$outer:meta])*
        pub enum $name:ident { $($(#[doc = $doc:literal])+ $variant:ident = $label:literal,)* }
    ) => {
        $(#[$outer])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum $name {
            $($(#[doc = $doc])+ $variant,)*
        }

        impl $name {
            /// Every value there is.
            pub const ALL: &'static [Self] = &[$(Self::$variant),*];

            /// The fixed name in reports, metrics and logs.
            pub const fn label(self) -> &'static str {
                match self {
                    $(Self::$variant => $label,)*
                }
            }
        }

        impl $crate::Label for $name {
            const ALL: &'static [Self] = Self::ALL;

            fn label(self) -> &'static str {
                Self::label(self)
            }
        }

        impl core::fmt::Display for $name {
            fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
                f.write_str(self.label())
            }
        }
    };
}

/// Why something is not as somebody may expect.
pub trait Reason: Label {
    /// What it means.
    fn sentence(self) -> &'static str;

    /// What to do about it, if anything.
    fn remedy(self) -> Option<&'static str>;
}

/// Defines an enum of reasons. The documentation of a variant is its sentence, which people read in
/// `herald status`; the text behind `=>` is its remedy.
#[macro_export]
macro_rules! reasons {
    (
        $(#[$outer:meta])*
        pub enum $name:ident {
            $($(#[doc = $doc:literal])+ $variant:ident = $label:literal $(=> $remedy:literal)?,)*
        }
    ) => {
        $crate::labels! {
            $(#[$outer])*
            pub enum $name { $($(#[doc = $doc])+ $variant = $label,)* }
        }

        impl $crate::Reason for $name {
            fn sentence(self) -> &'static str {
                match self {
                    $(Self::$variant => concat!($($doc),+).trim_ascii_start(),)*
                }
            }

            fn remedy(self) -> Option<&'static str> {
                match self {
                    $(Self::$variant => [$($remedy)?].first().copied(),)*
                }
            }
        }
    };
}
