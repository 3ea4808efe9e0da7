//! Unpacks a bundle before an order needs it, and deletes trees that nothing needs any more.
//!
//! ```text
//!   ahead/sha256-HEX ── the step "unpack" of an order for this bundle ──> clusters/NAME/bundle/sha256-HEX
//! ```
//! No order is needed for that, so nothing of such a tree runs, there is one at most, and a trusted publisher must have
//! signed it.

use std::io;
use std::path::Path;
use std::sync::Arc;

use qb_drivers::RelPath;
use qb_drivers::bundle::{ArtifactKind, HEAD_BYTES, VerifiedHead, directory_name, peek};
use qb_drivers::kubeadm::adoption::found;
use qb_model::assignment::Assignment;
use qb_model::basics::driver::capabilities;
use qb_model::ids::{Digest, Name, PublicKey};
use serde::{Deserialize, Serialize};

use super::meter::Meter;
use super::progress::failed;
use super::unpack::{self, AHEAD, Savings, TREES, clean, folders, open, stored_head};
use super::{Bundle, layers};
use crate::host::cluster_dir::{CLUSTERS, cluster_dir, clusters_below};
use crate::host::dir::Dir;
use crate::host::files::CURRENT;
use crate::security::access::{AccessError, TrustGrounds};
use crate::service::exec::{Exec, Inner};
use crate::service::progress::StepError;

/// The file in a cluster's directory that names the trees before and after its last upgrade, and its largest size.
const BEFORE: (&str, u64) = ("before.json", 8 << 20);
/// Exists while a kubelet of kubeadm belongs to a cluster.
const JOINED: &str = "/etc/kubernetes/kubelet.conf";
/// That kubelet's configuration.
const KUBELET_CONFIG: &str = "/var/lib/kubelet/config.yaml";

/// The trees that [`BEFORE`] names.
#[derive(Deserialize)]
struct UpgradeTrees {
    /// The one that the upgrade installs.
    target: RelPath,
    /// The one to go back to.
    tree: RelPath,
}

/// A bundle to unpack before an order needs it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AheadRequest {
    /// The proof of who may publish bundles.
    pub grounds: TrustGrounds,
    /// The bundle.
    pub bundle: Digest,
    /// Bytes of the disk that must stay free, besides [`Unpacked::evicts_below`].
    pub spare_bytes: u64,
}

/// The bundles that an order would not need the file of.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Unpacked {
    /// Their digests.
    pub bundles: Vec<Digest>,
    /// Whether a bundle may be put on this machine without an order. Not while it is held, and not beside a kubelet that qb
    /// did not install, which may evict pods from a disk that has plenty of room.
    pub takes_more: bool,
    /// The free bytes below which this machine's kubelet evicts pods; 0 without a kubelet.
    pub evicts_below: u64,
}

/// The directories of this machine's clusters.
fn clusters(root: &Dir) -> Vec<Dir> {
    let names = clusters_below(root.path()).unwrap_or_default();
    names.iter().filter_map(|name| root.sub(&cluster_dir(name).ok()?).ok()).collect()
}

/// The path of the tree that a cluster runs from, in its directory.
fn selected_path(cluster: &Dir) -> Option<String> {
    cluster.link(&clean(CURRENT).ok()?).ok()?
}

fn selected(cluster: &Dir) -> Option<Dir> {
    open(cluster, &selected_path(cluster)?)
}

/// Puts the tree of an order's bundle into `into` below `dir`: the one that was unpacked ahead, or a new one from `bundle`.
/// Waits first for one that is being unpacked.
///
/// # Errors
/// There is neither, the bundle is damaged, or the disk fails or stands still.
pub(crate) async fn unpack_ordered(
    inner: &Arc<Inner>,
    order: &Assignment,
    (dir, into): (&Arc<Dir>, &RelPath),
    bundle: Option<Bundle>,
    on_status: impl Fn(&str),
) -> Result<(), StepError> {
    let (shared, order, dir, into) = (Arc::clone(inner), order.clone(), Arc::clone(dir), into.clone());
    let work = move |meter: &Meter| {
        let role = capabilities(order.driver.as_str()).kubernetes.then_some(order.role);
        let savings = Savings { role, earlier: selected(&dir) };
        let moved = move_ahead(&shared.root, &order, &into, &savings, bundle.as_ref());
        if moved.map_err(|e| StepError::disk("cannot use the bundle that was unpacked ahead", &e))? {
            return Ok(());
        }
        let bundle = bundle.ok_or_else(|| {
            let text = format!("the bundle of {} {} is not on this node", order.driver, order.version);
            StepError::new(
                text,
                "it is fetched from a node that has it; if none has, `qb bundle push FILE.qbb`",
            )
        })?;
        unpack::unpack(&dir, &into, &bundle, &savings, meter).map_err(failed)
    };
    inner.unpacker.run(work, on_status).await
}

