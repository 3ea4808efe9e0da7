//! Two sites of one host each upgrade Kubernetes in waves, by one signature and with bundles from the relay.

use anyhow::{Context as _, Result, anyhow, ensure};
use qb_tests::command::Ran;
use qb_tests::fleet::{ADMIN, ENTER, Fleet};
use qb_tests::kubernetes::{Version, adapt};
use qb_tests::lab::{Host, Kind};
use qb_tests::wait::eventually;
use serde_json::Value;

use super::CLUSTER;

/// The canary comes first.
const SITES: [&str; 2] = ["lyon", "nice"];
const SOAK_SECONDS: u64 = 30;

fn qb(fleet: &Fleet, line: &str) -> Result<Ran> {
    fleet.run(&Vec::from_iter(line.split_whitespace()))?.ended(0)
}

/// Uploads the bundle of a version. That may take longer than other commands are allowed to.
fn upload(fleet: &Fleet, version: Version) -> Result<()> {
    let (file, log) = (fleet.kubernetes_bundle(version)?, fleet.dir.path().join("push.log"));
    let ended =
        fleet.lab.in_net(|| fleet.qb.start(&["fleet", "bundle", "push", &file], &log)?.wait(ENTER))?;
    ensure!(ended.success(), "{}", std::fs::read_to_string(&log)?);
    Ok(())
}

/// Signs an order for both sites, and waits until each has signed that it is done.
fn carry_out(fleet: &Fleet, line: &str) -> Result<()> {
    let order = qb(fleet, &format!("{line} --all-sites -y --no-wait -o json"))?.json()?["order"].to_string();
    let shown = eventually(3 * ENTER, line, || {
        let shown = fleet.run(&["fleet", "order", "show", &order, "--wait=30s"])?;
        ensure!(shown.code != 5, "{}", shown.stdout);
        Ok(shown)
    })?;
    shown.ended(0).map(drop)
}

/// The site's times of the upgrade's intent and of the last record that its node signed, in milliseconds.
fn upgrade_times(fleet: &Fleet, host: &Host) -> Result<(u64, u64)> {
    let audit = fleet.local(host, "/audit?limit=500")?;
    let records = audit["records"].as_array().context("no records")?;
    let is_upgrade = |record: &&Value| {
        record["by"] == format!("fleet-{ADMIN}")
            && record["sentence"].as_str().is_some_and(|it| it.contains("upgrade"))
    };
    let upgrades = Vec::from_iter(records.iter().filter(is_upgrade));
    ensure!(upgrades.len() == 1, "{} has {} upgrades: {audit}", fleet.site, upgrades.len());
    let last = records.iter().rfind(|record| record["by"] == host.name()).context("no record of the node")?;
    upgrades[0]["at"].as_u64().zip(last["at"].as_u64()).context("a record has no time")
}

fn story(fleet: &mut Fleet) -> Result<()> {
    let (first, second) = (Version::first()?, Version::second()?);
    let hosts = fleet.machines(2..=3, &Kind::chosen_for_kubernetes()?)?;
    let relay = format!("--relay {} --relay-key={}", fleet.url(), fleet.relay_key);
    qb(fleet, "key new acme --no-passphrase")?;
    qb(fleet, &format!("fleet create acme {relay} --org acme --admin {ADMIN} --key acme -y"))?;
    for (site, host) in SITES.into_iter().zip(&hosts) {
        fleet.site = site.to_owned();
        let enrolment = fleet.enrolment().display().to_string();
        qb(
            fleet,
            &format!(
                "site create {site} --admin {ADMIN} --key acme --no-passphrase --enroll {enrolment} {relay}"
            ),
        )?;
        qb(fleet, &format!("site use {site}"))?;
        qb(fleet, &format!("relay register {} --org acme -y", fleet.url()))?;
        adapt(&fleet.lab, host)?;
        fleet.install_by_hand(host)?;
        std::fs::remove_file(enrolment)?;
        fleet.await_knocks(&[host.index()])?;
        fleet.authorize(std::slice::from_ref(host))?;
    }
    qb(fleet, "fleet join --all -y")?;
    upload(fleet, first)?;
    carry_out(fleet, &format!("cluster create {CLUSTER} --driver kubeadm --version {first}"))?;
    carry_out(fleet, &format!("cluster attach {CLUSTER} -n 1"))?;
    for host in &hosts {
        fleet.await_nodes(host, CLUSTER, &[host.index()], first)?;
        fleet.deploy_web(host, CLUSTER)?;
    }

    upload(fleet, second)?;
    let waves = format!("--waves 1,rest --soak {SOAK_SECONDS}s --bandwidth 200mbit");
    carry_out(fleet, &format!("cluster upgrade {CLUSTER} --version {second} {waves}"))?;
    let mut times = Vec::new();
    for (site, host) in SITES.into_iter().zip(&hosts) {
        fleet.site = site.to_owned();
        fleet.await_nodes(host, CLUSTER, &[host.index()], second)?;
        fleet.await_paths(host, CLUSTER, &[host.index()])?;
        qb(fleet, &format!("--site {site} audit verify"))?;
        times.push(upgrade_times(fleet, host)?);
    }
    // Both hosts have the same clock. A site's time lags behind it by some seconds.
    let ((canary_began, canary_ended), (next_began, _)) = (times[0], times[1]);
    ensure!(
        canary_began < canary_ended && canary_ended + SOAK_SECONDS * 500 < next_began,
        "nice did not wait: {times:?}"
    );
    eventually(ENTER, "the view shows the new version", || {
        let status = fleet.run(&["fleet", "status", "-o", "json"])?.json()?;
        let mut versions = status["versions"].as_array().into_iter().flatten();
        let used = versions.find(|used| used["component"] == "kubernetes").context("no Kubernetes")?;
        let is_new = used["version"].as_str().is_some_and(|version| second.to_string().ends_with(version));
        ensure!(is_new && used["sites"] == serde_json::json!(SITES), "{used}");
        Ok(())
    })
}

#[test]
fn two_sites_upgrade_in_waves() -> Result<()> {
    let mut fleet = Fleet::create("t-waves", SITES[0])?;
    fleet.explained(story).map_err(|error| anyhow!("{error:#}\n{}", fleet.kubernetes_journals(CLUSTER)))
}
