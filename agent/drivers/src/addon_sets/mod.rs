//! Add-ons of the catalogue. A **set** says where an add-on's manifests and images are published, which options it has,
//! and how those change the manifests. A publisher signs one release of it as a bundle; an admin signs a [`Choice`].
//!
//! ```text
//!   packaging/catalogue/addons/NAME.toml ──> bundle: addon.toml, files/, images/ ──┐
//!                                  Choice: bundle, values (in the site's log) ──> render ──> objects
//! ```
//!
//! | file | what |
//! |---|---|
//! | `mod.rs` | [`Set`], its releases, and which of them fit a version of Kubernetes |
//! | `values.rs` | options and their values |
//! | `addresses.rs` | addresses that an add-on takes in the nodes' network |
//! | `application/` | charts and manifests of users, which travel in such bundles, too |
//! | `choice.rs` | [`Choice`]: what stands in an intent in place of a manifest |
//! | `default_class.rs` | a default StorageClass that yields to another |
//! | `flat.rs` | its lines without a YAML library, for the pages |
//! | `hosts.rs` | what each add-on needs of a host and leaves there |
//! | `render.rs` | the objects of a release with some values |
//! | `rollout.rs` | what applying them still waits for |

pub mod addresses;
pub mod application;
mod choice;
mod default_class;
mod flat;
pub mod hosts;
mod render;
pub mod rollout;
mod values;

use std::fmt;
use std::str::FromStr;

use qb_model::ids::{Name, Version};
use serde::{Deserialize, Serialize};

pub use choice::Choice;
pub use render::{Rendered, identity};
pub use values::{SetOption, Values};

/// The driver that bundles of add-ons name.
pub const DRIVER: &str = "addon";
/// The set's own file in a bundle.
pub const DEFINITION: &str = "addon.toml";
/// The folder of its manifests there. It sorts before `images`, so the beginning of a bundle is enough to render it.
pub const FILES: &str = "files";
/// Most bytes of a set's file and its manifests together: five times those of Calico.
pub const TEXT_BYTES: u64 = 2 << 20;

/// The sets of this release of qb: name and file.
pub const CATALOGUE: [(&str, &str); 11] = [
    ("calico", include_str!("../../../../packaging/catalogue/addons/calico.toml")),
    ("cert-manager", include_str!("../../../../packaging/catalogue/addons/cert-manager.toml")),
    ("cilium", include_str!("../../../../packaging/catalogue/addons/cilium.toml")),
    ("flannel", include_str!("../../../../packaging/catalogue/addons/flannel.toml")),
    ("flux", include_str!("../../../../packaging/catalogue/addons/flux.toml")),
    ("local-path", include_str!("../../../../packaging/catalogue/addons/local-path.toml")),
    ("longhorn", include_str!("../../../../packaging/catalogue/addons/longhorn.toml")),
    ("metallb", include_str!("../../../../packaging/catalogue/addons/metallb.toml")),
    ("metrics-server", include_str!("../../../../packaging/catalogue/addons/metrics-server.toml")),
    ("nvidia", include_str!("../../../../packaging/catalogue/addons/nvidia.toml")),
    ("traefik", include_str!("../../../../packaging/catalogue/addons/traefik.toml")),
];

/// The name of an add-on's bundles. It differs from that of every driver.
pub fn bundle_name(addon: &Name) -> String {
    format!("{DRIVER}-{addon}")
}

/// The first two numbers of a version.
fn major_and_minor(version: &Version) -> (u32, u32) {
    let mut numbers = version.as_str().split('.').map(|part| part.parse().unwrap_or_default());
    (numbers.next().unwrap_or_default(), numbers.next().unwrap_or_default())
}

/// Minor versions of Kubernetes. As text `1.31-1.35`, or `1.31-` if no last one is known.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Minors {
    first: u32,
    last: Option<u32>,
}

impl Minors {
    /// The oldest version among them, such as `1.31.0`.
    pub fn oldest(self) -> String {
        format!("1.{}.0", self.first)
    }

    /// Whether a version of Kubernetes is among them.
    pub fn hold(self, kubernetes: &Version) -> bool {
        (self.first..=self.last.unwrap_or(u32::MAX)).contains(&major_and_minor(kubernetes).1)
    }
}

impl FromStr for Minors {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let minor = |text: &str| text.strip_prefix("1.")?.parse().ok();
        let read = |(first, last): (&str, &str)| {
            Some(Self { first: minor(first)?, last: if last.is_empty() { None } else { Some(minor(last)?) } })
        };
        text.split_once('-')
            .and_then(read)
            .ok_or_else(|| format!("{text:?} is not a version range such as 1.31-1.35 or 1.31-"))
    }
}

