//! `qb bundle build`: builds bundles on this computer and signs them with a publisher key.

use std::path::{Path, PathBuf};

use clap::builder::ArgPredicate;
use qb_drivers::agent::{AGENT, PROGRAM_BYTES, PROGRAMS, Programs, build_agent_bundle};
use qb_drivers::build_rehearsal_bundle;
use qb_drivers::bundle::{Unsigned, manifest_digest};
use qb_model::basics::driver::capabilities;
use qb_model::dsse::SecretKey;
use qb_model::{Digest, Name, Version};

use crate::args::mirror::MirrorArgs;
use crate::args::values::{self, ReleaseVersion};
use crate::context::{Ctx, CurrentSite, Key};
use crate::error::{CliError, sentence};
use crate::local::files;
use crate::local::keyfile::Kind;
use crate::text::now;

use super::{download, on_site, release, report_written, storage, tree};

/// The oldest agent that can upgrade itself.
const OLDEST_AGENT: &str = "0.1.0";
/// The version that a rehearsal pretends to run, unless another one is asked for.
pub(super) const REHEARSAL_VERSION: &str = "1.36.2";

/// `qb bundle build`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  qb bundle build --version 1.36 -o k8s-1.36.qbb
  qb bundle build --version 1.35 --mirror proxy.example.com
  qb bundle build --driver agent --version 0.2.0 --from target/release")]
pub struct BuildArgs {
    /// The driver: kubeadm for Kubernetes, agent or rehearsal; default: kubeadm if you give a version
    #[arg(
        long,
        default_value = "rehearsal",
        value_name = "DRIVER",
        default_value_if("version", ArgPredicate::IsPresent, "kubeadm")
    )]
    pub driver: Name,
    /// Build this add-on of `qb cluster addon catalogue` instead of Kubernetes; --version is then the add-on's
    #[arg(long, value_name = "NAME", requires = "version", conflicts_with_all = ["driver", "files", "images", "manifests", "on_site"])]
    pub addon: Option<Name>,
    /// The version of Kubernetes, such as 1.35 for its newest patch or 1.35.8; for driver agent: of its programs
    #[arg(long, value_name = "VERSION", value_parser = values::release_version)]
    pub version: Option<ReleaseVersion>,
    /// Use the files of this folder: bin/, cni/, images/ and manifests/; for driver agent: qb-agent and qb-exec
    #[arg(
        long,
        value_name = "DIR",
        requires = "version",
        group = "files",
        required_if_eq("driver", "agent")
    )]
    pub from: Option<PathBuf>,
    /// Download what this TOML file lists, with addresses and SHA-256 digests, for driver kubeadm
    #[arg(long, value_name = "FILE", requires = "version", group = "files")]
    pub sources: Option<PathBuf>,
    /// Accept --from or --sources without all images that kubeadm names; nodes must then pull those from a registry
    #[arg(long, requires = "files")]
    pub allow_missing_images: bool,
    /// Where to store downloads [default: cache/bundles beside the configuration]
    #[arg(long, value_name = "DIR", requires = "version")]
    pub cache: Option<PathBuf>,
    /// The machines' architecture, amd64 or arm64 [default: that of this computer]
    #[arg(long, value_name = "ARCH", requires = "version", conflicts_with = "files")]
    pub arch: Option<String>,
    /// A folder with a catalogue of your own: releases.toml, files.toml and digests.toml [default: that of qb]
    #[arg(long, value_name = "DIR", requires = "version", conflicts_with = "files")]
    pub catalogue: Option<PathBuf>,
    /// Download everything through this mirror: a host, or an address with a path [default: that of QB_MIRROR]
    #[arg(long, value_name = "HOST", requires = "version", conflicts_with_all = ["files", "mirrors"])]
    pub mirror: Option<String>,
    /// A TOML file that maps hosts to their mirrors: "registry.k8s.io" = "https://..."
    #[arg(long, value_name = "FILE", requires = "version", conflicts_with = "files")]
    pub mirrors: Option<PathBuf>,
    /// A file with further CA certificates to trust for downloads; can be repeated
    #[arg(long = "cacert", value_name = "FILE", requires = "version", conflicts_with = "files")]
    pub roots: Vec<PathBuf>,
    /// Accept downloaded images that have neither a pinned digest nor a signature that qb can verify
    #[arg(long, requires = "version", conflicts_with = "files")]
    pub allow_unverified_images: bool,
    /// Build a minor version of Kubernetes that is newer than any that qb was tested with
    #[arg(long, requires = "version")]
    pub allow_untested: bool,
    /// Add an image, such as ghcr.io/acme/app:1.2@sha256:DIGEST; can be repeated
    #[arg(long = "image", value_name = "IMAGE", requires = "version", conflicts_with = "files")]
    pub images: Vec<String>,
    /// Add a manifest that is applied to new clusters; can be repeated
    #[arg(long = "manifest", value_name = "FILE", requires = "version", conflicts_with = "files")]
    pub manifests: Vec<PathBuf>,
    /// Include the add-on local-path, so that `qb up --bundle` gives its cluster storage without the internet
    #[arg(long, requires = "version", conflicts_with_all = ["files", "addon", "on_site"])]
    pub with_storage: bool,
    /// Have a node of the site download the release, if your own connection is slow; the site then has the bundle, and no
    /// file is written here
    #[arg(long, requires = "version", conflicts_with_all = ["files", "cache", "catalogue", "mirror", "mirrors", "roots", "images", "manifests"])]
    pub on_site: bool,
    /// The publisher key to sign with, by its name in `qb key list` [default: publisher_key of the site]
    #[arg(long, value_name = "NAME")]
    pub publisher: Option<Name>,
    /// The oldest agent that can be upgraded with this bundle, for driver agent
    #[arg(long, value_name = "VERSION", requires = "from")]
    pub min_agent: Option<Version>,
}

