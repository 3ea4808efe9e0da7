//! `qb relay`: the relays that a site trusts.

pub mod add;
pub mod connect;
pub mod doors;
pub mod list;
mod org;
pub mod register;
pub mod remove;

use crate::args::relay::RelayCommand;
use crate::context::Ctx;
use crate::error::CliError;

use add::add;
use list::list;
use register::register;
use remove::remove;

/// Runs the command.
///
/// # Errors
/// The site cannot be reached or refuses, or an argument is wrong.
pub async fn run(ctx: &Ctx, verb: RelayCommand) -> Result<(), CliError> {
    match verb {
        RelayCommand::Add { url, relay_key, org } => add(ctx, &url, relay_key, org.as_ref()).await,
        RelayCommand::Register { url, org } => register(ctx, &url, &org).await,
        RelayCommand::Org(verb) => org::run(ctx, verb).await,
        RelayCommand::List => list(ctx).await,
        RelayCommand::Remove { relay } => remove(ctx, &relay).await,
    }
}
