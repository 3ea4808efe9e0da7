//! Orders that replace pods of the control plane, on a node whose kubelet has not reached an API server since its start.
//! Such a kubelet ignores changed and removed manifests.

use anyhow::Result;
use qb_tests::lab::Host;

use crate::ready::on_machines;
use crate::shell::{run, until};

/// Restarts the kubelet, and waits until it has taken up the present manifest of the API server.
fn restart_kubelet(host: &Host) -> Result<()> {
    run(host, "the kubelet restarts", "systemctl restart kubelet")?;
    let log = "journalctl _SYSTEMD_INVOCATION_ID=$(systemctl show -p InvocationID --value kubelet)";
    until(host, "it has read the manifests", &format!("{log} | grep -q 'for volume.*kube-apiserver-h1'"))
}

/// Starts a pod beside the control plane, in the host's network, whose container is named as a part. Its process is named
/// `kube-controller`, and has its id in `/tmp/workload`.
fn start_workload(host: &Host, part: &str) -> Result<()> {
    let pod = format!(
        r#"k -n kube-system run {part} --image=$(image) --overrides='{{"spec":{{"nodeName":"h1","hostNetwork":true}}}}' \
            --command -- busybox sh -c 'printf kube-controller >/proc/self/comm; busybox sleep 9999; exit 1'"#
    );
    run(host, "a workload looks like a part", &pod)?;
    until(
        host,
        "it runs",
        "pgrep -f '^busybox sh -c printf' >/tmp/workload && grep kube /proc/$(cat /tmp/workload)/comm",
    )
}

#[test]
fn a_cluster_comes_back_from_a_damaged_store() -> Result<()> {
    on_machines("t-damaged-store", 2, |_, hosts| {
        let first = &hosts[0];
        start_workload(first, "etcd")?;
        let damage = "k create configmap before; qb cluster backup main --yes; k create configmap after
            db=/var/lib/etcd/member/snap/db; rm $db; yes | head -c 65536 >$db; pkill -KILL -x 'etcd.*|kube-apiserver|kube-scheduler'";
        run(first, "etcd's database is damaged", damage)?;
        restart_kubelet(first)?;
        // One that has never held the lease does not end by itself.
        until(first, "the scheduler runs again", "pgrep -x kube-scheduler")?;
        let restore = r#"record=$own/backups/$(ls $own/backups | tail -n 1)/record.json
            qb cluster restore main $(sed 's/.*"digest":"\([^"]*\)".*/\1/' $record) --confirm main
            k get configmap before; fails 1 NotFound k get configmap after; journalctl | grep 'killing kube-scheduler'"#;
        run(first, "the backup is restored", restore)?;
        run(first, "the workload was left alone", "kill -0 $(cat /tmp/workload)")
    })
}

#[test]
fn the_api_server_comes_back_when_an_option_is_taken_back() -> Result<()> {
    on_machines("t-bad-option", 2, |_, hosts| {
        let first = &hosts[0];
        // The server cannot open its log.
        let order =
            "mkdir -p /var/log/kubernetes/audit.log; qb cluster set main audit-log=on --yes --no-wait";
        run(first, "the order", order)?;
        until(first, "the new server fails", "grep -rq 'is a directory' /var/log/pods/*kube-apiserver*")?;
        restart_kubelet(first)?;
        let is_back = "! grep -q audit-log /etc/kubernetes/manifests/kube-apiserver.yaml";
        until(first, "the old manifest is back", is_back)?;
        until(first, "the old server is back", "k get --raw /readyz")
    })
}

#[test]
fn a_node_is_administered_before_its_kubelet_reaches_the_api() -> Result<()> {
    on_machines("t-early-option", 2, |_, hosts| {
        let first = &hosts[0];
        start_workload(first, "kube-apiserver")?;
        let file = "/etc/kubernetes/kubelet.conf";
        let cut = format!("sed -i.good 's|server: .*|server: https://127.0.0.1:1|' {file}");
        run(first, "the next kubelet has no API server", &cut)?;
        restart_kubelet(first)?;
        let order = format!(
            "mv {file}.good {file}; qb cluster set main profiling=off --yes
            test $(pgrep -cf '^[^ ]*kube-.* --profiling=false') = 3; journalctl | grep 'restarting the kubelet, which'"
        );
        run(first, "all three pods are replaced", &order)?;
        run(first, "the workload was left alone", "kill -0 $(cat /tmp/workload)")
    })
}
