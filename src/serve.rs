//! What a speaker serves to people and programs: the socket of the commands, metrics and probes, and the page.

pub(crate) mod http;
pub(crate) mod metrics;
pub(crate) mod page;
pub mod socket;

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use anyhow::Context;
use tokio::sync::mpsc;

use self::socket::Request;
use crate::process::tasks::Tasks;

/// Where a speaker is asked.
#[derive(Clone, Debug)]
pub struct Config {
    /// The directory of the socket.
    pub run_dir: PathBuf,
    pub metrics: Option<SocketAddr>,
    pub page: Option<SocketAddr>,
}

impl Config {
    /// Starts all servers; returns what they are asked. The page reads the history in `state_dir`.
    pub(crate) async fn start(
        &self,
        state_dir: &Path,
        tasks: &mut Tasks,
    ) -> anyhow::Result<mpsc::Receiver<Request>> {
        let listener = socket::listen(&self.run_dir).with_context(|| {
            format!("cannot listen at {}", socket::path(&self.run_dir).display())
        })?;
        let metrics = metrics::bind(self.metrics).await?;
        let (requests, asked) = mpsc::channel(4);
        tasks.add_plain("status socket", tokio::spawn(socket::serve(listener, requests.clone())));
        tasks.add_plain("metrics server", tokio::spawn(metrics::serve(metrics, requests.clone())));
        tasks.add_plain(
            "page",
            tokio::spawn(page::serve(self.page, state_dir.to_owned(), requests)),
        );
        Ok(asked)
    }

    /// To be called when no process listens on the socket any more.
    pub(crate) fn remove_socket(&self) {
        let _ = std::fs::remove_file(socket::path(&self.run_dir));
    }
}
