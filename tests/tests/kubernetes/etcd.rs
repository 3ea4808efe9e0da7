//! A store's way from etcd 3.5 to 3.6, with real builds of both: held back by the first upgrade, kept by joiners and by
//! a restore, taken by the second upgrade.

use anyhow::{Context as _, Result, ensure};
use qb_tests::fleet::{ENTER, Fleet, LATE};
use qb_tests::kubernetes::{Version, provided};
use qb_tests::lab::Host;

use super::CLUSTER;

/// The two upgrades: both releases name etcd 3.6.
const RELEASES: [&str; 2] = ["v1.34.0", "v1.34.3"];

/// Waits until the store has `count` members, all of this version, and the cluster still has its data.
fn await_members(host: &Host, count: usize, version: &str) -> Result<()> {
    host.eventually(LATE, "the members of etcd have their version", |host| {
        let members =
            host.etcdctl(CLUSTER, &["endpoint", "status", "--cluster", "--write-out=json"])?.json()?;
        let found =
            Vec::from_iter(members.as_array().into_iter().flatten().map(|one| &one["Status"]["version"]));
        ensure!(
            found.len() == count && found.iter().all(|one| *one == version),
            "they run {found:?}, not {version}"
        );
        host.kubectl(CLUSTER, &["get", "configmap", "ledger"])?.ended(0).map(drop)
    })
}

fn upgrade(fleet: &Fleet, first: &Host, members: &[u8], version: &str) -> Result<()> {
    let file = fleet.kubernetes_bundle(version.parse()?)?;
    let order = ["cluster", "upgrade", CLUSTER, "--version", version, "--bundle", &file, "-y", "--no-wait"];
    fleet.near(first.index(), &order)?.ended(0)?;
    first.eventually(ENTER * 2, "all nodes have the version", |first| {
        fleet.await_nodes(first, CLUSTER, members, version.parse()?)
    })?;
    fleet.await_kubernetes(first, CLUSTER, members)
}

/// Restores a fresh backup with the bundle's `etcdutl`, which is of 3.6.
fn restore(fleet: &Fleet, first: &Host) -> Result<()> {
    fleet.near(first.index(), &["cluster", "backup", CLUSTER, "-y"])?.ended(0)?;
    let shown = fleet.near(first.index(), &["cluster", "show", CLUSTER, "-o", "json"])?.ended(0)?.json()?;
    let digest =
        shown["members"][0]["upkeep"]["backups"][0]["digest"].as_str().context("there is no backup")?;
    first.kubectl(CLUSTER, &["create", "configmap", "later"])?.ended(0)?;
    fleet.order(&["cluster", "restore", CLUSTER, digest, "--on", &first.name(), "--confirm", CLUSTER])?;
    first.eventually(ENTER, "what came after the backup is gone", |first| {
        let found = first.kubectl(CLUSTER, &["get", "configmap", "-o", "name"])?.ended(0)?.stdout;
        ensure!(!found.contains("later"), "it has {found}");
        Ok(())
    })?;
    fleet.await_kubernetes(first, CLUSTER, &[first.index()])
}

fn story(fleet: &Fleet, nodes: &[Host], [old, new]: [&str; 2]) -> Result<()> {
    let (first, all) = (&nodes[0], Vec::from_iter(nodes.iter().map(Host::index)));
    fleet.create_kubernetes(CLUSTER, &[])?;
    fleet.order(&["cluster", "attach", CLUSTER, "--control-plane", &first.name()])?;
    fleet.await_kubernetes(first, CLUSTER, &all[..1])?;
    first.kubectl(CLUSTER, &["create", "configmap", "ledger"])?.ended(0)?;

    // As the rollback of an earlier try at this upgrade leaves a node.
    first
        .kubectl(CLUSTER, &["annotate", "node", &first.name(), "kubeadm.alpha.kubernetes.io/cri-socket-"])?
        .ended(0)?;
    upgrade(fleet, first, &all[..1], RELEASES[0])?;
    await_members(first, 1, old).context("after the first upgrade")?;
    restore(fleet, first)?;
    await_members(first, 1, old).context("after the restore")?;

    fleet.order(&["cluster", "attach", CLUSTER, "--control-plane", "h3,h4"])?;
    fleet.await_kubernetes(first, CLUSTER, &all)?;
    await_members(first, 3, old).context("after two nodes joined")?;

    upgrade(fleet, first, &all, RELEASES[1])?;
    await_members(first, 3, new).context("after the second upgrade")
}

#[test]
fn a_store_goes_from_etcd_3_5_to_3_6() -> Result<()> {
    let (Some(old), Some(new)) = (provided::etcd(5), provided::etcd(6)) else {
        qb_tests::skipped(&format!(
            "{} has no builds of etcd 3.5 and 3.6, so the step between them is not tested",
            provided::PROGRAMS
        ));
        return Ok(());
    };
    ensure!(
        Version::first()?.to_string().starts_with("v1.33."),
        "this test begins with Kubernetes 1.33: unset QB_KUBERNETES"
    );
    let (fleet, nodes) = Fleet::of_kubernetes("t-etcd", "lyon", 2..=4)?;
    story(&fleet, &nodes, [&old.version, &new.version])
        .map_err(|e| anyhow::anyhow!("{e:#}\n{}\n{}", fleet.journals(), fleet.kubernetes_journals(CLUSTER)))
}
