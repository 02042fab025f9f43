//! What MetalLB and Cilium do differently. The kind of a pool says whose rules apply to its addresses.

pub(super) mod cilium;
pub(super) mod metallb;
mod questions;

pub(super) use self::questions::{Class, Labels, NodeFamilies, Rules};
use crate::observed::PoolKind;

impl PoolKind {
    pub(super) const fn rules(self) -> &'static Rules {
        match self {
            Self::MetalLb => &metallb::RULES,
            Self::Cilium => &cilium::RULES,
        }
    }
}
