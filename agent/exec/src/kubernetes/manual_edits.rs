//! Keeps manual edits and the cluster's options through `kubeadm upgrade`: see [`qb_drivers::kubeadm::manual_edits`].
//!
//! The edited files are read from the state that was saved for a rollback, so an interrupted upgrade finds the same edits.

use std::time::Duration;

use qb_drivers::RelPath;
use qb_drivers::groups::files::options_besides;
use qb_drivers::host_step::Kubeadm;
use qb_drivers::kubeadm::manual_edits::{self, Manifests, ManualEdits};

use super::api::kubectl;
use super::containers::ctr;
use super::kubeadm::{MANIFESTS, PARTS};
use super::kubelet;
use crate::config::groups;
use crate::config::options::stored::{read, stored, write};
use crate::host::Host;
use crate::host::files::{CURRENT, rel_path};
use crate::host::programs::Call;
use crate::lifecycle::rollback::{file_before, tree_before};
use crate::service::progress::StepError;

/// The folder of patches for kubeadm, in the cluster's directory.
const PATCHES: &str = "options-patches";
/// The root directory of a kubeadm that only writes manifests, in the cluster's directory.
const SCRATCH: &str = "kubeadm-scratch";
/// The same for a plan, which may be made while an upgrade runs.
const PLAN_SCRATCH: &str = "kubeadm-plan-scratch";
/// The folders that some version of kubeadm mounts into pods if the host has them.
const CERTIFICATE_DIRS: [&str; 6] = [
    "etc/ca-certificates",
    "etc/pki",
    "etc/pki/ca-trust",
    "etc/pki/tls/certs",
    "usr/local/share/ca-certificates",
    "usr/share/ca-certificates",
];
/// How long the API may refuse: the node before this one has just restarted its server.
const API_LIMIT: Duration = Duration::from_secs(90);
const API_PAUSE: Duration = Duration::from_secs(3);
const REMEDY: &str = "`qb node logs NODE qb-host-order` shows more";

/// The patches of one upgrade.
#[derive(Default)]
pub(super) struct Patches {
    /// Their folder in the cluster's directory; none if there are none.
    pub(super) folder: Option<RelPath>,
    /// For each edited manifest, its pod and the names of the edits.
    pub(super) edits: Vec<String>,
}

fn manifest_path(pod: &str) -> String {
    format!("{MANIFESTS}/{pod}.yaml")
}

fn cannot_keep(path: &str, why: &str) -> StepError {
    StepError::new(format!("cannot keep the manual edits of /{path}: {why}"), REMEDY)
}

/// Writes the patches for the upgrade `run`. etcd gets one only if kubeadm `upgrades_etcd`.
///
/// # Errors
/// The edits cannot be determined, or the new version lacks a flag that was set by hand. Nothing that runs has changed then.
pub(super) async fn write_patches(
    host: &Host,
    run: &Kubeadm,
    upgrades_etcd: bool,
) -> Result<Patches, StepError> {
    let (folder, disk) = (rel_path(PATCHES)?, |e| StepError::disk(PATCHES, &e));
    host.dir.remove_tree(&folder).map_err(disk)?;
    let (mut patches, server_path) = (Patches::default(), manifest_path("kube-apiserver"));
    let Some(tree) = &run.tree else { return Ok(patches) };
    let Some(server) = file_before(host, tree, &server_path)? else { return Ok(patches) };
    host.status.set("looking for manual edits of the manifests");
    let old_tree = tree_before(host, tree)?;
    let old_version = kubelet::version_in(host, Some(&old_tree)).await?;
    let (cluster, name) = (cluster_configuration(host, API_LIMIT).await?, kubelet::node_name().await?);
    let [old, new] = manual_edits::configurations(&cluster, &server, &name, (&old_version, &run.version))
        .map_err(|why| cannot_keep(&server_path, &why))?;
    let old = render(host, Some(&old_tree), SCRATCH, &old).await?;
    let new = render(host, Some(tree), SCRATCH, &new).await?;
    let options = stored(&host.dir)?.unwrap_or_default();
    for (pod, (base, new)) in PARTS.into_iter().zip(old.iter().zip(&new)) {
        if pod == "etcd" && !upgrades_etcd {
            continue;
        }
        let path = manifest_path(pod);
        let live = file_before(host, tree, &path)?.ok_or_else(|| StepError::damaged(format!("/{path}")))?;
        let kept = manual_edits::manifest(pod, Manifests { base, live: &live, new }, &options)
            .map_err(|why| cannot_keep(&path, &why))?;
        check_flags(host, pod, &kept).await?;
        if !kept.names.is_empty() {
            eprintln!("keeping the manual edits of /{path}: {}", kept.names.join(", "));
            patches.edits.push(format!("{pod} {}", kept.names.join(" ")));
        }
        if let Some(patch) = kept.patch {
            // kubeadm reads the kind of patch from the name, and a `RelPath` cannot have a plus sign.
            let file = host.dir.path().join(PATCHES).join(format!("{pod}+json.json"));
            host.dir.make_dirs(&folder).and_then(|()| std::fs::write(file, patch)).map_err(disk)?;
            patches.folder = Some(folder.clone());
        }
    }
    Ok(patches)
}

