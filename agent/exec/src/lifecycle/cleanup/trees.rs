//! Removes mounts and directories of a cluster. Mounts are removed first, and nothing is ever deleted below a mount.

use std::fs;
use std::io;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};

use rustix::io::Errno;
use rustix::mount::{UnmountFlags, unmount};

use crate::host::{Host, links};
use crate::lifecycle::cleanup::files::entries;
use crate::lifecycle::cleanup::places;
use crate::lifecycle::cleanup::places::{EMPTY, NETNS, PLUGINS};
use crate::lifecycle::cleanup::record::collect::{MountNames, entries_of, mounted};
use crate::lifecycle::cleanup::record::mounts::Mount;
use crate::lifecycle::cleanup::record::{Kind, Record};
use crate::service::progress::StepError;

/// Where runc stores the containers of Kubernetes, for any containerd.
const CONTAINERS: &str = "run/containerd/runc/k8s.io";
/// Sockets of containerd's shims.
const SHIMS: &str = "run/containerd/s";
/// Rounds of unmounting: a mount may keep another one busy.
const ROUNDS: usize = 3;

/// The cluster's mounts, the newest first.
pub(super) fn mounts(mounts: Vec<Mount>, root: &Path, before: &Record) -> Vec<PathBuf> {
    let names = MountNames::of(root);
    let ours = |mount: &Mount| {
        let Some(below) = names.of_mount(mount) else { return false };
        let recorded = before.get(Kind::Mount, &below.display().to_string()).is_some();
        !recorded && places::is_our_mount(&below)
    };
    mounts.into_iter().filter(ours).map(|mount| mount.point).rev().collect()
}

/// Unmounts everything of the cluster. The last round detaches busy mounts: whoever uses them keeps them until it
/// ends, but no path leads there any more.
pub(super) fn unmount_all(host: &Host, before: &Record) -> Result<(), StepError> {
    let root = host.root.path();
    for round in 0..=ROUNDS {
        let left = mounts(mounted(root)?, root, before);
        if left.is_empty() {
            return Ok(());
        }
        let flags = if round < ROUNDS { UnmountFlags::empty() } else { UnmountFlags::DETACH };
        for point in left {
            match unmount(&point, flags | UnmountFlags::NOFOLLOW) {
                // Busy mounts are tried again. A missing one vanished with another.
                Ok(()) | Err(Errno::BUSY | Errno::INVAL | Errno::NOENT) => {}
                Err(errno) => return Err(StepError::disk(point.display(), &errno.into())),
            }
        }
    }
    match mounts(mounted(root)?, root, before).first() {
        None => Ok(()),
        Some(point) => Err(StepError::new(
            format!("{} is still mounted", point.display()),
            format!("`fuser -vm '{0}'` shows who uses it, then `umount '{0}'`", point.display()),
        )),
    }
}

/// Deletes everything in the clusters' directories that is not in the record, and the directories if they are new.
pub(super) fn remove_all(host: &Host, before: &Record) -> Result<(), StepError> {
    let root = host.root.path();
    for below in namespaces(root)? {
        if before.get(Kind::Mount, &format!("/{}", below.display())).is_none() {
            remove(host, &root.join(below))?;
        }
    }
    for place in places::whole() {
        if before.get(Kind::Path, place).is_none() {
            remove(host, &root.join(place))?;
            continue;
        }
        for path in entries_of(root, place)? {
            let below = path.strip_prefix(root).unwrap_or(&path).display().to_string();
            if before.get(Kind::Path, &below).is_none() {
                remove(host, &path)?;
            }
        }
    }
    for path in dead_containers(root, before)? {
        remove(host, &path)?;
    }
    remove_unused(root, before)
}

/// Leftovers of ended containers in directories that every containerd uses: containers of Kubernetes, if there were
/// none before, and sockets without a listener.
pub(super) fn dead_containers(root: &Path, before: &Record) -> Result<Vec<PathBuf>, StepError> {
    let mut all = Vec::new();
    if before.get(Kind::Path, CONTAINERS).is_none() {
        all.extend(entries(&root.join(CONTAINERS))?.into_iter().filter(|path| is_container(path)));
    }
    // A regular file would refuse connections, too, and may belong to somebody.
    let socket = |path: &PathBuf| {
        fs::symlink_metadata(path)
            .is_ok_and(|meta| std::os::unix::fs::FileTypeExt::is_socket(&meta.file_type()))
    };
    let silent = |path: &PathBuf| {
        UnixStream::connect(path).is_err_and(|e| e.kind() == io::ErrorKind::ConnectionRefused)
    };
    let sockets = entries(&root.join(SHIMS))?;
    all.extend(sockets.into_iter().filter(|path| socket(path) && silent(path)));
    Ok(all)
}

