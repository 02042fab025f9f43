//! Where nothing can be pinned, everything works for as long as the process lives, and nothing is
//! left of it.

use std::time::Duration;

use herald_ebpf::{Datapath, Mode, Wanted};

use crate::build::arp;
use crate::kernel::{Action, run};
use crate::{BROADCAST, CLIENT, CLIENT4, Pods, VIP4, picture};

#[test]
fn works_without_a_bpf_filesystem_until_it_ends() {
    // SAFETY: takes a number.
    assert_eq!(unsafe { libc::unshare(libc::CLONE_NEWNET) }, 0);
    let directory = tempfile::tempdir().unwrap();
    let pins = directory.path().join("pins");
    // The second finds the interface free, and no entry of the first.
    for _ in 0..2 {
        let (mut datapath, mut fence) = Datapath::open(&pins).unwrap();
        let why = datapath.unpinned().unwrap();
        assert!(why.contains("is not on a BPF filesystem"), "{why}");
        assert_eq!(datapath.counters().unwrap(), []);
        datapath.apply(&picture(Pods::Here)).unwrap();
        fence.set(Duration::MAX).unwrap();
        for _ in 0..2 {
            datapath.attach("lo", Wanted::Only(Mode::Tc)).unwrap();
            assert_eq!(datapath.others_at_egress("lo").unwrap(), []);
        }
        let question = arp(BROADCAST, 1, (CLIENT, CLIENT4), ([0; 6], VIP4));
        assert_eq!(run(&mut datapath, &question).0, Action::Transmit);
        assert!(!pins.exists());
    }
}
