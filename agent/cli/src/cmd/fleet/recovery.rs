//! `qb fleet recovery`.

use std::collections::BTreeSet;

use qb_model::Name;
use qb_model::charter::Recovery;
use qb_model::fleet::entry::{Body, Change};

use crate::args::values::Keys;
use crate::change::confirm::Confirm;
use crate::cmd::recovery::replace::{Owner, founders};
use crate::context::Ctx;
use crate::error::CliError;
use crate::signer::backups;
use crate::text::now;

/// The verbs of `qb fleet recovery`.
#[derive(Debug, clap::Subcommand)]
#[command(after_help = "Examples:
  qb key new spare --kind recovery
  qb fleet recovery set KEY
  qb fleet recovery use mira=KEY --with spare")]
pub enum RecoveryCommand {
    /// Set the recovery keys; if the fleet has some already, the change takes effect after 72 hours
    #[command(after_help = "Examples:
  qb fleet recovery set KEY
  qb fleet recovery set KEY,KEY,KEY --threshold 2
  qb fleet show")]
    Set {
        /// The public keys of all recovery keys, separated by commas
        #[arg(value_name = "KEY", allow_hyphen_values = true)]
        keys: Keys,
        /// How many of them must sign together
        #[arg(long, value_name = "K", default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..=8))]
        threshold: u8,
    },
    /// Remove the recovery keys; takes effect after 72 hours
    #[command(after_help = "Examples:
  qb fleet recovery remove --plan
  qb fleet recovery remove
  qb fleet show")]
    Remove,
    /// Replace all owners of the fleet, signed by recovery keys alone
    #[command(after_help = "Examples:
  qb fleet recovery use mira=KEY --with spare
  qb fleet recovery use mira=KEY ana=KEY --with spare
  qb fleet approve 3f9a51c2 --key spare-2

If several recovery keys must sign, the change waits at the relay until the others approve it.")]
    Use {
        /// The new owners, each with a new public key
        #[arg(value_name = "ADMIN=KEY", required = true)]
        owners: Vec<Owner>,
        /// The recovery key to sign with, by its name in `qb key list`
        #[arg(long, value_name = "NAME")]
        with: Name,
    },
}

pub(super) async fn run(ctx: &Ctx, verb: RecoveryCommand) -> Result<(), CliError> {
    let recovery = match verb {
        RecoveryCommand::Use { owners, with } => return replace_owners(ctx, &owners, with).await,
        RecoveryCommand::Set { keys, threshold } => {
            backups::check_recovery_keys(&ctx.paths, &keys.0)?;
            ctx.out.hint("These keys do not recover a site that a thief takes out of the fleet. For that: qb recovery set KEY --all-sites");
            Some(Recovery { threshold, keys: Vec::from_iter(BTreeSet::from_iter(keys.0)) })
        }
        RecoveryCommand::Remove => None,
    };
    ctx.fleet().await?.change(&Body::People(Change::Recovery { recovery }), &Confirm::YesNo).await
}

async fn replace_owners(ctx: &Ctx, owners: &[Owner], with: Name) -> Result<(), CliError> {
    let mut ctx = ctx.clone();
    ctx.globals.key = Some(with);
    let mut fleet = ctx.fleet().await?;
    let (people, confirm) = (fleet.log.people(), Confirm::Type(fleet.config.name.to_string()));
    let recovery = people.recovery(now()).cloned();
    if recovery.iter().flat_map(|recovery| &recovery.keys).any(|key| people.is_exposed(key)) {
        ctx.out.print_err("This locks the fleet, and ends these recovery keys, since the portal may know them. Set new ones afterwards: qb fleet lock");
    }
    let body = Body::Recover { owners: founders(people.admins(), owners), recovery };
    ctx.out.hint("The sites' own accounts stay, even those with a replaced key. Check them afterwards: qb admin list --all-sites");
    fleet.change(&body, &confirm).await
}
