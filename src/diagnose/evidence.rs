//! What a diagnosis is drawn from. Plain values.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::str::FromStr;

use herald_announcer::MacAddr;
use herald_announcer::exchange::Outcome;
use k8s_openapi::api::networking::v1::NetworkPolicy;

use crate::observed::Protocol;
use crate::status::{Report, ServiceDetails};

/// Everything that is known about one Service.
#[derive(Clone, Copy, Debug)]
pub struct Evidence<'a> {
    /// What the speaker on this node reports.
    pub report: &'a Report,
    /// What the cluster says about the Service.
    pub service: &'a ServiceDetails,
    /// Only this one of its VIPs, if somebody asks about one.
    pub vip: Option<IpAddr>,
    /// Endpoints to which this node tried to connect, with what became of it.
    pub tried: &'a [(SocketAddr, Outcome)],
    /// What the test client found at each VIP, or why it could not try.
    pub ways: &'a BTreeMap<IpAddr, Result<Way, String>>,
    pub cluster: &'a Cluster,
    /// The address of a real client, and whether it is in a network of this node.
    pub client: Option<(IpAddr, bool)>,
    /// What that client says.
    pub client_sees: Option<ClientSees>,
    /// Whether kube-proxy runs in IPVS mode here, and the kernel answers ARP for its addresses.
    pub kernel_answers_for_ipvs: bool,
}

/// What the test client found at one VIP.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Way {
    /// The client's address.
    pub from: IpAddr,
    /// Who answered for the VIP: nodes by their names, others by their MACs.
    pub resolved: Vec<String>,
    /// Each attempt at each port.
    pub ports: BTreeMap<(Protocol, u16), Vec<Attempt>>,
    /// Whether each name could be looked up.
    pub names: BTreeMap<String, bool>,
}

/// What came back, and from whom.
type Attempt = (Outcome, Vec<String>);

/// What only the API server knows; nothing if it was not asked, or did not answer.
#[derive(Clone, Debug, Default)]
pub struct Cluster {
    pub policies: Vec<NetworkPolicy>,
    /// MetalLB's pools of all namespaces: namespace and name.
    pub pools: Vec<(String, String)>,
}

/// Where a client looks for the VIP.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClientSees {
    Mac(MacAddr),
    /// It has asked, and got no answer.
    Incomplete,
    NoRoute,
}

impl FromStr for ClientSees {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match &*text.to_lowercase() {
            "incomplete" | "(incomplete)" | "failed" => Ok(Self::Incomplete),
            "no-route" => Ok(Self::NoRoute),
            // Windows writes dashes.
            mac => mac
                .replace('-', ":")
                .parse()
                .map(Self::Mac)
                .or(Err("expected a MAC, incomplete or no-route")),
        }
    }
}
