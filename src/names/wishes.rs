//! Which object asks for which name (pure).

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use clap::ValueEnum;

use crate::observed::{Kind, ObjectKey, Observed, Service, ServiceName};

/// Which names are said.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum Policy {
    /// No name.
    None,
    /// Those in annotations of Services, and hosts of Ingresses, Gateways and HTTPRoutes that end with .local.
    #[default]
    Asked,
    /// The same, and NAME.local for every other Service; NAME-NAMESPACE.local if that is taken.
    All,
}

/// One name that an object asks for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Wish {
    pub name: String,
    /// What a Service gets that has not asked, if the name is taken.
    pub second: Option<String>,
    pub object: ObjectKey,
    pub created: String,
    /// The holder of the first one says the name.
    pub addresses: BTreeSet<IpAddr>,
    /// Ports by their type of DNS-SD.
    pub services: BTreeMap<String, u16>,
}

/// All wishes. `served` has the addresses of Herald's Services.
pub fn wishes<'a>(
    observed: &Observed,
    served: impl Iterator<Item = (&'a ServiceName, &'a [IpAddr])>,
    policy: Policy,
) -> Vec<Wish> {
    let (mut wishes, mut web) = (Vec::new(), BTreeMap::<IpAddr, BTreeMap<_, _>>::new());
    if policy == Policy::None {
        return wishes;
    }
    let published: BTreeSet<_> = observed.routes.values().flat_map(|it| &it.addresses).collect();
    for (name, addresses) in served.filter(|(_, addresses)| !addresses.is_empty()) {
        let Some(service) = observed.services.get(name) else { continue };
        wishes.extend(of_service(service, addresses, policy));
        for address in addresses.iter().filter(|address| published.contains(address)) {
            let types = types(service).into_iter().filter(|(_, port)| [80, 443].contains(port));
            web.entry(*address).or_default().extend(types);
        }
    }
    for (object, route) in &observed.routes {
        let key = |(namespace, name)| ObjectKey { kind: Kind::Gateway, namespace, name };
        let gateways =
            route.gateways.iter().cloned().filter_map(|it| observed.routes.get(&key(it)));
        let addresses = gateways.chain([route]).flat_map(|route| &route.addresses);
        let addresses: BTreeSet<_> = addresses.copied().filter(|it| web.contains_key(it)).collect();
        wishes.extend(route.names.iter().map(|name| Wish {
            name: name.clone(),
            second: None,
            object: object.clone(),
            created: route.created.clone(),
            services: addresses.first().map(|first| web[first].clone()).unwrap_or_default(),
            addresses: addresses.clone(),
        }));
    }
    wishes
}

fn of_service(service: &Service, addresses: &[IpAddr], policy: Policy) -> Vec<Wish> {
    let (namespace, own) = (&service.name.namespace, &service.name.name);
    let wish = |name, second| Wish {
        name,
        second,
        object: ObjectKey { kind: Kind::Service, namespace: namespace.clone(), name: own.clone() },
        created: service.created.clone(),
        addresses: addresses.iter().copied().collect(),
        services: types(service),
    };
    match service.naming.as_ref().and_then(|it| it.names.as_ref()) {
        Some(names) => names.iter().map(|name| wish(name.clone(), None)).collect(),
        None if policy == Policy::All => {
            let long = format!("{:.63}", format!("{own}-{namespace}"));
            vec![wish(
                format!("{own}.local"),
                Some(format!("{}.local", long.trim_end_matches('-'))),
            )]
        }
        None => Vec::new(),
    }
}

/// The first port of each type.
fn types(service: &Service) -> BTreeMap<String, u16> {
    let known = service.ports.iter().rev().filter_map(|port| {
        let name = service.application(port).filter(|it| !["tls", "domain"].contains(it))?;
        Some((format!("_{name}._tcp"), port.port))
    });
    service.naming.as_ref().and_then(|it| it.types.clone()).unwrap_or_else(|| known.collect())
}
