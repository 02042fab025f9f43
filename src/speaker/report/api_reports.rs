//! Reports decisions to the API server (edge): the status of Services and pools while this node is
//! the allocator, and always ServiceL2Status and ConfigurationState about this node.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use herald_announcer::Conflict;
use herald_leader_election::{BootTime, clock};
use kube::client::ClientBuilder;
use kube::config::{KubeConfigOptions, Kubeconfig};
use kube::{Client, Config};
use tokio::sync::{oneshot, watch};
use tokio::task::JoinHandle;

use crate::kubernetes::report::{self, Component, Foreign, Held, Verdict};
use crate::kubernetes::token;
use crate::kubernetes::write::Write;
use crate::kubernetes::writer::{self, Wanted, WriteCounts};
use crate::observed::Observed;
use crate::source::Snapshot;
use crate::speaker::decide::Decision;
use crate::speaker::report::node_events::{self, DataPlaneState};
use crate::speaker::report::old_reports::{self, OwnNames, Present};

/// An API server that works answers a question within this time.
const FIRST_ANSWER: Duration = Duration::from_millis(500);
/// The time between two questions that got no answer.
const ASK_AGAIN: Duration = Duration::from_secs(30);

/// Gives the writer what is to be written.
pub(crate) struct ApiReports {
    /// The namespace of Herald's own objects.
    namespace: String,
    node: String,
    wanted: watch::Sender<Arc<Wanted>>,
    counts: WriteCounts,
    /// The names of ServiceL2Status objects that an earlier process left, once they are known.
    left_behind: oneshot::Receiver<BTreeSet<String>>,
    own_names: OwnNames,
    /// What there is in the cluster, while this node is the allocator.
    present: watch::Sender<Option<Present>>,
    /// Since when each VIP is announced.
    since: BTreeMap<IpAddr, String>,
    verdict: Verdict,
    /// How many Services had addresses in the last report.
    assigned: Option<usize>,
}

/// How a cluster is reached.
pub(crate) struct ApiServer {
    pub client: Client,
    /// The address, if it is known by that and not by a name.
    pub address: Option<IpAddr>,
    /// A number that differs between clusters: each has its own certificates.
    pub cluster: u32,
}

/// The cluster that `kubeconfig` names, or the one this process runs in.
///
/// # Errors
///
/// If the file cannot be read, or there is neither a file nor a cluster around us.
pub(crate) async fn api_server(kubeconfig: Option<&Path>) -> anyhow::Result<ApiServer> {
    let config = match kubeconfig {
        Some(path) => {
            let file = Kubeconfig::read_from(path)
                .with_context(|| format!("cannot read the kubeconfig {}", path.display()))?;
            Config::from_custom_kubeconfig(file, &KubeConfigOptions::default())
                .await
                .with_context(|| format!("cannot use the kubeconfig {}", path.display()))?
        }
        None => Config::incluster()
            .context("this is no pod of a cluster; give --source DIR, or --kubeconfig FILE")?,
    };
    let mut config = ending_when_silent(config, SILENCE);
    let host = config.cluster_url.host().unwrap_or_default();
    let address = host.trim_matches(['[', ']']).parse().ok();
    let cluster = cluster(&config);
    let token_file = config.auth_info.token_file.take();
    let builder =
        ClientBuilder::try_from(config).context("cannot make a client for the API server")?;
    let client = match token_file {
        Some(file) => builder.with_layer(&token::layer(file.into())).build(),
        None => builder.build(),
    };
    Ok(ApiServer { client, address, cluster })
}

fn cluster(config: &Config) -> u32 {
    let mut sum = crc32fast::Hasher::new();
    sum.update(config.cluster_url.to_string().as_bytes());
    config.root_cert.iter().flatten().for_each(|certificate| sum.update(certificate));
    sum.finalize()
}

/// On every watch the API server sends a bookmark each minute, if nothing else. So a connection on
/// which nothing came for longer is dead, and its watch must begin anew on another.
const SILENCE: Duration = Duration::from_secs(90);

/// Ends connections on which nothing has come for so long since a request was sent.
fn ending_when_silent(config: Config, after: Duration) -> Config {
    let mut config = config;
    config.read_timeout = Some(after);
    config.reset_reader_on_write = true;
    config
}

