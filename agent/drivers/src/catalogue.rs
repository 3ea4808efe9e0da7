//! The catalogue: releases of Kubernetes, the matching versions of all other programs, and where to download the
//! files. Its data are three files of `packaging/catalogue`, which are compiled into every program as
//! its starting point. A newer catalogue has the same files; readers ignore fields that they do not know.
//!
//! ```text
//!   releases.toml  1.36.4 ── containerd 2.3.4, runc, images ...
//!   files.toml                   └── address, place in a bundle's tree ──┐
//!   digests.toml                 └── SHA-256, and who printed it ────────┴── Download
//! ```
//!
//! `catalogue/entry.rs` adds releases that the files lack. `catalogue/rules.rs` tests which versions fit together, over all of the data.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::RelPath;
use crate::kubeadm::images::{self, COMPONENTS};
use qb_model::ids::Version;

mod entry;
#[cfg(test)]
mod rules;

pub use entry::{Entry, Unpinned};

/// The names of the catalogue's files: releases, places of files, digests.
pub const FILES: [&str; 3] = ["releases.toml", "files.toml", "digests.toml"];
const OWN: [&str; 3] = [
    include_str!("../../../packaging/catalogue/releases.toml"),
    include_str!("../../../packaging/catalogue/files.toml"),
    include_str!("../../../packaging/catalogue/digests.toml"),
];

/// Architectures: as hosts and bundles name them, and as publishers do.
pub const ARCHS: [(&str, &str); 2] = [("x86_64", "amd64"), ("aarch64", "arm64")];
/// The registry that all images of releases are downloaded from. It has those of the frozen `k8s.gcr.io`, too.
pub const REGISTRY: &str = "registry.k8s.io";

/// Why the catalogue has no answer.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CatalogueError {
    /// A file of it cannot be read. Tests see to it that this does not get into a release.
    #[error("the catalogue's {file} cannot be read: {reason}; install another release of qb")]
    Unreadable {
        /// Which.
        file: &'static str,
        /// Why not.
        reason: String,
    },
    /// Nobody was found who prints the digest of a file.
    #[error(
        "the catalogue has no digest of {file} {version} for {arch}: name the files yourself, with `--from` or `--sources`"
    )]
    Unpinned {
        /// Of what.
        file: String,
        /// Its version.
        version: Version,
        /// The architecture, as publishers name it.
        arch: String,
    },
}

/// How much of a release was run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Extent {
    /// The whole life of a cluster with several control plane nodes and workers.
    Cluster,
    /// Less than that.
    Partial,
}

/// The patch release with which qb was tested in a minor version.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tested {
    /// The release that ran. The catalogue need not offer it.
    pub version: Version,
    /// How much of it ran.
    pub extent: Extent,
    /// What ran, and with which runtime and etcd.
    pub notes: String,
}

/// One release of Kubernetes, and what belongs to it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Release {
    /// Its version.
    pub version: Version,
    /// The last day on which its minor version gets fixes, as `2027-06-28`; empty if that is not known.
    pub end_of_support: String,
    /// The oldest kernel that kubeadm takes without a word, as `5.4`.
    pub kernel: String,
    /// The images that a cluster is made of, as `etcd:3.6.8-0`: without the registry.
    pub images: Vec<String>,
    /// Images that its bundle has although kubeadm does not name them, written the same way.
    pub extra_images: Vec<String>,
    /// What was run of its minor version; none if nothing was.
    pub tested: Option<Tested>,
    /// Versions of what is not Kubernetes, by the name of its file.
    parts: BTreeMap<String, Version>,
}

impl Release {
    /// The minor version: 36 of 1.36.4.
    pub fn minor(&self) -> u32 {
        minor_of(&self.version)
    }

    /// The full name by which kubeadm of this release looks for one of its images on a node.
    pub fn name_on_node(&self, image: &str) -> String {
        format!("{}/{image}", images::registry(&self.version).unwrap_or(REGISTRY))
    }

    /// The version of a part: `containerd`, `runc`, `cni`, `etcd`, `crictl`, `restic`, or a program of Kubernetes itself.
    /// None if this release needs no such part.
    pub fn part(&self, name: &str) -> Option<&Version> {
        if name.starts_with("kube") { Some(&self.version) } else { self.parts.get(name) }
    }
}

