//! The two places that tc has at an interface, and what each is called where (pure).

use aya::programs::TcAttachType;

/// Where packets arrive, or where they leave.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    /// They arrive.
    Ingress,
    /// They leave.
    Egress,
}

impl Direction {
    /// The name in logs, and of its link's pin.
    pub const fn label(self) -> &'static str {
        match self {
            Self::Ingress => "ingress",
            Self::Egress => "egress",
        }
    }

    /// Our program there.
    pub(super) const fn program(self) -> &'static str {
        match self {
            Self::Ingress => "herald_ingress",
            Self::Egress => "herald_egress",
        }
    }

    pub(super) const fn attach_type(self) -> TcAttachType {
        match self {
            Self::Ingress => TcAttachType::Ingress,
            Self::Egress => TcAttachType::Egress,
        }
    }

    /// linux/bpf.h, `enum bpf_attach_type`; Linux 6.6.
    pub(super) const fn tcx(self) -> u32 {
        match self {
            Self::Ingress => 46,
            Self::Egress => 47,
        }
    }

    /// linux/pkt_sched.h: the place of a clsact qdisc's filters.
    pub(super) const fn parent(self) -> u32 {
        match self {
            Self::Ingress => 0xffff_fff2,
            Self::Egress => 0xffff_fff3,
        }
    }
}
