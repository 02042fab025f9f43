//! The page that each speaker serves: addresses and who answers for them, nodes, the last moves and
//! live traffic. It only shows; nothing can be changed there.
//!
//! `index.html` is all of it, with its style and script, and loads nothing from elsewhere. It asks for
//! `status.json` every two seconds.

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;

use hyper::body::Incoming;
use hyper::{Request, StatusCode, header};
use serde::Serialize;
use tokio::sync::mpsc;

use crate::history::file::history;
use crate::serve::http::{self, Answer, Reused, answered, ask, no_answer, plain};
use crate::serve::socket::{Ask, Reply, Request as DriverRequest};
use crate::status::reasons::Explained;
use crate::status::{HolderRecord, Issue, Recent, Report, issues};

const PAGE: &str = include_str!("page/index.html");
/// The browser may run and load only what is in the page itself, and no other page may frame it.
const POLICY: &str = "default-src 'none'; style-src 'unsafe-inline'; script-src 'unsafe-inline'; \
                      connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'";
/// Moves that the page shows.
const MOVES: usize = 50;

/// Serves the page until the process ends. If the address is taken there is none, which harms no VIP.
pub async fn serve(
    address: Option<SocketAddr>,
    state_dir: PathBuf,
    requests: mpsc::Sender<DriverRequest>,
) {
    let Some(address) = address else { return std::future::pending().await };
    let listener = match http::bind(address, "the page").await {
        Ok(listener) => listener,
        Err(error) => {
            tracing::warn!(error = format!("{error:#}"), "there is no page to look at");
            return std::future::pending().await;
        }
    };
    let only_this_machine = address.ip().is_loopback();
    let state_dir = Arc::new(state_dir);
    let last = Reused::default();
    let answer = move |request| {
        let (state_dir, requests) = (Arc::clone(&state_dir), requests.clone());
        answer(request, only_this_machine, state_dir, requests, last.clone())
    };
    http::serve(listener, answer).await;
}

async fn answer(
    request: Request<Incoming>,
    only_this_machine: bool,
    state_dir: Arc<PathBuf>,
    requests: mpsc::Sender<DriverRequest>,
    last: Reused,
) -> Answer {
    let host = request.headers().get(header::HOST).and_then(|host| host.to_str().ok());
    if only_this_machine && !host.is_some_and(is_this_machine) {
        return plain(StatusCode::FORBIDDEN, "ask for localhost, or for an address\n");
    }
    match request.uri().path() {
        "/" => {
            let mut page = answered(StatusCode::OK, "text/html; charset=utf-8", PAGE);
            let policy = header::HeaderValue::from_static(POLICY);
            page.headers_mut().insert(header::CONTENT_SECURITY_POLICY, policy);
            page
        }
        "/status.json" => {
            let shown = async {
                match state(&state_dir, &requests).await {
                    Some(json) => answered(StatusCode::OK, "application/json", json),
                    None => no_answer(),
                }
            };
            last.get(shown).await
        }
        _ => plain(StatusCode::NOT_FOUND, "there are / and /status.json\n"),
    }
}

/// Whether a `Host` header names this machine without DNS. Any name could lead to 127.0.0.1: that of a
/// foreign web site, whose script would then read what the speaker tells.
fn is_this_machine(host: &str) -> bool {
    let is_localhost = host == "localhost" || host.starts_with("localhost:");
    let bare = host.trim_matches(['[', ']']);
    is_localhost || host.parse::<SocketAddr>().is_ok() || bare.parse::<IpAddr>().is_ok()
}

/// All that the page shows.
#[derive(Serialize)]
struct State<'a> {
    report: &'a Report,
    issues: Vec<Shown<&'a Issue>>,
    moves: Vec<Shown<HolderRecord>>,
    flows: &'a Recent,
}

/// Something with the words of its reason.
#[derive(Serialize)]
struct Shown<T> {
    #[serde(flatten)]
    it: T,
    meaning: &'static str,
    remedy: Option<&'static str>,
}

impl<T> Shown<T> {
    fn new(it: T, reason: &Explained) -> Self {
        Self { it, meaning: reason.sentence, remedy: reason.remedy }
    }
}

async fn state(state_dir: &Arc<PathBuf>, requests: &mpsc::Sender<DriverRequest>) -> Option<String> {
    let Some(Reply::Report(report)) = ask(requests, Ask::Status).await else { return None };
    let Some(Reply::Flows(flows)) = ask(requests, Ask::Flows { after: 0 }).await else {
        return None;
    };
    let state_dir = Arc::clone(state_dir);
    let records = tokio::task::spawn_blocking(move || history(&state_dir)).await.ok()?;
    let moves = records.unwrap_or_default().into_iter().rev().take(MOVES);
    let moves = moves.map(|record| {
        let reason = Explained::from(&record.reason);
        Shown::new(record, &reason)
    });
    let issues = issues(&report);
    let state = State {
        report: &report,
        issues: issues.iter().map(|issue| Shown::new(issue, &issue.reason)).collect(),
        moves: moves.collect(),
        flows: &flows,
    };
    serde_json::to_string(&state).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_foreign_name_for_this_machine_is_refused() {
        for host in ["localhost:7949", "localhost", "127.0.0.1:7949", "[::1]:7949", "[::1]", "::1"]
        {
            assert!(is_this_machine(host), "{host}");
        }
        for host in [
            "example.com:7949",
            "example.com",
            "",
            "localhost.example.com",
            "localhosts",
            "1.2.3.4.example",
        ] {
            assert!(!is_this_machine(host), "{host}");
        }
    }

    #[test]
    fn the_page_loads_nothing_from_elsewhere() {
        for foreign in ["http://", "https://", "src=", "<link", "innerHTML"] {
            assert!(!PAGE.contains(foreign), "{foreign}");
        }
    }
}
