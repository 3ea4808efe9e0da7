//! Releases that customers have: their programs and packages, with which those of this tree have to live.
//!
//! `QB_RELEASES` names a folder with one folder a release, called as its version: deb packages, and `SHA256SUMS`
//! of them. The programs are unpacked once, into the directory that cargo builds in.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use sha2::{Digest as _, Sha256};

use crate::binaries::{self, Binaries};
use crate::fleet::Packages;
use crate::skipped;

/// Variable that names the folder of releases.
pub const RELEASES: &str = "QB_RELEASES";
/// The version of the first release.
pub const FIRST: &str = "0.1.0";
/// Variable that names another release than the newest as the one that this tree is mixed with and replaces.
const PREVIOUS: &str = "QB_PREVIOUS";
/// The sums of a release's packages, as `sha256sum` writes them.
const SUMS: &str = "SHA256SUMS";
/// The packages with programs, and where each program lies in them.
const PROGRAMS: [(&str, &str); 4] = [
    ("qb", "usr/bin/qb"),
    ("qb-agent", "usr/bin/qb-agent"),
    ("qb-agent", "usr/libexec/qb/qb-exec"),
    ("qb-relay", "usr/bin/qb-relay"),
];

/// A release.
#[derive(Debug, Clone)]
pub struct Release {
    /// Its version, as its folder is called and its programs say.
    pub version: String,
    /// Its programs.
    pub binaries: Binaries,
    /// Its packages.
    pub packages: Packages,
}

impl Release {
    /// Whether it is the first release, which knows only feature level 1 and the first form of messages.
    pub fn is_first(&self) -> bool {
        self.version == FIRST
    }

    /// The highest feature level that it knows.
    pub fn feature_level(&self) -> u32 {
        feature_level(&self.version)
    }
}

/// The highest feature level that a released version knows. Later versions know at least that of the newest.
pub fn feature_level(version: &str) -> u32 {
    match ordered(version) {
        Some([0, 1, _]) => 1,
        Some([0, 2, _]) => 2,
        _ => 3,
    }
}

/// The folders of all releases, oldest first. None where `QB_RELEASES` is not set, which is reported as skipped, since a
/// test that compares with nothing proves nothing.
fn folders() -> Result<Vec<PathBuf>> {
    let Some(dir) = std::env::var_os(RELEASES).map(PathBuf::from) else {
        skipped(&format!("{RELEASES} names no folder of released packages, so no release is compared"));
        return Ok(Vec::new());
    };
    let entries = fs::read_dir(&dir).with_context(|| format!("{RELEASES}: cannot read {}", dir.display()))?;
    let all = entries.flatten().filter(|e| e.path().is_dir());
    let versions: BTreeMap<_, _> =
        all.filter_map(|e| Some((ordered(e.file_name().to_str()?)?, e.path()))).collect();
    ensure!(!versions.is_empty(), "{RELEASES}: no release lies in {}", dir.display());
    Ok(versions.into_values().collect())
}

/// The oldest release of the folder. None where `QB_RELEASES` is not set.
///
/// # Errors
/// The folder has no release, a package is not the one that its sum names, or `dpkg-deb` fails.
pub fn oldest() -> Result<Option<Release>> {
    folders()?.first().map(|dir| open(dir)).transpose()
}

/// The release that this tree's programs replace: the newest of the folder, or the one that `QB_PREVIOUS` names.
///
/// # Errors
/// As [`oldest`]; or the folder lacks the release that is named.
pub fn previous() -> Result<Option<Release>> {
    let all = folders()?;
    let Some(newest) = all.last() else { return Ok(None) };
    let Some(named) = std::env::var_os(PREVIOUS) else { return open(newest).map(Some) };
    let found = all.iter().find(|dir| dir.file_name() == Some(named.as_os_str()));
    open(found.with_context(|| format!("{PREVIOUS} is {}, which {RELEASES} lacks", named.display()))?)
        .map(Some)
}

/// The releases of the folder that came after this one, oldest first.
///
/// # Errors
/// As [`oldest`].
pub fn after(release: &Release) -> Result<Vec<Release>> {
    let later = folders()?.into_iter().skip_while(|dir| *dir != release.packages.dir).skip(1);
    later.map(|dir| open(&dir)).collect()
}

/// What an upgrade leads from and to.
#[derive(Debug, Clone)]
pub struct Upgrade {
    /// The [`previous`] release.
    pub old: Release,
    /// This tree, by its packages.
    pub new: Release,
}

/// The way from the [`previous`] release to this tree's packages, in `target/packages` or where `QB_PACKAGES` says. None
/// where there is no release, or nothing newer: that is reported as skipped.
///
/// # Errors
/// As [`previous`]; or there are no packages of this tree.
pub fn upgrade() -> Result<Option<Upgrade>> {
    let Some(old) = previous()? else { return Ok(None) };
    let packages = Packages::find()?;
    let binaries = programs(&packages)?;
    let new = Release { version: version_of(&binaries.agent)?, binaries, packages };
    if ordered(&new.version) <= ordered(&old.version) {
        skipped(&format!(
            "the packages here are {}, no newer than the release, so nothing is upgraded",
            new.version
        ));
        return Ok(None);
    }
    Ok(Some(Upgrade { old, new }))
}

