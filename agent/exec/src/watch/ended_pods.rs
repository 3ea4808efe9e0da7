//! Finds pods that ended because their machine shut down, and that others replace.
//!
//! The kubelet marks such pods as failed, and a ReplicaSet makes new ones. The old ones would stay in all lists until
//! Kubernetes has 12,500 ended pods, and look like a fault.

use std::collections::BTreeSet;

use serde::Deserialize;

use crate::kube_api::{Api, ApiError, Collection};

/// Pods of a page: a pod has some KiB.
const PAGE: usize = 50;
/// What kubelets give as the reason: the pod ran when the shutdown began, or came while it went on.
const REASONS: [&str; 2] = ["Terminated", "NodeShutdown"];
/// Controllers that leave failed pods as they are. Those of a Job are its history.
const OWNER: &str = "ReplicaSet";

#[derive(Debug, Deserialize)]
struct Pod {
    metadata: Meta,
    #[serde(default)]
    status: Status,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Meta {
    name: String,
    namespace: String,
    #[serde(default)]
    owner_references: Vec<Owner>,
}

#[derive(Debug, Deserialize)]
struct Owner {
    kind: String,
}

#[derive(Debug, Default, Deserialize)]
struct Status {
    #[serde(default)]
    phase: String,
    #[serde(default)]
    reason: String,
}

impl Pod {
    /// Whether a shutdown ended it, and its controller has made another one.
    fn is_replaced(&self) -> bool {
        self.status.phase == "Failed"
            && REASONS.contains(&self.status.reason.as_str())
            && self.metadata.owner_references.iter().any(|owner| owner.kind == OWNER)
    }
}

/// Namespace and name of the pods of a collection that a shutdown ended and that others replace.
pub(crate) async fn list(api: &mut Api, pods: Collection) -> Result<BTreeSet<(String, String)>, ApiError> {
    let mut ended = BTreeSet::new();
    let take =
        |pod: Pod| ended.extend(pod.is_replaced().then_some((pod.metadata.namespace, pod.metadata.name)));
    api.for_each(pods.fields("status.phase=Failed"), PAGE, take).await?;
    Ok(ended)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use serde_json::json;

    use super::*;

    #[test]
    fn only_pods_that_a_shutdown_ended_and_others_replace_are_deleted() {
        for (phase, reason, owner, replaced) in [
            ("Failed", "Terminated", "ReplicaSet", true),
            ("Failed", "NodeShutdown", "ReplicaSet", true),
            ("Failed", "Evicted", "ReplicaSet", false),
            ("Failed", "Terminated", "Job", false),
            ("Failed", "Terminated", "Node", false),
            ("Running", "Terminated", "ReplicaSet", false),
        ] {
            let pod = json!({
                "metadata": { "name": "a", "namespace": "b", "ownerReferences": [{ "kind": owner }] },
                "status": { "phase": phase, "reason": reason },
            });
            let pod: Pod = serde_json::from_value(pod).unwrap();
            assert_eq!(pod.is_replaced(), replaced, "{phase} {reason} {owner}");
        }
        let alone = json!({ "metadata": { "name": "a", "namespace": "b" }, "status": { "phase": "Failed", "reason": "Terminated" } });
        assert!(!serde_json::from_value::<Pod>(alone).unwrap().is_replaced(), "nobody replaces it");
    }
}
