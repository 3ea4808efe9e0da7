//! Packages of a release of Debian, downloaded and unpacked, with nothing installed on this machine.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result, bail};

use crate::lab::{mirror, system};

/// Who signs it.
const KEYS: &str = "/usr/share/keyrings/debian-archive-keyring.gpg";
/// How long a download may take: some 100 MB.
const DOWNLOAD: Duration = Duration::from_secs(900);
/// How long unpacking may take.
const UNPACK: Duration = Duration::from_secs(300);

/// apt with lists and a cache of its own: this machine's know nothing of it.
#[derive(Debug)]
pub(super) struct Debian {
    dir: PathBuf,
}

impl Debian {
    /// Reads the lists of the release from the mirror that this machine's apt uses.
    ///
    /// # Errors
    /// There is no mirror, or it does not answer.
    pub(super) fn open(dir: PathBuf, release: &str) -> Result<Self> {
        for below in ["lists/partial", "cache/archives/partial"] {
            fs::create_dir_all(dir.join(below))
                .with_context(|| format!("cannot make {}", dir.join(below).display()))?;
        }
        let mirror = mirror()?;
        let source = format!("deb [signed-by={KEYS}] {mirror} {release} main\n");
        fs::write(dir.join("sources.list"), source)?;
        let debian = Self { dir };
        debian.apt(&["update"]).with_context(|| format!("cannot read the lists of Debian {release}"))?;
        Ok(debian)
    }

    fn apt(&self, args: &[&str]) -> Result<()> {
        let mut command = system::program("apt-get");
        let at = |leaf: &str| self.dir.join(leaf).display().to_string();
        for (key, value) in [
            ("Dir::State::Lists", at("lists")),
            ("Dir::State::Status", "/dev/null".to_owned()),
            ("Dir::Cache", at("cache")),
            ("Dir::Etc::SourceList", at("sources.list")),
            ("Dir::Etc::SourceParts", "/dev/null".to_owned()),
            ("APT::Sandbox::User", "root".to_owned()),
        ] {
            command.args(["-o", &format!("{key}={value}")]);
        }
        command.arg("-q").args(args).env("LC_ALL", "C").current_dir(&self.dir);
        system::run(command, b"", DOWNLOAD)?.ok().map(drop)
    }

    /// Downloads binary packages into a folder of the same disk, and returns their files.
    ///
    /// # Errors
    /// One cannot be had.
    pub(super) fn download(&self, packages: &[&str], to: &Path) -> Result<Vec<PathBuf>> {
        self.apt(&[&["download"], packages].concat())?;
        let take = |package: &&str| {
            let deb = self.only(&format!("{package}_"), ".deb")?;
            let moved = to.join(deb.file_name().unwrap_or_default());
            fs::rename(&deb, &moved)?;
            Ok(moved)
        };
        packages.iter().map(take).collect()
    }

    /// Unpacks binary packages over each other and over what is there.
    ///
    /// # Errors
    /// One cannot be had.
    pub(super) fn unpack(&self, packages: &[&str], to: &Path) -> Result<()> {
        for deb in self.download(packages, &self.dir)? {
            let mut command = system::program("dpkg-deb");
            command.arg("--extract").arg(&deb).arg(to);
            system::run(command, b"", UNPACK)?.ok()?;
            fs::remove_file(&deb)?;
        }
        Ok(())
    }

    fn only(&self, begin: &str, end: &str) -> Result<PathBuf> {
        let fits = |path: &PathBuf| {
            let name = path.file_name().unwrap_or_default().to_string_lossy();
            name.starts_with(begin) && name.ends_with(end)
        };
        let mut found: Vec<_> =
            fs::read_dir(&self.dir)?.flatten().map(|entry| entry.path()).filter(fits).collect();
        match (found.pop(), found.is_empty()) {
            (Some(one), true) => Ok(one),
            (None, _) => bail!("apt brought no {begin}*{end} to {}", self.dir.display()),
            (Some(_), false) => bail!("several {begin}*{end} in {}: remove the older", self.dir.display()),
        }
    }
}

/// An empty folder beside one that is to be.
pub(super) fn fresh(to: &Path) -> Result<PathBuf> {
    let mut new = to.as_os_str().to_owned();
    new.push(".new");
    let new = PathBuf::from(new);
    if new.exists() {
        fs::remove_dir_all(&new).with_context(|| format!("cannot remove {}", new.display()))?;
    }
    fs::create_dir_all(&new).with_context(|| format!("cannot make {}", new.display()))?;
    Ok(new)
}
