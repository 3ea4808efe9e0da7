//! `qb bundle`: the bundles of a site, and bundle files on this computer.

pub mod addon;
pub(super) mod application;
pub mod build;
pub mod build_args;
pub mod choose;
pub mod download;
pub mod export;
pub mod find;
pub mod fleet;
pub mod fleet_bundle;
pub(super) mod keys;
mod kubeadm;
pub mod list;
mod merge;
pub mod offer;
mod on_site;
mod origins;
mod pieces;
pub mod push;
pub(super) mod relay_copy;
pub mod release;
mod same_files;
mod sign;
pub(super) mod signed;
pub(in crate::cmd) mod storage;
pub mod tree;
pub mod trust;
mod usage;
pub mod verify;
mod written;

use std::path::PathBuf;

use qb_model::action::Action;
use qb_model::{Name, PublicKey};

use crate::args::values::{self, Oldest};
use crate::cmd::one_site;
use crate::cmd::work::{Work, one_site_only};
use crate::context::Ctx;
use crate::error::CliError;

use build_args::BuildArgs;
use export::export;
use list::list;
use push::pushed;
use trust::floors;
use verify::verify;

/// The verbs of `qb bundle`.
#[derive(Debug, clap::Subcommand)]
#[command(after_help = "Examples:
  qb bundle list
  qb bundle build --version 1.36 -o k8s-1.36.qbb
  qb bundle push k8s-1.36.qbb")]
pub enum BundleCommand {
    /// List the site's bundles
    #[command(after_help = "Examples:\n  qb bundle list\n  qb bundle list -o json\n  qb bundle list -o name")]
    List,
    /// Send a bundle to the site, so that clusters and agents can be installed from it
    #[command(after_help = "Examples:
  qb bundle push rehearsal.qbb
  qb bundle push k8s-1.36.2-r3.qbb
  qb bundle push rehearsal.qbb -o json")]
    Push {
        /// The bundle's file
        file: PathBuf,
    },
    /// Accept bundles that a publisher signed
    #[command(after_help = "Examples:
  qb bundle trust acme KEY --plan
  qb bundle trust acme KEY
  qb bundle distrust KEY")]
    Trust {
        /// A name for the publisher
        publisher: Name,
        /// The publisher's public key, as `qb key export-public` prints it on their computer
        #[arg(id = "public", value_name = "KEY", allow_hyphen_values = true, value_parser = values::public_key)]
        key: PublicKey,
    },
    /// Stop accepting bundles of a publisher
    #[command(after_help = "Examples:
  qb bundle list
  qb bundle distrust KEY --plan
  qb bundle distrust KEY")]
    Distrust {
        /// The publisher's public key
        #[arg(id = "public", value_name = "KEY", allow_hyphen_values = true, value_parser = values::public_key)]
        key: PublicKey,
    },
    /// Set the oldest version of Kubernetes that nodes may install, or list these limits
    #[command(
        after_help = "Clusters with an older version keep running and can be upgraded, but no node can join them any more.

Examples:
  qb bundle floor kubeadm v1.21.14
  qb bundle floor kubeadm none
  qb bundle floor"
    )]
    Floor {
        /// The driver, such as kubeadm
        #[arg(requires = "oldest")]
        driver: Option<Name>,
        /// The oldest version, or none for no limit
        #[arg(id = "oldest", value_name = "VERSION|none", value_parser = values::version_or_none)]
        version: Option<Oldest>,
    },
    /// Build a bundle and sign it with the site's publisher key; default file: DRIVER-VERSION.qbb
    Build(Box<BuildArgs>),
    /// Merge an amd64 and an arm64 bundle into one for both architectures
    #[command(after_help = "Examples:
  qb bundle merge amd64.qbb arm64.qbb
  qb bundle merge amd64.qbb arm64.qbb -o kubernetes.qbb
  qb bundle merge amd64.qbb arm64.qbb --publisher acme")]
    Merge {
        /// The bundle for one architecture
        #[arg(value_name = "FILE")]
        one: PathBuf,
        /// The bundle of the same version for the other architecture
        #[arg(value_name = "OTHER")]
        other: PathBuf,
        /// The publisher key that signed both, by its name in `qb key list` [default: publisher_key of the site]
        #[arg(long, value_name = "NAME")]
        publisher: Option<Name>,
    },
    /// Sign a copy of a bundle with another publisher key; default file: NAME-VERSION-signed.qbb
    #[command(
        after_help = "The copy has the same files and a new id. This needs no network, and not the former key itself.

