//! `qb up` and `qb down`.

use std::path::PathBuf;

use clap::Args;
use qb_model::Name;

use super::bundle::{MirrorArgs, ReleaseVersion};

/// `qb up`.
#[derive(Debug, Args)]
pub struct UpArgs {
    /// The cluster's name
    #[arg(default_value = "main")]
    pub cluster: Name,
    /// Install Kubernetes from this bundle instead of downloading it
    #[arg(long, value_name = "FILE", conflicts_with = "version")]
    pub bundle: Option<PathBuf>,
    /// The version of Kubernetes, such as 1.35 for its newest patch or 1.35.8. Without it, only minor versions that
    /// were tested as whole clusters count; default: the newest
    #[arg(long, value_name = "VERSION", value_parser = super::values::release_version)]
    pub version: Option<ReleaseVersion>,
    /// The pod network, /8 to /20, of which each node gets a /24; default: 10.244.0.0/16
    #[arg(long, value_name = "NETWORK")]
    pub pods: Option<qb_model::settings::Subnet>,
    /// The service network, /12 to /24; default: 10.96.0.0/16
    #[arg(long, value_name = "NETWORK")]
    pub services: Option<qb_model::settings::Subnet>,
    /// Continue in spite of these preflight findings (`qb preflight explain`)
    #[arg(long, value_name = "CODE,CODE", value_delimiter = ',', value_parser = super::cluster::finding_code)]
    pub ignore: Vec<String>,
    /// Where to download from.
    #[command(flatten)]
    pub mirror: MirrorArgs,
}
