//! Applications: a Helm chart, a kustomize folder or manifests become the bundle of an add-on.
//!
//! ```text
//!   flags, files > Input > same as signed? > render > plan > seal Secrets > bundle with images > sign > wait
//! ```
//!
//! | file | what |
//! |---|---|
//! | `args.rs`, `input.rs` | what is given, and its fingerprint |
//! | `chart.rs`, `values.rs`, `manifests.rs`, `programs.rs` | the sources; Helm and kustomize |
//! | `served.rs` | charts for `qb serve`, from its allowed hosts |
//! | `render.rs`, `kinds.rs`, `live.rs` | rendering for what a cluster has |
//! | `generated.rs` | passwords and certificates that a chart generates |
//! | `markers.rs`, `recipe.rs` | the same for many sites, each of which makes its own |
//! | `images.rs`, `mentions.rs` | the images that objects name, and what only looks like one |
//! | `capabilities.rs` | keeps a chart from seeing APIs that its cluster lacks |
//! | `memory.rs` | the values that the portal's form starts with |
//! | `difference.rs`, `plan.rs` | what changes |
//! | `site.rs`, `fleet.rs`, `prepared.rs` | the order for one site, for many, and for those of a template |
//! | `unfinished.rs` | orders of the fleet that the reports of its sites do not show yet |

mod args;
mod capabilities;
mod chart;
mod difference;
pub(in crate::cmd) mod fleet;
mod generated;
mod images;
mod input;
mod kinds;
mod live;
pub(in crate::cmd) mod manifests;
mod markers;
mod memory;
mod mentions;
mod plan;
mod prepared;
mod programs;
mod recipe;
mod render;
mod served;
mod site;
mod unfinished;
mod values;

pub use args::ApplicationArgs;
pub(in crate::cmd) use chart::is_path;
pub(in crate::cmd) use input::Input;
pub(in crate::cmd) use prepared::Prepared;
pub(in crate::cmd) use qb_orders::site::is_application;
pub use values::Values as ChartValues;

use super::FILE_BYTES;
use super::own::OwnManifest;
use super::set::{AddonSetArgs, signed_addon, values_of};
use crate::cmd::work::{Source, Work};
use crate::context::session::Session;
use crate::error::CliError;
use manifests::Manifest;

/// Why a site cannot get a chart that generates values, and the remedy. It follows "because".
pub(in crate::cmd) const OLD_AGENTS: &str =
    "agents of 0.3 cannot generate values: upgrade the agents first, or give the values to the chart";

/// The work for the one manifest that `args` name, if the order itself can carry it and no flag asks for a bundle. An add-on
/// that `is_application` stays one when its manifest shrinks, and so keeps its namespace and its images.
///
/// # Errors
/// It is not a manifest.
pub(in crate::cmd) fn small_manifest(
    args: &AddonSetArgs,
    files: &[Manifest],
    is_application: bool,
) -> Result<Option<Work>, CliError> {
    let ([file], [path]) = (files, &args.files[..]) else { return Ok(None) };
    if is_application
        || path.is_dir()
        || args.application.needs_bundle()
        || file.text.len() as u64 > FILE_BYTES
    {
        return Ok(None);
    }
    let own = Some(OwnManifest::read(&file.text, &file.source)?).filter(OwnManifest::fits);
    Ok(own.map(|own| Work::Manifest(args.cluster.clone(), args.addon.clone(), Box::new(own))))
}

/// `qb cluster addon set` with a chart, a kustomize folder or manifests.
///
/// # Errors
/// See [`Input::load`] and [`Input::set`].
pub(in crate::cmd) async fn run(session: &mut Session<'_>, args: &AddonSetArgs) -> Result<(), CliError> {
    let files = manifests::read(&args.files)?;
    let now =
        signed_addon(&*session.verified().await?, &args.cluster, &args.addon).map(|now| values_of(&now));
    let work = match small_manifest(args, &files, now.as_ref().is_some_and(is_application))? {
        Some(work) => work,
        None => Work::Application(Box::new(Input::load(session.ctx, args, &files, now.as_ref()).await?)),
    };
    work.carry_out(session, &Source::default()).await
}
