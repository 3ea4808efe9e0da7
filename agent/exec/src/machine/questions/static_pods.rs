//! Reads the output of the control plane's static pods from the kubelet's files. Needs no API server.

use std::fs::{self, File};
use std::io::{Read as _, Seek as _, SeekFrom};
use std::path::{Path, PathBuf};

/// The pods that can be read. Each has one container of the same name.
const PODS: [&str; 4] = ["etcd", "kube-apiserver", "kube-controller-manager", "kube-scheduler"];
/// Most files that are read: each start of a container has one.
const FILES: usize = 4;
/// Most bytes that are read from the end of each.
const FILE_BYTES: u64 = 1 << 20;

/// A pod's lines with their microsecond, newest first; none if this machine has no log of such a pod.
pub(super) fn entries(root: &Path, pod: &str) -> Option<Vec<(u64, String)>> {
    if !PODS.contains(&pod) {
        return None;
    }
    let list = |folder: PathBuf| fs::read_dir(folder).into_iter().flatten().flatten();
    let folders = list(root.join("var/log/pods")).filter(|entry| {
        let name = entry.file_name().to_string_lossy().into_owned();
        // The UID of a static pod is a hash. Those of workloads have hyphens.
        name.starts_with(&format!("kube-system_{pod}-"))
            && name.rsplit_once('_').is_some_and(|(_, uid)| !uid.contains('-'))
    });
    let files = folders.flat_map(|folder| list(folder.path().join(pod))).filter_map(|entry| {
        let (path, metadata) = (entry.path(), entry.metadata().ok()?);
        (metadata.is_file() && path.extension()? != "gz").then_some((metadata.modified().ok()?, path))
    });
    let mut files = Vec::from_iter(files);
    files.sort_unstable();
    let mut all = Vec::new();
    for text in files.iter().rev().take(FILES).filter_map(|(_, path)| tail(path)) {
        all.extend(text.lines().rev().filter_map(|line| entry(pod, line)));
    }
    all.sort_by_key(|(at, _)| std::cmp::Reverse(*at));
    (!files.is_empty()).then_some(all)
}

/// The end of a file; none if the kubelet has deleted it meanwhile.
fn tail(path: &Path) -> Option<String> {
    let (mut file, mut bytes) = (File::open(path).ok()?, Vec::new());
    let start = file.metadata().ok()?.len().saturating_sub(FILE_BYTES);
    file.seek(SeekFrom::Start(start)).ok()?;
    file.take(FILE_BYTES).read_to_end(&mut bytes).ok()?;
    Some(String::from_utf8_lossy(&bytes).into_owned())
}

/// Parses a line of the CRI log format: `TIME STREAM TAG MESSAGE`.
fn entry(pod: &str, line: &str) -> Option<(u64, String)> {
    let mut fields = line.splitn(4, ' ');
    let time: jiff::Timestamp = fields.next()?.parse().ok()?;
    let message = fields.nth(2)?;
    Some((u64::try_from(time.as_microsecond()).ok()?, format!("{time:.3} {pod}: {message}\n")))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn earlier_starts_are_read_and_workloads_are_not() {
        let root = tempfile::tempdir().unwrap();
        for (uid, second, text) in [("1a", 1, "panic: bad page"), ("1a", 2, "starting"), ("3-c", 3, "theirs")]
        {
            let folder = root.path().join(format!("var/log/pods/kube-system_etcd-h1_{uid}/etcd"));
            fs::create_dir_all(&folder).unwrap();
            let lines = format!("cut off\n1970-01-01T01:00:0{second}.000000001+01:00 stderr F {text}\n");
            fs::write(folder.join(format!("{second}.log")), lines).unwrap();
        }
        let found = entries(root.path(), "etcd").unwrap();
        assert_eq!(found[1..], [(1_000_000, "1970-01-01T00:00:01.000Z etcd: panic: bad page\n".to_owned())]);
        assert_eq!(entries(root.path(), "kube-apiserver"), None);
    }
}
