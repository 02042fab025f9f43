//! One Service that overfills a map keeps no other one out.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};

use herald_ebpf::common::capacity;
use herald_ebpf::{Error, Network, Picture, Policy, Protocol, ServicePort};

use crate::kernel::{Action, Kernel};
use crate::{Pods, VIP4, picture, requests};

/// The usual Services, and before them one that admits so many networks.
fn with_sources(networks: u32) -> Picture {
    let mut wanted = picture(Pods::Here);
    let greedy = ServicePort { vip: VIP4.into(), port: 7, protocol: Protocol::Tcp };
    let network = |n: u32| {
        let address = IpAddr::from(Ipv4Addr::from_bits(0x0a00_0000 + n));
        Network { address, prefix: 32 }
    };
    let policy = Policy { sources: (0..networks).map(network).collect(), ..Policy::default() };
    wanted.services.insert(greedy, BTreeSet::new().into());
    wanted.policies.insert(greedy, policy.into());
    wanted
}

#[test]
fn a_service_with_too_many_sources_keeps_no_other_out() {
    let mut kernel = Kernel::with(&Picture::default());
    for _ in 0..2 {
        let error = kernel.datapath.apply(&with_sources(capacity::SOURCES + 1)).unwrap_err();
        assert!(error.is_partial() && error.is_full(), "{}", error.chain());
        assert!(matches!(error, Error::Lacking { entries: 1, .. }), "{}", error.chain());
        for request in requests() {
            let (action, _, reason) = kernel.arrive(&request.bytes());
            assert_eq!((action, reason), (Action::Pass, "delivered"), "{request:?}");
        }
    }
    // Another list finds no room beside the old one. That one goes, and the next call writes the rest.
    let fitting = with_sources(capacity::SOURCES);
    assert!(kernel.datapath.apply(&fitting).unwrap_err().is_partial());
    kernel.datapath.apply(&fitting).unwrap();
    kernel.datapath.apply(&picture(Pods::Here)).unwrap();
}

/// Not every kind of map says it with the same error.
#[test]
fn a_hash_map_that_has_no_room_is_full_as_well() {
    let mut kernel = Kernel::with(&Picture::default());
    let mut wanted = picture(Pods::Here);
    wanted.links.extend((1000..=1000 + capacity::LINKS).map(|index| (index, [2, 0, 0, 0, 0, 9])));
    let error = kernel.datapath.apply(&wanted).unwrap_err();
    assert!(error.is_partial() && error.is_full(), "{}", error.chain());
    assert!(!Error::Missing("VIPS").is_full());
}
