//! Runs kubeadm. Its input is a configuration file, and no argument is ever secret.

use std::io;
use std::time::Duration;

use qb_drivers::RelPath;
use qb_drivers::host_step::{HostUnit, Kubeadm, KubeadmVerb};

use super::api::{has, kubectl, minor};
use super::kubeadm::{KUBELET_PKI, MANIFESTS, UPGRADED, end_marker, has_joined, sync};
use super::{etcd_upgrade, kubelet, manual_edits};
use crate::host::Host;
use crate::host::files::rel_path;
use crate::host::programs::{Call, Output};
use crate::service::progress::StepError;

/// Directories and files that kubeadm must find complete, or not at all.
const CHECKED_DIRS: [&str; 5] =
    ["etc/kubernetes", "etc/kubernetes/pki", "etc/kubernetes/pki/etcd", MANIFESTS, KUBELET_PKI];
const CHECKED_FILES: [&str; 3] =
    ["var/lib/kubelet/config.yaml", INSTANCE, "var/lib/kubelet/kubeadm-flags.env"];
/// Where the kubelet finds the container runtime. Newer releases of kubeadm write it when they make a node, and merge it
/// into the kubelet's configuration at each upgrade.
const INSTANCE: &str = "var/lib/kubelet/instance-config.yaml";

pub(crate) async fn run(host: &Host, run: &Kubeadm) -> Result<(), StepError> {
    let makes_node =
        matches!(run.verb, KubeadmVerb::Init | KubeadmVerb::JoinControlPlane | KubeadmVerb::JoinWorker);
    if makes_node {
        remove_empty_files(host)?;
        if run.verb == KubeadmVerb::JoinControlPlane
            && let Err(error) = remove_half_joined_member(host).await
        {
            // Without a majority etcd cannot remove a member. The join starts the member instead.
            tracing::warn!("the etcd member of an interrupted join cannot be removed yet: {}", error.text);
        }
        if run.verb == KubeadmVerb::JoinControlPlane && has_joined(host)? {
            // The kubelet never retries a static pod that it rejected, for instance during an earlier join.
            host.units.restart(HostUnit::Kubelet.name()).await?;
        }
    }
    let is_upgrade = matches!(run.verb, KubeadmVerb::UpgradeApply | KubeadmVerb::UpgradeNode);
    if is_upgrade || run.verb == KubeadmVerb::RenewCertificates {
        crate::security::rotation::on_host::drop_bridge(host)?;
    }
    if is_upgrade {
        upgrade_node(host, run).await?;
    } else {
        let own = if makes_node { crate::config::groups::on_host::tainted(host, run)? } else { run.clone() };
        let own = super::keys::make(host, &own).await?;
        let arguments = arguments(host, &super::etcd_join::adapt(host, &own).await?)?;
        check_success(run_program(host, run, &arguments).await?, run.verb)?;
    }
    if makes_node {
        manual_edits::record_kubelet(host)?;
    }
    if run.verb == KubeadmVerb::Init {
        crate::nodes::failover::moves::enable_by_default(host).await?;
    }
    // The kubelet of a worker logs every second that this folder is missing.
    host.root.make_dirs(&rel_path(MANIFESTS)?).map_err(|e| StepError::disk(format!("/{MANIFESTS}"), &e))?;
    // kubeadm does not sync its files.
    sync(host)?;
    let marker = match run.verb {
        KubeadmVerb::Init | KubeadmVerb::JoinControlPlane | KubeadmVerb::JoinWorker => {
            Some((end_marker(run.verb), String::new()))
        }
        KubeadmVerb::UpgradeApply | KubeadmVerb::UpgradeNode => Some((UPGRADED, format!("v{}", run.version))),
        KubeadmVerb::RenewCertificates => None,
    };
    if let Some((name, content)) = marker {
        host.dir.write(&rel_path(name)?, content.as_bytes(), 0o600).map_err(|e| StepError::disk(name, &e))?;
    }
    Ok(())
}

/// Runs `kubeadm upgrade`, unless the node has that version already.
async fn upgrade_node(host: &Host, run: &Kubeadm) -> Result<(), StepError> {
    if super::upgrade_components::replace_kubeadm(host, run).await? {
        return Ok(());
    }
    let upgrades_etcd = etcd_upgrade::is_allowed(host, run).await?;
    let Some(error) = upgrade(host, run, upgrades_etcd).await? else { return Ok(()) };
    eprintln!("kubeadm runs again once the kubelet has created the mirror pod of its API server");
    if !await_mirror_pod(host).await? {
        return Err(error);
    }
    // etcd is done. Its new patch release must not let this member alone take the next minor version.
    upgrade(host, run, false).await?.map_or(Ok(()), Err)
}

