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

/// A healthy cluster of `qb up`, with the control plane on h1 and the worker h2. Both can fake their clocks.
pub(super) fn two_machines(lab: &Lab) -> Result<Vec<Host>> {
    cluster(lab, 2, up::two_machines)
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
    let hosts = if count == 2 { two_machines(&lab) } else { cluster(&lab, count, up::with_workers) }?;
    test(&lab, &hosts).map_err(|e| anyhow!("{}\n{e:#}", lab.journals(40)))
}

fn cluster(lab: &Lab, count: u8, make: fn(&Lab, &[Host]) -> Result<()>) -> Result<Vec<Host>> {
    let (packages, version, begun) = (Packages::find()?, Version::first()?, Instant::now());
    let inputs =
        SOURCES.into_iter().fold(Inputs::default(), Inputs::text).folder(&ensure_folder(lab, version)?)?;
    let setup = Setup {
        name: &format!("cluster-{}-of-{count}", version.to_string().replace('.', "-")),
        hosts: 1..=count,
        kind: &Kind::kubernetes().with(["libfaketime"]),
        inputs: inputs.file(&packages.deb("qb")?)?.file(&packages.deb("qb-agent")?)?,
    };
    let hosts = lab.boot_saved(&setup, |hosts| make(lab, hosts).and_then(|()| serves(hosts)));
    let hosts = hosts.and_then(|hosts| serves(&hosts).map(|()| hosts));
    eprintln!("waited {} s for the cluster", begun.elapsed().as_secs());
    hosts.map_err(|e| anyhow!("{}\n{e:#}", lab.journals(40)))
}

/// Waits until every node has reported since its host booted and the cluster's own pods run. Until then the API shows what
/// held before the hosts were switched off.
fn serves(hosts: &[Host]) -> Result<()> {
    let get = |what: &[&str]| {
        anyhow::Ok(qb(&hosts[0], &[&["kubectl", MAIN, "--", "get"], what].concat())?.ended(0)?.stdout)
    };
    for host in hosts {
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
    wait_healthy(&hosts[0])
}
