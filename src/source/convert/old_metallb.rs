//! The ConfigMap by which MetalLB was configured before 0.13.

use serde_json::{Value, json};

use super::super::tree::Tree;
use super::super::yaml;

/// If a ConfigMap is that one: a message with the objects that say the same today, on one line that kubectl takes.
pub fn translation(map: &Tree) -> Option<String> {
    let config = yaml::documents(map.field("data")?.field("config")?.text()?.as_bytes()).ok()?;
    let pools = config.first()?.field("address-pools")?.items()?.iter().map(Tree::to_json);
    let namespace = map.field("metadata")?.field("namespace").and_then(Tree::text);
    let objects = |pool: Value| {
        let metadata =
            json!({"name": pool["name"], "namespace": namespace.unwrap_or("metallb-system")});
        let object = |kind, spec| json!({"apiVersion": "metallb.io/v1beta1", "kind": kind, "metadata": metadata, "spec": spec});
        let spec = json!({
            "addresses": pool["addresses"],
            "autoAssign": pool["auto-assign"] != false,
            "avoidBuggyIPs": pool["avoid-buggy-ips"] == true,
        });
        let announced = object("L2Advertisement", json!({"ipAddressPools": [pool["name"]]}));
        [object("IPAddressPool", spec)]
            .into_iter()
            .chain((pool["protocol"] == "layer2").then_some(announced))
    };
    let list = json!({"apiVersion": "v1", "kind": "List", "items": pools.flat_map(objects).collect::<Vec<_>>()});
    Some(format!(
        "this is MetalLB's configuration from before 0.13, which has no effect; expected IPAddressPools. Give this \
         to `kubectl apply -f -`: {list}"
    ))
}
