//! Compares the running control plane and kubelet with the options. Only the helper can: the executor's sandbox hides other
//! processes.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use qb_drivers::options::Published;

use crate::kubernetes::pod_identity::is_workload;

/// The kernel keeps so many bytes of a process's name.
const NAME_BYTES: usize = 15;

/// The id and the arguments of each process of a program in the host's network, except those of workloads.
pub(crate) fn find(root: &Path, program: &str) -> Vec<(u32, Vec<String>)> {
    let network = |process: &Path| fs::read_link(process.join("ns/net")).ok();
    let (own, name) = (network(&root.join("proc/self")), program.get(..NAME_BYTES).unwrap_or(program));
    // A process can end between any two reads.
    let read = |entry: fs::DirEntry| {
        let (id, path) = (entry.file_name().to_str()?.parse().ok()?, entry.path());
        if fs::read_to_string(path.join("comm")).ok()?.trim_end() != name || network(&path) != own {
            return None;
        }
        if fs::read_to_string(path.join("cgroup")).is_ok_and(|cgroups| is_workload(root, program, &cgroups)) {
            return None;
        }
        let line = fs::read(path.join("cmdline")).ok().filter(|line| !line.is_empty())?;
        Some((id, String::from_utf8_lossy(&line).split('\0').map(str::to_owned).collect()))
    };
    fs::read_dir(root.join("proc")).into_iter().flatten().flatten().filter_map(read).collect()
}

/// The ids of those processes.
pub(super) fn ids(root: &Path, program: &str) -> BTreeSet<u32> {
    find(root, program).into_iter().map(|(id, _)| id).collect()
}

/// The slice in which systemd keeps the pod of a program; none unless exactly one process of it runs in such a slice.
pub(super) fn pod_slice(root: &Path, program: &str) -> Option<String> {
    let [(id, _)] = find(root, program)[..] else { return None };
    let groups = fs::read_to_string(root.join(format!("proc/{id}/cgroup"))).ok()?;
    let is_of_pod =
        |name: &&str| name.starts_with("kubepods") && name.contains("-pod") && name.ends_with(".slice");
    groups.split(['/', '\n']).find(is_of_pod).map(str::to_owned)
}

/// How a running process of `program` differs from the options; none if none does.
pub(super) fn mismatch(root: &Path, program: &str, published: &Published) -> Option<String> {
    let how = find(root, program).iter().find_map(|(_, arguments)| published.mismatch(program, arguments))?;
    Some(format!("{program} runs {how}"))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn only_processes_in_the_hosts_network_are_compared() {
        let root = tempfile::tempdir().unwrap();
        let start = |id: &str, network: &str, line: &str| {
            let at = root.path().join("proc").join(id);
            fs::create_dir_all(at.join("ns")).unwrap();
            std::os::unix::fs::symlink(network, at.join("ns/net")).unwrap();
            fs::write(at.join("comm"), "kube-controller\n").unwrap();
            fs::write(at.join("cmdline"), line).unwrap();
        };
        let options = Published::default().next(&[("profiling".to_owned(), "off".to_owned())].into(), true);
        let found = || mismatch(root.path(), "kube-controller-manager", &options);
        start("self", "host", "");
        start("7", "host", "x\0--profiling=false\0");
        start("8", "pod", "x\0");
        assert_eq!(found(), None);
        let slice = |groups: &str| {
            fs::write(root.path().join("proc/7/cgroup"), groups).unwrap();
            pod_slice(root.path(), "kube-controller-manager")
        };
        assert_eq!(slice("0::/kubepods/burstable/pod1a/2b\n"), None, "the driver cgroupfs");
        let groups =
            "1:cpu:/\n0::/kubepods.slice/kubepods-burstable.slice/kubepods-burstable-pod1a.slice/2b.scope\n";
        assert_eq!(slice(groups).unwrap(), "kubepods-burstable-pod1a.slice");
        start("9", "host", "x\0");
        assert_eq!(found().unwrap(), "kube-controller-manager runs without --profiling=false");
    }
}
