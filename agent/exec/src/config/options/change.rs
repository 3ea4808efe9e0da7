//! A file of the host that options change, and where the manifests of the control plane are.

use zeroize::Zeroizing;

use crate::kubernetes::kubeadm::MANIFESTS;

/// A file that is to change.
pub(crate) struct Change {
    pub(crate) path: String,
    pub(crate) before: Option<Zeroizing<String>>,
    pub(crate) after: Zeroizing<String>,
}

pub(super) fn manifest_path(component: &str) -> String {
    format!("{MANIFESTS}/{component}.yaml")
}
