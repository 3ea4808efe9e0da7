//! Whether the workloads of a new cluster run, from `kubectl get deployments,pods -A -o json`.

use serde_json::Value;

/// The annotation of pods that a node starts by itself, without the scheduler.
const STATIC: &str = "kubernetes.io/config.mirror";

/// What a cluster still waits for; none if all its pods are ready, and at least one of them was scheduled.
pub fn waits_for(list: &Value) -> Option<String> {
    let items = list["items"].as_array().map(Vec::as_slice).unwrap_or_default();
    let of = |kind: &str| items.iter().filter(move |item| item["kind"] == kind).collect::<Vec<_>>();
    for deployment in of("Deployment") {
        let ready = deployment["status"]["readyReplicas"].as_u64().unwrap_or_default();
        let wanted = deployment["spec"]["replicas"].as_u64().unwrap_or(1);
        // With one of two pods a service answers; on one node the second may never fit.
        if ready == 0 && wanted > 0 {
            let pods = of("Pod");
            let why = pods.iter().filter(|pod| !is_ready(pod)).find_map(|pod| reason(pod));
            return Some(format!("{}{}", name(deployment), why.unwrap_or_default()));
        }
    }
    let pods = of("Pod");
    let unready = pods
        .iter()
        .find(|pod| !is_ready(pod) && pod["metadata"]["ownerReferences"][0]["kind"] != "ReplicaSet");
    if let Some(pod) = unready {
        return Some(format!("{}{}", name(pod), reason(pod).unwrap_or_default()));
    }
    let scheduled = pods.iter().any(|pod| pod["metadata"]["annotations"].get(STATIC).is_none());
    (!scheduled).then(|| "its first pod".to_owned())
}

/// How many pods are ready, and how many there are.
pub fn ready_pods(list: &Value) -> (usize, usize) {
    let pods = list["items"].as_array().into_iter().flatten().filter(|item| item["kind"] == "Pod");
    (pods.clone().filter(|pod| is_ready(pod)).count(), pods.count())
}

/// What the status line says of a reason to wait. The role bindings of administrators are made after the API server
/// answers, so a refusal is no failure yet.
pub fn status(why: &str) -> &str {
    if why.contains("(Forbidden)") {
        "waiting for your role in the cluster"
    } else {
        why.trim_end_matches('.')
    }
}

fn name(object: &Value) -> String {
    object["metadata"]["name"].as_str().unwrap_or_default().to_owned()
}

fn is_ready(pod: &Value) -> bool {
    let conditions = pod["status"]["conditions"].as_array().map(Vec::as_slice).unwrap_or_default();
    pod["status"]["phase"] == "Succeeded"
        || conditions.iter().any(|c| c["type"] == "Ready" && c["status"] == "True")
}

/// Why a container does not run, as Kubernetes names it: `: ErrImageNeverPull`.
fn reason(pod: &Value) -> Option<String> {
    let containers = pod["status"]["containerStatuses"].as_array()?;
    let reason = containers.iter().find_map(|c| c["state"]["waiting"]["reason"].as_str())?;
    Some(format!(": {reason}"))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn pod(name: &str, ready: bool, owner: &str) -> Value {
        let mut pod = json!({
            "kind": "Pod",
            "metadata": { "name": name, "ownerReferences": [{ "kind": owner }] },
            "status": {
                "phase": if ready { "Running" } else { "Pending" },
                "conditions": [{ "type": "Ready", "status": if ready { "True" } else { "False" } }],
                "containerStatuses": [{ "state": { "waiting": { "reason": "ContainerCreating" } } }],
            },
        });
        if owner == "Node" {
            pod["metadata"]["annotations"] = json!({ STATIC: "x" });
        }
        pod
    }

    fn dns(ready: u64) -> Value {
        json!({
            "kind": "Deployment", "metadata": { "name": "coredns" }, "spec": { "replicas": 2 },
            "status": { "readyReplicas": ready },
        })
    }

    #[test]
    fn a_missing_role_is_shown_as_a_wait_and_other_errors_as_they_are() {
        let refused = "`kubectl get pods` failed: Error from server (Forbidden): pods is forbidden.";
        assert_eq!(status(refused), "waiting for your role in the cluster");
        assert_eq!(status("Cannot run kubectl: not found."), "Cannot run kubectl: not found");
    }

    #[test]
    fn a_cluster_runs_once_a_scheduled_pod_does() {
        let of = |items: &[Value]| waits_for(&json!({ "items": items }));
        let etcd = pod("etcd", true, "Node");
        assert_eq!(of(&[]).as_deref(), Some("its first pod"));
        assert_eq!(of(std::slice::from_ref(&etcd)).as_deref(), Some("its first pod"));
        let waiting = pod("coredns-a", false, "ReplicaSet");
        assert_eq!(
            of(&[etcd.clone(), dns(0), waiting.clone()]).as_deref(),
            Some("coredns: ContainerCreating")
        );
        assert_eq!(of(&[etcd.clone(), dns(1), waiting, pod("coredns-b", true, "ReplicaSet")]), None);
        assert_eq!(ready_pods(&json!({ "items": [etcd, dns(0), pod("a", false, "ReplicaSet")] })), (1, 2));
        let proxy = pod("kube-proxy", false, "DaemonSet");
        assert_eq!(of(&[etcd.clone(), proxy]).as_deref(), Some("kube-proxy: ContainerCreating"));
        assert_eq!(of(&[etcd, pod("kube-proxy", true, "DaemonSet")]), None);
    }
}
