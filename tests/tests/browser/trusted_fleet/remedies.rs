//! A passkey's rollout of Kubernetes is the order that `qb` would sign, and the commands that the page offers on the way run
//! as they are, also after a restore of the relay.

use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use qb_tests::command::Ran;
use qb_tests::kubernetes::sham_folder;
use qb_tests::relay::Relay;
use qb_tests::small_release::{Files, image, serve};
use qb_tests::wait::eventually;
use serde_json::{Value, json};

use super::{add_key_of_qb, add_site, at_lyon, await_state, create_fleet, show_plan, start_rollout};
use crate::trusted::{authorize, create_cluster, create_site, run_shown, screenshot_and_check, with_relay};
use crate::{Fixture, SOON};

/// Releases of the catalogue's calico. Both run on the Kubernetes of the site's first cluster, and only the second on `NEXT`.
const CALICO: [(&str, &str); 2] = [("3.31.7", "1.32-1.35"), ("3.32.1", "1.34-1.36")];
const NEXT: &str = "1.36.2";
/// The body of the last entry of the fleet's log.
const LAST_BODY: &str = "const headers = { Authorization: `Bearer ${sessionStorage.getItem('qb.token')}` };
    return fetch(`/v1/fleets/${new URLSearchParams(location.search).get('fleet')}/log?from=0`, { headers })
        .then((answer) => answer.json()).then(({ entries }) => JSON.parse(atob(JSON.parse(entries.at(-1)).payload)).body)";

#[test]
fn an_upgrade_takes_its_add_ons_along_and_a_restored_relay_blocks_nobody() -> Result<()> {
    with_relay(191, |f, relay| {
        create_site(f, relay)?;
        authorize(f)?;
        create_cluster(f)?;
        let (page, _) = create_fleet(f)?;
        add_site(f, &page)?;
        add_key_of_qb(f, &page)?;
        accept_the_publisher(f, &page)?;
        upgrade(f, &page)?;
        lose_an_entry(f, relay, &page)
    })
}

/// The command on the page that has `part`.
fn shown(f: &Fixture, part: &str) -> Result<String> {
    f.browser.text_of(&f.browser.find(SOON, ".cmd code", part)?)
}

/// Runs a command of the page with these flags before its words.
fn run(f: &Fixture, flags: &[&str], command: &str) -> Result<Ran> {
    f.site.qb.ok(&Vec::from_iter(flags.iter().copied().chain(command.split(' ').skip(1))))
}

/// Builds a bundle with the fleet's publisher key, and returns its file.
fn build(f: &Fixture, version: &str, flags: &str) -> Result<String> {
    let file = format!("{}/{version}.qbb", f.site.dir.display());
    at_lyon(f, &format!("bundle build --version {version} {flags} -o {file}")).map(|_| file)
}

fn fill_upgrade(f: &mut Fixture, page: &str, cluster: &str) -> Result<()> {
    f.browser.go(&format!("{page}&tab=orders&order=new"))?;
    f.browser.fill("Cluster", cluster)?;
    f.browser.fill("Version", NEXT)?;
    f.browser.fill("Soak time", "1s")?;
    f.browser.click(SOON, "label", "Start outside")
}

fn accept_the_publisher(f: &mut Fixture, page: &str) -> Result<()> {
    f.site.qb.ok(&["key", "new", "maker", "--kind", "publisher", "--no-passphrase"])?;
    f.site.qb.ok(&["fleet", "use", "shops", "--publisher", "maker"])?;
    let files = f.site.dir.join("files");
    sham_folder(&files, 1_000)?;
    let file =
        build(f, NEXT, &format!("--driver kubeadm --from {} --allow-missing-images", files.display()))?;
    f.site.qb.ok(&["fleet", "bundle", "push", &file])?;
    fill_upgrade(f, page, "main")?;
    show_plan(f)?;
    let command = shown(f, "bundle trust")?;
    screenshot_and_check(f, "fleet-publisher")?;
    run(f, &["--yes", "--wait=60s"], &command).map(drop)
}

