//! Reads what no speaker watches (edge). A diagnosis does without it if the API server does not answer.

use std::path::Path;

use kube::api::{ApiResource, DynamicObject, GroupVersionKind, ListParams};
use kube::config::{KubeConfigOptions, Kubeconfig};
use kube::{Api, Client, Config, ResourceExt};
use tokio::time::timeout;

use super::waiting::PATIENCE;
use crate::diagnose::Cluster;

pub(super) async fn cluster(kubeconfig: Option<&Path>) -> Cluster {
    match timeout(PATIENCE, read(kubeconfig)).await {
        Ok(Ok(cluster)) => return cluster,
        Ok(Err(error)) => eprintln!("NetworkPolicies were not read: {error}"),
        Err(_) => eprintln!("NetworkPolicies were not read: the API server does not answer"),
    }
    Cluster::default()
}

async fn read(kubeconfig: Option<&Path>) -> anyhow::Result<Cluster> {
    let config = match (kubeconfig, Config::incluster()) {
        (Some(file), _) => {
            Config::from_custom_kubeconfig(
                Kubeconfig::read_from(file)?,
                &KubeConfigOptions::default(),
            )
            .await?
        }
        (None, Ok(config)) => config,
        (None, Err(_)) => return Ok(Cluster::default()),
    };
    let (client, all) = (Client::try_from(config)?, ListParams::default());
    let policies = Api::all(client.clone()).list(&all).await?.items;
    let kind =
        ApiResource::from_gvk(&GroupVersionKind::gvk("metallb.io", "v1beta1", "IPAddressPool"));
    // The kind may not be installed.
    let pools =
        Api::<DynamicObject>::all_with(client, &kind).list(&all).await.into_iter().flatten();
    let pools = pools.map(|pool| (pool.namespace().unwrap_or_default(), pool.name_any()));
    Ok(Cluster { policies, pools: pools.collect() })
}