/// The minor version: 36 of 1.36.4.
pub fn minor_of(version: &Version) -> u32 {
    version.as_str().split('.').nth(1).and_then(|n| n.parse().ok()).unwrap_or_default()
}

/// A minor version. Its parts are those of all its releases, but for the images. It need not have a release.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Minor {
    /// 36 for 1.36.
    pub number: u32,
    /// The last day on which it gets fixes, as `2027-06-28`; empty if that is not known.
    pub end_of_support: String,
    /// The day up to which its patch releases and parts are known, in the same form.
    pub renewed: Option<String>,
    /// The newest patch release that is known to exist. The catalogue may lack its digests.
    pub newest: Option<Version>,
    /// The oldest qb that can install it, if kubeadm's interface has changed.
    pub needs_qb: Option<Version>,
    kernel: String,
    extra_images: Vec<String>,
    tested: Option<Tested>,
    parts: BTreeMap<String, Version>,
}

/// Something of which the catalogue knows a newer version.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Behind {
    /// `kubernetes`, `containerd`, `runc` or `cni`.
    pub part: String,
    /// The version that was asked about.
    pub have: Version,
    /// The newest one for this minor version of Kubernetes.
    pub newest: Version,
}

/// A file that goes into a bundle.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Download {
    /// Its address at the publisher.
    pub url: String,
    /// SHA-256, 64 hexadecimal digits.
    pub sha256: String,
    /// Who printed this digest; see `digests.toml`.
    pub sources: Vec<String>,
    /// The place in the tree of a plain file.
    pub place: Option<RelPath>,
    /// Of an archive: place in the tree by path in the archive.
    pub take: BTreeMap<String, RelPath>,
}

/// See the module.
#[derive(Debug, Clone)]
pub struct Catalogue {
    /// Both newest first.
    minors: Vec<Minor>,
    releases: Vec<Release>,
    files: BTreeMap<String, File>,
    digests: BTreeMap<String, BTreeMap<String, Pinned>>,
}

#[derive(Deserialize)]
struct Lines {
    minor: Vec<Line>,
}

/// A minor version as `releases.toml` has it.
#[derive(Deserialize)]
struct Line {
    /// `1.36`; only needed if it has no release.
    minor: Option<String>,
    renewed: Option<String>,
    newest: Option<Version>,
    needs_qb: Option<Version>,
    end_of_support: String,
    kernel: String,
    releases: Vec<Patch>,
    containerd: Version,
    runc: Version,
    cni: Version,
    crictl: Option<Version>,
    restic: Option<Version>,
    #[serde(default)]
    extra_images: Vec<String>,
    tested: Option<Tested>,
}

#[derive(Deserialize)]
struct Patch {
    version: Version,
    images: Vec<String>,
}

#[derive(Debug, Clone, Deserialize)]
struct File {
    url: String,
    /// The publisher's list of digests.
    sums: Option<String>,
    place: Option<RelPath>,
    #[serde(default)]
    take: Vec<Taken>,
}

#[derive(Debug, Clone, Deserialize)]
struct Taken {
    path: String,
    place: RelPath,
    /// The first minor version that needs it.
    #[serde(default)]
    since: u32,
}

#[derive(Debug, Clone, Deserialize)]
struct Pinned {
    sha256: String,
    sources: Vec<String>,
}

fn read<T: DeserializeOwned>(file: &'static str, text: &str) -> Result<T, CatalogueError> {
    toml::from_str(text).map_err(|e| CatalogueError::Unreadable { file, reason: toml_error(text, &e) })
}

/// What is wrong in a TOML file, after the number of its line. It does not quote the line.
pub fn toml_error(text: &str, error: &toml::de::Error) -> String {
    let line = error.span().map(|span| format!("line {}: ", qb_model::text_file::line_at(text, span.start)));
    line.unwrap_or_default() + error.message()
}

/// An address or path of `files.toml` for one version and architecture.
fn fill(text: &str, version: &Version, arch: &str) -> String {
    text.replace("{version}", version.as_str()).replace("{arch}", arch)
}

