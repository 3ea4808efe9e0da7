//! `qb bundle`: the bundles of a site, and bundle files on this computer.

pub mod addon;
pub mod build;
pub mod choose;
pub mod download;
pub mod export;
pub mod find;
mod kubeadm;
pub mod list;
mod merge;
pub mod offer;
mod on_site;
mod origins;
pub mod push;
pub mod release;
pub mod tree;
pub mod trust;
pub mod verify;

use std::path::Path;

use qb_model::action::Action;
use qb_model::{Digest, Version};

use crate::args::bundle::{BundleCommand, Oldest};
use crate::change::Change;
use crate::context::Ctx;
use crate::error::CliError;

use export::export;
use list::list;
use push::pushed;
use trust::floors;
use verify::verify;

/// Runs the command.
///
/// # Errors
/// The site cannot be reached or refuses, or an argument is wrong.
pub async fn run(ctx: &Ctx, verb: BundleCommand) -> Result<(), CliError> {
    match verb {
        BundleCommand::List => list(&ctx.session().await?).await,
        BundleCommand::Push { file } => {
            let view = push::push(&ctx.session().await?, &file).await?;
            pushed(ctx, &view)
        }
        BundleCommand::Verify { file, publisher } => verify(ctx, &file, publisher),
        BundleCommand::Export { bundle } => export(&ctx.session().await?, &bundle).await,
        BundleCommand::Trust { publisher, key } => {
            let command = format!("qb bundle trust {publisher} {key}");
            trust::run(ctx, Change::new(Action::PublisherAdd { publisher, key }, command)).await
        }
        BundleCommand::Distrust { key } => {
            let command = format!("qb bundle distrust {key}");
            trust::run(ctx, Change::new(Action::PublisherRemove { key }, command)).await
        }
        BundleCommand::Floor { driver: Some(driver), version: Some(Oldest(oldest)) } => {
            let version = oldest.as_ref().map_or("none", Version::as_str);
            let command = format!("qb bundle floor {driver} {version}");
            trust::run(ctx, Change::new(Action::BundleFloor { driver, version: oldest }, command)).await
        }
        BundleCommand::Floor { .. } => floors(ctx).await,
        BundleCommand::Merge { one, other, publisher } => merge::run(ctx, &one, &other, publisher),
        BundleCommand::Build(args) => build::run(ctx, *args).await,
    }
}

/// Prints the digest of a bundle file that was written, and a likely next command.
pub(super) fn report_written(ctx: &Ctx, digest: &Digest, to: &Path, next: &str) -> Result<(), CliError> {
    if ctx.out.documents() {
        let file = to.display().to_string();
        return ctx.out.document(&serde_json::json!({"v": 1, "digest": digest, "file": file}));
    }
    ctx.out.print(&digest.to_string())?;
    ctx.out.hint(&format!("Written to {}.  Next: {next}", to.display()));
    Ok(())
}