impl BuildArgs {
    /// Where it downloads from.
    pub fn sources(&self) -> MirrorArgs {
        MirrorArgs {
            mirror: self.mirror.clone(),
            mirrors: self.mirrors.clone(),
            roots: self.roots.clone(),
            catalogue: self.catalogue.clone(),
            allow_unverified_images: self.allow_unverified_images,
            allow_untested: self.allow_untested,
        }
    }

    /// Downloads a release of Kubernetes as the catalogue has it, for machines of an architecture such as `amd64`.
    pub fn release(driver: Name, version: Version, arch: String, from: MirrorArgs) -> Self {
        Self {
            driver,
            addon: None,
            version: Some(ReleaseVersion::Exact(version)),
            arch: Some(arch),
            from: None,
            sources: None,
            allow_missing_images: false,
            cache: None,
            catalogue: from.catalogue,
            mirror: from.mirror,
            mirrors: from.mirrors,
            roots: from.roots,
            allow_unverified_images: from.allow_unverified_images,
            allow_untested: from.allow_untested,
            images: Vec::new(),
            manifests: Vec::new(),
            with_storage: false,
            on_site: false,
            publisher: None,
            min_agent: None,
        }
    }
}

pub(super) async fn run(ctx: &Ctx, args: BuildArgs) -> Result<(), CliError> {
    if let Some(addon) = &args.addon {
        return super::addon::build_file(ctx, addon, &args).await;
    }
    if capabilities(args.driver.as_str()).kubernetes {
        return build_kubernetes(ctx, args).await;
    }
    if args.with_storage {
        let text = format!("--with-storage can be used with driver kubeadm, not with {}.", args.driver);
        return Err(CliError::usage(text));
    }
    let exact = |version: ReleaseVersion| match version {
        ReleaseVersion::Exact(version) => Ok(version),
        ReleaseVersion::Newest { .. } => {
            Err(CliError::usage(format!("{version} is not a full version number.")).remedy("--version 0.2.0"))
        }
    };
    let publisher = args.publisher.clone();
    match args {
        BuildArgs { driver, version: Some(version), from: Some(from), min_agent, .. } => {
            if driver.as_str() != AGENT {
                let text = format!("--from can be used with driver {AGENT} or kubeadm, not with {driver}.");
                return Err(CliError::usage(text));
            }
            let version = exact(version)?;
            let oldest = min_agent.map_or_else(|| OLDEST_AGENT.parse(), Ok)?;
            let (digest, bytes) = build_agent(ctx, publisher.as_ref(), &version, &oldest, &from)?;
            write_bundle(ctx, &format!("{driver}-{version}"), &digest, &bytes, |file| {
                format!("qb agent upgrade {file} --first NODE --plan")
            })
        }
        BuildArgs { driver, version, .. } => {
            let version = version.map_or_else(|| Ok(REHEARSAL_VERSION.parse()?), exact)?;
            let (digest, bytes) = build(ctx, publisher.as_ref(), &driver, &version)?;
            write_bundle(ctx, &format!("{driver}-{version}"), &digest, &bytes, |file| {
                format!("qb bundle push {file}")
            })
        }
    }
}

