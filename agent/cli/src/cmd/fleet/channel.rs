//! `qb fleet channel`: where the relay sends the alerts of all sites.

use std::time::{Duration, Instant};

use qb_model::action::Action;
use qb_model::fleet::entry::Body;
use qb_model::{Digest, Name, NodeId, SiteId};
use qb_portal::view::RelayChannelView;
use serde_json::json;

use crate::change::confirm::Confirm;
use crate::cmd::alert::channel::ChannelArgs;
use crate::error::CliError;
use crate::fleet::FleetSession;
use crate::follow::watch::print_list;
use crate::out::paint::Tone;
use crate::out::table::{Cell, Column, Table};
use crate::text::clean;

/// How long a test message is waited for, unless `--wait` says otherwise.
const TEST: Duration = Duration::from_secs(60);
/// The polling interval.
const POLL: Duration = Duration::from_millis(250);

/// The verbs of `qb fleet channel`.
#[derive(Debug, clap::Subcommand)]
#[command(after_help = "Examples:
  qb fleet channel list
  qb fleet channel add chat slack --secret-file webhook.txt
  qb fleet channel test chat")]
pub enum ChannelCommand {
    /// List the channels, and whether the relay can send to them
    #[command(after_help = "Examples:
  qb fleet channel list
  qb fleet channel list -o json
  qb fleet channel list -o name")]
    List,
    /// Add or replace a channel, and wait until a test message is sent; the relay can read its secret
    #[command(mut_args = hide_site_flag)]
    #[command(after_help = "Examples:
  qb fleet channel add team mail --url smtp://mail.example.com --to ops@example.com
  qb fleet channel add chat slack --secret-file webhook.txt
  qb fleet channel add night pagerduty --secret-file key.txt --severity critical")]
    Add(Box<ChannelArgs>),
    /// Have the relay send a test message
    #[command(after_help = "Examples:
  qb fleet channel test team
  qb fleet channel test team --yes
  qb fleet channel test team --no-wait")]
    Test {
        /// The channel
        name: Name,
    },
    /// Stop sending alerts to a channel
    #[command(after_help = "Examples:
  qb fleet channel remove team
  qb fleet channel remove team --plan
  qb fleet channel remove team --yes")]
    Remove {
        /// The channel
        name: Name,
    },
}

/// Hides the flags that only a site's channel has.
fn hide_site_flag(arg: clap::Arg) -> clap::Arg {
    let is_for_sites = ["clusters", "from", "relay"].contains(&arg.get_id().as_str());
    arg.hide(is_for_sites)
}

pub(super) async fn run(fleet: &mut FleetSession<'_>, verb: ChannelCommand) -> Result<(), CliError> {
    let body = match verb {
        ChannelCommand::List => return list(fleet).await,
        ChannelCommand::Test { name } => Body::ChannelTest { name },
        ChannelCommand::Remove { name } => Body::ChannelRemove { name },
        ChannelCommand::Add(args) if !args.clusters.is_empty() || !args.from.is_empty() => {
            return Err(CliError::usage(
                "A fleet's channel takes neither --cluster nor --from: the relay sends for all sites.",
            )
            .remedy("the sender of mails is --sender ADDRESS"));
        }
        ChannelCommand::Add(args) => {
            let (owner, relay) = (SiteId(fleet.config.id), NodeId(fleet.config.relay_key.0));
            let Action::AlertChannelSet(channel) = args.request()?.sealed_to(owner, vec![relay])? else {
                return Ok(());
            };
            Body::ChannelSet(Box::new(channel))
        }
    };
    fleet.change(&body, &Confirm::YesNo).await
}

async fn states(fleet: &FleetSession<'_>) -> Result<Vec<RelayChannelView>, CliError> {
    fleet.client.get(&fleet.path("/channels")).await
}

/// Waits until the relay has tried the test message that this entry asks for.
pub(super) async fn await_test(fleet: &FleetSession<'_>, entry: Digest) -> Result<(), CliError> {
    let until = Instant::now() + fleet.ctx.globals.wait.unwrap_or(TEST);
    while Instant::now() < until {
        tokio::time::sleep(POLL).await;
        let Some(tried) = states(fleet).await?.into_iter().find(|state| state.tested == Some(entry)) else {
            continue;
        };
        if let Some(error) = tried.error {
            return Err(CliError::failed(format!("Cannot send to the channel: {}", clean(&error))).remedy(
                format!("add it again with corrected settings, or: qb fleet channel remove {}", tried.name),
            ));
        }
        fleet.ctx.out.hint("The server accepted the relay's test message. Check that it arrives.");
        return Ok(());
    }
    Err(CliError::still_going("The test message is still on its way.").remedy("qb fleet channel list"))
}

async fn list(fleet: &FleetSession<'_>) -> Result<(), CliError> {
    let (states, out, mut items) = (states(fleet).await?, &fleet.ctx.out, Vec::new());
    let mut table = Table::new(["NAME", "KIND", "URL", "STATE"].map(Column::new));
    for (name, channel) in fleet.log.channels() {
        let state = states.iter().find(|state| state.name == *name);
        let (error, sent) = (state.and_then(|it| it.error.as_deref()), state.and_then(|it| it.sent_ms));
        let (tone, text) = match (error, sent) {
            (Some(error), _) => (Tone::Broken, clean(error)),
            (None, Some(at)) => {
                (Tone::Good, format!("last message {} ago", out.clock().ago(qb_model::Millis(at))))
            }
            (None, None) => (Tone::Unknown, "nothing was sent yet".to_owned()),
        };
        let (kind, url) = (channel.kind.as_str(), channel.url.as_str());
        table.row([name.as_str().into(), kind.into(), url.into(), Cell::state(tone, &text, &out.paint)]);
        let document =
            json!({"name": name, "kind": kind, "url": url, "to": channel.to, "sent": sent, "error": error});
        items.push((name.to_string(), document));
    }
    print_list(fleet.ctx, &table, items, "The fleet has no channel.  Next: qb fleet channel add --help")
}