/// Waits until the API lists this node's API server. If the kubelet could not create that mirror pod, it tries again at
/// its next sync, after up to 90 seconds.
async fn await_mirror_pod(host: &Host) -> Result<bool, StepError> {
    const LIMIT: Duration = Duration::from_secs(180);
    const PAUSE: Duration = Duration::from_secs(2);
    let of_node = format!("--field-selector=spec.nodeName={}", kubelet::node_name().await?);
    // kubeadm looks for it by this label.
    let list = ["get", "pods", "-nkube-system", "-lcomponent=kube-apiserver", &of_node, "-oname"];
    let begun = tokio::time::Instant::now();
    while begun.elapsed() < LIMIT {
        if !host.programs.run(kubectl(host, list)?).await?.stdout.is_empty() {
            return Ok(true);
        }
        tokio::time::sleep(PAUSE).await;
    }
    Ok(false)
}

/// Upgrades this node, which may be repeated. Returns kubeadm's error as a value if it replaced all manifests and then did
/// not find the mirror pod of the API server, which it looks for only once.
async fn upgrade(host: &Host, run: &Kubeadm, upgrades_etcd: bool) -> Result<Option<StepError>, StepError> {
    const NO_MIRROR_POD: &str =
        "failed to determine whether all the control plane instances have been upgraded";
    fill_instance_file(host)?;
    super::runtime_socket::annotate(host, run, INSTANCE).await?;
    let manual_edits::Patches { folder, edits } =
        manual_edits::write_patches(host, run, upgrades_etcd).await?;
    let mut arguments = arguments(host, &Kubeadm { patches: folder, ..run.clone() })?;
    arguments.push(format!("--etcd-upgrade={upgrades_etcd}"));
    if crate::lifecycle::adoption::is_adopted(&host.dir) {
        arguments.push("--certificate-renewal=false".to_owned());
    }
    let kubeadm = run_program(host, run, &arguments);
    let output = super::upgrade_restarts::beside(host, run, upgrades_etcd, kubeadm).await?;
    if !output.is_ok() && output.tail.contains(NO_MIRROR_POD) {
        return Ok(check_success(output, run.verb).err());
    }
    check_success(output, run.verb).map_err(|mut error| {
        // One of them may be why a pod did not start.
        if !edits.is_empty() {
            error.text = format!("with the manual edits of {}, {}", edits.join(", "), error.text);
        }
        error
    })?;
    run.tree.iter().try_for_each(|tree| manual_edits::keep_kubelet(host, tree))?;
    kubelet::drop_cgroup_driver(host, &run.version)?;
    if run.verb == KubeadmVerb::UpgradeApply {
        kubelet::drop_shared_cgroup_driver(host, &run.version).await?;
    }
    etcd_upgrade::finish(host, run).await.map(|()| None)
}

/// Turns a failed run into an error with kubeadm's own message. The journal gets the progress lines before it, too.
fn check_success(mut output: Output, verb: KubeadmVerb) -> Result<(), StepError> {
    if !output.is_ok() {
        eprintln!("{}", output.tail);
        output.tail = error_lines(&output.tail);
    }
    let remedy = "it is tried again from where it stopped; `qb node logs NODE kubelet` shows more";
    output.success(&format!("kubeadm {}", subcommand(verb)), remedy).map(drop)
}

/// kubeadm's output from its first error on; all of it if no line is marked as one.
fn error_lines(output: &str) -> String {
    let is_error =
        |line: &str| line.starts_with("error") || line.contains("[ERROR ") || line.contains("FATAL");
    let lines = output.lines().skip(output.lines().position(is_error).unwrap_or(0));
    // These advise flags of kubeadm, which users cannot pass.
    let lines =
        lines.filter(|line| !line.contains("--v=5") && !line.contains("--ignore-preflight-errors=..."));
    lines.collect::<Vec<_>>().join("\n")
}

/// The new kubelet of the node before this one starts its API server anew, which refuses everybody for some seconds. An
/// upgrade that could not even read its configuration has changed nothing, and waits instead of being taken back.
async fn run_program(host: &Host, run: &Kubeadm, arguments: &[String]) -> Result<Output, StepError> {
    const PATIENCE: Duration = Duration::from_secs(90);
    const PAUSE: Duration = Duration::from_secs(3);
    let begun = tokio::time::Instant::now();
    loop {
        let call = Call::tree("kubeadm", arguments).of_tree(run.tree.as_ref());
        let call = call.limit(Duration::from_secs(run.limit_s.into())).max_output(1 << 20).show_output();
        let output = host.programs.run(call).await?;
        let is_early = run.verb == KubeadmVerb::UpgradeNode
            && output.tail.contains("unable to fetch the kubeadm-config");
        if output.is_ok() || !is_early || begun.elapsed() >= PATIENCE {
            return Ok(output);
        }
        tokio::time::sleep(PAUSE).await;
    }
}