impl TryFrom<String> for Minors {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

impl From<Minors> for String {
    fn from(minors: Minors) -> Self {
        format!("1.{}-{}", minors.first, minors.last.map(|last| format!("1.{last}")).unwrap_or_default())
    }
}

impl fmt::Display for Minors {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.last {
            Some(last) => write!(f, "1.{} to 1.{last}", self.first),
            None => write!(f, "1.{} and newer", self.first),
        }
    }
}

/// A file at its publisher.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Source {
    /// Its address.
    pub url: String,
    /// Its digest, in hexadecimal digits.
    pub sha256: String,
}

/// One version of an add-on.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Release {
    /// Its version.
    pub version: Version,
    /// What it runs on.
    pub kubernetes: Minors,
    /// Its manifests in the order in which they are applied, or its charts.
    #[serde(default)]
    pub files: Vec<Source>,
    /// All images that it runs, by their full names.
    pub images: Vec<String>,
}

impl Release {
    /// Where its manifests lie in a bundle, in their order.
    pub fn paths(&self) -> impl Iterator<Item = String> {
        (1..=self.files.len()).map(|number| format!("{FILES}/{number}.yaml"))
    }
}

/// An add-on of the catalogue. docs/reference/addons.md describes the file.
#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct Set {
    /// What it is for.
    pub meaning: String,
    /// What people must know of their machines, in sentences.
    pub hosts: Option<String>,
    /// What is lost when it is removed, in sentences.
    pub removal: Option<String>,
    /// An option of the cluster that must be on.
    needs: Option<String>,
    /// Whether it is the cluster's pod network.
    #[serde(default)]
    pub pod_network: bool,
    /// Whether its makers allow no minor version to be left out, and no way back.
    #[serde(default)]
    stepwise: bool,
    /// If its files are charts: the flags of `helm template`, which makes manifests of them when the bundle is built.
    pub helm: Option<Vec<String>>,
    /// Its releases, the newest first.
    #[serde(rename = "release")]
    pub releases: Vec<Release>,
    /// Its options.
    #[serde(default, rename = "option")]
    pub options: Vec<SetOption>,
    // The pages render nothing, and their module has no room for the readers of these two.
    #[serde(default)]
    #[cfg_attr(target_arch = "wasm32", serde(skip))]
    objects: Vec<render::Objects>,
    #[serde(default, rename = "edit")]
    #[cfg_attr(target_arch = "wasm32", serde(skip))]
    edits: Vec<render::Edit>,
}

impl Set {
    /// Reads a set's file.
    ///
    /// # Errors
    /// What is wrong with it.
    pub fn parse(text: &str) -> Result<Self, String> {
        let mut set: Self = toml::from_str(text).map_err(|e| crate::catalogue::toml_error(text, &e))?;
        set.releases.sort_by(|a, b| b.version.precedence(&a.version));
        if set.releases.is_empty() {
            return Err("it has no release".to_owned());
        }
        Ok(set)
    }

    /// The release with this version.
    pub fn release(&self, version: &Version) -> Option<&Release> {
        self.releases.iter().find(|release| release.version == *version)
    }

    /// The newest release that runs on this Kubernetes.
    pub fn newest(&self, kubernetes: &Version) -> Option<&Release> {
        self.releases.iter().find(|release| release.kubernetes.hold(kubernetes))
    }

    /// Whether a cluster may go from one version of it straight to another.
    pub fn allows_step(&self, from: &Version, to: &Version) -> bool {
        let ((major, minor), next) = (major_and_minor(from), major_and_minor(to));
        !self.stepwise || to.precedence(from).is_ge() && next <= (major, minor + 1)
    }

    /// The releases through which a cluster on this Kubernetes goes from the version `from` to `to`, which is the last of
    /// them. None if one that it needs is missing, or does not run there.
    pub fn way<'a>(
        &'a self,
        from: &Version,
        to: &'a Release,
        kubernetes: &Version,
    ) -> Option<Vec<&'a Release>> {
        let (mut way, mut at) = (Vec::new(), from);
        while !self.allows_step(at, &to.version) {
            let is_next = |next: &&Release| {
                next.version.precedence(at).is_gt()
                    && self.allows_step(at, &next.version)
                    && next.kubernetes.hold(kubernetes)
            };
            let next = self.releases.iter().find(is_next)?;
            at = &next.version;
            way.push(next);
        }
        way.push(to);
        Some(way)
    }
}

#[cfg(test)]
mod tests;
