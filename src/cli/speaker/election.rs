//! The flags about the election, and which of them go together (pure).

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{bail, ensure};
use clap::{Args, ValueEnum};
use herald_leader_election::lease::LeaseTiming;
use herald_leader_election::{Patience, Timing};

use crate::election::{Config, Election, KeySource, TwoNodes};

/// How speakers elect who holds what.
#[derive(Debug, Args)]
#[command(next_help_heading = "Election")]
pub(super) struct ElectionArgs {
    /// Who decides. Default: raft with --source or --voters, else lease. It must be the same on every
    /// node: a speaker announces nothing while speakers that elect in the other way are running
    /// (`herald status`: other_back_end). To change it, set the flag and restart all speakers; VIPs
    /// are not answered until the last of the old speakers has ended. `auto` never changes it.
    #[arg(long, value_enum)]
    election: Option<Election>,
    /// With raft: exactly these nodes vote (all others take part without a vote), or at most so
    /// many. More than half of the named nodes must be up for the first start. Default: voters are chosen
    /// and replaced automatically.
    #[arg(long, value_name = "NUMBER|NAME,..", value_delimiter = ',')]
    voters: Vec<String>,
    /// With raft, two nodes and no --voters: when one goes on without the other. The same on both.
    #[arg(long, value_enum, default_value_t, value_name = "RULE")]
    two_nodes: TwoNodes,
    /// With raft: the values of --heartbeat and --ttl where they are not given. Default: those that the
    /// cluster has; a new one begins with `normal`, and widens them where nodes stall or frames get lost.
    /// They can be changed node by node. All speakers go by
    /// those of the one that leads, once all know them.
    #[arg(long, value_enum)]
    profile: Option<Profile>,
    /// With raft: how often a session is renewed.
    #[arg(long, value_name = "TIME", value_parser = crate::cli::duration)]
    heartbeat: Option<Duration>,
    /// With raft: how long a session lasts without renewal, which is the time after which a dead
    /// node's VIPs move.
    #[arg(long, value_name = "TIME", value_parser = crate::cli::duration)]
    ttl: Option<Duration>,
    /// With raft: after this time without a heartbeat another node votes in place of a voter, and
    /// after this time without a Node object a node is no longer a member; at least ten times --ttl
    /// [default: 5m].
    #[arg(long, value_name = "TIME", value_parser = crate::cli::duration)]
    member_patience: Option<Duration>,
    /// With raft: file with the key that all speakers of the cluster share: hexadecimal, base64 or
    /// any secret text. Their traffic is authenticated and encrypted with it.
    #[arg(long, value_name = "FILE", env = "HERALD_KEY_FILE")]
    key_file: Option<PathBuf>,
    /// With raft: the same from the entry `key` of this Secret in --namespace. The first speaker makes
    /// the key if the Secret has none.
    #[arg(long, value_name = "NAME", conflicts_with = "key_file")]
    key_secret: Option<String>,
    /// With raft: start without a key. Then whoever reaches the speakers' port can take every VIP.
    #[arg(long)]
    insecure_peers: bool,
    /// With raft: TCP and UDP port on which speakers talk to each other, the same on every node. Default: the
    /// one that the cluster's speakers use already, else 7946, and 7950 where `auto` began with raft.
    #[arg(long, value_name = "PORT")]
    raft_port: Option<u16>,
    /// Directory of the history that `herald history` shows, and of raft's log; must survive a restart.
    #[arg(long, value_name = "DIR", default_value = "/var/lib/herald")]
    state_dir: PathBuf,
    /// With Leases: how often a session is renewed in the API server [default: 1500ms].
    #[arg(long, value_name = "TIME", value_parser = crate::cli::duration)]
    lease_renew: Option<Duration>,
    /// With Leases: how long a session lasts without renewal [default: 5s].
    #[arg(long, value_name = "TIME", value_parser = crate::cli::duration)]
    lease_ttl: Option<Duration>,
}

/// Durations that go together.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Profile {
    /// 25 ms and 100 ms: wired networks, and speakers that have CAP_SYS_NICE or a CPU at any time. Idle
    /// speakers do more than with `normal`.
    Fast,
    /// 45 ms and 180 ms: wired networks. A new cluster begins with it.
    Normal,
    /// 100 ms and 600 ms: more than fifty nodes, or speakers without CAP_SYS_NICE on busy ones.
    #[value(alias = "default")]
    Steady,
    /// 500 ms and 3 s: Wi-Fi, loaded machines.
    Calm,
}

