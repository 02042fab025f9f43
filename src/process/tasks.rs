//! Why the process ends when one of its tasks does (edge): the error of that task.
//!
//! A task that fails closes its channels a moment before it ends. Whoever notices the closed channel
//! first waits for the task, whose error has the reason: a full disk must not be reported as a
//! closed channel.

use std::time::Duration;

use anyhow::anyhow;
use tokio::sync::watch::error::RecvError;
use tokio::task::{JoinError, JoinHandle};

/// A task that has closed its channels ends within this time.
const LIMIT: Duration = Duration::from_secs(5);

/// Whether the channel from a task is still open.
///
/// # Errors
///
/// If not, the reason for which the task has ended.
pub(crate) async fn open<E>(
    what: &str,
    changed: Result<(), RecvError>,
    task: &mut JoinHandle<Result<(), E>>,
) -> anyhow::Result<()>
where
    E: std::error::Error + Send + Sync + 'static,
{
    match changed {
        Ok(()) => Ok(()),
        Err(_) => Err(reason(what, task).await),
    }
}

/// Why a task has closed its channel: it ends at the same moment.
async fn reason<E>(what: &str, task: &mut JoinHandle<Result<(), E>>) -> anyhow::Error
where
    E: std::error::Error + Send + Sync + 'static,
{
    match tokio::time::timeout(LIMIT, task).await {
        Ok(ended) => anyhow!(why(what, ended)),
        Err(_) => anyhow!("the {what} ended"),
    }
}

/// Why a task ended that should run as long as the process.
pub(crate) fn why<E>(what: &str, ended: Result<Result<(), E>, JoinError>) -> String
where
    E: std::error::Error + Send + Sync + 'static,
{
    match ended {
        Ok(Ok(())) => format!("the {what} ended"),
        Ok(Err(error)) => format!("the {what} failed: {:#}", anyhow::Error::new(error)),
        Err(error) => format!("the {what} crashed: {error}"),
    }
}

#[cfg(test)]
mod tests {
    use std::io;

    use tokio::sync::watch;

    use super::*;

    #[tokio::test]
    async fn a_closed_channel_is_reported_with_the_error_of_its_task() {
        let full = || io::Error::other("No space left on device");
        let (view, mut seen) = watch::channel(());
        let mut task = tokio::spawn(async move {
            drop(view);
            Err::<(), _>(full())
        });
        let changed = seen.changed().await;
        let told = open("election", changed, &mut task).await.unwrap_err().to_string();
        assert_eq!(told, "the election failed: No space left on device");
    }
}
