//! Lets kubelets read what a drain of their own node needs, beyond the rights that Kubernetes gives them.

use qb_drivers::grants::API as RBAC;
use serde_json::json;

use crate::tls::client::{ClientError, Connection};
use crate::watch::kubelet::LIMIT;

/// The name of the ClusterRole, and of its binding.
const ROLE: &str = "qb-nodes-drain";
const RBAC_GROUP: &str = "rbac.authorization.k8s.io";

/// Creates the role and its binding where they are missing. Workloads can be read by name only, not listed.
pub(crate) async fn grant(api: &mut Connection) -> Result<(), ClientError> {
    let role = json!({"metadata": {"name": ROLE}, "rules": [
        {"apiGroups": ["policy"], "resources": ["poddisruptionbudgets"], "verbs": ["list"]},
        {"apiGroups": ["apps"], "resources": ["replicasets", "statefulsets"], "verbs": ["get"]},
    ]});
    let binding = json!({
        "metadata": {"name": ROLE},
        "roleRef": {"apiGroup": RBAC_GROUP, "kind": "ClusterRole", "name": ROLE},
        "subjects": [{"apiGroup": RBAC_GROUP, "kind": "Group", "name": "system:nodes"}],
    });
    for (resource, object) in [("clusterroles", role), ("clusterrolebindings", binding)] {
        if api.get_json(&format!("{RBAC}/{resource}/{ROLE}"), LIMIT).await?.is_null() {
            api.create(&format!("{RBAC}/{resource}"), object.to_string(), LIMIT).await?;
        }
    }
    Ok(())
}