/// Moves the order's tree into its cluster's directory if it was unpacked ahead, and returns whether it was. The order's
/// publishers were compared with the head of `bundle`, or else with the stored one.
fn move_ahead(
    root: &Dir,
    order: &Assignment,
    into: &RelPath,
    savings: &Savings,
    bundle: Option<&Bundle>,
) -> io::Result<bool> {
    let (Some(ahead), digest) = (open(root, AHEAD), &order.bundle) else { return Ok(false) };
    let Some(stored) = stored_head(&ahead, digest)? else { return Ok(false) };
    let head = bundle.map_or(stored.as_slice(), |bundle| bundle.head_bytes());
    let (_, manifest) = peek(head).map_err(io::Error::other)?;
    let into = clean(&format!("{CLUSTERS}/{}/{into}", order.cluster))?;
    let temporary = unpack::temporary_path(&into, digest)?;
    root.make_dirs(&into)?;
    root.remove_tree(&temporary)?;
    // Files are deleted only once the tree has no name, so that one with a name has all that its place promises.
    root.rename(&clean(&format!("{AHEAD}/{}", directory_name(digest)))?, &temporary)?;
    ahead.remove(&clean(&unpack::head_name(digest))?)?;
    let tree = root.sub(&temporary)?;
    for (_, artifact) in manifest.artifacts_for(std::env::consts::ARCH) {
        if let ArtifactKind::File(place) = &artifact.kind
            && savings.leaves_out(&place.path)
        {
            tree.remove(&place.path)?;
        }
    }
    unpack::name_tree(root, &into, digest, head).map(|()| true)
}

/// Deletes the trees in a folder and their heads, except those whose name is kept.
fn remove_trees(folder: &Dir, is_kept: impl Fn(&str) -> bool) -> io::Result<()> {
    // Sorted, so incomplete trees go first, and a tree before its head.
    for name in folder.names()? {
        let tree = name.as_str().trim_end_matches(".head");
        if !tree.contains("sha256-") || is_kept(tree) {
            continue;
        }
        if !folder.has_dir(&name) {
            folder.remove(&name)?;
        } else if tree.starts_with('.') {
            folder.remove_tree(&name)?;
        } else {
            // Half a tree must not have the name of a whole one.
            let nameless = clean(&format!(".new-{tree}"))?;
            folder.rename(&name, &nameless)?;
            folder.remove_tree(&nameless)?;
        }
    }
    Ok(())
}

/// The paths of the trees that the rollback of a cluster's last upgrade needs. Fails if that is not known.
fn trees_of_rollback(cluster: &Dir) -> io::Result<Vec<RelPath>> {
    let Some(bytes) = cluster.read(&clean(BEFORE.0)?, BEFORE.1)? else { return Ok(Vec::new()) };
    let damaged = |e: serde_json::Error| {
        io::Error::other(format!("{} is damaged: {e}", cluster.path().join(BEFORE.0).display()))
    };
    let UpgradeTrees { target, tree } = serde_json::from_slice(&bytes).map_err(damaged)?;
    Ok(vec![target, tree])
}

fn tidy(root: &Dir, keep: &[Digest]) -> io::Result<()> {
    let keep: Vec<String> = keep.iter().map(directory_name).collect();
    let is_kept = |tree: &str| keep.iter().any(|kept| kept == tree);
    if let Some(ahead) = open(root, AHEAD) {
        remove_trees(&ahead, is_kept)?;
    }
    for cluster in clusters(root) {
        // Without a selected tree the node is being prepared, or runs no Kubernetes.
        let Some((current, trees)) = selected_path(&cluster).zip(open(&cluster, TREES)) else { continue };
        let of_rollback = trees_of_rollback(&cluster)?;
        let needed: Vec<&str> = of_rollback.iter().map(RelPath::as_str).chain([current.as_str()]).collect();
        let is_needed = |tree: &str| needed.iter().any(|path| path.rsplit('/').next() == Some(tree));
        remove_trees(&trees, |tree| is_kept(tree) || is_needed(tree))?;
    }
    Ok(())
}