impl ApiReports {
    /// Starts the writer.
    pub(crate) async fn start(
        client: Client,
        namespace: &str,
        node: &str,
        deadline: watch::Receiver<Option<BootTime>>,
    ) -> (Self, JoinHandle<()>) {
        let (found, left_behind) = oneshot::channel();
        let reading =
            read_left_behind(client.clone(), namespace.to_owned(), node.to_owned(), found);
        let mut reading = Box::pin(reading);
        // While the API server is away, the speaker must not wait for it.
        let is_known = tokio::time::timeout(FIRST_ANSWER, &mut reading).await.is_ok();
        // Before the first decision it is not known whether the configuration is valid.
        let verdict = Verdict::unknown(&writer::now_text());
        let state = report::configuration(Component::Speaker(node), namespace, &verdict);
        let first = Wanted { node: vec![state], ..Wanted::default() };
        let (wanted, receiver) = watch::channel(Arc::new(first));
        let counts = WriteCounts::default();
        let (present, known) = watch::channel(None);
        let deleting = old_reports::delete(client.clone(), namespace.to_owned(), known);
        let writing = writer::start(client, receiver, deadline, counts.clone());
        let task = tokio::spawn(async move {
            let reading = async {
                if !is_known {
                    reading.await;
                }
                std::future::pending::<()>().await;
            };
            tokio::select! {
                () = reading => {}
                () = deleting => {}
                ended = writing => if let Err(error) = ended {
                    tracing::error!(%error, "the writer crashed");
                }
            }
        });
        let (namespace, node) = (namespace.to_owned(), node.to_owned());
        (
            Self {
                namespace,
                node,
                wanted,
                counts,
                left_behind,
                own_names: OwnNames::default(),
                present,
                since: BTreeMap::new(),
                verdict,
                assigned: None,
            },
            task,
        )
    }

    /// For the report's counters.
    pub(crate) fn counters(&self) -> [(String, u64); 2] {
        let Self { counts, .. } = self;
        [("api_updates", counts.updates()), ("api_update_errors", counts.errors())]
            .map(|(name, count)| (name.to_owned(), count))
    }

    /// Whether the last report had writes of the allocator.
    pub(crate) fn allocates(&self) -> bool {
        !self.wanted.borrow().allocator.is_empty()
    }

    /// Gives the writer what follows from a decision.
    pub(crate) fn report(
        &mut self,
        snapshot: &Snapshot,
        decision: &Decision,
        conflicts: &BTreeMap<IpAddr, Conflict>,
        data_plane: &DataPlaneState,
    ) {
        let now = writer::now_text();
        self.verdict = self.verdict.next(&snapshot.problems, &now);
        let observed = &snapshot.observed;
        let mut allocator = Vec::new();
        if let Some(plan) = &decision.plan {
            allocator = report::writes(observed, plan, &now);
            allocator.extend(report::policies(observed, &snapshot.problems, &now));
            allocator.extend(report::faults(observed, &snapshot.problems));
            allocator.extend(report::unannounced(observed, &decision.vips));
            let controller = Component::Controller;
            allocator.push(report::configuration(controller, &self.namespace, &self.verdict));
        }
        let held = self.held(decision, &now);
        let mut node = self.announced(observed, &held);
        self.tell_present(snapshot, decision);
        let foreign = conflicts.iter().map(|(vip, found)| (*vip, foreign(found))).collect();
        node.extend(report::conflicts(&self.node, observed, &decision.vips, &foreign));
        node.extend(node_events::events(&self.node, data_plane));
        node.extend(node_events::ignored_label(&self.node, &snapshot.problems));
        let speaker = Component::Speaker(&self.node);
        node.push(report::configuration(speaker, &self.namespace, &self.verdict));
        // Services are getting addresses, from this allocator or from one on another node.
        let has_more = decision.current.len() > self.assigned.unwrap_or(usize::MAX);
        self.assigned = Some(decision.current.len());
        let changes = decision.plan.iter().flat_map(|plan| &plan.changes);
        let is_busy = has_more || changes.into_iter().any(|change| change.to.is_some());
        self.wanted.send_replace(Arc::new(Wanted { allocator, node, is_busy }));
    }

