//! The bundle of the add-on `local-path` as a file inside a bundle of Kubernetes, so that one file is enough for `qb up`.
//! It has its own signature, which the site verifies. Agents of all releases leave the file alone.

use std::fs::File;
use std::io::Read as _;
use std::path::Path;

use qb_drivers::bundle::{Artifact, ArtifactKind, Contents, VerifiedHead, claimed_keys};
use qb_model::{Name, Version};
use qb_release::Tree;

use super::build_args::BuildArgs;
use super::{addon, push};
use crate::context::{Ctx, Key};
use crate::error::{CliError, sentence};
use crate::local::system;

/// The add-on that gives a cluster of `qb up` its volumes.
pub(in crate::cmd) const ADDON: &str = "local-path";
/// Where a bundle of Kubernetes has it.
const PLACE: &str = "addons/local-path.qbb";

/// Downloads the add-on's newest release for this Kubernetes, signs its bundle and adds that to `files`.
///
/// # Errors
/// The catalogue has no such release, or the download fails.
pub(super) async fn add(
    ctx: &Ctx,
    files: &mut Tree,
    args: &BuildArgs,
    kubernetes: &Version,
    key: &Key,
) -> Result<(), CliError> {
    let (all, name) = (addon::catalogue(args.catalogue.as_deref())?, ADDON.parse::<Name>()?);
    let known = all.get(&name).ok_or_else(|| addon::unknown(&all, &name))?;
    let release = known.set.newest(kubernetes).ok_or_else(|| {
        CliError::usage(format!("The catalogue has no version of {name} for Kubernetes {kubernetes}."))
            .remedy("leave out --with-storage")
    })?;
    let folder = tempfile::tempdir().map_err(|e| CliError::file("write", &std::env::temp_dir(), &e))?;
    let file = folder.path().join("addon.qbb");
    known.build(ctx, (release, args), key, &file).await?;
    let bundle = std::fs::read(&file).map_err(|e| CliError::file("read", &file, &e))?;
    Ok(files.add(PLACE, bundle)?)
}

/// The add-on's bundles in a bundle of Kubernetes: none, or one for each architecture.
///
/// # Errors
/// The file cannot be read, or differs from its manifest.
pub(in crate::cmd) fn extract(path: &Path) -> Result<Vec<Vec<u8>>, CliError> {
    let damaged = |why: String| CliError::usage(format!("Cannot use {}: {}", path.display(), sentence(&why)));
    let beginning = push::beginning(path)?;
    let head = claimed_keys(&beginning).and_then(|keys| VerifiedHead::verify(&beginning, &keys));
    let head = head.map_err(|e| damaged(e.to_string()))?;
    let file = File::open(path).map_err(|e| CliError::file("read", path, &e))?;
    let read = |to: &mut [u8], offset: u64| system::read_at(&file, to, offset);
    let (mut contents, mut found) = (Contents::new(&head, Box::new(read)), Vec::new());
    for (number, artifact) in head.manifest().artifacts.iter().enumerate() {
        if let Some(mut reader) = contents.artifact(number).filter(|_| is_addon(artifact)) {
            let mut bundle = Vec::new();
            reader.read_to_end(&mut bundle).map_err(|e| damaged(e.to_string()))?;
            found.push(bundle);
        }
    }
    Ok(found)
}

fn is_addon(artifact: &Artifact) -> bool {
    matches!(&artifact.kind, ArtifactKind::File(place) if place.path.as_str() == PLACE)
}
