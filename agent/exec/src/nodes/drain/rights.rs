//! Lets kubelets read what a drain of their own node needs, beyond the rights that Kubernetes gives them.

use serde_json::json;

use crate::kubernetes::client::{Api, ApiError, KUBELETS, role_and_binding};

/// The name of the ClusterRole, and of its binding.
const ROLE: &str = "qb-nodes-drain";

/// Creates the role and its binding where they are missing. Workloads can be read by name only, not listed.
pub(crate) async fn grant(api: &mut Api) -> Result<(), ApiError> {
    let rules = json!([
        {"apiGroups": ["policy"], "resources": ["poddisruptionbudgets"], "verbs": ["list"]},
        {"apiGroups": ["apps"], "resources": ["replicasets", "statefulsets"], "verbs": ["get"]},
    ]);
    for (list, object) in role_and_binding(None, ROLE, &rules, KUBELETS) {
        if api.get(&list.named(ROLE)).await?.is_null() {
            api.create(&list, &object).await?;
        }
    }
    Ok(())
}