/// No machine here can run Kubernetes. So the site updates the add-on, and then refuses the upgrade because the cluster is empty.
fn upgrade(f: &mut Fixture, page: &str) -> Result<()> {
    let (mut files, catalogue) = (Files::new(), f.site.dir.join("own-catalogue"));
    let digest = image(&mut files, "/a.example/app", "1");
    let release = |(version, minors)| {
        format!(
            "[[release]]\nversion = '{version}'\nkubernetes = '{minors}'\nimages = ['a.example/app:1@sha256:{digest}']\n"
        )
    };
    let text = format!("meaning = 'a placeholder'\npod-network = true\n{}", CALICO.map(release).concat());
    std::fs::create_dir_all(catalogue.join("addons"))?;
    std::fs::write(catalogue.join("addons/calico.toml"), text)?;
    let flags = format!("--addon calico --catalogue {} --mirror {}", catalogue.display(), serve(files)?);
    let [(old, _), (new, _)] = CALICO;
    at_lyon(f, &format!("bundle push {}", build(f, old, &flags)?))?;
    at_lyon(f, &format!("cluster create prod --version {} --cni none -y", qb_tests::small_release::VERSION))?;
    at_lyon(f, &format!("cluster addon set prod calico --version {old} -y"))?;
    eventually(SOON, "the site reports the add-on", || {
        let listed = f.site.qb.ok(&["cluster", "addon", "list", "prod", "--all-sites"])?.stdout;
        ensure!(listed.contains(old), "{listed}");
        Ok(())
    })?;

    fill_upgrade(f, page, "prod")?;
    show_plan(f)?;
    f.browser.shows(SOON, &format!("no bundle of addon-calico {new}"))?;
    let command = shown(f, "cluster upgrade")?;
    screenshot_and_check(f, "fleet-missing-addon")?;
    f.site.qb.ok(&["fleet", "bundle", "push", &build(f, new, &flags)?])?;
    let mut by_qb = run(f, &["--plan", "-o", "json"], &command)?.json()?["body"].take();

    fill_upgrade(f, page, "prod")?;
    show_plan(f)?;
    f.browser.shows(SOON, &format!("calico to {new}, at lyon"))?;
    screenshot_and_check(f, "fleet-upgrade-plan")?;
    f.browser.click(SOON, "button", "Start the rollout")?;
    f.browser.shows(SOON, "Signed by mira")?;
    let mut by_page = f.browser.js(LAST_BODY, &[])?;
    for body in [&mut by_qb, &mut by_page] {
        body["order"]["expires_ms"] = Value::Null;
    }
    ensure!(by_page == by_qb, "the page has signed {by_page}, and qb would sign {by_qb}");
    f.browser.shows(SOON * 3, "nothing to upgrade")?;
    let addons = f.get("/clusters/prod")?["addons"].take();
    ensure!(addons[0]["version"] == new, "the cluster has {addons}");
    let retry = shown(f, "order retry")?;
    screenshot_and_check(f, "fleet-failed")?;
    run(f, &["--plan"], &retry)?;
    f.browser.go(page)?;
    f.browser.click(SOON, "summary", "failed")?;
    let show = shown(f, "order show")?;
    ensure!(run(f, &[], &show)?.stdout.contains("nothing to upgrade"), "{show} does not say why");
    at_lyon(f, "node list --fleet shops")?;
    f.browser.click(SOON, "a", "Show the order")?;
    f.browser.click(SOON, "button", "Withdraw")?;
    await_state(f, "withdrawn")
}

/// Replaces a folder beside the relay's state with a copy of another. The state's own has no extension.
fn copy_state(relay: &mut Relay, from: &str, to: &str) -> Result<()> {
    let [from, to] = [from, to].map(|extension| relay.packages().with_extension(extension));
    relay.kill();
    if to.exists() {
        std::fs::remove_dir_all(&to)?;
    }
    ensure!(Command::new("cp").arg("-a").args([from, to]).status()?.success(), "cp has failed");
    relay.start()
}

/// Opens the form in a browser that remembers nothing of the fleet, and fills it in for the option `audit-log`.
fn fill_option(f: &mut Fixture, page: &str, value: &str) -> Result<()> {
    let forget = "for (const key of Object.keys(localStorage)) if (key.startsWith(arguments[0])) localStorage.removeItem(key);
        sessionStorage.clear()";
    f.browser.go(&format!("{}/lyon", f.door))?;
    f.browser.js(forget, &[json!("qb.fleet.")])?;
    f.browser.go(&format!("{page}&tab=orders&order=new"))?;
    f.browser.click(SOON, "button", "Log in")?;
    f.browser.fill("Change", "option")?;
    for (label, text) in [("Cluster", "main"), ("Option", "audit-log"), ("Value", value), ("Soak time", "1s")]
    {
        f.browser.fill(label, text)?;
    }
    f.browser.click(SOON, "label", "Start outside")
}

/// Restores the relay, and has the page refuse a rollout because lyon has an entry that is lost.
fn be_refused(f: &mut Fixture, relay: &mut Relay, page: &str) -> Result<()> {
    copy_state(relay, "backup", "")?;
    fill_option(f, page, "off")?;
    f.browser.click(SOON, "a", "Sites 1")?;
    f.browser.shows(SOON * 3, "which the relay does not show")?;
    fill_option(f, page, "off")?;
    show_plan(f)?;
    f.browser.click(SOON, "button", "Start the rollout")?;
    f.browser.shows(SOON, "would fork the log")
}

fn lose_an_entry(f: &mut Fixture, relay: &mut Relay, page: &str) -> Result<()> {
    copy_state(relay, "", "backup")?;
    fill_option(f, page, "on")?;
    start_rollout(f, "fleet-option")?;
    await_state(f, "done")?;
    be_refused(f, relay, page)?;
    // Only the relay had the waves of the page's rollout, but no site needs them any more.
    let repair = shown(f, "fleet repair")?;
    run(f, &[], &repair)?;

    be_refused(f, relay, page)?;
    f.browser.click(SOON, "summary", "If these entries are lost permanently")?;
    let join = shown(f, "--again")?;
    let is_disabled = f.browser.js("return document.querySelector('details[open] .dz').disabled", &[])?;
    ensure!(is_disabled == true, "it needs no confirmation");
    f.browser.fill("Type shops/fork", "shops/fork")?;
    screenshot_and_check(f, "fleet-fork")?;
    f.browser.click(SOON, "button", "Sign anyway")?;
    f.browser.shows(SOON, "Signed by mira")?;

    // This computer has the lost entry, and so refuses the relay's log until it forgets its own.
    f.site.qb.ok(&["fleet", "forget", "shops", "-y"])?;
    f.browser.go(&format!("{page}&tab=manage"))?;
    f.browser.click(SOON, "summary", "Lock the fleet")?;
    run_shown(f, "fleet use", &[])?;
    run(f, &["--yes"], &join)?;
    eventually(SOON, "lyon follows the relay's log", || {
        let status = f.site.qb.run(&["fleet", "status", "-o", "json"])?.json()?;
        let health = status["sites"][0]["health"].as_str().context("the site has no health")?;
        ensure!(!["unverified", "offline"].contains(&health), "{status}");
        Ok(())
    })
}
