//! Clusters for tests whose subject is not how one is made: they begin with saved disks.

use std::time::Instant;

use anyhow::{Result, anyhow, ensure};
use qb_tests::fleet::{ENTER, Packages};
use qb_tests::kubernetes::{Version, ensure_folder};
use qb_tests::lab::{Host, Inputs, Kind, Lab, Setup};

use super::events::wait_healthy;
use super::up::{self, MAIN, qb};

/// The sources that decide what is done to the hosts.
const SOURCES: [&str; 3] =
    [include_str!("ready.rs"), include_str!("up.rs"), include_str!("../../src/kubernetes/mirror.rs")];

/// Ends the maintenance orders of earlier runs, since tests expect theirs to be named from `m1` on.
const HALT_MAINTENANCE: &str =
    "for m in $(qb node maintenance --no-headers | cut -d' ' -f1 | sort -u); do qb node halt $m -y; done";

/// The most hosts of a cluster that is saved. Only one test has more.
const MOST_SAVED: u8 = 3;

/// Hosts that can fake their clocks.
fn kind() -> Kind {
    Kind::kubernetes().with(["libfaketime"])
}

/// A healthy cluster of `qb up` on h1. The other hosts have asked to join its site.
pub(super) fn pool(lab: &Lab, count: u8) -> Result<Vec<Host>> {
    let packages = Packages::find()?;
    let mut hosts = saved(lab, "cluster", 1, || {
        let hosts = lab.boot([1], &kind())?;
        up::found(lab, &hosts[0], &packages).map(|()| hosts)
    })?;
    hosts.extend(lab.boot(2..=count, &kind())?);
    up::join(&hosts, &packages).map(|()| hosts)
}

/// A healthy cluster of `qb up` with at least two hosts: the control plane on h1, and workers.
pub(super) fn cluster(lab: &Lab, count: u8) -> Result<Vec<Host>> {
    let make = || {
        let hosts = pool(lab, count)?;
        up::attach_workers(&hosts).map(|()| hosts)
    };
    if count <= MOST_SAVED { saved(lab, "cluster", count, make) } else { make().and_then(serving) }
}

/// A healthy cluster of three control plane nodes, which run workloads, too.
pub(super) fn control_planes(lab: &Lab) -> Result<Vec<Host>> {
    saved(lab, "control-planes", 3, || {
        let hosts = pool(lab, 3)?;
        let attach = "qb node authorize h2 h3 -y; qb cluster attach main --control-plane h2,h3 -y";
        super::shell::until(
            &hosts[0],
            "all machines are in the pool",
            "qb cluster attach main -n 2 --control-planes 1 --plan",
        )?;
        super::shell::run(&hosts[0], "three control plane nodes", attach)?;
        super::shell::until(&hosts[0], "all vote", "qb site status | grep '3 of 3 voters answer'")
            .map(|()| hosts)
    })
}

/// The same as [`on_machines`] with [`control_planes`].
pub(super) fn on_control_planes(name: &str, test: impl FnOnce(&Lab, &[Host]) -> Result<()>) -> Result<()> {
    on(name, 3, control_planes, test)
}

/// Runs `test` on a [`cluster`] of `count` hosts in the laboratory `name`. With `QB_LAB_REUSE=NAME`, it runs on the first hosts of
/// that laboratory instead, as an earlier run with `QB_LAB_KEEP=1` left them.
pub(super) fn on_machines(
    name: &str,
    count: u8,
    test: impl FnOnce(&Lab, &[Host]) -> Result<()>,
) -> Result<()> {
    on(name, count, |lab| cluster(lab, count), test)
}

fn on(
    name: &str,
    count: u8,
    make: impl FnOnce(&Lab) -> Result<Vec<Host>>,
    test: impl FnOnce(&Lab, &[Host]) -> Result<()>,
) -> Result<()> {
    if let Ok(kept) = std::env::var("QB_LAB_REUSE") {
        let lab = Lab::open(&kept)?;
        let hosts = lab.hosts();
        let count = usize::from(count);
        ensure!(hosts.len() >= count, "the laboratory {kept} has {} hosts instead of {count}", hosts.len());
        hosts[0].shell(HALT_MAINTENANCE)?;
        return test(&lab, &hosts[..count]);
    }
    let lab = Lab::create(name)?;
    let hosts = make(&lab)?;
    test(&lab, &hosts).map_err(|e| anyhow!("{}\n{e:#}", lab.journals(40)))
}

fn saved(lab: &Lab, shape: &str, count: u8, make: impl FnOnce() -> Result<Vec<Host>>) -> Result<Vec<Host>> {
    let (packages, version, begun) = (Packages::find()?, Version::first()?, Instant::now());
    let inputs =
        SOURCES.into_iter().fold(Inputs::default(), Inputs::text).folder(&ensure_folder(lab, version)?)?;
    let setup = Setup {
        name: &format!("{shape}-{}-of-{count}", version.to_string().replace('.', "-")),
        hosts: 1..=count,
        kind: &kind(),
        inputs: inputs.file(&packages.deb("qb")?)?.file(&packages.deb("qb-agent")?)?,
    };
    let hosts = lab.boot_saved(&setup, || make().and_then(serving)).and_then(serving);
    eprintln!("waited {} s for the cluster", begun.elapsed().as_secs());
    hosts.map_err(|e| anyhow!("{}\n{e:#}", lab.journals(40)))
}

/// Waits until qb has put the DNS on two nodes and given it a budget. It moves no pod after that.
pub(super) fn await_spread(control_plane: &Host) -> Result<()> {
    let script = r#"k -n kube-system get pods,pdb -o wide >&2
        pods=$(k -n kube-system get pods -l k8s-app=kube-dns --field-selector status.phase=Running -o jsonpath='{..nodeName}')
        set -- $pods; test $# = 2 && test $1 != $2 &&
            test "$(k -n kube-system get pdb qb-coredns -o jsonpath='{.status.disruptionsAllowed}')" = 1"#;
    super::shell::until(control_plane, "the DNS is spread", script)
}

/// Waits until every node has reported since its host booted and the cluster's own pods run. Until then the API shows what
/// held before the hosts were switched off.
fn serving(hosts: Vec<Host>) -> Result<Vec<Host>> {
    let get = |what: &[&str]| {
        anyhow::Ok(qb(&hosts[0], &[&["kubectl", MAIN, "--", "get"], what].concat())?.ended(0)?.stdout)
    };
    for host in &hosts {
        let boot = host.ok(&["cat", "/proc/sys/kernel/random/boot_id"])?.stdout;
        let status = r#"jsonpath={.status.nodeInfo.bootID} {.status.conditions[?(@.type=="Ready")].status}"#;
        host.eventually(ENTER, "its node is ready", |host| {
            let shown = get(&["node", &host.name(), "-o", status])?;
            ensure!(shown == format!("{} True", boot.trim()), "its boot and readiness are {shown}");
            Ok(())
        })?;
    }
    if hosts.len() > 1 {
        await_spread(&hosts[0])?;
    }
    hosts[0].eventually(ENTER, "the cluster's own pods are ready", |_| {
        let pods = get(&["pods", "-A", "--no-headers"])?;
        // A pod that ended in order when its host was switched off stays listed.
        let mut live = pods.lines().filter(|pod| !pod.contains(" Completed "));
        ensure!(live.all(|pod| pod.contains(" 1/1 ") && pod.contains(" Running ")), "{pods}");
        Ok(())
    })?;
    wait_healthy(&hosts[0]).map(|()| hosts)
}
