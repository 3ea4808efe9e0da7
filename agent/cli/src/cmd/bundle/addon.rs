//! Bundles of add-ons: the sets that this computer knows, their downloads, and what a bundle of the site holds.

use std::collections::BTreeMap;
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use qb_drivers::addon_sets::{self, CATALOGUE, DEFINITION, Release, Set, TEXT_BYTES};
use qb_drivers::bundle::{
    ArtifactKind, BundleError, CHUNK_BYTES, Contents, HEAD_BYTES, VerifiedHead, claimed_keys, from_memory,
};
use qb_model::{Digest, Name, Version};
use qb_portal::view::BundleView;
use qb_release::{Parts, Tree};

use crate::args::mirror::MirrorArgs;
use crate::args::values::ReleaseVersion;
use crate::context::session::Session;
use crate::context::{Ctx, Key};
use crate::error::{CliError, sentence};
use crate::fleet::FleetSession;
use crate::local::files;
use crate::text::clean;

use super::build_args::BuildArgs;
use super::fleet::upload;
use super::fleet_bundle::FleetBundle;
use super::keys::{accepted_publisher, signing_key};
use super::merge::{self, Half};
use super::release::ADDONS;
use super::written::report_written;
use super::{offer, push, release, tree};

/// A set with its name and the text of its file.
#[derive(Debug, Clone)]
pub struct Known {
    /// Its name.
    pub name: Name,
    /// What its file says.
    pub set: Set,
    text: String,
}

/// The sets of this program, over them those of the signed catalogue that it can read, and over these those of a folder.
///
/// # Errors
/// A file of the folder is wrong.
pub fn catalogue(folder: Option<&Path>) -> Result<BTreeMap<Name, Known>, CliError> {
    let mut texts: Vec<(String, String)> =
        CATALOGUE.iter().map(|&(name, text)| (name.into(), text.into())).collect();
    if let Some((signed, _)) = crate::local::catalogue::signed_in_use()? {
        texts.extend(signed.addons().filter(|(_, text)| Set::parse(text).is_ok()));
    }
    // A catalogue may have releases only.
    if let Some(own) = folder
        .filter(|folder| !folder.is_dir() || folder.join(ADDONS).exists())
        .map(|folder| folder.join(ADDONS))
    {
        let listed = std::fs::read_dir(&own).and_then(|all| all.map(|entry| Ok(entry?.path())).collect());
        let paths: Vec<PathBuf> = listed.map_err(|e| CliError::file("read", &own, &e))?;
        for path in paths {
            let file = path.file_name().unwrap_or_default().to_string_lossy().to_lowercase();
            if let Some(name) = file.strip_suffix(".toml").filter(|name| !name.starts_with('.')) {
                texts.push((name.to_owned(), files::read_text(&path, TEXT_BYTES)?));
            }
        }
    }
    let read = |(name, text): (String, String)| {
        let wrong = |why: String| {
            CliError::usage(format!("{ADDONS}/{}.toml: {}.", clean(&name), clean(&why)))
                .remedy("correct the file")
        };
        let (name, set): (Name, _) =
            (name.parse().map_err(|e| wrong(format!("{e}")))?, Set::parse(&text).map_err(wrong)?);
        Ok((name.clone(), Known { name, set, text }))
    };
    texts.into_iter().map(read).collect()
}

/// The error for a name that the catalogue lacks.
pub fn unknown(all: &BTreeMap<Name, Known>, name: &Name) -> CliError {
    qb_orders::addon::unknown(all.keys(), name).into()
}

impl Known {
    /// The release with this version.
    ///
    /// # Errors
    /// It has none.
    pub fn release(&self, version: &Version) -> Result<&Release, CliError> {
        let name = &self.name;
        self.set.release(version).ok_or_else(|| {
            CliError::usage(format!("The catalogue has no version {version} of {name}."))
                .remedy(format!("qb cluster addon catalogue {name}"))
        })
    }

    /// Downloads a release into a new folder that is laid out as a bundle; without an architecture, its manifests only.
    async fn lay_out(
        &self,
        ctx: &Ctx,
        release: &Release,
        arch: Option<&str>,
        (from, cache): (&MirrorArgs, &Path),
    ) -> Result<tempfile::TempDir, CliError> {
        if self.set.helm.is_some() {
            // Before a download that can take long.
            helm(Command::new("helm").arg("version"), &self.name)?;
        }
        let parts = Parts::of_addon(release, arch)?;
        let fetched = release::fetch(ctx, from, cache, &parts).await?;
        let folder = std::fs::create_dir_all(cache)
            .and_then(|()| tempfile::tempdir_in(cache))
            .map_err(|e| CliError::file("write", cache, &e))?;
        parts.lay_out(&fetched, Vec::new(), folder.path())?;
        files::write(&folder.path().join(DEFINITION), self.text.as_bytes(), 0o644, false)?;
        for (flags, path) in
            self.set.helm.iter().flat_map(|flags| release.paths().map(move |path| (flags, path)))
        {
            let (manifest, chart) = (folder.path().join(path), folder.path().join("chart.tgz"));
            std::fs::rename(&manifest, &chart).map_err(|e| CliError::file("write", &chart, &e))?;
            let mut command = Command::new("helm");
            command
                .args(["template", self.name.as_str()])
                .arg(&chart)
                .arg(format!("--kube-version={}", release.kubernetes.oldest()));
            files::write(&manifest, &helm(command.args(flags), &self.name)?, 0o644, false)?;
        }
        if arch.is_some() {
            release::report(&ctx.out, &fetched);
        }
        Ok(folder)
    }