/// The lines about this node's manual edits for the plan of an upgrade; none on a worker. Only the present kubeadm runs: the
/// programs of the new version reach a node after the upgrade is signed.
///
/// # Errors
/// The API server does not answer, or a manifest is not one of kubeadm.
pub(crate) async fn preview(host: &Host) -> Result<Vec<String>, StepError> {
    let unreadable = |path: &str, why: String| StepError::new(format!("/{path}: {why}"), "check that file");
    let server_path = manifest_path("kube-apiserver");
    let Some(server) = read(&host.root, &server_path)? else { return Ok(Vec::new()) };
    let (version, name) = (kubelet::version(host).await?, kubelet::node_name().await?);
    let cluster = cluster_configuration(host, Duration::ZERO).await?;
    let [_, configuration] = manual_edits::configurations(&cluster, &server, &name, (&version, &version))
        .map_err(|why| unreadable(&server_path, why))?;
    let written = render(host, None, PLAN_SCRATCH, &configuration).await?;
    let (options, mut lines) = (stored(&host.dir)?.unwrap_or_default(), Vec::new());
    for (pod, written) in PARTS.into_iter().zip(&written) {
        let path = manifest_path(pod);
        let live = read(&host.root, &path)?.ok_or_else(|| StepError::damaged(format!("/{path}")))?;
        let found = manual_edits::preview(&name, pod, (written.as_str(), live.as_str()), &options);
        lines.extend(found.map_err(|why| unreadable(&path, why))?);
    }
    Ok(lines)
}

/// kubeadm's `ClusterConfiguration`, from which it will write the manifests. The API may refuse for as long as `limit`.
async fn cluster_configuration(host: &Host, limit: Duration) -> Result<String, StepError> {
    let get = "get configmap kubeadm-config -n kube-system -o jsonpath={.data.ClusterConfiguration}";
    let mut timer = host.stall_timer(limit);
    loop {
        let output = host.programs.run(kubectl(host, get.split(' '))?).await?;
        if output.is_ok() || limit.is_zero() || timer.check().is_err() {
            let text = output.success("kubectl get configmap kubeadm-config", REMEDY)?;
            return Ok(String::from_utf8_lossy(&text).into_owned());
        }
        tokio::time::sleep(API_PAUSE).await;
    }
}

/// The manifests of [`PARTS`] as the kubeadm of `tree` writes them; none means the selected one. `--rootfs` confines it to the
/// directory `at`.
async fn render(
    host: &Host,
    tree: Option<&RelPath>,
    at: &str,
    configuration: &str,
) -> Result<Vec<String>, StepError> {
    let (scratch, disk) = (rel_path(at)?, |e| StepError::disk(at, &e));
    host.dir.remove_tree(&scratch).map_err(disk)?;
    write(&host.dir, &format!("{at}/kubeadm.yaml"), configuration)?;
    let root = host.dir.sub(&scratch).map_err(disk)?;
    for folder in CERTIFICATE_DIRS.into_iter().filter(|folder| host.root.path().join(folder).exists()) {
        root.make_dirs(&rel_path(folder)?).map_err(disk)?;
    }
    let rootfs = format!("--rootfs={}", root.path().display());
    for phase in ["init phase control-plane all", "init phase etcd local"] {
        let call = Call::tree("kubeadm", phase.split(' ').chain([rootfs.as_str(), "--config=/kubeadm.yaml"]));
        host.programs.run(call.of_tree(tree)).await?.success(&format!("kubeadm {phase}"), REMEDY)?;
    }
    let mut all = Vec::new();
    for path in PARTS.map(manifest_path) {
        let text = read(&root, &path)?.ok_or_else(|| StepError::damaged(format!("{at}/{path}")))?;
        all.push(text.as_str().to_owned());
    }
    host.dir.remove_tree(&scratch).map_err(disk)?;
    Ok(all)
}

