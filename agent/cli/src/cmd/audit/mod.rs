//! `qb audit`: who ordered what.

mod archive;
pub mod export;
pub mod list;
pub mod verify;

use std::num::NonZeroU64;

use crate::context::Ctx;
use crate::error::{CliError, Exit};

use export::export;
use list::list;
use verify::{VerifyArgs, verify};

/// The verbs of `qb audit`.
#[derive(Debug, clap::Subcommand)]
#[command(after_help = "Examples:
  qb audit list
  qb audit export -o lyon.audit
  qb audit verify lyon.audit")]
pub enum AuditCommand {
    /// List all orders with their signers and outcomes
    #[command(after_help = "Examples:\n  qb audit list\n  qb audit list -o json\n  qb audit list --utc")]
    List {
        /// Begin with the entry of this number
        #[arg(long, value_name = "NUMBER", default_value = "1")]
        from: NonZeroU64,
    },
    /// Verify the log: every signature, the order of the entries, and that none is missing
    #[command(after_help = "Examples:
  qb audit verify
  qb audit verify lyon.audit
  qb audit verify --archive segments --with spare

If the site no longer has its oldest entries, it names them, and verifies the rest up to the
checkpoint that the voters signed. To get them from a backup target:
qb backup fetch ADDRESS --audit segments")]
    Verify(VerifyArgs),
    /// Write the log to stdout or to -o FILE, with everything that is needed to verify it
    #[command(after_help = "Examples:
  qb audit export -o lyon.audit
  qb audit export > lyon.audit
  qb audit export --site lyon -o lyon.audit")]
    Export,
}

/// Runs the command.
///
/// # Errors
/// The site cannot be reached, or the log is not valid.
pub async fn run(ctx: &Ctx, verb: AuditCommand) -> Result<Exit, CliError> {
    match verb {
        AuditCommand::List { from } => list(&ctx.session().await?, from.get()).await?,
        AuditCommand::Export => export(ctx).await?,
        AuditCommand::Verify(args) => verify(ctx, &args).await?,
    }
    Ok(Exit::Done)
}
