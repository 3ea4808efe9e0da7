//! Where `kubeadm upgrade` finds the socket of this node's container runtime.
//!
//! Up to 1.33 that is an annotation of the Node. The upgrade to 1.34 moves it to a file. A rollback of that upgrade
//! removes the file, and with neither of them every later upgrade of the node would fail. A Node that a kubelet has
//! registered by itself lacks the annotation, too.

use std::time::Duration;

use qb_drivers::host_step::Kubeadm;
use tokio::time::{Instant, sleep};

use super::api::{has, kubectl, minor, node};
use super::kubelet::node_name;
use crate::host::Host;
use crate::service::progress::StepError;

const ANNOTATION: &str = "kubeadm.alpha.kubernetes.io/cri-socket";
/// How long a Node that was deleted a moment ago is waited for, and the pause between two checks.
const REGISTRATION: (Duration, Duration) = (Duration::from_secs(60), Duration::from_secs(2));

/// Before an upgrade: waits for this node's Node, and sets the annotation unless kubeadm reads `instance_file` instead.
///
/// # Errors
/// The file cannot be checked, or kubectl cannot be started. An API that refuses is only logged, since the annotation
/// is there as a rule, and kubeadm says so if it is not.
pub(super) async fn annotate(host: &Host, run: &Kubeadm, instance_file: &str) -> Result<(), StepError> {
    let name = match node_name().await {
        Ok(name) => name,
        Err(error) => {
            // kubeadm needs the same certificate, and reports that.
            tracing::warn!("cannot check the annotation {ANNOTATION} of this node: {}", error.text);
            return Ok(());
        }
    };
    let (minor, until) = (minor(&run.version), Instant::now() + REGISTRATION.0);
    while matches!(node(host, &name).await, Ok(None)) && Instant::now() < until {
        host.status.set("waiting for this node to be registered again");
        sleep(REGISTRATION.1).await;
    }
    if minor > 34 || (minor == 34 && has(host, instance_file)?) {
        return Ok(());
    }
    let scheme = if minor >= 24 { "unix://" } else { "" };
    let value = format!("{ANNOTATION}={scheme}{}", crate::lifecycle::adoption::runtime_socket(&host.dir)?);
    let output =
        host.programs.run(kubectl(host, ["annotate", "--overwrite", "node", &name, &value])?).await?;
    if !output.is_ok() {
        tracing::warn!("cannot set the annotation {ANNOTATION} of this node: {}", output.tail);
    }
    Ok(())
}
