//! An address for three real API servers. The first node has it alone, before the others are there. Then a
//! server is killed, one is frozen, and a node is cut off. Whoever asks anew gets an answer from another
//! server, what is connected to a living server stays connected, and the address has one voice all the time.

use std::io::{Read, Write};
use std::net::{IpAddr, SocketAddr, TcpStream};
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use herald_testbed::client::{self, Transport};
use herald_testbed::clock;
use herald_testbed::cluster::Change;
use herald_testbed::cluster::control_plane::{PORT, VIPS};
use herald_testbed::cluster::install::FIRST;
use herald_testbed::cluster::objects::{ECHO, POOL};
use herald_testbed::cluster::speakers::herald;
use herald_testbed::cluster::whole::Cluster;
use herald_testbed::e2e::in_cluster;
use herald_testbed::lab::addresses::{host, node_of, nodes};
use herald_testbed::lab::process::Process;
use herald_testbed::resolve::who_has;
use herald_testbed::sandbox::SCRATCH;
use herald_testbed::scenario::secret;
use herald_testbed::watch::{PACE, Watch};

const LIMIT: Duration = Duration::from_secs(120);
const ADDRESS: IpAddr = VIPS[0];
/// For so long two kernels have the address.
const BESIDE: Duration = Duration::from_secs(1);

#[test]
fn one_of_three_api_servers_serves_the_address_whatever_happens_to_the_others() -> anyhow::Result<()>
{
    in_cluster("manifests", |cluster| {
        let manifest = Command::new(herald()?).arg("static-pod").args(flags(3)?).output()?;
        let manifest = String::from_utf8(manifest.stdout)?;
        let dry_run = ["create", "--dry-run=server", "-f", "-"];
        cluster.wait("the API server takes the manifest", LIMIT, |cluster| {
            Ok(cluster.plane.kubectl(&dry_run, Some(&manifest)).ok())
        })?;

        // As with `kubeadm init`: the others do not exist yet.
        start_server(cluster, "n1")?;
        let mut all = vec![start(cluster, "n1", 3)?];
        let mut order = vec![holder(cluster, &["n1"])?];
        for node in ["n2", "n3"] {
            start_server(cluster, node)?;
            all.push(start(cluster, node, 3)?);
        }
        cluster.wait("all are ready to take over", LIMIT, |_| {
            let joined = all.iter().all(|it| it.output().contains("server=Ready"));
            Ok(joined.then_some(()))
        })?;
        // Herald for Services, on the same interfaces.
        cluster.change(Change::Start)?;
        cluster.apply(POOL)?;
        cluster.apply(ECHO)?;
        cluster.announced(2, LIMIT)?;
        let watch = Watch::start(&cluster.lab, &[ADDRESS], PACE)?;

        // Nobody who is connected to n1 notices that n3's server ends.
        let mut events = watch_config_maps(cluster, "first")?;
        cluster.plane.kill("kube-apiserver-n3")?;
        sees(cluster, &mut events, "first")?;

        cluster.plane.kill("kube-apiserver-n1")?;
        order.push(took_over(cluster, "a killed server", &["n2"])?);
        start_server(cluster, "n3")?;

        cluster.plane.signal("kube-apiserver-n2", libc::SIGSTOP)?;
        order.push(took_over(cluster, "a frozen server", &["n3"])?);
        cluster.plane.signal("kube-apiserver-n2", libc::SIGCONT)?;
        start_server(cluster, "n1")?;
        let mut events = watch_config_maps(cluster, "second")?;
        sees(cluster, &mut events, "second")?;

        cluster.lab.cut("n3")?;
        order.push(took_over(cluster, "a node that is cut off", &["n1", "n2"])?);
        cluster.lab.heal("n3")?;

        // Nobody decides on the node that answers, whose kernel still has the address.
        let hangs = order.last().context("nobody answered")?.clone();
        let others: Vec<_> = nodes().take(3).filter(|node| *node != hangs).collect();
        let place = nodes().position(|node| node == hangs).context("the lab has no such node")?;
        all[place].signal(libc::SIGSTOP)?;
        order.push(holder(cluster, &others.iter().map(String::as_str).collect::<Vec<_>>())?);
        clock::pause(BESIDE);
        all[place].signal(libc::SIGCONT)?;

        let order: Vec<_> = order.into_iter().map(Some).collect();
        watch.finish()?.heard.one_voice(ADDRESS, &order)?;
        // The node that has an address reaches it too, and so do the others.
        for client in nodes().take(3).chain(["c1".to_owned()]) {
            for vip in VIPS {
                cluster.wait(&format!("{client} is answered at {vip}"), LIMIT, |cluster| {
                    let is_answered = cluster.lab.netns(&client)?.inside(|| Ok(answers(vip)))?;
                    Ok(is_answered.then_some(()))
                })?;
            }
        }
        // The speakers serve their Services beside it.
        let service = SocketAddr::new(FIRST, 80);
        cluster.lab.netns("c1")?.inside(|| client::who(Transport::Tcp, service))?;
        Ok(())
    })
}

