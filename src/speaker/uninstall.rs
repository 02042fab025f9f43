//! Whether a speaker that is asked to end comes back (edge).
//!
//! After an uninstall nobody takes its VIPs, because all speakers end, and its rights to write to the API
//! server go in the same second. So it must not wait for either, but take its programs out of the kernel
//! before the kubelet kills it.

use std::time::Duration;

use crate::kubernetes::own_daemon_set::OwnDaemonSet;
use crate::process::stop_signal::StopSignal;

/// A speaker that is uninstalled gives its VIPs away for at most this long. The kubelet waits for 15 s
/// (`terminationGracePeriodSeconds`).
const MOST: Duration = Duration::from_secs(5);

/// Runs the speaker until it has ended; true if Herald was uninstalled.
pub(super) async fn until_end(
    running: impl Future<Output = anyhow::Result<()>>,
    daemon_set: Option<OwnDaemonSet>,
    mut stop: StopSignal,
) -> anyhow::Result<bool> {
    let Some(mut daemon_set) = daemon_set else { return running.await.map(|()| false) };
    let mut running = std::pin::pin!(running);
    let is_late = async {
        stop.received().await;
        tokio::time::sleep(MOST).await;
    };
    tokio::select! {
        ended = &mut running => {
            ended?;
            return Ok(daemon_set.is_gone_for_good().await);
        }
        () = is_late => {}
    }
    if daemon_set.is_gone_for_good().await {
        tracing::info!("Herald is uninstalled: not waiting for the election any more");
        return Ok(true);
    }
    running.await?;
    Ok(daemon_set.is_gone_for_good().await)
}
