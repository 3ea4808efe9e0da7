//! The flags that spread an order over a fleet in waves.

use std::time::Duration;

use qb_model::Name;
pub use qb_model::fleet::waves::Waves;
use qb_model::units::Unit;

use super::values;

/// How an order spreads over the sites.
#[derive(Debug, Clone, Default, PartialEq, Eq, clap::Args)]
pub struct RolloutArgs {
    /// Roll an order out in waves of these sizes, such as 1,10%,rest; default: all sites at once
    #[arg(long, hide_short_help = true, global = true, value_name = "SIZES")]
    pub waves: Option<Waves>,
    /// The sites that go first in a rollout; the others follow by name
    #[arg(long, hide_short_help = true, global = true, value_delimiter = ',', value_name = "SITE,SITE")]
    pub canary: Vec<Name>,
    /// How long a site must be healthy after the change before the next wave starts; default: 10m
    #[arg(long, hide_short_help = true, global = true, value_parser = values::life, value_name = "TIME")]
    pub soak: Option<Duration>,
    /// A site fails in a rollout if it is unhealthy this long after the change; default: 30m
    #[arg(long, hide_short_help = true, global = true, value_parser = values::life, value_name = "TIME")]
    pub health_timeout: Option<Duration>,
    /// How many sites may fail or stay silent before a rollout halts; default: 0
    #[arg(long, hide_short_help = true, global = true, value_name = "N")]
    pub max_failures: Option<u32>,
    /// Let the sites of a rollout start outside their maintenance windows
    #[arg(long, hide_short_help = true, global = true)]
    pub ignore_windows: bool,
    /// Limit each site's download of an order's bundles, or a push to one site, such as 2mbit
    #[arg(long, hide_short_help = true, global = true, value_parser = bandwidth, value_name = "RATE")]
    pub bandwidth: Option<u32>,
}

impl RolloutArgs {
    /// Whether a flag is given that has no effect without `--waves`.
    pub fn lacks_waves(&self) -> bool {
        self.waves.is_none() && *self != Self { bandwidth: self.bandwidth, ..Self::default() }
    }
}

/// Parses a bandwidth such as `2mbit` into kbit/s.
fn bandwidth(text: &str) -> Result<u32, String> {
    // `10M` is bytes in a size, but people who name a line's speed mean bits.
    if text.trim_end().trim_end_matches("/s").ends_with(['k', 'K', 'm', 'M', 'g', 'G']) || text.contains("ib")
    {
        return Err("say whether it is bits or bytes, as in 10mbit or 10MB/s".to_owned());
    }
    let kbit = Some(Unit::KBIT_PER_SECOND.read(text)?).filter(|kbit| *kbit >= 8);
    kbit.ok_or_else(|| "give at least 8kbit".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bandwidth_needs_its_unit() {
        assert_eq!(["500kbit", "2 Mbit/s", "1gbit"].map(bandwidth), [Ok(500), Ok(2_000), Ok(1_000_000)]);
        for text in ["", "2", "2M", "500k", "125M/s", "125Mib", "0mbit", "-1mbit", "9999gbit"] {
            assert!(bandwidth(text).is_err(), "{text}");
        }
    }
}
