//! `qb package`: the site's package of the agent.

pub mod build;
pub mod check;
mod cloud_init;
pub mod line;
pub mod print;
pub mod site_package;
pub mod vendor;

use crate::args::package::PackageCommand;
use crate::context::Ctx;
use crate::error::CliError;

use build::{build, verify};
use line::{fetch, line};

/// Runs the command.
///
/// # Errors
/// The site cannot be reached or refuses, or an argument is wrong.
pub async fn run(ctx: &Ctx, verb: PackageCommand) -> Result<(), CliError> {
    match verb {
        PackageCommand::Build(args) => build(ctx, &args),
        PackageCommand::Verify(args) => verify(ctx, &args).await,
        PackageCommand::Line(args) => line(ctx, &args).await,
        PackageCommand::Fetch(args) => fetch(ctx, &args).await,
    }
}
