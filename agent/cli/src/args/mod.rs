//! The flags of every command, and the arguments and value parsers that several commands share.

pub mod drain;
pub mod filter;
pub mod mirror;
pub mod rollout;
pub mod typed;
pub mod values;

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, ValueEnum};
use qb_model::Name;
use qb_model::fleet::selector::Selector;

use crate::door::Door;

/// The value of `-o`: an output format, or a file for commands that write one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Output {
    /// A format.
    Format(Format),
    /// A file.
    File(PathBuf),
}

impl std::str::FromStr for Output {
    type Err = String;
    fn from_str(text: &str) -> Result<Self, String> {
        if let Ok(format) = Format::from_str(text, false) {
            return Ok(Self::Format(format));
        }
        if text.contains(['/', '\\', '.']) {
            return Ok(Self::File(PathBuf::from(text)));
        }
        Err("give table, wide, json, yaml, name or csv; the name of a file must contain a dot or a slash"
            .into())
    }
}

/// The value of `--key`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum KeyArg {
    /// A key in the folder of keys.
    Name(Name),
    /// A key file elsewhere.
    File(PathBuf),
    /// The content of a key file. It is refused later, because an error of the parser would print it.
    Content,
}

impl std::str::FromStr for KeyArg {
    type Err = String;
    fn from_str(text: &str) -> Result<Self, String> {
        if text.contains('{') && text.contains("secret") {
            return Ok(Self::Content);
        }
        if text.contains(['/', '\\', '.']) {
            return Ok(Self::File(PathBuf::from(text)));
        }
        text.parse().map(Self::Name).map_err(|error| format!("{error}; a path must contain a dot or a slash"))
    }
}

/// The output format.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, ValueEnum)]
pub enum Format {
    /// For people; its layout may change.
    #[default]
    Table,
    /// The same with more columns.
    Wide,
    /// The API's documents. Scripts can rely on them: fields are added, never removed.
    Json,
    /// The same documents as YAML.
    Yaml,
    /// Names only, one per line.
    Name,
    /// Tables as comma-separated values, for lists.
    Csv,
}

/// How detailed a plan is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum PlanMode {
    /// The changes, the nodes, and the steps of one node of each kind.
    Short,
    /// Every step of every node.
    Full,
}

/// The flags of every command.
#[derive(Debug, Clone, Args)]
#[command(next_help_heading = "Flags of every command")]
pub struct Globals {
    /// The site to work on; default: the current one
    #[arg(long, hide_short_help = true, global = true, env = "QB_SITE", value_name = "NAME")]
    pub site: Option<Name>,
    /// The endpoint to connect to: unix:/path, https://IP:PORT of an agent, or relay:https://HOST; default: the
    /// site's doors in turn
    #[arg(long, hide_short_help = true, global = true, env = "QB_DOOR", value_name = "DOOR")]
    pub door: Option<Door>,
    /// The configuration file; default: ~/.config/qb/config.toml
    #[arg(long, hide_short_help = true, global = true, env = "QB_CONFIG", value_name = "FILE")]
    pub config: Option<PathBuf>,
    /// The key to sign with: its name in `qb key list`, or the path of its file; QB_KEY_DATA can hold its content instead; default: the site's
    #[arg(
        id = "key",
        long = "key",
        hide_short_help = true,
        global = true,
        env = "QB_KEY",
        hide_env_values = true,
        value_name = "NAME"
    )]
    pub key_arg: Option<KeyArg>,
    /// The name of the key that was chosen. The context sets it.
    #[arg(skip)]
    pub key: Option<Name>,
    /// The output format; commands that write a file take its name here
    #[arg(
        short,
        long,
        hide_short_help = true,
        global = true,
        env = "QB_OUTPUT",
        value_name = "table|wide|json|yaml|name"
    )]
    pub output: Option<Output>,
    /// Keep running and print again on every change
    #[arg(short, long, hide_short_help = true, global = true)]
    pub watch: bool,
    /// Show what the command would do, and change nothing
    #[arg(long, hide_short_help = true, global = true, value_enum, num_args = 0..=1, require_equals = true, default_missing_value = "short", value_name = "short|full")]
    pub plan: Option<PlanMode>,
    /// Sign only if the plan still has this digest, which --plan printed
    #[arg(long, hide_short_help = true, global = true, value_name = "DIGEST")]
    pub expect: Option<String>,
    /// Ask for the change instead of making it; an administrator who may sign it approves it
    #[arg(long, hide_short_help = true, global = true)]
    pub propose: bool,
    /// Let an attach, upgrade, rotation, release or change of options wait at the site while another order runs
    #[arg(long, hide_short_help = true, global = true, conflicts_with = "propose")]
    pub queue: bool,
    /// Wait at most this long until the change is finished
    #[arg(long, hide_short_help = true, global = true, env = "QB_WAIT", num_args = 0..=1, require_equals = true, default_missing_value = "10m", value_parser = values::duration, value_name = "TIME")]
    pub wait: Option<Duration>,
    /// Return as soon as the site has accepted the change
    #[arg(long, hide_short_help = true, global = true)]
    pub no_wait: bool,
    /// Sign without asking for confirmation
    #[arg(short, long, hide_short_help = true, global = true)]
    pub yes: bool,
    /// Confirm a destructive command by naming its target
    #[arg(long, hide_short_help = true, global = true, value_name = "NAME")]
    pub confirm: Option<String>,
    /// Never ask on the terminal: fail instead
    #[arg(long, hide_short_help = true, global = true, env = "QB_NO_INPUT", value_parser = clap::builder::FalseyValueParser::new())]
    pub no_input: bool,
    /// Print tables without their header line
    #[arg(long, hide_short_help = true, global = true)]
    pub no_headers: bool,
    /// Print no progress and no hints
    #[arg(short, long, hide_short_help = true, global = true)]
    pub quiet: bool,
    /// Log endpoints and requests to stderr
    #[arg(short, long, hide_short_help = true, global = true)]
    pub verbose: bool,
    /// Print times in UTC
    #[arg(long, hide_short_help = true, global = true)]
    pub utc: bool,
    /// The fleet to work on; default: the current one
    #[arg(long, hide_short_help = true, global = true, env = "QB_FLEET", value_name = "NAME")]
    pub fleet: Option<Name>,
    /// Work on the fleet's sites with these labels, such as region=south,size!=small
    #[arg(long, hide_short_help = true, global = true, value_parser = selector, value_name = "SELECTOR")]
    pub sites: Option<Selector>,
    /// Work on all sites of the fleet
    #[arg(long, hide_short_help = true, global = true)]
    pub all_sites: bool,
    /// How an order spreads over the sites.
    #[command(flatten)]
    pub rollout: rollout::RolloutArgs,
}

impl Globals {
    /// The sites that `--sites` or `--all-sites` select; none if the command is for one site.
    pub fn selector(&self) -> Option<Selector> {
        self.sites.clone().or_else(|| self.all_sites.then(Selector::all))
    }
}

/// Refuses an empty selector: an unset shell variable must not select every site.
fn selector(text: &str) -> Result<Selector, String> {
    let selector = text.parse::<Selector>().map_err(|e| e.to_string())?;
    if selector.is_all() {
        Err("give labels such as region=south, or use --all-sites".into())
    } else {
        Ok(selector)
    }
}
