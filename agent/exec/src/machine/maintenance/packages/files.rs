//! What the files of the package managers show. `root` is `/`, except in tests.

use std::collections::BTreeMap;
use std::fs::{self, DirEntry};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use qb_drivers::updates::has_advisories;
use qb_model::ids::Millis;

use crate::host::clock;

/// The file by which libzypp asks for a reboot.
pub(super) const ZYPPER_REBOOT_FLAG: &str = "run/reboot-needed";
/// The same, and the one of Debian's packages.
pub(super) const REBOOT_FLAGS: [&str; 2] = [ZYPPER_REBOOT_FLAG, "run/reboot-required"];
/// Where zypper keeps the metadata of each repository.
pub(super) const ZYPPER_CACHE: &str = "var/cache/zypp/raw";
/// The same for dnf 4 and dnf 5. They append a hash to each name.
const DNF_CACHES: [&str; 2] = ["var/cache/dnf", "var/cache/libdnf5"];
/// The files that change when a package is installed or held.
const DATABASES: [&str; 6] = [
    "var/lib/dpkg/status",
    "var/lib/rpm/Packages",
    "var/lib/rpm/rpmdb.sqlite",
    "usr/lib/sysimage/rpm/Packages.db",
    "usr/lib/sysimage/rpm/rpmdb.sqlite",
    "etc/zypp/locks",
];
/// Most bytes that are read of a repository's index or of the locks. They have a few KiB.
const TEXT_BYTES: u64 = 4 << 20;

fn entries(dir: &Path) -> impl Iterator<Item = DirEntry> + use<> {
    fs::read_dir(dir).into_iter().flatten().flatten()
}

/// When a file came to the disk or was last changed. Package managers set the time of modification to the server's.
fn changed(path: &Path) -> Option<Millis> {
    let file = fs::symlink_metadata(path).ok()?;
    u64::try_from(file.ctime().saturating_mul(1_000).saturating_add(file.ctime_nsec() / 1_000_000))
        .ok()
        .map(Millis)
}

/// The beginning of a text file; none if it cannot be read.
pub(super) fn text(path: &Path) -> Option<String> {
    use std::io::Read as _;
    let mut bytes = Vec::new();
    fs::File::open(path).ok()?.take(TEXT_BYTES).read_to_end(&mut bytes).ok()?;
    Some(String::from_utf8_lossy(&bytes).into_owned())
}

/// The name and the cached index of each rpm repository.
fn indexes(root: &Path) -> impl Iterator<Item = (String, PathBuf)> {
    DNF_CACHES.into_iter().chain([ZYPPER_CACHE]).flat_map(move |cache| {
        entries(&root.join(cache)).map(move |entry| {
            let name = entry.file_name().to_string_lossy().into_owned();
            let plain = name
                .rsplit_once('-')
                .filter(|_| cache != ZYPPER_CACHE)
                .map_or(name.as_str(), |(name, _)| name);
            (plain.to_owned(), entry.path().join("repodata/repomd.xml"))
        })
    })
}

/// For each rpm repository with cached metadata, whether it publishes advisories.
pub(super) fn advisories(root: &Path) -> BTreeMap<String, bool> {
    let mut all = BTreeMap::new();
    for (name, index) in indexes(root).filter_map(|(name, path)| Some((name, text(&path)?))) {
        *all.entry(name).or_default() |= has_advisories(&index);
    }
    all
}

/// The package lists of all package managers.
fn lists(root: &Path) -> impl Iterator<Item = PathBuf> {
    let is_list = |entry: &DirEntry| {
        let name = entry.file_name();
        ["Release", "_Packages"].iter().any(|word| name.to_string_lossy().contains(word))
    };
    let lists = entries(&root.join("var/lib/apt/lists")).filter(is_list).map(|entry| entry.path());
    lists.chain(indexes(root).map(|(_, path)| path))
}

/// When the newest list with security updates arrived, or without such lists the newest of all; none if there is none.
pub(super) fn refreshed(root: &Path) -> Option<Millis> {
    let has_fixes = |path: &Path| match path.file_name().and_then(|name| name.to_str()) {
        Some("repomd.xml") => text(path).is_some_and(|index| has_advisories(&index)),
        name => name.is_some_and(|name| name.contains("-security")),
    };
    lists(root).filter_map(|path| Some((has_fixes(&path), changed(&path)?))).max().map(|(_, at)| at)
}

/// Times that change when the pending updates or the need for a reboot may have changed.
pub(crate) fn marks(root: &Path) -> Vec<Option<Millis>> {
    let files = DATABASES.iter().chain(&REBOOT_FLAGS).map(|file| changed(&root.join(file)));
    files.chain([lists(root).filter_map(|path| changed(&path)).max()]).collect()
}

/// Whether a kernel was installed since the machine started. Debian itself does not say so.
pub(super) fn has_newer_kernel(root: &Path) -> bool {
    let uptime_ms = crate::machine::facts::load().uptime_s.saturating_mul(1_000);
    let booted = Millis(clock::now().0.saturating_sub(uptime_ms));
    entries(&root.join("boot")).any(|entry| {
        entry.file_name().to_string_lossy().starts_with("vmlinuz-") && changed(&entry.path()) > Some(booted)
    })
}
