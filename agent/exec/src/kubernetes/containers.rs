//! Containers in qb's own container runtime, with the bundle's `ctr`.

use std::collections::BTreeSet;

use super::pod_identity::{POD_NAMESPACE, static_pod_name};
use crate::host::Host;
use crate::host::programs::Call;
use crate::service::progress::StepError;

/// The runtime's socket.
pub(crate) const SOCKET: &str = "/run/qb/containerd/containerd.sock";
/// The kubelet's namespace in the runtime.
const RUNTIME_NAMESPACE: &str = "k8s.io";
/// What to do if `ctr` fails.
pub(crate) const REMEDY: &str =
    "`qb node logs NODE kubelet` shows why, or else the files in /var/log/pods there; it is tried again";

/// Calls the bundle's `ctr` at qb's runtime.
pub(crate) fn ctr(args: &[&str]) -> Call {
    Call::tree("ctr", ["--address", SOCKET, "--namespace", RUNTIME_NAMESPACE].iter().chain(args).copied())
}

/// Ids of the running containers of a control plane part. Containers of workloads with the same name do not count.
pub(crate) async fn running(host: &Host, name: &str) -> Result<BTreeSet<String>, StepError> {
    let pod = match static_pod_name(host.root.path(), name) {
        Some(pod) => format!("labels.\"io.kubernetes.pod.name\"=={pod}"),
        // A damaged unit must not hold up a repair. The UID of a static pod is a hash, and all others have hyphens.
        None => r#"labels."io.kubernetes.pod.uid"~="^[0-9a-f]+$""#.to_owned(),
    };
    let filter = format!(
        "labels.\"io.kubernetes.container.name\"=={name},{pod},labels.\"io.kubernetes.pod.namespace\"=={POD_NAMESPACE}"
    );
    running_with(host, &filter).await
}

/// Ids of the running containers that match a filter of containerd.
pub(crate) async fn running_with(host: &Host, filter: &str) -> Result<BTreeSet<String>, StepError> {
    let named = host.programs.run(ctr(&["containers", "list", "-q", filter])).await?;
    let named = named.success("ctr containers list", REMEDY)?;
    let tasks = host.programs.run(ctr(&["tasks", "list"])).await?.success("ctr tasks list", REMEDY)?;
    let (named, tasks) = (String::from_utf8_lossy(&named), String::from_utf8_lossy(&tasks));
    let running: BTreeSet<&str> = tasks
        .lines()
        .filter_map(|line| match line.split_whitespace().collect::<Vec<_>>()[..] {
            [id, _, "RUNNING"] => Some(id),
            _ => None,
        })
        .collect();
    Ok(named.lines().map(str::trim).filter(|id| running.contains(id)).map(str::to_owned).collect())
}

/// Sends a signal to containers.
pub(crate) async fn signal(
    host: &Host,
    signal: &str,
    containers: &BTreeSet<String>,
) -> Result<(), StepError> {
    for container in containers {
        // It may have ended meanwhile, so the exit status does not matter.
        host.programs.run(ctr(&["tasks", "kill", "--signal", signal, container])).await?;
    }
    Ok(())
}