/// A version's numbers; none if it is no version.
fn ordered(version: &str) -> Option<[u64; 3]> {
    let numbers: Vec<u64> = version.split('.').map(|part| part.parse().ok()).collect::<Option<_>>()?;
    numbers.try_into().ok()
}

fn open(dir: &Path) -> Result<Release> {
    let version = dir.file_name().unwrap_or_default().to_string_lossy().into_owned();
    let packages = Packages { dir: dir.to_owned() };
    let sums = dir.join(SUMS);
    let sums = fs::read_to_string(&sums).with_context(|| format!("cannot read {}", sums.display()))?;
    let sums: BTreeMap<&str, &str> = sums
        .lines()
        .filter_map(|line| line.split_once(char::is_whitespace))
        .map(|(sum, name)| (name.trim_start().trim_start_matches('*'), sum))
        .collect();
    for package in PROGRAMS.map(|(package, _)| package) {
        let deb = packages.deb(package)?;
        let name = deb.file_name().unwrap_or_default().to_string_lossy().into_owned();
        let wanted = sums.get(name.as_str()).with_context(|| format!("{SUMS} does not name {name}"))?;
        let found = sha256(&fs::read(&deb)?);
        ensure!(found == *wanted, "{}: its SHA-256 is {found}, {SUMS} says {wanted}", deb.display());
    }
    let binaries = programs(&packages)?;
    for program in [&binaries.qb, &binaries.agent, &binaries.exec, &binaries.relay] {
        let said = version_of(program)?;
        ensure!(said == version, "{} of release {version} says that it is {said}", program.display());
    }
    Ok(Release { version, binaries, packages })
}

/// What a program says that it is.
///
/// # Errors
/// It does not run, or says nothing.
pub fn version_of(program: &Path) -> Result<String> {
    let ran = Command::new(program).arg("--version").output();
    let ran = ran.with_context(|| format!("cannot run {}", program.display()))?;
    let said = String::from_utf8_lossy(&ran.stdout).into_owned();
    let last = said.split_whitespace().last();
    Ok(last.with_context(|| format!("{} tells no version", program.display()))?.to_owned())
}

/// The SHA-256 of some bytes as `sha256sum` writes it.
fn sha256(bytes: &[u8]) -> String {
    Sha256::digest(bytes).iter().map(|byte| format!("{byte:02x}")).collect()
}

/// The programs of packages, unpacked once into the directory that cargo builds in.
///
/// # Errors
/// A package is missing or lacks its program, or `dpkg-deb` fails.
pub fn programs(packages: &Packages) -> Result<Binaries> {
    let debs = PROGRAMS.map(|(package, path)| packages.deb(package).map(|deb| (deb, path)));
    let debs = debs.into_iter().collect::<Result<Vec<_>>>()?;
    let mut sums = String::new();
    for (deb, _) in &debs {
        sums += &sha256(&fs::read(deb)?);
    }
    // Named by what is in it: nothing there is ever replaced, and all tests share it.
    let above = binaries::own_dir()?.join("releases");
    let into = above.join(&sha256(sums.as_bytes())[..16]);
    if !into.is_dir() {
        fs::create_dir_all(&above).with_context(|| format!("cannot make {}", above.display()))?;
        let temp = tempfile::Builder::new().prefix("unpacking-").tempdir_in(&above)?;
        let programs = temp.path().join("programs");
        fs::create_dir(&programs)?;
        for (deb, path) in &debs {
            unpack(deb, path, &temp.path().join("tree"), &programs)?;
        }
        // Another test may have been faster: what it put there is the same.
        fs::rename(&programs, &into)
            .or_else(|why| if into.is_dir() { Ok(()) } else { Err(why) })
            .with_context(|| format!("cannot make {}", into.display()))?;
    }
    Binaries::of(into)?.with_relay()?.with_exec()
}

/// Unpacks a package below `tree` and moves the program that lies there at `path` to `programs`.
fn unpack(deb: &Path, path: &str, tree: &Path, programs: &Path) -> Result<()> {
    let ran = Command::new("dpkg-deb").arg("-x").arg(deb).arg(tree).output();
    let ran = ran.context("cannot run dpkg-deb: .ci/setup package")?;
    ensure!(ran.status.success(), "dpkg-deb: {}", String::from_utf8_lossy(&ran.stderr));
    let name = Path::new(path).file_name().unwrap_or_default();
    fs::rename(tree.join(path), programs.join(name))
        .with_context(|| format!("{} has no {path}", deb.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_are_ordered_as_numbers() {
        let mut all = ["0.10.0", "0.2.0", "0.1.0", "README", "1.0"].map(ordered);
        all.sort_unstable();
        assert_eq!(all, [None, None, Some([0, 1, 0]), Some([0, 2, 0]), Some([0, 10, 0])]);
    }
}
