//! Edge: notices an API server that takes requests and answers none. Its watches stay open and say nothing, as those of a
//! cluster in which nothing changes.

use std::time::Duration;

use herald_leader_election::clock;
use kube::Client;
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};

use crate::source::watch_state::Message;

/// Between two questions, and for each answer.
const TIME: Duration = Duration::from_secs(5);

/// Ends with the receiver. Other failures are left to the watches.
pub async fn watch(client: Client, messages: mpsc::Sender<Message>) {
    let (mut answered, mut told) = (clock::boot_now(), None);
    while !messages.is_closed() {
        sleep(TIME).await;
        let is_silent = timeout(TIME, client.apiserver_version()).await.is_err();
        if !is_silent {
            answered = clock::boot_now();
        }
        let since = is_silent.then_some(answered);
        if std::mem::replace(&mut told, since) != since {
            let _ = messages.send(Message::Silent(since)).await;
        }
    }
}
