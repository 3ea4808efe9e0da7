//! Describes a site as lines that are equal for equal sites: its export, the orders in its log, and what Kubernetes runs.
//!
//! | what differs between any two sites | how it is written |
//! |---|---|
//! | the ids of nodes, and the digests of bundles and of the backup | by what they stand for |
//! | an intent's id, signer, times and anchor; the knock of a machine | not at all |
//! | `publisher.add`: a page makes a key for each download, and `qb` has one | not at all |
//! | the names of pods | by their container |

use anyhow::{Context as _, Result, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use qb_model::basics::driver::KUBEADM;
use qb_model::chain::{AuditKind, AuditRecord};
use qb_model::envelope::Envelope;
use qb_tests::fleet::ENTER;
use qb_tests::wait::eventually;
use serde_json::Value;

use super::Machine;

fn entries(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// Adds a line for each value in a document.
fn flatten(path: &str, value: &Value, lines: &mut Vec<String>) {
    match value {
        Value::Object(all) if !all.is_empty() => {
            all.iter().for_each(|(name, inner)| flatten(&format!("{path}/{name}"), inner, lines));
        }
        Value::Array(all) if !all.is_empty() => {
            all.iter().enumerate().for_each(|(at, inner)| flatten(&format!("{path}/{at}"), inner, lines));
        }
        _ => lines.push(format!("{path} = {value}")),
    }
}

/// The signed actions in their order, each of which must have been accepted.
fn orders(machine: &dyn Machine) -> Result<Vec<String>> {
    machine.qb(&["audit", "verify"])?;
    let (mut lines, mut count) = (Vec::new(), 0);
    for view in entries(&machine.qb(&["audit", "export"])?["records"]) {
        let record: AuditRecord =
            qb_model::wire::from_plain(u32::MAX, &STANDARD.decode(text(&view["record"]))?)?;
        if record.kind != AuditKind::Intent {
            continue;
        }
        ensure!(view["outcome"] == "accepted", "{}: {}", view["sentence"], view["outcome"]);
        let intent: Value = serde_json::from_slice(Envelope::parse(&record.body)?.payload())?;
        if intent["action"].get("publisher.add").is_none() {
            count += 1;
            flatten(&format!("order {count}"), &intent["action"], &mut lines);
        }
    }
    lines.retain(|line| !line.contains("/knock = "));
    ensure!(count > 0, "the log has no order");
    Ok(lines)
}

/// The node, the controllers and the pods, once all pods are ready.
fn workloads(machine: &dyn Machine) -> Result<Vec<String>> {
    let get = |kinds| -> Result<Value> {
        let mut list: Value = serde_json::from_str(&machine.kubectl(&["get", kinds, "-A", "-o", "json"])?)?;
        Ok(list["items"].take())
    };
    let pods = eventually(ENTER, "all pods are ready", || {
        let pods = get("pods")?;
        // After a restore, the kubelet publishes its static pods again one by one.
        for name in ["etcd", "kube-apiserver", "kube-controller-manager", "kube-scheduler"] {
            let is_listed =
                pods.as_array().into_iter().flatten().any(|pod| pod["spec"]["containers"][0]["name"] == name);
            ensure!(is_listed, "the pod of {name} is not listed");
        }
        for pod in entries(&pods) {
            let is_ready = pod["status"]["containerStatuses"][0]["ready"] == true;
            ensure!(
                is_ready && pod["metadata"]["deletionTimestamp"].is_null(),
                "{}",
                pod["metadata"]["name"]
            );
        }
        Ok(pods)
    })?;
    let mut lines = Vec::new();
    for pod in entries(&pods) {
        for container in entries(&pod["spec"]["containers"]) {
            let (namespace, name) = (text(&pod["metadata"]["namespace"]), text(&container["name"]));
            lines.push(format!("pod {namespace}/{name} runs {}", container["image"]));
        }
    }
    let node = &get("nodes")?[0];
    for pointer in ["/metadata/labels", "/spec", "/status/capacity/pods", "/status/nodeInfo/kubeletVersion"] {
        flatten(&format!("node{pointer}"), node.pointer(pointer).context(pointer)?, &mut lines);
    }
    for object in entries(&get("daemonsets,deployments,configmaps,services")?) {
        let [namespace, name] = ["namespace", "name"].map(|field| text(&object["metadata"][field]));
        let path = format!("{} {namespace}/{name}", text(&object["kind"]));
        flatten(&path, &object["spec"]["template"]["spec"], &mut lines);
    }
    lines.sort();
    Ok(lines)
}

/// `backup` is the digest of the backup that was ordered.
pub(super) fn of(machine: &dyn Machine, backup: Option<String>) -> Result<Vec<String>> {
    let mut lines = orders(machine)?;
    flatten("export", &machine.qb(&["site", "export"])?, &mut lines);
    if machine.driver() == KUBEADM {
        lines.extend(workloads(machine)?);
    }
    let mut names = Vec::from_iter(backup.map(|digest| (digest, "the ordered backup".to_owned())));
    for node in entries(&machine.get("/nodes")?) {
        names.push((text(&node["id"]).to_owned(), format!("the node {}", text(&node["name"]))));
    }
    for bundle in entries(&machine.get("/bundles")?) {
        let name = format!("the bundle {} {}", text(&bundle["name"]), text(&bundle["version"]));
        names.push((text(&bundle["digest"]).to_owned(), name));
    }
    let named = |line: String| names.iter().fold(line, |line, (id, name)| line.replace(id, name));
    Ok(lines.into_iter().map(named).collect())
}

/// The lines that one site has more often than the other.
pub(super) fn differences(expected: &[String], found: &[String]) -> Vec<String> {
    let (mut lines, mut more) = (Vec::new(), found.to_vec());
    for line in expected {
        match more.iter().position(|other| other == line) {
            Some(at) => drop(more.remove(at)),
            None => lines.push(format!("- {line}")),
        }
    }
    lines.extend(more.iter().map(|line| format!("+ {line}")));
    lines
}
