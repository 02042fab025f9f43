//! Combines all files: decides which content is in force, and builds the snapshot.
//!
//! If a file becomes invalid or unreadable, or is in conflict with another one, its last good
//! content stays in force, and a problem reports this. Other files are not affected. A file that
//! was never valid has no effect. Of two files in conflict, the one that changed last is rejected.
//! If both changed at the same time, it is the one with the later name. The objects of a deleted
//! file are deleted too.
//!
//! This is pure: `directory` reads the bytes. Bytes that have not changed are not parsed again.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use super::conflicts::Index;
use super::defaults;
use super::file::{self, Content, of_whole_file};
use super::object::{Kind, LocatedObject, Object, ObjectKey, location};
use super::outdated::Outdated;
use super::pool_overlap;
use super::readiness::Readiness;
use super::tree::Tree;
use super::weights::Weights;
use crate::observed::{InvalidObject, Observed, ServiceName};
use crate::problem::{Level, Problem, Reason};

/// What was found when a file was read.
#[derive(Clone, Debug, PartialEq)]
pub enum FileState {
    Bytes(Vec<u8>),
    /// The file exists but could not be read. The text says what was attempted and what went wrong.
    Unreadable(String),
    /// The file exists but is too large. This is its size in bytes.
    TooLarge(u64),
    /// An object of an API server, in place of a file.
    ApiObject(Box<ApiObject>),
}

/// An object of an API server. It is treated like a file with one object.
#[derive(Clone, Debug, PartialEq)]
pub struct ApiObject {
    pub kind: Kind,
    /// Its content.
    pub tree: Tree,
}

/// The observed state of the cluster, and the problems of the input.
#[derive(Clone, Debug, Default, PartialEq, serde::Serialize)]
pub struct Snapshot {
    /// The state that is in force.
    pub observed: Observed,
    /// Problems, sorted by location.
    pub problems: Vec<Problem>,
    /// How many files there are.
    pub files: usize,
    /// How many objects are in force.
    pub objects: usize,
    /// How old the state is, while the API server does not answer.
    #[serde(skip)]
    pub outdated: Option<Outdated>,
}

impl Snapshot {
    /// Whether an earlier speaker read the state, and nobody since.
    pub fn is_saved(&self) -> bool {
        self.outdated.as_ref().is_some_and(|outdated| outdated.is_saved)
    }
}

/// The operator's settings for reading the input.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Options {
    /// Whether nodes take part although a label excludes them from external load balancers.
    pub ignores_exclude_label: bool,
}

/// Keeps the last good state of every file.
#[derive(Debug, Default)]
pub struct Assembler {
    options: Options,
    files: BTreeMap<String, TrackedFile>,
    index: Index,
    readiness: Readiness,
    weights: Weights,
    /// Whether any object is from an API server. Then a cluster without a pool may be one that
    /// another load balancer serves.
    is_served: bool,
    /// Whether there has been a pool since the start.
    had_pool: bool,
    /// Files with valid content that is in conflict with others, and so not in force.
    waiting: BTreeSet<String>,
    /// The last snapshot. Most changes are of endpoints alone, and the next snapshot differs in little.
    last: Option<Snapshot>,
}

#[derive(Debug)]
struct TrackedFile {
    /// What was found at the last read, to notice changes. `None` for an object of an API server,
    /// to save memory.
    state: Option<FileState>,
    /// For an object of an API server, its kind. A file may contain objects of any kind.
    kind: Option<Kind>,
    /// For a Service of an API server, its name and the addresses in its status. They are needed if
    /// the rest of the Service cannot be read.
    reported: Option<(ServiceName, Vec<IpAddr>)>,
    /// For a Cilium policy of an API server, its name and conditions, even if the policy is
    /// invalid.
    policy: Option<Box<(String, Vec<serde_json::Value>)>>,
    /// For a configuration object of an API server, its identity and what else Events need.
    subject: Option<Box<(ObjectKey, InvalidObject)>>,
    newest: Result<Arc<Content>, Vec<Problem>>,
    in_force: Option<Arc<Content>>,
    conflicts: Vec<Problem>,
}