fn subcommand(verb: KubeadmVerb) -> &'static str {
    match verb {
        KubeadmVerb::Init => "init",
        KubeadmVerb::JoinControlPlane | KubeadmVerb::JoinWorker => "join",
        KubeadmVerb::UpgradeApply => "upgrade apply",
        KubeadmVerb::UpgradeNode => "upgrade node",
        KubeadmVerb::RenewCertificates => "certs renew all",
    }
}

fn arguments(host: &Host, run: &Kubeadm) -> Result<Vec<String>, StepError> {
    let mut all: Vec<String> = subcommand(run.verb).split(' ').map(str::to_owned).collect();
    if run.verb == KubeadmVerb::UpgradeApply {
        all.extend([format!("v{}", run.version), "--yes".to_owned()]);
    }
    let mut skip = run.skip_phases.clone();
    if run.verb == KubeadmVerb::JoinControlPlane && has_joined(host)? {
        // An earlier join registered the kubelet already. kubeadm refuses to do that twice, but the later phases have
        // to run.
        skip.push("kubelet-start".to_owned());
    }
    if let Some(config) = &run.config {
        all.push(format!("--config={}", host.dir.path().join(config.as_str()).display()));
    }
    if let Some(patches) = &run.patches {
        let flag = if minor(&run.version) <= 21 { "--experimental-patches" } else { "--patches" };
        all.push(format!("{flag}={}", host.dir.path().join(patches.as_str()).display()));
    }
    for (flag, values) in [("--ignore-preflight-errors", &run.ignore), ("--skip-phases", &skip)] {
        if !values.is_empty() {
            all.push(format!("{flag}={}", values.join(",")));
        }
    }
    Ok(all)
}

/// Removes empty files, which a power cut leaves: kubeadm would use them.
fn remove_empty_files(host: &Host) -> Result<(), StepError> {
    let error = |path: &str, e: io::Error| StepError::disk(format!("/{path}"), &e);
    let mut all: Vec<RelPath> = Vec::new();
    for folder in CHECKED_DIRS {
        let names = match host.root.sub(&rel_path(folder)?) {
            Err(e) if e.kind() == io::ErrorKind::NotFound => continue,
            dir => dir.and_then(|dir| dir.names()).map_err(|e| error(folder, e))?,
        };
        for name in names {
            all.push(rel_path(&format!("{folder}/{name}"))?);
        }
    }
    for path in CHECKED_FILES {
        all.push(rel_path(path)?);
    }
    for path in all {
        // Directories and links are not files: they stay.
        let Ok(Some(file)) = host.root.file(&path) else { continue };
        if file.metadata().is_ok_and(|meta| meta.len() == 0) {
            tracing::warn!("/{path} was empty, as after a power cut, and is removed");
            host.root.remove(&path).map_err(|e| error(path.as_str(), e))?;
        }
    }
    Ok(())
}

/// Writes [`INSTANCE`] again if it is empty: after an upgrade with an empty one, the kubelet would look for a container
/// runtime elsewhere.
fn fill_instance_file(host: &Host) -> Result<(), StepError> {
    let (at, error) = (rel_path(INSTANCE)?, |e| StepError::disk(format!("/{INSTANCE}"), &e));
    let size = host.root.file(&at).and_then(|file| file.map(|f| f.metadata().map(|m| m.len())).transpose());
    if size.map_err(error)? != Some(0) {
        return Ok(());
    }
    let text = format!(
        "containerRuntimeEndpoint: \"unix://{}\"\n",
        crate::lifecycle::adoption::runtime_socket(&host.dir)?
    );
    host.root.write(&at, text.as_bytes(), 0o644).map_err(error)
}

/// Removes the etcd member of a join that was interrupted before its manifest was written. The member would never
/// start, but count for the majority.
async fn remove_half_joined_member(host: &Host) -> Result<(), StepError> {
    if has(host, &format!("{MANIFESTS}/etcd.yaml"))? {
        return Ok(());
    }
    super::etcd::remove_unstarted_own(host).await
}

#[cfg(test)]
mod tests {
    use super::error_lines;

    #[test]
    fn an_error_begins_with_its_cause() {
        let output = "[upgrade] Reading\nW0101 a warning\nerror: no room\non /var\nfor a trace use --v=5\n";
        assert_eq!(error_lines(output), "error: no room\non /var");
        assert_eq!(error_lines("[upgrade] Reading\nno room"), "[upgrade] Reading\nno room");
    }
}