/// The free bytes on the disk of `root` below which the kubelet with the configuration in this file evicts pods.
fn evicts_below(root: &Dir, config: &Path) -> u64 {
    let size = rustix::fs::statvfs(root.path()).map_or(0, |disk| disk.f_blocks.saturating_mul(disk.f_frsize));
    match std::fs::read_to_string(config) {
        Err(e) if e.kind() == io::ErrorKind::NotFound => 0,
        // For a file that cannot be read, the kubelet's default counts.
        text => found::evicts_below(&text.unwrap_or_default(), size),
    }
}

impl Inner {
    /// Compresses the image archives of the trees that run. Blocks. Orders do not wait for it; it waits for them.
    fn compress_images(&self) -> io::Result<()> {
        // An agent that has restarted asks again.
        let _alone = self.unpacker.compressing.lock();
        let between_orders = || -> io::Result<_> {
            let running = self.running.blocking_lock();
            if self.unpacker.closed.is_cancelled() {
                return Err(io::Error::other("the executor is stopping"));
            }
            self.check_not_held().map_err(|held| io::Error::other(held.text))?;
            Ok(running)
        };
        for tree in clusters(&self.root).iter().filter_map(selected) {
            if let Some(images) = open(&tree, "images") {
                layers::compress_all(&images, &between_orders)?;
            }
        }
        Ok(())
    }

    fn takes_bundles_ahead(&self) -> bool {
        let is_own =
            |cluster: &Dir| selected(cluster).is_some() && !crate::lifecycle::adoption::is_adopted(cluster);
        self.check_not_held().is_ok()
            && (!Path::new(JOINED).exists() || clusters(&self.root).iter().any(is_own))
    }
}

impl Exec {
    /// The publishers that the site trusts.
    pub(crate) fn publishers(&self, grounds: &TrustGrounds) -> Result<Vec<PublicKey>, AccessError> {
        Ok(self.admins(grounds)?.publishers().keys().copied().collect())
    }

    /// The bundles of trusted publishers that are unpacked: ahead of an order, and for this cluster.
    pub(crate) fn unpacked_bundles(
        &self,
        grounds: &TrustGrounds,
        cluster: Option<&Name>,
    ) -> Result<Unpacked, AccessError> {
        let (publishers, mut bundles) = (self.publishers(grounds)?, Vec::new());
        for folder in folders(self.root(), cluster) {
            let verified = |name: &RelPath| {
                let head = folder.read(name, HEAD_BYTES as u64).ok()??;
                let digest = VerifiedHead::verify(&head, &publishers).ok()?.digest();
                stored_head(&folder, &digest).ok()?.map(|_| digest)
            };
            // What cannot be read is not listed, so the order gets its file.
            let names = folder.names().unwrap_or_default();
            bundles.extend(names.iter().filter(|name| name.as_str().ends_with(".head")).filter_map(verified));
        }
        let evicts_below = evicts_below(self.root(), Path::new(KUBELET_CONFIG));
        Ok(Unpacked { bundles, takes_more: self.0.takes_bundles_ahead(), evicts_below })
    }

    /// Unpacks a bundle in place of the one that was unpacked ahead before, unless this machine has its tree.
    pub(crate) async fn unpack_ahead(&self, bundle: Bundle, spare_bytes: u64) -> Result<(), StepError> {
        self.0.check_not_held()?;
        let inner = Arc::clone(&self.0);
        let work = move |meter: &Meter| {
            let (root, digest) = (&inner.root, bundle.head().digest());
            let (clusters, ahead) = (clusters(root), open(root, AHEAD));
            let has = |folder: &Dir| matches!(stored_head(folder, &digest), Ok(Some(_)));
            if ahead.iter().any(has) || clusters.iter().any(|dir| open(dir, TREES).iter().any(has)) {
                return Ok(());
            }
            let disk = |e: io::Error| StepError::disk(AHEAD, &e);
            if let Some(ahead) = &ahead {
                remove_trees(ahead, |_| false).map_err(disk)?;
            }
            let spare_bytes = spare_bytes.saturating_add(evicts_below(root, Path::new(KUBELET_CONFIG)));
            bundle.leaves_free(root, spare_bytes).map_err(failed)?;
            let savings = Savings { role: None, earlier: clusters.iter().find_map(selected) };
            unpack::unpack(root, &clean(AHEAD).map_err(disk)?, &bundle, &savings, meter).map_err(failed)
        };
        self.0.unpacker.run(work, |_| ()).await
    }