impl ElectionArgs {
    /// Checks the flags; `from_directory` if there is no API server.
    ///
    /// # Errors
    ///
    /// Why the flags do not go together.
    pub(super) fn settings(
        self,
        node: String,
        namespace: String,
        from_directory: bool,
    ) -> anyhow::Result<Config> {
        let election = self.election.unwrap_or({
            if from_directory || !self.voters.is_empty() { Election::Raft } else { Election::Lease }
        });
        match election {
            Election::Raft => self.refuse_lease_flags()?,
            Election::Lease => {
                ensure!(
                    !from_directory,
                    "--election lease needs an API server, and --source is none: elect by raft"
                );
                self.refuse_raft_flags()?;
            }
            Election::Auto => ensure!(
                !from_directory,
                "--election auto asks an API server, and --source is none: elect by raft"
            ),
        }
        ensure!(
            !from_directory || self.key_secret.is_none(),
            "--key-secret needs an API server, and --source is none: use --key-file"
        );
        let timing = self.timing();
        if let Some(Err(error)) = timing.map(|timing| timing.check()) {
            bail!("--heartbeat and --ttl do not go together: {error}");
        }
        let patience = self.patience(timing.unwrap_or(Timing::steady()))?;
        Ok(Config {
            node,
            namespace,
            election,
            lease_timing: self.lease_timing()?,
            voters: self.voters,
            two_nodes: self.two_nodes,
            timing,
            patience,
            key: match (self.key_file, self.key_secret) {
                (Some(file), _) => KeySource::File(file),
                (None, Some(name)) => KeySource::Secret(name),
                (None, None) => KeySource::None,
            },
            insecure_peers: self.insecure_peers,
            raft_port: self.raft_port,
            state_dir: self.state_dir,
        })
    }

    fn lease_timing(&self) -> anyhow::Result<LeaseTiming> {
        let usual = LeaseTiming::default();
        let timing = LeaseTiming {
            renew: self.lease_renew.unwrap_or(usual.renew),
            ttl: self.lease_ttl.unwrap_or(usual.ttl),
        };
        if let Err(error) = timing.check() {
            bail!("--lease-renew and --lease-ttl do not go together: {error}");
        }
        Ok(timing)
    }

    /// A voter must not be replaced while its machine only restarts.
    fn patience(&self, timing: Timing) -> anyhow::Result<Patience> {
        let Some(asked) = self.member_patience else { return Ok(Patience::default()) };
        let least = timing.ttl * LEAST_PATIENCE_TTLS;
        ensure!(asked >= least, "--member-patience must be at least {least:?}, ten times --ttl");
        Ok(Patience { replace_after: asked, forget_after: asked })
    }

    /// `None` if nobody says anything about it.
    fn timing(&self) -> Option<Timing> {
        if (self.profile, self.heartbeat, self.ttl) == (None, None, None) {
            return None;
        }
        let profile = match self.profile.unwrap_or(Profile::Steady) {
            Profile::Fast => Timing::fast(),
            Profile::Normal => Timing::normal(),
            Profile::Steady => Timing::steady(),
            Profile::Calm => Timing::calm(),
        };
        let ttl = self.ttl.unwrap_or(profile.ttl);
        // A short ttl that is given alone gets the heartbeat that goes with it.
        let usual =
            if self.profile.is_some() { profile.heartbeat } else { profile.heartbeat.min(ttl / 4) };
        Some(Timing { heartbeat: self.heartbeat.unwrap_or(usual), ttl })
    }

    fn refuse_lease_flags(&self) -> anyhow::Result<()> {
        let given = [
            ("--lease-renew", self.lease_renew.is_some()),
            ("--lease-ttl", self.lease_ttl.is_some()),
        ];
        refuse(given, "is about Leases, but raft decides: see --heartbeat and --ttl")
    }

    fn refuse_raft_flags(&self) -> anyhow::Result<()> {
        refuse(
            [
                ("--voters", !self.voters.is_empty()),
                ("--member-patience", self.member_patience.is_some()),
            ],
            "is about raft, but Leases decide: every node with a speaker takes part",
        )?;
        let given = [
            ("--profile", self.profile.is_some()),
            ("--heartbeat", self.heartbeat.is_some()),
            ("--ttl", self.ttl.is_some()),
        ];
        refuse(given, "is about raft, but Leases decide: see --lease-renew and --lease-ttl")?;
        refuse(
            [
                ("--key-file", self.key_file.is_some()),
                ("--key-secret", self.key_secret.is_some()),
                ("--raft-port", self.raft_port.is_some()),
            ],
            "is about raft, but Leases decide: speakers do not talk to each other",
        )
    }
}

/// `--member-patience` is at least so many ttl.
const LEAST_PATIENCE_TTLS: u32 = 10;

