//! Which mode an interface gets when other nodes say that clients do not reach this node through it
//! (pure).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use herald_announcer::PathFault;
use herald_ebpf::Mode;

use crate::status::InterfaceReason;

/// What other nodes say.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unreached {
    /// They get no answer for the VIPs of this node.
    Vips,
    /// Their test packets do not come through.
    Path(PathFault),
}

impl Unreached {
    /// For how long they must say so. They ask again each second, so this is longer than a takeover, a
    /// lost frame, or the time in which all nodes learn of a new one.
    pub const fn patience(self) -> Duration {
        match self {
            Self::Vips => Duration::from_secs(3),
            Self::Path(_) => Duration::from_secs(5),
        }
    }

    /// The same in words, about an interface in this mode.
    pub fn words(self, mode: Mode) -> String {
        let mode = mode.label();
        match self {
            Self::Vips => format!("other nodes got no answer for VIPs in {mode} mode"),
            Self::Path(fault) => format!("test packets of other nodes in {mode} mode: {fault}"),
        }
    }

    /// The next mode of an interface in this one (none is `off`), and why; nothing if another mode
    /// would not help.
    pub const fn next(self, mode: Mode) -> Option<(Option<Mode>, InterfaceReason)> {
        Some(match (self, mode) {
            // The node does its part. A third node that does not answer tests would look like a network
            // that refuses replies, so somebody has to decide.
            (
                Self::Path(
                    PathFault::NoAnswer | PathFault::ConnectionsRefused | PathFault::RepliesRefused,
                ),
                _,
            ) => return None,
            (Self::Path(PathFault::NotRestored), _) => (None, InterfaceReason::NotRestored),
            (_, Mode::Native) => (Some(Mode::Tc), InterfaceReason::NotReachedNative),
            // It may be the network or a firewall: then the client's address is not worth losing.
            (Self::Path(PathFault::Silent), Mode::Tc) => return None,
            (_, Mode::Tc) => (None, InterfaceReason::NotReachedTc),
        })
    }
}

/// Whether an interface has its mode because of what other nodes say.
pub const fn is_by_tests(reason: InterfaceReason) -> bool {
    matches!(
        reason,
        InterfaceReason::NotReachedNative
            | InterfaceReason::NotReachedTc
            | InterfaceReason::NotRestored
    )
}

/// The interfaces with something wrong: those whose VIPs are not answered, and those with such faults.
pub fn unreached(
    vips: BTreeSet<String>,
    faults: BTreeMap<String, PathFault>,
) -> BTreeMap<String, Unreached> {
    let mut unreached: BTreeMap<_, _> =
        faults.into_iter().map(|(name, fault)| (name, Unreached::Path(fault))).collect();
    for name in vips {
        let known = unreached.entry(name).or_insert(Unreached::Vips);
        // These say less than that VIPs are not answered.
        let says_less = matches!(
            known,
            Unreached::Path(
                PathFault::NoAnswer
                    | PathFault::ConnectionsRefused
                    | PathFault::Silent
                    | PathFault::RepliesRefused
            )
        );
        if says_less {
            *known = Unreached::Vips;
        }
    }
    unreached
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_fault_leads_to_the_mode_that_helps() {
        use InterfaceReason as Why;
        let tc = Some((Some(Mode::Tc), Why::NotReachedNative));
        let off = |why| Some((None, why));
        let table = [
            (Unreached::Vips, tc, off(Why::NotReachedTc)),
            (Unreached::Path(PathFault::NotForwarded), tc, off(Why::NotReachedTc)),
            (Unreached::Path(PathFault::Silent), tc, None),
            (Unreached::Path(PathFault::NoAnswer), None, None),
            (Unreached::Path(PathFault::ConnectionsRefused), None, None),
            (Unreached::Path(PathFault::RepliesRefused), None, None),
            (Unreached::Path(PathFault::NotRestored), off(Why::NotRestored), off(Why::NotRestored)),
        ];
        for (unreached, from_native, from_tc) in table {
            assert_eq!(unreached.next(Mode::Native), from_native, "{unreached:?}");
            assert_eq!(unreached.next(Mode::Tc), from_tc, "{unreached:?}");
        }
    }

    #[test]
    fn what_says_more_counts() {
        let of = |vips: &[&str], fault: Option<PathFault>| {
            let vips = vips.iter().map(|name| (*name).to_owned()).collect();
            let faults = fault.map(|fault| ("eth0".to_owned(), fault)).into_iter().collect();
            unreached(vips, faults).get("eth0").copied()
        };
        assert_eq!(of(&[], None), None);
        assert_eq!(of(&["eth0"], None), Some(Unreached::Vips));
        assert_eq!(of(&["eth0"], Some(PathFault::NoAnswer)), Some(Unreached::Vips));
        assert_eq!(of(&["eth0"], Some(PathFault::RepliesRefused)), Some(Unreached::Vips));
        let lost = PathFault::NotForwarded;
        assert_eq!(of(&["eth0"], Some(lost)), Some(Unreached::Path(lost)));
    }
}
