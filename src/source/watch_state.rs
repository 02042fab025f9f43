//! Collects the objects of an API server: complete lists first, then single changes.
//!
//! This is pure. There is no snapshot before all expected lists are complete. Otherwise a pool that
//! has not been read yet would look like a deleted one, and Services would lose their addresses at
//! every restart. `kubernetes` sends the messages.

use std::collections::{BTreeMap, BTreeSet};

use herald_leader_election::BootTime;

use super::CILIUM_NAMESPACE;
use super::assemble::{ApiObject, Assembler, FileState, Options, Snapshot};
use super::object::Kind;
use super::tree::Tree;
use crate::observed::{Exclusions, Observed};
use crate::problem::{Level, Location, Problem, Reason};

/// One list: objects of a kind, in one namespace or in all.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Scope {
    pub kind: Kind,
    /// The namespace; none means all.
    pub namespace: Option<String>,
}

/// An event of a watch.
#[derive(Clone, Debug)]
pub enum Message {
    /// The API server has answered nothing since then; or it answers again.
    Silent(Option<BootTime>),
    /// The kind is installed, so this list will come.
    Expected(Scope),
    /// The kind is not installed any more. All its objects are gone.
    Removed(Scope),
    /// It is known which kinds are installed.
    KindsKnown,
    /// The list begins (again).
    ListBegins(Scope),
    /// An object exists, in this state.
    Exists(Scope, Tree),
    /// An object is gone.
    Gone(Scope, Tree),
    /// The list is complete.
    ListEnds(Scope),
    /// The API server does not answer. The watch tries again.
    Failed(Scope, String),
    /// The API server refuses access to this list. The watch tries again.
    Forbidden(Scope, String),
    /// After a failure the API server answers again. The watch goes on where it was.
    Answered(Scope),
}

/// Turns messages into snapshots.
#[derive(Debug, Default)]
pub struct WatchState {
    assembler: Assembler,
    scopes: BTreeMap<Scope, State>,
    kinds_known: bool,
    /// See [`Message::Silent`].
    pub silent_since: Option<BootTime>,
    changes: BTreeMap<String, Option<FileState>>,
    has_changed: bool,
    /// Exclusions of a saved state, until the ConfigMap can be read.
    saved_exclusions: Option<Exclusions>,
}

#[derive(Debug, Default)]
struct State {
    is_complete: bool,
    /// A list came, be it long ago.
    was_listed: bool,
    /// Names of the objects that exist.
    names: BTreeSet<String>,
    /// The names so far in a list that is not complete yet.
    listing: Option<BTreeSet<String>>,
    failure: Option<String>,
}

impl WatchState {
    /// With other options than the default ones.
    pub fn new(options: Options) -> Self {
        Self { assembler: Assembler::new(options), ..Self::default() }
    }

    /// Goes on from a state that an earlier process saved, until all lists are complete.
    pub fn resume(&mut self, observed: &Observed) {
        self.assembler.resume(observed);
        self.saved_exclusions = Some(observed.exclusions.clone());
    }

    pub fn handle(&mut self, message: Message) {
        match message {
            Message::Expected(scope) => {
                self.scopes.entry(scope).or_default();
            }
            Message::Removed(scope) => {
                let state = self.scopes.remove(&scope).unwrap_or_default();
                self.changes.extend(state.names.into_iter().map(|name| (name, None)));
                self.has_changed = true;
            }
            Message::KindsKnown => {
                self.has_changed |= !self.kinds_known;
                self.kinds_known = true;
            }
            Message::ListBegins(scope) => {
                if let Some(state) = self.scopes.get_mut(&scope) {
                    state.listing = Some(BTreeSet::new());
                }
            }
            Message::Exists(scope, object) => self.exists(&scope, object),
            Message::Gone(scope, object) => {
                let name = name(scope.kind, &object);
                // Messages of a stopped watch can still arrive.
                if let Some(state) = self.scopes.get_mut(&scope) {
                    state.names.remove(&name);
                    state.failure = None;
                    self.changes.insert(name, None);
                    self.has_changed = true;
                }
            }
            Message::Silent(since) => (self.silent_since, self.has_changed) = (since, true),
            Message::ListEnds(scope) => self.list_ends(&scope),
            Message::Forbidden(scope, cause) => {
                if let Some(state) =
                    self.scopes.get_mut(&scope).filter(|_| scope.kind.is_optional())
                {
                    state.is_complete = true;
                }
                self.handle(Message::Failed(scope, cause));
            }
            Message::Failed(scope, cause) => {
                // No address waits for names.
                if let Some(state) = self.scopes.get_mut(&scope).filter(|_| scope.kind.is_route()) {
                    state.is_complete = true;
                }
                if let Some(state) = self.scopes.get_mut(&scope) {
                    self.has_changed |= state.failure.as_ref() != Some(&cause);
                    state.failure = Some(cause);
                }
            }
            Message::Answered(scope) => {
                if let Some(state) = self.scopes.get_mut(&scope) {
                    self.has_changed |= state.failure.take().is_some();
                }
            }
        }
    }

