//! Takes another node out of the cluster once it is drained: removes its etcd member and deletes its node object. The
//! node may be dead. An interrupted release can be repeated.

use qb_drivers::kube::ConfigMap;
use qb_model::action::NodeRole;

use crate::host::Host;
use crate::host::jobs::order::LeavingNode;
use crate::kubernetes::api;
use crate::kubernetes::api::{kubectl, minor};
use crate::kubernetes::etcd;
use crate::service::progress::StepError;

/// The first minor version of Kubernetes without `ClusterStatus`, kubeadm's own list of API servers.
pub(crate) const FIRST_WITHOUT_CLUSTER_STATUS: u32 = 22;
const CONFIG_MAP: &str = "kubeadm-config";
const STATUS: &str = "ClusterStatus";
const REMEDY: &str = "it is tried again; `qb cluster list` shows the control plane nodes";

pub(crate) async fn is_removed(host: &Host, node: &LeavingNode) -> Result<bool, StepError> {
    let member = node.role == NodeRole::ControlPlane
        && etcd::has_member(host, node.name.as_str(), &node.address).await?;
    Ok(!member && api::node(host, node.name.as_str()).await?.is_none())
}

pub(crate) async fn remove_node(host: &Host, node: &LeavingNode) -> Result<(), StepError> {
    let name = node.name.as_str();
    if node.role == NodeRole::ControlPlane {
        host.status.set(&format!("removing the etcd member of {name}"));
        etcd::remove_member(host, name, &node.address).await?;
        if minor(&node.version) < FIRST_WITHOUT_CLUSTER_STATUS {
            remove_api_endpoint(host, name).await?;
        }
    }
    host.status.set(&format!("deleting the node {name}"));
    run_kubectl(host, &["delete", "node", name, "--ignore-not-found", "--timeout=15s"]).await
}

async fn run_kubectl(host: &Host, args: &[&str]) -> Result<(), StepError> {
    let output = host.programs.run(kubectl(host, args.iter().copied())?).await?;
    output.success(&format!("kubectl {}", args[..2.min(args.len())].join(" ")), REMEDY).map(drop)
}

/// Removes the node from kubeadm's list of API servers, which exists up to 1.21.
pub(crate) async fn remove_api_endpoint(host: &Host, name: &str) -> Result<(), StepError> {
    let get = ["get", "configmap", CONFIG_MAP, "-n", "kube-system", "-o", "json"];
    let found = host
        .programs
        .run(kubectl(host, get)?.max_output(1 << 20))
        .await?
        .success("kubectl get configmap", REMEDY)?;
    let config: ConfigMap = serde_json::from_slice(&found)
        .map_err(|_| StepError::new("kubectl get configmap printed invalid output", REMEDY))?;
    let Some(status) = config.data.get(STATUS) else { return Ok(()) };
    let without = without_endpoint(status, name);
    if without == *status {
        return Ok(());
    }
    // The API refuses this if somebody changed the object meanwhile.
    let patch = serde_json::json!({
        "metadata": { "resourceVersion": config.metadata.resource_version },
        "data": { STATUS: without },
    });
    let patch = patch.to_string();
    let args = ["patch", "configmap", CONFIG_MAP, "-n", "kube-system", "--type=merge", "-p", patch.as_str()];
    host.programs.run(kubectl(host, args)?).await?.success("kubectl patch configmap", REMEDY).map(drop)
}

/// Removes the block of one node from the YAML text: a line with two spaces, the name and a colon, and all lines that
/// are indented more.
fn without_endpoint(status: &str, name: &str) -> String {
    let head = format!("  {name}:");
    let (mut out, mut inside) = (String::new(), false);
    for line in status.split_inclusive('\n') {
        let depth = line.len() - line.trim_start_matches(' ').len();
        inside = if line.trim_end() == head { true } else { inside && depth > 2 };
        if !inside {
            out.push_str(line);
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_node_is_dropped_from_the_list() {
        let status = "apiEndpoints:\n  h1:\n    advertiseAddress: 10.77.0.1\n    bindPort: 6443\n  h10:\n    advertiseAddress: 10.77.0.10\n    bindPort: 6443\napiVersion: kubeadm.k8s.io/v1beta2\nkind: ClusterStatus\n";
        let rest = "apiEndpoints:\n  h10:\n    advertiseAddress: 10.77.0.10\n    bindPort: 6443\napiVersion: kubeadm.k8s.io/v1beta2\nkind: ClusterStatus\n";
        assert_eq!(without_endpoint(status, "h1"), rest);
        assert_eq!(without_endpoint(rest, "h1"), rest);
        assert_eq!(
            without_endpoint(rest, "h10"),
            "apiEndpoints:\napiVersion: kubeadm.k8s.io/v1beta2\nkind: ClusterStatus\n"
        );
    }
}
