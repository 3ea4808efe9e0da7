//! A control plane node of a cluster, as its own executor finds it on the disk.

use std::net::Ipv4Addr;
use std::path::Path;

use qb_model::ids::{Name, Version};
use serde::Deserialize;

use crate::host::cluster_dir::{NETWORK_FILE, cluster_dir};
use crate::host::dir::Dir;
use crate::host::files::{CURRENT, rel_path};
use crate::kubernetes::kubeadm::is_control_plane;
use crate::service::exec::Inner;
use crate::service::progress::StepError;

/// Bytes of the pod network's file with 256 members.
const NETWORK_BYTES: u64 = 64 * 1024;
/// The API server's manifest: the tag of its image is the version of Kubernetes.
const API_SERVER: &str = "etc/kubernetes/manifests/kube-apiserver.yaml";
const MANIFEST_BYTES: u64 = 256 * 1024;

/// The directories of a control plane node.
pub(crate) struct ControlPlane {
    pub(crate) cluster: Name,
    /// `/`
    pub(crate) root: Dir,
    /// The cluster's directory.
    pub(crate) dir: Dir,
}

/// This node in the pod network.
#[derive(Deserialize)]
pub(crate) struct OwnMember {
    /// Its number in the cluster.
    pub(crate) slot: u16,
    /// Its address for the other members.
    pub(crate) address: Ipv4Addr,
}

/// The part of the pod network's file that is read here.
#[derive(Deserialize)]
struct NetworkFile {
    own: OwnMember,
}

impl ControlPlane {
    /// The control plane node that this machine is for a cluster; none if it is not one.
    pub(crate) fn find(inner: &Inner, cluster: &Name) -> Option<Self> {
        Self::at(inner.root.sub(&cluster_dir(cluster).ok()?).ok()?, cluster)
    }

    /// The same, given the cluster's directory.
    pub(crate) fn at(dir: Dir, cluster: &Name) -> Option<Self> {
        let root = Dir::open(Path::new("/")).ok()?;
        is_control_plane(&root, &dir).then(|| Self { cluster: cluster.clone(), root, dir })
    }

    /// The bundle tree from which this node runs; none while it is prepared.
    pub(crate) fn selected_tree(&self) -> Result<Option<String>, StepError> {
        let at = rel_path(CURRENT)?;
        self.dir.link(&at).map_err(|e| StepError::disk(&at, &e))
    }

    /// This node's slot and address.
    pub(crate) fn own_member(&self) -> Result<OwnMember, StepError> {
        let at = rel_path(NETWORK_FILE)?;
        let bytes = self.dir.read(&at, NETWORK_BYTES).map_err(|e| StepError::disk(&at, &e))?;
        let file = serde_json::from_slice::<NetworkFile>(&bytes.unwrap_or_default());
        file.map(|file| file.own).map_err(|_| StepError::damaged(&at))
    }
}

/// The version of Kubernetes that a control plane node runs, from the API server's manifest below `root`.
pub(crate) fn running_version(root: &Dir) -> Result<Version, StepError> {
    let at = rel_path(API_SERVER)?;
    let text = root.read(&at, MANIFEST_BYTES).map_err(|e| StepError::disk(&at, &e))?.unwrap_or_default();
    let text = String::from_utf8_lossy(&text);
    let image = text.lines().find_map(|line| line.trim().trim_start_matches("- ").strip_prefix("image:"));
    let version =
        image.and_then(|image| image.rsplit_once(":v")).and_then(|(_, tag)| tag.trim().parse().ok());
    version.ok_or_else(|| StepError::damaged(format!("/{API_SERVER}")))
}
