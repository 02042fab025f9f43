//! Lets a raft speaker announce that starts while the API server does not answer (edge).
//!
//! Before a raft speaker announces for the first time, it asks the API server for speakers that elect
//! by Leases, and leaves a marker there. The marker keeps those speakers silent until this one has
//! ended in good order (`kubernetes::lease::interlock`, rule 3). So after a crash the marker is still
//! there, and the next speaker on the node has the same permission.
//!
//! It knows that by a file beside raft's log, which is there only while the marker is: the file is
//! written after the marker and removed before it, also by a speaker that elects by Leases. It must
//! never be copied to another node.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use herald_leader_election::NodeName;
use k8s_openapi::api::coordination::v1::Lease;
use kube::api::ListParams;
use kube::{Api, Client};
use tokio::sync::watch;

use crate::election::lease::permission::{self, Permission};
use crate::private_file;
use crate::status::wait_reason::{Wait, WaitReason};

/// An API server that takes longer to answer counts as away.
const LIMIT: Duration = Duration::from_secs(2);

/// The file that says that this node's marker is in the API server.
#[derive(Clone, Debug)]
pub(crate) struct Note(PathBuf);

impl Note {
    pub(crate) fn beside_log(state_dir: &Path) -> Self {
        Self(state_dir.join("marker-is-set"))
    }

    /// Has to be done before the marker is removed.
    pub(crate) fn remove(&self) -> io::Result<()> {
        private_file::remove(&self.0)
    }

    fn write(&self) {
        if self.0.exists() {
            return;
        }
        if let Err(error) = private_file::write(&self.0, |_| Ok(())) {
            tracing::warn!(
                %error,
                file = %self.0.display(),
                "cannot note that this speaker may announce: after a crash it would need the API server"
            );
        }
    }

    /// Removes the marker of a speaker that has ended, so that speakers by Leases may announce. While
    /// the API server is away the marker stays, and the next speaker here needs no answer.
    pub(crate) async fn remove_with_marker(self, client: Client, namespace: &str, me: &NodeName) {
        let leases: Api<Lease> = Api::namespaced(client.clone(), namespace);
        let one = ListParams::default().limit(1);
        let answer = tokio::time::timeout(LIMIT, leases.list_metadata(&one)).await;
        if !matches!(answer, Ok(Ok(_))) {
            return tracing::info!(
                "the API server does not answer: this node's marker stays there"
            );
        }
        match self.remove() {
            Ok(()) => permission::remove_own_marker(client, namespace, me).await,
            Err(error) => tracing::warn!(%error, "this node's marker stays in the API server"),
        }
    }
}

/// What a raft speaker may do, by what `checked` says and by the permission of an earlier speaker. The
/// task ends if that permission turns out to be gone: then this process must end too, because it may
/// hold VIPs.
pub(crate) fn follow(
    note: Note,
    mut checked: watch::Receiver<Permission>,
) -> (watch::Receiver<Permission>, impl Future<Output = ()>) {
    let mut state = State { had_permission: note.0.exists() };
    let first = state.next(&checked.borrow_and_update());
    let (sender, permission) = watch::channel(first);
    let task = async move {
        loop {
            let answer = checked.borrow_and_update().clone();
            let before = state.had_permission;
            let next = state.next(&answer);
            if answer == Permission::Granted {
                note.write();
            } else if before && !state.had_permission {
                tracing::error!(
                    "speakers that elect by Leases may announce, although this node's marker forbids \
                     it: was the marker deleted? Ending, to ask for permission again"
                );
                if let Err(error) = note.remove() {
                    tracing::error!(%error, "cannot remove {}", note.0.display());
                }
                return;
            }
            if *sender.borrow() != next {
                sender.send_replace(next);
            }
            if checked.changed().await.is_err() {
                return;
            }
        }
    };
    (permission, task)
}

/// Pure.
struct State {
    /// An earlier speaker had the permission, and nothing speaks against it.
    had_permission: bool,
}

impl State {
    fn next(&mut self, answer: &Permission) -> Permission {
        let is_unanswered = matches!(
            answer,
            Permission::Refused(Wait { reason: WaitReason::BackEndUnchecked, .. })
        );
        match self.had_permission && is_unanswered {
            true => Permission::Granted,
            false => {
                self.had_permission &= *answer == Permission::Granted;
                answer.clone()
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refused(reason: WaitReason) -> Permission {
        Permission::Refused(Wait { reason, message: String::new() })
    }

    #[test]
    fn an_earlier_permission_counts_until_the_api_server_says_otherwise() {
        let unanswered = refused(WaitReason::BackEndUnchecked);
        let other = refused(WaitReason::OtherBackEnd);
        let mut state = State { had_permission: true };
        assert_eq!(state.next(&unanswered), Permission::Granted);
        assert_eq!(state.next(&Permission::Granted), Permission::Granted);
        assert_eq!(state.next(&unanswered), Permission::Granted);
        assert_eq!(state.next(&other), other);
        assert_eq!(state.next(&unanswered), unanswered, "it is gone for good");
        let mut state = State { had_permission: false };
        assert_eq!(state.next(&unanswered), unanswered);
        assert_eq!(state.next(&Permission::Granted), Permission::Granted);
    }

    #[tokio::test]
    async fn the_note_follows_the_marker() {
        let directory = tempfile::tempdir().unwrap();
        let note = Note::beside_log(directory.path());
        let (checker, checked) = watch::channel(refused(WaitReason::BackEndUnchecked));
        let (mut permission, task) = follow(note.clone(), checked);
        let task = tokio::spawn(task);
        assert_ne!(*permission.borrow_and_update(), Permission::Granted);
        checker.send_replace(Permission::Granted);
        permission.changed().await.unwrap();
        assert_eq!(*permission.borrow(), Permission::Granted);
        assert!(note.0.exists(), "written before anybody may announce");
        task.abort();

        // After a crash.
        let (checker, checked) = watch::channel(refused(WaitReason::BackEndUnchecked));
        let (permission, task) = follow(note.clone(), checked);
        let task = tokio::spawn(task);
        assert_eq!(*permission.borrow(), Permission::Granted);
        checker.send_replace(refused(WaitReason::OtherBackEnd));
        task.await.unwrap();
        assert!(!note.0.exists());
    }
}
