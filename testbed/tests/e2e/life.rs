//! A connection lives as long as its pod, whatever happens to other pods, to addresses and to speakers.
//!
//! `HERALD_LIFE_SECONDS` and `HERALD_SEED` in the environment change how long it is tried and what happens.

use std::env;
use std::str::FromStr;
use std::time::Duration;

use herald_testbed::e2e::{in_lab, kubernetes};
use herald_testbed::life::{self, Proxies};

/// Enough for pods to go from 3 to 12 and back.
const SECONDS: u64 = 75;
const HOUR: u64 = 3600;

#[test]
fn connections_live_as_long_as_their_pods() -> anyhow::Result<()> {
    lives_for(SECONDS)
}

#[test]
#[ignore = "takes an hour: testbed/release runs it"]
fn connections_live_for_an_hour() -> anyhow::Result<()> {
    lives_for(HOUR)
}

#[test]
#[ignore = "measures another product, for comparison: testbed/release runs it"]
fn the_same_by_kube_proxy() -> anyhow::Result<()> {
    let kubernetes = kubernetes()?;
    in_lab(|scenario| {
        let proxies = Proxies::start(&scenario.lab, &kubernetes)?;
        life::run(scenario, Duration::from_secs(SECONDS), 1, Some(proxies))
    })
}

fn lives_for(seconds: u64) -> anyhow::Result<()> {
    let seconds = set("HERALD_LIFE_SECONDS")?.unwrap_or(seconds);
    let seed = set("HERALD_SEED")?.unwrap_or(1);
    in_lab(|scenario| life::run(scenario, Duration::from_secs(seconds), seed, None))
}

fn set<T: FromStr<Err: std::error::Error + Send + Sync + 'static>>(
    name: &str,
) -> anyhow::Result<Option<T>> {
    Ok(env::var(name).ok().map(|value| value.parse()).transpose()?)
}