impl TrackedFile {
    /// New valid content that is not in force yet.
    fn pending(&self) -> Option<&Arc<Content>> {
        let newest = self.newest.as_ref().ok()?;
        let in_force = self.in_force.as_ref();
        (!in_force.is_some_and(|in_force| Arc::ptr_eq(in_force, newest))).then_some(newest)
    }

    fn is_rejected(&self) -> bool {
        self.newest.is_err() || !self.conflicts.is_empty()
    }

    /// The configuration object of an API server, if its newest version is rejected.
    fn invalid_object(&self) -> Option<(ObjectKey, InvalidObject)> {
        let (key, subject) = self
            .subject
            .as_deref()
            .filter(|(key, _)| key.kind.is_configuration() && self.is_rejected())?;
        Some((key.clone(), InvalidObject { kept: self.in_force.is_some(), ..subject.clone() }))
    }

    /// The Service of an EndpointSlice in force, if the file has no other object and no problem.
    fn only_slice(&self) -> Option<&ServiceName> {
        let is_of_slice = self.kind == Some(Kind::EndpointSlice) && !self.is_rejected();
        let content = self.in_force.as_ref().filter(|it| is_of_slice && it.problems.is_empty())?;
        match &content.objects[..] {
            [LocatedObject { object: Object::Endpoints { service, .. }, .. }] => Some(service),
            _ => None,
        }
    }

    fn objects_in_force(&self) -> &[LocatedObject] {
        self.in_force.as_ref().map_or(&[], |content| &content.objects)
    }
}

impl ApiObject {
    fn reported(&self) -> Option<(ServiceName, Vec<IpAddr>)> {
        if self.kind != Kind::Service {
            return None;
        }
        let meta = self.tree.field("metadata")?;
        let name = ServiceName::new(meta.field("namespace")?.text()?, meta.field("name")?.text()?);
        let balancer = self.tree.field("status")?.field("loadBalancer")?;
        let ingress = balancer.field("ingress")?.items()?.iter();
        let addresses = ingress.filter_map(|it| it.field("ip")?.text()?.parse().ok()).collect();
        Some((name, addresses))
    }

    fn policy(&self) -> Option<(String, Vec<serde_json::Value>)> {
        if self.kind != Kind::CiliumPolicy {
            return None;
        }
        let name = self.tree.field("metadata")?.field("name")?.text()?.to_owned();
        let status = self.tree.field("status");
        let conditions = status.and_then(|it| it.field("conditions")?.items());
        Some((name, conditions.unwrap_or_default().iter().map(Tree::to_json).collect()))
    }

    /// Its identity and what else Events need.
    fn subject(&self) -> Option<(ObjectKey, InvalidObject)> {
        let Self { kind, tree } = self;
        let stated = tree.field("apiVersion")?.text()?;
        let meta = tree.field("metadata")?;
        let text = |field: &str| Some(meta.field(field)?.text()?.to_owned());
        let name = text("name")?;
        let namespace = text("namespace").filter(|_| kind.is_namespaced()).unwrap_or_default();
        let object = InvalidObject {
            api_version: kind.api_versions().iter().find(|known| **known == stated)?,
            uid: text("uid")?,
            kept: false,
        };
        Some((ObjectKey { kind: *kind, namespace, name }, object))
    }
}

impl Assembler {
    /// With other options than the default ones.
    pub fn new(options: Options) -> Self {
        Self { options, ..Self::default() }
    }

    /// Goes on from a state that an earlier process read: what becomes unready or invalid together
    /// is judged as if this process had seen the state before.
    pub fn resume(&mut self, observed: &Observed) {
        let mut observed = observed.clone();
        self.had_pool |= !observed.pools.is_empty();
        // The problem is about a state that is in force already.
        let _ = self.readiness.keep(&mut observed);
        self.weights.keep(&mut observed.nodes);
    }

    /// Whether these files are the same as at the last update. Then another update would change
    /// nothing.
    pub fn has_seen(&self, files: &BTreeMap<String, FileState>) -> bool {
        let tracked = self.files.iter().map(|(name, tracked)| (name, tracked.state.as_ref()));
        tracked.eq(files.iter().map(|(name, state)| (name, Some(state))))
    }

