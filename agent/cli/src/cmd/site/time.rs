//! `qb site time`: sets the site's time where its clocks were wrong.

use qb_model::action::Action;

use crate::change::Change;
use crate::change::confirm::Confirm;
use crate::context::Ctx;
use crate::error::CliError;

/// The verbs of `qb site time`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::Subcommand)]
#[command(after_help = "Examples:
  qb site time assert
  qb site time reset --plan
  qb site time reset --confirm lyon

The site has a time of its own, on which a majority of its voters agrees. Correct the machines'
clocks first, for instance with `timedatectl set-ntp true`. Use assert if all clocks were behind,
and reset if the site's time jumped far ahead. After a reset, the site refuses everything that was
signed before.")]
pub enum TimeCommand {
    /// Set the time forward to now, after all clocks were behind
    #[command(after_help = "Examples:
  qb site time assert --plan
  qb site time assert
  qb site time assert --yes")]
    Assert,
    /// Set the time back to now, after it went far ahead
    #[command(after_help = "Examples:
  qb site time reset --plan
  qb site time reset
  qb site time reset --confirm lyon")]
    Reset,
}

pub(super) async fn time(ctx: &Ctx, verb: TimeCommand) -> Result<(), CliError> {
    let mut session = ctx.session().await?;
    let seen_ms = session.verified().await?.head.log_time;
    let (action, command) = match verb {
        TimeCommand::Assert => (Action::TimeAssert { seen_ms }, "qb site time assert"),
        TimeCommand::Reset => (Action::TimeReset { seen_ms }, "qb site time reset"),
    };
    let mut change = Change::new(action, command);
    if verb == TimeCommand::Reset {
        change.confirm = Confirm::Type(session.site.name.to_string());
    }
    if let Some(view) = session.change(&change).await? {
        session.finish(&view, "the site's time is set", Some("qb site status"))?;
    }
    Ok(())
}
