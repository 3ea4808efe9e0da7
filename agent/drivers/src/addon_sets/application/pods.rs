//! Pods that keep a workload from ever becoming ready, however long qb waits.

use serde_json::Value;

use crate::addon_sets::rollout::{self, items};

/// The label with the revision of a StatefulSet's pod.
pub const REVISION_LABEL: &str = "controller-revision-hash";

/// The label selector that finds at least the pods of a workload's newest template, as the API has it. Unless the selector
/// has only expressions, it finds all its pods. None for other objects.
pub fn pod_selector(workload: &Value) -> Option<String> {
    rollout::workload(workload)?;
    let spec = &workload["spec"];
    let labels = spec["selector"]["matchLabels"].as_object().filter(|labels| !labels.is_empty());
    let labels = labels.or(spec["template"]["metadata"]["labels"].as_object())?;
    let pairs = labels.iter().map(|(key, value)| format!("{key}={}", value.as_str().unwrap_or_default()));
    Some(Vec::from_iter(pairs).join(","))
}

fn has_condition(pod: &Value, kind: &str, status: &str) -> bool {
    items(&pod["status"]["conditions"]).any(|one| one["type"] == kind && one["status"] == status)
}

fn is_terminating(pod: &Value) -> bool {
    !pod["metadata"]["deletionTimestamp"].is_null()
}

/// Whether a pod is held by an init container that has started, such as one that waits for a migration.
pub fn waits_in_init(pod: &Value) -> bool {
    let has_started =
        |one: &Value| !one["state"]["running"].is_null() || !one["lastState"]["terminated"].is_null();
    !is_terminating(pod)
        && has_condition(pod, "Initialized", "False")
        && items(&pod["status"]["initContainerStatuses"]).any(has_started)
}

/// The name and revision of a pod that blocks the rollout of a StatefulSet. Its controller replaces no pod while one is
/// not ready, so the pod of a failed version stays until it is deleted.
///
/// A pod of the last revision that was rolled out completely may be recovering, and counts only if the StatefulSet
/// `was_never_ready`. While a pod is stopping, or a new one is starting, none counts.
pub fn stuck_pod<'a>(set: &Value, pods: &'a [Value], was_never_ready: bool) -> Option<(&'a str, &'a str)> {
    let (meta, status) = (&set["metadata"], &set["status"]);
    if set["kind"] != "StatefulSet"
        || rollout::keeps_old_pods(set)
        || status["observedGeneration"] != meta["generation"]
    {
        return None;
    }
    let newest = status["updateRevision"].as_str()?;
    let is_own = |pod: &&Value| items(&pod["metadata"]["ownerReferences"]).any(|it| it["uid"] == meta["uid"]);
    let mut stuck = None;
    for pod in
        pods.iter().filter(is_own).filter(|pod| is_terminating(pod) || !has_condition(pod, "Ready", "True"))
    {
        let revision = pod["metadata"]["labels"][REVISION_LABEL].as_str()?;
        if revision == newest || is_terminating(pod) {
            return None;
        }
        if was_never_ready || status["currentRevision"] != revision {
            stuck = Some((pod["metadata"]["name"].as_str()?, revision));
        }
    }
    stuck
}
