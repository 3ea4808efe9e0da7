//! Updates labels and taints of nodes, and add-ons. The cluster has a record of what qb set, so that qb never removes
//! what others set. The record is written before and after each change. Decisions are in [`marks::changes`].

use qb_drivers::addons::Addon;
use qb_drivers::marks::{self, NodeMarks};
use qb_drivers::records::{ANSWER_BYTES, NAMESPACE, RecordError};

use crate::host::Host;
use crate::host::jobs::order::{ApplicationJob, Maintained};
use crate::kubernetes::api;
use crate::kubernetes::api::{ADMIN, kubectl};
use crate::service::progress::StepError;

pub(super) const REMEDY: &str = "it is tried again; `qb cluster list` shows the control plane nodes";

/// Only the administrator's credential may do these things. The kubelet's, which every node has, may not.
fn check_is_admin(host: &Host) -> Result<(), StepError> {
    if !api::has(host, ADMIN)? {
        return Err(StepError::new(
            format!("/{ADMIN} is not on this machine"),
            "a control plane node must do this: `qb cluster list` shows them",
        ));
    }
    Ok(())
}

/// The lines of the plan of removing an add-on. Changes nothing.
pub(crate) async fn plan_removal(host: &Host, addon: &Addon) -> Result<Vec<String>, StepError> {
    check_is_admin(host)?;
    super::addon::plan_removal(host, addon).await
}

/// Takes the next steps of an application.
pub(crate) async fn update_application(host: &Host, job: &ApplicationJob) -> Result<(), StepError> {
    check_is_admin(host)?;
    super::application::update(host, job).await
}

/// Updates all items. A failure does not stop the others; the first one is returned.
pub(crate) async fn update(host: &Host, items: &[Maintained]) -> Result<(), StepError> {
    check_is_admin(host)?;
    let mut failed = Ok(());
    for item in items {
        let done = match item {
            Maintained::Marks(desired) => mark(host, desired).await,
            Maintained::Addon(addon) => super::addon::update(host, addon, true).await,
            Maintained::Part(addon) => super::addon::update(host, addon, false).await,
        };
        failed = failed.and(done);
    }
    failed
}

async fn mark(host: &Host, desired: &NodeMarks) -> Result<(), StepError> {
    let name = desired.host.as_str();
    let (node, record) = (format!("node/{name}"), format!("configmap/{}", desired.record()));
    let of_groups = format!("configmap/{}", qb_drivers::groups::marks::RECORDS);
    let args = ["get", &node, &record, &of_groups, "-n", NAMESPACE, "--ignore-not-found", "-o", "json"];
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

/// Writes qb's record, if there is one to write.
pub(super) async fn write_record(host: &Host, record: Option<String>) -> Result<(), StepError> {
    let Some(record) = record else { return Ok(()) };
    // Without these flags kubectl keeps a copy in an annotation, which has room for 256 KiB.
    let large = ["--server-side", "--force-conflicts", "--field-manager=qb"];
    let large = large.into_iter().filter(|_| record.len() > 128 * 1024);
    let call = kubectl(host, ["apply", "-f", "-"].into_iter().chain(large))?;
    let call = call.input(record).max_output(ANSWER_BYTES);
    host.programs.run(call).await?.success("kubectl apply of qb's record", REMEDY).map(drop)
}

pub(super) fn cannot_read(error: RecordError) -> StepError {
    StepError::new(error.to_string(), REMEDY)
}

#[cfg(test)]
#[path = "on_host_tests.rs"]
mod tests;
