//! Which nodes vote, and the address of each node, from `--voters` and the source's Nodes (pure).
//!
//! A node without an address is left out.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use herald_leader_election::{NodeName, Voters};

use super::TwoNodes;
use crate::observed::Observed;

/// The cluster's name where the voters are not named.
const CLUSTER: &str = "herald";

/// The address and port of each node: it is reached at its first address.
pub(crate) fn reachable(observed: &Observed, port: u16) -> BTreeMap<NodeName, SocketAddr> {
    let nodes = observed.nodes.iter();
    nodes
        .filter_map(|(name, node)| {
            let address = node.addresses.first()?;
            Some((NodeName::from(name.clone()), SocketAddr::new(*address, port)))
        })
        .collect()
}

/// The value of `--voters`: nothing, a number, or names.
pub(crate) fn voters(asked: &[String], two_nodes: TwoNodes) -> Voters {
    match asked {
        [] if two_nodes == TwoNodes::Strict => Voters::Automatic,
        [] => Voters::Witnessed,
        [one] if one.parse::<usize>().is_ok() => Voters::AtMost(one.parse().unwrap_or_default()),
        names => Voters::Exactly(names.iter().cloned().map(NodeName::from).collect()),
    }
}

/// The cluster's name, which all its speakers send. Where the voters are named, it differs from that
/// of another cluster on the same network; otherwise the key tells the clusters apart.
pub(crate) fn cluster(voters: &Voters) -> String {
    match voters {
        Voters::Exactly(names) => names.iter().map(NodeName::as_str).collect::<Vec<_>>().join(","),
        Voters::Automatic | Voters::Witnessed | Voters::AtMost(_) => CLUSTER.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn asked(words: &[&str]) -> Voters {
        voters(&words.iter().map(|word| (*word).to_owned()).collect::<Vec<_>>(), TwoNodes::Gateway)
    }

    #[test]
    fn voters_are_automatic_a_number_or_named() {
        assert_eq!(asked(&[]), Voters::Witnessed);
        assert_eq!(voters(&[], TwoNodes::Strict), Voters::Automatic);
        assert_eq!(asked(&["5"]), Voters::AtMost(5));
        let named = Voters::Exactly([NodeName::from("n1"), NodeName::from("n2")].into());
        assert_eq!(asked(&["n2", "n1"]), named);
        assert_eq!(cluster(&named), "n1,n2");
        assert_eq!(cluster(&Voters::Automatic), cluster(&Voters::AtMost(3)));
    }
}
