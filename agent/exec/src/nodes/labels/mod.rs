//! In the helper: updates labels and taints of nodes. The cluster has a record of what qb set, so that qb never removes
//! what others set. The record is written before and after each change. Decisions are in [`marks::changes`].

use qb_drivers::marks::{self, NodeMarks};
use qb_drivers::records::{ANSWER_BYTES, NAMESPACE};

use crate::host::Host;
use crate::kubernetes::api::kubectl;
use crate::kubernetes::records::{REMEDY, cannot_read, write_record};
use crate::service::progress::StepError;

/// Gives a node the desired labels and taints.
pub(crate) async fn apply(host: &Host, desired: &NodeMarks) -> Result<(), StepError> {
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

#[cfg(test)]
mod tests;