/// The publisher key of this name, else the current site's, else the current fleet's. A named one needs no site: a bundle
/// for `qb up` is built before there is one.
pub(super) fn signing_key(ctx: &Ctx, named: Option<&Name>) -> Result<Key, CliError> {
    let has_site = ctx.globals.site.is_some() || ctx.config.current.is_some();
    let of_fleet = if !has_site && ctx.has_fleet() { ctx.current_fleet()?.publisher_key } else { None };
    let default = ctx.external.publisher().or(of_fleet);
    let Some(name) = named.or(default.as_ref()) else {
        if ctx.config.site.is_empty() {
            return Err(CliError::usage(
                "This computer has no site whose publisher key could sign the bundle.",
            )
            .remedy("create a key with qb key new builder --kind publisher, and add: --publisher builder"));
        }
        let current = ctx.current_site()?;
        return ctx.open_key(&publisher(&current)?, Kind::Publisher, &current.name);
    };
    if !ctx.has_key(name) {
        return Err(CliError::refused(format!("This computer has no key {name}."))
            .remedy(format!("choose one of qb key list, or create it: qb key new {name} --kind publisher")));
    }
    ctx.open_key_file(name, Kind::Publisher)
}

/// Builds a bundle of Kubernetes: from a folder, from a list of addresses, or by the catalogue.
async fn build_kubernetes(ctx: &Ctx, args: BuildArgs) -> Result<(), CliError> {
    // Asked for before the download, which can take long.
    let key = signing_key(ctx, args.publisher.as_ref())?;
    if args.on_site {
        let catalogue = release::catalogue(None)?;
        let version = match args.version.clone() {
            // A site can know newer releases than this program.
            Some(ReleaseVersion::Exact(version)) => version,
            other => release::find(&catalogue, other.as_ref())?.version.clone(),
        };
        release::check_tested(&args.sources(), &version)?;
        let arch = release::architecture(args.arch.as_deref())?;
        let view =
            on_site::build(&ctx.session().await?, &key, &version, arch, args.allow_unverified_images).await?;
        return if ctx.out.documents() {
            ctx.out.document(&view)
        } else {
            ctx.out.print(&view.digest.to_string())
        };
    }
    let cache = args.cache.clone().unwrap_or_else(|| ctx.paths.cache().join("bundles"));
    let exact = || match &args.version {
        Some(ReleaseVersion::Exact(version)) => {
            release::check_tested(&args.sources(), version).map(|()| version.clone())
        }
        _ => Err(CliError::usage("The exact version of the files is missing.").remedy("--version 1.36.2")),
    };
    let (version, folder) = match (&args.from, &args.sources) {
        (Some(from), _) => (exact()?, from.clone()),
        (None, Some(list)) => {
            let version = exact()?;
            let list = download::Sources::read(list, &version)?;
            let folder = cache.join(format!("tree-{version}"));
            // Files of an earlier run, which the list may no longer name, must not get into the bundle.
            qb_release::empty(&folder)?;
            list.lay_out(&cache, &folder, &ctx.out).await?;
            (version, folder)
        }
        (None, None) => {
            release::download(ctx, &args, &cache, |release| cache.join(format!("tree-{}", release.version)))
                .await?
        }
    };
    let to = ctx.file().map_or_else(|| format!("kubeadm-{version}.qbb").into(), ToOwned::to_owned);
    let mut files = tree::scan(&folder, &version, args.allow_missing_images, &ctx.out)?;
    if args.with_storage {
        storage::add(ctx, &mut files, &args, &version, &key).await?;
    }
    let digest = tree::sign(&files, &version, key.secret()?, &to, &ctx.out)?;
    let file = to.display();
    let next = if ctx.config.site.is_empty() {
        format!("sudo qb up --bundle {file}")
    } else {
        format!("qb bundle push {file}")
    };
    report_written(ctx, &digest, &to, &next)
}

