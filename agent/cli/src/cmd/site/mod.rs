//! `qb site`.

pub mod backup;
pub mod create;
pub mod enroll;
pub(super) mod forget;
pub mod list;
mod lock;
mod power;
mod queue;
pub mod recover;
pub mod restore;
pub mod status;
pub mod time;
pub mod use_site;
pub mod verify;

use qb_model::Name;

use crate::context::Ctx;
use crate::error::CliError;

use backup::BackupArgs;
use create::{CreateArgs, FleetArgs, create};
use enroll::{EnrollArgs, enroll};
use list::list;
use recover::RecoverArgs;
use restore::RestoreArgs;
use status::status;
use time::{TimeCommand, time};
use use_site::{UseArgs, choose};

/// The verbs of `qb site`.
#[derive(Debug, clap::Subcommand)]
#[command(after_help = "Examples:
  qb site create lyon --admin mira --name \"Mira Okafor\" --seed 10.20.1.11:7444
  qb site use lyon --add-door https://10.20.1.11:8443    reach the site through this machine
  qb site status")]
pub enum SiteCommand {
    /// Create a site: your key, the founding document, and the enrolment file for its machines
    Create {
        /// The site.
        #[command(flatten)]
        args: CreateArgs,
        /// Its place in a fleet.
        #[command(flatten)]
        fleet: FleetArgs,
    },
    /// List the sites that this computer knows
    #[command(after_help = "Examples:\n  qb site list\n  qb site list -o name\n  qb site list -o json")]
    List,
    /// Choose the current site, or add one from its enrolment file; --key chooses its key
    Use(UseArgs),
    /// Give a site another name on this computer
    #[command(after_help = "Examples:
  qb site rename lyon lyon-old
  qb site rename lyon-old lyon
  qb site rename main lab")]
    Rename {
        /// Its name in `qb site list`
        old: Name,
        /// The new one
        new: Name,
    },
    /// Remove a site from this computer; the site itself and your keys stay
    #[command(after_help = "Examples:
  qb site forget lyon
  qb site forget lyon --yes
  qb site forget lyon-old")]
    Forget {
        /// Its name in `qb site list`
        name: Name,
    },
    /// Describe labels, clusters and policy as a file for `qb apply`
    #[command(after_help = "Examples:
  qb site export
  qb site export -o site.yaml
  qb site export --schema -o site.schema.json")]
    Export {
        /// Write the JSON Schema of such files instead, for editors
        #[arg(long)]
        schema: bool,
    },
    /// Show the site's state: voters, nodes, and what it waits for
    #[command(after_help = "Examples:\n  qb site status\n  qb site status --watch\n  qb site status -o json")]
    Status,
    /// Show the operations that disrupt machines, what they wait for, and how to cancel them
    #[command(after_help = "Examples:\n  qb site queue\n  qb site queue --watch\n  qb site queue -o json")]
    Queue,
    /// Check that every door shows the state that a majority of the voters signed
    #[command(after_help = "Examples:
  qb site verify
  qb --door https://10.20.1.11:8443 site verify
  qb site verify -o json")]
    Verify,
    /// Stop trusting the portal: list what passkeys changed, limit them, and replace the recovery keys
    Lock(lock::LockArgs),
    /// Trust the portal: owners' passkeys may then sign every order, and the relay's pages could become root
    #[command(after_help = "Examples:
  qb site unlock --plan
  qb site unlock
  qb site unlock --confirm lyon")]
    Unlock,
    /// Back up the site's state to a file
    Backup(BackupArgs),
    /// Restore the site from a backup, if no machine has its state any more
    Restore(RestoreArgs),
    /// Recover the site after permanently losing a majority of its voters
    Recover(RecoverArgs),
    /// Resume a restored site, after you have checked its state
    #[command(after_help = "Examples:\n  qb site resume --plan\n  qb site resume\n  qb site resume --yes")]
    Resume,
    /// Switch all machines off in order: workers, control plane nodes, voters
    #[command(after_help = "Examples:
  qb site power-off
  qb site power-off --plan
  qb site power-off --confirm lyon")]
    PowerOff,
    /// Correct the site's time after its machines' clocks were wrong
    #[command(subcommand)]
    Time(TimeCommand),
    /// Write the enrolment file, by which a machine finds the site, to stdout or to -o FILE
    Enroll(EnrollArgs),
}

impl SiteCommand {
    /// Whether the verb changes the site.
    pub fn changes(&self) -> bool {
        matches!(
            self,
            Self::Restore(_)
                | Self::Recover(_)
                | Self::Resume
                | Self::PowerOff
                | Self::Time(_)
                | Self::Lock(_)
                | Self::Unlock
        )
    }
}

/// Runs the command.
///
/// # Errors
/// The site cannot be reached or refuses, or an argument is wrong.
pub async fn run(ctx: &Ctx, verb: SiteCommand) -> Result<(), CliError> {
    match verb {
        SiteCommand::Create { args, fleet } => create(ctx, &args, &fleet).await,
        SiteCommand::List => list(ctx),
        SiteCommand::Rename { old, new } => forget::rename(ctx, &old, &new),
        SiteCommand::Forget { name } => forget::forget(ctx, &name),
        SiteCommand::Export { schema } => super::apply::export::run(ctx, schema).await,
        SiteCommand::Use(args) => choose(ctx, &args),
        // `cmd::dispatch` runs this verb itself, since it has exit codes of its own.
        SiteCommand::Verify => verify::run(ctx).await.map(drop),
        SiteCommand::Status => status(&mut ctx.session().await?).await,
        SiteCommand::Queue => queue::show(&mut ctx.session().await?).await,
        SiteCommand::Lock(args) => lock::lock(&mut ctx.session().await?, &args).await,
        SiteCommand::Unlock => lock::unlock(&mut ctx.session().await?).await,
        SiteCommand::Time(verb) => time(ctx, verb).await,
        SiteCommand::Enroll(args) => enroll(ctx, &args),
        SiteCommand::Backup(args) => backup::run(ctx, &args).await,
        SiteCommand::Restore(args) => restore::restore(ctx, &args).await,
        SiteCommand::Recover(args) => recover::run(&mut ctx.session().await?, &args).await,
        SiteCommand::PowerOff => power::switch_off(&mut ctx.session().await?).await,
        SiteCommand::Resume => restore::resume(&mut ctx.session().await?).await,
    }
}
