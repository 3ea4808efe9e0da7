//! Drains that would never end, or end too early, on a cluster of two machines.

use anyhow::Result;
use qb_tests::lab::{Host, Lab};

use super::shell::{comes_back, run, until};

/// `app NAME FIELDS [VOLUME]` makes a Deployment that runs on h2 only, with more fields for its pod. Its pods are ready unless
/// /run/unready exists there. `pod NAME` prints the names of its pods, and `cordon` is empty unless h2 is cordoned.
const APPS: &str = r#"app() { k apply -f - <<END
{apiVersion: apps/v1, kind: Deployment, metadata: {name: $1}, spec: {selector: {matchLabels: {app: $1}},
  template: {metadata: {labels: {app: $1}}, spec: {nodeSelector: {kubernetes.io/hostname: h2}, $2
    volumes: [{name: run, hostPath: {path: /run}}${3:+, $3}],
    containers: [{name: app, image: "$(image)", volumeMounts: [{name: run, mountPath: /host}],
      readinessProbe: {exec: {command: [sh, -c, "test ! -e /host/unready"]}, periodSeconds: 1, timeoutSeconds: 20},
      command: [sh, -c, "trap exit TERM; busybox sleep 86400 & wait"]}]}}}}
END
        k rollout status deployment/$1 --timeout=200s; }
    pod() { k get pod -l app=$1 -o jsonpath='{.items[*].metadata.name}'; }
    cordon() { k get node h2 -o jsonpath={.spec.unschedulable}; }
"#;

pub(super) fn with_apps(script: &str) -> String {
    format!("{APPS}{script}")
}

fn blocked(first: &Host) -> Result<()> {
    until(
        first,
        "nodes may read budgets",
        "k auth can-i list pdb -A --as system:node:h2 --as-group system:nodes",
    )?;
    let script = r#"app web ''; app db ''; before=$(pod web); k create pdb db --selector=app=db --min-available=1
        k wait pdb/db --for=jsonpath={.status.expectedPods}=1
        fails 1 "default/$(pod db) (budget db) has a disruption budget that never allows an eviction; add replicas" qb node drain h2 -y
        test "$(pod web)" = "$before"; test -z "$(cordon)"
        qb node halt m1 -y; k delete pdb/db deployment/db"#;
    run(first, "a blocked drain evicts nothing", &with_apps(script))
}

fn tolerant(first: &Host) -> Result<()> {
    let script = r#"app always 'tolerations: [{operator: Exists}],'; before=$(pod always)
        qb node drain h2 -y; k rollout status deployment/always --timeout=200s; test "$(pod always)" != "$before"
        test $(k get events -o name --field-selector reason=Scheduled | grep -c /always-) -le 2
        k delete deployment always; qb node uncordon h2 -y; k rollout status deployment/web --timeout=200s"#;
    run(first, "a tolerant pod is evicted once", &with_apps(script))
}

fn replacements(lab: &Lab, first: &Host, second: &Host) -> Result<()> {
    second.shell("echo 'f /run/unready' >/etc/tmpfiles.d/unready.conf")?;
    first.shell("qb node reboot h2 -y --no-wait")?;
    comes_back(lab, second)?;
    let waits = r#"qb node maintenance | grep 'returning .*default/replicasets/web-.*(0 of 1 ready)'; test -z "$(cordon)""#;
    until(first, "the reboot waits for the replacement", &with_apps(waits))?;
    second.shell("rm /etc/tmpfiles.d/unready.conf /run/unready")?;
    until(first, "the reboot is done", "qb node maintenance | grep -E 'reboot +h2 .*done +restarted$'")
}

fn detach(first: &Host) -> Result<()> {
    let order = "app cache '' '{name: data, emptyDir: {}}'; pod web >/tmp/web; qb cluster detach main h2 -y --no-wait";
    run(first, "a detach is ordered", &with_apps(order))?;
    let named = r#"qb cluster show main >/tmp/shown; grep "cannot drain h2: .*default/$(pod cache).* uses an emptyDir" /tmp/shown
        grep 'qb cluster detach main h2 --delete-emptydir-data' /tmp/shown; test -z "$(cordon)""#;
    until(first, "the pod is named, and the cordon lifted", &with_apps(named))?;
    let remedy =
        r#"test "$(pod web)" = "$(cat /tmp/web)"; qb cluster detach main h2 --delete-emptydir-data -y"#;
    run(first, "the remedy", &with_apps(remedy))?;
    until(first, "the node has left", "fails 1 NotFound k get node h2; qb node list | grep -E 'h2 .*pool'")
}

#[test]
fn a_drain_evicts_each_pod_once_or_none() -> Result<()> {
    super::ready::on_machines("t-drain", 2, |lab, hosts| {
        let [first, second] = hosts else { unreachable!("two hosts") };
        blocked(first)?;
        tolerant(first)?;
        replacements(lab, first, second)?;
        detach(first)
    })
}