#[test]
fn either_of_two_nodes_takes_the_address_over() -> anyhow::Result<()> {
    in_cluster("manifests", |cluster| {
        let mut both = Vec::new();
        for node in ["n1", "n2"] {
            start_server(cluster, node)?;
            both.push(start(cluster, node, 2)?);
        }
        let mut order = vec![Some(holder(cluster, &["n1"])?)];
        let watch = Watch::start(&cluster.lab, &[ADDRESS], PACE)?;
        for (place, (lost, left)) in [("n1", "n2"), ("n2", "n1")].into_iter().enumerate() {
            cluster.wait("both vote", LIMIT, |_| {
                let log = both[1 - place].output();
                Ok((log.matches("voters=2").count() > place && log.contains("server=Ready"))
                    .then_some(()))
            })?;
            cluster.lab.cut(lost)?;
            order.push(Some(took_over(cluster, "one of two nodes is cut off", &[left])?));
            cluster.lab.heal(lost)?;
        }
        watch.finish()?.heard.one_voice(ADDRESS, &order)
    })
}

fn flags(count: usize) -> anyhow::Result<Vec<String>> {
    let key = secret("control-plane-key", "of the lab's control plane")?;
    let mut flags = vec![format!("--key-file={key}")];
    flags.extend(VIPS.map(|vip| format!("--vip={vip}")));
    for node in nodes().take(count) {
        let address = host(&node).context("the lab has no such node")?.v4();
        flags.push(format!("--node={node}={address}"));
    }
    Ok(flags)
}

fn start(cluster: &Cluster, node: &str, count: usize) -> anyhow::Result<Process> {
    let directory = Path::new(SCRATCH).join(node).join("control-plane");
    let mut command = Command::new(herald()?);
    command.arg("control-plane").args(flags(count)?).arg("--state-dir").arg(&directory);
    let log = Path::new(SCRATCH).join(format!("logs/herald-control-plane-{node}.log"));
    Process::start("herald control-plane", command, cluster.lab.netns(node)?, &log)
}

fn start_server(cluster: &mut Cluster, node: &str) -> anyhow::Result<()> {
    let name = format!("kube-apiserver-{node}");
    let netns = cluster.lab.netns(node)?.clone();
    cluster.plane.start_server_on(node, &netns)?;
    let address = host(node).context("the lab has no such node")?.v4();
    let ready = format!("https://{address}:{PORT}");
    cluster.wait(&format!("{name} is ready"), LIMIT, |cluster| {
        Ok(cluster.kubectl(&["--server", &ready, "get", "--raw", "/readyz"]).ok())
    })?;
    Ok(())
}

/// Whether an API server answers at an address, over a new connection.
fn answers(address: IpAddr) -> bool {
    let ask = || -> anyhow::Result<bool> {
        const SOON: Duration = Duration::from_millis(200);
        let mut stream = TcpStream::connect_timeout(&SocketAddr::new(address, PORT), SOON)?;
        stream.set_read_timeout(Some(SOON))?;
        // It says that it speaks TLS. A frozen one says nothing.
        stream.write_all(b"GET / HTTP/1.0\r\n\r\n")?;
        Ok(stream.read(&mut [0; 64])? > 0)
    };
    ask().unwrap_or(false)
}

/// Waits until clients are answered at the address, by one of these nodes, and returns it.
fn holder(cluster: &mut Cluster, able: &[&str]) -> anyhow::Result<String> {
    cluster.wait(&format!("one of {able:?} serves the address"), LIMIT, |cluster| {
        if !cluster.lab.netns("c1")?.inside(|| Ok(answers(ADDRESS)))? {
            return Ok(None);
        }
        // Not whose kernel has it: one that was cut off, or hangs, has it for longer.
        let said = who_has(&cluster.lab, ADDRESS)?;
        let node = said.first().and_then(|mac| node_of(*mac));
        Ok(node.filter(|node| able.contains(node)).map(str::to_owned))
    })
}

#[expect(clippy::disallowed_methods, reason = "measures real time")]
fn took_over(cluster: &mut Cluster, what: &str, able: &[&str]) -> anyhow::Result<String> {
    let begin = Instant::now();
    cluster.wait(&format!("an answer after {what}"), LIMIT, |cluster| {
        Ok(cluster.lab.netns("c1")?.inside(|| Ok(answers(ADDRESS)))?.then_some(()))
    })?;
    println!("{what}: a new connection was answered after {:?}", begin.elapsed());
    holder(cluster, able)
}

/// `kubectl get -w` through the address, on a client's machine.
fn watch_config_maps(cluster: &Cluster, name: &str) -> anyhow::Result<Process> {
    let server = format!("https://{ADDRESS}:{PORT}");
    let arguments = ["get", "configmaps", "-n", "default", "-w", "--server", &server];
    let log = Path::new(SCRATCH).join(format!("logs/watch-{name}.log"));
    let command = cluster.plane.kubectl_command(&arguments);
    Process::start("kubectl", command, cluster.lab.netns("c1")?, &log)
}

/// Makes an object, and waits until a watch that runs tells of it.
fn sees(cluster: &mut Cluster, events: &mut Process, name: &str) -> anyhow::Result<()> {
    cluster.wait("the watch has begun", LIMIT, |_| {
        Ok(events.output().contains("kube-root-ca.crt").then_some(()))
    })?;
    cluster.kubectl(&["create", "configmap", name, "-n", "default"])?;
    cluster.wait(&format!("the watch tells of {name}"), LIMIT, |_| {
        ensure!(events.status()?.is_none(), "the watch has ended: {}", events.output());
        Ok(events.output().contains(name).then_some(()))
    })
}
