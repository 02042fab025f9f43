//! The modes asked for on the command line (pure): one for all interfaces, and others for some.

use std::collections::BTreeMap;
use std::str::FromStr;

use clap::ValueEnum;
use herald_ebpf::{Mode, Wanted};

/// The mode asked for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Choice {
    /// At tc, else off.
    Auto,
    /// Native XDP where the interface takes it, else as auto.
    PreferNative,
    /// As auto, but no packets for pods on other nodes.
    OwnPods,
    /// XDP in the driver, or refuse to start.
    Native,
    /// At tc, or refuse to start.
    #[value(alias = "generic")]
    Tc,
    /// No programs: answer from userspace, kube-proxy carries the traffic.
    Off,
}

impl Choice {
    /// What the data plane is asked for. None with `Off`.
    pub const fn wanted(self) -> Option<Wanted> {
        match self {
            Self::Native => Some(Wanted::Only(Mode::Native)),
            Self::Tc => Some(Wanted::Only(Mode::Tc)),
            Self::PreferNative => Some(Wanted::Preferred(Mode::Native)),
            Self::Auto | Self::OwnPods => Some(Wanted::Preferred(Mode::Tc)),
            Self::Off => None,
        }
    }

    /// Whether native XDP is asked for.
    pub fn is_native(self) -> bool {
        self.wanted().map(Wanted::mode) == Some(Mode::Native)
    }

    /// Whether packets that come in go to no pod on another node.
    pub const fn uses_own_pods(self) -> bool {
        matches!(self, Self::OwnPods)
    }

    /// Whether the speaker must not start with another mode.
    pub const fn is_demanded(self) -> bool {
        matches!(self, Self::Native | Self::Tc)
    }

    /// Whether the speaker may change the mode by itself.
    pub const fn is_free(self) -> bool {
        matches!(self, Self::Auto | Self::PreferNative | Self::OwnPods)
    }
}

/// The mode of each interface.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Choices {
    usual: Choice,
    named: BTreeMap<String, Choice>,
}

impl Choices {
    /// The mode asked for on an interface.
    pub fn of(&self, interface: &str) -> Choice {
        self.named.get(interface).copied().unwrap_or(self.usual)
    }

    /// The interfaces with a mode of their own.
    pub fn named(&self) -> impl Iterator<Item = &str> {
        self.named.keys().map(String::as_str)
    }
}

impl FromStr for Choices {
    type Err = String;

    /// Reads `MODE` and `INTERFACE=MODE`, in any order, with commas between them.
    fn from_str(text: &str) -> Result<Self, String> {
        let (mut usual, mut named) = (None, BTreeMap::new());
        for part in text.split(',') {
            let (interface, mode) = match part.rsplit_once('=') {
                Some((interface, mode)) => (Some(interface), mode),
                None => (None, part),
            };
            let choice = Choice::from_str(mode, false).map_err(|_| {
                format!("{mode:?} is no mode: auto, own-pods, prefer-native, native, tc or off")
            })?;
            let before = match interface {
                Some("") => return Err(format!("{part:?} names no interface")),
                Some(interface) => named.insert(interface.to_owned(), choice),
                None => usual.replace(choice),
            };
            if before.is_some() {
                return Err(match interface {
                    Some(interface) => format!("{interface} has two modes"),
                    None => "there are two modes for all interfaces".to_owned(),
                });
            }
        }
        Ok(Self { usual: usual.unwrap_or(Choice::Auto), named })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(text: &str) -> Result<[Choice; 2], String> {
        let choices: Choices = text.parse()?;
        Ok(["eth0", "eth1"].map(|interface| choices.of(interface)))
    }

    #[test]
    fn an_interface_can_have_a_mode_of_its_own() {
        use Choice::{Auto, Off, OwnPods, Tc};
        assert_eq!(of("generic"), Ok([Tc, Tc]));
        assert_eq!(of("eth1=tc"), Ok([Auto, Tc]));
        assert_eq!(of("off,eth1=auto"), Ok([Off, Auto]));
        assert_eq!(of("eth0=off,eth1=off"), Ok([Off, Off]));
        assert_eq!(of("eth0=own-pods"), Ok([OwnPods, Auto]));
    }

    #[test]
    fn what_is_no_choice_is_refused_with_its_name() {
        for (text, word) in [
            ("", "\"\""),
            ("fast", "\"fast\""),
            ("eth1=", "\"\""),
            ("=off", "\"=off\""),
            ("off,generic", "two modes for all"),
            ("eth1=off,eth1=auto", "eth1 has two"),
        ] {
            let refused = of(text).unwrap_err();
            assert!(refused.contains(word), "{text}: {refused}");
        }
    }
}
