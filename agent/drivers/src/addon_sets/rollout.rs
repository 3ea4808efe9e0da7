//! What applying an add-on waits for: its images on every node, then its pods.

use qb_model::ids::{Digest, Name};
use serde_json::Value;

use super::identity;
use crate::kube::Node;

/// The elements of a list; none of anything else.
pub(crate) fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

/// The annotation by which a node says of which bundle of an add-on it has the images.
pub fn annotation(addon: &Name) -> String {
    format!("images.qb.io/{addon}")
}

/// The annotation by which a node says why the pods of an add-on cannot start on it, with the remedy.
pub fn obstacle_annotation(addon: &Name) -> String {
    format!("needs.qb.io/{addon}")
}

fn is_silent(node: &Node) -> bool {
    node.ready_condition().is_some_and(|ready| ready.status == "Unknown")
}

/// Whether a taint keeps ordinary pods off a node. Taints that follow its conditions or a cordon are temporary.
pub fn is_reserved(node: &Node) -> bool {
    node.spec
        .taints
        .iter()
        .any(|taint| taint.effect != "PreferNoSchedule" && !taint.key.starts_with("node.kubernetes.io/"))
}

/// Names the nodes that report an obstacle to an add-on, with the report of the first. `nodes` is the API's list.
pub fn obstacles(nodes: &[Node], addon: &Name) -> Option<String> {
    let key = obstacle_annotation(addon);
    let mut all = nodes
        .iter()
        .filter(|node| !is_silent(node))
        .filter_map(|node| Some((&node.metadata.name, node.metadata.annotations.get(&key)?)));
    let (first, text) = all.next()?;
    Some(match all.count() {
        0 => format!("on {first}, {text}"),
        more => format!("on {first} and {more} more, {text}"),
    })
}

/// The nodes that run and lack the images of a bundle. `nodes` is the API's list. A node that is not ready may be waiting
/// for this very add-on, its pod network; one that is silent imports them when it is back.
pub fn without_images<'a>(nodes: &'a [Node], addon: &Name, bundle: &Digest) -> Vec<&'a str> {
    let (key, wanted) = (annotation(addon), bundle.to_string());
    let lacking =
        nodes.iter().filter(|node| !is_silent(node) && node.metadata.annotations.get(&key) != Some(&wanted));
    lacking.map(|node| node.metadata.name.as_str()).collect()
}

/// Kind, namespace and name of an object that runs pods.
pub fn workload(object: &Value) -> Option<(&str, &str, &str)> {
    let kind =
        object["kind"].as_str().filter(|kind| ["Deployment", "DaemonSet", "StatefulSet"].contains(kind))?;
    let (namespace, name) =
        (object["metadata"]["namespace"].as_str().unwrap_or("default"), object["metadata"]["name"].as_str()?);
    Some((kind, namespace, name))
}

/// The pods of a workload, by its status.
struct Pods {
    wanted: u64,
    /// Ready ones of any template.
    ready: u64,
    /// Ready ones that are certainly of the newest template.
    done: u64,
}

/// Counts the pods of a workload. The error says that its controller has not seen its newest template.
fn pods(object: &Value) -> Result<Pods, String> {
    let (status, number) = (&object["status"], |value: &Value| value.as_u64().unwrap_or_default());
    let (wanted, [all, new, ready]) = match object["kind"] == "DaemonSet" {
        true => (
            &status["desiredNumberScheduled"],
            ["currentNumberScheduled", "updatedNumberScheduled", "numberReady"],
        ),
        false => (&object["spec"]["replicas"], ["replicas", "updatedReplicas", "readyReplicas"]),
    };
    let (wanted, [all, new, ready]) = (number(wanted), [all, new, ready].map(|field| number(&status[field])));
    if number(&status["observedGeneration"]) < number(&object["metadata"]["generation"]) {
        return Err(format!("{} has not started its rollout", identity(object)));
    }
    // Of the ready pods, as many as there are old ones may be old.
    Ok(Pods { wanted, ready, done: ready.saturating_sub(all.saturating_sub(new)) })
}

/// What a workload, as the API has it, lacks; none if all its pods are of its newest template, and ready.
pub fn unready(object: &Value) -> Option<String> {
    pods(object).map_or_else(Some, |Pods { wanted, done, .. }| {
        (done < wanted).then(|| format!("{} has {done} of {wanted} pods ready", identity(object)))
    })
}

/// Whether a workload keeps its old pods until a person replaces them.
pub(crate) fn keeps_old_pods(object: &Value) -> bool {
    let spec = &object["spec"];
    spec["paused"] == true
        || spec["updateStrategy"]["type"] == "OnDelete"
        || spec["updateStrategy"]["rollingUpdate"]["partition"].as_u64().is_some_and(|first| first > 0)
}

/// Says so if an object, as the API has it, should run pods and none of its newest template is ready. One ready pod is
/// enough: a node that is down is not a failure of an add-on.
pub fn without_ready_pod(object: &Value) -> Option<String> {
    let status = &object["status"];
    if object["apiVersion"] == "v1" && object["kind"] == "Pod" {
        let is_ready =
            items(&status["conditions"]).any(|one| one["type"] == "Ready" && one["status"] == "True");
        return (!is_ready && status["phase"] != "Succeeded")
            .then(|| format!("{} is not ready", identity(object)));
    }
    workload(object).filter(|_| object["apiVersion"] == "apps/v1")?;
    pods(object).map_or_else(Some, |Pods { wanted, ready, done }| {
        let ready = if keeps_old_pods(object) { ready } else { done };
        (ready == 0 && wanted > 0).then(|| format!("{} has 0 of {wanted} pods ready", identity(object)))
    })
}
