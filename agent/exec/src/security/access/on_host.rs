//! Updates the role bindings in the cluster: lists them, compares them with the administrators, deletes and creates.
//! Bindings without qb's label are left alone.

use std::collections::BTreeMap;

use qb_drivers::access::{self, BINDING_LABEL, BINDING_LIST_BYTES, BindingChanges};
use qb_model::action::Role;
use qb_model::ids::Name;

use crate::host::Host;
use crate::kubernetes::api;
use crate::kubernetes::api::{ADMIN, kubectl};
use crate::service::progress::StepError;

const REMEDY: &str = "it is tried again; `qb cluster list` shows the control plane nodes";
/// Most bindings that one command deletes: their names must fit into its arguments.
const AT_ONCE: usize = 100;

pub(crate) async fn are_current(host: &Host, admins: &BTreeMap<Name, Role>) -> Result<bool, StepError> {
    Ok(changes(host, admins).await?.is_empty())
}

pub(crate) async fn update(host: &Host, admins: &BTreeMap<Name, Role>) -> Result<(), StepError> {
    let changes = changes(host, admins).await?;
    for names in changes.delete.chunks(AT_ONCE) {
        let head = ["delete", "clusterrolebindings", "--ignore-not-found", "--"];
        let call = kubectl(host, head.into_iter().chain(names.iter().map(String::as_str)))?;
        host.programs.run(call).await?.success("kubectl delete clusterrolebindings", REMEDY)?;
    }
    if changes.create.is_empty() {
        return Ok(());
    }
    let call = kubectl(host, ["apply", "-f", "-"])?.input(access::manifest(&changes.create));
    let remedy =
        "if a binding of that name exists without qb's label, delete it with kubectl; it is tried again";
    host.programs.run(call).await?.success("kubectl apply", remedy).map(drop)
}

async fn changes(host: &Host, admins: &BTreeMap<Name, Role>) -> Result<BindingChanges, StepError> {
    // Only the administrator's credential may do this. The kubelet's, which every node has, may not.
    if !api::has(host, ADMIN)? {
        return Err(StepError::new(
            format!("/{ADMIN} is not on this machine"),
            "a control plane node must do this: `qb cluster list` shows them",
        ));
    }
    let selector = format!("{}={}", BINDING_LABEL.0, BINDING_LABEL.1);
    let call = kubectl(host, ["get", "clusterrolebindings", "-l", selector.as_str(), "-o", "json"])?;
    let output = host.programs.run(call.max_output(BINDING_LIST_BYTES)).await?;
    let list = output.success("kubectl get clusterrolebindings", REMEDY)?;
    let found = access::read_bindings(&list).map_err(|e| StepError::new(e.to_string(), REMEDY))?;
    Ok(access::changes(&access::desired(admins), &found))
}

#[cfg(test)]
#[path = "on_host_tests.rs"]
mod tests;
