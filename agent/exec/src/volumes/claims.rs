//! Gives a restored folder its PersistentVolume and its claim. Every step can be repeated, and none deletes data.
//!
//! Neither a claim's volume nor a volume's path can be changed. So a claim switches to restored data when its
//! PersistentVolume is deleted and created again under the same name; Kubernetes then binds the two again.

use std::time::Duration;

use qb_drivers::kube::{Node, Pod};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use tokio::time::{Instant, sleep};

use super::inventory::{Claim, Volume, claims_of};
use super::job::{RestoreJob, RestoredClaim};
use super::{API_REMEDY, get, list, run_kubectl};
use crate::host::Host;
use crate::service::progress::StepError;

/// The annotation of a restored volume: when the site accepted the order, in milliseconds.
const RESTORED: &str = "backup.qb.io/restored";
const HOSTNAME: &str = "kubernetes.io/hostname";
/// How long Kubernetes may take to bind a claim. Its controller looks at lost ones every 15 s.
const BIND_LIMIT: Duration = Duration::from_secs(60);

async fn create(host: &Host, object: &Value) -> Result<(), StepError> {
    run_kubectl(host, &["create", "--validate=false", "-f", "-"], Some(object)).await.map(drop)
}

async fn claim(host: &Host, (namespace, name): (&str, &str)) -> Result<Option<Claim>, StepError> {
    get(host, &["persistentvolumeclaim", name, "--namespace", namespace]).await
}

async fn volume(host: &Host, name: &str) -> Result<Option<Volume>, StepError> {
    get(host, &["persistentvolume", name]).await
}

/// The volume `name` in a folder of the order's node, reserved for the claim that `wants` describes.
async fn new_volume(
    host: &Host,
    job: &RestoreJob,
    (name, folder): (&str, &str),
    (wants, uid): (&RestoredClaim, Option<&str>),
) -> Result<Value, StepError> {
    let node: Option<Node> = get(host, &["node", job.host.as_str()]).await?;
    let label = node.and_then(|mut node| node.metadata.labels.remove(HOSTNAME));
    let missing = || {
        StepError::new(format!("the cluster has no Node {} with the label {HOSTNAME}", job.host), API_REMEDY)
    };
    let term = json!({"matchExpressions": [{"key": HOSTNAME, "operator": "In", "values": [label.ok_or_else(missing)?]}]});
    let spec = json!({
        "capacity": {"storage": wants.size}, "accessModes": wants.modes, "storageClassName": wants.class,
        "persistentVolumeReclaimPolicy": "Retain", "hostPath": {"path": folder, "type": "Directory"},
        "nodeAffinity": {"required": {"nodeSelectorTerms": [term]}},
        "claimRef": {
            "apiVersion": "v1", "kind": "PersistentVolumeClaim", "namespace": wants.parts().0, "name": wants.parts().1, "uid": uid,
        },
    });
    let metadata = json!({"name": name, "annotations": {RESTORED: job.accepted.0.to_string()}});
    Ok(json!({"apiVersion": "v1", "kind": "PersistentVolume", "metadata": metadata, "spec": spec}))
}

/// Waits until a claim is bound to this volume.
async fn await_bound(host: &Host, (namespace, name): (&str, &str), volume: &str) -> Result<(), StepError> {
    let end = Instant::now() + BIND_LIMIT;
    loop {
        let found = claim(host, (namespace, name)).await?.unwrap_or_default();
        if found.status.phase == "Bound" && found.spec.volume_name == volume {
            return Ok(());
        }
        if Instant::now() > end {
            return Err(StepError::new(
                format!("Kubernetes has not bound {namespace}/{name} to the restored volume {volume}"),
                format!("`kubectl -n {namespace} describe pvc {name}` shows why"),
            ));
        }
        sleep(Duration::from_millis(500)).await;
    }
}

