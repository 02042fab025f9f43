//! How many entries the maps have that the loader writes. It must never need more: an entry that
//! does not fit is one that some Service lacks. Entries that are replaced are written before the old
//! ones go, so whoever decides what is written should plan with half of the room.

/// `VIPS`: the VIPs that the node answers for, each on one interface.
pub const VIPS: u32 = 16_384;
/// `FENCED`: all VIPs of the cluster.
pub const FENCED: u32 = 32_768;
/// `LINKS`: our interfaces.
pub const LINKS: u32 = 64;
/// `PEERS`: the interfaces of other nodes.
pub const PEERS: u32 = 8_192;
/// `SERVICES`: parts of the slot tables of IPv6 VIPs.
pub const SERVICES: u32 = 65_536;
/// `SERVICES4`: parts of the slot tables of IPv4 VIPs.
pub const SERVICES4: u32 = 131_072;
/// `FALLBACK`: ports of the node's own pods.
pub const FALLBACK: u32 = 65_536;
/// `SOURCES`: networks that may ask, in all lists.
pub const SOURCES: u32 = 65_536;
/// `BACKENDS`: distinct backends. What a `u16` can name, without
/// [`PREVIOUS_IS_CURRENT`](crate::service::PREVIOUS_IS_CURRENT).
pub const BACKENDS: u32 = 65_535;

/// The maps that the programs write, which forget what was not used for longest. The loader gives them their sizes.
/// An entry of IPv6 takes half as much again as one of IPv4, and all are laid out beforehand.
pub const LRU: [(&str, u32); 8] = [
    ("REVERSE4", 262_144),
    ("REVERSE", 32_768),
    ("BRIEF4", 65_536),
    ("BRIEF", 16_384),
    ("FLOWS", 32_768),
    ("OPENING", 8_192),
    ("FRAGMENTS", 4_096),
    ("REPLY_FRAGMENTS", 4_096),
];

/// Stands for a size of [`LRU`] in the programs.
pub const BY_LOADER: u32 = 1;

/// The size of such a map on a machine. Each CPU keeps up to 128 free entries for itself (kernel/bpf/bpf_lru_list.c,
/// `LOCAL_FREE_TARGET`), and the kernel evicts others to get them: they must not be more than half of the map.
pub fn with_cpus(entries: u32, cpus: u32) -> u32 {
    entries.max(2 * 128 * cpus)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_maps_grow_with_the_cpus() {
        assert_eq!([2, 16, 128].map(|cpus| with_cpus(4_096, cpus)), [4_096, 4_096, 32_768]);
        assert_eq!(with_cpus(262_144, 128), 262_144);
    }
}
