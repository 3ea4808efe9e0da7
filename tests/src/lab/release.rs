//! Releases of Debian that hosts run, and what a root tree is made of.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::LazyLock;

use clap::ValueEnum;
use qb_package::manifest::{Manifest, PerFormat};
use serde::{Deserialize, Serialize};

use crate::kubernetes::Version;

/// A release of Debian.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Default, ValueEnum, Serialize, Deserialize,
)]
#[serde(rename_all = "lowercase")]
pub enum Release {
    /// Debian 11, systemd 247
    Bullseye,
    /// Debian 12, systemd 252
    #[default]
    Bookworm,
    /// Debian 13, systemd 257
    Trixie,
}

impl fmt::Display for Release {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Bullseye => "bullseye",
            Self::Bookworm => "bookworm",
            Self::Trixie => "trixie",
        })
    }
}

/// What makes the smallest Debian a system that boots.
const BASE: [&str; 2] = ["systemd", "systemd-sysv"];

/// Programs that tests run on hosts and qb does not need. A [stock](Kind::stock) host has none of them.
const TEST_TOOLS: [&str; 3] = ["curl", "iputils-ping", "nftables"];

/// The dependencies that the package `qb-agent` declares. Hosts reach no mirror, so their trees have them already.
static DEPENDENCIES: LazyLock<PerFormat> = LazyLock::new(|| {
    let manifest = Manifest::parse(include_str!("../../../packaging/qb-agent.toml"));
    manifest.expect("packaging/qb-agent.toml is a valid description of a package").depends
});

/// The package to install for one entry of `Depends`: the last alternative, without its version.
fn package_name(dependency: &str) -> Option<&str> {
    dependency.rsplit('|').next()?.split_whitespace().next()
}

/// What a root tree holds. Equal kinds share one tree.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Kind {
    /// The release.
    pub release: Release,
    /// Packages besides the base system and the dependencies of `qb-agent`.
    #[serde(default)]
    pub include: BTreeSet<String>,
    /// Whether the host can be a node of Kubernetes: a disk of its own for containers and etcd, switches that
    /// kubelet sets, no messages of this machine's kernel.
    #[serde(default)]
    pub kubernetes: bool,
}

impl Default for Kind {
    fn default() -> Self {
        Self::of(Release::default())
    }
}

impl Kind {
    /// A host that can be a node of Kubernetes and has only the base system and the dependencies of `qb-agent`.
    pub fn stock(release: Release) -> Self {
        Self { release, include: BTreeSet::new(), kubernetes: true }
    }

    /// A host of this release with the tools that tests run.
    pub fn of(release: Release) -> Self {
        Self { kubernetes: false, ..Self::stock(release) }.with(TEST_TOOLS)
    }

    /// A host of Debian 12 that can be a node of the Kubernetes under test. It has `conntrack` only where that
    /// needs it.
    pub fn kubernetes() -> Self {
        // A test that cannot read its version fails with that error when it makes its bundle.
        let is_needed = Version::first().is_ok_and(Version::needs_conntrack);
        Self { kubernetes: true, ..Self::default() }.with(is_needed.then_some("conntrack"))
    }

    /// The tree that the images of tests take their libraries from, and kube-proxy's image its tools.
    pub fn for_images() -> Self {
        Self::default().with(["conntrack", "iptables", "kmod"])
    }

    /// What the rpm of `qb-agent` requires, such as `glibc >= 2.28`.
    pub fn rpm_dependencies() -> &'static [String] {
        &DEPENDENCIES.rpm
    }

    /// [`Self::kubernetes`] with the release that `QB_DEBIAN` names, if it is set, and with dnf if `QB_RPM` is.
    ///
    /// # Errors
    /// It names none.
    pub fn chosen_for_kubernetes() -> anyhow::Result<Self> {
        let kind =
            Self::kubernetes().with(std::env::var_os("QB_RPM").map(|_| ["dnf", "rpm"]).into_iter().flatten());
        let Ok(name) = std::env::var("QB_DEBIAN") else { return Ok(kind) };
        let release = Release::from_str(&name, true)
            .map_err(|_| anyhow::anyhow!("QB_DEBIAN is {name}: choose bullseye, bookworm or trixie"))?;
        Ok(Self { release, ..kind })
    }

    /// The same with more packages.
    #[must_use]
    pub fn with<S: Into<String>>(mut self, include: impl IntoIterator<Item = S>) -> Self {
        self.include.extend(include.into_iter().map(Into::into));
        self
    }

    /// All packages that are asked for, in order.
    pub fn packages(&self) -> BTreeSet<&str> {
        let declared = DEPENDENCIES.deb.iter().filter_map(|dependency| package_name(dependency));
        BASE.into_iter().chain(declared).chain(self.include.iter().map(String::as_str)).collect()
    }

    /// The name of its tree: the release, and a sum of all packages.
    pub fn key(&self) -> String {
        let list = self.packages().into_iter().collect::<Vec<_>>().join(",");
        format!("{}-{:08x}", self.release, crc32c::crc32c(list.as_bytes()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tree_is_named_by_what_it_holds() {
        let plain = Kind::of(Release::Bookworm);
        assert_eq!(plain.key(), Kind::default().with(["curl"]).key(), "curl is there anyway");
        let one = Kind::default().with(["jq", "less"]).key();
        assert_eq!(one, Kind::default().with(["less", "jq"]).key());
        assert!(one != plain.key() && one.starts_with("bookworm-"), "{one}");
        assert_ne!(plain.key(), Kind::of(Release::Trixie).key());
    }

    #[test]
    fn a_stock_host_has_the_base_and_the_declared_dependencies() {
        assert_eq!(package_name("libc6 (>= 2.28)"), Some("libc6"));
        assert_eq!(package_name("default-dbus-system-bus | dbus-system-bus | dbus"), Some("dbus"));
        let stock = Kind::stock(Release::Trixie);
        let packages = stock.packages();
        for name in &packages {
            assert!(
                BASE.contains(name) || DEPENDENCIES.deb.iter().any(|entry| entry.contains(name)),
                "{name}"
            );
        }
        assert!(packages.contains("iptables") && !packages.contains("conntrack"), "{packages:?}");
        assert!(TEST_TOOLS.iter().all(|tool| !packages.contains(tool)), "{packages:?}");
    }
}
