//! Updates labels and taints of nodes, and add-ons. The cluster has a record of what qb set, so that qb never removes
//! what others set. The record is written before and after each change. Decisions are in [`marks::changes`],
//! [`addons::changes`] and [`addons::deletion`].

use std::time::Duration;

use qb_drivers::addons::{self, Addon};
use qb_drivers::kept::{ANSWER_BYTES, NAMESPACE, RecordError};
use qb_drivers::marks::{self, NodeMarks};

use crate::host::Host;
use crate::jobs::order::Maintained;
use crate::kubernetes::api;
use crate::kubernetes::api::{ADMIN, kubectl};
use crate::progress::StepError;

/// Time limit for applying or deleting an add-on: kubectl sends a request for each object.
const APPLY: Duration = Duration::from_secs(120);
const REMEDY: &str = "it is tried again; `qb cluster list` shows the control plane nodes";
const MANIFEST: &str = "correct the manifest and set the add-on again; it is tried again until then";

/// Updates all items. A failure does not stop the others; the first one is returned.
pub(crate) async fn update(host: &Host, items: &[Maintained]) -> Result<(), StepError> {
    // Only the administrator's credential may do this. The kubelet's, which every node has, may not.
    if !api::has(host, ADMIN)? {
        return Err(StepError::new(
            format!("/{ADMIN} is not on this machine"),
            "a control plane node must do this: `qb cluster list` shows them",
        ));
    }
    let mut failed = Ok(());
    for item in items {
        let done = match item {
            Maintained::Marks(desired) => mark(host, desired).await,
            Maintained::Addon(addon) => addon_of(host, addon, true).await,
            Maintained::Part(addon) => addon_of(host, addon, false).await,
        };
        failed = failed.and(done);
    }
    failed
}

async fn mark(host: &Host, desired: &NodeMarks) -> Result<(), StepError> {
    let name = desired.host.as_str();
    let (node, record) = (format!("node/{name}"), format!("configmap/{}", desired.record()));
    let args = ["get", &node, &record, "-n", NAMESPACE, "--ignore-not-found", "-o", "json"];
    let output = host.programs.run(kubectl(host, args)?.max_output(ANSWER_BYTES)).await?;
    let answer = output.success(&format!("kubectl get {node}"), REMEDY)?;
    let changes = marks::changes(desired, &answer).map_err(cannot_read)?;
    let Some(changes) = changes else {
        return Err(StepError::new(format!("the cluster has no node {name}"), REMEDY));
    };
    write_record(host, changes.before).await?;
    if let Some(patch) = changes.patch {
        let call = kubectl(host, ["patch", "node", name, "--type=merge", "-p", &patch])?;
        host.programs.run(call).await?.success(&format!("kubectl patch {node}"), REMEDY)?;
    }
    write_record(host, changes.after).await
}

/// Applies a manifest. If it `is_whole`, the objects that it lacks are deleted.
async fn addon_of(host: &Host, addon: &Addon, is_whole: bool) -> Result<(), StepError> {
    let labelled = match &addon.manifest {
        Some(lines) => {
            let args = ["label", "--local", "-f", "-", "-o", "json", "--overwrite", &addon.label()];
            let call = kubectl(host, args)?.input(lines.join("\n") + "\n").max_output(ANSWER_BYTES);
            host.programs.run(call).await?.success("kubectl label", MANIFEST)?
        }
        None => Vec::new(),
    };
    let record = addon.record();
    let args = ["get", "configmap", &record, "-n", NAMESPACE, "--ignore-not-found", "-o", "json"];
    let output = host.programs.run(kubectl(host, args)?.max_output(ANSWER_BYTES)).await?;
    let answer = output.success("kubectl get configmap", REMEDY)?;
    let changes = addons::changes(addon, &labelled, &answer).map_err(|e| match e {
        RecordError::Form(_) => cannot_read(e),
        wrong => StepError::new(wrong.to_string(), MANIFEST),
    })?;
    write_record(host, changes.before).await?;
    let mut applied = Vec::new();
    if let Some(list) = changes.apply {
        let args = ["apply", "-f", "-", "-o", "json"];
        let call = kubectl(host, args)?.input(list).limit(APPLY).max_output(ANSWER_BYTES);
        applied = host.programs.run(call).await?.success("kubectl apply", MANIFEST)?;
    }
    if !is_whole {
        return Ok(());
    }
    let left = found(host, changes.left).await?;
    if let Some(list) = addons::deletion(addon, &applied, &left).map_err(cannot_read)? {
        delete(host, list).await?;
    }
    write_record(host, changes.after).await?;
    if changes.forget {
        let args = ["delete", "configmap", &record, "-n", NAMESPACE, "--ignore-not-found"];
        host.programs.run(kubectl(host, args)?).await?.success("kubectl delete configmap", REMEDY)?;
    }
    Ok(())
}

/// The objects that exist in the cluster. Each is requested alone: an unknown kind would fail the whole request.
async fn found(host: &Host, objects: Vec<String>) -> Result<Vec<u8>, StepError> {
    let mut found = Vec::new();
    for object in objects {
        let args = ["get", "--ignore-not-found", "-f", "-", "-o", "json"];
        let output = host.programs.run(kubectl(host, args)?.input(object).max_output(ANSWER_BYTES)).await?;
        if output.is_ok() || !only_unknown_kinds(&output.tail) {
            found.extend(output.success("kubectl get", REMEDY)?);
        }
    }
    Ok(found)
}

async fn delete(host: &Host, list: String) -> Result<(), StepError> {
    let args = ["delete", "--ignore-not-found", "--wait=false", "-f", "-"];
    let call = kubectl(host, args)?.input(list).limit(APPLY).max_output(ANSWER_BYTES);
    let output = host.programs.run(call).await?;
    if !output.is_ok() && only_unknown_kinds(&output.tail) {
        return Ok(());
    }
    output.success("kubectl delete", REMEDY).map(drop)
}

/// Whether kubectl complains only about kinds that the API does not have. Then no objects of these kinds exist.
fn only_unknown_kinds(output: &str) -> bool {
    let mut lines = output.lines().map(str::trim).filter(|line| !line.is_empty()).peekable();
    lines.peek().is_some()
        && lines.all(|line| {
            line.contains("no matches for kind")
                || line.starts_with("ensure CRDs are installed first")
                || line.ends_with(" deleted")
                || line.contains("\" deleted from ")
                || line.starts_with("warning: deleting cluster-scoped resources")
                || line.starts_with("Warning: deleting cluster-scoped resources")
        })
}

/// Writes qb's record, if there is one to write.
async fn write_record(host: &Host, record: Option<String>) -> Result<(), StepError> {
    let Some(record) = record else { return Ok(()) };
    let call = kubectl(host, ["apply", "-f", "-"])?.input(record).max_output(ANSWER_BYTES);
    host.programs.run(call).await?.success("kubectl apply of qb's record", REMEDY).map(drop)
}

fn cannot_read(error: RecordError) -> StepError {
    StepError::new(error.to_string(), REMEDY)
}

#[cfg(test)]
#[path = "on_host_tests.rs"]
mod tests;
