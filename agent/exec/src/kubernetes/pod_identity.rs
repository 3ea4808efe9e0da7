//! Distinguishes the control plane's pods from workloads that run the same programs, such as a second scheduler. Needs no API
//! server.

use std::fs;
use std::path::Path;

/// The Kubernetes namespace of the control plane's pods.
pub(super) const POD_NAMESPACE: &str = "kube-system";
/// The kubelet's unit, as qb writes it.
pub(crate) const KUBELET_UNIT: &str = "etc/systemd/system/kubelet.service";
/// The kubelet makes a folder `NAMESPACE_NAME_UID` here before it starts a pod.
const POD_LOGS: &str = "var/log/pods";

/// The name of a part's pod on this node; none unless qb's unit of the kubelet names the node.
pub(super) fn static_pod_name(root: &Path, part: &str) -> Option<String> {
    let unit = fs::read_to_string(root.join(KUBELET_UNIT)).ok()?;
    let command = unit.lines().rfind(|line| line.starts_with("ExecStart="))?;
    let node = command.split_whitespace().find_map(|word| word.strip_prefix("--hostname-override="))?;
    Some(format!("{part}-{}", node.to_lowercase()))
}

/// Whether a process with this `/proc/PID/cgroup` is known to be in another pod than the static pod of `program`.
pub(crate) fn is_workload(root: &Path, program: &str, cgroups: &str) -> bool {
    // In the names of systemd's slices, a UID has underscores for its hyphens.
    let cgroups = cgroups.replace('_', "-");
    let is_static = |pod: &str| match static_pod_name(root, program) {
        Some(name) => pod == name,
        None => pod.starts_with(&format!("{program}-")),
    };
    fs::read_dir(root.join(POD_LOGS)).into_iter().flatten().flatten().any(|entry| {
        let folder = entry.file_name().to_string_lossy().into_owned();
        let [namespace, pod, uid] = Vec::from_iter(folder.split('_'))[..] else { return false };
        let is_in_pod = ['/', '.'].iter().any(|end| cgroups.contains(&format!("pod{uid}{end}")));
        is_in_pod && !(namespace == POD_NAMESPACE && is_static(pod))
    })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn only_the_static_pod_and_the_hosts_own_processes_are_not_workloads() {
        let temp = tempfile::tempdir().unwrap();
        let root = temp.path();
        for pod in ["kube-system_etcd-h1_1a", "kube-system_etcd-events-h1_1", "shop_etcd-h1_3-c"] {
            fs::create_dir_all(root.join(POD_LOGS).join(pod)).unwrap();
        }
        let cgroups = [
            "0::/system.slice/etcd.service",
            "0::/kubepods.slice/kubepods-pod1a.slice/9.scope",
            "0::/kubepods.slice/kubepods-pod1.slice/9.scope",
            "0::/kubepods.slice/kubepods-pod3_c.slice/9.scope",
            "1:cpu:/kubepods/pod3-c/9",
        ];
        let workloads = || cgroups.map(|cgroups| is_workload(root, "etcd", cgroups));
        assert_eq!(workloads(), [false, false, false, true, true], "the node's name is not known");
        fs::create_dir_all(root.join(KUBELET_UNIT).parent().unwrap()).unwrap();
        fs::write(root.join(KUBELET_UNIT), "[Service]\nExecStart=kubelet --hostname-override=h1 $MORE\n")
            .unwrap();
        assert_eq!(workloads(), [false, false, true, true, true]);
    }
}
