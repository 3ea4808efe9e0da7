//! What helpers do about Node objects.

use qb_drivers::host_step::HostUnit;
use qb_drivers::kube;
use qb_model::action::NodeRole;
use qb_model::ids::HostName;
use tokio::time::timeout;

use super::saved::{RECREATED, SavedNode};
use super::{LIMIT, LIST_BYTES, read};
use crate::host::Host;
use crate::host::dir::Dir;
use crate::host::files::rel_path;
use crate::kubernetes::api::kubectl;
use crate::kubernetes::client::{ApiError, List, Resource};
use crate::kubernetes::watch::kubelet::{connect_as_kubelet, node_name};
use crate::service::progress::StepError;

/// The UID of the Node for which the kubelet was restarted last, in the cluster's directory.
const RESTARTED_FOR: &str = "kubelet-node-uid";
const REMEDY: &str = "it is tried again; if an admission webhook refuses it, remove that webhook";

/// The Nodes of a restored store that must go, and this machine's own Node if the store lacks it.
async fn differences(
    host: &Host,
    own: &HostName,
    members: &[HostName],
) -> Result<(Vec<String>, Option<SavedNode>), StepError> {
    let call = kubectl(host, ["get", "nodes", "-o", "json"])?.max_output(LIST_BYTES);
    let list = host.programs.run(call).await?.success("kubectl get nodes", REMEDY)?;
    let list: List<SavedNode> = serde_json::from_slice(&list)
        .map_err(|_| StepError::new("kubectl get nodes printed invalid output", REMEDY))?;
    let (mut saved, own) = (read(&host.dir)?, own.as_str());
    let (found, mut others): (Vec<_>, Vec<_>) =
        list.items.into_iter().partition(|node| node.metadata.name == own);
    others.retain(|node| {
        saved.is_obsolete(node, members.iter().any(|name| name.as_str() == node.metadata.name))
    });
    let copy = saved
        .nodes
        .remove(own)
        .unwrap_or_else(|| SavedNode::initial(own, NodeRole::ControlPlane, members.len() > 1));
    Ok((others.into_iter().map(|node| node.metadata.name).collect(), found.is_empty().then_some(copy)))
}

/// Whether [`keep_only_members`] has nothing to do.
pub(crate) async fn has_only_members(
    host: &Host,
    own: &HostName,
    members: &[HostName],
) -> Result<bool, StepError> {
    let (obsolete, missing) = differences(host, own, members).await?;
    Ok(obsolete.is_empty() && missing.is_none())
}

/// After a restore: deletes the Nodes of machines that have left. Creates this machine's Node if the backup lacks it,
/// since the restore waits for it; other members get theirs when the restore is done.
///
/// # Errors
/// The API does not answer or refuses.
pub(crate) async fn keep_only_members(
    host: &Host,
    own: &HostName,
    members: &[HostName],
) -> Result<(), StepError> {
    let (obsolete, missing) = differences(host, own, members).await?;
    for name in obsolete {
        let call = kubectl(host, ["delete", "node", &name, "--ignore-not-found", "--wait=false"])?;
        host.programs.run(call).await?.success("kubectl delete node", REMEDY)?;
    }
    if let Some(node) = missing {
        let call = kubectl(host, ["create", "-f", "-"])?.input(node.manifest().to_string());
        host.programs.run(call).await?.success("kubectl create", REMEDY)?;
    }
    Ok(())
}

async fn own_node() -> Result<Option<kube::Node>, ApiError> {
    let node = Resource::Nodes.named(&node_name().await?);
    connect_as_kubelet().await?.with_timeout(LIMIT).find(&node).await
}

/// The UID of this machine's Node, if qb has created it and the kubelet is to be restarted for it now.
///
/// # Errors
/// The file that records the last such restart cannot be read.
pub(crate) async fn new_node(dir: &Dir) -> Result<Option<String>, StepError> {
    // An API that does not answer has an alert of its own, and this is checked again.
    let Ok(Ok(Some(node))) = timeout(LIMIT / 2, own_node()).await else { return Ok(None) };
    // A kubelet that starts admits its pods again, for which the Node needs its capacity. One that starts after a detach
    // has deleted its Node would register again, so a cordoned node waits.
    if !node.metadata.annotations.contains_key(RECREATED)
        || node.status.allocatable.is_empty()
        || node.is_cordoned()
    {
        return Ok(None);
    }
    let uid = node.metadata.uid;
    let done = dir.read(&rel_path(RESTARTED_FOR)?, 1_024).map_err(|e| StepError::disk(RESTARTED_FOR, &e))?;
    Ok(done.is_none_or(|done| done != uid.as_bytes()).then_some(uid))
}

/// Restarts the kubelet once after qb has created its Node, and returns whether it did. The CSINode object was deleted
/// with the old Node, and a kubelet registers its volume drivers there only when it or they start.
///
/// # Errors
/// The kubelet cannot be restarted, or the file that records it cannot be used.
pub(crate) async fn restart_kubelet_for_new_node(host: &Host) -> Result<bool, StepError> {
    let Some(uid) = new_node(&host.dir).await? else { return Ok(false) };
    host.units.restart(HostUnit::Kubelet.name()).await?;
    let written = host.dir.write(&rel_path(RESTARTED_FOR)?, uid.as_bytes(), 0o600);
    written.map(|()| true).map_err(|e| StepError::disk(RESTARTED_FOR, &e))
}