impl Line {
    fn split(self) -> Result<(Minor, Vec<Patch>), CatalogueError> {
        let stated = self.minor.and_then(|text| text.strip_prefix("1.")?.parse().ok());
        let number = self.releases.first().map(|patch| minor_of(&patch.version)).or(stated);
        let number = number.ok_or_else(|| CatalogueError::Unreadable {
            file: FILES[0],
            reason: "a minor version has neither a number nor a release".to_owned(),
        })?;
        let parts = [("containerd", self.containerd), ("runc", self.runc), ("cni", self.cni)];
        let parts = parts.into_iter().chain(self.crictl.map(|version| ("crictl", version)));
        let parts = parts.chain(self.restic.map(|version| ("restic", version)));
        let minor = Minor {
            number,
            end_of_support: self.end_of_support,
            renewed: self.renewed,
            newest: self.newest,
            needs_qb: self.needs_qb,
            kernel: self.kernel,
            extra_images: self.extra_images,
            tested: self.tested,
            parts: parts.map(|(name, version)| (name.to_owned(), version)).collect(),
        };
        Ok((minor, self.releases))
    }
}

impl Minor {
    /// A release with these parts, and with these images besides Kubernetes' own. None if etcd's is not among them.
    fn release(&self, version: &Version, images: &[String]) -> Option<Release> {
        // The tag counts the image's own builds, too: 3.6.8-0.
        let etcd = images.iter().find_map(|image| image.strip_prefix("etcd:")?.split('-').next())?;
        let mut parts = self.parts.clone();
        parts.insert("etcd".to_owned(), etcd.trim_start_matches('v').parse().ok()?);
        let own = COMPONENTS.map(|part| format!("{part}:v{version}"));
        Some(Release {
            version: version.clone(),
            end_of_support: self.end_of_support.clone(),
            kernel: self.kernel.clone(),
            images: own.into_iter().chain(images.iter().cloned()).collect(),
            extra_images: self.extra_images.clone(),
            tested: self.tested.clone(),
            parts,
        })
    }
}

impl Catalogue {
    /// The catalogue of this program.
    ///
    /// # Errors
    /// It cannot be read.
    pub fn read() -> Result<Self, CatalogueError> {
        let [releases, files, digests] = OWN;
        Self::parse(releases, files, digests)
    }

    /// A catalogue from the texts of its files, in the order of [`FILES`].
    ///
    /// # Errors
    /// One cannot be read.
    pub fn parse(releases: &str, files: &str, digests: &str) -> Result<Self, CatalogueError> {
        let lines: Lines = read(FILES[0], releases)?;
        let (mut minors, mut releases) = (Vec::new(), Vec::new());
        for line in lines.minor {
            let (minor, patches) = line.split()?;
            for Patch { version, images } in patches {
                releases.push(minor.release(&version, &images).ok_or_else(|| {
                    CatalogueError::Unreadable {
                        file: FILES[0],
                        reason: format!("{version} names no image of etcd"),
                    }
                })?);
            }
            minors.push(minor);
        }
        minors.sort_by_key(|minor| std::cmp::Reverse(minor.number));
        releases.sort_by(|a, b| b.version.precedence(&a.version));
        Ok(Self { minors, releases, files: read(FILES[1], files)?, digests: read(FILES[2], digests)? })
    }

    /// The day on which it was last renewed, as `2026-08-31`; none if it does not say.
    pub fn renewed(&self) -> Option<&str> {
        self.minors.iter().filter_map(|minor| minor.renewed.as_deref()).max()
    }

    /// The minor versions that its files describe, newest first.
    pub fn minors(&self) -> &[Minor] {
        &self.minors
    }

    /// The minor version of a release, if its files describe that.
    pub fn minor(&self, version: &Version) -> Option<&Minor> {
        self.minors.iter().find(|minor| minor.number == minor_of(version))
    }

    /// The newest minor version that ran in qb's tests.
    pub fn newest_tested(&self) -> Option<u32> {
        self.minors.iter().find(|minor| minor.tested.is_some()).map(|minor| minor.number)
    }

