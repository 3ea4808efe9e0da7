//! One release apart from a catalogue's files: as it is resolved from its publishers, or sent to a node that downloads it.
//! An entry names no address, and never replaces a digest that the catalogue pins.

use std::collections::BTreeMap;

use qb_model::ids::Version;
use serde::{Deserialize, Serialize};

use super::{ARCHS, Catalogue, Minor, Pinned, Release, fill, minor_of};

/// The table of `digests.toml` for images.
const IMAGE: &str = "image";

/// See the module.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    /// The version of Kubernetes.
    pub version: Version,
    /// The images that kubeadm names besides those of Kubernetes itself, as `etcd:3.6.8-0`.
    pub images: Vec<String>,
    /// Further images of its bundle.
    pub extra_images: Vec<String>,
    /// The versions of containerd, runc and the other parts.
    pub parts: BTreeMap<String, Version>,
    /// SHA-256 in hexadecimal digits, by the table and the key of `digests.toml`.
    pub digests: BTreeMap<String, BTreeMap<String, String>>,
}

/// A file of a release whose digest the catalogue lacks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Unpinned {
    /// The part, such as `kubeadm`.
    pub part: String,
    /// Its table in `digests.toml`, such as `kubeadm-amd64`.
    pub table: String,
    /// Its version, which is the key there.
    pub version: Version,
    /// Its address.
    pub url: String,
    /// The address of its publisher's list of digests, if the catalogue has one.
    pub sums: Option<String>,
}

impl Catalogue {
    /// The minor version whose parts a release takes: its own, or else the newest one before it.
    fn base(&self, version: &Version) -> Option<&Minor> {
        let is_kubernetes = version.as_str().starts_with("1.");
        self.minors.iter().find(|minor| is_kubernetes && minor.number <= minor_of(version))
    }

    /// The entry for a release with these images, without digests. None if it is older than all minor versions.
    pub fn draft(&self, version: &Version, images: Vec<String>) -> Option<Entry> {
        let Minor { extra_images, parts, .. } = self.base(version)?.clone();
        Some(Entry { version: version.clone(), images, extra_images, parts, digests: BTreeMap::new() })
    }

    /// The entry of one of its releases, with all digests that it has of it.
    pub fn entry(&self, release: &Release) -> Entry {
        let files = self.files_of(release).into_iter().map(|file| (file.table, file.version.to_string()));
        let images = release.images.iter().chain(&release.extra_images);
        let mut digests: BTreeMap<String, BTreeMap<String, String>> = BTreeMap::new();
        for (table, key) in files.chain(images.map(|image| (IMAGE.to_owned(), image.clone()))) {
            if let Some(pinned) = self.digests.get(&table).and_then(|known| known.get(&key)) {
                digests.entry(table).or_default().insert(key, pinned.sha256.clone());
            }
        }
        Entry {
            version: release.version.clone(),
            images: release.images.iter().skip(super::COMPONENTS.len()).cloned().collect(),
            extra_images: release.extra_images.clone(),
            parts: release.parts.clone(),
            digests,
        }
    }

    /// Adds a release, in place of one with the same version. Returns it; none if the entry names no image of etcd, or is
    /// older than all minor versions.
    pub fn insert(&mut self, entry: &Entry) -> Option<Release> {
        let kernel = self.base(&entry.version)?.kernel.clone();
        // Of a new minor version nothing is known: neither its end of support, nor that it ran.
        let known = self.minor(&entry.version).cloned().unwrap_or_default();
        let minor =
            Minor { kernel, parts: entry.parts.clone(), extra_images: entry.extra_images.clone(), ..known };
        let release = minor.release(&entry.version, &entry.images)?;
        for (table, digests) in &entry.digests {
            let known = self.digests.entry(table.clone()).or_default();
            for (key, sha256) in digests {
                known
                    .entry(key.clone())
                    .or_insert_with(|| Pinned { sha256: sha256.clone(), sources: Vec::new() });
            }
        }
        self.releases.retain(|other| other.version != release.version);
        self.releases.push(release.clone());
        self.releases.sort_by(|a, b| b.version.precedence(&a.version));
        Some(release)
    }

