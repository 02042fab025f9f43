//! A small HTTP server (edge) for what the speaker tells: metrics, probes and the page. Connections are
//! few and short, and what is costly to make is made once for all who ask ([`Reused`]), so that a caller
//! cannot use up the speaker.

use std::convert::Infallible;
use std::future::Future;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use herald_leader_election::{BootTime, clock};
use http_body_util::Full;
use hyper::body::{Bytes, Incoming};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode, header};
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::net::TcpListener;
use tokio::sync::{Mutex, Semaphore, mpsc, oneshot};
use tokio::time::timeout;

use crate::serve::socket::{Ask, Reply, Request as DriverRequest};

/// Connections at a time; more wait in the kernel's queue.
pub const CONNECTIONS: usize = 8;
/// The connection of a caller that sends or reads nothing is closed after this.
pub const PATIENCE: Duration = Duration::from_secs(5);
/// A driver that has not answered after this is not healthy.
const HEALTHY: Duration = Duration::from_secs(5);

/// So long an answer is sent again, before a new one is made.
const REUSED: Duration = Duration::from_secs(1);

/// What is sent back.
pub type Answer = Response<Full<Bytes>>;

/// An answer that the driver has to make a report for.
#[derive(Clone, Debug, Default)]
pub struct Reused(Arc<Mutex<Option<Made>>>);

#[derive(Debug)]
struct Made {
    answer: Answer,
    at: BootTime,
}

impl Reused {
    /// The last answer, or a new one if that is too old. Who comes while it is made waits for it.
    pub async fn get(&self, make: impl Future<Output = Answer>) -> Answer {
        let mut last = self.0.lock().await;
        if let Some(made) = last.as_ref().filter(|made| made.is_new(clock::boot_now())) {
            return made.answer.clone();
        }
        let answer = make.await;
        let at = clock::boot_now();
        *last = answer.status().is_success().then(|| Made { answer: answer.clone(), at });
        answer
    }
}

impl Made {
    fn is_new(&self, now: BootTime) -> bool {
        now.since(self.at) < REUSED
    }
}

/// Listens at an address for `what`.
///
/// # Errors
///
/// If the address is taken, or not this machine's.
pub async fn bind(address: SocketAddr, what: &str) -> anyhow::Result<TcpListener> {
    let listener = TcpListener::bind(address).await;
    listener.with_context(|| format!("cannot serve {what} at {address}"))
}

/// Answers each GET with what `answer` makes of it, until the process ends.
pub async fn serve<F, A>(listener: TcpListener, answer: A)
where
    A: Fn(Request<Incoming>) -> F + Clone + Send + Sync + 'static,
    F: Future<Output = Answer> + Send,
{
    let connections = Arc::new(Semaphore::new(CONNECTIONS));
    loop {
        let Ok(permit) = Arc::clone(&connections).acquire_owned().await else { return };
        let stream = match listener.accept().await {
            Ok((stream, _)) => stream,
            Err(error) => {
                tracing::warn!(%error, "cannot accept an HTTP connection");
                tokio::time::sleep(Duration::from_millis(100)).await;
                continue;
            }
        };
        let answer = answer.clone();
        tokio::spawn(async move {
            let service = service_fn(|request: Request<Incoming>| async {
                Ok::<_, Infallible>(match *request.method() {
                    Method::GET => answer(request).await,
                    _ => plain(StatusCode::METHOD_NOT_ALLOWED, "only GET is answered\n"),
                })
            });
            let connection = http1::Builder::new()
                .timer(TokioTimer::new())
                .header_read_timeout(PATIENCE)
                .keep_alive(false)
                .serve_connection(TokioIo::new(stream), service);
            // What became of a caller that hung up or was too slow does not matter.
            let _ = timeout(PATIENCE * 2, connection).await;
            drop(permit);
        });
    }
}

/// What the driver answers, if it does in time.
pub async fn ask(requests: &mpsc::Sender<DriverRequest>, ask: Ask) -> Option<Reply> {
    let (reply, answer) = oneshot::channel();
    let answer = async {
        requests.send(DriverRequest { ask, reply }).await.ok()?;
        answer.await.ok()
    };
    timeout(HEALTHY, answer).await.ok().flatten()
}

/// The driver did not answer in time.
pub fn no_answer() -> Answer {
    plain(StatusCode::SERVICE_UNAVAILABLE, "the driver does not answer\n")
}

/// A line for people.
pub fn plain(status: StatusCode, text: &str) -> Answer {
    answered(status, "text/plain; charset=utf-8", text.to_owned())
}

/// A text of some kind.
pub fn answered(status: StatusCode, kind: &'static str, text: impl Into<Bytes>) -> Answer {
    let mut response = Response::new(Full::new(text.into()));
    *response.status_mut() = status;
    response.headers_mut().insert(header::CONTENT_TYPE, header::HeaderValue::from_static(kind));
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_answer_is_reused_for_a_second() {
        let at = |ms: u64| BootTime::from_nanos(ms * 1_000_000);
        let made = Made { answer: plain(StatusCode::OK, ""), at: at(5000) };
        let is_new = [5000, 5999, 6000].map(|ms| made.is_new(at(ms)));
        assert_eq!(is_new, [true, true, false]);
    }
}