Examples:
  qb bundle sign k8s.qbb --signed-by KEY
  qb bundle sign k8s.qbb --signed-by KEY --publisher next
  qb bundle sign k8s.qbb --signed-by KEY --publisher next -o new.qbb"
    )]
    Sign {
        /// The bundle's file
        file: PathBuf,
        /// The public key that must have signed it so far
        #[arg(long, value_name = "KEY", allow_hyphen_values = true, value_parser = values::public_key)]
        signed_by: PublicKey,
        /// The publisher key that signs the copy, by its name in `qb key list` [default: publisher_key of the site]
        #[arg(long, value_name = "NAME")]
        publisher: Option<Name>,
    },
    /// Verify a bundle's file: its signature and its whole content
    #[command(after_help = "Examples:
  qb bundle verify k8s-1.36.2.qbb
  qb bundle verify k8s-1.36.2.qbb --publisher KEY
  qb bundle verify k8s-1.36.2.qbb -o json")]
    Verify {
        /// The bundle's file
        file: PathBuf,
        /// The public key that must have signed it; default: it is shown, for you to compare
        #[arg(long, value_name = "KEY", allow_hyphen_values = true, value_parser = values::public_key)]
        publisher: Option<PublicKey>,
    },
    /// Download a bundle from the site; default file: NAME-VERSION.qbb
    #[command(after_help = "Examples:
  qb bundle list
  qb bundle export 3f9a51c2
  qb bundle export 3f9a51c2 -o /media/stick/k8s-1.36.2.qbb")]
    Export {
        /// The bundle's id in `qb bundle list`, or its digest
        #[arg(value_name = "DIGEST", allow_hyphen_values = true)]
        bundle: String,
    },
}

impl BundleCommand {
    /// Whether it changes the site by an intent.
    pub fn changes(&self) -> bool {
        matches!(self, Self::Trust { .. } | Self::Distrust { .. } | Self::Floor { driver: Some(_), .. })
    }

    /// What a verb that changes the site asks for.
    pub(super) fn request(&self) -> Result<Work, CliError> {
        Ok(Work::from(match self {
            Self::Trust { publisher, key } => {
                Action::PublisherAdd { publisher: publisher.clone(), key: *key }
            }
            Self::Distrust { key } => Action::PublisherRemove { key: *key },
            Self::Floor { driver: Some(driver), version: Some(Oldest(oldest)) } => {
                Action::BundleFloor { driver: driver.clone(), version: oldest.clone() }
            }
            _ => return Err(one_site_only()),
        }))
    }
}

/// Runs the command.
///
/// # Errors
/// The site cannot be reached or refuses, or an argument is wrong.
pub async fn run(ctx: &Ctx, verb: BundleCommand) -> Result<(), CliError> {
    match verb {
        BundleCommand::List => list(&ctx.session().await?).await,
        BundleCommand::Push { file } if ctx.globals.selector().is_some() => {
            fleet::run(ctx, fleet::FleetBundleCommand::Push { file }).await
        }
        BundleCommand::Push { file } => {
            let view = push::push(&ctx.session().await?, &file).await?;
            pushed(ctx, &view)
        }
        BundleCommand::Verify { file, publisher } => verify(ctx, &file, publisher),
        BundleCommand::Export { bundle } => export(&ctx.session().await?, &bundle).await,
        BundleCommand::Floor { driver: None, .. } => floors(ctx).await,
        BundleCommand::Merge { one, other, publisher } => merge::run(ctx, &one, &other, publisher),
        BundleCommand::Sign { file, signed_by, publisher } => {
            sign::run(ctx, &file, signed_by, publisher.as_ref())
        }
        BundleCommand::Build(args) => build::run(ctx, *args).await,
        other => one_site::run(ctx, other.request()?).await,
    }
}
