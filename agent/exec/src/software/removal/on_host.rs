//! Removes a cluster from a machine that its site has given up, before the package is removed. It uses the steps of a
//! detach. The executor has ended by then, and no order comes any more.

use std::io;
use std::path::Path;

use qb_drivers::host_step::{HostAction, HostUnit};
use qb_model::ids::Name;

use crate::host::Host;
use crate::host::cluster_dir::cluster_dir;
use crate::host::dir::Dir;
use crate::host::helper::actions;
use crate::host::helper::{open, run_work};
use crate::host::jobs::order::{HostJob, Lane, Work};
use crate::network;
use crate::service::progress::StepError;

/// Removes everything of a cluster from the host, and its directory below the executor's directory `root`.
///
/// # Errors
/// What cannot be removed, and what to do. Then the cluster's directory stays, with the record of the host.
pub(crate) fn remove_cluster(root: &Path, cluster: &Name) -> Result<(), StepError> {
    let disk = |e: io::Error| StepError::disk(root.display(), &e);
    let at = cluster_dir(cluster).map_err(StepError::damaged)?;
    if super::is_adopted(root, cluster) {
        // Nothing of an adopted node runs from this directory.
        return Dir::open(root).and_then(|dir| dir.remove_tree(&at)).map_err(disk);
    }
    if crate::lifecycle::hand_back::has_begun(Path::new("/")) {
        return Err(StepError::new(
            "it was being released, and a released node is never reset",
            "it keeps running",
        ));
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(disk)?;
    // This job only opens the host. The steps follow below.
    let order = HostJob::new(cluster.clone(), Work::Step(HostAction::Stop { unit: HostUnit::Kubelet }));
    runtime.block_on(async {
        let host = open(root, &root.join("host"), Lane::Order, &order)?;
        clean_host(&host).await
    })?;
    Dir::open(root).and_then(|dir| dir.remove_tree(&at)).map_err(disk)
}

/// The steps of a detach, without `kubeadm reset`: that would contact a cluster that may not exist any more.
/// Everything that it removes is removed here, too.
pub(crate) async fn clean_host(host: &Host) -> Result<(), StepError> {
    // The runtime ends before its containers, or systemd would restart it. Services of others are left alone.
    for unit in [HostUnit::Kubelet, HostUnit::Balancer, HostUnit::Network, HostUnit::Containerd] {
        run_work(host, &Work::Step(HostAction::Stop { unit })).await?;
    }
    // The cleanup deletes this information.
    let clean = HostAction::Clean { external_network: network::on_host::is_external(host)? };
    if !actions::check(host, &clean).await? {
        actions::apply(host, &clean).await?;
    }
    // Fails if anything is left.
    run_work(host, &Work::Step(HostAction::Compare)).await.map(drop)
}
