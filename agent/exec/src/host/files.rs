//! Writes and compares files of the host, and selects the bundle tree that the cluster runs from.

use std::io;

use qb_drivers::host_step::{HostFile, HostPlace};
use qb_drivers::{PathError, RelPath};

use crate::host::Host;
use crate::host::dir::Dir;
use crate::host::owned_files::OwnedFiles;
use crate::service::progress::StepError;

/// The link to the selected tree, in the cluster's directory.
pub(crate) const CURRENT: &str = "current";
/// Bytes of a rendered file.
const FILE_BYTES: u64 = 1 << 20;

/// The path of a place below the root; none if it is in the cluster's directory.
fn below_root(place: &HostPlace) -> Result<Option<RelPath>, StepError> {
    match place {
        HostPlace::Cluster(_) => Ok(None),
        place => rel_path(place.path().trim_start_matches('/')).map(Some),
    }
}

/// Parses a relative path.
pub(crate) fn rel_path(text: &str) -> Result<RelPath, StepError> {
    text.parse().map_err(|e: PathError| StepError::damaged(e))
}

pub(crate) fn are_written(host: &Host, files: &[HostFile]) -> Result<bool, StepError> {
    let ours = OwnedFiles::open(&host.dir, &host.root)?;
    for file in files {
        let same = match (below_root(&file.place)?, &file.place) {
            (Some(path), _) => ours.has(&path, file.content.as_bytes(), file.mode)?,
            (None, HostPlace::Cluster(path)) => is_in_cluster(&host.dir, path, file)?,
            (None, _) => false,
        };
        if !same {
            return Ok(false);
        }
    }
    Ok(true)
}

fn is_in_cluster(dir: &Dir, path: &RelPath, file: &HostFile) -> Result<bool, StepError> {
    let error = |e: io::Error| StepError::disk(path, &e);
    let same =
        dir.read(path, FILE_BYTES).map_err(error)?.is_some_and(|found| found == file.content.as_bytes());
    Ok(same && dir.mode(path).map_err(error)? == Some(file.mode))
}

pub(crate) fn write(host: &Host, files: &[HostFile]) -> Result<(), StepError> {
    let mut ours = OwnedFiles::open(&host.dir, &host.root)?;
    for file in files {
        match (below_root(&file.place)?, &file.place) {
            (Some(path), _) => ours.write(&path, file.content.as_bytes(), file.mode)?,
            (None, HostPlace::Cluster(path)) => {
                let error = |e: io::Error| StepError::disk(path, &e);
                if let Some((above, _)) = path.as_str().rsplit_once('/') {
                    host.dir.make_dirs(&rel_path(above)?).map_err(error)?;
                }
                host.dir.write(path, file.content.as_bytes(), file.mode).map_err(error)?;
            }
            (None, _) => return Err(StepError::damaged(file.place.path())),
        }
    }
    Ok(())
}

pub(crate) fn are_removed(host: &Host, places: &[HostPlace]) -> Result<bool, StepError> {
    for place in places {
        let found = match (below_root(place)?, place) {
            (Some(path), _) => host.root.mode(&path).map_err(|e| StepError::disk(&path, &e))?,
            (None, HostPlace::Cluster(path)) => host.dir.mode(path).map_err(|e| StepError::disk(path, &e))?,
            (None, _) => None,
        };
        if found.is_some() {
            return Ok(false);
        }
    }
    Ok(true)
}

pub(crate) fn remove(host: &Host, places: &[HostPlace]) -> Result<(), StepError> {
    for place in places {
        match (below_root(place)?, place) {
            (Some(path), _) => host.root.remove(&path).map_err(|e| StepError::disk(&path, &e))?,
            (None, HostPlace::Cluster(path)) => {
                host.dir.remove(path).map_err(|e| StepError::disk(path, &e))?;
            }
            (None, _) => return Err(StepError::damaged(place.path())),
        }
    }
    Ok(())
}

pub(crate) fn is_selected(host: &Host, tree: &RelPath) -> Result<bool, StepError> {
    let at = rel_path(CURRENT)?;
    let target = host.dir.link(&at).map_err(|e| StepError::disk(&at, &e))?;
    Ok(target.as_deref() == Some(tree.as_str()))
}

pub(crate) fn select(host: &Host, tree: &RelPath) -> Result<(), StepError> {
    if !host.dir.has_dir(tree) {
        return Err(StepError::damaged(tree));
    }
    let at = rel_path(CURRENT)?;
    host.dir.point(&at, tree.as_str()).map_err(|e| StepError::disk(&at, &e))
}

/// The selected tree.
pub(crate) fn tree(host: &Host) -> Result<Dir, StepError> {
    let at = rel_path(CURRENT)?;
    let target = host.dir.link(&at).map_err(|e| StepError::disk(&at, &e))?;
    let target = rel_path(&target.ok_or_else(|| StepError::damaged(&at))?)?;
    host.dir.sub(&target).map_err(|e| StepError::disk(&target, &e))
}
