//! A cluster with one virtual worker, and the steps that tests share.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use qb_tests::fleet::{Fleet, LATE};
use qb_tests::kubernetes::Version;
use qb_tests::lab::{Host, Kind, Lab, Vm};

pub(super) const CLUSTER: &str = "c1";
/// The cluster's directory on a node.
pub(super) const DIR: &str = "/var/lib/qb/exec/clusters/c1";
/// Time limit for one step of a test.
pub(super) const STEP: Duration = Duration::from_secs(1800);

/// Switches periodic writeback off, so that a power cut loses everything that no program synced.
const NO_WRITEBACK: &str = "echo 'vm.dirty_writeback_centisecs = 0' >/etc/sysctl.d/lab.conf
    sysctl -p /etc/sysctl.d/lab.conf";

pub(super) struct Site {
    pub fleet: Fleet,
    /// h2, the control plane node.
    pub control: Host,
    /// h3, the virtual machine.
    pub worker: Host,
}

/// Runs a step and prints how long it took.
pub(super) fn timed(what: &str, step: impl FnOnce() -> Result<()>) -> Result<()> {
    let begun = Instant::now();
    step().context(what.to_owned())?;
    eprintln!("{what:>50}: {:4} s", begun.elapsed().as_secs());
    Ok(())
}

impl Site {
    /// Orders a cluster of one node, boots the virtual machine meanwhile, and runs a test with both.
    pub(super) fn run(lab: &str, vm: &Vm, test: impl FnOnce(&Self) -> Result<()>) -> Result<()> {
        Lab::open(lab)?.prepare_vm(&Kind::kubernetes(), vm)?;
        let (fleet, mut nodes) = Fleet::of_kubernetes(lab, "lyon", 2..=2)?;
        fleet.create_kubernetes(CLUSTER, &[])?;
        fleet.order(&["cluster", "attach", CLUSTER, "--control-plane", "h2"])?;
        let worker = fleet.lab.boot_vm([3], &Kind::kubernetes(), vm)?.remove(0);
        worker.shell(NO_WRITEBACK)?;
        // As on the fleet's other hosts, without the minutes that update-ca-certificates takes under emulation.
        worker.write_file("/etc/ssl/certs/ca-certificates.crt", fleet.issuer.pem().as_bytes(), 0o644)?;
        worker.write_file("/etc/qb/agent.toml", b"relay_outer_tls = \"system\"\n", 0o644)?;
        let site = Self { fleet, control: nodes.remove(0), worker };
        test(&site).map_err(|e| {
            anyhow::anyhow!("{}\n{}\n{e:#}", site.fleet.journals(), site.fleet.kubernetes_journals(CLUSTER))
        })
    }

    /// Waits for a condition, with pauses that leave the processor to the virtual machine.
    pub(super) fn until(&self, what: &str, check: impl Fn() -> Result<()>) -> Result<()> {
        self.worker.eventually(STEP, what, |_| check())
    }

    pub(super) fn kubectl(&self, args: &[&str]) -> Result<String> {
        Ok(self.control.kubectl(CLUSTER, args)?.ended(0)?.stdout)
    }

    /// Waits for the control plane, and orders a pod for every node.
    pub(super) fn await_control_plane(&self) -> Result<()> {
        self.fleet.await_kubernetes(&self.control, CLUSTER, &[2])?;
        self.fleet.deploy_web(&self.control, CLUSTER)
    }

    /// Lets the worker into the site.
    pub(super) fn authorize(&self) -> Result<()> {
        self.until("it knocks", || self.fleet.await_knocks(&[3]).map(drop))?;
        let fingerprint = self.worker.id()?.fingerprint;
        self.fleet.far(&["node", "authorize", &fingerprint, "-y"])?.ended(0)?;
        // rpm and this test do not sync what they wrote.
        self.worker.ok(&["sync"]).map(drop)
    }

    /// Orders the worker's attach, once its preflight passes.
    pub(super) fn attach(&self) -> Result<()> {
        let attach = ["cluster", "attach", CLUSTER, "h3"];
        self.worker.eventually(LATE * 4, "preflight passes", |_| {
            self.fleet.far(&[&attach[..], &["--plan"]].concat())?.ended(0)
        })?;
        self.fleet.order(&attach)
    }

    /// Cuts the worker's power as soon as a condition of the shell holds on it, and boots it again.
    pub(super) fn cut_power(&self, what: &str, condition: &str) -> Result<()> {
        timed(&format!("a power cut {what}"), || {
            let wait = format!("until {condition}; do sleep 0.5; done");
            // Limits count tenfold on a virtual machine.
            self.worker.exec_within(STEP / 10, &["sh", "-c", &wait])?.ended(0)?;
            self.worker.kill()?;
            self.fleet.lab.boot_again([3]).map(drop)
        })
    }

    /// Runs a script in the worker's pod, and returns its output.
    pub(super) fn in_pod(&self, script: &str) -> Result<String> {
        let pod = self.kubectl(&[
            "get",
            "pod",
            "-l",
            "app=web",
            "--field-selector=spec.nodeName=h3",
            "-o",
            "name",
        ])?;
        self.kubectl(&["exec", pod.trim(), "--", "busybox", "sh", "-ec", script])
    }

    /// Waits until the worker runs this version in its present boot, and its pod reaches a Service by name.
    pub(super) fn await_pod(&self, version: Version) -> Result<()> {
        let boot = self.worker.ok(&["cat", "/proc/sys/kernel/random/boot_id"])?.stdout;
        let node = "jsonpath={.status.nodeInfo.kubeletVersion} {.status.nodeInfo.bootID}";
        self.until("the kubelet reports", || {
            let reported = self.kubectl(&["get", "node", "h3", "-o", node])?;
            ensure!(reported == format!("{version} {}", boot.trim()), "it reports {reported}");
            Ok(())
        })?;
        self.until("a pod reaches a Service by name", || {
            self.in_pod("busybox timeout 10 wget -q -O - http://web.default.svc.cluster.local/").map(drop)
        })?;
        self.until("the cluster is ready", || {
            self.fleet.await_ready_within(Duration::ZERO, &self.control, CLUSTER, &[2, 3]).map(drop)
        })
    }

    /// Waits until the last maintenance of the worker has ended, and expects success.
    pub(super) fn await_update(&self) -> Result<()> {
        let ended = self.worker.eventually(STEP, "the update ends", |_| {
            let list = self.fleet.near(2, &["node", "maintenance"])?.stdout;
            ensure!(list.split_whitespace().any(|word| word == "done" || word == "failed"), "{list}");
            Ok(list)
        })?;
        ensure!(!ended.contains("failed"), "{ended}");
        Ok(())
    }
}
