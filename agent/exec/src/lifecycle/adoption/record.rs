//! The record that marks a node as adopted, and what it says about the machine.

use qb_drivers::host_step::HostUnit;
use qb_drivers::kubeadm::CONTAINERD_SOCKET;
use qb_model::settings::Subnet;
use serde::{Deserialize, Serialize};

use crate::config::options::stored;
use crate::host::dir::Dir;
use crate::host::files::rel_path;
use crate::service::progress::StepError;

/// The [`Record`], in the cluster's directory.
pub(super) const FILE: &str = "adoption.json";

/// What is known of an adopted node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Record {
    /// Whether a signed order has allowed upgrades and maintenance.
    pub(crate) is_managed: bool,
    /// The socket of the machine's containerd.
    pub(crate) socket: String,
    /// The directory of etcd's data; none on a worker.
    pub(crate) etcd_data: Option<String>,
    /// The paths of kubelet, kubeadm and kubectl.
    pub(super) programs: Vec<String>,
    /// Whether the control plane's images come from another registry than those of bundles.
    pub(crate) has_own_registry: bool,
    /// The free bytes below which the kubelet evicts pods. Backups leave them.
    pub(crate) evicts_below: u64,
    /// The cluster's IPv4 network of pods, if kubeadm knows it. Descriptions of backups name it, and the next.
    pub(crate) pods: Option<Subnet>,
    /// That of Services.
    pub(crate) services: Option<Subnet>,
}

impl Record {
    /// The record in a cluster's directory; none if qb made the cluster.
    ///
    /// # Errors
    /// The file cannot be read. The node then counts as adopted.
    pub(crate) fn read(dir: &Dir) -> Result<Option<Self>, StepError> {
        if !has(dir, FILE) {
            return Ok(None);
        }
        let record = stored::read(dir, FILE)?.and_then(|text| serde_json::from_str(&text).ok());
        record.map(Some).ok_or_else(|| StepError::damaged(FILE))
    }

    pub(super) fn write(&self, dir: &Dir) -> Result<(), StepError> {
        stored::write(dir, FILE, &serde_json::json!(self).to_string())
    }
}

/// True if that cannot be checked.
pub(super) fn has(dir: &Dir, file: &str) -> bool {
    !rel_path(file).is_ok_and(|at| matches!(dir.mode(&at), Ok(None)))
}

/// Whether the cluster with this directory was adopted.
pub(crate) fn is_adopted(dir: &Dir) -> bool {
    has(dir, FILE)
}

/// Whether the cluster with this directory was adopted, and this node may not be changed.
pub(crate) fn is_only_watched(dir: &Dir) -> bool {
    is_adopted(dir) && !matches!(Record::read(dir), Ok(Some(Record { is_managed: true, .. })))
}

/// The socket of the containerd that runs the pods of the cluster with this directory.
pub(crate) fn runtime_socket(dir: &Dir) -> Result<String, StepError> {
    Ok(Record::read(dir)?.map_or_else(|| CONTAINERD_SOCKET.to_owned(), |record| record.socket))
}

/// The service of the containerd with this socket. A cluster that qb made and released still has qb's.
pub(crate) fn runtime_unit(socket: &str) -> &'static str {
    if socket == CONTAINERD_SOCKET { HostUnit::Containerd.name() } else { "containerd.service" }
}
