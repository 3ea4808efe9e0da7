//! Arguments of maintenance and healing, of questions to a node, of a cluster's options and of grants.

use std::time::Duration;

use clap::builder::BoolishValueParser;
use clap::{Args, Subcommand};
use qb_model::Name;
use qb_model::question::{Check, MAX_LINES};

use super::values;

/// Which machines, and when.
#[derive(Debug, Args)]
pub struct MaintainArgs {
    /// Names or fingerprints of the machines, or unique beginnings
    #[arg(required_unless_present_any = ["cluster", "all"], value_name = "NODE")]
    pub nodes: Vec<String>,
    /// Every node of this cluster
    #[arg(long, conflicts_with_all = ["nodes", "all"])]
    pub cluster: Option<Name>,
    /// Every machine of the site
    #[arg(long, conflicts_with = "nodes")]
    pub all: bool,
    /// How many at a time; voters and control plane nodes always go alone
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..), value_name = "N")]
    pub batch: u16,
    /// Begin only then, such as "sat,sun 2-5 Europe/Paris except 2026-12-26"; "site" is the window of `qb node policy`
    #[arg(long, value_name = "DAYS HOURS ZONE")]
    pub window: Option<String>,
    /// No machine begins after this time [default: 1d; with --window 30d; with --every 3650d]
    #[arg(long = "for", value_parser = values::life, value_name = "TIME")]
    pub lasts: Option<Duration>,
    /// Do it again in rounds of so many days, such as 7d
    #[arg(long, value_parser = days, value_name = "DAYS")]
    pub every: Option<u16>,
}

/// `qb cluster set`.
#[derive(Debug, Args)]
pub struct SetArgs {
    /// The cluster
    pub cluster: Name,
    /// NAME=VALUE sets an option, NAME- resets it; `qb cluster options` lists them
    #[arg(required_unless_present = "rotate_key", value_name = "NAME=VALUE|NAME-")]
    pub options: Vec<String>,
    /// Encrypt all Secrets with a new key
    #[arg(long)]
    pub rotate_key: bool,
}

/// Whose rights, and where.
#[derive(Debug, Args)]
pub struct GranteeArgs {
    /// The cluster
    pub cluster: Name,
    /// An administrator of the site, as a rule a viewer
    pub admin: Name,
    /// Only in this namespace, which is made if it is not there [default: the whole cluster]
    #[arg(short, long)]
    pub namespace: Option<String>,
}

/// `qb cluster grant`.
#[derive(Debug, Args)]
pub struct GrantArgs {
    /// Whose rights, and where.
    #[command(flatten)]
    pub to: GranteeArgs,
    /// A ClusterRole, such as edit or admin
    #[arg(long)]
    pub role: String,
    /// The grant ends after this time [default: never]
    #[arg(long = "for", value_parser = values::life, value_name = "TIME")]
    pub lasts: Option<Duration>,
}

fn days(text: &str) -> Result<u16, String> {
    let days =
        text.strip_suffix('d').and_then(|days| days.parse().ok()).filter(|days| (1..=365).contains(days));
    days.ok_or_else(|| "give whole days such as 7d, at most 365d".to_owned())
}

/// `qb node policy`.
#[derive(Debug, Args)]
pub struct MaintenancePolicyArgs {
    /// The site's window, which orders name with --window site; "none" removes it
    #[arg(long, value_name = "DAYS HOURS ZONE")]
    pub window: Option<String>,
    /// Whether drains, restarts and updates wait until somebody on site consents
    #[arg(long, value_parser = BoolishValueParser::new(), value_name = "on|off")]
    pub consent: Option<bool>,
    /// Whether an upgrade of a cluster drains each node first
    #[arg(long, value_parser = BoolishValueParser::new(), value_name = "on|off")]
    pub drain_upgrades: Option<bool>,
}

impl MaintenancePolicyArgs {
    /// Whether something is to be set.
    pub fn changes(&self) -> bool {
        self.window.is_some() || self.consent.is_some() || self.drain_upgrades.is_some()
    }
}

/// The verbs of `qb heal`.
#[derive(Debug, Subcommand)]
pub enum HealCommand {
    /// Show the sick nodes, what is done about them, or why nothing is
    Status,
    /// Let the site cordon sick nodes, and replace sick workers from the pool
    Set {
        /// How many nodes may be cordoned or in replacement at a time; 0 turns healing off
        #[arg(long, default_value_t = 1, value_name = "N")]
        budget: u16,
        /// Cordon a node that has been sick for so long
        #[arg(long, default_value = "5m", value_parser = values::duration, value_name = "TIME")]
        cordon_after: Duration,
        /// So long after its cordon, detach a worker that is still sick, which erases its pods' data, and attach a
        /// machine of the pool [default: never]
        #[arg(long, value_parser = values::duration, value_name = "TIME")]
        replace_after: Option<Duration>,
    },
    /// Take no further step until `qb heal resume`; cordons stay
    Pause,
    /// Go on after a pause
    Resume,
}

/// `qb node logs`.
#[derive(Debug, Args)]
pub struct LogsArgs {
    /// The node
    pub node: String,
    /// A unit of systemd, such as kubelet [default: the services of qb and Kubernetes]
    pub unit: Option<String>,
    /// Only lines of the last TIME, such as 10m or 2d
    #[arg(long, value_parser = values::life, value_name = "TIME")]
    pub since: Option<Duration>,
    /// At most so many of the newest lines [default: 100; with --since 2000]
    #[arg(short = 'n', long, value_parser = clap::value_parser!(u16).range(1..=i64::from(MAX_LINES)), value_name = "N")]
    pub lines: Option<u16>,
    /// Print new lines as they come
    #[arg(short, long)]
    pub follow: bool,
}

/// Reads the name of a check.
///
/// # Errors
/// There is no such check.
pub fn check(text: &str) -> Result<Check, String> {
    let found = Check::ALL.iter().find(|(_, word)| word.eq_ignore_ascii_case(text.trim()));
    found
        .map(|(check, _)| *check)
        .ok_or_else(|| format!("give one of {}", Check::ALL.map(|(_, word)| word).join(", ")))
}
