//! `qb package`.

use std::path::PathBuf;

use clap::{Args, Subcommand};

use crate::door::RelayUrl;

/// The verbs of `qb package`.
#[derive(Debug, Subcommand)]
pub enum PackageCommand {
    /// Build the site's package on this computer, from the vendor's package of the agent
    Build(BuildArgs),
    /// Verify that a package holds the vendor's software and this site's enrolment file, and nothing else
    Verify(VerifyArgs),
    /// Print a shell command that installs the agent on a machine, downloaded from the relay
    Line(LineArgs),
    /// Download the site's package from a relay and verify it
    Fetch(FetchArgs),
}

/// `qb package build`.
#[derive(Debug, Args)]
pub struct BuildArgs {
    /// The vendor's package qb-agent, deb or rpm
    #[arg(long, value_name = "FILE")]
    pub vendor: PathBuf,
    /// The address of a machine that others contact first, such as 10.20.1.11:7444; can be repeated; default: as
    /// before
    #[arg(long = "seed", value_name = "ADDRESS")]
    pub seeds: Vec<String>,
}

/// The sources of the packages.
#[derive(Debug, Args)]
pub struct FromArgs {
    /// The vendor's package to compare with; can be repeated; default: as the relay hands it out, which proves less
    #[arg(long, value_name = "FILE")]
    pub vendor: Vec<PathBuf>,
    /// The relay to download from; default: the site's first
    #[arg(long, value_name = "URL")]
    pub via: Option<RelayUrl>,
}

/// `qb package verify`.
#[derive(Debug, Args)]
pub struct VerifyArgs {
    /// The package
    pub file: PathBuf,
    /// The sources of the packages.
    #[command(flatten)]
    pub from: FromArgs,
}

/// `qb package line`.
#[derive(Debug, Args)]
pub struct LineArgs {
    /// The sources of the packages.
    #[command(flatten)]
    pub from: FromArgs,
    /// A file on the machines with the CA certificates for the download, if the relay's certificate is not from a
    /// public CA; with --cloud-init a file on this computer
    #[arg(long, value_name = "FILE")]
    pub cacert: Option<String>,
    /// Print user data for cloud-init instead, with which a new machine installs the agent and asks to join
    #[arg(long)]
    pub cloud_init: bool,
}

/// `qb package fetch`.
#[derive(Debug, Args)]
pub struct FetchArgs {
    /// Download the rpm; default: the deb
    #[arg(long)]
    pub rpm: bool,
    /// The machines' architecture, amd64 or arm64
    #[arg(long, value_name = "ARCH", default_value = "amd64")]
    pub arch: String,
    /// The sources of the packages.
    #[command(flatten)]
    pub from: FromArgs,
}

impl PackageCommand {
    /// Whether `-o` may name a file.
    pub fn writes(&self) -> bool {
        matches!(self, Self::Build(_) | Self::Fetch(_))
    }
}