    /// Replaces the state of all files. Files that are not in the map were deleted.
    pub fn update(&mut self, files: BTreeMap<String, FileState>) -> Snapshot {
        let gone = self.files.keys().filter(|name| !files.contains_key(*name)).cloned();
        let mut changes: BTreeMap<_, _> = gone.map(|name| (name, None)).collect();
        changes.extend(files.into_iter().map(|(name, state)| (name, Some(state))));
        self.change(changes)
    }

    /// Applies changes to some files. `None` means that the file was deleted.
    pub fn change(&mut self, changes: BTreeMap<String, Option<FileState>>) -> Snapshot {
        let changed: BTreeSet<String> = changes.keys().cloned().collect();
        let slices_before = self.only_slices(&changed);
        let waiting_before = self.waiting.clone();
        for (name, _) in changes.iter().filter(|(_, state)| state.is_none()) {
            if let Some(tracked) = self.files.remove(name) {
                self.index.remove(tracked.objects_in_force());
            }
        }
        for (name, state) in changes {
            if let Some(state) = state {
                self.read(name, state);
            }
        }
        self.accept_pending(&changed);
        let slices = slices_before.zip(self.only_slices(&changed));
        let is_waiting_new = self.waiting != waiting_before;
        let snapshot = match (slices, self.last.take()) {
            (Some((before, after)), Some(last)) if !is_waiting_new => {
                let objects = last.objects - before.len() + after.len();
                let services = before.into_iter().chain(after).collect();
                self.with_endpoints(Snapshot { objects, ..last }, &services)
            }
            _ => self.snapshot(),
        };
        self.last = Some(snapshot.clone());
        snapshot
    }

    /// The Services of these files, if each of them has an EndpointSlice and nothing else.
    fn only_slices(&self, files: &BTreeSet<String>) -> Option<Vec<ServiceName>> {
        let known = files.iter().filter_map(|name| self.files.get(name));
        known.map(|tracked| tracked.only_slice().cloned()).collect()
    }

    /// Puts in force what has changed or waits, as far as there is no conflict.
    fn accept_pending(&mut self, changed: &BTreeSet<String>) {
        let created = |name: &String| Some(self.files.get(name)?.pending()?.created());
        let mut pending: Vec<_> = self
            .waiting
            .union(changed)
            .filter_map(|name| Some((created(name)?, name.clone())))
            .collect();
        // Objects of an API server are accepted in the order of their creation, whatever their
        // names are.
        pending.sort();
        let pending: Vec<_> = pending.into_iter().map(|(_, name)| name).collect();
        self.waiting.clear();
        if !self.accept_together(&pending) {
            self.waiting = self.accept_one_by_one(pending).into_iter().collect();
        }
    }

    fn read(&mut self, name: String, state: FileState) {
        let known = self.files.get_mut(&name);
        if known.as_ref().is_some_and(|tracked| tracked.state.as_ref() == Some(&state)) {
            return;
        }
        let (mut kind, mut reported, mut policy, mut subject) = (None, None, None, None);
        let newest = match &state {
            FileState::Bytes(bytes) => file::parse(&name, bytes),
            FileState::Unreadable(message) => {
                Err(vec![of_whole_file(&name, Reason::Unreadable, message.clone())])
            }
            FileState::TooLarge(bytes) => {
                let message =
                    format!("{bytes} bytes long; expected at most {}", file::MAX_FILE_BYTES);
                Err(vec![of_whole_file(&name, Reason::TooLarge, message)])
            }
            FileState::ApiObject(object) => {
                self.is_served = true;
                kind = Some(object.kind);
                reported = object.reported();
                policy = object.policy().map(Box::new);
                subject = object.subject().map(Box::new);
                file::api_object(&name, &object.tree)
            }
        };
        let state = (!matches!(state, FileState::ApiObject(_))).then_some(state);
        let in_force = known.and_then(|tracked| tracked.in_force.clone());
        let newest = newest.map(Arc::new);
        self.files.insert(
            name,
            TrackedFile {
                state,
                kind,
                reported,
                policy,
                subject,
                newest,
                in_force,
                conflicts: Vec::new(),
            },
        );
    }

