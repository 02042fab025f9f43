//! Whether a connection lives as long as its pod: two thousand of them, busy and silent, while pods come
//! and go, fail their probes and are replaced, addresses move and speakers restart, as a seed decides
//! ([`plan`]). Speakers forget after ten seconds what they remember for a quarter of an hour elsewhere, so
//! that a minute shows what a day would.
//!
//! A connection is lost if it ends, is answered by another pod or not at all although its pod lives. UDP
//! from a constant port is a connection too; it may leave a pod that fails its probes.

mod connections;
mod fates;
mod plan;
mod pods;
mod proxy;
mod stage;

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::net::{IpAddr, SocketAddr};
use std::time::{Duration, Instant};

use anyhow::ensure;

use self::connections::{Connections, Kind, Loss, Seen};
use self::fates::Fates;
use self::plan::Plan;
pub use self::proxy::Proxies;
use self::stage::Stage;
use crate::client::Transport;
use crate::clock;
use crate::flows::many_files;
use crate::lab::addresses::host;
use crate::random::Random;
use crate::scenario::{Scenario, service};

/// Connections of each family and kind to the usual Service.
const EACH: u16 = 300;
/// Clients of each family of the Service that keeps each of them with a pod, and how many connections of
/// each kind such a client has.
const CLIENTS: u8 = 10;
const EACH_CLIENT: u16 = 5;
/// UDP flows have the ports from here on, which the system gives to nobody.
const PORTS: u16 = 20_000;
/// Time between two questions of a busy connection.
const BUSY: Duration = Duration::from_secs(1);
/// A silent one is asked so many times, and at the end.
const QUESTIONS: u32 = 2;
/// Between two changes: so little that the first is still remembered, or so much that it is forgotten.
const RESTS: [Duration; 4] =
    [Duration::ZERO, Duration::from_millis(300), Duration::from_secs(1), Duration::from_secs(3)];
/// So long before the first loss its reason is looked for.
const BEFORE: Duration = Duration::from_secs(15);

/// Keeps two thousand connections for so long. With `proxies` they carry them, and what is lost is only told.
///
/// # Errors
///
/// If one was lost: when, which, and what happened before; or if something else went wrong.
pub fn run(
    scenario: &mut Scenario,
    time: Duration,
    seed: u64,
    proxies: Option<Proxies>,
) -> anyhow::Result<()> {
    let is_compared = proxies.is_some();
    // For the pods as well, which are started from here.
    many_files()?;
    let (fates, mut plan, mut random) = (Fates::default(), Plan::of(seed), Random::new(seed));
    let mut stage = Stage::build(scenario, &fates, plan.pods(), proxies)?;
    let kinds = kinds(&stage, time / (QUESTIONS + 1))?;
    let count = kinds.len();
    let connections = Connections::open(stage.scenario.lab.netns("c1")?, kinds, &fates)?;
    let begun = clock::now();
    let (mut changes, mut most) = (0, 0);
    while begun.elapsed() < time {
        stage.carry_out(plan.change())?;
        changes += 1;
        most = most.max(plan.pods());
        clock::pause(random.one_of(&RESTS));
    }
    let seen = connections.finish()?;
    println!("seed {seed}: {count} connections for {:.0?}, {changes} changes", begun.elapsed());
    println!("up to {most} pods; {}", summary(&seen));
    for (transport, times) in &mut stage.reached {
        times.sort_unstable();
        let (middle, last) = (times[times.len() / 2], times[times.len() - 1]);
        println!(
            "new pods had a new connection over {transport} after {middle:.0?}, {last:.0?} at most"
        );
    }
    ensure!(is_compared || seen.lost.is_empty(), "{}", told(&seen.lost, &stage.journal));
    Ok(())
}

/// All connections there are to be. Silent ones are asked once in so much time.
fn kinds(stage: &Stage<'_>, silence: Duration) -> anyhow::Result<Vec<Kind>> {
    let client = host("c1").ok_or_else(|| anyhow::anyhow!("no client"))?;
    let netns = stage.scenario.lab.netns("c1")?;
    let mut kinds = Vec::new();
    for (vip, own) in stage.vips.iter().zip([IpAddr::from(client.v4()), client.v6().into()]) {
        for number in 0..EACH {
            kinds.push(kind(*vip, Transport::Tcp, (own, 0), BUSY, "busy"));
            kinds.push(kind(*vip, Transport::Tcp, (own, 0), silence, "silent"));
            kinds.push(kind(*vip, Transport::Udp, (own, PORTS + number), BUSY, "busy"));
        }
    }
    for number in 0..CLIENTS {
        let own = [format!("192.168.1.{}", 101 + number), format!("fd00:1::1:{number}")];
        // Nobody but who asks for it gets such an address.
        netns.ip(&format!(
            "addr add {}/24 dev eth0\naddr add {}/64 dev eth0 nodad preferred_lft 0\n",
            own[0], own[1]
        ))?;
        for (vip, own) in stage.vips[2..].iter().zip(own) {
            let own = (own.parse()?, 0);
            for _ in 0..EACH_CLIENT {
                kinds.push(kind(*vip, Transport::Tcp, own, BUSY, "busy, with affinity"));
                kinds.push(kind(*vip, Transport::Tcp, own, silence, "silent, with affinity"));
            }
        }
    }
    Ok(kinds)
}

fn kind(
    vip: IpAddr,
    transport: Transport,
    from: (IpAddr, u16),
    pace: Duration,
    label: &'static str,
) -> Kind {
    Kind { server: service(vip, transport), transport, from: SocketAddr::from(from), pace, label }
}

fn summary(seen: &Seen) -> String {
    let Seen { opened, answers, ended, refused, lost } = seen;
    let mut text = format!(
        "{answers} answers; {opened} connections opened, {ended} ended with their pods, {} lost, \
         {} not opened at once",
        lost.len(),
        refused.len()
    );
    if let Some((_, first)) = refused.first() {
        let _ = write!(text, " (the first: {first})");
    }
    text
}

/// How many of which kind were lost in which way, and what happened before the first of each.
fn told(lost: &[Loss], journal: &[(Instant, String)]) -> String {
    let mut text = format!("{} connections were lost although their pods lived:\n", lost.len());
    let mut kinds: BTreeMap<String, Vec<&Loss>> = BTreeMap::new();
    for loss in lost {
        // Which pod answered in the place of another is told of the first alone.
        let how = loss.how.split(" by ").next().unwrap_or_default();
        kinds.entry(format!("{}: {how}", loss.kind)).or_default().push(loss);
    }
    for (kind, lost) in kinds {
        let _ = writeln!(text, "{:6}  {kind}", lost.len());
        let Some(first) = lost.into_iter().min_by_key(|loss| loss.noticed) else { continue };
        let ago = |then: Instant| first.noticed.saturating_duration_since(then);
        let Loss { kind, from, pod, how, last_answer, .. } = first;
        let _ = writeln!(
            text,
            "the first was from {from} to {}, whose pod {pod} had answered {:.1?} before: {how}",
            kind.server,
            ago(*last_answer)
        );
        let before =
            journal.iter().filter(|(then, _)| *then <= first.noticed && ago(*then) < BEFORE);
        for (then, what) in before {
            let _ = writeln!(text, "  {:5.1} s before: {what}", ago(*then).as_secs_f32());
        }
    }
    text
}
