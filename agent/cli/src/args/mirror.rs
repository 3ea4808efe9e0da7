//! The flags that say where software is downloaded from.

use std::path::PathBuf;

/// Where commands that need a bundle of Kubernetes download it from.
#[derive(Debug, Clone, Default, clap::Args)]
pub struct MirrorArgs {
    /// Download through this mirror: a host, or an address with a path [default: that
    /// of QB_MIRROR]
    #[arg(long, value_name = "HOST", conflicts_with = "mirrors")]
    pub mirror: Option<String>,
    /// A TOML file with mirrors for downloads, as for `qb bundle build`
    #[arg(long, value_name = "FILE")]
    pub mirrors: Option<PathBuf>,
    /// A file with further CA certificates to trust for downloads; can be repeated
    #[arg(long = "cacert", value_name = "FILE")]
    pub roots: Vec<PathBuf>,
    /// A folder with a catalogue of your own, of releases and add-ons [default: that of qb]
    #[arg(long, value_name = "DIR")]
    pub catalogue: Option<PathBuf>,
    /// Accept downloaded images that have neither a pinned digest nor a signature that qb can verify
    #[arg(long)]
    pub allow_unverified_images: bool,
    /// Download a minor version of Kubernetes that is newer than any that qb was tested with
    #[arg(long)]
    pub allow_untested: bool,
}
