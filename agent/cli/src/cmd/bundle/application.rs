//! Bundles of applications: built from rendered objects, and read again for a plan.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Read as _;
use std::path::{Path, PathBuf};

use qb_drivers::addon_sets::application::{self, OBJECTS, OBJECTS_BYTES, SECRETS};
use qb_drivers::bundle::{
    ArtifactKind, BundleError, CHUNK_BYTES, Contents, HEAD_BYTES, VerifiedHead, claimed_keys, from_memory,
};
use qb_model::{Digest, Name, Version};
use qb_release::{Parts, Tree};

use super::addon::cache;
use super::fleet::upload;
use super::fleet_bundle::FleetBundle;
use super::keys::accepted_publisher;
use super::merge::{self, Half};
use super::{offer, push, release, tree};
use crate::args::mirror::MirrorArgs;
use crate::context::session::Session;
use crate::context::{Ctx, Key};
use crate::error::{CliError, sentence};
use crate::fleet::FleetSession;
use crate::local::files;
use crate::text::clean;

const BOTH_ARCHES: [&str; 2] = ["amd64", "arm64"];

/// What goes into the bundle of an application.
pub(in crate::cmd) struct Payload<'a> {
    pub addon: &'a Name,
    pub version: &'a Version,
    /// The content of [`OBJECTS`].
    pub objects: Vec<u8>,
    /// The content of [`SECRETS`], if it has that file.
    pub secrets: Option<&'a [u8]>,
    /// The images to download, by the names that nodes find them under.
    pub images: &'a BTreeMap<String, String>,
    /// The architectures that the user named.
    pub arches: &'a [String],
    pub from: &'a MirrorArgs,
}

impl Payload<'_> {
    /// The architectures that the user named, else `usual`. Without images, a bundle for both costs little.
    fn arches(&self, usual: Vec<&'static str>) -> Result<BTreeSet<&'static str>, CliError> {
        if self.images.is_empty() {
            return Ok(BOTH_ARCHES.into());
        }
        if self.arches.is_empty() && !usual.is_empty() {
            return Ok(usual.into_iter().collect());
        }
        let named = self.arches.iter().map(|arch| release::architecture(Some(arch)));
        named.chain(self.arches.is_empty().then(|| release::architecture(None))).collect()
    }

    /// Downloads the images, and lays out one half of the bundle in a new folder.
    async fn lay_out(&self, ctx: &Ctx, arch: &str, folder: &Path) -> Result<(), CliError> {
        let parts = Parts::of_images(self.images, arch)?;
        if !self.from.allow_unverified_images {
            qb_release::refuse_unverified(&qb_release::unverifiable(parts.artifacts())).map_err(|error| {
                error.remedy("accept what the registry sends with --allow-unverified-images, pin each with --image NAME:TAG@sha256:DIGEST, or have nodes pull them with --skip-image '*'")
            })?;
        }
        let mut options = release::options(self.from, &cache(ctx))?;
        options.hosts = crate::rest::allowed_hosts();
        let fetched = release::fetch_with(ctx, self.from, options, &parts).await.map_err(|error| {
            let first = error.remedy.as_deref().map(|remedy| format!("{remedy}; or ")).unwrap_or_default();
            let text = format!("An image of {} for {arch} cannot be downloaded. {}", self.addon, error.text);
            CliError { text, ..error }.remedy(format!("{first}leave the image out with --skip-image NAME"))
        })?;
        files::write(&folder.join(OBJECTS), &self.objects, 0o644, false)?;
        self.secrets.map(|secrets| files::write(&folder.join(SECRETS), secrets, 0o644, false)).transpose()?;
        parts.lay_out(&fetched, Vec::new(), folder)?;
        if !fetched.is_empty() {
            release::report(&ctx.out, &fetched);
        }
        Ok(())
    }

    /// Lays out each half below a new folder, which is deleted when it is dropped.
    async fn download(&self, ctx: &Ctx, arches: &BTreeSet<&str>) -> Result<tempfile::TempDir, CliError> {
        let cache = cache(ctx);
        let folder = std::fs::create_dir_all(&cache).and_then(|()| tempfile::tempdir_in(&cache));
        let folder = folder.map_err(|e| CliError::file("write", &cache, &e))?;
        for arch in arches {
            self.lay_out(ctx, arch, &folder.path().join(arch)).await?;
        }
        Ok(folder)
    }

    /// Signs the halves in a folder, and merges them. Returns the bundle's file.
    fn write(
        &self,
        ctx: &Ctx,
        folder: &Path,
        arches: &BTreeSet<&str>,
        key: &Key,
    ) -> Result<PathBuf, CliError> {
        let (mut halves, file) = (Vec::new(), folder.join("bundle.qbb"));
        for arch in arches {
            let half = if arches.len() == 1 { file.clone() } else { folder.join(format!("{arch}.qbb")) };
            let tree = Tree::scan_addon(&folder.join(arch), self.addon, arch)
                .map_err(|error| error.remedy("leave large images out with --skip-image"))?;
            tree::sign(&tree, self.version, key.secret()?, &half, &ctx.out)?;
            halves.push(half);
        }
        if let [one, other] = &halves[..] {
            merge::write([Half::open(ctx, one, key)?, Half::open(ctx, other, key)?], key, &file).map_err(
                |error| {
                    error.remedy(
                        "build for one architecture with --arch, or leave images out with --skip-image",
                    )
                },
            )?;
        }
        Ok(file)
    }

    /// Builds the bundle for the site's machines, signs it with this computer's publisher key and sends it. Returns its digest.
    ///
    /// # Errors
    /// There is no such key, the owner does not accept it, or a download or the site fails.
    pub(in crate::cmd) async fn push(&self, session: &mut Session<'_>) -> Result<Digest, CliError> {
        let (ctx, arches) = (session.ctx, self.arches(offer::architectures(&session.api.nodes().await?))?);
        let folder = self.download(ctx, &arches).await?;
        let key = accepted_publisher(session).await?;
        Ok(push::push(session, &self.write(ctx, folder.path(), &arches, &key)?).await?.digest)
    }

    /// Builds the bundle, signs it with the fleet's publisher key and uploads it to the relay.
    ///
    /// # Errors
    /// There is no such key, or a download or the upload fails.
    pub(in crate::cmd) async fn upload(&self, fleet: &FleetSession<'_>) -> Result<FleetBundle, CliError> {
        let (key, arches) = (fleet.publisher()?, self.arches(BOTH_ARCHES.into())?);
        let folder = self.download(fleet.ctx, &arches).await?;
        upload(fleet, &self.write(fleet.ctx, folder.path(), &arches, &key)?).await
    }
}

