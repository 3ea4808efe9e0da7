//! Stops pods without the help of kubelet or container runtime. Pods are named `NAMESPACE_NAME_UID`; `root` is `/`.
//!
//! A kubelet creates a pod's log directory before each sandbox and container, and starts neither if that fails. So a file in
//! that place blocks the pod, also after a boot. The kubelet deletes the file once it knows that the pod is gone.

use std::collections::BTreeSet;
use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use rustix::io::Errno;
use rustix::process::{Pid, Signal, kill_process};

const LOGS: &str = "var/log/pods";

fn uid(pod: &str) -> &str {
    pod.rsplit('_').next().unwrap_or(pod)
}

/// A pod's log directory, and where it is while the pod is blocked. The kubelet cleans both up by the UID at their end.
fn places(root: &Path, pod: &str) -> (PathBuf, PathBuf) {
    (root.join(LOGS).join(pod), root.join(LOGS).join(format!(".fenced_{}", uid(pod))))
}

fn unless_missing(result: io::Result<()>) -> io::Result<()> {
    result.or_else(|error| if error.kind() == ErrorKind::NotFound { Ok(()) } else { Err(error) })
}

/// The pods that the kubelet has begun to start, without static ones. Only these are known to be blockable.
pub(super) fn started(root: &Path) -> BTreeSet<String> {
    let entries = fs::read_dir(root.join(LOGS)).into_iter().flatten().flatten();
    let names = entries.filter_map(|entry| entry.file_name().into_string().ok());
    // The UID of a static pod is a hash of 32 digits.
    names.filter(|name| !name.starts_with('.') && uid(name).len() == 36).collect()
}

/// Whether the kubelet is kept from starting a pod.
pub(super) fn is_blocked(root: &Path, pod: &str) -> bool {
    places(root, pod).0.is_file()
}

fn block(root: &Path, pod: &str) -> io::Result<()> {
    let (logs, aside) = places(root, pod);
    if logs.is_file() {
        return Ok(());
    }
    if logs.is_dir() {
        unless_missing(fs::remove_dir_all(&aside))?;
        fs::rename(&logs, aside)?;
    }
    fs::create_dir_all(root.join(LOGS))?;
    fs::write(logs, "")
}

/// Lets the kubelet start a pod again, if it is blocked.
pub(super) fn unblock(root: &Path, pod: &str) -> io::Result<()> {
    let (logs, aside) = places(root, pod);
    if logs.is_file() {
        unless_missing(fs::remove_file(&logs))?;
        // It fails if there were no logs, or the kubelet has begun new ones.
        _ = fs::rename(aside, logs);
    }
    Ok(())
}

/// Blocks these pods and kills their processes. Returns whether none was left to kill.
///
/// # Errors
/// A pod cannot be blocked, or processes cannot be read.
pub(super) fn stop(root: &Path, pods: &BTreeSet<String>) -> io::Result<bool> {
    let mut blocked = Ok(());
    for pod in pods {
        blocked = blocked.and(block(root, pod));
    }
    let found = processes(root, pods)?;
    for pid in &found {
        // The next call finds a process that has survived.
        _ = kill_process(*pid, Signal::KILL);
    }
    blocked.map(|()| found.is_empty())
}

fn processes(root: &Path, pods: &BTreeSet<String>) -> io::Result<Vec<Pid>> {
    let groups = Vec::from_iter(pods.iter().map(|pod| format!("pod{}", uid(pod))));
    let mut found = Vec::new();
    for entry in fs::read_dir(root.join("proc"))? {
        let entry = entry?;
        let Some(pid) = entry.file_name().to_str().and_then(|name| Pid::from_raw(name.parse().ok()?)) else {
            continue;
        };
        let own = match fs::read(entry.path().join("cgroup")) {
            Err(error) if matches!(Errno::from_io_error(&error), Some(Errno::NOENT | Errno::SRCH)) => {
                continue;
            }
            // The cgroup driver systemd writes a UID with underscores.
            read => String::from_utf8_lossy(&read?).replace('_', "-"),
        };
        found.extend(groups.iter().any(|group| own.contains(group)).then_some(pid));
    }
    Ok(found)
}

/// Whether the kubelet has mounted anything but memory. The kernel may write to such a volume after its pod has ended.
pub(super) fn has_volumes(root: &Path) -> io::Result<bool> {
    let mounts = fs::read(root.join("proc/self/mounts"))?;
    Ok(String::from_utf8_lossy(&mounts).lines().any(|line| {
        let mut fields = line.split(' ').skip(1);
        let (at, kind) = (fields.next().unwrap_or_default(), fields.next());
        // Not by `/var/lib/kubelet`, which may be a link to another disk.
        ["/volumes/kubernetes.io~", "/plugins/kubernetes.io/"].iter().any(|part| at.contains(part))
            && kind != Some("tmpfs")
    }))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn write(root: &Path, path: &str, text: &str) {
        fs::create_dir_all(root.join(path).parent().unwrap()).unwrap();
        fs::write(root.join(path), text).unwrap();
    }

    #[test]
    fn a_blocked_pod_gets_no_log_directory_and_keeps_its_logs() {
        let temp = tempfile::tempdir().unwrap();
        let (root, log) = (temp.path(), "var/log/pods/n_p_1/c/0.log");
        write(root, log, "line");
        for pod in ["n_p_1", "n_new_2"] {
            let create = || fs::create_dir_all(places(root, pod).0.join("c"));
            block(root, pod).and_then(|()| block(root, pod)).unwrap();
            assert!(create().is_err() && is_blocked(root, pod));
            unblock(root, pod).and_then(|()| unblock(root, pod)).and_then(|()| create()).unwrap();
            assert!(!is_blocked(root, pod));
        }
        assert_eq!(fs::read_to_string(root.join(log)).unwrap(), "line");
    }

    #[test]
    fn processes_are_found_with_either_cgroup_driver_and_tokens_are_not_volumes() {
        let temp = tempfile::tempdir().unwrap();
        let root = temp.path();
        write(root, "proc/7/cgroup", "0::/kubepods.slice/kubepods-poda_1.slice/c.scope");
        write(root, "proc/8/cgroup", "4:pids:/kubepods/poda-1/c");
        write(root, "proc/9/cgroup", "0::/kubepods.slice/kubepods-podb_1.slice/c.scope");
        let found = processes(root, &["n_p_a-1".to_owned()].into()).unwrap();
        assert_eq!(
            BTreeSet::from_iter(found.iter().map(|pid| pid.as_raw_nonzero().get())),
            BTreeSet::from([7, 8])
        );
        for (line, is_volume) in [
            ("/dev/sdb /var/lib/kubelet ext4", false),
            ("tmpfs /var/lib/kubelet/pods/a/volumes/kubernetes.io~projected/t tmpfs", false),
            ("s:/x /var/lib/kubelet/pods/a/volumes/kubernetes.io~nfs/x nfs4", true),
            ("/dev/sdc /data/kubelet/plugins/kubernetes.io/csi/d/1/globalmount xfs", true),
        ] {
            write(root, "proc/self/mounts", line);
            assert_eq!(has_volumes(root).unwrap(), is_volume, "{line}");
        }
    }
}
