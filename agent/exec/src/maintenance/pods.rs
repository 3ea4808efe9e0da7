//! Cordons this node and evicts its pods. Kubernetes lets every kubelet do both for its own node, so no other machine takes
//! part. Evictions keep to the disruption budgets of workloads.

use hyper::StatusCode;
use serde_json::{Value, json};

use crate::tls::client::Connection;
use crate::watch::WatchError;
use crate::watch::kubelet::{LIMIT, connect_as_kubelet, node_name};

/// This node in Kubernetes.
pub(super) struct OwnNode {
    api: Connection,
    name: String,
    object: Value,
}

/// What a drain does with a pod.
#[derive(Debug, PartialEq, Eq)]
enum Fate {
    /// It belongs to the node, or has ended.
    Stays,
    /// It is on its way out.
    Ends,
    /// Nothing would start it again, so a person decides.
    Blocks,
    Evicted,
}

fn fate(pod: &Value) -> Fate {
    let meta = &pod["metadata"];
    let controller =
        meta["ownerReferences"].as_array().into_iter().flatten().find(|owner| owner["controller"] == true);
    let has_ended = ["Succeeded", "Failed"].iter().any(|phase| pod["status"]["phase"] == *phase);
    match controller.and_then(|owner| owner["kind"].as_str()) {
        _ if has_ended => Fate::Stays,
        // A node owns the mirrors of its static pods.
        Some("DaemonSet" | "Node") => Fate::Stays,
        _ if !meta["deletionTimestamp"].is_null() => Fate::Ends,
        Some(_) => Fate::Evicted,
        None => Fate::Blocks,
    }
}

impl OwnNode {
    pub(super) async fn open() -> Result<Self, WatchError> {
        let (mut api, name) = (connect_as_kubelet().await?, node_name().await?);
        let object = api.get_json(&format!("/api/v1/nodes/{name}"), LIMIT).await?;
        Ok(Self { api, name, object })
    }

    pub(super) fn is_cordoned(&self) -> bool {
        self.object["spec"]["unschedulable"] == true
    }

    /// The boot in which the kubelet reported last.
    pub(super) fn boot(&self) -> &str {
        self.object["status"]["nodeInfo"]["bootID"].as_str().unwrap_or_default()
    }

    /// Whether the kubelet has reported it ready in a later boot. Its word from before the restart may still stand.
    pub(super) fn is_ready_after(&self, boot: &str) -> bool {
        let mut conditions = self.object["status"]["conditions"].as_array().into_iter().flatten();
        self.boot() != boot && conditions.any(|one| one["type"] == "Ready" && one["status"] == "True")
    }

    pub(super) async fn set_cordoned(&mut self, cordoned: bool) -> Result<(), WatchError> {
        if self.is_cordoned() != cordoned {
            let patch = json!({"spec": {"unschedulable": cordoned}});
            self.api.merge_patch(&format!("/api/v1/nodes/{}", self.name), patch.to_string(), LIMIT).await?;
        }
        Ok(())
    }

    /// Asks once for the eviction of every pod that has to go. Returns what is waited for; none if all are gone.
    /// Pods without a controller are waited for if `all`, and stay otherwise.
    pub(super) async fn evict(&mut self, all: bool) -> Result<Option<String>, WatchError> {
        let list = self
            .api
            .get_json(&format!("/api/v1/pods?fieldSelector=spec.nodeName%3D{}", self.name), LIMIT)
            .await?;
        let pods = list["items"].as_array().ok_or(WatchError::Form)?;
        let named = |pod: &Value| {
            ["namespace", "name"].map(|key| pod["metadata"][key].as_str().unwrap_or_default().to_owned())
        };
        if let Some([namespace, name]) = pods.iter().find(|pod| all && fate(pod) == Fate::Blocks).map(named) {
            return Ok(Some(format!(
                "pod {namespace}/{name} has no controller that would start it again: delete it"
            )));
        }
        // Up to 1.21 there is only the older version of this request.
        let is_old = self.object["status"]["nodeInfo"]["kubeletVersion"]
            .as_str()
            .is_some_and(|version| version < "v1.22");
        let (mut ending, mut refused) = (None, None);
        for pod in pods.iter().filter(|pod| matches!(fate(pod), Fate::Ends | Fate::Evicted)) {
            let [namespace, name] = named(pod);
            ending = Some(format!("pod {namespace}/{name} ends"));
            if fate(pod) == Fate::Ends {
                continue;
            }
            let version = if is_old { "policy/v1beta1" } else { "policy/v1" };
            let eviction = json!({"apiVersion": version, "kind": "Eviction", "metadata": {"namespace": namespace, "name": name}});
            let path = format!("/api/v1/namespaces/{namespace}/pods/{name}/eviction");
            let (status, body) = self.api.post(&path, eviction.to_string(), LIMIT).await?;
            if !status.is_success() && status != StatusCode::NOT_FOUND {
                let answer: Value = serde_json::from_slice(&body).unwrap_or_default();
                // The cause names the budget.
                let why = answer["details"]["causes"][0]["message"].as_str().or(answer["message"].as_str());
                refused =
                    Some(format!("pod {namespace}/{name} may not go: {}", why.unwrap_or(status.as_str())));
            }
        }
        Ok(refused.or(ending))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_pods_that_start_again_elsewhere_are_evicted() {
        let now = Some("2026-01-01T00:00:00Z");
        for (owner, phase, deleted, expected) in [
            (Some("ReplicaSet"), "Running", None, Fate::Evicted),
            (Some("ReplicaSet"), "Running", now, Fate::Ends),
            (Some("Job"), "Succeeded", None, Fate::Stays),
            (Some("DaemonSet"), "Running", now, Fate::Stays),
            (Some("Node"), "Running", None, Fate::Stays),
            (None, "Pending", None, Fate::Blocks),
            (None, "Running", now, Fate::Ends),
        ] {
            let owners = Vec::from_iter(owner.map(|kind| json!({"kind": kind, "controller": true})));
            let pod = json!({"metadata": {"ownerReferences": owners, "deletionTimestamp": deleted}, "status": {"phase": phase}});
            assert_eq!(fate(&pod), expected, "{pod}");
        }
    }
}
