//! `qb release add`: adds a release that is newer than the catalogue, by what its publishers say.

use std::path::PathBuf;

use qb_fetch::{Fetcher, Mirrors};
use qb_release::BuildError;

use crate::args::mirror::MirrorArgs;
use crate::args::values::{self, ReleaseVersion};
use crate::cmd::bundle::release;
use crate::error::CliError;
use crate::local::catalogue;
use crate::local::config::Paths;
use crate::out::Out;

/// `qb release add`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  qb release add 1.36
  qb release add 1.36.6
  qb release add 1.37 --mirror proxy.example.com")]
pub struct AddArgs {
    /// The version of Kubernetes, such as 1.36 for its newest patch or 1.36.6
    #[arg(value_name = "VERSION", value_parser = values::release_version)]
    pub version: ReleaseVersion,
    /// Ask this mirror in place of the publishers [default: that of QB_MIRROR]
    #[arg(long, value_name = "HOST", conflicts_with = "mirrors")]
    pub mirror: Option<String>,
    /// A TOML file with mirrors, as for `qb bundle build`
    #[arg(long, value_name = "FILE")]
    pub mirrors: Option<PathBuf>,
    /// A file with further CA certificates to trust; can be repeated
    #[arg(long = "cacert", value_name = "FILE")]
    pub roots: Vec<PathBuf>,
    /// Take the checksums of Kubernetes' programs even if their signatures are missing or invalid
    #[arg(long)]
    pub allow_unsigned: bool,
}

/// Runs the command.
///
/// # Errors
/// A publisher cannot be reached or lacks something; nothing is stored then.
pub(super) async fn run(out: &Out, paths: &Paths, args: &AddArgs) -> Result<(), CliError> {
    let (mirror, mirrors, roots) = (args.mirror.clone(), args.mirrors.clone(), args.roots.clone());
    let from = MirrorArgs { mirror, mirrors, roots, ..MirrorArgs::default() };
    let options = release::options(&from, &paths.cache().join("bundles"))?;
    let source = if options.mirrors == Mirrors::default() { "the publishers" } else { "your mirror" };
    let fetcher = Fetcher::new(options).map_err(BuildError::from)?;
    let version = match &args.version {
        ReleaseVersion::Exact(version) => version.clone(),
        ReleaseVersion::Newest { minor } => qb_release::newest_patch(&fetcher, *minor).await?,
    };
    let known = catalogue::published()?;
    let is_new = known.releases().iter().all(|release| release.version != version);
    if is_new {
        let resolved = qb_release::resolve(&fetcher, &known, &version, args.allow_unsigned).await?;
        catalogue::add(&paths.catalogue(), resolved.entry)?;
        out.hint(&format!("Added Kubernetes {version}."));
        if !resolved.unsigned.is_empty() {
            let parts = Vec::from_iter(resolved.unsigned).join(", ");
            out.hint(&format!(
                "No signature covers the checksums of these parts, so you trust {source} for them: {parts}."
            ));
        }
    } else {
        out.hint(&format!("The catalogue already has Kubernetes {version}."));
    }
    if let Some(text) = release::untested(&from, &version)? {
        out.hint(&format!("{text} Its bundle needs --allow-untested."));
    }
    if out.documents() {
        return out.document(&serde_json::json!({"v": 1, "version": version, "changed": is_new}));
    }
    out.print(version.as_str())
}
