//! The backends of a VIP, each with the MAC at which it is reached or the reason why it is not used
//! (pure).
//!
//! Each pod has the weight of its node. A weight changes only how the flows are shared, never
//! whether a Service is reachable. So if all usable pods have the weight 0, they share the flows
//! equally. With externalTrafficPolicy Local all pods that count are on one node, and weights have
//! no effect.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};

use super::context::{Context, ServiceWithEndpoints};
use super::reasons::Unused;
use super::vip::Candidate;
use crate::observed::{Endpoint, Service, ServicePort, TrafficPolicy};

/// The weight of a pod if its node has none.
const DEFAULT_WEIGHT: u32 = 1;

impl Context<'_> {
    /// The backends of a Service. `entrance` is the interface at which the VIP's packets come in.
    pub(super) fn backends(
        &self,
        vip: IpAddr,
        service: &ServiceWithEndpoints,
        entrance: Option<&str>,
    ) -> Vec<Candidate> {
        let of_family = service.endpoints().filter(|e| e.address.is_ipv4() == vip.is_ipv4());
        let mut backends = Vec::new();
        for endpoint in of_family {
            for port in &service.ports {
                backends.extend(self.backend(service, endpoint, port, entrance));
            }
        }
        if service.external_traffic_policy == TrafficPolicy::Cluster {
            self.set_weights(&mut backends);
        }
        backends
    }

    fn set_weights(&self, backends: &mut [Candidate]) {
        for backend in backends.iter_mut() {
            let node = backend.node.as_ref().and_then(|name| self.inputs.nodes.get(name.as_str()));
            backend.weight = node.and_then(|node| node.weight).unwrap_or(DEFAULT_WEIGHT);
        }
        let port = |backend: &Candidate| (backend.port, backend.protocol);
        let takes_flows = |backend: &&Candidate| backend.target.is_ok() && backend.weight > 0;
        let served: BTreeSet<_> = backends.iter().filter(takes_flows).map(port).collect();
        for backend in backends.iter_mut().filter(|backend| backend.weight == 0) {
            let Ok(mac) = backend.target else { continue };
            if served.contains(&port(backend)) {
                backend.target = Err(Unused::NodeWeightZero);
                backend.draining = Some(mac);
            } else {
                backend.weight = DEFAULT_WEIGHT;
            }
        }
    }

    /// The endpoint at one Service port, if it serves this port.
    fn backend(
        &self,
        service: &Service,
        endpoint: &Endpoint,
        port: &ServicePort,
        entrance: Option<&str>,
    ) -> Option<Candidate> {
        let target_port = endpoint.port_behind(port)?;
        let node = self.inputs.topology.node_of(endpoint);
        let mac = node.ok_or(Unused::NoNode);
        let mac = mac.and_then(|node| self.inputs.reachability.mac(node, entrance));
        Some(Candidate {
            service: service.name.clone(),
            port: port.port,
            protocol: port.protocol,
            address: SocketAddr::new(endpoint.address, target_port),
            node: node.map(|node| self.node_name(node)),
            target: match endpoint {
                Endpoint { ready: true, .. } => mac,
                Endpoint { terminating: true, serving: true, .. } => Err(Unused::Terminating),
                _ => Err(Unused::NotReady),
            },
            draining: mac.ok().filter(|_| !endpoint.ready),
            weight: DEFAULT_WEIGHT,
        })
    }
}

#[cfg(test)]
mod tests;
