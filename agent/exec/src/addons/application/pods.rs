//! Looks at the pods of workloads that are not ready.

use qb_drivers::addon_sets::application::{self, REVISION_LABEL};
use qb_drivers::addon_sets::rollout;
use qb_drivers::records;
use serde_json::Value;

use crate::addons::objects::run;
use crate::host::Host;
use crate::kubernetes::records::{REMEDY, cannot_read};
use crate::service::progress::StepError;

/// The pods that the selector of a workload finds.
async fn pods_of(host: &Host, workload: &Value) -> Result<Vec<Value>, StepError> {
    let Some(((_, namespace, _), selector)) =
        rollout::workload(workload).zip(application::pod_selector(workload))
    else {
        return Ok(Vec::new());
    };
    let args = ["get", "pods", "-n", namespace, "-l", &selector, "-o", "json"];
    let answer = run(host, &args, String::new()).await?.success("kubectl get pods", REMEDY)?;
    records::objects(&answer).map_err(cannot_read)
}

/// Whether an init container holds a pod of a workload.
pub(super) async fn waits_in_init(host: &Host, workload: &Value) -> Result<bool, StepError> {
    Ok(workload["spec"]["template"]["spec"]["initContainers"].is_array()
        && pods_of(host, workload).await?.iter().any(application::waits_in_init))
}

/// Deletes the [`application::stuck_pod`] of a workload, if it is a StatefulSet that has one. Its claims stay.
pub(super) async fn replace_stuck(host: &Host, set: &Value, was_never_ready: bool) -> Result<(), StepError> {
    let Some(("StatefulSet", namespace, _)) = rollout::workload(set) else { return Ok(()) };
    let pods = pods_of(host, set).await?;
    let Some((name, revision)) = application::stuck_pod(set, &pods, was_never_ready) else { return Ok(()) };
    // The revision spares a pod that has replaced it meanwhile under the same name.
    let (label, field) = (format!("{REVISION_LABEL}={revision}"), format!("metadata.name={name}"));
    let args = ["delete", "pods", "-n", namespace, "-l", &label, "--field-selector", &field, "--wait=false"];
    run(host, &args, String::new()).await?.success("kubectl delete pod", REMEDY)?;
    eprintln!(
        "Pod {namespace}/{name} is deleted, because it is outdated, not ready, and blocks its StatefulSet"
    );
    Ok(())
}
