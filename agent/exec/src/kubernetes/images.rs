//! Imports images from a bundle tree into qb's own container runtime, if they are missing.
//!
//! ```text
//!   images-unsynced: what is to come ──> ctr images import, side by side ──> on the disk ──> the file is deleted
//! ```
//! The runtime syncs its database, but not the files that it unpacks. After a power cut an image can exist whose files
//! are empty. Therefore a file lists images until they are synced, and listed images are removed and imported again.

mod archive;
pub(crate) mod signed;

use std::collections::BTreeSet;
use std::io;
use std::path::Path;
use std::time::Duration;

use futures::StreamExt as _;
use futures::future::try_join_all;
use futures::stream::FuturesUnordered;
use qb_drivers::RelPath;
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use crate::host::Host;
use crate::host::cluster_dir::ADDONS;
use crate::host::dir::Dir;
use crate::host::files::{rel_path, tree};
use crate::kubernetes::containers::ctr;
use crate::kubernetes::kubeadm::sync;
use crate::service::progress::StepError;

/// Directory in the bundle tree.
const IMAGES: &str = "images";
/// The list of images that may be incomplete, one a line, in the cluster's directory.
const UNSYNCED: &str = "images-unsynced";
/// What the runtime must have, in the cluster's directory.
const WANTED: &str = "images.json";
/// The label of images that are not deleted.
const PINNED: &str = "io.cri-containerd.pinned=pinned";
/// Label of the runtime's leases that expire by themselves, after a day.
const EXPIRY_LABEL: &str = "containerd.io/gc.expire=";
/// How long the runtime may take to answer after its start.
const START_LIMIT: Duration = Duration::from_secs(120);
const POLL_PAUSE: Duration = Duration::from_millis(25);
/// Most imports at a time, if the machine has as many processors. More would only wait for the disk.
const MAX_SIDE_BY_SIDE: usize = 4;
/// For how long one import may make no progress.
const IMPORT_LIMIT: Duration = Duration::from_secs(300);
/// Bytes of the list of images.
const LIST_BYTES: usize = 16 << 20;
/// Bytes of an archive's `manifest.json`.
const TABLE_BYTES: u64 = 1 << 20;
const REMEDY: &str = "`qb node logs NODE qb-containerd` shows why; the step is tried again";

/// The content of [`WANTED`]: see [`RequiredImages`].
#[derive(Serialize, Deserialize)]
struct RecordedImages {
    without: Vec<String>,
    pause: String,
}

/// The images that the runtime must have.
pub(crate) struct RequiredImages<'a> {
    /// The bundle tree; none for the selected one.
    pub(crate) tree: Option<&'a RelPath>,
    /// Prefixes of archives that are not imported.
    pub(crate) without: &'a [String],
    /// The pause image; empty for a tree that needs none.
    pub(crate) pause: &'a str,
}

impl<'a> RequiredImages<'a> {
    /// All images in the tree of an add-on.
    pub(crate) fn of_addon(tree: &'a RelPath) -> Self {
        Self { tree: Some(tree), without: &[], pause: "" }
    }

    fn tree(&self, host: &Host) -> Result<Dir, StepError> {
        match self.tree {
            None => tree(host),
            Some(at) => host.dir.sub(at).map_err(|e| StepError::disk(at, &e)),
        }
    }
}

pub(crate) async fn are_imported(host: &Host, required: &RequiredImages<'_>) -> Result<bool, StepError> {
    if unsynced(host)?.is_some() {
        return Ok(false);
    }
    let Some(have) = list(host).await? else { return Ok(false) };
    has_all(host, required, &have)
}

fn has_all(host: &Host, required: &RequiredImages<'_>, have: &BTreeSet<String>) -> Result<bool, StepError> {
    let tags = archives(host, required)?.into_iter().flat_map(|(_, tags)| tags);
    Ok((required.pause.is_empty() || have.contains(required.pause))
        && tags.into_iter().all(|tag| have.contains(&tag)))
}

pub(crate) async fn import(host: &Host, required: &RequiredImages<'_>) -> Result<(), StepError> {
    import_over(host, required, &BTreeSet::new()).await
}

