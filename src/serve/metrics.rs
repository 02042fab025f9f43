//! `/metrics` for Prometheus, `/healthz` and `/readyz` for probes.
//!
//! A scrape costs one report of the driver, and there is one a second at most. A probe costs next to
//! nothing: it only proves that the driver still works.

use std::net::SocketAddr;

use hyper::body::Incoming;
use hyper::{Request, StatusCode};
use tokio::net::TcpListener;
use tokio::sync::mpsc;

use crate::metrics::text::render;
use crate::serve::http::{self, Answer, Reused, answered, ask, no_answer, plain};
use crate::serve::socket::{Ask, Health, Reply, Request as DriverRequest};
use crate::status::Report;

/// <https://prometheus.io/docs/specs/om/open_metrics_spec/>, "Protocol Negotiation".
const OPEN_METRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

/// Listens, if wanted.
///
/// # Errors
///
/// If the address is taken, or not this machine's.
pub async fn bind(address: Option<SocketAddr>) -> anyhow::Result<Option<TcpListener>> {
    let Some(address) = address else { return Ok(None) };
    http::bind(address, "metrics").await.map(Some)
}

/// Serves until the process ends. Without a listener it does nothing.
pub async fn serve(listener: Option<TcpListener>, requests: mpsc::Sender<DriverRequest>) {
    let Some(listener) = listener else { return std::future::pending().await };
    let last = Reused::default();
    http::serve(listener, move |request| answer(request, requests.clone(), last.clone())).await;
}

async fn answer(
    request: Request<Incoming>,
    requests: mpsc::Sender<DriverRequest>,
    last: Reused,
) -> Answer {
    let scraped = async {
        match ask(&requests, Ask::Status).await {
            Some(Reply::Report(report)) => metrics(&report),
            _ => no_answer(),
        }
    };
    match request.uri().path() {
        "/metrics" => last.get(scraped).await,
        "/healthz" => match ask(&requests, Ask::Health).await {
            Some(_) => plain(StatusCode::OK, "ok\n"),
            None => no_answer(),
        },
        "/readyz" => match ask(&requests, Ask::Health).await {
            Some(Reply::Health(Health { has_session: true })) => plain(StatusCode::OK, "ok\n"),
            Some(_) => plain(StatusCode::SERVICE_UNAVAILABLE, "this node has no session\n"),
            None => no_answer(),
        },
        _ => plain(StatusCode::NOT_FOUND, "there are /metrics, /healthz and /readyz\n"),
    }
}

fn metrics(report: &Report) -> Answer {
    match render(report) {
        Ok(text) => answered(StatusCode::OK, OPEN_METRICS, text),
        Err(error) => plain(StatusCode::INTERNAL_SERVER_ERROR, &format!("{error}\n")),
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};

    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpStream;
    use tokio::time::timeout;

    use super::*;
    use crate::serve::http::{CONNECTIONS, PATIENCE};
    use crate::status::fixture;

    /// A server whose driver has a session or none.
    async fn server(has_session: bool) -> SocketAddr {
        counting_server(has_session).await.0
    }

    /// The same, and how many reports its driver has made.
    async fn counting_server(has_session: bool) -> (SocketAddr, Arc<AtomicUsize>) {
        let listener = bind(Some((Ipv4Addr::LOCALHOST, 0).into())).await.unwrap();
        let address = listener.as_ref().unwrap().local_addr().unwrap();
        let (requests, mut asked) = mpsc::channel::<DriverRequest>(1);
        tokio::spawn(serve(listener, requests));
        let reports = Arc::new(AtomicUsize::new(0));
        let made = Arc::clone(&reports);
        tokio::spawn(async move {
            while let Some(DriverRequest { ask, reply }) = asked.recv().await {
                let answer = match ask {
                    Ask::Status => {
                        made.fetch_add(1, Ordering::Relaxed);
                        Reply::Report(Arc::new(fixture::healthy()))
                    }
                    Ask::Health => Reply::Health(Health { has_session }),
                    _ => panic!("{ask:?}"),
                };
                reply.send(answer).unwrap();
            }
        });
        (address, reports)
    }

    async fn get(server: SocketAddr, request: &str) -> String {
        let mut stream = TcpStream::connect(server).await.unwrap();
        stream.write_all(request.as_bytes()).await.unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).await.unwrap();
        answer
    }

    #[tokio::test]
    async fn answers_prometheus_and_probes() {
        let server = server(false).await;
        let request = |path: &str| format!("GET {path} HTTP/1.1\r\nHost: n1\r\n\r\n");
        let metrics = get(server, &request("/metrics")).await;
        assert!(metrics.starts_with("HTTP/1.1 200 OK\r\n"), "{metrics}");
        assert!(metrics.contains("herald_info{node=\"n1\",version=\"0.1.0\"} 1.0\n"), "{metrics}");
        assert!(get(server, &request("/healthz")).await.starts_with("HTTP/1.1 200 "));
        let ready = get(server, &request("/readyz")).await;
        assert!(ready.starts_with("HTTP/1.1 503 "), "{ready}");
        assert!(ready.ends_with("this node has no session\n"), "{ready}");
        assert!(get(server, &request("/")).await.starts_with("HTTP/1.1 404 "));
        let post = "POST /metrics HTTP/1.1\r\nHost: n1\r\nContent-Length: 0\r\n\r\n";
        assert!(get(server, post).await.starts_with("HTTP/1.1 405 "));
        assert!(get(server, "no HTTP at all\r\n\r\n").await.starts_with("HTTP/1.1 400 "));
    }

    #[tokio::test]
    async fn many_scrapes_cost_few_reports() {
        let (server, reports) = counting_server(true).await;
        for _ in 0..100 {
            let metrics = get(server, "GET /metrics HTTP/1.1\r\nHost: n1\r\n\r\n").await;
            assert!(metrics.starts_with("HTTP/1.1 200 "), "{metrics}");
        }
        assert!(reports.load(Ordering::Relaxed) < 100);
    }

    #[tokio::test]
    async fn idle_callers_do_not_shut_others_out_for_good() {
        let server = server(true).await;
        let mut idle = Vec::new();
        for _ in 0..CONNECTIONS {
            idle.push(TcpStream::connect(server).await.unwrap());
        }
        let waiting = get(server, "GET /readyz HTTP/1.1\r\nHost: n1\r\n\r\n");
        let answer = timeout(PATIENCE * 6, waiting).await.unwrap();
        assert!(answer.starts_with("HTTP/1.1 200 "), "{answer}");
    }
}