/// Returns a sentence about what was observed afterwards.
pub(super) async fn bind(
    host: &Host,
    job: &RestoreJob,
    restored: &RestoredClaim,
) -> Result<String, StepError> {
    let folder = format!("/{}", job.folder(restored));
    let hash: String = Sha256::digest(&folder).iter().take(8).map(|byte| format!("{byte:02x}")).collect();
    let (new_name, namespace) = (format!("restored-{hash}"), restored.parts().0);
    let existing = claim(host, restored.parts()).await?;
    if let Some(existing) = existing.as_ref().filter(|_| job.order.replace) {
        let bound = Some(existing.spec.volume_name.as_str()).filter(|name| !name.is_empty());
        return replace(host, job, existing, (bound.unwrap_or(&new_name), &folder)).await;
    }
    let name = match volume(host, &new_name).await? {
        // An earlier attempt has chosen the name.
        Some(made) => made.spec.claim_ref.name,
        None => {
            let name = restored.parts().1;
            let name =
                if existing.is_some() { format!("{name:.238}-restored-{hash:.4}") } else { name.to_owned() };
            let wants = RestoredClaim { name: format!("{namespace}/{name}"), ..restored.clone() };
            let new = new_volume(host, job, (&new_name, &folder), (&wants, None)).await?;
            create(host, &new).await?;
            name
        }
    };
    if get::<Value>(host, &["namespace", namespace]).await?.is_none() {
        create(host, &json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": namespace}}))
            .await?;
    }
    if claim(host, (namespace, &name)).await?.is_none() {
        let spec = json!({
            "volumeName": new_name, "accessModes": restored.modes, "storageClassName": restored.class,
            "resources": {"requests": {"storage": restored.size}},
        });
        let metadata = json!({"namespace": namespace, "name": name});
        create(
            host,
            &json!({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": metadata, "spec": spec}),
        )
        .await?;
    }
    await_bound(host, (namespace, &name), &new_name).await?;
    Ok(format!("The new claim {namespace}/{name} has the data of {}, on {}.", restored.name, job.host))
}

/// Switches a claim to the restored folder. Pods that run go on with the old one.
async fn replace(
    host: &Host,
    job: &RestoreJob,
    existing: &Claim,
    (name, folder): (&str, &str),
) -> Result<String, StepError> {
    let wants = existing.summary();
    let refuse =
        |why: &str| Err(StepError::new(format!("{} {why}", wants.name), "restore it without --replace"));
    // First, so that a missing node does not leave the claim without any volume.
    let new = new_volume(host, job, (name, folder), (&wants, Some(&existing.metadata.uid))).await?;
    let (mut old, mut line) =
        (volume(host, name).await?, format!("{} has the restored data, on {}.", wants.name, job.host));
    if let Some(old) = old.take_if(|old| old.folder() != Some(folder)) {
        let restored = old.metadata.annotations.get(RESTORED).and_then(|ms| ms.parse::<u64>().ok());
        let Some(path) = old.folder() else { return refuse("has a volume that is not a local folder") };
        if (old.spec.claim_ref.namespace.as_str(), old.spec.claim_ref.name.as_str()) != wants.parts() {
            return refuse("names a volume of another claim");
        }
        if restored.is_some_and(|ms| ms > job.accepted.0) {
            return refuse("was restored by a later order");
        }
        // Else its provisioner would delete the old data.
        let retain = r#"--patch={"spec":{"persistentVolumeReclaimPolicy":"Retain"}}"#;
        run_kubectl(host, &["patch", "persistentvolume", name, "--type=merge", retain], None).await?;
        run_kubectl(host, &["delete", "persistentvolume", name, "--wait=false"], None).await?;
        let release = [
            "patch",
            "persistentvolume",
            name,
            "--type=merge",
            r#"--patch={"metadata":{"finalizers":null}}"#,
        ];
        let released = run_kubectl(host, &release, None).await;
        if volume(host, name).await?.is_some() {
            released?;
        }
        line += &format!(" Its former folder {path} was not deleted.");
    }
    if old.is_none() {
        create(host, &new).await?;
    }
    await_bound(host, wants.parts(), name).await?;
    Ok(line)
}

/// Restarts the pods that have mounted a claim's former folder, and returns sentences about them. This comes after all
/// claims have switched: a database that starts with one old and one restored volume damages both.
pub(super) async fn restart_pods(
    host: &Host,
    job: &RestoreJob,
    restored: &RestoredClaim,
) -> Result<Vec<String>, StepError> {
    let bound = claim(host, restored.parts()).await?.unwrap_or_default().spec.volume_name;
    let found = if bound.is_empty() { None } else { volume(host, &bound).await? };
    let folder = format!("/{}", job.folder(restored));
    let Some(found) = found.filter(|it| it.folder() == Some(folder.as_str())) else {
        return Err(StepError::new(
            format!("{} does not have the restored data", restored.name),
            "restore it again",
        ));
    };
    let since = found.metadata.creation_timestamp;
    let (namespace, mut lines) = (restored.parts().0, Vec::new());
    for pod in list::<Pod>(host, &["pods", "--namespace", namespace]).await? {
        let is_old =
            pod.metadata.creation_timestamp <= since && !pod.spec.node_name.is_empty() && !pod.has_finished();
        if !is_old || claims_of(&pod).all(|claim| claim != restored.name) {
            continue;
        }
        let name = pod.metadata.name.as_str();
        if pod.controller().is_none() {
            lines.push(format!(
                "Pod {namespace}/{name} has no controller, and uses the old data until you recreate it."
            ));
            continue;
        }
        let delete = ["delete", "pod", name, "--namespace", namespace, "--wait=false", "--ignore-not-found"];
        run_kubectl(host, &delete, None).await?;
        lines.push(format!("Pod {namespace}/{name} restarts."));
    }
    Ok(lines)
}
