//! `qb site`.

pub mod backup;
pub mod create;
pub mod enroll;
mod forget;
pub mod list;
mod power;
pub mod recover;
pub mod restore;
pub mod status;
pub mod time;
pub mod use_site;
pub mod verify;

use crate::args::site::SiteCommand;
use crate::context::Ctx;
use crate::error::CliError;

use create::create;
use enroll::enroll;
use list::list;
use status::status;
use time::time;
use use_site::choose;

/// Runs the command.
///
/// # Errors
/// The site cannot be reached or refuses, or an argument is wrong.
pub async fn run(ctx: &Ctx, verb: SiteCommand) -> Result<(), CliError> {
    match verb {
        SiteCommand::Create(args) => create(ctx, &args),
        SiteCommand::List => list(ctx),
        SiteCommand::Rename { old, new } => forget::rename(ctx, &old, &new),
        SiteCommand::Forget { name } => forget::forget(ctx, &name),
        SiteCommand::Export { schema } => super::apply::export::run(ctx, schema).await,
        SiteCommand::Use(args) => choose(ctx, &args),
        // `cmd::dispatch` runs this verb itself, since it has exit codes of its own.
        SiteCommand::Verify => verify::run(ctx).await.map(drop),
        SiteCommand::Status => status(&mut ctx.session().await?).await,
        SiteCommand::Time(verb) => time(ctx, verb).await,
        SiteCommand::Enroll(args) => enroll(ctx, &args),
        SiteCommand::Backup(args) => backup::run(ctx, &args).await,
        SiteCommand::Restore(args) => restore::restore(ctx, &args).await,
        SiteCommand::Recover(args) => recover::run(&mut ctx.session().await?, &args).await,
        SiteCommand::PowerOff => power::switch_off(&mut ctx.session().await?).await,
        SiteCommand::Resume => restore::resume(&mut ctx.session().await?).await,
    }
}
