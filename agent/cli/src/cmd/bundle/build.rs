//! `qb bundle build`: builds bundles on this computer and signs them with a publisher key.

use std::path::Path;

use qb_drivers::agent::{AGENT, PROGRAM_BYTES, PROGRAMS, Programs, build_agent_bundle};
use qb_drivers::build_rehearsal_bundle;
use qb_drivers::bundle::{Unsigned, manifest_digest};
use qb_model::basics::driver::capabilities;
use qb_model::dsse::SecretKey;
use qb_model::{Digest, Name, Version};

use crate::args::values::ReleaseVersion;
use crate::context::Ctx;
use crate::error::{CliError, sentence};
use crate::local::files;
use crate::text::now;

use super::build_args::BuildArgs;
use super::keys::signing_key;
use super::written::report_written;
use super::{download, on_site, release, storage, tree};

/// The oldest agent that can upgrade itself.
const OLDEST_AGENT: &str = "0.1.0";
/// The version that a rehearsal pretends to run, unless another one is asked for.
pub(super) const REHEARSAL_VERSION: &str = "1.36.2";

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
