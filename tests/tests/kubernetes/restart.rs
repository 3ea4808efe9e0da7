//! A machine of a cluster is shut down and started again: its pods end in order, and others take their place.

use std::time::Duration;

use anyhow::{Result, ensure};
use qb_tests::fleet::Packages;
use qb_tests::lab::{Host, Kind, Lab};

use super::up::{MAIN, command, install, mirror, qb};

/// How long all may take to be well after the boot.
const RECOVERY: Duration = Duration::from_secs(240);
/// A workload that is told before it ends: a pod that is killed runs no hook.
const WORKLOAD: &str = r#"
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      containers:
      - name: web
        image: IMAGE
        command: [busybox, sleep, "100000"]
        lifecycle: {preStop: {exec: {command: [busybox, touch, /host/ended]}}}
        volumeMounts: [{name: host, mountPath: /host}]
      volumes: [{name: host, hostPath: {path: /srv/web, type: DirectoryOrCreate}}]
"#;

fn kubectl(host: &Host, args: &[&str]) -> Result<String> {
    Ok(qb(host, &[&["kubectl", MAIN, "--"], args].concat())?.ended(0)?.stdout)
}

fn story(lab: &Lab, host: &Host) -> Result<()> {
    install(host, &Packages::find()?, &["qb-agent", "qb"])?;
    qb(host, &command(&mirror(lab, host)?))?.ended(0)?;
    let image = "jsonpath={.spec.template.spec.containers[0].image}";
    let image = kubectl(host, &["-n", "kube-system", "get", "deployment", "coredns", "-o", image])?;
    host.write_file("/root/web.yaml", WORKLOAD.replace("IMAGE", &image).as_bytes(), 0o600)?;
    kubectl(host, &["apply", "-f", "/root/web.yaml"])?;
    kubectl(host, &["rollout", "status", "deployment/web", "--timeout=60s"])?;
    let labels = kubectl(host, &["get", "node", "h1", "-o", "jsonpath={.metadata.labels}"])?;
    ensure!(
        !labels.contains("exclude-from-external-load-balancers"),
        "load balancers pass it over: {labels}"
    );

    host.power_off()?;
    lab.boot_again([1])?;
    ensure!(host.shell("ls /srv/web")?.stdout.trim() == "ended", "the pod was killed without a word");
    host.eventually(RECOVERY, "all runs again, and nothing is left of what ended", |host| {
        kubectl(host, &["wait", "--for=condition=Available", "deployment", "--all", "-A", "--timeout=5s"])?;
        let pods = kubectl(host, &["get", "pods", "-A", "--no-headers"])?;
        ensure!(pods.lines().all(|pod| pod.contains(" Running ")), "{pods}");
        let alerts = qb(host, &["alert", "list"])?.ended(0)?.stdout;
        ensure!(!alerts.contains("pod "), "{alerts}");
        Ok(())
    })
}

#[test]
fn pods_end_in_order_when_their_machine_restarts() -> Result<()> {
    let lab = Lab::create("t-restart")?;
    let hosts = lab.boot(1..=1, &Kind::kubernetes())?;
    story(&lab, &hosts[0]).map_err(|e| anyhow::anyhow!("{}\n{e:#}", lab.journals(40)))
}
