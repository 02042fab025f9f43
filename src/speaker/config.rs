//! How a speaker is to run: the configuration of each of its parts.

use std::path::PathBuf;

use crate::{allocator, election, interfaces, serve, source, tenancy};

#[derive(Clone, Debug)]
pub struct Config {
    pub origin: Origin,
    /// What is read from there, and how.
    pub reading: source::kubernetes::Config,
    pub allocator: allocator::Config,
    pub tenancy: tenancy::Config,
    pub election: election::Config,
    pub interfaces: interfaces::Config,
    pub serve: serve::Config,
    /// One packet of this many is sampled; none with zero.
    pub flow_samples: u32,
}

/// Where the cluster is read from.
#[derive(Clone, Debug)]
pub enum Origin {
    /// A directory of manifests.
    Directory(PathBuf),
    /// The API server that a kubeconfig names, or that of the cluster in which this process runs.
    Kubernetes(Option<PathBuf>),
}
