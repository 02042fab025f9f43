//! The labels of states in a report.

use crate::label::{Label, labels};
use crate::observed::PoolKind;
use crate::problem::Level;
use crate::reason::reasons;

labels! {
    /// How an interface carries traffic.
    pub enum Mode {
        /// With XDP in the driver.
        Native = "native",
        /// With the same programs at tc, which works on every interface and costs other traffic nothing.
        Tc = "tc",
        /// Without programs: kube-proxy carries the traffic.
        Off = "off",
    }
}

reasons! {
    /// Why an interface is not in the mode that was asked for, or has no programs.
    pub enum InterfaceReason {
        /// The speaker was started with this mode (--datapath).
        AskedFor = "asked_for",
        /// The driver refuses XDP programs. The same programs run at tc.
        DriverWithoutXdp = "driver_without_xdp",
        /// A bond would run XDP on each of its ports, which then answer one by one. The same programs run at tc.
        Bond = "bond",
        /// The card has VLANs, whose tags it may take off before XDP sees them. The same programs run at tc.
        Vlans = "card_with_vlans",
        /// A network card can lose its link for a moment when XDP in its driver comes or goes. So the nodes do
        /// that one after another, each after it gave its VIPs away, and this one waits for its turn.
        WaitsForTurn = "waits_for_its_turn",
        /// Other nodes did not reach this node while XDP ran in the driver: the driver or the network
        /// loses what the programs send. Now they run at tc.
        NotReachedNative = "not_reached_in_native_mode"
            => "A newer kernel or firmware of the network card may help. To try again, run `herald \
                retry-native` on the node.",
        /// Other nodes did not reach this node while the programs ran at tc. Now
        /// kube-proxy carries the traffic.
        NotReachedTc = "not_reached_in_generic_mode"
            => "Look for a switch, a firewall or a source filter between the nodes. To try again, run \
                `herald retry-native` on the node.",
        /// Replies left with the pod's address, because Herald's program at the interface's exit did
        /// not see them. Now kube-proxy carries the traffic.
        NotRestored = "replies_not_restored"
            => "Look for another program there: `bpftool net`. To try again, run `herald retry-native` \
                on the node.",
        /// The programs cannot be loaded into this kernel. kube-proxy carries the traffic.
        NotLoaded = "programs_not_loaded"
            => "See the words beside the interface: the kernel is too old, or the speaker lacks rights.",
        /// The interface does not exist.
        Missing = "interface_missing"
            => "Create the interface, or correct --interface.",
        /// Another XDP program has the interface, and Herald leaves it there. Herald's programs run at tc
        /// and get what it passes on.
        Occupied = "other_xdp_program"
            => "Take the other program off. Herald notices that by itself.",
        /// Cilium has an XDP program of its own, and its agent would end at each start beside another one.
        /// Cilium carries the traffic, and pods may see the address of a node instead of the client's.
        LeftToCilium = "xdp_left_to_cilium"
            => "To have Herald carry it, switch Cilium's off: `loadBalancer.acceleration: disabled` in the \
                values of its chart. Herald notices that by itself.",
        /// The programs cannot be attached to the interface. kube-proxy carries the traffic.
        NotAttached = "programs_not_attached"
            => "See the words beside the interface.",
    }
}

impl InterfaceReason {
    /// Whether nothing has to be repaired.
    pub const fn is_expected(self) -> bool {
        matches!(
            self,
            Self::AskedFor
                | Self::DriverWithoutXdp
                | Self::Bond
                | Self::Vlans
                | Self::WaitsForTurn
                | Self::LeftToCilium
        )
    }
}

reasons! {
    /// Why XDP in the driver is not tried again.
    pub enum RetryReason {
        /// The speaker on this node serves no such interface.
        NotServed = "interface_not_served"
            => "Run `herald status`: it names the interfaces.",
        /// XDP runs in the driver already.
        IsNative = "already_native",
        /// The speaker was started with another mode (--datapath).
        AskedFor = "asked_for"
            => "Start the speaker with --datapath prefer-native.",
        /// Cilium has an XDP program of its own there.
        LeftToCilium = "xdp_left_to_cilium"
            => "Switch it off: `loadBalancer.acceleration: disabled` in the values of Cilium's chart.",
        /// The programs cannot be loaded into this kernel.
        NotLoaded = "programs_not_loaded"
            => "Run `herald status`: it says why.",
    }
}

reasons! {
    /// Why a part of the configuration has no effect in a node's data plane.
    pub enum KernelRefusal {
        /// A table in the kernel is full, so a part of the newest configuration has no effect on this
        /// node.
        TableFull = "table_full"
            => "Take away Services, endpoints or source ranges that nobody needs. ebpf/README.md has \
                the limits.",
        /// The kernel refuses a change of the data plane, so a part of the newest configuration has no
        /// effect on this node.
        Refused = "kernel_refused"
            => "See the words beside it. The speaker tries again by itself.",
    }
}

labels! {
    /// When another program at an interface's egress runs.
    pub enum Order {
        /// Before Herald's own.
        Before = "before",
        /// After Herald's own.
        After = "after",
    }
}

labels! {
    /// What decides about claims.
    pub enum ElectionKind {
        /// The speakers themselves.
        Raft = "raft",
        /// Leases in the API server.
        Lease = "lease",
    }
}

impl Label for PoolKind {
    const ALL: &'static [Self] = &[Self::MetalLb, Self::Cilium];

    fn label(self) -> &'static str {
        match self {
            Self::MetalLb => "metallb",
            Self::Cilium => "cilium",
        }
    }
}

impl Label for Level {
    const ALL: &'static [Self] = &[Self::Error, Self::Warning, Self::Notice];

    fn label(self) -> &'static str {
        Self::label(self)
    }
}
