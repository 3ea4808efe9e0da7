//! Real Kubernetes for the laboratory: programs, images and the folder that a bundle is made from.
//!
//! ```text
//!                 folder.rs            bin/ cni/ images/ manifests/ of one version
//!                /         \
//!          images.rs      forge.rs     what goes into which image; the programs, as conda-forge has them
//!           /      \         |
//!     image.rs  closure.rs   |         a docker archive, byte for byte the same each time; shared libraries
//!                     \      |
//!                     debian.rs        packages of Debian's, from the mirror that apt uses here
//! ```
//!
//! `mirror.rs` publishes the same parts as a company's mirror of registries and files does, and `addons.rs` add-ons.
//! `provided.rs` finds what nobody packages, such as Kubernetes 1.36 and etcd 3.6. `conformance.rs` makes the images of
//! Kubernetes' own tests. `hosts.rs` makes hosts stand for other systems. `load.rs` and `shop.rs` are workloads.
//!
//! conda-forge has the programs of Kubernetes 1.17 to 1.34, Debian has containerd, runc, CNI plugins and etcd.
//! Nothing is installed on this machine, nothing comes from a registry of images, and everything is made once
//! and kept in the laboratory's cache.

mod addons;
mod closure;
pub mod conformance;
mod debian;
mod folder;
mod forge;
mod hosts;
mod image;
mod images;
pub mod load;
mod mirror;
pub mod provided;
mod sham;
pub mod shop;
mod tools;

use std::fmt;
use std::path::PathBuf;
use std::str::FromStr;

use anyhow::{Context as _, Error, Result};

use crate::lab::Place;

pub use addons::AddonMirror;
pub use folder::ensure_folder;
pub use hosts::adapt;
pub use images::WEB;
pub use mirror::Mirror;
pub use sham::{sham_cluster, sham_folder};
pub use tools::TOOLS;

/// Names the versions that tests begin with and upgrade to, such as `v1.20.3,v1.21.2`.
const VERSIONS: &str = "QB_KUBERNETES";
/// What they are if nobody says.
const USUAL: &str = "v1.33.4,v1.34.3";

/// A release of Kubernetes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Version {
    minor: u32,
    patch: u32,
}

impl Version {
    /// What clusters of tests begin with, and what they are upgraded to.
    ///
    /// # Errors
    /// `QB_KUBERNETES` is no pair of versions.
    pub fn pair() -> Result<[Self; 2]> {
        let said = std::env::var(VERSIONS).unwrap_or_else(|_| USUAL.to_owned());
        let (first, second) = said.split_once(',').with_context(|| {
            format!("{VERSIONS} is {said}: give two versions with a comma between them, such as {USUAL}")
        })?;
        Ok([first.parse()?, second.parse()?])
    }

    /// What clusters of tests begin with.
    ///
    /// # Errors
    /// See [`Self::pair`].
    pub fn first() -> Result<Self> {
        Self::pair().map(|[first, _]| first)
    }

    /// What they are upgraded to.
    ///
    /// # Errors
    /// See [`Self::pair`].
    pub fn second() -> Result<Self> {
        Self::pair().map(|[_, second]| second)
    }

    /// Whether kubeadm refuses a host without the program `conntrack`.
    pub(crate) fn needs_conntrack(self) -> bool {
        self.minor < 32
    }

    /// Whether API servers leave watches open without ever telling anything on them, where the store had no leader
    /// for a moment (kubernetes/kubernetes#102464).
    pub(crate) fn forgets_watches(self) -> bool {
        match self.minor {
            20 => self.patch < 8,
            21 => self.patch < 2,
            minor => minor < 20,
        }
    }
}

impl FromStr for Version {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        let numbers = text.strip_prefix("v1.").and_then(|rest| rest.split_once('.'));
        let read = |(minor, patch): (&str, &str)| {
            Some(Self { minor: minor.parse().ok()?, patch: patch.parse().ok()? })
        };
        numbers.and_then(read).with_context(|| format!("{text} is no version of Kubernetes such as v1.34.3"))
    }
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "v1.{}.{}", self.minor, self.patch)
    }
}

/// Where all of this lies, beside the root trees.
fn dir(place: &Place) -> PathBuf {
    place.cache.join("kubernetes")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_are_read_and_written() {
        for text in ["v1.20.3", "v1.34.0"] {
            assert_eq!(text.parse::<Version>().map(|v| v.to_string()).ok().as_deref(), Some(text));
        }
        for text in ["1.20.3", "v1.20", "v2.0.0", "v1.x.3"] {
            assert!(text.parse::<Version>().is_err(), "{text}");
        }
        assert!(USUAL.split(',').all(|one| one.parse::<Version>().is_ok()));
    }
}
