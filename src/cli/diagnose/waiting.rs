//! How long the command waits for answers, and what it shows meanwhile.

use std::cell::Cell;
use std::convert::Infallible;
use std::time::Duration;

/// How long a program may take for its answer.
pub(super) const PATIENCE: Duration = Duration::from_secs(3);

/// How many requests have ended, and how many there are.
#[derive(Default)]
pub(super) struct Progress(Cell<usize>, Cell<usize>);

impl Progress {
    pub fn add(&self, requests: usize) {
        self.1.update(|all| all + requests);
    }

    pub fn ended(&self) {
        self.0.update(|ended| ended + 1);
    }

    /// Also without a terminal: `kubectl exec` has none.
    pub async fn show(&self) -> Infallible {
        let mut said = None;
        loop {
            tokio::time::sleep(Duration::from_secs(1)).await;
            let (ended, all) = (self.0.get(), self.1.get());
            if said.replace(ended) != Some(ended) {
                eprintln!("waiting for answers: {ended} of {all} requests have ended");
            }
        }
    }
}
