//! Where the programs see what arrives at an interface: what is asked for, and what it got.

use std::fmt;

/// Where packets that arrive are seen.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// By XDP in the driver: the most packets a second, but many cards stop aggregating for it.
    Native,
    /// At tc, behind the aggregation: works on every interface, and costs other traffic nothing.
    Tc,
}

impl Mode {
    /// The name in flags, logs and status.
    pub const fn label(self) -> &'static str {
        match self {
            Self::Native => "native",
            Self::Tc => "tc",
        }
    }
}

/// Which mode is asked for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wanted {
    /// This one as soon as it can be had, and the other one until then.
    Preferred(Mode),
    /// This one at once, or none.
    Only(Mode),
}

impl Wanted {
    /// The mode.
    pub const fn mode(self) -> Mode {
        let (Self::Preferred(mode) | Self::Only(mode)) = self;
        mode
    }
}

/// The mode an interface got.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Attached {
    /// The mode.
    pub mode: Mode,
    /// Why it is not the wanted one.
    pub cause: Option<Cause>,
}

/// Why an interface is not in the wanted mode.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Cause {
    /// The driver refuses the XDP program, with these words.
    Refused(String),
    /// Somebody else's XDP program is there, as these words say.
    Occupied(String),
    /// The kernel runs the program in the drivers of the bond's ports (drivers/net/bonding,
    /// `bond_xdp_set`). There it sees the port's index, under which no VIP is known, and a port that
    /// is not active would answer too.
    Bond,
    /// Cards take tags off before XDP sees a frame (rx-vlan-offload).
    Vlans,
    /// The card may lose its link for a moment if native XDP comes or goes, and the caller did not want
    /// that now.
    Later,
}

impl fmt::Display for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Refused(words) | Self::Occupied(words) => words,
            Self::Bond => {
                "a bond would run native XDP on each of its ports, which answer one by one"
            }
            Self::Vlans => {
                "native XDP would take the frames of the card's VLANs for the card's own"
            }
            Self::Later => "the card may lose its link for a moment when native XDP comes or goes",
        })
    }
}
