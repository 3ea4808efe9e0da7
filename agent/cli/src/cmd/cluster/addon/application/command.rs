//! `qb cluster addon set` with a chart, a kustomize folder or manifests: the work that it asks for.

use qb_orders::site::is_application;

use super::input::Input;
use super::manifests::{self, Manifest};
use crate::cmd::cluster::addon::FILE_BYTES;
use crate::cmd::cluster::addon::own::OwnManifest;
use crate::cmd::cluster::addon::set::{AddonSetArgs, signed_addon, values_of};
use crate::cmd::one_site;
use crate::cmd::work::{Source, Work};
use crate::context::session::Session;
use crate::error::CliError;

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
    one_site::carry_out(work, session, &Source::default()).await
}
