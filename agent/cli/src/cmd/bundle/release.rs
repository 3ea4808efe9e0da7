//! Builds a bundle of a release of Kubernetes: downloads everything that belongs to it by this computer's
//! catalogue, and records where each file came from.

use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

use qb_drivers::catalogue::{Catalogue, CatalogueError, FILES, Release, minor_of};
use qb_fetch::{Change, Event, FetchError, Fetched, Fetcher, Mirrors, Options, Signature, Totals};
use qb_model::Version;
use qb_release::{Origin, Parts, copy};

use crate::args::mirror::MirrorArgs;
use crate::args::values::ReleaseVersion;
use crate::context::Ctx;
use crate::error::{CliError, sentence};
use crate::local::files;
use crate::out::Out;
use crate::out::byte_bar::ByteBar;
use crate::text::bytes;

use super::build_args::BuildArgs;

/// The folder of add-ons in a catalogue.
pub(super) const ADDONS: &str = "addons";
/// Largest file of a catalogue, in bytes.
const CATALOGUE_BYTES: u64 = 4 * 1024 * 1024;
/// Largest file of mirrors, in bytes.
const MIRRORS_BYTES: u64 = 64 * 1024;
/// Largest manifest in bytes: ten times the largest sets of custom resource definitions.
const MANIFEST_BYTES: u64 = 64 << 20;

fn catalogue_error(error: &CatalogueError) -> CliError {
    CliError::failed(sentence(&error.to_string()))
}

fn fetch_error(error: FetchError) -> CliError {
    qb_release::BuildError::from(error).into()
}

/// This computer's catalogue, or the one in a folder.
///
/// # Errors
/// A file of it is missing or damaged.
pub fn catalogue(folder: Option<&Path>) -> Result<Catalogue, CliError> {
    // A folder may have add-ons only.
    let has_releases = |folder: &&Path| folder.join(FILES[0]).exists() || !folder.join(ADDONS).is_dir();
    let Some(folder) = folder.filter(has_releases) else {
        return crate::local::catalogue::current();
    };
    let read = |name: &str| files::read_text(&folder.join(name), CATALOGUE_BYTES);
    let [releases, places, digests] = FILES;
    Catalogue::parse(&read(releases)?, &read(places)?, &read(digests)?).map_err(|e| catalogue_error(&e))
}

/// The release for a version on the command line: that one, the newest of its minor version, or the default.
///
/// # Errors
/// The catalogue has no such release.
pub fn find<'a>(catalogue: &'a Catalogue, version: Option<&ReleaseVersion>) -> Result<&'a Release, CliError> {
    let mut all = catalogue.releases().iter();
    let found = match version {
        None => catalogue.default_release(),
        Some(ReleaseVersion::Exact(version)) => all.find(|release| release.version == *version),
        Some(ReleaseVersion::Newest { minor }) => all.find(|release| release.minor() == *minor),
    };
    found.ok_or_else(|| {
        let shown = version.map(ToString::to_string).unwrap_or_default();
        CliError::usage(format!("The catalogue has no release {shown} of Kubernetes.")).remedy(format!(
            "get a newer catalogue with qb release update, or ask the publishers: qb release add {shown}; \
             the folder of --catalogue gets neither"
        ))
    })
}

/// A warning if the minor version is newer than any that ran in qb's tests.
///
/// # Errors
/// The catalogue cannot be read.
pub fn untested(from: &MirrorArgs, version: &Version) -> Result<Option<String>, CliError> {
    // A catalogue of one's own can only add to what has run.
    let tested = catalogue(None)?.newest_tested().max(catalogue(from.catalogue.as_deref())?.newest_tested());
    let minor = minor_of(version);
    Ok((Some(minor) > tested).then(|| format!("qb has never been tested with Kubernetes 1.{minor}.")))
}

