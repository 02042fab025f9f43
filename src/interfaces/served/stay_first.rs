//! Keeps the programs at tc the first ones on all interfaces (edge): another program may take requests for itself,
//! and let replies leave with the address of their pod. The kernel tells when filters change. It does not for tcx
//! programs, so the driver looks at each round as well.

use herald_ebpf::{Direction, Mode};

use super::ServedInterfaces;

impl ServedInterfaces {
    /// Waits until somebody has changed filters on this node.
    pub async fn filters_changed(&mut self) {
        self.filters.changed().await;
    }

    /// Puts the programs first again where they are not.
    pub fn stay_first(&mut self) {
        let Some(datapath) = &mut self.datapath else { return };
        let served = self.served.iter().filter_map(|(name, it)| Some((name.as_str(), it.mode?)));
        let leaving = served.clone().map(|(name, _)| name).chain(self.uplinks.attached());
        let leaving = leaving.map(|name| (name, Direction::Egress));
        let arriving = served.filter(|(_, mode)| *mode == Mode::Tc);
        for (name, direction) in leaving.chain(arriving.map(|(name, _)| (name, Direction::Ingress)))
        {
            match datapath.put_first(name, direction) {
                Ok(false) => {}
                Ok(true) => tracing::info!(
                    interface = name,
                    at = direction.label(),
                    "another program had come before Herald's: put it first again"
                ),
                // It may be gone by now.
                Err(error) => {
                    let error = format!("{:#}", anyhow::Error::new(error));
                    tracing::debug!(interface = name, error, "cannot look at the programs");
                }
            }
        }
    }
}
