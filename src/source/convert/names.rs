//! The names of the local network that Services, Ingresses, Gateways and HTTPRoutes ask for.

use std::collections::{BTreeMap, BTreeSet};

use k8s_openapi::api::core::v1::ServiceSpec;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde_json::Value;

use super::annotations::{EXTERNAL_DNS, HOSTNAME, SERVICE_TYPE};
use super::created::created;
use super::findings::Findings;
use crate::observed::{Kind, Naming, Protocol, Route, ServicePort};
use crate::problem::Reason;
use crate::source::tree::FieldPath;

/// Types of one Service: each is five records for each of its names.
const MOST_TYPES: usize = 8;

pub fn naming(
    meta: &ObjectMeta,
    spec: &ServiceSpec,
    ports: &[ServicePort],
    findings: &mut Findings,
) -> Option<Box<Naming>> {
    let words = |annotation: &str| {
        let words = meta
            .annotations
            .as_ref()?
            .get(annotation)?
            .split(|it: char| it == ',' || it.is_whitespace());
        Some(words.filter(|word| !word.is_empty()).collect::<Vec<_>>())
    };
    let mut warn = |annotation, message: String| {
        findings.warning(FieldPath::annotation(annotation), Reason::BadValue, message);
    };
    let mut names = words(HOSTNAME).map(|_| BTreeSet::new());
    for word in words(HOSTNAME).unwrap_or_default() {
        match local(&if word.contains('.') { word.to_owned() } else { format!("{word}.local") }) {
            Some(name) => _ = names.get_or_insert_default().insert(name),
            None => warn(
                HOSTNAME,
                format!(
                    "{word:?}: expected a name such as web or web.local, of letters, digits and dashes"
                ),
            ),
        }
    }
    let wants_none = words(HOSTNAME).is_some_and(|words| words.is_empty());
    for name in words(EXTERNAL_DNS).into_iter().flatten().filter(|_| !wants_none).filter_map(local)
    {
        names.get_or_insert_default().insert(name);
    }
    let mut types = words(SERVICE_TYPE).map(|_| BTreeMap::new());
    for (place, word) in words(SERVICE_TYPE).into_iter().flatten().enumerate() {
        match service_type(word, ports).filter(|_| place < MOST_TYPES) {
            Some((kind, port)) => _ = types.get_or_insert_default().insert(kind, port),
            None => warn(
                SERVICE_TYPE,
                format!(
                    "{word:?}: expected up to {MOST_TYPES} types such as _hap._tcp or _hap._tcp:8080, each for a port of the Service"
                ),
            ),
        }
    }
    let listed = spec.ports.iter().flatten();
    let protocols = listed
        .filter_map(|it| Some((it.name.clone().unwrap_or_default(), it.app_protocol.clone()?)));
    let naming = Naming { names, types, protocols: protocols.collect() };
    (naming != Naming::default()).then(|| naming.into())
}

/// `None` if no name can come of it.
pub fn route(kind: Kind, meta: &ObjectMeta, object: &Value) -> Option<Route> {
    let list = |path: &str| object.pointer(path).and_then(Value::as_array).into_iter().flatten();
    let texts = |(path, field): (&str, &'static str)| {
        list(path).filter_map(move |it| it.pointer(field)?.as_str())
    };
    let (names, addresses) = match kind {
        Kind::Ingress => (("/spec/rules", "/host"), ("/status/loadBalancer/ingress", "/ip")),
        Kind::Gateway => (("/spec/listeners", "/hostname"), ("/status/addresses", "/value")),
        _ => (("/spec/hostnames", ""), ("/status/addresses", "/value")),
    };
    let gateway = |parent: &Value| {
        let mut conditions = parent["conditions"].as_array()?.iter();
        conditions.find(|it| it["type"] == "Accepted" && it["status"] == "True")?;
        let text = |field: &str| parent["parentRef"][field].as_str();
        let namespace = text("namespace").or(meta.namespace.as_deref()).unwrap_or("default");
        let name = text("name").filter(|_| text("kind").is_none_or(|kind| kind == "Gateway"))?;
        Some((namespace.to_owned(), name.to_owned()))
    };
    let route = Route {
        names: texts(names).filter_map(local).collect(),
        addresses: texts(addresses).filter_map(|text| text.parse().ok()).collect(),
        gateways: list("/status/parents").filter_map(gateway).collect(),
        created: created(meta),
    };
    (kind == Kind::Gateway || !route.names.is_empty()).then_some(route)
}

/// A host name of the local network (RFC 1123 2.1). Those of the cluster's own DNS are none.
fn local(text: &str) -> Option<String> {
    let name = text.trim_end_matches('.').to_ascii_lowercase();
    let is_local = name.ends_with(".local") && !name.ends_with(".cluster.local");
    (is_local && name.len() <= 250 && name.split('.').all(|label| is_label(label, 63)))
        .then_some(name)
}

fn is_label(label: &str, longest: usize) -> bool {
    let is_plain = label.bytes().all(|it| it.is_ascii_alphanumeric() || it == b'-');
    is_plain && (1..=longest).contains(&label.len()) && label.trim_matches('-') == label
}

/// RFC 6763 7.
fn service_type(text: &str, ports: &[ServicePort]) -> Option<(String, u16)> {
    let (kind, wanted) =
        text.split_once(':').map_or((text, None), |(kind, port)| (kind, Some(port)));
    let (name, transport) = kind.split_once('.').unwrap_or((kind, "_tcp"));
    let name = name.strip_prefix('_').unwrap_or(name).to_ascii_lowercase();
    let fits = |port: &&ServicePort| {
        transport == if port.protocol == Protocol::Tcp { "_tcp" } else { "_udp" }
            && wanted.is_none_or(|it| it == port.name || it.parse() == Ok(port.port))
    };
    let port = ports.iter().find(fits).filter(|_| is_label(&name, 15))?;
    Some((format!("_{name}.{transport}"), port.port))
}
