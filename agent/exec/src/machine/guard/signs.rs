//! What the executor can see by itself of whether the helper would find something on a worker.
//!
//! A sign may change without a reason, which costs one run of the helper. A change without a sign waits for the next full comparison.

use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use qb_drivers::kubeadm::kernel_settings;
use qb_model::preflight::survey::MODULES;

use crate::host::dir::Dir;
use crate::kubernetes::{api, kubeadm, kubelet, own_services};
use crate::machine::facts::kernel::{has_module, sysctl};
use crate::network::changes::{LinkEvents, firewall_generation};
use crate::network::{cni, host_ports, reachability};
use crate::nodes;

/// containerd writes this file when its images change.
pub(super) const IMAGES: &str = "var/lib/qb/containerd/io.containerd.metadata.v1.bolt/meta.db";
/// Files and directories of the host on which the helper's findings depend.
const FILES: [&str; 8] = [
    IMAGES,
    cni::PLACE,
    own_services::WANTS,
    kubeadm::MANIFESTS,
    api::KUBELET,
    kubelet::CONFIG,
    kubelet::CERTIFICATE,
    // The kubelet makes it at each start.
    "var/lib/kubelet/device-plugins/kubelet.sock",
];

/// A file's inode, and the seconds and nanoseconds of its last change; none if it is missing.
pub(super) type Stamp = Option<(u64, i64, i64)>;

/// The stamp of a file, or of the target of a link.
pub(super) fn stamp(path: &Path) -> Stamp {
    std::fs::metadata(path).ok().map(|file| (file.ino(), file.ctime(), file.ctime_nsec()))
}

/// What stays the same on a worker at rest.
#[derive(Debug, PartialEq, Eq)]
struct Fingerprint {
    firewall: u32,
    files: [Stamp; FILES.len()],
    /// Its files are written by renaming, so the directory changes with each.
    cluster: Stamp,
}

impl Fingerprint {
    /// None if something is wrong already, or changes of the firewall cannot be seen.
    fn read(root: &Path, dir: &Dir) -> Option<Self> {
        let firewall = firewall_generation(root)?;
        let is_right = MODULES.iter().all(|module| has_module(root, module))
            && kernel_settings().into_iter().all(|(key, value)| sysctl(root, key).as_deref() == Some(value))
            && !dir.path().join(host_ports::LOST).exists()
            && nodes::fencing::on_host::measure(root, dir).is_none();
        is_right.then(|| Self {
            firewall,
            files: FILES.map(|file| stamp(&root.join(file.trim_start_matches('/')))),
            cluster: stamp(dir.path()),
        })
    }
}

/// The signs on one worker.
pub(super) struct Signs {
    /// None if the kernel has refused them.
    events: Option<LinkEvents>,
    last: Option<Fingerprint>,
}

impl Signs {
    /// Begins to watch.
    pub(super) fn watch() -> Self {
        let events = LinkEvents::subscribe().inspect_err(|error| {
            tracing::warn!("cannot follow links and routes, so they are compared every 30 s: {error}");
        });
        Self { events: events.ok(), last: None }
    }

    /// Whether the host below `root`, or the cluster's directory, may have changed since the last call.
    pub(super) fn have_changed(&mut self, root: &Path, dir: &Dir) -> bool {
        let has_events = self.events.as_ref().is_none_or(|events| events.take(root));
        let before = std::mem::replace(&mut self.last, Fingerprint::read(root, dir));
        has_events || self.last.is_none() || self.last != before
    }
}

/// Whether the cluster gives the helper a reason to run: this host does not reach its Services, or its Node is a new one.
pub(super) async fn cluster_needs_helper(dir: Dir) -> bool {
    if !matches!(nodes::on_host::new_node(&dir).await, Ok(None)) {
        return true;
    }
    let reached = tokio::task::spawn_blocking(move || reachability::on_host::host_reaches_services(&dir));
    !matches!(reached.await, Ok(Ok(true)))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    const FIREWALL: &str = "run/qb/network/firewall";
    const FORWARD: &str = "proc/sys/net/ipv4/ip_forward";

    #[test]
    fn the_fingerprint_stays_until_something_changes_and_is_missing_while_something_is_wrong() {
        let temp = tempfile::tempdir().unwrap();
        let root = temp.path();
        let write = |path: &str, text: &str| {
            std::fs::create_dir_all(root.join(path).parent().unwrap()).unwrap();
            std::fs::write(root.join(path), text).unwrap();
        };
        for (key, value) in kernel_settings() {
            write(&format!("proc/sys/{}", key.replace('.', "/")), value);
        }
        write("proc/filesystems", "nodev\toverlay\n");
        let dir = Dir::create(&root.join("cluster")).unwrap();
        let read = || Fingerprint::read(root, &dir);
        assert_eq!(read(), None, "nobody counts the changes of the firewall");

        write(FIREWALL, "1");
        for (path, text) in [(FIREWALL, "2"), (cni::PLACE, "{}"), (&kubelet::CERTIFICATE[1..], "")] {
            let before = read();
            assert!(before.is_some() && read() == before, "{path}");
            write(path, text);
            assert_ne!(read(), before, "{path}");
        }

        write(FORWARD, "0");
        assert_eq!(read(), None);
        write(FORWARD, "1");
        assert!(read().is_some());
        write(&format!("cluster/{}", host_ports::LOST), "");
        assert_eq!(read(), None);
    }
}
