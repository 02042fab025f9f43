//! Connects to endpoints from this node (edge).

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;

use futures_util::{StreamExt, stream};
use herald_announcer::exchange::Outcome;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::waiting::{PATIENCE, Progress};

/// Connections at a time.
const AT_ONCE: usize = 256;

/// Each endpoint comes with what to say to it.
pub(super) async fn connect(
    endpoints: BTreeMap<SocketAddr, Option<Vec<u8>>>,
    progress: &Progress,
) -> Vec<(SocketAddr, Outcome)> {
    progress.add(endpoints.len());
    let all = stream::iter(endpoints).map(|(endpoint, words)| async move {
        let outcome = ask(endpoint, words).await;
        progress.ended();
        (endpoint, outcome)
    });
    all.buffered(AT_ONCE).collect().await
}

async fn ask(endpoint: SocketAddr, words: Option<Vec<u8>>) -> Outcome {
    let mut stream = match timeout(PATIENCE, TcpStream::connect(endpoint)).await {
        Ok(Ok(stream)) => stream,
        Ok(Err(error)) if error.kind() == io::ErrorKind::ConnectionRefused => {
            return Outcome::Refused;
        }
        _ => return Outcome::Silent,
    };
    let Some(words) = words else { return Outcome::Accepted };
    let answer = async {
        stream.write_all(&words).await?;
        stream.read_u8().await
    };
    match timeout(PATIENCE, answer).await {
        Ok(Ok(_)) => Outcome::Answered,
        Ok(Err(_)) => Outcome::Accepted,
        Err(_) => Outcome::Hanging,
    }
}