/// Imports the missing images, and those with the tags `wrong` although the runtime has these.
async fn import_over(
    host: &Host,
    required: &RequiredImages<'_>,
    wrong: &BTreeSet<String>,
) -> Result<(), StepError> {
    let pause = required.pause;
    let mut have = await_runtime(host).await?;
    if let Some(damaged) = unsynced(host)? {
        remove_images(host, &damaged).await?;
        have = await_runtime(host).await?;
    }
    have.retain(|tag| !wrong.contains(tag));
    let mut missing = archives(host, required)?;
    missing.retain(|(_, tags)| !tags.iter().all(|tag| have.contains(tag)));
    let (at, disk) = (rel_path(UNSYNCED)?, |e: io::Error| StepError::disk(UNSYNCED, &e));
    if !missing.is_empty() {
        let new = missing.iter().flat_map(|(_, tags)| tags).filter(|tag| !have.contains(*tag));
        let new: Vec<&str> = new.map(String::as_str).collect();
        host.dir.write(&at, new.join("\n").as_bytes(), 0o600).map_err(disk)?;
        let folder = required.tree(host)?.path().join(IMAGES);
        import_archives(host, &folder, missing.into_iter().map(|(name, _)| name).collect()).await?;
        host.status.set("flushing the images to the disk");
        sync(host)?;
    }
    host.dir.remove(&at).map_err(disk)?;
    // An adopted node keeps its own rules for unused images, and can pull what it lacks.
    if !crate::lifecycle::adoption::is_adopted(&host.dir) {
        protect(host, &archives(host, required)?).await?;
    }
    if required.tree.is_none() {
        let wanted = RecordedImages { without: required.without.to_vec(), pause: pause.to_owned() };
        let bytes = serde_json::to_vec(&wanted).map_err(|_| StepError::damaged(WANTED))?;
        host.dir.write(&rel_path(WANTED)?, &bytes, 0o600).map_err(|e| StepError::disk(WANTED, &e))?;
    }
    match list(host).await? {
        Some(have) if !pause.is_empty() && !have.contains(pause) => Err(StepError::new(
            format!("the bundle has no image {pause}, which the kubelet needs for every pod"),
            "build the bundle again with it, and `qb bundle push` it",
        )),
        _ => Ok(()),
    }
}

/// Imports archives side by side, the largest first. Older runtimes can fail when two imports share a layer, so an archive
/// that fails beside others is imported once more alone.
async fn import_archives(host: &Host, folder: &Path, names: Vec<RelPath>) -> Result<(), StepError> {
    // The sizes only order and show the work: the import reports a file that cannot be read.
    let size = |name: &RelPath| folder.join(name.as_str()).metadata().map_or(0, |file| file.len());
    let mut waiting = names;
    waiting.sort_by_cached_key(size);
    let (count, total) = (waiting.len(), waiting.iter().map(size).sum::<u64>() >> 20);
    let width = std::thread::available_parallelism().map_or(1, usize::from).min(MAX_SIDE_BY_SIDE).min(count);
    let (mut running, mut failed, mut done) = (FuturesUnordered::new(), Vec::new(), 0_u64);
    loop {
        while running.len() < width
            && let Some(name) = waiting.pop()
        {
            let number = count - waiting.len();
            host.status.set(&format!("{name} ({number} of {count}), {} of {total} MiB", done >> 20));
            running.push(import_archive(host, folder, name));
        }
        let Some((name, imported)) = running.next().await else { break };
        match imported {
            Ok(()) => done += size(&name),
            Err(error) if width == 1 => return Err(error),
            Err(error) => {
                eprintln!("{name} is imported again, since it failed beside other images: {}", error.text);
                failed.push(name);
            }
        }
    }
    for name in failed {
        import_archive(host, folder, name).await.1?;
    }
    Ok(())
}

async fn import_archive(host: &Host, folder: &Path, name: RelPath) -> (RelPath, Result<(), StepError>) {
    let file = folder.join(name.as_str()).display().to_string();
    let ran = host.programs.run(ctr(&["images", "import", &file]).limit(IMPORT_LIMIT)).await;
    let imported = ran.and_then(|output| output.success(&format!("ctr images import {name}"), REMEDY));
    (name, imported.map(drop))
}

/// Imports images again that the runtime has lost. Returns whether there were any.
pub(crate) async fn import_lost(host: &Host) -> Result<bool, StepError> {
    let bytes = host.dir.read(&rel_path(WANTED)?, TABLE_BYTES).map_err(|e| StepError::disk(WANTED, &e))?;
    // Clusters of earlier releases have no such file before their next upgrade.
    let Some(wanted) = bytes.and_then(|bytes| serde_json::from_slice::<RecordedImages>(&bytes).ok()) else {
        return Ok(false);
    };
    let trees = addon_trees(host)?;
    let own = RequiredImages { tree: None, without: &wanted.without, pause: &wanted.pause };
    // A runtime that does not answer now has lost nothing.
    let Some(have) = list(host).await? else { return Ok(false) };
    let mut has_lost = false;
    for required in [own].into_iter().chain(trees.iter().map(RequiredImages::of_addon)) {
        if unsynced(host)?.is_some() || !has_all(host, &required, &have)? {
            import(host, &required).await?;
            has_lost = true;
        }
    }
    signed::restore(host).await?;
    Ok(has_lost)
}