    /// What this node announces, and the end of what it announced before.
    fn announced(&mut self, observed: &Observed, held: &BTreeMap<IpAddr, Held>) -> Vec<Write> {
        let now = clock::boot_now();
        if let Ok(names) = self.left_behind.try_recv() {
            self.own_names.add(names, now);
        }
        let known = self.own_names.all(now);
        let writes = report::announced(&self.node, &self.namespace, observed, held, &known);
        let names = writes.iter().filter_map(|write| match write {
            Write::Own { target, .. } => Some(target.name.clone()),
            _ => None,
        });
        self.own_names.add(names, now);
        writes
    }

    /// Has reports about what is gone deleted, when Nodes come or go.
    fn tell_present(&self, snapshot: &Snapshot, decision: &Decision) {
        let is_certain = decision.allocates && !snapshot.is_saved();
        let present = is_certain.then(|| Present::of(&snapshot.observed));
        self.present.send_if_modified(|known| {
            let has_changed =
                known.as_ref().map(Present::nodes) != present.as_ref().map(Present::nodes);
            *known = present;
            has_changed
        });
    }

    fn held(&mut self, decision: &Decision, now: &str) -> BTreeMap<IpAddr, Held> {
        let announced = &decision.announced.vips;
        self.since.retain(|vip, _| announced.contains_key(vip));
        let mut held = BTreeMap::new();
        for (vip, interfaces) in announced {
            let since = self.since.entry(*vip).or_insert_with(|| now.to_owned()).clone();
            let mac = |name: &String| {
                let ours = decision.facts.interfaces.iter().find(|ours| ours.name == *name);
                (name.clone(), ours.map(|ours| ours.mac.clone()))
            };
            let wanted = decision.vips.get(vip);
            let services = wanted.map(|wanted| wanted.services.clone()).unwrap_or_default();
            let interfaces = interfaces.iter().map(mac).collect();
            held.insert(*vip, Held { services, interfaces, since });
        }
        held
    }
}

/// Asks until there is an answer.
async fn read_left_behind(
    client: Client,
    namespace: String,
    node: String,
    names: oneshot::Sender<BTreeSet<String>>,
) {
    loop {
        match writer::left_behind(client.clone(), &namespace, &node).await {
            Ok(mut found) => {
                found.retain(|name| old_reports::is_heralds(name));
                return drop(names.send(found));
            }
            Err(error) => tracing::debug!(%error, "cannot read what an earlier speaker reported"),
        }
        tokio::time::sleep(ASK_AGAIN).await;
    }
}

fn foreign(found: &Conflict) -> Foreign {
    Foreign {
        mac: found.mac.to_string(),
        interface: found.interface.clone(),
        state: found.state.label(),
    }
}

#[cfg(test)]
mod tests {
    use futures_util::StreamExt;
    use k8s_openapi::api::core::v1::Service;
    use kube::Api;
    use kube::api::WatchParams;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;

    /// A server that begins to answer a watch, and then its machine is gone.
    #[tokio::test]
    async fn a_watch_ends_on_which_nothing_comes() {
        const HEAD: &[u8] = b"HTTP/1.1 200 OK\r\nContent-Type: application/json\r\n\
                              Transfer-Encoding: chunked\r\n\r\n";
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let server = tokio::spawn(async move {
            let (mut stream, _) = listener.accept().await.unwrap();
            let _ = stream.read(&mut [0; 4096]).await.unwrap();
            stream.write_all(HEAD).await.unwrap();
            std::future::pending::<()>().await;
        });
        let config = ending_when_silent(Config::new(url.parse().unwrap()), Duration::from_secs(1));
        let services = Api::<Service>::all(Client::try_from(config).unwrap());
        let events = services.watch(&WatchParams::default(), "0").await.unwrap();
        let mut events = Box::pin(events);
        let next = tokio::time::timeout(Duration::from_secs(60), events.next());
        let next = next.await.expect("the watch goes on for ever");
        assert!(next.is_none_or(|event| event.is_err()));
        server.abort();
    }
}