    /// Deletes the trees that neither run, nor can be gone back to, nor are in `keep`; orders wait meanwhile. With `compress`,
    /// then compresses the image archives of the tree that runs. Blocks.
    pub(crate) fn tidy_bundles(&self, keep: &[Digest], compress: bool) -> Result<(), String> {
        let tidied = {
            let (Some(_running), Ok(_turn)) = (self.0.lock_if_idle(), self.0.unpacker.turn.try_lock()) else {
                return Err("this machine is held or busy, so unused bundles stay for now".to_owned());
            };
            tidy(self.root(), keep)
        };
        tidied.and_then(|()| if compress { self.0.compress_images() } else { Ok(()) }).map_err(|e| {
            format!("cannot tidy up unpacked bundles: {e}; check the disk of this machine (`df -h`, `dmesg`)")
        })
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn the_room_that_a_kubelet_needs_is_read_from_its_configuration() {
        let temp = tempfile::tempdir().unwrap();
        let (root, config) = (Dir::open(temp.path()).unwrap(), temp.path().join("config.yaml"));
        assert_eq!(evicts_below(&root, &config), 0);
        std::fs::write(&config, "evictionHard: {nodefs.available: 20Gi}").unwrap();
        assert_eq!(evicts_below(&root, &config), 20 << 30);
    }

    #[test]
    fn only_trees_that_nothing_needs_are_deleted() {
        let temp = tempfile::tempdir().unwrap();
        let root = Dir::open(temp.path()).unwrap();
        let name = |n: u8| directory_name(&Digest([n; 32]));
        let (trees, preparing) = ("clusters/blue/bundle", "clusters/green/bundle");
        for (folder, n) in [(AHEAD, 5), (preparing, 6), (trees, 1), (trees, 2), (trees, 3), (trees, 4)] {
            root.make_dirs(&clean(&format!("{folder}/{}/bin", name(n))).unwrap()).unwrap();
            root.write(&clean(&format!("{folder}/{}.head", name(n))).unwrap(), b"", 0o600).unwrap();
        }
        root.make_dirs(&clean(&format!("{trees}/.new-{}/bin", name(1))).unwrap()).unwrap();
        let blue = open(&root, "clusters/blue").unwrap();
        blue.point(&clean(CURRENT).unwrap(), &format!("bundle/{}", name(3))).unwrap();
        // The text of a stored file may name any tree.
        let (target, tree, other) = (name(3), name(2), name(1));
        let before =
            format!(r#"{{"v":1,"target":"bundle/{target}","tree":"bundle/{tree}","files":["{other}"]}}"#);
        let left = |folder: &str| -> Vec<String> {
            open(&root, folder).unwrap().names().unwrap().iter().map(ToString::to_string).collect()
        };
        let with_heads = |all: &[u8]| -> Vec<String> {
            all.iter().flat_map(|n| [name(*n), format!("{}.head", name(*n))]).collect()
        };
        blue.write(&clean(BEFORE.0).unwrap(), &before.as_bytes()[..99], 0o600).unwrap();
        assert!(tidy(&root, &[Digest([5; 32])]).is_err() && left(trees).len() == 9);
        blue.write(&clean(BEFORE.0).unwrap(), before.as_bytes(), 0o600).unwrap();
        tidy(&root, &[Digest([4; 32]), Digest([5; 32])]).unwrap();
        assert_eq!([trees, AHEAD].map(left), [with_heads(&[2, 3, 4]), with_heads(&[5])]);
        tidy(&root, &[]).unwrap();
        assert_eq!([trees, AHEAD, preparing].map(left), [with_heads(&[2, 3]), Vec::new(), with_heads(&[6])]);
    }
}
