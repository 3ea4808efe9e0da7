//! Unpacks a verified bundle: regular files and directories with clean relative names, each only once, limited in
//! number and size. The new directory gets its final name last, so that it is complete or does not exist. Each thread
//! has one MiB of the bundle in memory at a time.

use std::collections::BTreeMap;
use std::io::{self, Read};
use std::sync::atomic::Ordering::Relaxed;

use qb_drivers::RelPath;
use qb_drivers::bundle::limits::ENTRIES;
use qb_drivers::bundle::{ArtifactKind, ArtifactReader, HEAD_BYTES, Manifest, VerifiedHead, directory_name};
use qb_drivers::kubeadm::images::is_unused;
use qb_model::action::NodeRole;
use qb_model::assignment::Assignment;
use qb_model::ids::{Digest, Name, PublicKey};

use super::error::UnpackError;
use super::meter::{Meter, PIECE};
use super::plain_files::{self, PlainFile};
use crate::host::cluster_dir::CLUSTERS;
use crate::host::dir::Dir;
use crate::software::bundle::{Bundle, SYNC_EVERY, TakeError};

/// The folder of the tree that waits for an order, in the executor's directory.
pub(super) const AHEAD: &str = "ahead";
/// The folder of trees in a cluster's directory.
pub(super) const TREES: &str = "bundle";

/// What need not be written.
#[derive(Debug, Default)]
pub(crate) struct Savings {
    /// The role of this node in a cluster of Kubernetes: plain files that it never uses are left out.
    pub(crate) role: Option<NodeRole>,
    /// Another tree on the same disk: its equal files are linked.
    pub(crate) earlier: Option<Dir>,
}

impl Savings {
    pub(super) fn leaves_out(&self, path: &RelPath) -> bool {
        self.role.is_some_and(|role| is_unused(role, path.as_str()))
    }
}

/// Name of the stored head of a bundle, beside its directory.
pub(crate) fn head_name(digest: &Digest) -> String {
    format!("{}.head", directory_name(digest))
}

/// The manifest of an order's bundle, if that is unpacked already, for its cluster or ahead, and a currently trusted
/// publisher signed it. None if it is not unpacked.
pub(crate) fn unpacked_manifest(
    root: &Dir,
    order: &Assignment,
    publishers: &[PublicKey],
) -> Result<Option<Manifest>, TakeError> {
    for folder in folders(root, Some(&order.cluster)) {
        if let Some(bytes) = stored_head(&folder, &order.bundle)? {
            let head = VerifiedHead::verify(&bytes, publishers)?;
            head.is(&order.bundle)?;
            return Ok(Some(head.manifest().clone()));
        }
    }
    Ok(None)
}

/// A directory below `dir`; none if it cannot be opened.
pub(super) fn open(dir: &Dir, path: &str) -> Option<Dir> {
    dir.sub(&clean(path).ok()?).ok()
}

/// The folders in which an order for this cluster finds trees.
pub(super) fn folders(root: &Dir, cluster: Option<&Name>) -> Vec<Dir> {
    let own = cluster.and_then(|cluster| open(root, &format!("{CLUSTERS}/{cluster}/{TREES}")));
    own.into_iter().chain(open(root, AHEAD)).collect()
}

/// The head of a bundle whose tree is in this folder; none if it has no such tree.
pub(super) fn stored_head(folder: &Dir, digest: &Digest) -> io::Result<Option<Vec<u8>>> {
    if !folder.has_dir(&clean(&directory_name(digest))?) {
        return Ok(None);
    }
    folder.read(&clean(&head_name(digest))?, HEAD_BYTES as u64)
}

pub(super) fn clean(text: &str) -> io::Result<RelPath> {
    text.parse().map_err(io::Error::other)
}

/// Where a tree is below `into` while it is incomplete.
pub(super) fn temporary_path(into: &RelPath, digest: &Digest) -> io::Result<RelPath> {
    clean(&format!("{into}/.new-{}", directory_name(digest)))
}

/// Gives a complete and synced tree its name.
pub(super) fn name_tree(dir: &Dir, into: &RelPath, digest: &Digest, head: &[u8]) -> io::Result<()> {
    let last = clean(&format!("{into}/{}", directory_name(digest)))?;
    dir.remove_tree(&last)?;
    // The directory comes last: if it exists, its head exists, too.
    dir.write(&clean(&format!("{into}/{}", head_name(digest)))?, head, 0o600)?;
    dir.rename(&temporary_path(into, digest)?, &last)
}

/// Unpacks a bundle into `into`/`sha256-<hex>` below `dir`.
pub(crate) fn unpack(
    dir: &Dir,
    into: &RelPath,
    bundle: &Bundle,
    savings: &Savings,
    meter: &Meter,
) -> Result<(), UnpackError> {
    let io = |source: io::Error| UnpackError::Io { artifact: "all".to_owned(), source };
    let digest = bundle.head().digest();
    let temporary = temporary_path(into, &digest).map_err(io)?;
    dir.remove_tree(&temporary).map_err(io)?;
    dir.make_dirs(&temporary).map_err(io)?;
    let target = dir.sub(&temporary).map_err(io)?;
    target.open_to_all().map_err(io)?;
    let mut tree = Tree { target: &target, meter, seen: BTreeMap::new() };
    if let Err(error) = tree.fill(bundle, savings).and_then(|()| tree.sync_names().map_err(io)) {
        dir.remove_tree(&temporary).map_err(io)?;
        return Err(error);
    }
    name_tree(dir, into, &digest, bundle.head_bytes()).map_err(io)
}

/// The state of unpacking.
struct Tree<'a> {
    target: &'a Dir,
    meter: &'a Meter,
    /// Existing names in lower case, with the exact name, and whether it is a directory.
    seen: BTreeMap<String, (String, bool)>,
}

