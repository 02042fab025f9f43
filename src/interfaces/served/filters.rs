//! The kernel's notifications that filters have changed (edge).

use herald_ebpf::FilterChanges;
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

/// The kernel's notifications; none where it refuses them.
#[derive(Debug)]
pub struct Filters(Option<AsyncFd<FilterChanges>>);

impl Filters {
    /// Begins to listen.
    pub fn listen() -> Self {
        let register = |changes| {
            // SAFETY: the value owns its socket and never replaces it or gives it away, so the file
            // descriptor stays open and the same until the value is dropped.
            let registered =
                unsafe { AsyncFd::register_with_interest(changes, Interest::READABLE) };
            Ok(registered?)
        };
        let changes = FilterChanges::listen().and_then(register);
        Self(changes.inspect_err(|error| tracing::warn!(%error, "cannot watch filters")).ok())
    }

    /// Waits until filters have changed.
    pub async fn changed(&mut self) {
        while let Some(changes) = &mut self.0 {
            match changes.readable_mut().await {
                Ok(mut ready) => {
                    // Cleared first, so that what comes meanwhile wakes us again.
                    ready.clear_ready();
                    if ready.get_inner_mut().take() {
                        return;
                    }
                }
                Err(error) => {
                    tracing::warn!(%error, "cannot wait for changes of filters");
                    self.0 = None;
                }
            }
        }
        std::future::pending().await
    }
}
