//! Saved disks: hosts that took minutes to set up are set up once, and later tests boot copies of their disks.
//!
//! Each setup has one folder `saved/NAME` in the laboratory's cache, with the hosts' folders and a stamp. The stamp is
//! written last and names all that the disks were made of, so that disks of other inputs, old ones and half copied ones are
//! never booted: they are replaced.
//!
//! Bundles, programs and images are most of a disk, and qb never writes into them. Copies share them as hard links, so a test
//! that damages such a file has to replace it. One that writes into it makes the saved disks stale.

use std::fs;
use std::ops::RangeInclusive;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context as _, Result};
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use super::{Host, Kind, Lab, system};

/// Variable whose value `off` makes every test set its hosts up itself, and save nothing.
const SAVE: &str = "QB_LAB_SAVE";
/// How old saved disks may be. Clocks go on while hosts are off, and what first notices are tokens and the daily backup of
/// a cluster, which last a day; certificates last a year. A test that begins at this age still ends hours before that.
const MAX_AGE: Duration = Duration::from_secs(6 * 3600);
/// How long the disk of one host may take to be copied: a node of Kubernetes has about 2 GB.
const COPY: Duration = Duration::from_secs(900);
/// Selects the files that copies share, as arguments of `find`.
const SHARED: &str = "-type f -size +8M ( -path */qb/agent/blobs/*.qb[bz] -o -path */qb/exec/clusters/*/bundle/* \
    -o -path */qb/containerd/*/blobs/* -o -path */qb/containerd/*/snapshots/* )";
/// The file that says what the disks beside it are.
const STAMP: &str = "stamp.json";
/// The sources that decide what a host's disk holds and how it is mounted.
const LAYOUT: [&str; 3] =
    [include_str!("host.rs"), include_str!("../../lab/boot.sh"), include_str!("../../lab/init.sh")];

/// A sum of everything that a setup puts on its hosts.
#[derive(Debug, Clone, Default)]
pub struct Inputs(Sha256);

impl Inputs {
    /// Adds a text, such as a version or the source of the setup.
    #[must_use]
    pub fn text(self, text: &str) -> Self {
        self.bytes(text.as_bytes())
    }

    /// Adds the content of a file.
    ///
    /// # Errors
    /// It cannot be read.
    pub fn file(self, path: &Path) -> Result<Self> {
        Ok(self.bytes(&fs::read(path).with_context(|| format!("cannot read {}", path.display()))?))
    }

    /// Adds name, size and time of change of each file below a folder that is too large to be read for every test.
    ///
    /// # Errors
    /// It cannot be listed.
    pub fn folder(mut self, dir: &Path) -> Result<Self> {
        let entries = fs::read_dir(dir).with_context(|| format!("cannot read {}", dir.display()))?;
        let mut paths = entries.map(|entry| Ok(entry?.path())).collect::<Result<Vec<_>>>()?;
        paths.sort();
        for path in paths {
            let meta = fs::metadata(&path).with_context(|| format!("cannot read {}", path.display()))?;
            self = if meta.is_dir() {
                self.folder(&path)?
            } else {
                self.text(&format!(
                    "{} {} {}.{}",
                    path.display(),
                    meta.len(),
                    meta.mtime(),
                    meta.mtime_nsec()
                ))
            };
        }
        Ok(self)
    }

    /// With its length, so that two parts never run into each other.
    fn bytes(self, bytes: &[u8]) -> Self {
        Self(self.0.chain_update(bytes.len().to_be_bytes()).chain_update(bytes))
    }

    fn sum(self) -> String {
        self.0.finalize().iter().map(|byte| format!("{byte:02x}")).collect()
    }
}

/// Hosts in a state that tests begin with.
#[derive(Debug, Clone)]
pub struct Setup<'a> {
    /// The name of its folder. Only the disks that were made last are kept under it.
    pub name: &'a str,
    /// The numbers of its hosts.
    pub hosts: RangeInclusive<u8>,
    /// What they are made of.
    pub kind: &'a Kind,
    /// What is put on them.
    pub inputs: Inputs,
}

/// What saved disks are made of, and when their setup began.
#[derive(Debug, Serialize, Deserialize)]
struct Stamp {
    sum: String,
    /// What [`shared_files`] returned.
    shared: String,
    begun: SystemTime,
}