/// The objects in a bundle of the site. Only its beginning is downloaded, and verified by the digest.
///
/// # Errors
/// The site does not send it, or it is not the bundle of an application.
pub(in crate::cmd) async fn objects(
    session: &Session<'_>,
    digest: &Digest,
) -> Result<Vec<serde_json::Value>, CliError> {
    let wrong = |why: &dyn std::fmt::Display| {
        CliError::failed(sentence(&format!("Its bundle cannot be read: {}", clean(&why.to_string()))))
    };
    let mut bytes = session.api.bundle_beginning(digest, HEAD_BYTES).await?;
    let verify = || {
        let head = VerifiedHead::verify(&bytes, &claimed_keys(&bytes)?)?;
        head.is(digest).map(|()| head)
    };
    let head = verify().map_err(|e: BundleError| wrong(&e))?;
    let first = head.manifest().artifacts.first();
    let first =
        first.filter(|it| matches!(&it.kind, ArtifactKind::File(place) if place.path.as_str() == OBJECTS));
    let size = first.and_then(|it| usize::try_from(it.size).ok()).filter(|size| *size <= OBJECTS_BYTES);
    let size = size.ok_or_else(|| wrong(&"it has no objects"))?;
    if (bytes.len() as u64) < head.file_size() {
        bytes = session.api.bundle_beginning(digest, HEAD_BYTES + size + CHUNK_BYTES).await?;
    }
    let (mut contents, mut text) = (Contents::new(&head, Box::new(from_memory(&bytes))), Vec::new());
    contents.artifact(0).map(|mut file| file.read_to_end(&mut text)).transpose().map_err(|e| wrong(&e))?;
    application::read_objects(&text).map_err(|e| wrong(&e))
}
