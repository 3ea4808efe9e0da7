//! A row of a table becomes a site with real Kubernetes. Nothing is signed after its host is installed.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result, anyhow, ensure};
use qb_tests::command::Ran;
use qb_tests::fleet::{ADMIN, ENTER, Fleet, LATE};
use qb_tests::kubernetes::{AddonMirror, Version, adapt};
use qb_tests::lab::{Host, Kind};
use qb_tests::wait::eventually;

use super::shell::until;

const TEMPLATE: &str = "template: shop
clusters:
  main:
    pods: $(pods)
    options: {kubelet.maxPods: 90}
    addons: {till: {version: 1.0.0}}
backups:
  schedule: {every: 1h}
  targets: {share: {address: /mnt/share}}
";

/// An add-on whose image the host can only get from its bundle.
const TILL: &str = r#"meaning = "a test"
release = [{ version = "1.0.0", kubernetes = "1.20-", images = ["shop.example/till:v1.0.0"] }]

[[objects]]
yaml = """
- apiVersion: apps/v1
  kind: DaemonSet
  metadata: {name: till, namespace: default}
  spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}},
    spec: {containers: [{name: till, image: "shop.example/till:v{{version}}"}]}}}
"""
"#;

fn qb(fleet: &Fleet, line: &str) -> Result<Ran> {
    fleet.run(&Vec::from_iter(line.split_whitespace()))?.ended(0)
}

/// Builds the bundles of Kubernetes and of the add-on, and gives them to the relay.
fn upload_bundles(fleet: &Fleet, host: &Host) -> Result<()> {
    let dir = fleet.dir.path().display().to_string();
    let mirror = AddonMirror::start(&fleet.lab, host, &[], &[("till", TILL)])?;
    fs::create_dir(format!("{dir}/addons"))?;
    fs::write(format!("{dir}/addons/till.toml"), host.read_file("/root/catalogue/addons/till.toml")?)?;
    let flags = mirror.flags.replace("/root/catalogue", &dir);
    qb(fleet, &format!("bundle build --addon till --version 1.0.0 {flags} -o {dir}/till.qbb"))?;
    let log = fleet.dir.path().join("push.log");
    for file in [format!("{dir}/till.qbb"), fleet.kubernetes_bundle(Version::first()?)?] {
        let ended =
            fleet.lab.in_net(|| fleet.qb.start(&["fleet", "bundle", "push", &file], &log)?.wait(ENTER))?;
        ensure!(ended.success(), "{}", fs::read_to_string(&log)?);
    }
    Ok(())
}

fn story(fleet: &mut Fleet) -> Result<()> {
    let host = &fleet.machines([2], &Kind::chosen_for_kubernetes()?)?.remove(0);
    adapt(&fleet.lab, host)?;
    // Many installers add a domain to the host name.
    host.shell("test $(uname -n) = h2 && hostname h2.shop.example && mkdir -p -m 1777 /mnt/share")?;
    let relay = format!("--relay {} --relay-key={}", fleet.url(), fleet.relay_key);
    qb(fleet, "key new acme --no-passphrase")?;
    qb(fleet, &format!("fleet create acme {relay} --org acme --admin {ADMIN} --key acme -y"))?;
    upload_bundles(fleet, host)?;

    let folder = fleet.dir.path().join("shops");
    fs::create_dir(&folder)?;
    fs::write(folder.join("template.yaml"), TEMPLATE)?;
    let table = format!("Site;Machines;Addresses;Pods\r\nLyon;h2;{};10.8.0.0/16\r\n", host.address());
    fs::write(folder.join("sites.csv"), table)?;
    let apply = format!("apply -f {} -o json", folder.display());
    let applied = qb(fleet, &format!("{apply} -y"))?.json()?;
    let site_box = Path::new(applied["sites"][0]["box"].as_str().context("the site has no box")?);
    for file in ["site.enroll.json", "join.token"] {
        host.push(&site_box.join(file), &format!("/etc/qb/{file}"))?;
    }
    fleet.install(host, &fleet.packages.deb("qb-agent")?)?;

    fleet.await_kubernetes(host, "main", &[2])?;
    until(host, "the add-on runs", "k get pods -l app=till -o wide | grep 'Running.* 10[.]8[.]'")?;
    until(host, "the option is set", "k get node h2 -o jsonpath={.status.capacity.pods} | grep -x 90")?;
    until(host, "the share has backups", "ls /mnt/share/*.site.*.backup /mnt/share/*.cluster-main.*.backup")?;
    host.shell("test ! -e /etc/qb/join.token && test ! -e /var/lib/qb/agent/join.token")?;
    eventually(LATE, "the site reports that it is as described", || {
        let plan = qb(fleet, &format!("{apply} --plan"))?.json()?;
        ensure!(plan["sites"][0]["pending"].is_null(), "{plan}");
        Ok(())
    })?;
    qb(fleet, "--site lyon audit verify").map(drop)
}

#[test]
fn a_site_starts_from_a_template() -> Result<()> {
    let mut fleet = Fleet::create("t-row", "lyon")?;
    fleet.explained(story).map_err(|error| anyhow!("{}\n{error:#}", fleet.kubernetes_journals("main")))
}
