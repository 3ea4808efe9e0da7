//! Finds files such as `kube-apiserver.yaml.bak` beside the control plane's manifests.
//!
//! The kubelet reads every file there whose name does not begin with a dot. Of two that define the same pod it runs one,
//! so a change of the real manifest may have no effect. These files are somebody else's: they are named, never deleted.

use std::io::{self, Read as _};
use std::path::Path;

use qb_drivers::kubeadm::manual_edits::system_pod_name;
use qb_model::alerts::Metric;
use qb_model::board::Measure;

use super::kubeadm::{MANIFESTS, PARTS};
use crate::host::dir::Dir;
use crate::service::progress::StepError;

const MANIFEST_BYTES: u64 = 256 * 1024;

/// The pod that a file defines. Like the kubelet, this follows links and skips what it cannot read.
fn pod_in(path: &Path) -> Option<String> {
    let file = path.is_file().then(|| std::fs::File::open(path))?.ok()?;
    system_pod_name(&io::read_to_string(file.take(MANIFEST_BYTES)).ok()?)
}

/// The sorted names of the stray files that define one of `pods`.
fn find(root: &Dir, pods: &[&str]) -> io::Result<Vec<String>> {
    // `Dir::names` would leave out names such as `etcd.yaml~`.
    let entries = match std::fs::read_dir(root.path().join(MANIFESTS)) {
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries?,
    };
    let mut names = Vec::new();
    for entry in entries {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        let is_real = name.strip_suffix(".yaml").is_some_and(|pod| PARTS.contains(&pod));
        if !is_real
            && !name.starts_with('.')
            && pod_in(&entry.path()).is_some_and(|pod| pods.contains(&pod.as_str()))
        {
            names.push(name);
        }
    }
    names.sort();
    Ok(names)
}

fn describe(names: &[String]) -> String {
    let (which, them) = if names.len() == 1 { ("manifest", "it") } else { ("manifests", "them") };
    format!(
        "the kubelet may run {} instead of the real {which}; move {them} out of /{MANIFESTS}",
        names.join(", ")
    )
}

/// Checks that only their real manifests define `pods`.
///
/// # Errors
/// The names of the stray files, or the folder cannot be listed.
pub(crate) fn check(root: &Dir, pods: &[&str]) -> Result<(), StepError> {
    let names = find(root, pods).map_err(|e| StepError::disk(format!("/{MANIFESTS}"), &e))?;
    if names.is_empty() {
        Ok(())
    } else {
        Err(StepError::new(describe(&names), format!("ls -l /{MANIFESTS}")))
    }
}

/// The value for the alert; none without stray files, or if the folder cannot be listed.
pub(crate) fn measure(root: &Dir) -> Option<Measure> {
    let names = find(root, &PARTS).ok().filter(|names| !names.is_empty())?;
    Some(Metric::StrayManifests.at(names.len() as u64, describe(&names)))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn only_second_definitions_that_the_kubelet_reads_are_stray() {
        let temp = tempfile::tempdir().unwrap();
        let (root, folder) = (Dir::open(temp.path()).unwrap(), temp.path().join(MANIFESTS));
        assert_eq!(check(&root, &PARTS), Ok(()));
        std::fs::create_dir_all(folder.join("old")).unwrap();
        for (file, pod) in [
            ("etcd.yaml", "etcd"),
            ("etcd.yaml~", "etcd"),
            (".etcd.yaml", "etcd"),
            ("old/etcd.yaml", "etcd"),
            ("my copy", "kube-apiserver"),
            ("kube-vip.yaml", "kube-vip"),
            ("notes", "{["),
        ] {
            let text = format!("kind: Pod\nmetadata: {{namespace: kube-system, name: {pod}}}");
            std::fs::write(folder.join(file), text).unwrap();
        }
        assert_eq!(find(&root, &PARTS).unwrap(), ["etcd.yaml~", "my copy"]);
        assert_eq!(check(&root, &["kube-scheduler"]), Ok(()));
        assert!(check(&root, &["etcd"]).unwrap_err().text.contains("run etcd.yaml~ instead"));
    }
}