impl Stamp {
    /// Why these disks may not stand for a setup with this sum; none if they may.
    fn why_stale(&self, sum: &str, now: SystemTime) -> Option<&'static str> {
        match now.duration_since(self.begun) {
            _ if self.sum != sum => Some("they were made of other inputs"),
            Err(_) => Some("the clock is before their time"),
            Ok(age) if age > MAX_AGE => Some("they are too old"),
            Ok(_) => None,
        }
    }
}

impl Lab {
    /// Boots copies of a setup's saved disks. Where none fit, it has `make` boot and set up new hosts, switches them off,
    /// saves their disks and boots them again. So a test always gets hosts that have just booted, and has to wait until
    /// their services are back. With `QB_LAB_SAVE=off` the hosts stay as `make` leaves them.
    ///
    /// # Errors
    /// One of the hosts has a disk already, does not boot or go down, `make` fails, or a disk cannot be copied.
    pub fn boot_saved(
        &self,
        setup: &Setup<'_>,
        make: impl FnOnce() -> Result<Vec<Host>>,
    ) -> Result<Vec<Host>> {
        let (name, numbers) = (setup.name, || setup.hosts.clone());
        anyhow::ensure!(
            numbers().all(|i| !self.host(i).exists()),
            "saved disks replace none: wipe the hosts first"
        );
        if std::env::var_os(SAVE).is_some_and(|save| save == "off") {
            return make();
        }
        let (sum, dir) = (self.sum(setup)?, self.place.cache.join("saved").join(name));
        let saved = |host: u8| dir.join(format!("h{host}"));
        // A second test waits for the disks that the first one makes.
        let alone = system::lock(&dir.with_extension("lock"))?;
        let (begun, timer) = (SystemTime::now(), Instant::now());
        let stamp =
            fs::read(dir.join(STAMP)).ok().and_then(|bytes| serde_json::from_slice::<Stamp>(&bytes).ok());
        let stale = match stamp {
            None => Some("there are none"),
            Some(stamp) if stamp.shared != shared_files(&dir)? => Some("a test has changed a shared file"),
            Some(stamp) => stamp.why_stale(&sum, begun),
        };
        if let Some(why) = stale {
            eprintln!("lab: making the saved disks of {name}, since {why}");
            discard(&dir)?;
            power_off(&make()?)?;
            numbers().try_for_each(|i| copy(&self.place.host_dir(i), &saved(i)))?;
            // A loss of power must not leave the stamp without the disks.
            rustix::fs::syncfs(fs::File::open(&dir)?)
                .with_context(|| format!("cannot sync {}", dir.display()))?;
            fs::write(
                dir.join(STAMP),
                serde_json::to_vec(&Stamp { sum, shared: shared_files(&dir)?, begun })?,
            )?;
            eprintln!("lab: made and saved the disks of {name} in {} s", timer.elapsed().as_secs());
        } else {
            numbers().try_for_each(|i| copy(&saved(i), &self.place.host_dir(i)))?;
            eprintln!("lab: copied the saved disks of {name} in {} s", timer.elapsed().as_secs());
        }
        drop(alone);
        self.boot_again(numbers())
    }

    /// The sum of a setup's inputs and of what the laboratory adds. A disk is an overlay, which fits only the very root tree
    /// that it was made on: one that was made anew under the same name has another time.
    fn sum(&self, setup: &Setup<'_>) -> Result<String> {
        let tree: PathBuf = self.prepare([setup.kind])?.remove(0);
        let made = fs::metadata(&tree).and_then(|meta| meta.modified());
        let made = made.with_context(|| format!("cannot read {}", tree.display()))?;
        let hosts = format!("{:?} {:?} {} {made:?}", setup.hosts, setup.kind, tree.display());
        Ok(LAYOUT.into_iter().fold(setup.inputs.clone().text(&hosts), Inputs::text).sum())
    }
}

/// Switches hosts off at the same time, so that none records the others' absence as a fault.
fn power_off(hosts: &[Host]) -> Result<()> {
    std::thread::scope(|scope| {
        let all: Vec<_> = hosts.iter().map(|host| scope.spawn(|| host.power_off())).collect();
        all.into_iter().try_for_each(|one| one.join().unwrap_or_else(|why| std::panic::resume_unwind(why)))
    })
}

/// Removes saved disks, their stamp first.
fn discard(dir: &Path) -> Result<()> {
    match fs::remove_file(dir.join(STAMP)) {
        Err(e) if e.kind() != std::io::ErrorKind::NotFound => Err(e),
        _ if dir.exists() => fs::remove_dir_all(dir),
        _ => Ok(()),
    }
    .with_context(|| format!("cannot remove {}", dir.display()))
}

