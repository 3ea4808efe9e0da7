//! `qb recovery`: keys that can replace all owners at once.

pub(super) mod locking;
pub mod replace;
pub mod show;

use std::collections::BTreeSet;
use std::path::PathBuf;

use qb_model::Name;
use qb_model::action::Action;
use qb_model::charter::Recovery;

use crate::args::values::Keys;
use crate::cmd::one_site;
use crate::cmd::work::{Source, Work, one_site_only};
use crate::context::Ctx;
use crate::error::CliError;
use crate::proof::audit;
use crate::signer::backups;

use replace::{UseArgs, replace, sign};
use show::show;

/// The verbs of `qb recovery`.
#[derive(Debug, clap::Subcommand)]
#[command(after_help = "Examples:
  qb key new spare --kind recovery
  qb recovery set KEY,KEY,KEY --threshold 2
  qb recovery use mira=KEY --with spare

Recovery keys can replace all owners at once, and decrypt cluster backups. Keep them
offline, on paper (`qb key paper`). If owners change them, the old ones stay valid for 72 hours, so
that a stolen owner's key cannot lock you out.")]
pub enum RecoveryCommand {
    /// Show the recovery keys, and a change that takes effect later
    #[command(after_help = "Examples:
  qb recovery show
  qb recovery show -o json
  qb recovery show --site lyon")]
    Show,
    /// Set the recovery keys; if the site has some already, the change takes effect after 72 hours
    Set(SetArgs),
    /// Remove the recovery keys; takes effect after 72 hours
    #[command(after_help = "Examples:
  qb recovery remove --plan
  qb recovery remove
  qb recovery show")]
    Remove,
    /// Replace all owners, signed by recovery keys alone
    Use(UseArgs),
    /// Add the signature of another recovery key to a file of `qb recovery use`; with enough signatures it is sent
    #[command(after_help = "Examples:
  qb recovery sign lyon.recover.json --with spare-2
  qb recovery sign lyon.recover.json --with spare-2 --confirm lyon
  qb recovery show")]
    Sign {
        /// The file that `qb recovery use` wrote
        file: PathBuf,
        /// The recovery key to sign with, by its name in `qb key list`
        #[arg(long, value_name = "NAME")]
        with: Name,
    },
}

/// `qb recovery set`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  qb recovery set KEY
  qb recovery set KEY,KEY,KEY --threshold 2
  qb recovery set KEY --plan")]
pub struct SetArgs {
    /// The public keys of all recovery keys, separated by commas
    #[arg(id = "public", value_name = "KEY", allow_hyphen_values = true)]
    pub keys: Keys,
    /// How many of them must sign together
    #[arg(long, value_name = "K", default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..=8))]
    pub threshold: u8,
}

impl RecoveryCommand {
    /// Whether it changes the site by an intent.
    pub fn changes(&self) -> bool {
        matches!(self, Self::Set(_) | Self::Remove)
    }

    /// What a verb that changes the site asks for.
    pub(super) fn request(&self, ctx: &Ctx) -> Result<Work, CliError> {
        let recovery = match self {
            Self::Set(SetArgs { keys: Keys(keys), threshold }) => {
                backups::check_recovery_keys(&ctx.paths, keys)?;
                Some(Recovery {
                    threshold: *threshold,
                    keys: Vec::from_iter(BTreeSet::from_iter(keys.clone())),
                })
            }
            Self::Remove => None,
            _ => return Err(one_site_only()),
        };
        Ok(Action::RecoverySet { recovery }.into())
    }
}

/// Runs the command.
///
/// # Errors
/// The site cannot be reached or refuses, or an argument is wrong.
pub async fn run(ctx: &Ctx, verb: RecoveryCommand) -> Result<(), CliError> {
    let mut session = match &verb {
        RecoveryCommand::Use(UseArgs { with, .. }) | RecoveryCommand::Sign { with, .. } => {
            ctx.recovery_session(with).await?
        }
        _ => ctx.session().await?,
    };
    match verb {
        RecoveryCommand::Show => {
            let trust = audit::trust_state(&session).await?;
            let now = session.verified().await?.time;
            session.warn_if_stale().await?;
            show(ctx, &trust, now)
        }
        RecoveryCommand::Use(args) => replace(&session, &args).await,
        RecoveryCommand::Sign { file, with } => sign(&session, &file, &with).await,
        other => one_site::carry_out(other.request(ctx)?, &mut session, &Source::default()).await,
    }
}
