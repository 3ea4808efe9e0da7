//! Control groups of pods. systemd removes its own with their slice. The kubelet makes more in hierarchies of version
//! 1 that systemd does not use: those would stay.

use std::fs;
use std::path::Path;

use crate::lifecycle::cleanup::files::entries;
use crate::service::progress::StepError;

/// Mount point of the hierarchies: version 2 itself, or one directory for each hierarchy of version 1.
const MOUNT: &str = "sys/fs/cgroup";
/// Names that the kubelet gives to the groups of pods, with either cgroup driver.
const PODS: [&str; 2] = ["kubepods.slice", "kubepods"];

/// Removes the control groups of pods, whose processes have ended. A group with processes stays.
///
/// # Errors
/// The hierarchies cannot be read.
pub(super) fn remove_all(root: &Path) -> Result<(), StepError> {
    let mount = root.join(MOUNT);
    let hierarchies = entries(&mount)?;
    for top in hierarchies.iter().map(std::path::PathBuf::as_path).chain([mount.as_path()]) {
        for name in PODS {
            remove(&top.join(name));
        }
    }
    Ok(())
}

/// Removes a group after the groups inside it. The files in a group are its settings, and vanish with it.
fn remove(group: &Path) {
    // A link leads to another hierarchy, and is not a group.
    if !group.symlink_metadata().is_ok_and(|meta| meta.is_dir()) {
        return;
    }
    for inner in entries(group).unwrap_or_default() {
        remove(&inner);
    }
    if let Err(error) = fs::remove_dir(group) {
        tracing::debug!(group = %group.display(), %error, "a control group cannot be removed");
    }
}
