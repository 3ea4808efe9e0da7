//! The flags of `qb bundle build`.

use std::path::PathBuf;

use clap::builder::ArgPredicate;
use qb_model::{Name, Version};

use crate::args::mirror::MirrorArgs;
use crate::args::values::{self, ReleaseVersion};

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