/// Copies a host's folder with owners, hard links, and the devices and attributes by which an overlay marks what was deleted.
fn copy(from: &Path, to: &Path) -> Result<()> {
    fs::create_dir_all(to).with_context(|| format!("cannot make {}", to.display()))?;
    // Named once more, since `--archive` alone passes over an attribute that it cannot copy.
    let cp = "cp --archive --preserve=xattr";
    let script = if fs::metadata(from)?.dev() == fs::metadata(to)?.dev() {
        format!(
            r#"{cp} --link . "$1"
            find . -type f ! '(' $shared ')' -exec {cp} --parents --remove-destination -t "$1" {{}} +"#
        )
    } else {
        format!(r#"{cp} . "$1""#)
    };
    shell(from, &script, &[&to.canonicalize()?]).map(drop)
}

/// Lists the shared files below a folder, each with size, mode, owner and the time of its last change.
fn shared_files(dir: &Path) -> Result<String> {
    shell(dir, r"find . $shared -printf '%p %s %m %U %T@\n' | sort", &[])
}

/// Runs a script in a folder, with [`SHARED`] in `$shared`, and returns its output.
fn shell(dir: &Path, script: &str, arguments: &[&Path]) -> Result<String> {
    let mut command = system::program("sh");
    command.args(["-euf", "-c", script, "sh"]).args(arguments).env("shared", SHARED).current_dir(dir);
    Ok(system::run(command, b"", COPY)?.ok()?.ran().stdout)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn disks_fit_only_their_inputs_and_only_for_some_hours() {
        let begun = SystemTime::UNIX_EPOCH + MAX_AGE;
        let stamp = Stamp { sum: "a".into(), shared: String::new(), begun };
        let second = Duration::from_secs(1);
        for (sum, now, fits) in [
            ("a", begun, true),
            ("a", begun + MAX_AGE, true),
            ("a", begun + MAX_AGE + second, false),
            ("a", begun - second, false),
            ("b", begun, false),
        ] {
            assert_eq!(stamp.why_stale(sum, now).is_none(), fits, "{sum} {now:?}");
        }
    }

    #[test]
    fn a_copy_shares_only_bundles_and_a_write_into_one_shows() -> Result<()> {
        let dir = tempfile::tempdir()?;
        let (from, to) = (dir.path().join("saved"), dir.path().join("a copy"));
        let files =
            [("qb/agent/blobs/a.qbb", 9, true), ("qb/agent/blobs/b.qbb", 1, false), ("etcd/db", 9, false)];
        for (path, mebibytes, _) in files {
            fs::create_dir_all(from.join(path).parent().context("a folder")?)?;
            fs::File::create(from.join(path))?.set_len(mebibytes << 20)?;
        }
        copy(&from, &to)?;
        for (path, mebibytes, is_shared) in files {
            let before = shared_files(&from)?;
            assert_eq!(fs::metadata(to.join(path))?.len(), mebibytes << 20);
            fs::write(to.join(path), "x")?;
            assert_eq!(fs::metadata(from.join(path))?.len() == 1, is_shared, "{path}");
            assert_eq!(shared_files(&from)? != before, is_shared, "{path}");
        }
        Ok(())
    }

    #[test]
    fn every_change_of_an_input_changes_the_sum() -> Result<()> {
        let dir = tempfile::tempdir()?;
        let (package, folder) = (dir.path().join("package"), dir.path().join("release"));
        fs::create_dir_all(folder.join("bin"))?;
        fs::write(&package, "one")?;
        let sum = |a, b| anyhow::Ok(Inputs::default().text(a).text(b).file(&package)?.folder(&folder)?.sum());
        let mut sums = vec![sum("a", "bc")?, sum("ab", "c")?];
        assert_eq!(sum("a", "bc")?, sums[0]);
        for (file, text) in
            [(&package, "two"), (&folder.join("bin/kubeadm"), "1"), (&folder.join("bin/kubeadm"), "12")]
        {
            fs::write(file, text)?;
            sums.push(sum("a", "bc")?);
        }
        assert_eq!(sums.iter().collect::<std::collections::BTreeSet<_>>().len(), sums.len(), "{sums:?}");
        Ok(())
    }
}