/// The unpacked bundles of all add-ons, in the cluster's directory.
pub(crate) fn addon_trees(host: &Host) -> Result<Vec<RelPath>, StepError> {
    let below = |folder: &RelPath| -> Result<Vec<RelPath>, StepError> {
        if !host.dir.has_dir(folder) {
            return Ok(Vec::new());
        }
        let names =
            host.dir.sub(folder).and_then(|dir| dir.names()).map_err(|e| StepError::disk(folder, &e))?;
        // A name with a dot first is that of a bundle which is being unpacked.
        let paths = names
            .iter()
            .filter(|name| !name.as_str().starts_with('.'))
            .filter_map(|name| folder.join(name.as_str()).ok());
        Ok(paths.filter(|path| host.dir.has_dir(path)).collect())
    };
    Ok(below(&rel_path(ADDONS)?)?.iter().map(below).collect::<Result<Vec<_>, _>>()?.concat())
}

/// Lets the kubelet delete the images of these trees of add-ons, unless another tree has them, too.
pub(crate) async fn release(host: &Host, trees: &[RelPath]) -> Result<(), StepError> {
    let (mut kept, mut released) = (in_bundle(host, None)?, Vec::new());
    for tree in addon_trees(host)? {
        if trees.contains(&tree) { &mut released } else { &mut kept }.extend(in_bundle(host, Some(&tree))?);
    }
    let have = await_runtime(host).await?;
    for tag in released.iter().filter(|tag| have.contains(*tag) && !kept.contains(tag)) {
        // A label without a value is removed.
        output_of(host, &["images", "label", tag, PINNED.trim_end_matches("pinned")]).await?;
    }
    Ok(())
}

/// Marks images so that the kubelet does not delete them when the disk is full. containerd honours that since 1.6.22
/// and 1.7.3.
async fn protect(host: &Host, all: &[(RelPath, Vec<String>)]) -> Result<(), StepError> {
    host.status.set("pinning the images");
    let tags: Vec<&str> = all.iter().flat_map(|(_, tags)| tags).map(String::as_str).collect();
    for some in tags.chunks(MAX_SIDE_BY_SIDE) {
        let pins: Vec<_> = some.iter().map(|tag| pin(host, tag)).collect();
        try_join_all(pins).await?;
    }
    Ok(())
}

async fn pin(host: &Host, tag: &str) -> Result<(), StepError> {
    output_of(host, &["images", "label", tag, PINNED]).await.map(drop)
}

/// Images whose import was interrupted before they were synced; none if there are none.
fn unsynced(host: &Host) -> Result<Option<BTreeSet<String>>, StepError> {
    let at = rel_path(UNSYNCED)?;
    let bytes = host.dir.read(&at, TABLE_BYTES).map_err(|e| StepError::disk(&at, &e))?;
    Ok(bytes.map(|bytes| String::from_utf8_lossy(&bytes).lines().map(str::to_owned).collect()))
}

/// Removes images, and the leases that would keep their unpacked files for a day.
async fn remove_images(host: &Host, damaged: &BTreeSet<String>) -> Result<(), StepError> {
    host.status.set("removing images whose import was interrupted");
    let images = table(host).await?;
    let names = names_of(&images, damaged);
    if !names.is_empty() {
        output_of(host, &[&["images", "rm", "--sync"][..], &names[..]].concat()).await?;
    }
    let leases = output_of(host, &["leases", "list"]).await?;
    let leases_held = leases.lines().filter(|line| line.contains(EXPIRY_LABEL));
    let leases_held: Vec<&str> = leases_held.filter_map(|line| line.split_whitespace().next()).collect();
    if !leases_held.is_empty() {
        output_of(host, &[&["leases", "delete", "--sync"][..], &leases_held[..]].concat()).await?;
    }
    Ok(())
}

async fn output_of(host: &Host, args: &[&str]) -> Result<String, StepError> {
    let output = host.programs.run(ctr(args).max_output(LIST_BYTES).limit(IMPORT_LIMIT)).await?;
    let output_of = output.success(&format!("ctr {}", args[..2.min(args.len())].join(" ")), REMEDY)?;
    Ok(String::from_utf8_lossy(&output_of).into_owned())
}

/// The runtime's table of images.
async fn table(host: &Host) -> Result<String, StepError> {
    output_of(host, &["images", "list"]).await
}

