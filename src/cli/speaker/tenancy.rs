//! The flags about what Services may have.

use clap::Args;
use clap::builder::RangedU64ValueParser;
use ipnetwork::IpNetwork;

use crate::tenancy::{Config, Percent};

/// What people who may create Services can have. The same on every node.
#[derive(Debug, Args)]
#[command(next_help_heading = "Limits for Services")]
pub(super) struct TenancyArgs {
    /// Announce externalIPs of this range where a CiliumL2AnnouncementPolicy says so; repeat for
    /// more. Without it none are announced, because whoever may create a Service can write any
    /// address there. Addresses that the cluster itself uses are never announced.
    #[arg(long, value_name = "CIDR", value_delimiter = ',')]
    external_ip_range: Vec<IpNetwork>,
    /// Which names are said by multicast DNS. Every machine in the network can see them.
    #[arg(long, value_enum, default_value_t, value_name = "WHICH")]
    names: crate::names::Policy,
    /// The part of each table of the data plane that one Service may fill, in percent. The tables
    /// hold 32768 source ranges, 32767 ports of pods and 16384 VIPs.
    #[arg(long, value_name = "PERCENT", default_value_t = 25, value_parser = percent())]
    service_share: u8,
    /// The part that all Services of one namespace may fill together, in percent.
    #[arg(long, value_name = "PERCENT", default_value_t = 50, value_parser = percent())]
    namespace_share: u8,
}

fn percent() -> RangedU64ValueParser<u8> {
    RangedU64ValueParser::new().range(1..=100)
}

impl From<TenancyArgs> for Config {
    fn from(args: TenancyArgs) -> Self {
        Self {
            external_ips: args.external_ip_range,
            api_server: None,
            names: args.names,
            service_share: Percent(args.service_share),
            namespace_share: Percent(args.namespace_share),
        }
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        tenancy: TenancyArgs,
    }

    fn parse(line: &str) -> Result<Config, clap::Error> {
        let words = std::iter::once("herald").chain(line.split_whitespace());
        Ok(Line::try_parse_from(words)?.tenancy.into())
    }

    #[test]
    fn without_flags_the_default_is_in_force() {
        assert_eq!(parse("").unwrap(), Config::default());
    }

    #[test]
    fn takes_ranges_and_percentages() {
        let line = "--external-ip-range 192.0.2.0/24,2001:db8::/64 --service-share 1 \
                    --external-ip-range 198.51.100.7 --namespace-share 100";
        let config = parse(line).unwrap();
        let ranges: Vec<_> = config.external_ips.iter().map(ToString::to_string).collect();
        assert_eq!(ranges, ["192.0.2.0/24", "2001:db8::/64", "198.51.100.7/32"]);
        assert_eq!((config.service_share, config.namespace_share), (Percent(1), Percent(100)));
        for wrong in ["--service-share 0", "--namespace-share 101", "--external-ip-range 1.2.3"] {
            assert!(parse(wrong).is_err(), "{wrong}");
        }
    }
}
