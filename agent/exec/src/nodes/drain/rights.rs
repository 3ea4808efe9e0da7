//! Lets kubelets read what a drain of their own node needs, beyond the rights that Kubernetes gives them.

use qb_drivers::kube::Role;
use serde_json::json;

use super::controllers::LEASE;
use crate::kubernetes::client::{Api, ApiError, KUBELETS, role_and_binding};

/// The name of the ClusterRole, and of its binding.
const ROLE: &str = "qb-nodes-drain";

/// Creates the role and its binding where they are missing. Workloads can be read by name only, not listed.
pub(crate) async fn grant(api: &mut Api) -> Result<(), ApiError> {
    let lease = json!({
        "apiGroups": ["coordination.k8s.io"], "resources": ["leases"], "resourceNames": [LEASE], "verbs": ["list"],
    });
    let rules = json!([
        {"apiGroups": ["policy"], "resources": ["poddisruptionbudgets"], "verbs": ["list"]},
        {"apiGroups": ["apps"], "resources": ["replicasets", "statefulsets"], "verbs": ["get"]},
        lease,
    ]);
    for (list, object) in role_and_binding(None, ROLE, &rules, KUBELETS) {
        // The binding is read as a role without rules.
        let Some(found) = api.find::<Role>(&list.named(ROLE)).await? else {
            api.create(&list, &object).await?;
            continue;
        };
        if let Some(old) = found.rules.filter(|rules| !rules.contains(&lease)) {
            // Release 0.3.0 created the role without this rule.
            let rules = Vec::from_iter(old.iter().chain([&lease]));
            api.patch(&list.named(ROLE), &json!({"rules": rules})).await?;
        }
    }
    Ok(())
}