/// Name and digest in each row of that table.
fn rows(table: &str) -> impl Iterator<Item = (&str, &str)> {
    // Columns: name, type, digest.
    table.lines().map(str::split_whitespace).filter_map(|mut words| Some((words.next()?, words.nth(1)?)))
}

/// All names in the runtime's table that stand for these images. The kubelet's part of the table names each image
/// again, by its digest.
fn names_of<'a>(table: &'a str, images: &BTreeSet<String>) -> Vec<&'a str> {
    let rows = Vec::from_iter(rows(table));
    let of = rows.iter().filter(|(name, _)| images.contains(&full_name(name)));
    let digests: BTreeSet<&str> = of.map(|(_, digest)| *digest).collect();
    rows.iter().filter(|(_, digest)| digests.contains(digest)).map(|(name, _)| *name).collect()
}

/// The images that the runtime has; none if it does not answer.
async fn list(host: &Host) -> Result<Option<BTreeSet<String>>, StepError> {
    let output = host.programs.run(ctr(&["images", "list", "-q"]).max_output(LIST_BYTES)).await?;
    let names =
        |bytes: Vec<u8>| String::from_utf8_lossy(&bytes).lines().map(|l| full_name(l.trim())).collect();
    Ok(output.is_ok().then(|| names(output.stdout)))
}

/// The full name of an image, with its registry. Docker's own archives leave the registry out.
fn full_name(name: &str) -> String {
    match name.split_once('/') {
        None if name.is_empty() => String::new(),
        None => format!("docker.io/library/{name}"),
        Some((first, _)) if first.contains(['.', ':']) || first == "localhost" => name.to_owned(),
        Some(_) => format!("docker.io/{name}"),
    }
}

/// Waits until the runtime answers, and returns its images.
async fn await_runtime(host: &Host) -> Result<BTreeSet<String>, StepError> {
    let mut timer = host.stall_timer(START_LIMIT);
    loop {
        if let Some(have) = list(host).await? {
            return Ok(have);
        }
        if let Err(stalled) = timer.check() {
            return Err(StepError::new(
                format!("qb's container runtime does not answer, and {stalled}"),
                REMEDY,
            ));
        }
        host.status.set("waiting for the container runtime");
        sleep(POLL_PAUSE).await;
    }
}

/// The archives in the tree, with the images in each.
fn archives(host: &Host, required: &RequiredImages<'_>) -> Result<Vec<(RelPath, Vec<String>)>, StepError> {
    let folder = match required.tree(host)?.sub(&rel_path(IMAGES)?) {
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        folder => folder.map_err(|e| StepError::disk(IMAGES, &e))?,
    };
    let mut all = Vec::new();
    for name in folder.names().map_err(|e| StepError::disk(IMAGES, &e))? {
        if required.without.iter().any(|left| name.as_str().starts_with(left))
            || !name.as_str().ends_with(".tar")
        {
            continue;
        }
        let tags = archive::tags(&folder, &name).map_err(|e| {
            StepError::new(
                format!("images/{name} of the bundle: {e}"),
                "build the bundle again, and `qb bundle push` it",
            )
        })?;
        all.push((name, tags.iter().map(|tag| full_name(tag)).collect()));
    }
    Ok(all)
}

/// Name and digest of each image in the tree of an add-on.
fn digests(host: &Host, tree: &RelPath) -> Result<Vec<(String, String)>, StepError> {
    let mut all = Vec::new();
    for (name, _) in archives(host, &RequiredImages::of_addon(tree))? {
        let at = rel_path(&format!("{tree}/{IMAGES}/{name}"))?;
        all.extend(archive::digests(&host.dir, &at).map_err(|e| StepError::disk(&at, &e))?);
    }
    Ok(all)
}

/// The names of all images in a bundle tree; none means the selected one.
pub(super) fn in_bundle(host: &Host, tree: Option<&RelPath>) -> Result<Vec<String>, StepError> {
    let all = archives(host, &RequiredImages { tree, without: &[], pause: "" })?;
    Ok(all.into_iter().flat_map(|(_, tags)| tags).collect())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn names_are_those_of_containerd() {
        for (name, full) in [
            ("busybox:1", "docker.io/library/busybox:1"),
            ("qb/busybox:1", "docker.io/qb/busybox:1"),
            ("k8s.gcr.io/pause:3.2", "k8s.gcr.io/pause:3.2"),
            ("localhost/x:1", "localhost/x:1"),
            ("host:5000/x:1", "host:5000/x:1"),
        ] {
            assert_eq!(full_name(name), full);
        }
    }
}
