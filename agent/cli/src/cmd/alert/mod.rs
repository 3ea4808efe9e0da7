//! `qb alert`.

pub(super) mod channel;
mod list;
pub(super) mod rules;
pub(super) mod silence;

pub use list::{alert_line, alert_table};

use std::time::Duration;

use qb_model::action::Action;
use qb_model::standing::Silence;
use qb_orders::Request;

use crate::args::values;
use crate::change::Change;
use crate::cmd::one_site;
use crate::cmd::work::{Work, one_site_only};
use crate::context::Ctx;
use crate::error::CliError;
use crate::text::{now, typed_command};

use channel::ChannelCommand;
use rules::ThresholdArgs;
use silence::AlertSelector;

/// The verbs of `qb alert`.
#[derive(Debug, clap::Subcommand)]
#[command(after_help = "Examples:\n  qb alert list\n  qb alert list --watch\n  qb alert list -o json")]
pub enum AlertCommand {
    /// List firing and recently resolved alerts
    #[command(after_help = "Examples:\n  qb alert list\n  qb alert list --watch\n  qb alert list -o json")]
    List,
    /// Send alerts by mail, to a chat or to a pager
    #[command(subcommand)]
    Channel(ChannelCommand),
    /// List the rules with this site's thresholds, and its silences
    #[command(after_help = "Examples:
  qb alert rules
  qb alert rules -o json
  qb alert rules --site lyon")]
    Rules,
    /// Acknowledge a firing alert
    #[command(after_help = "Examples:
  qb alert ack
  qb alert ack node-silent --on web-1
  qb alert ack --on prod")]
    Ack(AlertSelector),
    /// Silence alerts for a time, such as during maintenance
    #[command(after_help = "Examples:
  qb alert silence --on web-1 --for 2h --reason \"new disk\"
  qb alert silence unit-failed --for 30d --reason \"ticket 4711\"
  qb alert silence --for 4h --reason \"power work\"")]
    Silence {
        /// Which alerts.
        #[command(flatten)]
        which: AlertSelector,
        /// For how long, such as 2h or 7d; less than 90d
        #[arg(long = "for", value_name = "TIME", value_parser = values::life)]
        time: Duration,
        /// The reason, which is shown with the alert
        #[arg(long, value_name = "TEXT")]
        reason: String,
    },
    /// End a silence early
    #[command(after_help = "Examples:
  qb alert unsilence --on web-1
  qb alert unsilence unit-failed
  qb alert unsilence")]
    Unsilence(AlertSelector),
    /// Change the thresholds of an alert
    #[command(after_help = "Examples:
  qb alert threshold disk-nearly-full --warning 80
  qb alert threshold store-slow --warning 50 --critical 200
  qb alert threshold store-slow --reset")]
    Threshold {
        /// The alert's code, as in qb alert rules
        rule: String,
        /// The new values.
        #[command(flatten)]
        values: ThresholdArgs,
        /// Restore the default thresholds
        #[arg(long, conflicts_with_all = ["warning", "critical"], required_unless_present_any = ["warning", "critical"])]
        reset: bool,
    },
    /// Test a rule against a series of values; works offline
    #[command(after_help = "Examples:
  qb alert test store-nearly-full 70 85 96 78 60 60
  qb alert test memory-low 96 96 96 80 --every 1m
  qb alert test disk-slow 60 60 60 --warning 50")]
    Test {
        /// The alert's code, as in qb alert rules
        rule: String,
        /// The measured values, oldest first
        #[arg(required = true, value_name = "VALUE", value_parser = rules::value)]
        series: Vec<u32>,
        /// The time between two values
        #[arg(long, value_name = "TIME", default_value = "30s", value_parser = values::duration)]
        every: Duration,
        /// Other thresholds than those that qb comes with.
        #[command(flatten)]
        values: ThresholdArgs,
    },
}

impl AlertCommand {
    /// Whether it changes the site by an intent.
    pub fn changes(&self) -> bool {
        !matches!(self, Self::List | Self::Rules | Self::Channel(ChannelCommand::List) | Self::Test { .. })
    }

    /// What a verb asks for that works for one site and for many.
    pub(super) fn request(&self) -> Result<Work, CliError> {
        Ok(match self {
            Self::Silence { which, time, reason } => {
                let ((rule, subject), until_ms) = (which.names()?, now().plus(time.as_millis() as u64));
                Action::AlertSilence(Silence { rule, subject, until_ms, reason: reason.trim().to_owned() })
                    .into()
            }
            Self::Unsilence(which) => {
                which.names().map(|(rule, subject)| Action::AlertUnsilence { rule, subject })?.into()
            }
            Self::Threshold { rule, values, .. } => Request::SetThresholds(values.request(rule)?).into(),
            Self::Channel(ChannelCommand::Remove { name }) => {
                Action::AlertChannelRemove { name: name.clone() }.into()
            }
            Self::Channel(_) => {
                return Err(
                    one_site_only().remedy("for one channel that serves all sites: qb fleet channel --help")
                );
            }
            _ => return Err(one_site_only()),
        })
    }
}

/// Runs the command.
///
/// # Errors
/// The site cannot be reached or refuses, or an argument is wrong.
pub async fn run(ctx: &Ctx, verb: AlertCommand) -> Result<(), CliError> {
    match verb {
        AlertCommand::List => list::alerts(ctx).await,
        AlertCommand::Channel(ChannelCommand::List) => channel::list(&mut ctx.session().await?).await,
        AlertCommand::Channel(ChannelCommand::Add(args)) => one_site::run(ctx, args.request()?.into()).await,
        AlertCommand::Channel(ChannelCommand::Test { name }) => {
            let change = Change::new(Action::AlertChannelTest { name: name.clone() }, typed_command());
            channel::send_test(&mut ctx.session().await?, &name, &change).await
        }
        AlertCommand::Rules => rules::list(&ctx.session().await?).await,
        AlertCommand::Ack(which) => silence::acknowledge(&mut ctx.session().await?, &which).await,
        AlertCommand::Test { rule, series, every, values } => {
            rules::test(ctx, &rule, &series, every, &values)
        }
        other => one_site::run(ctx, other.request()?).await,
    }
}
