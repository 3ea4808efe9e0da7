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
    let mut hosts = saved(lab, 1, || {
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
    if count <= MOST_SAVED { saved(lab, count, make) } else { make().and_then(serving) }
}

/// Runs `test` on such a cluster of `count` hosts in the laboratory `name`. With `QB_LAB_REUSE=NAME`, it runs on the first hosts of
/// that laboratory instead, as an earlier run with `QB_LAB_KEEP=1` left them.
pub(super) fn on_machines(
    name: &str,
    count: u8,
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
    let hosts = cluster(&lab, count)?;
    test(&lab, &hosts).map_err(|e| anyhow!("{}\n{e:#}", lab.journals(40)))
}

fn saved(lab: &Lab, count: u8, make: impl FnOnce() -> Result<Vec<Host>>) -> Result<Vec<Host>> {
    let (packages, version, begun) = (Packages::find()?, Version::first()?, Instant::now());
    let inputs =
        SOURCES.into_iter().fold(Inputs::default(), Inputs::text).folder(&ensure_folder(lab, version)?)?;
    let setup = Setup {
        name: &format!("cluster-{}-of-{count}", version.to_string().replace('.', "-")),
        hosts: 1..=count,
        kind: &kind(),
        inputs: inputs.file(&packages.deb("qb")?)?.file(&packages.deb("qb-agent")?)?,
    };
    let hosts = lab.boot_saved(&setup, || make().and_then(serving)).and_then(serving);
    eprintln!("waited {} s for the cluster", begun.elapsed().as_secs());
    hosts.map_err(|e| anyhow!("{}\n{e:#}", lab.journals(40)))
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
    hosts[0].eventually(ENTER, "the cluster's own pods are ready", |_| {
        let pods = get(&["pods", "-A", "--no-headers"])?;
        // A pod that ended in order when its host was switched off stays listed.
        let mut live = pods.lines().filter(|pod| !pod.contains(" Completed "));
        ensure!(live.all(|pod| pod.contains(" 1/1 ") && pod.contains(" Running ")), "{pods}");
        Ok(())
    })?;
    wait_healthy(&hosts[0]).map(|()| hosts)
}