    /// Puts the new content of all files in force at once, if this causes no conflict. So an object
    /// can also move from one file to another.
    fn accept_together(&mut self, pending: &[String]) -> bool {
        let Self { files, index, .. } = self;
        let of = |name| {
            files
                .get(name)
                .map_or((&[][..], None), |it: &TrackedFile| (it.objects_in_force(), it.pending()))
        };
        pending.iter().for_each(|name| index.remove(of(name).0));
        for (at, name) in pending.iter().enumerate() {
            let Some(content) = of(name).1 else { continue };
            if index.add(name, &content.objects).is_err() {
                let added = pending[..at].iter().filter_map(|name| of(name).1);
                added.for_each(|content| index.remove(&content.objects));
                // The old content was in force without conflicts, so it can always be added again.
                let restored = pending.iter().all(|name| index.add(name, of(name).0).is_ok());
                debug_assert!(restored);
                return false;
            }
        }
        for name in pending {
            let Some(tracked) = files.get_mut(name) else { continue };
            tracked.in_force = tracked.pending().cloned();
            tracked.conflicts.clear();
        }
        true
    }

    /// Puts new content in force file by file, and repeats this until nothing changes. One file may
    /// need addresses that another one releases. Returns the files that are in conflict.
    fn accept_one_by_one(&mut self, mut pending: Vec<String>) -> Vec<String> {
        loop {
            let before = pending.len();
            pending.retain(|name| !self.accept(name));
            if pending.len() == before {
                return pending;
            }
        }
    }

    fn accept(&mut self, name: &str) -> bool {
        let Some(tracked) = self.files.get_mut(name) else { return true };
        let Some(content) = tracked.pending().cloned() else { return true };
        self.index.remove(tracked.objects_in_force());
        match self.index.add(name, &content.objects) {
            Ok(()) => {
                tracked.in_force = Some(content);
                tracked.conflicts.clear();
                true
            }
            Err(conflicts) => {
                tracked.conflicts = conflicts;
                // The old content was in force without conflicts, and nothing has been added since.
                let restored = self.index.add(name, tracked.objects_in_force());
                debug_assert!(restored.is_ok());
                false
            }
        }
    }

    /// The next snapshot after one from which it differs in nothing but endpoints of these Services.
    fn with_endpoints(&mut self, last: Snapshot, services: &BTreeSet<ServiceName>) -> Snapshot {
        let mut snapshot = Snapshot { files: self.files.len(), ..last };
        let endpoints = &mut *snapshot.observed.endpoints;
        for service in services {
            match self.index.slices.endpoints_of(service) {
                Some(all) => drop(endpoints.insert(service.clone(), all)),
                None => drop(endpoints.remove(service)),
            }
        }
        self.readiness.keep_changed(&mut snapshot.observed, services);
        snapshot
    }

    fn snapshot(&mut self) -> Snapshot {
        let mut snapshot = Snapshot { files: self.files.len(), ..Snapshot::default() };
        for (name, tracked) in &self.files {
            snapshot.problems.extend(problems_of(name, tracked));
            let may_hide = |is_meant| may_hide(tracked, is_meant);
            snapshot.observed.services_incomplete |= may_hide(|kind| kind == Kind::Service);
            snapshot.observed.pools_incomplete |= may_hide(Kind::is_pool);
            snapshot.observed.advertisements_incomplete |= may_hide(Kind::is_advertisement);
            if tracked.in_force.is_none() {
                snapshot.observed.unreadable_services.extend(tracked.reported.clone());
            }
            snapshot.observed.policies.extend(tracked.policy.as_deref().cloned());
            snapshot.observed.invalid_objects.extend(tracked.invalid_object());
            for placed in tracked.objects_in_force() {
                snapshot.objects += 1;
                insert(&mut snapshot.observed, &placed.key, &placed.object);
            }
        }
        snapshot.observed.endpoints = self.index.slices.endpoints().into();
        if self.options.ignores_exclude_label {
            snapshot.observed.nodes.values_mut().for_each(|node| node.excluded = false);
        }
        snapshot.problems.extend(defaults::all_excluded(&mut snapshot.observed));
        defaults::note_kube_vip(&mut snapshot.observed);
        snapshot.problems.extend(defaults::other_balancers(&snapshot.observed));
        snapshot.problems.extend(self.readiness.keep(&mut snapshot.observed));
        self.weights.keep(&mut snapshot.observed.nodes);
        snapshot.problems.extend(pool_overlap::set_conflicts(&mut snapshot.observed.pools));
        self.had_pool |= !snapshot.observed.pools.is_empty();
        // In a cluster that never had a pool, the addresses of Services are from another load
        // balancer.
        snapshot.observed.pools_incomplete |= self.is_served && !self.had_pool;
        for (name, tracked) in &self.files {
            let references = unknown_references(name, tracked, &snapshot.observed);
            snapshot.problems.extend(references);
        }
        let warned = snapshot.problems.iter().filter(|problem| problem.level == Level::Warning);
        let files = warned.filter_map(|problem| self.files.get(&problem.location.as_ref()?.file));
        snapshot.observed.warned_objects =
            files.filter_map(|it| it.subject.as_deref().cloned()).collect();
        snapshot.problems.sort_by(|a, b| (&a.location, a.level).cmp(&(&b.location, b.level)));
        snapshot
    }
}

