//! The control socket (edge). Each connection carries one request, a line of JSON, and one answer;
//! then it is closed. Every user who may open the file may send requests: it belongs to the user that
//! the speaker runs as.

use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io};

use serde::{Deserialize, Serialize};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

use crate::status::{NetworkDetails, Recent, Report, ServiceDetails};

/// A request to a speaker.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", tag = "ask")]
pub enum Ask {
    /// Say whether this node has a session; answered with [`Health`]. An answer also shows that the
    /// driver is running.
    Health,
    /// Send the report, [`crate::status::Report`].
    Status,
    /// Send the last flow samples, [`crate::status::Recent`].
    Flows {
        /// Only samples with a higher number than this.
        after: u64,
    },
    /// Send what a test client needs to know, [`NetworkDetails`].
    Network,
    /// Send what the cluster says about the Services of this name, [`ServiceDetails`].
    Service {
        /// `namespace/name`, or the name alone.
        name: String,
    },
    /// Hand a VIP over to a node. The [`Answer`] comes before it has happened.
    Move {
        vip: IpAddr,
        /// The node that should hold it.
        node: String,
    },
    /// Let a node hand over all its VIPs and get no others; answered like `Move`.
    Drain {
        /// The node; the speaker's own if there is none.
        node: Option<String>,
    },
    /// End `Drain`.
    Undrain {
        /// The node; the speaker's own if there is none.
        node: Option<String>,
    },
    /// Go on without the voters that do not answer; answered like `Move`.
    Recover,
    /// Try XDP in the driver again, on this node; answered like `Move`.
    RetryNative {
        /// The interface; all that are in another mode if there is none.
        interface: Option<String>,
    },
}

/// Whether the request is carried out.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Answer {
    /// It is; the report shows the result.
    Accepted {
        /// The node that the request concerns.
        node: String,
    },
    /// It is not.
    Refused {
        /// The named reason.
        reason: String,
        /// The reason in words.
        message: String,
    },
}

/// What probes want to know.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Health {
    /// Whether this node has a session, so that it may announce VIPs.
    pub has_session: bool,
}

/// The driver's answer. The socket carries the JSON of the value inside.
#[derive(Clone, Debug, Serialize)]
#[serde(untagged)]
pub enum Reply {
    /// To [`Ask::Health`].
    Health(Health),
    /// To [`Ask::Status`].
    Report(Arc<Report>),
    /// To [`Ask::Flows`].
    Flows(Arc<Recent>),
    /// To [`Ask::Service`].
    Services(Vec<ServiceDetails>),
    /// To [`Ask::Network`].
    Network(NetworkDetails),
    /// To all other requests.
    Answer(Answer),
}

/// A request, and the channel for its answer.
#[derive(Debug)]
pub struct Request {
    /// The request.
    pub ask: Ask,
    /// The channel for the answer.
    pub reply: oneshot::Sender<Reply>,
}

/// The most bytes in a request.
const MAX_REQUEST: u64 = 4096;
/// After this time it is tried again to accept connections.
const PAUSE: Duration = Duration::from_millis(100);
/// The longest time that a connection may take.
const LIMIT: Duration = Duration::from_secs(5);

/// The socket in a run directory.
pub fn path(run_dir: &Path) -> PathBuf {
    run_dir.join("speaker.sock")
}

/// Listens in `run_dir`, which is created if it is missing. Replaces a socket that no process listens
/// on.
///
/// # Errors
///
/// If the directory cannot be written, or another speaker listens there.
pub fn listen(run_dir: &Path) -> io::Result<UnixListener> {
    fs::create_dir_all(run_dir)?;
    let path = path(run_dir);
    match std::os::unix::net::UnixStream::connect(&path) {
        Ok(_) => return Err(io::Error::other("another speaker listens there")),
        Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => fs::remove_file(&path)?,
        Err(_) => {}
    }
    UnixListener::bind(&path)
}

/// Serves until the driver has ended.
pub async fn serve(listener: UnixListener, requests: mpsc::Sender<Request>) {
    loop {
        match listener.accept().await {
            Ok((stream, _)) => {
                // One connection at a time: slow readers must not make the speaker's memory grow.
                let answered = timeout(LIMIT, answer(stream, &requests)).await;
                if !matches!(answered, Ok(Ok(()))) && requests.is_closed() {
                    return;
                }
            }
            Err(error) => {
                tracing::warn!(%error, "cannot accept on the control socket");
                // What is in the way, such as too many open files, does not go in a moment.
                tokio::time::sleep(PAUSE).await;
            }
        }
    }
}

async fn answer(mut stream: UnixStream, requests: &mpsc::Sender<Request>) -> io::Result<()> {
    let mut line = String::new();
    BufReader::new(&mut stream).take(MAX_REQUEST).read_line(&mut line).await?;
    let reply = match serde_json::from_str(&line) {
        Ok(ask) => {
            let (reply, answer) = oneshot::channel();
            requests.send(Request { ask, reply }).await.map_err(io::Error::other)?;
            answer.await.map_err(io::Error::other)?
        }
        Err(error) => {
            let message = format!("this is no request: {error}");
            Reply::Answer(Answer::Refused { reason: "not_understood".to_owned(), message })
        }
    };
    stream.write_all(&serde_json::to_vec(&reply)?).await?;
    stream.shutdown().await
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn answer_to(line: &[u8]) -> String {
        let directory = tempfile::TempDir::new().unwrap();
        let listener = listen(directory.path()).unwrap();
        let (requests, mut asked) = mpsc::channel::<Request>(1);
        tokio::spawn(serve(listener, requests));
        tokio::spawn(async move {
            while let Some(Request { ask, reply }) = asked.recv().await {
                let node = format!("{ask:?}");
                reply.send(Reply::Answer(Answer::Accepted { node })).unwrap();
            }
        });
        let mut stream = UnixStream::connect(path(directory.path())).await.unwrap();
        stream.write_all(line).await.unwrap();
        stream.shutdown().await.unwrap();
        let mut answer = String::new();
        // A line that is too long is not read to its end, which resets the connection.
        if let Err(error) = stream.read_to_string(&mut answer).await {
            assert_eq!(error.kind(), io::ErrorKind::ConnectionReset);
        }
        answer
    }

    #[tokio::test]
    async fn reads_every_request_of_the_commands() {
        let vip = "192.168.1.240".parse().unwrap();
        for ask in [
            Ask::Health,
            Ask::Status,
            Ask::Flows { after: 7 },
            Ask::Service { name: "default/web".to_owned() },
            Ask::Move { vip, node: "n2".to_owned() },
            Ask::Drain { node: None },
            Ask::Undrain { node: Some("n2".to_owned()) },
            Ask::Recover,
            Ask::RetryNative { interface: Some("eth0".to_owned()) },
        ] {
            let line = serde_json::to_string(&ask).unwrap() + "\n";
            let answer: Answer = serde_json::from_str(&answer_to(line.as_bytes()).await).unwrap();
            assert_eq!(answer, Answer::Accepted { node: format!("{ask:?}") });
        }
    }

    #[tokio::test]
    async fn refuses_a_line_that_is_no_request() {
        let long = vec![b' '; 10_000];
        for line in [&b""[..], b"\n", b"{\"ask\": \"reboot\"}\n", b"\xff\xfe\n", &long] {
            let answer = answer_to(line).await;
            assert!(answer.is_empty() || answer.contains("not_understood"), "{answer}");
        }
    }
}