    /// What has a newer version within the minor version of this Kubernetes: it, or one of the `parts` that run with it.
    pub fn behind(&self, kubernetes: &Version, parts: &[(&str, &Version)]) -> Vec<Behind> {
        let minor = self.minor(kubernetes);
        let listed = self.releases.iter().find(|release| release.minor() == minor_of(kubernetes));
        let patches = [listed.map(|release| &release.version), minor.and_then(|minor| minor.newest.as_ref())];
        let patch = patches.into_iter().flatten().max_by(|a, b| a.precedence(b));
        let parts = parts.iter().map(|&(part, have)| (part, have, minor.and_then(|m| m.parts.get(part))));
        let compare = |(part, have, newest): (&str, &Version, Option<&Version>)| {
            let newest = newest.filter(|newest| newest.precedence(have).is_gt())?;
            Some(Behind { part: part.to_owned(), have: have.clone(), newest: newest.clone() })
        };
        [("kubernetes", kubernetes, patch)].into_iter().chain(parts).filter_map(compare).collect()
    }

    /// All releases, newest first.
    pub fn releases(&self) -> &[Release] {
        &self.releases
    }

    /// The newest release of each minor version, newest first.
    pub fn newest(&self) -> Vec<&Release> {
        let mut newest: Vec<&Release> = self.releases.iter().collect();
        newest.dedup_by_key(|release| release.minor());
        newest
    }

    /// The release that is installed unless another one is asked for: of the newest minor version that ran as a whole
    /// cluster, the newest patch whose images are all pinned, since mirrors often drop signatures; else its newest. In a
    /// catalogue that records no such run, the newest release.
    pub fn default_release(&self) -> Option<&Release> {
        let ran = |release: &&Release| release.tested.as_ref().is_some_and(|t| t.extent == Extent::Cluster);
        let Some(newest) = self.releases.iter().find(ran) else { return self.releases.first() };
        let is_pinned = |release: &&Release| {
            release.images.iter().chain(&release.extra_images).all(|image| self.image(image).is_some())
        };
        self.releases
            .iter()
            .filter(|release| release.minor() == newest.minor())
            .find(is_pinned)
            .or(Some(newest))
    }

    /// Where a cluster can go from a release, nearest first: to the newest of the same minor version, and of
    /// the next. None is left out on the way up.
    pub fn next(&self, from: &Release) -> Vec<&Release> {
        let mut next = self.newest();
        next.retain(|to| {
            to.version.precedence(&from.version) == Ordering::Greater && to.minor() <= from.minor() + 1
        });
        next.reverse();
        next
    }

    /// The files of a release for an architecture, as publishers name it.
    ///
    /// # Errors
    /// The digest of one is not known.
    pub fn downloads(&self, release: &Release, arch: &str) -> Result<Vec<Download>, CatalogueError> {
        let mut all = Vec::new();
        for (name, file) in &self.files {
            let Some(version) = release.part(name) else { continue };
            let pinned = self.digests.get(&format!("{name}-{arch}")).and_then(|d| d.get(version.as_str()));
            let pinned = pinned.ok_or_else(|| CatalogueError::Unpinned {
                file: name.clone(),
                version: version.clone(),
                arch: arch.to_owned(),
            })?;
            let fill = |text: &str| fill(text, version, arch);
            let taken = file.take.iter().filter(|taken| taken.since <= release.minor());
            all.push(Download {
                url: fill(&file.url),
                sha256: pinned.sha256.clone(),
                sources: pinned.sources.clone(),
                place: file.place.clone(),
                take: taken.map(|taken| (fill(&taken.path), taken.place.clone())).collect(),
            });
        }
        Ok(all)
    }

    /// SHA-256 of an image's index, if somebody was found who prints it.
    pub fn image(&self, image: &str) -> Option<&str> {
        Some(&self.digests.get("image")?.get(image)?.sha256)
    }

    /// Every SHA-256 that is pinned for a file such as `runc`, of any version.
    pub fn all_digests(&self, file: &str, arch: &str) -> Vec<String> {
        let versions = self.digests.get(&format!("{file}-{arch}")).into_iter().flat_map(BTreeMap::values);
        versions.map(|pinned| pinned.sha256.clone()).collect()
    }

    /// The architectures for which every file of a release is known, as publishers name them.
    pub fn archs(&self, release: &Release) -> Vec<&'static str> {
        let names = ARCHS.iter().map(|(_, arch)| *arch);
        names.filter(|arch| self.downloads(release, arch).is_ok()).collect()
    }
}
