//! `qb relay`: the relays that a site trusts.

pub mod add;
pub(super) mod claim;
pub mod connect;
pub mod doors;
pub mod list;
mod org;
pub mod register;
pub mod remove;

use qb_model::action::Action;
use qb_model::{Name, PublicKey};

use crate::args::values;
use crate::cmd::work::one_site_only;
use crate::context::Ctx;
use crate::door::RelayUrl;
use crate::error::CliError;

use add::add;
use list::list;
use org::OrgCommand;
use register::register;
use remove::remove;

/// The verbs of `qb relay`.
#[derive(Debug, clap::Subcommand)]
#[command(after_help = "Examples:
  qb relay add https://relay.example --relay-key KEY --org acme
  qb relay list
  qb --door relay:https://relay.example node list")]
pub enum RelayCommand {
    /// Let the site connect to a relay, so that you can reach the site over the internet
    #[command(after_help = "Examples:
  qb relay add https://relay.example
  qb relay add https://relay.example --relay-key KEY --org acme
  qb relay add http://127.0.0.1:8480 --plan")]
    Add {
        /// The relay's address: https://HOST or https://HOST:PORT
        url: RelayUrl,
        /// The relay's public key, from its operator; without this, the key that answers is shown for you to compare
        #[arg(long, value_name = "KEY", allow_hyphen_values = true, value_parser = values::public_key)]
        relay_key: Option<PublicKey>,
        /// Also register the site there, for this organisation
        #[arg(long, value_name = "ORG")]
        org: Option<Name>,
    },
    /// Register the site for an organisation at a relay that it trusts
    #[command(after_help = "Examples:
  qb relay register https://relay.example --org acme
  qb relay register https://relay.example --org acme --plan
  qb relay register http://127.0.0.1:8480 --org demo --yes")]
    Register {
        /// The relay's address
        url: RelayUrl,
        /// The organisation at the relay
        #[arg(long, value_name = "ORG")]
        org: Name,
    },
    /// List the relays that the site trusts
    #[command(after_help = "Examples:\n  qb relay list\n  qb relay list -o json\n  qb relay list -o name")]
    List,
    /// Manage your organisation at a relay: who may register sites, and which sites it has
    #[command(subcommand)]
    Org(OrgCommand),
    /// Stop trusting a relay
    #[command(after_help = "Examples:
  qb relay remove https://relay.example --plan
  qb relay remove https://relay.example
  qb relay remove 9rtx-e5m1")]
    Remove {
        /// The relay's address, its key, or a unique prefix of its fingerprint
        #[arg(id = "relay", value_name = "KEY|URL", allow_hyphen_values = true)]
        relay: String,
    },
}

impl RelayCommand {
    /// Whether it changes the site.
    pub fn changes(&self) -> bool {
        !matches!(self, Self::List | Self::Org(_))
    }

    /// The action of `add` or `remove`. One site has `found` the relay's key; for many, it is typed in full.
    pub(super) fn action(&self, found: Option<PublicKey>) -> Result<Action, CliError> {
        let untyped = |how: &str| CliError::usage(format!("For many sites, {how}."));
        Ok(match self {
            Self::Add { url, relay_key, .. } => {
                let key =
                    found.or(*relay_key).ok_or_else(|| untyped("give the relay's key with --relay-key"))?;
                Action::RelayAdd { url: url.to_string(), key }
            }
            Self::Remove { relay } => {
                let key = found.or(values::public_key(relay).ok()).ok_or_else(|| {
                    untyped("name the relay by its whole key").remedy("qb relay list --all-sites -o json")
                })?;
                Action::RelayRemove { key }
            }
            _ => return Err(one_site_only()),
        })
    }
}

/// Runs the command.
///
/// # Errors
/// The site cannot be reached or refuses, or an argument is wrong.
pub async fn run(ctx: &Ctx, verb: RelayCommand) -> Result<(), CliError> {
    match verb {
        RelayCommand::Add { ref url, relay_key, ref org } => {
            add(ctx, &verb, url, relay_key, org.as_ref()).await
        }
        RelayCommand::Register { url, org } => register(ctx, &url, &org).await,
        RelayCommand::Org(verb) => org::run(ctx, verb).await,
        RelayCommand::List => list(ctx).await,
        RelayCommand::Remove { ref relay } => remove(ctx, &verb, relay).await,
    }
}
