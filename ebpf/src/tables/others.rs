//! Whom this node asks for a flow of a service that it does not know (pure).

use std::collections::{BTreeMap, BTreeSet};

use herald_ebpf_common::MOST_ASKED;

use super::roles::Spec;
use crate::picture::{Backend, Protocol};

/// A backend on each other node that has some, in the order in which they are asked; `None` if not all of these nodes
/// look for flows, or if there are too many.
pub(super) fn others(
    spec: &Spec,
    protocol: Protocol,
    finders: &BTreeSet<[u8; 6]>,
) -> Option<Vec<Backend>> {
    let all = || spec.set.iter().chain(&spec.policy.draining);
    // By MAC, the first backend and how many there are.
    let mut nodes: BTreeMap<[u8; 6], (Backend, usize)> = BTreeMap::new();
    for backend in all() {
        let (first, count) = nodes.entry(backend.node_mac).or_insert((*backend, 0));
        *first = if backend.address < first.address { *backend } else { *first };
        *count += 1;
    }
    let fits = nodes.len() <= MOST_ASKED && nodes.values().all(|(_, count)| *count <= MOST_ASKED);
    let look =
        |(backend, _): &(Backend, usize)| backend.is_local || finders.contains(&backend.node_mac);
    // An SCTP packet whose port changes takes the long way in any case.
    if !fits || protocol == Protocol::Sctp || !nodes.values().all(look) {
        return None;
    }
    let ours = nodes.iter().find(|(_, (first, _))| first.is_local).map(|(mac, _)| *mac);
    let mut others: Vec<Backend> =
        nodes.into_values().map(|(first, _)| first).filter(|it| !it.is_local).collect();
    // Not all nodes ask the same one first. The order must not depend on pods: a search that is under way
    // while they change would pass over a node.
    others.sort_by_key(|it| (ours.is_some_and(|ours| it.node_mac < ours), it.node_mac));
    Some(others)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A backend on the node of this number, if that is `me` on this one.
    fn backend(node: u8, pod: u8, me: u8) -> Backend {
        let address = ([10, 244, node, pod], 8080).into();
        Backend { address, node_mac: [2, 0, 0, 0, 0, node], is_local: node == me }
    }

    /// The nodes that `me` asks, in this order, where these have so many pods and look for flows.
    fn asked(me: u8, pods: &[(u8, u8)], finders: &[u8]) -> Option<Vec<u8>> {
        let of = |(node, count): (u8, u8)| (0..count).map(move |pod| (node, pod));
        let set = pods.iter().copied().flat_map(of).map(|(node, pod)| backend(node, pod, me));
        let spec = Spec { set: set.collect::<BTreeSet<_>>().into(), policy: Default::default() };
        let finders: BTreeSet<_> = finders.iter().map(|node| [2, 0, 0, 0, 0, *node]).collect();
        let others = others(&spec, Protocol::Tcp, &finders)?;
        Some(others.iter().map(|it| it.node_mac[5]).collect())
    }

    #[test]
    fn each_node_asks_all_others_that_have_pods() {
        let pods = [(1, 2), (3, 1), (4, 9)];
        let all = [1, 2, 3, 4];
        assert_eq!(asked(1, &pods, &all), Some(vec![3, 4]));
        assert_eq!(asked(3, &pods, &all), Some(vec![4, 1]));
        assert_eq!(asked(4, &pods, &all), Some(vec![1, 3]));
        assert_eq!(asked(2, &pods, &all), Some(vec![1, 3, 4]), "it has no pods");
        assert_eq!(asked(1, &[(1, 5)], &all), Some(vec![]), "nobody else has any");
    }

    #[test]
    fn nobody_is_asked_while_one_does_not_look_for_flows() {
        assert_eq!(asked(1, &[(1, 1), (2, 1), (3, 1)], &[3]), None);
    }

    #[test]
    fn all_nodes_agree_on_whether_there_are_too_many() {
        for (nodes, pods, fits) in [(32, 32, true), (33, 1, false), (10, 33, false)] {
            let mut many: Vec<_> = (1..nodes).map(|node| (node, 1)).collect();
            many.push((nodes, pods));
            let finders: Vec<u8> = (1..=nodes).collect();
            for me in [1, nodes] {
                assert_eq!(asked(me, &many, &finders).is_some(), fits, "{me} of {nodes}, {pods}");
            }
        }
    }
}
