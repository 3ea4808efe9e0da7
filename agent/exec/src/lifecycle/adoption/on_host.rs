//! The steps on an adopted node.

use qb_drivers::access::BINDING_LABEL;
use qb_drivers::grants;
use qb_drivers::host_step::{Adoption, Expected};
use qb_drivers::kubeadm::API_SERVER_PORT;
use qb_drivers::kubeadm::adoption::judge::{self, Obstacle};
use qb_drivers::kubeadm::adoption::plan::ROLES;

use super::record::FILE;
use super::{Record, programs, survey};
use crate::config::options::stored::write;
use crate::host::Host;
use crate::host::cluster_dir::NETWORK_FILE;
use crate::host::files::{CURRENT, rel_path};
use crate::kubernetes::api::{ADMIN, has, kubectl};
use crate::kubernetes::kubeadm::END_MARKERS;
use crate::network;
use crate::service::progress::StepError;

impl From<Obstacle> for StepError {
    fn from(Obstacle { text, remedy }: Obstacle) -> Self {
        Self::new(text, remedy)
    }
}

/// Carries a step out.
pub(crate) async fn apply(host: &Host, step: &Adoption) -> Result<(), StepError> {
    let record = || Record::read(&host.dir)?.ok_or_else(|| StepError::damaged(FILE));
    match step {
        Adoption::Check { expected } => check(host, expected).await,
        Adoption::Watch { address, slot } => {
            record()?;
            network::on_host::store_own(host, address, *slot)?;
            write(&host.dir, END_MARKERS[1], "")
        }
        Adoption::Manage => Record { is_managed: true, ..record()? }.write(&host.dir),
        Adoption::CheckMembers { members } => {
            let address =
                network::on_host::own_address(host)?.ok_or_else(|| StepError::damaged(NETWORK_FILE))?;
            let nodes = survey::nodes(host, &format!("{address}:{API_SERVER_PORT}")).await?;
            Ok(judge::check_control_planes(&nodes, &host.cluster, members)?)
        }
        Adoption::Programs { tree } => programs::replace(host, &record()?, tree).await,
        Adoption::Forget => forget(host).await,
    }
}

async fn check(host: &Host, expected: &Expected) -> Result<(), StepError> {
    let machine = survey::machine(host).await?;
    judge::check("this machine", &machine, expected)?;
    let (kubelet, control_plane) = (machine.kubelet.unwrap_or_default(), machine.control_plane.as_ref());
    let cluster = control_plane.and_then(|own| own.cluster.as_ref().ok());
    let ipv4 = |networks: &str| networks.split(',').find_map(|network| network.trim().parse().ok());
    let record = Record {
        is_managed: false,
        evicts_below: kubelet.evicts_below,
        pods: cluster.and_then(|cluster| ipv4(&cluster.pods)),
        services: cluster.and_then(|cluster| ipv4(&cluster.services)),
        socket: kubelet.socket,
        etcd_data: control_plane.and_then(|own| own.etcd_data.clone()),
        programs: kubelet.programs,
        has_own_registry: cluster.is_some_and(|cluster| cluster.registry.is_some()),
    };
    record.write(&host.dir)
}

/// Each control plane node deletes the roles after it has stopped making them, so none is left after the last one.
async fn forget(host: &Host) -> Result<(), StepError> {
    for file in [END_MARKERS[1], NETWORK_FILE] {
        host.dir.remove(&rel_path(file)?).map_err(|e| StepError::disk(file, &e))?;
    }
    let has_tools = host.dir.link(&rel_path(CURRENT)?).map_err(|e| StepError::disk(CURRENT, &e))?.is_some();
    let is_control_plane = matches!(Record::read(&host.dir), Ok(Some(Record { etcd_data: Some(_), .. })));
    if !has_tools || !is_control_plane || !has(host, ADMIN)? {
        return Ok(());
    }
    let admins = format!("{}={}", BINDING_LABEL.0, BINDING_LABEL.1);
    let deletions: [&[&str]; 3] = [
        &["clusterrolebindings", "-l", &admins],
        &["clusterrolebindings,rolebindings", "--all-namespaces", "-l", grants::LABEL],
        &["clusterrolebindings,clusterroles", ROLES[0], ROLES[1]],
    ];
    for objects in deletions {
        let call = kubectl(host, ["delete", "--ignore-not-found"].iter().chain(objects).copied())?;
        let remedy = "the API server and /etc/kubernetes/admin.conf must work; the step is tried again";
        host.programs.run(call).await?.success("kubectl delete", remedy)?;
    }
    Ok(())
}