/// Has the new program parse the flags that were set by hand, in a container without network or volumes. With a flag that
/// it lacks, the pod would be down for the minutes that kubeadm waits for it.
async fn check_flags(host: &Host, pod: &str, kept: &ManualEdits) -> Result<(), StepError> {
    const CONTAINER: &str = "qb-check-flags";
    if kept.arguments.is_empty() {
        return Ok(());
    }
    // An interrupted check leaves these behind. As a rule there are none, so the exit status does not matter.
    for remove in [&["tasks", "delete", "--force", CONTAINER][..], &["containers", "delete", CONTAINER]] {
        host.programs.run(ctr(remove)).await?;
    }
    let fifos = format!("--fifo-dir={}", host.dir.path().display());
    let mut words = vec!["run", "--rm", "--cgroup=", &fifos, &kept.image, CONTAINER, pod, "--version"];
    words.extend(kept.arguments.iter().map(String::as_str));
    let output = host.programs.run(ctr(&words).max_output(1 << 20)).await?;
    if let Some(refusal) = refusal(&output.tail) {
        let why = format!("{} refuses them ({refusal}); remove that setting from the file", kept.image);
        return Err(cannot_keep(&manifest_path(pod), &why));
    }
    if !output.is_ok() {
        // The image may be one that the kubelet pulls. kubeadm takes back a pod that does not start.
        eprintln!("cannot check the flags of {pod} before the upgrade: {}", output.tail.trim());
    }
    Ok(())
}

/// The words with which a program of Kubernetes, or etcd, refuses a flag or a feature gate.
fn refusal(output: &str) -> Option<&str> {
    let beginnings = [
        "unknown flag: ",
        "flag provided but not defined: ",
        "unrecognized feature gate: ",
        "cannot set feature gate ",
    ];
    let at = beginnings.into_iter().find_map(|beginning| output.find(beginning))?;
    Some(output.get(at..)?.lines().next()?.trim_end_matches(|c: char| !c.is_alphanumeric()))
}

/// Where the kubelet's configuration is recorded as the kubeadm of a tree wrote it, in the cluster's directory.
fn record_path(tree: &str) -> String {
    format!("kubelet-configs/{}", tree.rsplit('/').next().unwrap_or(tree))
}

/// After `init` or `join`: records the kubelet's configuration, so that an upgrade can tell what was edited since.
pub(crate) fn record_kubelet(host: &Host) -> Result<(), StepError> {
    let tree = host.dir.link(&rel_path(CURRENT)?).map_err(|e| StepError::disk(CURRENT, &e))?;
    let Some((tree, text)) = tree.zip(read(&host.root, kubelet::CONFIG)?) else { return Ok(()) };
    write(&host.dir, &record_path(&tree), &text)
}

/// Where kubeadm does not run: what it wrote for the tree `from` stays the base of the kubelet's edits in the tree `to`.
pub(super) fn copy_kubelet_record(host: &Host, from: &RelPath, to: &RelPath) -> Result<(), StepError> {
    let record = read(&host.dir, &record_path(from.as_str()))?;
    record.map_or(Ok(()), |text| write(&host.dir, &record_path(to.as_str()), &text))
}

/// After `upgrade` to `tree`: records the kubelet's new configuration, and applies the edits of the old one and the cluster's options
/// to it. kubeadm takes patches for this file only from 1.25 on.
pub(crate) fn keep_kubelet(host: &Host, tree: &RelPath) -> Result<(), StepError> {
    let Some(new) = read(&host.root, kubelet::CONFIG)? else { return Ok(()) };
    write(&host.dir, &record_path(tree.as_str()), &new)?;
    let Some(live) = file_before(host, tree, kubelet::CONFIG)? else { return Ok(()) };
    let base = read(&host.dir, &record_path(tree_before(host, tree)?.as_str()))?;
    let failed = |why: String| cannot_keep(kubelet::CONFIG, &why);
    let mut edited = None;
    if let Some((text, names)) =
        manual_edits::kubelet(base.as_deref().map(String::as_str), &live, &new).map_err(failed)?
    {
        eprintln!("keeping these fields of /{}: {}", kubelet::CONFIG, names.join(", "));
        edited = Some(text);
    }
    // A node that needs the options to read Secrets gets them while kubeadm joins it. They are in the record then, and are no edits.
    let of_groups = groups::on_host::record_at(&host.dir, groups::on_host::RECORD)?.before;
    let options =
        options_besides(&stored(&host.dir)?.unwrap_or_default(), |name| of_groups.contains_key(name));
    let text = options.kubelet(edited.as_deref().unwrap_or(&new)).map_err(failed)?.or(edited);
    text.map_or(Ok(()), |text| write(&host.root, kubelet::CONFIG, &text))
}

#[cfg(test)]
mod tests {
    use super::refusal;

    #[test]
    fn a_refused_flag_is_named() {
        assert_eq!(refusal("Error: unknown flag: --old\nUsage:"), Some("unknown flag: --old"));
        assert_eq!(
            refusal(r#"err="unrecognized feature gate: Old""#),
            Some("unrecognized feature gate: Old")
        );
        assert_eq!(refusal("Kubernetes v1.34.3"), None);
    }
}
