//! What a speaker knows about Services that somebody asks for by name (pure).

use crate::allocator::Config;
use crate::observed::{
    Endpoint, Observed, Service, ServiceName, ServicePort, TargetPort, TrafficPolicy,
};
use crate::status::{EndpointDetails, PortDetails, ServiceDetails};

/// The Services called `name`: of one namespace if it is `namespace/name`, else of all.
pub fn details(observed: &Observed, allocator: &Config, name: &str) -> Vec<ServiceDetails> {
    let exact = name.parse::<ServiceName>().ok();
    let is_meant = |it: &&ServiceName| match &exact {
        Some(exact) => *it == exact,
        None => it.name == name,
    };
    let found = observed.services.keys().filter(is_meant);
    found.map(|name| service(observed, allocator, name)).collect()
}

fn service(observed: &Observed, allocator: &Config, name: &ServiceName) -> ServiceDetails {
    let service: &Service = &observed.services[name];
    let endpoints = observed.endpoints.get(name).into_iter().flat_map(|all| all.iter());
    ServiceDetails {
        name: name.to_string(),
        is_load_balancer: service.load_balancer,
        is_served: service.load_balancer && allocator.serves(service),
        class: service.class.clone(),
        selector: service.selector.clone(),
        ports: service.ports.iter().map(|it| port(service, it)).collect(),
        endpoints: endpoints.map(|endpoint| self::endpoint(service, endpoint)).collect(),
        is_local: service.external_traffic_policy == TrafficPolicy::Local,
        source_ranges: service.source_ranges.iter().map(ToString::to_string).collect(),
    }
}

fn port(service: &Service, port: &ServicePort) -> PortDetails {
    let target = match &port.target {
        TargetPort::Number(number) => number.to_string(),
        TargetPort::Name(name) => name.clone(),
    };
    PortDetails {
        port: port.port,
        target,
        protocol: Some(port.protocol),
        application: service.application(port).map(str::to_owned),
    }
}

fn endpoint(service: &Service, endpoint: &Endpoint) -> EndpointDetails {
    let leads_there = |port: &&ServicePort| endpoint.port_behind(port).is_some();
    let ports = service.ports.iter().filter(leads_there).map(|port| port.port).collect();
    EndpointDetails { address: endpoint.address, ports }
}
