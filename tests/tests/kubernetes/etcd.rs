//! A store's way from etcd 3.5 to 3.6, with real builds of both: held back by the first upgrade, kept by joiners and by
//! a restore, taken by the second upgrade.

use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use qb_tests::fleet::{ENTER, Fleet, LATE};
use qb_tests::kubernetes::{Version, ensure_folder, provided};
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

fn upgrade(fleet: &Fleet, first: &Host, members: &[u8], version: &str, file: &str) -> Result<()> {
    let order = ["cluster", "upgrade", CLUSTER, "--version", version, "--bundle", file, "-y", "--no-wait"];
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
        // The API answers before the restore has ended, and until then the site refuses other changes.
        let work = fleet.local(first, &format!("/clusters/{CLUSTER}"))?["members"][0]["work"].take();
        ensure!(work.is_null(), "its node works on {work}");
        Ok(())
    })?;
    fleet.await_kubernetes(first, CLUSTER, &[first.index()])
}

/// Makes a cluster of one node, with some data.
fn create(fleet: &Fleet, first: &Host) -> Result<()> {
    fleet.create_kubernetes(CLUSTER, &[])?;
    fleet.order(&["cluster", "attach", CLUSTER, "--control-plane", &first.name()])?;
    fleet.await_kubernetes(first, CLUSTER, &[first.index()])?;
    first.kubectl(CLUSTER, &["create", "configmap", "ledger"])?.ended(0).map(drop)
}

/// The bundle has no image of etcd 3.5, as those of qb 0.2.0. After a restore nobody could join a member of 3.5.
fn without_the_image(fleet: &Fleet, nodes: &[Host], [_, new]: [&str; 2]) -> Result<()> {
    let (first, scratch) = (&nodes[0], tempfile::tempdir()?);
    create(fleet, first)?;
    let [from, file] = ["from", "old.qbb"].map(|name| scratch.path().join(name).display().to_string());
    let complete = ensure_folder(&fleet.lab, RELEASES[0].parse()?)?;
    ensure!(
        Command::new("cp").arg("-a").arg(complete).arg(&from).status()?.success(),
        "cannot copy the folder"
    );
    std::fs::remove_file(format!("{from}/images/etcd-patch.tar"))?;
    let build =
        ["bundle", "build", "--driver", "kubeadm", "--version", RELEASES[0], "--from", &from, "-o", &file];
    fleet.run(&build)?.ended(0)?;
    upgrade(fleet, first, &[first.index()], RELEASES[0], &file)?;
    let status = first.etcdctl(CLUSTER, &["endpoint", "status"])?.stdout;
    ensure!(status.contains(" 3.5."), "the upgrade did not hold etcd back: {status}");
    restore(fleet, first)?;
    await_members(first, 1, new)
}

fn with_the_image(fleet: &Fleet, nodes: &[Host], [old, new]: [&str; 2]) -> Result<()> {
    let (first, all) = (&nodes[0], Vec::from_iter(nodes.iter().map(Host::index)));
    create(fleet, first)?;

    // As the rollback of an earlier try at this upgrade leaves a node.
    first
        .kubectl(CLUSTER, &["annotate", "node", &first.name(), "kubeadm.alpha.kubernetes.io/cri-socket-"])?
        .ended(0)?;
    upgrade(fleet, first, &all[..1], RELEASES[0], &fleet.kubernetes_bundle(RELEASES[0].parse()?)?)?;
    await_members(first, 1, old).context("after the first upgrade")?;
    restore(fleet, first)?;
    await_members(first, 1, old).context("after the restore")?;

    fleet.order(&["cluster", "attach", CLUSTER, "--control-plane", "h3,h4"])?;
    fleet.await_kubernetes(first, CLUSTER, &all)?;
    await_members(first, 3, old).context("after two nodes joined")?;

    upgrade(fleet, first, &all, RELEASES[1], &fleet.kubernetes_bundle(RELEASES[1].parse()?)?)?;
    await_members(first, 3, new).context("after the second upgrade")
}

fn run(hosts: u8, story: fn(&Fleet, &[Host], [&str; 2]) -> Result<()>) -> Result<()> {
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
    let (fleet, nodes) = Fleet::of_kubernetes("t-etcd", "lyon", 2..=hosts + 1)?;
    story(&fleet, &nodes, [&old.version, &new.version])
        .map_err(|e| anyhow::anyhow!("{}\n{}\n{e:#}", fleet.journals(), fleet.kubernetes_journals(CLUSTER)))
}

#[test]
fn upgrades_go_from_etcd_3_5_to_3_6() -> Result<()> {
    run(3, with_the_image)
}

#[test]
fn a_restore_goes_from_etcd_3_5_to_3_6_if_the_bundle_has_no_3_5() -> Result<()> {
    run(1, without_the_image)
}
