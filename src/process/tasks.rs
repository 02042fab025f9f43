//! The tasks of a process (edge): when one of them ends, the process ends with its error.
//!
//! A task that fails closes its channels a moment before it ends. Whoever notices the closed channel
//! first waits for the task, whose error has the reason: a full disk must not be reported as a
//! closed channel.

use std::time::Duration;

use anyhow::anyhow;
use tokio::sync::watch::error::RecvError;
use tokio::task::{JoinError, JoinHandle, JoinSet};

/// A task that has closed its channels ends within this time.
const LIMIT: Duration = Duration::from_secs(5);

/// Tasks that should run as long as the process.
#[derive(Default)]
pub(crate) struct Tasks(JoinSet<anyhow::Error>);

impl Tasks {
    /// Adds one that may fail; `what` names it in the error.
    pub fn add<E>(&mut self, what: &'static str, task: JoinHandle<Result<(), E>>)
    where
        E: Into<anyhow::Error> + Send + 'static,
    {
        self.0.spawn(async move { why(what, task.await.map(|ended| ended.map_err(Into::into))) });
    }

    /// Adds one that has no error to tell.
    pub fn add_plain(&mut self, what: &'static str, task: JoinHandle<()>) {
        self.0.spawn(async move { why(what, task.await.map(Ok)) });
    }

    /// Waits until one ends, and says why.
    pub async fn ended(&mut self) -> anyhow::Error {
        match self.0.join_next().await {
            Some(ended) => ended.unwrap_or_else(Into::into),
            None => std::future::pending().await,
        }
    }

    /// Whether the channel from a task is still open.
    ///
    /// # Errors
    ///
    /// If not, the reason for which the task has ended.
    pub async fn open(&mut self, changed: Result<(), RecvError>) -> anyhow::Result<()> {
        let Err(closed) = changed else { return Ok(()) };
        Err(tokio::time::timeout(LIMIT, self.ended()).await.unwrap_or_else(|_| closed.into()))
    }
}

fn why(what: &str, ended: Result<anyhow::Result<()>, JoinError>) -> anyhow::Error {
    match ended {
        Ok(Ok(())) => anyhow!("the {what} ended"),
        Ok(Err(error)) => anyhow!("the {what} failed: {error:#}"),
        Err(error) => anyhow!("the {what} crashed: {error}"),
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
        let task = tokio::spawn(async move {
            drop(view);
            Err::<(), _>(full())
        });
        let mut tasks = Tasks::default();
        tasks.add("election", task);
        let changed = seen.changed().await;
        let told = tasks.open(changed).await.unwrap_err().to_string();
        assert_eq!(told, "the election failed: No space left on device");
    }
}