/// Checks that a bundle of this version may be made.
///
/// # Errors
/// The catalogue says that it needs a newer qb, or it is [`untested`] and the flag for that is missing.
pub(in crate::cmd) fn check_tested(from: &MirrorArgs, version: &Version) -> Result<(), CliError> {
    let (known, own) = (catalogue(from.catalogue.as_deref())?, env!("CARGO_PKG_VERSION").parse::<Version>()?);
    let earlier = known.minors().iter().filter(|minor| minor.number <= minor_of(version));
    if let Some(needs) =
        earlier.filter_map(|minor| minor.needs_qb.as_ref()).find(|qb| qb.precedence(&own).is_gt())
    {
        let text = format!("Kubernetes {version} needs qb {needs} or newer, and this is {own}.");
        return Err(CliError::refused(text).remedy("upgrade the agents and qb"));
    }
    match untested(from, version)? {
        Some(text) if !from.allow_untested => Err(CliError::refused(text).remedy(format!(
            "to try it all the same, add --allow-untested, as in: qb bundle build --version {version} --allow-untested"
        ))),
        _ => Ok(()),
    }
}

/// The architecture as publishers name it: the given one, or that of this computer.
pub(in crate::cmd) fn architecture(given: Option<&str>) -> Result<&'static str, CliError> {
    Ok(qb_release::architecture(given.unwrap_or(std::env::consts::ARCH))?)
}

/// Downloads a release into the folder `into`, laid out as a bundle. Returns its version.
///
/// # Errors
/// The release is unknown, or something cannot be downloaded or written.
pub(super) async fn download(
    ctx: &Ctx,
    args: &BuildArgs,
    cache: &Path,
    into: impl Fn(&Release) -> PathBuf,
) -> Result<(Version, PathBuf), CliError> {
    let catalogue = catalogue(args.catalogue.as_deref())?;
    let release = find(&catalogue, args.version.as_ref())?;
    check_tested(&args.sources(), &release.version)?;
    let arch = architecture(args.arch.as_deref())?;
    let parts = Parts::new(&catalogue, release, arch, &args.images)?;
    let support = match release.end_of_support.as_str() {
        "" => String::new(),
        end => format!(", supported until {end}"),
    };
    let (version, files, images) = (&release.version, parts.files().len(), parts.images());
    ctx.out.hint(&format!("Kubernetes {version} for {arch}: {files} files and {images} images{support}."));
    let fetched = fetch(ctx, &args.sources(), cache, &parts).await?;
    let tree = into(release);
    qb_release::empty(&tree)?;
    let mut more = Vec::new();
    for manifest in &args.manifests {
        more.push(add_manifest(manifest, &tree)?);
    }
    parts.lay_out(&fetched, more, &tree)?;
    report(&ctx.out, &fetched);
    Ok((release.version.clone(), tree))
}

/// Downloads the parts of a bundle, or finds them in the cache.
///
/// # Errors
/// Something cannot be downloaded, is not what its digest or signature says, or is an unverified image that
/// was not allowed.
pub(super) async fn fetch(
    ctx: &Ctx,
    from: &MirrorArgs,
    cache: &Path,
    parts: &Parts,
) -> Result<Vec<Fetched>, CliError> {
    fetch_with(ctx, from, options(from, cache)?, parts).await
}

/// Like [`fetch`], with these options.
pub(super) async fn fetch_with(
    ctx: &Ctx,
    from: &MirrorArgs,
    options: Options,
    parts: &Parts,
) -> Result<Vec<Fetched>, CliError> {
    allow_unverified(from, &qb_release::unverifiable(parts.artifacts()))?;
    let fetcher = Fetcher::new(options).map_err(fetch_error)?;
    let progress = Progress::new(&ctx.out);
    let fetched =
        fetcher.fetch(parts.artifacts(), &|event| progress.update(event)).await.map_err(fetch_error)?;
    allow_unverified(from, &qb_release::unverified(&fetched))?;
    Ok(fetched)
}

