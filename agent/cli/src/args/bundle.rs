//! `qb bundle`.

use std::path::PathBuf;

use clap::builder::ArgPredicate;
use clap::{Args, Subcommand};
use qb_model::{Name, PublicKey, Version};

/// The verbs of `qb bundle`.
#[derive(Debug, Subcommand)]
pub enum BundleCommand {
    /// List the site's bundles
    List,
    /// Send a bundle to the site, so that clusters and agents can be installed from it
    Push {
        /// The bundle's file
        file: PathBuf,
    },
    /// Accept bundles that a publisher signed
    #[command(after_help = super::help::BUNDLE_TRUST)]
    Trust {
        /// A name for the publisher
        publisher: Name,
        /// The publisher's public key, as `qb key export-public` prints it on their computer
        #[arg(id = "public", value_name = "KEY", allow_hyphen_values = true, value_parser = super::values::public_key)]
        key: PublicKey,
    },
    /// Stop accepting bundles of a publisher
    Distrust {
        /// The publisher's public key
        #[arg(id = "public", value_name = "KEY", allow_hyphen_values = true, value_parser = super::values::public_key)]
        key: PublicKey,
    },
    /// Set the oldest version of Kubernetes that nodes may install, or list these limits
    #[command(after_help = super::help::BUNDLE_FLOOR)]
    Floor {
        /// The driver, such as kubeadm
        #[arg(requires = "oldest")]
        driver: Option<Name>,
        /// The oldest version, or none for no limit
        #[arg(id = "oldest", value_name = "VERSION|none", value_parser = super::values::version_or_none)]
        version: Option<Oldest>,
    },
    /// Build a bundle and sign it with the site's publisher key; default file: DRIVER-VERSION.qbb
    Build(Box<BuildArgs>),
    /// Make one bundle of one for amd64 and one for arm64, for machines of both kinds
    Merge {
        /// The bundle for one architecture
        #[arg(value_name = "FILE")]
        one: PathBuf,
        /// The same version for the other one
        #[arg(value_name = "OTHER")]
        other: PathBuf,
        /// The publisher key that signed both, by its name in `qb key list` [default: publisher_key of the site]
        #[arg(long, value_name = "NAME")]
        publisher: Option<Name>,
    },
    /// Verify a bundle's file: its signature and its whole content
    Verify {
        /// The bundle's file
        file: PathBuf,
        /// The public key that must have signed it; default: it is shown, for you to compare
        #[arg(long, value_name = "KEY", allow_hyphen_values = true, value_parser = super::values::public_key)]
        publisher: Option<PublicKey>,
    },
    /// Download a bundle from the site; default file: NAME-VERSION.qbb
    Export {
        /// The bundle's digest, or a unique beginning of it
        #[arg(value_name = "DIGEST", allow_hyphen_values = true)]
        bundle: String,
    },
}

/// An oldest version on the command line; `None` removes the limit.
#[derive(Debug, Clone)]
pub struct Oldest(pub Option<Version>);

/// A version of Kubernetes on the command line.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ReleaseVersion {
    /// This one.
    Exact(Version),
    /// The newest patch of this minor version: 35 for 1.35.
    Newest {
        /// The minor version.
        minor: u32,
    },
}

impl std::fmt::Display for ReleaseVersion {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Exact(version) => version.fmt(f),
            Self::Newest { minor } => write!(f, "1.{minor}"),
        }
    }
}

/// Where commands that need a bundle of Kubernetes download it from.
#[derive(Debug, Clone, Default, Args)]
pub struct MirrorArgs {
    /// If something has to be downloaded: through this mirror, a host or an address with a path [default: that
    /// of QB_MIRROR]
    #[arg(long, value_name = "HOST", conflicts_with = "mirrors")]
    pub mirror: Option<String>,
    /// If something has to be downloaded: a TOML file with mirrors, as for `qb bundle build`
    #[arg(long, value_name = "FILE")]
    pub mirrors: Option<PathBuf>,
    /// A file with further CA certificates to trust for downloads; can be repeated
    #[arg(long = "cacert", value_name = "FILE")]
    pub roots: Vec<PathBuf>,
    /// A folder with a newer catalogue of releases and add-ons [default: that of qb]
    #[arg(long, value_name = "DIR")]
    pub catalogue: Option<PathBuf>,
    /// Accept downloaded images that have neither a pinned digest nor a signature that qb can verify
    #[arg(long)]
    pub allow_unverified_images: bool,
}

/// `qb bundle build`.
#[derive(Debug, Args)]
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
    #[arg(long, value_name = "VERSION", value_parser = super::values::release_version)]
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
    /// A folder with a newer catalogue of releases: releases.toml, files.toml and digests.toml [default: that of qb]
    #[arg(long, value_name = "DIR", requires = "version", conflicts_with = "files")]
    pub catalogue: Option<PathBuf>,
    /// Download everything through this mirror: a host, or an address with a path [default: that of QB_MIRROR]
    #[arg(long, value_name = "HOST", requires = "version", conflicts_with_all = ["files", "mirrors"])]
    pub mirror: Option<String>,
    /// A TOML file with mirrors by the hosts that they stand for: "registry.k8s.io" = "https://..."
    #[arg(long, value_name = "FILE", requires = "version", conflicts_with = "files")]
    pub mirrors: Option<PathBuf>,
    /// A file with further CA certificates to trust for downloads; can be repeated
    #[arg(long = "cacert", value_name = "FILE", requires = "version", conflicts_with = "files")]
    pub roots: Vec<PathBuf>,
    /// Accept downloaded images that have neither a pinned digest nor a signature that qb can verify
    #[arg(long, requires = "version", conflicts_with = "files")]
    pub allow_unverified_images: bool,
    /// Add an image, such as ghcr.io/acme/app:1.2@sha256:DIGEST; can be repeated
    #[arg(long = "image", value_name = "IMAGE", requires = "version", conflicts_with = "files")]
    pub images: Vec<String>,
    /// Add a manifest that is applied to new clusters; can be repeated
    #[arg(long = "manifest", value_name = "FILE", requires = "version", conflicts_with = "files")]
    pub manifests: Vec<PathBuf>,
    /// Have a node of the site download the release, if your own line is thin; the site then has the bundle, and no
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
            images: Vec::new(),
            manifests: Vec::new(),
            on_site: false,
            publisher: None,
            min_agent: None,
        }
    }
}

impl BundleCommand {
    /// Whether it changes the site by an intent.
    pub fn changes(&self) -> bool {
        matches!(self, Self::Trust { .. } | Self::Distrust { .. } | Self::Floor { driver: Some(_), .. })
    }
}
