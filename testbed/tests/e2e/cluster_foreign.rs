//! Beside controllers that give Services their addresses, known and unknown: what they have given stays, and
//! nothing is written into these Services. And who fights over an address, or leaves a finalizer behind.

use std::time::Duration;

use anyhow::ensure;
use herald_testbed::cluster::Change;
use herald_testbed::cluster::whole::Cluster;
use herald_testbed::e2e;
use serde_json::{Value, json};

const LIMIT: Duration = Duration::from_secs(60);

/// MetalLB in a namespace of its own and under other names of its images; kube-vip as static pods, which only
/// its annotation tells of; a script.
pub const OTHERS: &str = "
apiVersion: v1
kind: Namespace
metadata: {name: network}
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: lb-speaker, namespace: network}
spec:
  selector: {matchLabels: {part: speaker}}
  template:
    metadata: {labels: {part: speaker}}
    spec:
      hostNetwork: true
      containers:
      - name: speaker
        image: registry.example/mirror/lb@sha256:0
        env: [{name: METALLB_NODE_NAME, value: n1}]
---
apiVersion: v1
kind: Service
metadata: {name: metallb}
spec: {type: LoadBalancer, selector: {app: echo}, ports: [{port: 80, targetPort: 8080}]}
---
apiVersion: v1
kind: Service
metadata: {name: kube-vip, annotations: {kube-vip.io/vipHost: n2}}
spec: {type: LoadBalancer, selector: {app: echo}, ports: [{port: 80, targetPort: 8080}]}
---
apiVersion: v1
kind: Service
metadata: {name: script}
spec: {type: LoadBalancer, selector: {app: echo}, ports: [{port: 80, targetPort: 8080}]}
";

const POOL: &str = "
apiVersion: metallb.io/v1beta1
kind: IPAddressPool
metadata: {name: lan, namespace: herald-system}
spec: {addresses: [192.168.1.240-192.168.1.250]}
---
apiVersion: metallb.io/v1beta1
kind: L2Advertisement
metadata: {name: lan, namespace: herald-system}
";

/// Cloud providers' service controllers set this finalizer; here none runs.
const NEW: &str = "
apiVersion: v1
kind: Service
metadata: {name: new, finalizers: [service.kubernetes.io/load-balancer-cleanup]}
spec: {type: LoadBalancer, selector: {app: echo}, ports: [{port: 80, targetPort: 8080}]}
";

const GIVEN: [(&str, &str); 3] =
    [("metallb", "192.168.1.200"), ("kube-vip", "192.168.1.245"), ("script", "10.9.9.9")];

#[test]
fn what_others_have_given_stays_and_who_fights_wins() -> anyhow::Result<()> {
    e2e::in_cluster("manifests", |cluster| {
        cluster.apply(OTHERS)?;
        for (service, address) in GIVEN {
            give(cluster, service, json!([{"ip": address}]))?;
        }
        let before = GIVEN.map(|(service, _)| version(cluster, service));
        cluster.change(Change::Start)?;
        cluster.apply(POOL)?;
        cluster.apply(NEW)?;
        for (service, _) in GIVEN {
            is_reported(cluster, service, "other_load_balancer")?;
        }
        is_reported(cluster, "new", "other_load_balancer")?;

        // MetalLB is uninstalled. Now only the annotation tells of kube-vip, and nothing of the script.
        cluster.kubectl(&["delete", "namespace", "network"])?;
        cluster.kubectl(&["annotate", "service", "kube-vip", "kube-vip.io/vipHost-"])?;
        is_reported(cluster, "script", "address_of_other")?;
        is_reported(cluster, "metallb", "address_of_other")?;
        let new = address(cluster, "new")?;
        for ((service, given), before) in GIVEN.into_iter().zip(before) {
            // This one is in Herald's pool, and nobody says any more that he serves it.
            if service == "kube-vip" {
                continue;
            }
            ensure!(version(cluster, service)? == before?, "Herald wrote into {service}");
            ensure!(address(cluster, service)? == given, "{service} lost {given}");
        }

        // Somebody takes off what Herald assigns.
        let mut removals = 0;
        cluster.wait("Herald gives way", LIMIT, |cluster| {
            if ingress(cluster, "new")?.is_some() {
                give(cluster, "new", Value::Null)?;
                removals += 1;
            }
            let has_given_way = reason(cluster, "new") == Some("address_taken_off".to_owned());
            Ok(has_given_way.then_some(()))
        })?;
        ensure!(removals == 3, "Herald assigned {new} {removals} times");

        // An edit is a reason to try again; and nobody else takes the finalizer off.
        cluster.kubectl(&["label", "service", "new", "tried=again"])?;
        ensure!(address(cluster, "new")? == new, "another address than before");
        cluster.kubectl(&["delete", "service", "new", "--timeout=30s"])?;
        Ok(())
    })
}

/// Writes addresses into a Service's status, as a controller does.
fn give(cluster: &Cluster, service: &str, ingress: Value) -> anyhow::Result<()> {
    let status = json!({"status": {"loadBalancer": {"ingress": ingress}}}).to_string();
    let patch = ["patch", "service", service, "--subresource=status", "--type=merge", "-p"];
    cluster.kubectl(&[&patch[..], &[&status]].concat()).map(drop)
}

fn ingress(cluster: &Cluster, service: &str) -> anyhow::Result<Option<String>> {
    let found = cluster.get(&["service", service])?;
    Ok(found["status"]["loadBalancer"]["ingress"][0]["ip"].as_str().map(str::to_owned))
}

/// Waits for an address of the Service.
fn address(cluster: &mut Cluster, service: &str) -> anyhow::Result<String> {
    cluster.wait("the Service has an address", LIMIT, |cluster| ingress(cluster, service))
}

/// Changes with each write.
fn version(cluster: &Cluster, service: &str) -> anyhow::Result<String> {
    Ok(cluster.get(&["service", service])?["metadata"]["resourceVersion"].to_string())
}

/// Why Herald does not serve the Service, as a speaker says.
fn reason(cluster: &Cluster, service: &str) -> Option<String> {
    let status = cluster.status("n1").ok()?;
    let name = format!("default/{service}");
    status.services.into_iter().find(|it| it.name == name)?.reason
}

fn is_reported(cluster: &mut Cluster, service: &str, wanted: &str) -> anyhow::Result<()> {
    let what = format!("{service} is {wanted}");
    cluster.wait(&what, LIMIT, |cluster| {
        Ok((reason(cluster, service).as_deref() == Some(wanted)).then_some(()))
    })
}
