//! Which interfaces are served (pure).

use std::net::IpAddr;

use anyhow::bail;
use herald_announcer::Links;

use crate::observed::Exclusions;

/// The interfaces to serve: those named, or those that carry the node's own addresses, without
/// interfaces of container networks where there are others.
///
/// # Errors
///
/// One sentence that names what is missing.
pub fn choose(
    named: &[String],
    node: &str,
    addresses: &[IpAddr],
    links: &Links,
) -> anyhow::Result<Vec<String>> {
    let there = || links.by_name.keys().map(String::as_str).collect::<Vec<_>>().join(", ");
    for name in named {
        if !links.by_name.contains_key(name) {
            bail!("there is no interface {name}; this machine has: {}", there());
        }
    }
    if !named.is_empty() {
        return Ok(named.to_vec());
    }
    let mut found: Vec<String> = Vec::new();
    for link in addresses.iter().filter_map(|ip| links.with_address(*ip)) {
        if !found.contains(&link.name) {
            found.push(link.name.clone());
        }
    }
    if found.is_empty() {
        let addresses: Vec<String> = addresses.iter().map(ToString::to_string).collect();
        bail!(
            "no interface carries an address of node {node} ({}); name one with --interface: {}",
            addresses.join(", "),
            there()
        );
    }
    let unlikely = Exclusions::default_patterns();
    let (likely, rest): (Vec<_>, Vec<_>) =
        found.into_iter().partition(|name| !unlikely.exclude(name));
    Ok(if likely.is_empty() { rest } else { likely })
}
