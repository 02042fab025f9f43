//! The real kube-proxy in nftables mode as the carrier, for comparison (edge): an API server beside the lab gets the
//! Services and slices that the speakers read. They only answer for the addresses then, as MetalLB's do.

use std::net::IpAddr;
use std::path::Path;

use serde_json::json;

use super::pods::{SERVICES, services};
use crate::beside::proxy::{self, Mode};
use crate::cluster::control_plane::ControlPlane;
use crate::cluster::whole::Plan;
use crate::lab::Lab;
use crate::lab::addresses::{NODES, nodes};
use crate::lab::process::Process;

/// kube-proxy on all nodes.
#[derive(Debug)]
pub struct Proxies {
    plane: ControlPlane,
    _processes: Vec<Process>,
}

impl Proxies {
    /// Starts them; `kubernetes` is where the testbed's Kubernetes is.
    ///
    /// # Errors
    ///
    /// What does not start.
    pub fn start(lab: &Lab, kubernetes: &Path) -> anyhow::Result<Self> {
        let plane = Plan::private(kubernetes, Path::new(""), NODES)?.control_plane(lab)?;
        let account = proxy::account(&plane)?;
        let start = |node: String| proxy::start(lab, kubernetes, &account, &node, Mode::Nftables);
        let processes = nodes().map(start).collect::<Result<_, _>>()?;
        // Without a selector no controller writes slices of its own.
        plane.apply(&services().replace("  selector:\n    app: echo\n", ""))?;
        Ok(Self { plane, _processes: processes })
    }

    /// Tells them the addresses, two for each Service.
    pub(super) fn set_vips(&self, vips: &[IpAddr]) -> anyhow::Result<()> {
        for (name, vips) in SERVICES.iter().zip(vips.chunks(2)) {
            let ingress: Vec<_> = vips.iter().map(|ip| json!({"ip": ip})).collect();
            let patch = json!({"status": {"loadBalancer": {"ingress": ingress}}}).to_string();
            self.plane
                .kubectl(&["patch", "service", name, "--subresource=status", "-p", &patch], None)?;
        }
        Ok(())
    }

    pub(super) fn set_slices(&self, slices: &str) -> anyhow::Result<()> {
        self.plane.apply(slices).map(drop)
    }
}
