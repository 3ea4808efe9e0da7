//! A site of five hosts without a relay, as `qb up` and its invitation make one. `qb` and the owner's key are on the first host.

use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};

use crate::binaries::Binaries;
use crate::fleet::{ENTER, Packages};
use crate::kubernetes::{TOOLS, Version, ensure_folder};
use crate::lab::{Host, Kind, Lab};

/// The bundles of [`Version::first`] and [`Version::second`], on the first host. The site has the first one.
pub(super) const BUNDLES: [&str; 2] = ["/root/first.qbb", "/root/second.qbb"];
/// Pause between two checks of what is awaited. Without it, kubectl takes one of the cluster's cores.
const POLL_PAUSE: Duration = Duration::from_millis(250);

/// The hosts h1 to h5, all authorized.
pub(super) struct Site {
    pub(super) lab: Lab,
    pub(super) hosts: Vec<Host>,
}

/// Runs a script with [`TOOLS`] until its first failing command, and returns what it printed.
pub(super) fn run(host: &Host, script: &str) -> Result<String> {
    Ok(host.exec_within(ENTER * 2, &["sh", "-euc", &format!("{TOOLS}{script}")])?.ended(0)?.stdout)
}

/// How long [`run`] takes.
pub(super) fn timed(host: &Host, script: &str) -> Result<Duration> {
    let begun = Instant::now();
    run(host, script)?;
    Ok(begun.elapsed())
}

/// Repeats a script until it succeeds, and returns what it printed then.
pub(super) fn until(host: &Host, what: &str, script: &str) -> Result<String> {
    host.eventually(ENTER, what, |host| run(host, script).inspect_err(|_| std::thread::sleep(POLL_PAUSE)))
}

impl Site {
    /// A new site, or with `QB_LAB_REUSE=NAME` the one that a run with `QB_LAB_KEEP=1` left.
    pub(super) fn open() -> Result<Self> {
        if let Ok(kept) = std::env::var("QB_LAB_REUSE") {
            let lab = Lab::open(&kept)?;
            return Ok(Self { hosts: lab.hosts(), lab });
        }
        let lab = Lab::create("bench-waits")?;
        let site = Self { hosts: lab.boot(1..=5, &Kind::kubernetes())?, lab };
        site.found().map_err(|e| anyhow::anyhow!("{}\n{e:#}", site.lab.journals(20)))?;
        Ok(site)
    }

    /// The host with `qb`. It is a control plane node of every cluster.
    pub(super) fn first(&self) -> &Host {
        &self.hosts[0]
    }

    fn found(&self) -> Result<()> {
        let packages = Packages::find()?;
        let install = |host: &Host, name: &str| {
            host.push(&packages.deb(name)?, "/root/package.deb")?;
            host.apt_install("/root/package.deb")
        };
        self.hosts.iter().try_for_each(|host| install(host, "qb-agent"))?;
        install(self.first(), "qb")?;
        self.build_bundles()?;
        let said = run(self.first(), &format!("qb up --bundle {} --yes", BUNDLES[0]))?;
        let line = said.lines().find(|line| line.contains("qb-agent join")).context("no invitation")?;
        for host in &self.hosts[1..] {
            host.shell(&line.replace("sudo ", ""))?;
        }
        until(self.first(), "all machines are in the pool", "qb cluster attach main -n 4 --plan")?;
        run(self.first(), "qb node authorize h2 h3 h4 h5 -y").map(drop)
    }

    fn build_bundles(&self) -> Result<()> {
        let (dir, program) = (tempfile::Builder::new().prefix("qb-bench-").tempdir()?, Binaries::find()?.qb);
        let qb = |args: &[&str]| {
            let mut command = Command::new(&program);
            let ran =
                command.args(args).current_dir(&dir).env("QB_CONFIG", dir.path().join("qb")).output()?;
            ensure!(ran.status.success(), "qb {args:?}: {}", String::from_utf8_lossy(&ran.stderr));
            Ok(())
        };
        // A site has the key that signs bundles. No machine is asked.
        qb(&["site", "create", "bench", "--admin", "ada", "--add-door", "unix:/nowhere", "--no-passphrase"])?;
        for (version, to) in Version::pair()?.into_iter().zip(BUNDLES) {
            let (from, version) =
                (ensure_folder(&self.lab, version)?.display().to_string(), version.to_string());
            qb(&[
                "bundle",
                "build",
                "--driver",
                "kubeadm",
                "--version",
                &version,
                "--from",
                &from,
                "-o",
                "new.qbb",
            ])?;
            self.first().push(&dir.path().join("new.qbb"), to)?;
            std::fs::remove_file(dir.path().join("new.qbb"))?;
        }
        Ok(())
    }