fn write_bundle(
    ctx: &Ctx,
    name: &str,
    digest: &Digest,
    bytes: &[u8],
    next: impl Fn(&str) -> String,
) -> Result<(), CliError> {
    let path = ctx.file().map_or_else(|| format!("{name}.qbb").into(), ToOwned::to_owned);
    files::write(&path, bytes, 0o644, false)?;
    report_written(ctx, digest, &path, &next(&path.display().to_string()))
}

/// Builds the bundle for driver rehearsal and signs it with `publisher` or the default publisher key.
///
/// # Errors
/// The driver is another one, or there is no publisher key.
pub fn build(
    ctx: &Ctx,
    publisher: Option<&Name>,
    driver: &Name,
    version: &Version,
) -> Result<(Digest, Vec<u8>), CliError> {
    if driver.as_str() == AGENT {
        return Err(CliError::usage("Give a folder with the agent's two programs.")
            .remedy("qb bundle build --driver agent --version VERSION --from DIR"));
    }
    if !capabilities(driver.as_str()).simulated {
        return Err(CliError::usage(format!("qb cannot build a bundle for driver {driver}."))
            .remedy("get the bundle from its publisher, then: qb bundle push FILE"));
    }
    let key = signing_key(ctx, publisher)?;
    let (manifest, artifacts) =
        build_rehearsal_bundle(version, now()).map_err(|e| CliError::failed(sentence(&e.to_string())))?;
    Ok(signed(&manifest, key.secret()?, &artifacts))
}

/// Builds a bundle of the agent from a folder with its two programs, and signs it with `publisher` or the default publisher key.
///
/// # Errors
/// A program is missing or for an unknown architecture, or there is no publisher key.
pub fn build_agent(
    ctx: &Ctx,
    publisher: Option<&Name>,
    version: &Version,
    oldest: &Version,
    from: &Path,
) -> Result<(Digest, Vec<u8>), CliError> {
    let [agent, exec] = PROGRAMS;
    let read = |name: &str| files::read(&from.join(name), PROGRAM_BYTES);
    let (agent, exec) = (read(agent)?, read(exec)?);
    let programs = Programs { agent: &agent, exec: &exec };
    let (manifest, artifacts) = build_agent_bundle(version, oldest, now(), &programs)
        .map_err(|e| CliError::usage(sentence(&e.to_string())))?;
    let key = signing_key(ctx, publisher)?;
    Ok(signed(&manifest, key.secret()?, &artifacts))
}

/// Signs a small bundle. Returns its digest and the content of its file.
fn signed(unsigned: &Unsigned, key: &SecretKey, artifacts: &[u8]) -> (Digest, Vec<u8>) {
    let mut bytes = unsigned.sign(&[key]);
    bytes.extend_from_slice(artifacts);
    (manifest_digest(&unsigned.manifest), bytes)
}

pub(in crate::cmd) fn publisher(current: &CurrentSite) -> Result<Name, CliError> {
    current.config.publisher_key.clone().ok_or_else(|| {
        CliError::refused(format!("This computer has no publisher key for {}.", current.name))
            .remedy("create one with qb key new NAME --kind publisher, then add publisher_key = \"NAME\" to the site in config.toml")
    })
}