    fn exists(&mut self, scope: &Scope, tree: Tree) {
        let Some(state) = self.scopes.get_mut(scope) else { return };
        let name = name(scope.kind, &tree);
        match &mut state.listing {
            Some(listing) => drop(listing.insert(name.clone())),
            None => state.failure = None,
        }
        state.names.insert(name.clone());
        let served = ApiObject { kind: scope.kind, tree };
        self.changes.insert(name, Some(FileState::ApiObject(Box::new(served))));
        self.has_changed = true;
    }

    fn list_ends(&mut self, scope: &Scope) {
        let Some(state) = self.scopes.get_mut(scope) else { return };
        if let Some(listed) = state.listing.take() {
            // Objects that are not in the list were deleted while there was no watch.
            let gone = state.names.difference(&listed).cloned();
            self.changes.extend(gone.map(|name| (name, None)));
            state.names = listed;
        }
        state.is_complete = true;
        state.was_listed = true;
        state.failure = None;
        self.has_changed = true;
    }

    /// Whether all expected lists are complete.
    pub fn is_complete(&self) -> bool {
        self.kinds_known && self.scopes.values().all(|state| state.is_complete)
    }

    /// What went wrong last, if the API server lets nothing be watched.
    pub fn outage(&self) -> Option<&str> {
        if self.silent_since.is_some() {
            return Some("requests get no answer");
        }
        let mut failures = self.scopes.values().map(|state| state.failure.as_deref());
        let first = failures.next()??;
        failures.all(|failure| failure.is_some()).then_some(first)
    }

    /// A snapshot, if something has changed since the last one. The first snapshot waits until all
    /// lists are complete. A later one does not wait for a kind that has just been installed: until
    /// its list is complete, it has no objects.
    pub fn take(&mut self, had_snapshot: bool) -> Option<Snapshot> {
        if !self.has_changed || !(had_snapshot || self.is_complete()) {
            return None;
        }
        self.has_changed = false;
        let mut snapshot = self.assembler.change(std::mem::take(&mut self.changes));
        self.keep_exclusions(&mut snapshot.observed);
        snapshot.observed.balancers_unknown = self.are_balancers_unknown();
        // If everything fails, that is one fault and not one for each kind.
        let failing = self.scopes.iter().filter(|_| self.outage().is_none());
        snapshot.problems.extend(failing.filter_map(|(scope, state)| {
            let cause = state.failure.as_ref()?;
            Some(Problem {
                level: Level::Warning,
                object: None,
                location: Some(Location { file: scope.kind.plural().into(), line: 0, column: 0 }),
                reason: Reason::Unreadable,
                message: format!(
                    "cannot watch {} in the API server: {cause}; the last state stays in force",
                    scope.kind.plural()
                ),
            })
        }));
        Some(snapshot)
    }

    /// Whether no list ever came of what tells which other load balancers run: then it is not known that
    /// there is none.
    fn are_balancers_unknown(&self) -> bool {
        let tells = |scope: &Scope| match scope.kind {
            Kind::DaemonSet => true,
            Kind::ConfigMap => scope.namespace.as_deref() == Some(CILIUM_NAMESPACE),
            _ => false,
        };
        self.scopes.iter().any(|(scope, state)| tells(scope) && !state.was_listed)
    }

    /// An API server that has just started refuses access until it has read the roles. Herald does
    /// without the ConfigMap where it may not read it; but an earlier process may have read it.
    fn keep_exclusions(&mut self, observed: &mut Observed) {
        let mut scopes = self.scopes.iter().filter(|(scope, _)| scope.kind == Kind::ConfigMap);
        if scopes.all(|(_, state)| state.failure.is_none()) {
            self.saved_exclusions = None;
        }
        let saved = self.saved_exclusions.iter().flat_map(|saved| &saved.0);
        let missing: Vec<_> =
            saved.filter(|saved| !observed.exclusions.0.contains(saved)).cloned().collect();
        observed.exclusions.0.extend(missing);
    }
}

/// The name that is used like a file name: `Kind namespace/name`.
fn name(kind: Kind, object: &Tree) -> String {
    let meta = object.field("metadata");
    let part = |field| meta.and_then(|meta| meta.field(field)?.text()).unwrap_or_default();
    match (kind.is_namespaced(), part("namespace")) {
        (true, namespace) if !namespace.is_empty() => {
            format!("{} {namespace}/{}", kind.name(), part("name"))
        }
        _ => format!("{} {}", kind.name(), part("name")),
    }
}

#[cfg(test)]
mod tests;
