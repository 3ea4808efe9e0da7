//! The executor's own identity at the API server: it needs no rights of kubeadm's certificates, and gets its own back.

use anyhow::{Result, anyhow, ensure};
use qb_tests::fleet::{ENTER, Fleet, LATE};
use qb_tests::kubernetes::Version;
use qb_tests::lab::Host;
use qb_tests::releases::{self, Release, Upgrade};

use super::CLUSTER;
use super::shell::run;
use super::up::{MAIN, qb};

/// Gives `apiserver-kubelet-client.crt` the rights that it has since May 2026 (kubernetes/kubernetes#138957), whatever
/// release made the cluster: no group, and a binding that opens kubelets only.
const PRESENT_RIGHTS: &str = r#"cd /etc/kubernetes/pki
    config=$(/var/lib/qb/exec/clusters/main/current/bin/kubeadm kubeconfig user --client-name=kube-apiserver-kubelet-client)
    echo "$config" | sed -n 's/.*client-key-data: //p' | base64 -d >apiserver-kubelet-client.key
    echo "$config" | sed -n 's/.*client-certificate-data: //p' | base64 -d >apiserver-kubelet-client.crt
    k get clusterrolebinding kubeadm:apiserver-kubelet-client || k create clusterrolebinding kubeadm:apiserver-kubelet-client \
        --clusterrole=system:kubelet-api-admin --user=kube-apiserver-kubelet-client
    test "$(k auth can-i list pods -A --as=kube-apiserver-kubelet-client)" = no"#;

/// Leaves the cluster as qb 0.2.0 made it with such a release, and checks that the executor reads it again.
pub(super) fn a_locked_out_cluster_heals(host: &Host) -> Result<()> {
    run(host, "kubeadm's certificate loses its rights", PRESENT_RIGHTS)?;
    let delete = "k delete --ignore-not-found clusterrole,clusterrolebinding qb:system:executor
        systemctl restart qb-exec.service";
    run(host, "the executor has no rights of its own", delete)?;
    host.eventually(LATE, "the executor has its rights again, and reads the cluster", |host| {
        qb(host, &["kubectl", MAIN, "--", "get", "clusterrolebinding", "qb:system:executor"])?.ended(0)?;
        let health = qb(host, &["cluster", "health", MAIN])?.stdout;
        ensure!(health.contains("1 of 1 node"), "{health}");
        Ok(())
    })
}

/// Whether the agents of `release` get 403 from a cluster of the Kubernetes version under test.
pub(super) fn is_locked_out(release: &Release) -> Result<bool> {
    Ok(["0.1.0", "0.2.0"].contains(&release.version.as_str()) && Version::first()? >= "v1.36.2".parse()?)
}

fn upgrade_locked_out(fleet: &mut Fleet, nodes: &[Host], new: &Release) -> Result<()> {
    let first = &nodes[0];
    fleet.create_kubernetes(CLUSTER, &[])?;
    fleet.order(&["cluster", "attach", CLUSTER, "--control-plane", &first.name()])?;
    first.eventually(ENTER, "the old agent is locked out", |first| {
        let waiting = fleet.local(first, &format!("/clusters/{CLUSTER}"))?["waiting_on"]["text"].to_string();
        ensure!(waiting.contains("403 Forbidden"), "it waits on {waiting}");
        Ok(())
    })?;
    fleet.upgrade_to(new, nodes)?;
    fleet.await_kubernetes(first, CLUSTER, &[2])?;
    fleet.order(&["cluster", "attach", CLUSTER, &nodes[1].name()])?;
    fleet.await_kubernetes(first, CLUSTER, &[2, 3])?;
    fleet.await_nodes(first, CLUSTER, &[2, 3], Version::first()?)
}

#[test]
fn new_agents_heal_a_locked_out_cluster() -> Result<()> {
    let Some(Upgrade { old, new }) = releases::upgrade()? else { return Ok(()) };
    if !is_locked_out(&old)? {
        qb_tests::skipped(&format!("Kubernetes {} does not lock out qb {}", Version::first()?, old.version));
        return Ok(());
    }
    let (mut fleet, nodes) = Fleet::of_kubernetes_by(&old, "t-locked", "lyon", 2..=3)?;
    upgrade_locked_out(&mut fleet, &nodes, &new).map_err(|e| anyhow!("{}\n{e:#}", fleet.journals()))
}
