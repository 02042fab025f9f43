//! Names from a real API server, with the rights of Herald's manifests and an election by Leases. The test writes the
//! status of Ingresses, Gateways and HTTPRoutes in the place of their controllers.

use std::time::Duration;

use anyhow::Context;
use herald_testbed::cluster::objects::{DEFINITIONS, ECHO, POOL};
use herald_testbed::e2e::{definitions, in_cluster};
use serde_json::json;

use crate::names::resolver::Resolver;

const LIMIT: Duration = Duration::from_secs(90);

const ROUTES: &str = "
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: it}
spec: {rules: [{host: grafana.local}, {host: '*.any.local'}, {host: example.org}]}
---
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: {name: it}
spec: {gatewayClassName: any, listeners: [{name: web, port: 80, protocol: HTTP}]}
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: it}
spec: {parentRefs: [{name: it}], hostnames: [wiki.local]}
";

#[test]
fn routes_have_names_and_a_name_stays_with_who_had_it_first() -> anyhow::Result<()> {
    let gateway_api = definitions()?.join("gateway");
    in_cluster("manifests", |cluster| {
        cluster.kubectl(&["create", "-k", DEFINITIONS])?;
        cluster.kubectl(&[
            "create",
            "-n",
            "kube-public",
            "service",
            "loadbalancer",
            "older",
            "--tcp=80",
        ])?;
        cluster.start(&["--election=lease"])?;
        cluster.kubectl(&["create", "-f", &gateway_api.to_string_lossy()])?;
        cluster.apply(&[POOL, ECHO].join("\n---\n"))?;
        let avahi = Resolver::start(&cluster.lab, "avahi", "c1", "laptop")?;
        let vip = cluster.wait("the Service has an address", LIMIT, |cluster| {
            let ip =
                &cluster.get(&["service", "echo"])?["status"]["loadBalancer"]["ingress"][0]["ip"];
            Ok(ip.as_str().map(str::to_owned))
        })?;
        cluster
            .wait("the new kinds are served", LIMIT, |cluster| Ok(cluster.apply(ROUTES).ok()))?;
        let accepted = json!({"type": "Accepted", "status": "True", "reason": "Accepted", "message": "", "lastTransitionTime": "2026-01-01T00:00:00Z"});
        for (kind, status) in [
            ("ingress", json!({"loadBalancer": {"ingress": [{"ip": vip}]}})),
            ("gateway", json!({"addresses": [{"value": vip}]})),
            (
                "httproute",
                json!({"parents": [{"parentRef": {"name": "it"}, "controllerName": "a.b/c", "conditions": [accepted]}]}),
            ),
        ] {
            let patch = json!({"status": status}).to_string();
            cluster.kubectl(&[
                "patch",
                kind,
                "it",
                "--subresource=status",
                "--type=merge",
                "-p",
                &patch,
            ])?;
        }
        avahi.finds("grafana.local", vip.parse()?)?;
        avahi.finds("wiki.local", vip.parse()?)?;

        cluster.kubectl(&[
            "annotate",
            "-n",
            "kube-public",
            "service",
            "older",
            "herald.io/hostname=grafana",
        ])?;
        cluster.speakers.stop_together(LIMIT)?;
        cluster.speakers.start_again(&cluster.lab)?;
        let mut last = String::new();
        let refused = cluster.wait("the older Service does not get the name", LIMIT, |cluster| {
            last = cluster.speakers.status_text("n1").unwrap_or_default();
            Ok((last.contains("Ingress default/it has it") && !last.contains("name_not_"))
                .then_some(()))
        });
        refused.context(last)?;
        avahi.finds("grafana.local", vip.parse()?)
    })
}