    /// The texts of a release's manifests, from their publisher.
    ///
    /// # Errors
    /// They cannot be downloaded.
    pub async fn manifests(
        &self,
        ctx: &Ctx,
        release: &Release,
        from: &MirrorArgs,
    ) -> Result<Vec<String>, CliError> {
        let folder = self.lay_out(ctx, release, None, (from, &cache(ctx))).await?;
        release.paths().map(|path| files::read_text(&folder.path().join(path), TEXT_BYTES)).collect()
    }

    /// Builds the bundle of a release for the site's machines, signs it with this computer's publisher key and sends it.
    ///
    /// # Errors
    /// There is no such key, the owner does not accept it, or a download or the site fails.
    pub async fn push(
        &self,
        session: &mut Session<'_>,
        release: &Release,
        from: &MirrorArgs,
    ) -> Result<BundleView, CliError> {
        let key = accepted_publisher(session).await?;
        let arches = architectures(session).await?;
        self.download_and_push(session, &key, release, &arches, from).await
    }

    /// Like [`Self::push`], for `qb portal`: it asks first, and says so if unverified images are allowed. With `is_plan`, it
    /// only prints what it would ask.
    ///
    /// # Errors
    /// The version is unknown, the user declines, or a download or the site fails.
    pub(crate) async fn provide(
        &self,
        session: &mut Session<'_>,
        version: &Version,
        allow_unverified_images: bool,
        is_plan: bool,
    ) -> Result<(), CliError> {
        let (release, arches) = (self.release(version)?, architectures(session).await?);
        let (name, machines) = (&self.name, arches.join(" and "));
        let risk = if allow_unverified_images { ", accept images that cannot be verified" } else { "" };
        let what = format!("add-on {name} {version} for {machines} on this computer{risk}");
        let from = MirrorArgs { allow_unverified_images, ..MirrorArgs::default() };
        let Some(key) = offer::confirm_download(session, &what, is_plan).await? else { return Ok(()) };
        let view = self.download_and_push(session, &key, release, &arches, &from).await?;
        push::pushed(session.ctx, &view)
    }

    async fn download_and_push(
        &self,
        session: &Session<'_>,
        key: &Key,
        release: &Release,
        arches: &[&str],
        from: &MirrorArgs,
    ) -> Result<BundleView, CliError> {
        let (ctx, name, version) = (session.ctx, &self.name, &release.version);
        let (cache, mut built) = (cache(ctx), Vec::new());
        for &arch in arches {
            ctx.out.hint(&format!("The site has no bundle of {name} {version}: downloading it for {arch}."));
            let file = cache.join(format!("{}-{version}-{arch}.qbb", addon_sets::bundle_name(name)));
            let folder = self.lay_out(ctx, release, Some(arch), (from, &cache)).await?;
            built.push((self.write(ctx, (folder.path(), version, arch), key, &file)?, file));
        }
        offer::merge_and_push(session, key, built).await
    }

    /// Builds the bundle of a release, signs it with the fleet's publisher key and uploads it to the relay. Reports do not
    /// name architectures, so it is built for both.
    ///
    /// # Errors
    /// There is no such key, or a download or the upload fails.
    pub async fn push_to_fleet(
        &self,
        fleet: &FleetSession<'_>,
        version: &Version,
        from: &MirrorArgs,
    ) -> Result<FleetBundle, CliError> {
        let (ctx, name, key, release) = (fleet.ctx, &self.name, fleet.publisher()?, self.release(version)?);
        let cache = cache(ctx);
        let built = std::fs::create_dir_all(&cache)
            .and_then(|()| tempfile::tempdir_in(&cache))
            .map_err(|e| CliError::file("write", &cache, &e))?;
        let file = |arch: &str| built.path().join(format!("{arch}.qbb"));
        for arch in ["amd64", "arm64"] {
            ctx.out.hint(&format!("The fleet has no bundle of {name} {version}: downloading it for {arch}."));
            let folder = self.lay_out(ctx, release, Some(arch), (from, &cache)).await?;
            self.write(ctx, (folder.path(), version, arch), &key, &file(arch))?;
        }
        let [amd64, arm64, both] = ["amd64", "arm64", "both"].map(file);
        merge::write([Half::open(ctx, &amd64, &key)?, Half::open(ctx, &arm64, &key)?], &key, &both)?;
        upload(fleet, &both).await
    }