    /// For a `qb` that sends no entry. That of 0.3 signs a node's bundle only with the runc of its own catalogue,
    /// and knows no restic.
    #[must_use]
    pub fn for_qb_0_3(mut self) -> Self {
        for release in &mut self.releases {
            release.parts.remove("restic");
        }
        for release in self.releases.iter_mut().filter(|release| release.minor() == 36) {
            release.parts.extend("1.4.3".parse().map(|runc| ("runc".to_owned(), runc)));
        }
        self
    }

    /// The files of a release, for all architectures, that have no digest yet.
    pub fn unpinned(&self, release: &Release) -> Vec<Unpinned> {
        let mut files = self.files_of(release);
        files.retain(|file| {
            !self.digests.get(&file.table).is_some_and(|known| known.contains_key(file.version.as_str()))
        });
        files
    }

    fn files_of(&self, release: &Release) -> Vec<Unpinned> {
        let mut all = Vec::new();
        for (name, file) in &self.files {
            let Some(version) = release.part(name) else { continue };
            all.extend(ARCHS.map(|(_, arch)| Unpinned {
                part: name.clone(),
                table: format!("{name}-{arch}"),
                version: version.clone(),
                url: fill(&file.url, version, arch),
                sums: file.sums.as_ref().map(|sums| fill(sums, version, arch)),
            }));
        }
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn version(text: &str) -> Version {
        text.parse().unwrap()
    }

    /// A catalogue without releases.
    fn bare() -> Catalogue {
        let releases = "[[minor]]\nminor = '1.20'\nend_of_support = '2030-01-01'\nkernel = '5.4'\nnewest = '1.20.9'\n\
            containerd = '2.0.1'\nrunc = '1.0.0'\ncni = '1.0.0'\nreleases = []\n\
            tested = { version = '1.20.1', extent = 'cluster', notes = '' }";
        Catalogue::parse(releases, super::super::OWN[1], "").unwrap()
    }

    #[test]
    fn an_entry_carries_a_whole_release_to_another_catalogue() {
        let own = Catalogue::read().unwrap();
        for release in own.releases() {
            let mut other = bare();
            let got = other.insert(&own.entry(release)).unwrap();
            assert_eq!(other.entry(&got), own.entry(release));
            assert_eq!(got.images, release.images);
            assert_eq!(other.archs(&got), own.archs(release));
        }
    }

    /// A failure means that `for_qb_0_3` needs another line.
    #[test]
    fn qb_0_3_gets_the_runc_that_it_pins() {
        let catalogue = Catalogue::read().unwrap().for_qb_0_3();
        for release in catalogue.releases().iter().filter(|release| (33..=36).contains(&release.minor())) {
            assert_eq!(release.parts["runc"].as_str(), if release.minor() == 36 { "1.4.3" } else { "1.3.6" });
            assert_eq!(catalogue.archs(release).len(), ARCHS.len());
        }
    }

    #[test]
    fn an_entry_replaces_no_pinned_digest() {
        let mut catalogue = Catalogue::read().unwrap();
        let pinned = catalogue.entry(&catalogue.releases()[0]);
        let mut changed = pinned.clone();
        changed
            .digests
            .values_mut()
            .flat_map(BTreeMap::values_mut)
            .for_each(|digest| *digest = "0".repeat(64));
        let release = catalogue.insert(&changed).unwrap();
        assert_eq!(catalogue.entry(&release), pinned);
    }

    #[test]
    fn a_new_minor_version_takes_the_parts_of_the_last_but_not_its_record() {
        let mut catalogue = bare();
        let images = || vec!["etcd:3.6.1-0".to_owned()];
        assert_eq!(catalogue.draft(&version("1.19.1"), images()), None);
        let release = catalogue.insert(&catalogue.draft(&version("1.21.0"), images()).unwrap()).unwrap();
        assert_eq!(release.part("containerd"), Some(&version("2.0.1")));
        assert_eq!((release.end_of_support.as_str(), &release.tested), ("", &None));
        assert_eq!(catalogue.newest_tested(), Some(20));
    }

    #[test]
    fn what_is_behind_is_named() {
        let (old, new) = (version("2.0.0"), version("1.0.0"));
        let behind = bare().behind(&version("1.20.2"), &[("containerd", &old), ("runc", &new)]);
        let named: Vec<_> = behind.iter().map(|one| (one.part.as_str(), one.newest.as_str())).collect();
        assert_eq!(named, [("kubernetes", "1.20.9"), ("containerd", "2.0.1")]);
        assert_eq!(bare().behind(&version("1.20.10"), &[]), []);
    }
}
