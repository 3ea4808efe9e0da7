//! Where a cluster's files are on this machine: one directory for each cluster, below the executor's own.
//! Names of files that more than one part of the executor uses are defined here.

use std::io;
use std::path::Path;

use qb_drivers::{PathError, RelPath};
use qb_model::ids::Name;

use crate::host::dir::Dir;

/// The directory of all clusters, below the executor's directory.
pub(crate) const CLUSTERS: &str = "clusters";
/// The members of the pod network. Only clusters of the driver `kubeadm` have this file.
pub(crate) const NETWORK_FILE: &str = "network.json";
/// The network of the Services, as text. Beside the file of members, which 0.1.0 reads strictly.
pub(crate) const SERVICES_FILE: &str = "services";
/// How the host was before the cluster came. Only clusters of the driver `kubeadm` have this file.
pub(crate) const HOST_RECORD: &str = "record.json";

/// The directory of a cluster, relative to the executor's directory.
pub(crate) fn cluster_dir(cluster: &Name) -> Result<RelPath, PathError> {
    format!("{CLUSTERS}/{cluster}").parse()
}

/// The folder of the add-ons of the catalogue, in a cluster's directory.
pub(crate) const ADDONS: &str = "addons";

/// The clusters that have a directory below the executor's directory `root`. A link there is what a cluster leaves that
/// was handed back.
pub(crate) fn clusters_below(root: &Path) -> io::Result<Vec<Name>> {
    let names = match Dir::open(&root.join(CLUSTERS)) {
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        dir => dir?.names()?,
    };
    let is_link = |name: &&RelPath| root.join(CLUSTERS).join(name.as_str()).is_symlink();
    Ok(names.iter().filter(|name| !is_link(name)).filter_map(|name| name.as_str().parse().ok()).collect())
}
