//! For how long pods are new to their node.

use herald_ebpf_common::IS_NEW;

use super::*;

#[test]
fn a_pod_is_new_to_its_node_for_ten_seconds() {
    let mut maps = Maps::default();
    // Those that are new, and whether the whole table is.
    let mut new = |second, backends: &[u16]| {
        maps.update(&picture(&[(1, backends)]), at(second));
        let table = &maps.services[&port(1).key()];
        let has_some = table.flags & common::HAS_NEW_PODS != 0;
        let is_slow = table.guess == 0 && !backends.is_empty();
        assert_eq!(is_slow, has_some, "the fast path does not look for it");
        let is_new = |entry: &&BackendEntry| entry.flags & IS_NEW != 0;
        let new: Vec<_> = maps.backends.values().filter(is_new).map(Backend::of_entry).collect();
        assert_eq!(has_some, !new.is_empty());
        (new, table.flags & common::ALL_ARE_NEW != 0)
    };
    let none = (vec![], false);
    assert_eq!(new(0, &[2]), none, "nobody sent anything here before");
    assert_eq!(new(20, &[2, 3]), none, "the third is on another node");
    assert_eq!(new(40, &[2, 3, 4]), (vec![backend(4)], false));
    assert_eq!(new(49, &[2, 3, 4, 5]), (vec![backend(4)], false));
    assert_eq!(new(50, &[2, 3, 4, 5]), none);
    let _ = new(60, &[]);
    assert_eq!(new(61, &[6]), (vec![backend(6)], true));
    assert_eq!(new(71, &[6]), none);
}

/// As after an upgrade that needs new maps: connections go on, of which these know nothing.
#[test]
fn pods_that_become_known_soon_after_the_start_are_not_new() {
    let mut maps = Maps::default();
    let mut flags = |second, services| {
        maps.update(&picture(services), at(second));
        maps.services[&port(1).key()].flags & common::HAS_NEW_PODS
    };
    assert_eq!(flags(0, &[(1, &[])]), 0);
    assert_eq!(flags(1, &[(1, &[2])]), 0, "its node was not known");
    assert_eq!(flags(9, &[(1, &[2, 4])]), 0);
    assert_ne!(flags(10, &[(1, &[2, 4, 6])]), 0);
}

#[test]
fn all_pods_are_new_to_a_new_service() {
    let mut maps = Maps::default();
    maps.update(&picture(&[(1, &[2])]), at(0));
    for (second, are_new) in [(20, true), (29, true), (30, false)] {
        maps.update(&picture(&[(1, &[2]), (2, &[2])]), at(second));
        let both = common::HAS_NEW_PODS | common::ALL_ARE_NEW;
        let flags = |n| maps.services[&port(n).key()].flags & both;
        assert_eq!(flags(1), 0, "it has had the pod for long");
        assert_eq!(flags(2), if are_new { both } else { 0 }, "at {second}");
    }
}
