//! qb spreads the DNS by itself, its budget blocks no drain, and `qb cluster health` says what a loss would take down.

use anyhow::Result;
use qb_tests::lab::Host;

use crate::ready::await_spread;
use crate::shell::{run, until};

/// Evicts only the DNS pods of the named nodes, within their budget.
const DRAIN: &str = "k drain --pod-selector k8s-app=kube-dns --timeout=300s";

/// A single pod that is tied to h2, and a volume on h3.
const FRAGILE: &str = r#"k apply -f - <<END
---
{apiVersion: v1, kind: List, items: [
  {apiVersion: apps/v1, kind: Deployment, metadata: {name: fragile}, spec: {selector: {matchLabels: {app: fragile}},
    template: {metadata: {labels: {app: fragile}}, spec: {nodeSelector: {kubernetes.io/hostname: h2}, terminationGracePeriodSeconds: 1,
      containers: [{name: main, image: "$(image)", command: [busybox, sleep, "86400"]}]}}}},
  {apiVersion: v1, kind: PersistentVolume, metadata: {name: fragile}, spec: {capacity: {storage: 1Mi}, accessModes: [ReadWriteOnce],
    local: {path: /srv}, nodeAffinity: {required: {nodeSelectorTerms: [
      {matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [h3]}]}]}}}},
  {apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: fragile}, spec: {volumeName: fragile, storageClassName: "",
    accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}}]}
END
k rollout status deployment/fragile --timeout=200s"#;

const NAMED: &str = r#"qb cluster health main | awk '/^If / {node = $2} {print node $0}' | tee /tmp/losses >&2
    grep '^h2  deployment default/fragile has no ready pod on another node' /tmp/losses &&
    grep '^h2  pod default/fragile-.* fits on no other node: node selector' /tmp/losses &&
    grep '^h3  pvc default/fragile ' /tmp/losses &&
    ! grep -e survives -e coredns -e 'control plane' /tmp/losses &&
    qb cluster health main -o json | grep '"survives_one_loss": *false'"#;

/// Checks a cluster of the control plane nodes h1 to h3, and leaves it as it was.
pub(super) fn check(first: &Host) -> Result<()> {
    await_spread(first)?;
    run(first, "workloads that depend on one node", FRAGILE)?;
    run(first, "the last node can be drained", &format!("{DRAIN} h1 h2 h3; k uncordon h1"))?;
    let together = "k -n kube-system get pods -l k8s-app=kube-dns -o wide >/tmp/dns; cat /tmp/dns >&2
        test $(grep -c ' 1/1 .* h1 ' /tmp/dns) = 2";
    until(first, "both DNS pods are on h1", together)?;
    run(first, "the other nodes return", "k uncordon h2 h3")?;
    await_spread(first)?;
    let theirs = "k -n kube-system create pdb theirs --selector=k8s-app=kube-dns --max-unavailable=1";
    run(first, "somebody adds a budget", theirs)?;
    let alone = r#"test "$(k -n kube-system get pdb -o jsonpath='{.items[*].metadata.name}')" = theirs"#;
    until(first, "it replaces that of qb", alone)?;
    run(first, "it is deleted", "k -n kube-system delete pdb theirs")?;
    until(first, "the health names what each loss takes down", NAMED)?;
    run(first, "the workloads are deleted", "k delete deployment/fragile pvc/fragile pv/fragile")?;
    await_spread(first)
}