fn refuse<const N: usize>(given: [(&str, bool); N], why: &str) -> anyhow::Result<()> {
    match given.into_iter().find(|(_, is_given)| *is_given) {
        Some((flag, _)) => bail!("{flag} {why}"),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        election: ElectionArgs,
    }

    fn settings(line: &str, from_directory: bool) -> anyhow::Result<Config> {
        let words = std::iter::once("herald").chain(line.split_whitespace());
        Line::try_parse_from(words)?.election.settings(
            "n1".into(),
            "herald-system".into(),
            from_directory,
        )
    }

    #[test]
    fn leases_have_the_timing_that_is_given() {
        for (line, wanted) in
            [("", [1500, 5000]), ("--lease-ttl 3s --lease-renew 800ms", [800, 3000])]
        {
            let LeaseTiming { renew, ttl } = settings(line, false).unwrap().lease_timing;
            assert_eq!([renew, ttl], wanted.map(Duration::from_millis));
        }
    }

    #[test]
    fn leases_decide_where_there_is_an_api_server_and_nobody_named_voters() {
        for (line, from_directory, wanted) in [
            ("", false, Election::Lease),
            ("--voters n1,n2", false, Election::Raft),
            ("--voters n1", true, Election::Raft),
            ("--election raft", false, Election::Raft),
            ("", true, Election::Raft),
            ("--election lease", false, Election::Lease),
            ("--election auto --key-file k", false, Election::Auto),
        ] {
            assert_eq!(settings(line, from_directory).unwrap().election, wanted, "{line}");
        }
    }

    #[test]
    fn raft_needs_a_key_unless_told_otherwise() {
        for (line, from_directory, is_allowed) in [
            ("", true, false),
            ("--voters n1", false, false),
            ("--key-file k", true, true),
            ("--insecure-peers", true, true),
            ("--election auto", false, false),
            ("--election auto --key-secret k", false, true),
            ("", false, true),
        ] {
            let checked = settings(line, from_directory).unwrap().check_key();
            assert_eq!(checked.is_ok(), is_allowed, "{line}: {checked:?}");
        }
    }

    #[test]
    fn a_profile_is_the_default_of_heartbeat_and_ttl() {
        assert_eq!(settings("--voters n1", true).unwrap().timing, None);
        for (line, heartbeat, ttl) in [
            ("--ttl 700ms", 100, 700),
            ("--ttl 180ms", 45, 180),
            ("--profile default", 100, 600),
            ("--profile normal", 45, 180),
            ("--profile fast", 25, 100),
            ("--profile calm", 500, 3000),
            ("--profile calm --heartbeat 300ms", 300, 3000),
            ("--profile fast --ttl 900ms", 25, 900),
        ] {
            let timing = settings(&format!("--voters n1 {line}"), true).unwrap().timing.unwrap();
            let wanted = [heartbeat, ttl].map(Duration::from_millis);
            assert_eq!([timing.heartbeat, timing.ttl], wanted, "{line}");
        }
    }

    #[test]
    fn members_are_given_up_after_five_minutes_unless_told_otherwise() {
        for (line, wanted) in [("", 300), ("--member-patience 7s", 7)] {
            let patience = settings(line, true).unwrap().patience;
            let wanted = Duration::from_secs(wanted);
            assert_eq!(patience, Patience { replace_after: wanted, forget_after: wanted });
        }
    }

    #[test]
    fn flags_that_do_not_go_together_are_refused_with_the_reason() {
        for (line, from_directory, reason) in [
            ("--election lease", true, "needs an API server"),
            ("--election auto", true, "--source is none: elect by raft"),
            ("--election lease --voters n1", false, "every node with a speaker takes part"),
            ("--ttl 1s", false, "--ttl is about raft"),
            ("--profile fast", false, "--profile is about raft"),
            ("--key-file k", false, "speakers do not talk"),
            ("--key-secret k", false, "speakers do not talk"),
            ("--key-secret k", true, "--source is none: use --key-file"),
            ("--raft-port 7000", false, "--raft-port is about raft"),
            ("--voters n1 --lease-ttl 9s", false, "--lease-ttl is about Leases"),
            ("--lease-ttl 2s", false, "renewal each 1.5s: one that is late"),
            ("--lease-ttl 2s", false, "must be at least 4.5s"),
            ("--lease-renew 100ms", false, "each 100ms is too often: it must be at least 200ms"),
            ("--lease-ttl 10h", false, "36000s is longer than 600s: VIPs of a dead node"),
            (
                "--voters n1 --heartbeat 5ms",
                true,
                "each 5ms is too often: it must be at least 10ms",
            ),
            ("--voters n1 --ttl 2m", true, "120s is longer than 60s"),
            ("--voters n1 --profile calm --ttl 1s", true, "must be at least 2s"),
            ("--member-patience 5s", true, "must be at least 6s, ten times --ttl"),
            ("--member-patience 9s", false, "every node with a speaker takes part"),
        ] {
            let refused = settings(line, from_directory).unwrap_err().to_string();
            assert!(refused.contains(reason), "{line}: {refused}");
        }
    }
}
