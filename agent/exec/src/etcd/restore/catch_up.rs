//! After a restore across an upgrade, the store says that the cluster runs the version before: nodes that join would ask
//! for images that their bundle lacks. This writes again what the upgrade wrote there.

use std::time::Duration;

use qb_drivers::RelPath;
use qb_model::ids::Version;

use super::REMEDY;
use crate::host::Host;
use crate::host::files::rel_path;
use crate::host::programs::Call;
use crate::kubernetes::api::{kubectl, minor};
use crate::kubernetes::containers::running;
use crate::kubernetes::etcd_upgrade::{await_member, lacks_image_for_joiners};
use crate::service::progress::StepError;

/// From this minor version on, `admin.conf` has its rights by a binding, which an older store lacks. kubeadm makes it
/// with the credential [`SUPER_ADMIN`].
const NEEDS_BINDING: u32 = 29;
const SUPER_ADMIN: &str = "etc/kubernetes/super-admin.conf";
/// Time limit of one phase of kubeadm.
const LIMIT: Duration = Duration::from_secs(90);

/// Whether the store names this version, and other members can join it.
pub(crate) async fn is_done(host: &Host, version: &Version) -> Result<bool, StepError> {
    if lacks_image_for_joiners(host, version).await? {
        return Ok(false);
    }
    let ask = [
        "get",
        "configmap",
        "kubeadm-config",
        "-n",
        "kube-system",
        "-o",
        "jsonpath={.data.ClusterConfiguration}",
    ];
    let output = host.programs.run(kubectl(host, ask)?).await?;
    if output.tail.contains("Forbidden") {
        return Ok(false);
    }
    let text = output.success("kubectl get configmap", REMEDY)?;
    Ok(String::from_utf8_lossy(&text).lines().any(|line| line == format!("kubernetesVersion: v{version}")))
}

/// Brings kube-proxy, the DNS, kubeadm's role bindings and its configuration in the store to the version in the file `config`.
pub(crate) async fn run(host: &Host, version: &Version, config: &RelPath) -> Result<(), StepError> {
    let config = format!("--config={}", host.dir.path().join(config.as_str()).display());
    let phase = async |name: &str| {
        let words = ["init", "phase"].into_iter().chain(name.split(' ')).chain([config.as_str()]);
        let output = host.programs.run(Call::tree("kubeadm", words).limit(LIMIT)).await?;
        output.success(&format!("kubeadm init phase {name}"), REMEDY).map(drop)
    };
    if minor(version) >= NEEDS_BINDING {
        phase("kubeconfig super-admin").await?;
    }
    let proxy = phase("addon kube-proxy").await;
    host.root.remove(&rel_path(SUPER_ADMIN)?).map_err(|e| StepError::disk(SUPER_ADMIN, &e))?;
    proxy?;
    let ask = ["get", "deployment", "coredns", "-n", "kube-system", "--ignore-not-found", "-o", "name"];
    if !host.programs.run(kubectl(host, ask)?).await?.success("kubectl get deployment", REMEDY)?.is_empty() {
        phase("addon coredns").await?;
    }
    // Besides a token that opens nothing, this phase makes kubeadm's role bindings. Without the one of May 2026, API
    // servers that joined since then could not reach kubelets: no logs, no exec.
    phase("bootstrap-token").await?;
    phase("upload-config kubelet").await?;
    // The last of these, since it is what says that they are done.
    phase("upload-config kubeadm").await?;
    // The other control plane nodes were reset, and have to join again. What holds an upgrade of etcd back are faults in
    // old records of its members, and a restored store has new ones.
    if lacks_image_for_joiners(host, version).await? {
        let old = running(host, "etcd").await?;
        phase("etcd local").await?;
        await_member(host, "the bundle's etcd", &old).await?;
    }
    Ok(())
}
