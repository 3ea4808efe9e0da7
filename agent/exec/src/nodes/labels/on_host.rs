//! Updates labels and taints of nodes, and add-ons. The cluster has a record of what qb set, so that qb never removes
//! what others set. The record is written before and after each change. Decisions are in [`marks::changes`].

use qb_drivers::marks::{self, NodeMarks};
use qb_drivers::records::{ANSWER_BYTES, NAMESPACE};

use crate::addons::objects;
use crate::host::Host;
use crate::host::jobs::order::Maintained;
use crate::kubernetes::api::kubectl;
use crate::kubernetes::records::{REMEDY, cannot_read, check_is_admin, write_record};
use crate::service::progress::StepError;

/// Updates all items. A failure does not stop the others; the first one is returned.
pub(crate) async fn update(host: &Host, items: &[Maintained]) -> Result<(), StepError> {
    check_is_admin(host)?;
    let mut failed = Ok(());
    for item in items {
        let done = match item {
            Maintained::Marks(desired) => mark(host, desired).await,
            Maintained::Addon(addon) => objects::update(host, addon, true).await,
            Maintained::Part(addon) => objects::update(host, addon, false).await,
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

#[cfg(test)]
#[path = "on_host_tests.rs"]
mod tests;