/// Checks that the download of a release for this computer can begin. Nothing is written.
///
/// # Errors
/// A flag is wrong, an image cannot be verified and is not allowed, or a server does not give what `cache` lacks.
pub(in crate::cmd) async fn check_download(
    from: &MirrorArgs,
    version: &Version,
    cache: &Path,
) -> Result<(), CliError> {
    let catalogue = catalogue(from.catalogue.as_deref())?;
    let parts = Parts::new(&catalogue, qb_release::find(&catalogue, version)?, architecture(None)?, &[])?;
    allow_unverified(from, &qb_release::unverifiable(parts.artifacts()))?;
    qb_fetch::check_servers(options(from, cache)?, parts.artifacts()).await.map_err(fetch_error)
}

fn allow_unverified(from: &MirrorArgs, images: &[String]) -> Result<(), CliError> {
    if from.allow_unverified_images { Ok(()) } else { Ok(qb_release::refuse_unverified(images)?) }
}

/// How to download as flags and environment say, into `cache`.
pub(in crate::cmd) fn options(from: &MirrorArgs, cache: &Path) -> Result<Options, CliError> {
    Ok(Options { mirrors: mirrors(from)?, roots: from.roots.clone(), ..Options::new(cache) })
}

/// The mirrors that flags and environment name.
pub(in crate::cmd) fn mirrors(args: &MirrorArgs) -> Result<Mirrors, CliError> {
    let usual = std::env::var("QB_MIRROR").ok().filter(|host| !host.is_empty());
    match (&args.mirror, &args.mirrors, usual) {
        (Some(host), _, _) => Mirrors::all(host),
        (None, Some(file), _) => {
            Mirrors::parse_file(&file.display().to_string(), &files::read_text(file, MIRRORS_BYTES)?)
        }
        (None, None, Some(host)) => Mirrors::all(&host),
        (None, None, None) => Ok(Mirrors::default()),
    }
    .map_err(fetch_error)
}

fn add_manifest(manifest: &Path, tree: &Path) -> Result<Origin, CliError> {
    let name = manifest.file_name().map(|name| name.to_string_lossy().into_owned()).unwrap_or_default();
    let place = format!("manifests/{name}");
    let fail = |e: std::io::Error| CliError::file("read", manifest, &e);
    if tree.join(&place).exists() {
        return Err(CliError::usage(format!("Two manifests are called {name}.")).remedy("rename one of them"));
    }
    let bytes = files::read(manifest, MANIFEST_BYTES)?;
    copy(&mut bytes.as_slice(), &tree.join(&place)).map_err(fail)?;
    let digest = qb_fetch::Checksum::of(&bytes);
    Ok(Origin {
        files: vec![place],
        origin: name,
        digest: digest.to_string(),
        pinned: false,
        unpacked: false,
        signed_by: None,
    })
}

/// Says what the downloads were verified by, and names the images that were not.
pub(super) fn report(out: &Out, fetched: &[Fetched]) {
    let pinned = fetched.iter().filter(|f| f.pinned).count();
    let signed = fetched.iter().filter(|f| matches!(f.signature, Signature::Verified { .. })).count();
    let size: u64 = fetched.iter().map(|f| f.size).sum();
    out.hint(&format!(
        "Downloaded {}. Verified: the pinned digest of {pinned} files and images, and the publisher's signature of \
         {signed} images.",
        bytes(size)
    ));
    let unverified = qb_release::unverified(fetched);
    if !unverified.is_empty() {
        out.hint(&format!("Not verified, and taken as the registry sent them: {}.", unverified.join(", ")));
    }
}

/// One bar for all downloads together.
struct Progress(Mutex<Downloads>);

struct Downloads {
    bar: ByteBar,
    totals: Totals,
    out: Out,
}

impl Progress {
    fn new(out: &Out) -> Self {
        let bar = ByteBar::new(out, "download", 0);
        Self(Mutex::new(Downloads { bar, totals: Totals::default(), out: out.clone() }))
    }

    fn update(&self, event: Event<'_>) {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let Downloads { bar, totals, out } = &mut *all;
        totals.update(&event);
        bar.set(totals.done(), totals.total());
        if let Change::Waiting { pause, reason } = event.change {
            out.trace(&format!("retrying a download in {} s: {reason}", pause.as_secs()));
        }
    }
}