/// Whether a directory is named like a container.
fn is_container(path: &Path) -> bool {
    let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
    name.len() == 64 && name.bytes().all(|c| c.is_ascii_hexdigit())
}

/// Shared directories that are not in the record.
fn added(before: &Record) -> impl Iterator<Item = &'static str> {
    EMPTY.into_iter().filter(move |place| before.get(Kind::Path, place).is_none())
}

/// Deletes new shared directories that are empty.
fn remove_unused(root: &Path, before: &Record) -> Result<(), StepError> {
    for place in added(before) {
        match fs::remove_dir(root.join(place)) {
            Ok(()) => {}
            // Others use it, or it is missing.
            Err(e) if matches!(e.kind(), io::ErrorKind::NotFound | io::ErrorKind::DirectoryNotEmpty) => {}
            // Others replaced it by a link or a mount.
            Err(e) if matches!(e.kind(), io::ErrorKind::NotADirectory | io::ErrorKind::ResourceBusy) => {}
            Err(error) => return Err(StepError::disk(place, &error)),
        }
    }
    Ok(())
}

/// Whether an unused new shared directory is left. One with content or with a mount is in use.
pub(super) fn has_unused(root: &Path, before: &Record) -> Result<bool, StepError> {
    let mounts = mounted(root)?;
    for place in added(before) {
        let path = root.join(place);
        let folder = fs::symlink_metadata(&path).is_ok_and(|meta| meta.is_dir());
        if folder && entries(&path)?.is_empty() && !mounts.iter().any(|mount| mount.point == path) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// CNI plugins and configurations that are not in the record.
pub(super) fn plugins(root: &Path, before: &Record) -> Result<Vec<PathBuf>, StepError> {
    let mut all = Vec::new();
    for place in PLUGINS {
        // A new link leads to somebody else's files, and so does one to a directory such as `/usr/local/bin`.
        let is_new_link = |at: &str| root.join(at).is_symlink() && before.get(Kind::Path, at) != Some("link");
        let is_for_cni =
            place.split_once('/').is_some_and(|(_, end)| links::real(root, place).ends_with(end));
        if is_for_cni && !Path::new(place).ancestors().take(2).filter_map(Path::to_str).any(is_new_link) {
            all.extend(entries_of(root, place)?);
        }
    }
    let below = |path: &Path| path.strip_prefix(root).unwrap_or(path).display().to_string();
    all.retain(|path| !before.has_recorded(Kind::Path, below(path)));
    Ok(all)
}

/// Deletes them, and their directories if they are empty.
pub(super) fn remove_plugins(host: &Host, before: &Record) -> Result<(), StepError> {
    let root = host.root.path();
    for path in plugins(root, before)? {
        remove(host, &path)?;
    }
    remove_unused(root, before)
}

/// Files of pods' network namespaces, below the root.
fn namespaces(root: &Path) -> Result<Vec<PathBuf>, StepError> {
    let all = entries(&root.join(NETNS))?.into_iter();
    let below = all.filter_map(|path| path.strip_prefix(root).ok().map(Path::to_owned));
    Ok(below.filter(|below| places::is_pod_netns(below)).collect())
}

/// Deletes a path with everything in it. Fails if something is mounted there, since the files behind a mount are not
/// the cluster's. Links are deleted, not followed.
fn remove(host: &Host, path: &Path) -> Result<(), StepError> {
    let Ok(meta) = fs::symlink_metadata(path) else { return Ok(()) };
    let (root, above) = (host.root.path(), path.parent().unwrap_or(path));
    let real = links::resolve(root, above.strip_prefix(root).unwrap_or(above));
    let real = root.join(real.map_err(|e| StepError::disk(path.display(), &e))?);
    let real = path.file_name().map_or(real.clone(), |name| real.join(name));
    if let Some(mount) = mounted(root)?.iter().find(|mount| mount.point.starts_with(&real)) {
        let point = mount.point.display();
        return Err(StepError::new(
            format!("{} is not deleted: {point} is mounted there", path.display()),
            format!("`umount '{point}'` on this host, then the step runs again"),
        ));
    }
    let removed = if meta.is_dir() { fs::remove_dir_all(&real) } else { fs::remove_file(&real) };
    match removed {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(StepError::disk(path.display(), &error)),
        _ => Ok(()),
    }
}
