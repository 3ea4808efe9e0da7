//! Where `kubeadm upgrade` finds the socket of this node's container runtime.
//!
//! Up to 1.33 that is an annotation of the Node. The upgrade to 1.34 moves it to a file. A rollback of that upgrade
//! removes the file, and with neither of them every later upgrade of the node would fail.

use qb_drivers::host_step::Kubeadm;
use qb_drivers::kubeadm::CONTAINERD_SOCKET;

use super::api::{has, kubectl, minor};
use super::kubelet::node_name;
use crate::host::Host;
use crate::progress::StepError;

const ANNOTATION: &str = "kubeadm.alpha.kubernetes.io/cri-socket";

/// Before an upgrade of a node that runs 1.33 and has no `instance_file`: sets the annotation.
///
/// # Errors
/// The file cannot be checked, or kubectl cannot be started. An API that refuses is only logged, since the annotation
/// is there as a rule, and kubeadm says so if it is not.
pub(super) async fn annotate(host: &Host, run: &Kubeadm, instance_file: &str) -> Result<(), StepError> {
    if !(33..=34).contains(&minor(&run.version)) || has(host, instance_file)? {
        return Ok(());
    }
    let (name, value) = (node_name().await?, format!("{ANNOTATION}=unix://{CONTAINERD_SOCKET}"));
    let output =
        host.programs.run(kubectl(host, ["annotate", "--overwrite", "node", &name, &value])?).await?;
    if !output.is_ok() {
        tracing::warn!("cannot set the annotation {ANNOTATION} of this node: {}", output.tail);
    }
    Ok(())
}