    /// Downloads a release as the flags of `qb bundle build` say, and writes its bundle.
    pub(super) async fn build(
        &self,
        ctx: &Ctx,
        (release, args): (&Release, &BuildArgs),
        key: &Key,
        to: &Path,
    ) -> Result<Digest, CliError> {
        let arch = release::architecture(args.arch.as_deref())?;
        let cache = args.cache.clone().unwrap_or_else(|| cache(ctx));
        let folder = self.lay_out(ctx, release, Some(arch), (&args.sources(), &cache)).await?;
        self.write(ctx, (folder.path(), &release.version, arch), key, to)
    }

    fn write(
        &self,
        ctx: &Ctx,
        (folder, version, arch): (&Path, &Version, &str),
        key: &Key,
        to: &Path,
    ) -> Result<Digest, CliError> {
        tree::sign(&Tree::scan_addon(folder, &self.name, arch)?, version, key.secret()?, to, &ctx.out)
    }

    /// The set in a bundle of the site, and the texts of its manifests. Only the beginning of the bundle is downloaded.
    ///
    /// # Errors
    /// The site does not send it, or it is no bundle of this add-on.
    pub async fn of_bundle(
        session: &Session<'_>,
        name: &Name,
        bundle: &BundleView,
    ) -> Result<(Self, Vec<String>), CliError> {
        let wrong = |why: &dyn std::fmt::Display| {
            CliError::failed(format!(
                "The site's bundle of {name} {}: {}",
                bundle.version,
                sentence(&clean(&why.to_string()))
            ))
        };
        let bytes = session
            .api
            .bundle_beginning(&bundle.digest, HEAD_BYTES + TEXT_BYTES as usize + CHUNK_BYTES)
            .await?;
        // The digest proves it; who may sign is for the site and its executors to say.
        let verify = || {
            let head = VerifiedHead::verify(&bytes, &claimed_keys(&bytes)?)?;
            head.is(&bundle.digest).map(|()| head)
        };
        let head = verify().map_err(|e: BundleError| wrong(&e))?;
        let mut contents = Contents::new(&head, Box::new(from_memory(&bytes)));
        let mut read = |path: String| {
            let is_it = |kind: &ArtifactKind| matches!(kind, ArtifactKind::File(place) if place.path.as_str() == path);
            let number = head.manifest().artifacts.iter().position(|artifact| is_it(&artifact.kind));
            let mut file = number
                .and_then(|number| contents.artifact(number))
                .ok_or_else(|| wrong(&format!("it has no {path}")))?;
            let mut text = String::new();
            file.read_to_string(&mut text).map(|_| text).map_err(|e| wrong(&e))
        };
        let text = read(DEFINITION.to_owned())?;
        let known = Self { name: name.clone(), set: Set::parse(&text).map_err(|why| wrong(&why))?, text };
        let manifests = known.release(&bundle.version)?.paths().map(read).collect::<Result<_, _>>()?;
        Ok((known, manifests))
    }
}

/// The architectures of the site's machines, or else that of this computer.
async fn architectures(session: &Session<'_>) -> Result<Vec<&'static str>, CliError> {
    let arches = offer::architectures(&session.api.nodes().await?);
    Ok(if arches.is_empty() { vec![release::architecture(None)?] } else { arches })
}

pub(super) fn cache(ctx: &Ctx) -> PathBuf {
    ctx.paths.cache().join("bundles")
}

/// Runs Helm, and returns what it prints.
fn helm(command: &mut Command, addon: &Name) -> Result<Vec<u8>, CliError> {
    let ran = command.output().map_err(|e| {
        CliError::failed(format!("{addon} is published as a chart, and helm cannot be started: {e}."))
            .remedy("install Helm on this computer; the site needs none")
    })?;
    match ran.status.success() {
        true => Ok(ran.stdout),
        false => Err(CliError::failed(format!(
            "helm cannot render {addon}: {}",
            clean(String::from_utf8_lossy(&ran.stderr).trim())
        ))),
    }
}

/// `qb bundle build --addon`.
pub(super) async fn build_file(ctx: &Ctx, name: &Name, args: &BuildArgs) -> Result<(), CliError> {
    let all = catalogue(args.catalogue.as_deref())?;
    let known = all.get(name).ok_or_else(|| unknown(&all, name))?;
    let Some(ReleaseVersion::Exact(version)) = &args.version else {
        return Err(CliError::usage(format!("The exact version of {name} is missing."))
            .remedy(format!("qb cluster addon catalogue {name}")));
    };
    let release = known.release(version)?;
    let key = signing_key(ctx, args.publisher.as_ref())?;
    let to = ctx
        .file()
        .map_or_else(|| format!("{}-{version}.qbb", addon_sets::bundle_name(name)).into(), ToOwned::to_owned);
    let digest = known.build(ctx, (release, args), &key, &to).await?;
    report_written(ctx, &digest, &to, &format!("qb bundle push {}", to.display()))
}
