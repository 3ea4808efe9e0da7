//! The executor's own identity at the API server: it needs no rights of kubeadm's certificates, and gets its own back.

use anyhow::{Result, ensure};
use qb_tests::fleet::LATE;
use qb_tests::lab::Host;

use super::care::run;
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