    /// Deletes the cluster `main`, if there is one, and waits until all machines are in the pool.
    pub(super) fn without_cluster(&self) -> Result<()> {
        run(
            self.first(),
            "! qb cluster list -o name | grep -qx main || qb cluster delete main --confirm main",
        )?;
        let all = format!("test $(qb node list --where state:pool -o name | wc -l) = {}", self.hosts.len());
        until(self.first(), "all machines are in the pool", &all).map(drop)
    }

    /// Waits until qb has put the DNS on two nodes and given it a budget, so that no pod moves during a measurement.
    pub(super) fn await_spread(&self) -> Result<()> {
        let spread = r#"k -n kube-system rollout status deployment/coredns --timeout=1s
            set -- $(k -n kube-system get pods -l k8s-app=kube-dns -o jsonpath='{.items[*].spec.nodeName}')
            echo "its pods are on $*" >&2; test $# = 2; test $1 != $2
            test "$(k -n kube-system get pdb qb-coredns -o jsonpath='{.status.disruptionsAllowed}')" = 1"#;
        until(self.first(), "the DNS is spread", spread).map(drop)
    }

    /// Orders the cluster `main` of the first version, without nodes.
    pub(super) fn create_cluster(&self) -> Result<()> {
        let create = format!("qb cluster create main --driver kubeadm --version {} -y", Version::first()?);
        run(self.first(), &create).map(drop)
    }

    /// Makes `main` a cluster of the first version, of the first hosts as control plane nodes and the next ones as workers.
    /// A cluster of that version and control plane is kept, with all that was put on it.
    pub(super) fn with_cluster(&self, control_planes: usize, workers: usize) -> Result<()> {
        let names = |hosts: &[Host]| hosts.iter().map(Host::name).collect::<Vec<_>>();
        let (control, rest) = self.hosts.split_at(control_planes);
        let nodes = |selector: &str| {
            let columns = "custom-columns=:.metadata.name,:.status.nodeInfo.kubeletVersion";
            run(self.first(), &format!("k get nodes -l '{selector}' --no-headers -o {columns}"))
                .unwrap_or_default()
        };
        let version = Version::first()?.to_string();
        let wanted = names(control).into_iter().flat_map(|name| [name, version.clone()]);
        if !nodes("node-role.kubernetes.io/control-plane").split_whitespace().map(str::to_owned).eq(wanted) {
            self.without_cluster()?;
            self.create_cluster()?;
            run(
                self.first(),
                &format!("qb cluster attach main --control-plane {} -y", names(control).join(",")),
            )?;
        }
        let present = nodes("!node-role.kubernetes.io/control-plane");
        let is_present = |name: &String| present.split_whitespace().any(|word| word == name);
        let (wanted, spare) = rest.split_at(workers);
        let missing: Vec<_> = names(wanted).into_iter().filter(|name| !is_present(name)).collect();
        let surplus: Vec<_> = names(spare).into_iter().filter(is_present).collect();
        if !missing.is_empty() {
            let names = missing.join(" ");
            run(
                self.first(),
                &format!("qb cluster attach main {names} --control-planes {control_planes} -y"),
            )?;
        }
        if !surplus.is_empty() {
            run(self.first(), &format!("qb cluster detach main {} -y", surplus.join(" ")))?;
        }
        let ready = "k wait --for=condition=Ready node --all --timeout=1s
            k -n kube-system rollout status deployment/coredns --timeout=1s";
        until(self.first(), "the cluster is ready", ready).map(drop)
    }
}