impl Tree<'_> {
    fn fill(&mut self, bundle: &Bundle, savings: &Savings) -> Result<(), UnpackError> {
        let (mut contents, mut files) = (bundle.contents(), Vec::new());
        self.meter.total.store(bundle.unpacked_bytes(), Relaxed);
        for (number, artifact) in bundle.head().manifest().artifacts_for(std::env::consts::ARCH) {
            let name = artifact.name.as_str();
            let refuse = |entry: &str, rule| refusal(name, entry, rule);
            let io = |source: io::Error| UnpackError::Io { artifact: name.to_owned(), source };
            match &artifact.kind {
                ArtifactKind::Tar => {
                    let Some(mut reader) = contents.artifact(number) else { continue };
                    self.archive(&mut reader)?;
                    reader.finish().map_err(io)?;
                }
                ArtifactKind::File(place) => {
                    self.enter(&place.path, false).map_err(|rule| refuse(place.path.as_str(), rule))?;
                    self.make_parent(&place.path).map_err(io)?;
                    if savings.leaves_out(&place.path) {
                        self.meter.total.fetch_sub(artifact.size, Relaxed);
                    } else {
                        files.push(PlainFile { number, artifact, place });
                    }
                }
                ArtifactKind::Program => {
                    return Err(refuse(name, "is a program of the agent, which no cluster installs"));
                }
            }
        }
        let writer = plain_files::Writer {
            bundle,
            target: self.target,
            earlier: savings.earlier.as_ref(),
            meter: self.meter,
        };
        writer.write_all(files)
    }

    /// Syncs all directories. With each file synced by itself, nothing waits for what others write to the same disk.
    fn sync_names(&self) -> io::Result<()> {
        for (path, _) in self.seen.values().filter(|(_, is_dir)| *is_dir) {
            self.target.sub(&clean(path)?)?.sync_names()?;
        }
        self.target.sync_names()
    }

    fn make_parent(&self, path: &RelPath) -> io::Result<()> {
        match path.as_str().rsplit_once('/') {
            Some((above, _)) => self.target.make_dirs_for(&clean(above)?, 0o755),
            None => Ok(()),
        }
    }

    fn archive(&mut self, reader: &mut ArtifactReader<'_, '_>) -> Result<(), UnpackError> {
        let artifact = reader.artifact();
        let name = artifact.name.as_str();
        let io = |source: io::Error| UnpackError::Io { artifact: name.to_owned(), source };
        let mut left = artifact.unpacked;
        // Raw: extensions that rename or enlarge the next entry appear as entries of a refused type.
        for entry in tar::Archive::new(reader).entries().map_err(io)?.raw(true) {
            let mut entry = entry.map_err(io)?;
            let path = String::from_utf8_lossy(&entry.path_bytes()).into_owned();
            let refuse = |rule| refusal(name, &path, rule);
            let is_dir = match entry.header().entry_type() {
                tar::EntryType::Regular => false,
                tar::EntryType::Directory => true,
                _ => return Err(refuse("is neither a regular file nor a directory")),
            };
            let text = if is_dir { path.strip_suffix('/').unwrap_or(&path) } else { &path };
            let clean: RelPath = text.parse().map_err(|_| refuse("is not a clean relative path"))?;
            self.enter(&clean, is_dir).map_err(refuse)?;
            let mode = entry.header().mode().map_err(io)?;
            if mode & 0o7000 != 0 {
                return Err(refuse("has setuid, setgid or sticky set"));
            }
            if is_dir {
                self.target.make_dirs_for(&clean, 0o755).map_err(io)?;
                continue;
            }
            let size = entry.size();
            left = left.checked_sub(size).ok_or_else(|| refuse("is larger than declared"))?;
            let mode = if mode & 0o100 == 0 { 0o644 } else { 0o755 };
            self.write(&clean, &mut entry, size, mode).map_err(io)?;
        }
        Ok(())
    }

    /// Records a path and its parent directories. A directory may appear several times.
    fn enter(&mut self, path: &RelPath, is_dir: bool) -> Result<(), &'static str> {
        let text = path.as_str();
        let above = text.match_indices('/').map(|(at, _)| (&text[..at], true));
        for (part, is_dir) in above.chain([(text, is_dir)]) {
            let now = (part.to_owned(), is_dir);
            match self.seen.get(&part.to_ascii_lowercase()) {
                Some(before) if *before == now && is_dir => {}
                Some(_) => return Err("appears twice"),
                None if self.seen.len() >= ENTRIES => return Err("exceeds the limit on entries"),
                None => drop(self.seen.insert(part.to_ascii_lowercase(), now)),
            }
        }
        Ok(())
    }

    /// Writes and syncs a file of exactly this size, and makes its directories.
    fn write(&self, at: &RelPath, from: &mut dyn Read, size: u64, mode: u32) -> io::Result<()> {
        self.make_parent(at)?;
        let mut file = self.target.create_new(at, mode)?;
        let mut left = size;
        while left > 0 {
            if self.meter.abandoned.load(Relaxed) {
                return Err(io::ErrorKind::TimedOut.into());
            }
            let most = left.min(PIECE);
            if io::copy(&mut from.take(most), &mut file)? != most {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            left -= most;
            self.meter.written.fetch_add(most, Relaxed);
            if left > 0 && (size - left).is_multiple_of(SYNC_EVERY) {
                file.sync_data()?;
            }
        }
        file.sync_all()
    }
}

fn refusal(artifact: &str, entry: &str, rule: &'static str) -> UnpackError {
    UnpackError::Entry { artifact: artifact.to_owned(), entry: entry.chars().take(80).collect(), rule }
}

#[cfg(test)]
#[path = "unpack_tests.rs"]
mod tests;
