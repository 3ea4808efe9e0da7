//! `qb alert`.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};
use qb_model::Name;

/// The verbs of `qb alert`.
#[derive(Debug, Subcommand)]
pub enum AlertCommand {
    /// List the alerts that fire, and those that ended lately
    List,
    /// Send alerts by mail, to a chat or to a pager
    #[command(subcommand)]
    Channel(ChannelCommand),
    /// List the rules with this site's thresholds, and its silences
    Rules,
    /// Say that you look after an alert that fires
    Ack(Which),
    /// Mark alerts as expected for a time, such as during maintenance
    Silence {
        /// Which alerts.
        #[command(flatten)]
        which: Which,
        /// For how long, such as 2h or 7d; less than 90d
        #[arg(long = "for", value_name = "TIME", value_parser = super::values::life)]
        time: Duration,
        /// Why, for whoever sees the alert
        #[arg(long, value_name = "TEXT")]
        reason: String,
    },
    /// End a silence before its time
    Unsilence(Which),
    /// Change the values from which an alert fires
    Threshold {
        /// The alert's code, as in qb alert rules
        rule: String,
        /// The new values.
        #[command(flatten)]
        values: ThresholdArgs,
        /// Go back to the values that qb comes with
        #[arg(long, conflicts_with_all = ["warning", "critical"], required_unless_present_any = ["warning", "critical"])]
        reset: bool,
    },
    /// Try a rule on a series of values, without any site
    Test {
        /// The alert's code, as in qb alert rules
        rule: String,
        /// The measured values, oldest first
        #[arg(required = true, value_name = "VALUE", value_parser = value)]
        series: Vec<u32>,
        /// The time between two values
        #[arg(long, value_name = "TIME", default_value = "30s", value_parser = super::values::duration)]
        every: Duration,
        /// Other thresholds than those that qb comes with.
        #[command(flatten)]
        values: ThresholdArgs,
    },
}

/// Chooses alerts.
#[derive(Debug, Args)]
pub struct Which {
    /// The alerts' code, as in qb alert rules [default: any]
    pub rule: Option<String>,
    /// The node, cluster or site that they are about [default: any]
    #[arg(long, value_name = "NAME")]
    pub on: Option<String>,
}

/// Thresholds, in the unit of a rule.
#[derive(Debug, Args)]
pub struct ThresholdArgs {
    /// The value from which it is a warning
    #[arg(long, value_name = "VALUE", value_parser = value)]
    pub warning: Option<u32>,
    /// The value from which it is critical; 0 for never
    #[arg(long, value_name = "VALUE", value_parser = value)]
    pub critical: Option<u32>,
}

fn value(text: &str) -> Result<u32, &'static str> {
    text.trim_end_matches('%')
        .trim()
        .parse()
        .map_err(|_| "give a whole number such as 80; for the unit, see: qb alert rules")
}

impl AlertCommand {
    /// Whether it changes the site by an intent.
    pub fn changes(&self) -> bool {
        !matches!(self, Self::List | Self::Rules | Self::Channel(ChannelCommand::List) | Self::Test { .. })
    }
}

/// The verbs of `qb alert channel`.
#[derive(Debug, Subcommand)]
pub enum ChannelCommand {
    /// List the channels, and whether they work
    List,
    /// Add or replace a channel, and wait until a test message has left the site
    Add(Box<ChannelArgs>),
    /// Have the site send a test message
    Test {
        /// The channel
        name: Name,
    },
    /// Stop sending alerts to a channel
    Remove {
        /// The channel
        name: Name,
    },
}

/// `qb alert channel add`.
#[derive(Debug, Args)]
pub struct ChannelArgs {
    /// A name for the channel
    pub name: Name,
    /// What receives the alerts
    #[arg(ignore_case = true, value_parser = qb_notify::Kind::ALL.map(|(word, _)| word))]
    pub kind: String,
    /// The server: `smtp://HOST` with STARTTLS, `smtps://HOST`, `smtp+plain://HOST`, or `https://HOST/PATH`
    #[arg(long)]
    pub url: Option<String>,
    /// A chat's webhook address, a pager's key, what signs a webhook, or user and password for mail in two lines
    #[arg(long, value_name = "FILE")]
    pub secret_file: Option<PathBuf>,
    /// The certificate of the server's own authority
    #[arg(long, value_name = "FILE")]
    pub trust: Option<PathBuf>,
    /// The recipients of mails
    #[arg(long, value_name = "ADDRESS,ADDRESS")]
    pub to: Vec<String>,
    /// The sender of mails [default: the first recipient]
    #[arg(long, value_name = "ADDRESS")]
    pub sender: Option<String>,
    /// The least severity that is sent
    #[arg(long, ignore_case = true, default_value = "warning", value_parser = ["warning", "critical"])]
    pub severity: String,
    /// Only alerts of these clusters and their nodes
    #[arg(long = "cluster", value_name = "NAME,NAME", value_delimiter = ',')]
    pub clusters: Vec<Name>,
    /// Only at these hours, such as "8-18 Europe/Paris"; what still fires is sent when they begin
    #[arg(long)]
    pub hours: Option<String>,
    /// Only alerts that nobody has acknowledged for so long, to escalate
    #[arg(long, value_name = "TIME", value_parser = minutes)]
    pub after: Option<u16>,
    /// Send an alert again after so long, until somebody acknowledges it
    #[arg(long, value_name = "TIME", value_parser = minutes)]
    pub repeat: Option<u16>,
    /// Send a sign of life after so long without a message, such as 1d
    #[arg(long, value_name = "TIME", value_parser = minutes)]
    pub alive: Option<u16>,
    /// The machines that send, and alone can open the secret [default: the voters]
    #[arg(long, value_name = "NODE,NODE", value_delimiter = ',')]
    pub from: Vec<String>,
    /// Let the site's relays open the secret, too, so that they say when the site is dark
    #[arg(long)]
    pub relay: bool,
}

fn minutes(text: &str) -> Result<u16, String> {
    let seconds = super::values::life(text)?.as_secs();
    u16::try_from(seconds / 60)
        .ok()
        .filter(|_| seconds % 60 == 0)
        .ok_or_else(|| "give whole minutes, from 1m to 45d".to_owned())
}