fn problems_of(name: &str, tracked: &TrackedFile) -> Vec<Problem> {
    let mut problems = match &tracked.newest {
        Ok(content) => content.problems.clone(),
        Err(problems) => problems.clone(),
    };
    problems.extend(tracked.conflicts.iter().cloned());
    if tracked.is_rejected() && tracked.in_force.is_some() {
        let objects = tracked.objects_in_force().len();
        problems.push(Problem {
            level: Level::Warning,
            object: None,
            location: Some(location(name, Default::default())),
            reason: Reason::LastGoodKept,
            message: format!("the last good content stays in force ({objects} objects)"),
        });
    }
    problems
}

/// Whether the file may contain an object of such a kind that is not in force in any version.
fn may_hide(tracked: &TrackedFile, is_meant: fn(Kind) -> bool) -> bool {
    tracked.in_force.is_none() && tracked.kind.is_none_or(is_meant)
}

fn insert(observed: &mut Observed, key: &ObjectKey, object: &Object) {
    match object {
        Object::Pool { pool, .. } => {
            observed.pools.insert(pool.name.clone(), (**pool).clone());
        }
        Object::Advertisement(announced) => {
            observed.advertisements.insert(announced.name.clone(), (**announced).clone());
        }
        Object::Service(service) => {
            observed.services.insert(service.name.clone(), Arc::clone(service));
        }
        // The index has them by Service.
        Object::Endpoints { .. } => {}
        Object::Node(node) => {
            observed.nodes.insert(node.name.clone(), (**node).clone());
        }
        Object::Namespace { name, labels } => {
            observed.namespaces.insert(name.clone(), labels.clone());
        }
        Object::Route(route) => {
            observed.routes.insert(key.clone(), (**route).clone());
        }
        Object::Exclusions(exclusions) => {
            observed.exclusions.0.extend(exclusions.0.iter().cloned());
        }
        Object::OtherBalancer(other) => {
            observed.other_balancers.insert(key.clone(), (**other).clone());
        }
        Object::Cilium(other, ipam) => {
            observed.cilium_ipam = *ipam;
            observed.other_balancers.insert(key.clone(), (**other).clone());
        }
    }
}

fn unknown_references(file: &str, tracked: &TrackedFile, observed: &Observed) -> Vec<Problem> {
    let mut problems = Vec::new();
    for placed in tracked.objects_in_force() {
        let Object::Advertisement(announced) = &placed.object else { continue };
        for pool in announced.pools.iter().filter(|pool| !observed.pools.contains_key(*pool)) {
            let message = format!(
                "spec.ipAddressPools: {pool:?}: no such pool; expected the name of an IPAddressPool"
            );
            let (level, reason) = (Level::Warning, Reason::UnknownReference);
            problems.push(placed.problem(level, file, placed.position, reason, message));
        }
    }
    problems
}

#[cfg(test)]
mod tests;
