//! A fleet that is made in the browser: a site joins, a passkey runs rollouts and gets a kubeconfig, and `qb` locks it.

mod remedies;

use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use qb_tests::relay::Relay;
use qb_tests::wait::eventually;
use serde_json::Value;

use super::new_site::CATCH_DOWNLOAD;
use super::trusted::{authorize, create_cluster, create_site, run_shown, screenshot_and_check, with_relay};
use super::{Fixture, SOON};

#[test]
fn a_passkey_makes_a_fleet_runs_rollouts_and_gets_a_kubeconfig() -> Result<()> {
    with_relay(190, story)
}

fn story(f: &mut Fixture, relay: &mut Relay) -> Result<()> {
    create_site(f, relay)?;
    authorize(f)?;
    create_cluster(f)?;
    let (page, words) = create_fleet(f)?;
    add_site(f, &page)?;
    add_key_of_qb(f, &page)?;
    kubeconfig(f)?;
    control_a_rollout(f, &page)?;
    set_an_option(f, &page)?;
    lock(f, &page, &words)?;
    let refused = f.browser.refused()?;
    ensure!(refused.is_empty(), "the policy refused: {refused:?}");
    Ok(())
}

/// Returns the address of the fleet's page, and its recovery words.
fn create_fleet(f: &mut Fixture) -> Result<(String, String)> {
    f.browser.go(&format!("{}/lyon", f.door))?;
    let b = &f.browser;
    b.click(SOON, "a", "New fleet")?;
    b.shows(SOON, "become root on the machines of all its sites")?;
    ensure!(b.js("return document.querySelector(':checked')", &[])?.is_null(), "an answer is preselected");
    b.click(SOON, "label", "Do not trust it")?;
    b.find(SOON, "code", "qb portal")?;
    b.click(SOON, "label", "Trust this portal")?;
    b.fill("Name of the fleet", "shops")?;
    b.fill("Your user name", "mira")?;
    let words = b.js_of(&b.find(SOON, ".paper", "")?, "return arguments[0].innerText")?;
    b.click(SOON, "label", "I have written the words down")?;
    screenshot_and_check(f, "fleet-question")?;
    b.click(SOON, "button", "Create the fleet")?;
    b.shows(SOON, "Trusts its portal")?;
    let id = b.js("return new URLSearchParams(location.search).get('fleet')", &[])?;
    let page = format!("{}/?fleet={}", f.door, id.as_str().context("the address names no fleet")?);
    Ok((page, words.as_str().context("the page shows no words")?.to_owned()))
}

fn add_site(f: &mut Fixture, page: &str) -> Result<()> {
    f.browser.fill("Labels", "region=south")?;
    f.browser.click(SOON, "summary", "Lock the fleet")?;
    screenshot_and_check(f, "fleet-manage")?;
    f.browser.click(SOON, "button", "Add lyon")?;
    f.browser.shows(SOON, "lyon has joined the fleet")?;
    f.browser.shows(SOON, "No site that trusts this portal is left to add")?;
    f.browser.go(page)?;
    f.browser.find(SOON * 2, "td", "trusted")?;
    f.browser.shows(SOON, "region=south")?;
    screenshot_and_check(f, "fleet-sites")
}

/// Follows the first three steps of a lock.
fn add_key_of_qb(f: &mut Fixture, page: &str) -> Result<()> {
    f.browser.go(&format!("{page}&tab=manage"))?;
    f.browser.click(SOON, "summary", "Lock the fleet")?;
    run_shown(f, "key new", &["--no-passphrase"])?;
    f.browser.fill("Public key", f.site.qb.ok(&["key", "export-public", "shops-owner"])?.stdout.trim())?;
    f.browser.click(SOON, "button", "Add the key")?;
    f.browser.shows(SOON, "The fleet has this key")?;
    run_shown(f, "fleet use", &[])?;
    let status = f.site.qb.json(&["fleet", "status"])?;
    ensure!(status["trusts_portal"] == true && status["sites"][0]["trusts_portal"] == true, "{status}");
    Ok(())
}

/// Runs `qb` for the site.
fn at_lyon(f: &Fixture, line: &str) -> Result<qb_tests::command::Ran> {
    f.site.qb.ok(&Vec::from_iter(["--site", "lyon"].into_iter().chain(line.split(' '))))
}

/// Makes a rehearsal cluster with `qb`, whose bundle the fleet's relay also has in a newer version.
fn create_rehearsal(f: &Fixture) -> Result<()> {
    let (qb, dir) = (&f.site.qb, f.site.dir.display());
    qb.ok(&["key", "new", "maker", "--kind", "publisher", "--no-passphrase"])?;
    qb.ok(&["fleet", "use", "shops", "--publisher", "maker"])?;
    let key = qb.ok(&["key", "export-public", "maker"])?.stdout;
    eventually(SOON, "the site knows the key", || {
        at_lyon(f, &format!("bundle trust -y -- maker {}", key.trim()))
    })?;
    for version in ["1.0.0", "1.1.0"] {
        at_lyon(f, &format!("bundle build --driver rehearsal --version {version} -o {dir}/{version}.qbb"))?;
    }
    qb.ok(&["fleet", "bundle", "push", &format!("{dir}/1.1.0.qbb")])?;
    at_lyon(f, &format!("bundle push {dir}/1.0.0.qbb"))?;
    at_lyon(f, "cluster create shop --driver rehearsal --version 1.0.0 -y")?;
    at_lyon(f, "cluster attach shop -n 1 -y").map(drop)
}

fn kubeconfig(f: &mut Fixture) -> Result<()> {
    create_rehearsal(f)?;
    f.browser.go(&format!("{}/lyon/clusters/shop/access", f.door))?;
    f.browser.js(CATCH_DOWNLOAD, &[])?;
    f.browser.click(SOON, "button", "Download a kubeconfig")?;
    f.browser.shows(SOON, "lyon-shop.kubeconfig is valid for about an hour")?;
    screenshot_and_check(f, "kubeconfig")?;
    let saved = f.browser.js("return window.saved", &[])?;
    let config: Value = serde_json::from_str(saved.as_str().context("nothing was downloaded")?)?;
    let (cluster, user) = (&config["clusters"][0]["cluster"], &config["users"][0]["user"]);
    // curl sends the certificate only with its key, and trusts the server only by this authority.
    let mut curl = Command::new("curl");
    for (flag, data) in [
        ("cacert", &cluster["certificate-authority-data"]),
        ("cert", &user["client-certificate-data"]),
        ("key", &user["client-key-data"]),
    ] {
        let file = f.site.dir.join(format!("{flag}.pem"));
        std::fs::write(&file, STANDARD.decode(data.as_str().context(flag)?)?)?;
        curl.arg(format!("--{flag}")).arg(file);
    }
    let server =
        cluster["server"].as_str().filter(|url| url.starts_with("https://127.")).context("no server")?;
    let ran = curl.args(["--noproxy", "*", "-fsS", &format!("{server}/livez")]).output()?;
    ensure!(ran.status.success(), "{}", String::from_utf8_lossy(&ran.stderr));
    eventually(SOON, "the audit has it", || {
        let audit = at_lyon(f, "audit list")?.stdout;
        ensure!(audit.contains("mira was given a certificate for shop"), "{audit}");
        Ok(())
    })
}

fn show_plan(f: &Fixture) -> Result<()> {
    // After the last field, the button is under the page's header, and the driver does not scroll for that.
    f.browser.js("scrollTo(0, 0)", &[])?;
    f.browser.click(SOON, "button", "Show the plan")
}

fn start_rollout(f: &Fixture, name: &str) -> Result<()> {
    show_plan(f)?;
    f.browser.shows(SOON, "Wave 1: 1 site")?;
    screenshot_and_check(f, name)?;
    f.browser.click(SOON, "button", "Start the rollout")?;
    f.browser.shows(SOON, "Signed by mira")
}

/// Waits until `qb` finds the newest order in this state.
fn await_state(f: &Fixture, state: &str) -> Result<()> {
    eventually(SOON, state, || {
        let orders = f.site.qb.json(&["fleet", "order", "list"])?;
        let newest = orders.as_array().and_then(|all| all.last());
        ensure!(newest.is_some_and(|order| order["state"] == state), "{orders}");
        Ok(())
    })
}

fn control_a_rollout(f: &mut Fixture, page: &str) -> Result<()> {
    // The rollout waits for the site's window, which is half a day away.
    let hour = ((qb_tests::signing::now().0 / 3_600_000 + 12) % 24).min(22);
    let window = format!("{hour}-{} UTC", hour + 1);
    f.site.qb.ok(&["--site", "lyon", "node", "policy", "--window", &window, "-y"])?;
    f.browser.go(&format!("{page}&tab=orders&order=new"))?;
    f.browser.shows(SOON, "Sizes of the waves")?;
    screenshot_and_check(f, "fleet-form")?;
    f.browser.fill("Cluster", "shop")?;
    f.browser.fill("Version", "1.1.0")?;
    start_rollout(f, "fleet-plan")?;
    for (button, state) in [("Pause", "paused"), ("Resume", "running"), ("Withdraw", "withdrawn")] {
        f.browser.click(SOON, "button", button)?;
        await_state(f, state)?;
        if state == "paused" {
            f.browser.shows(SOON, "received the pause")?;
            screenshot_and_check(f, "fleet-paused")?;
        }
    }
    Ok(())
}

fn set_an_option(f: &mut Fixture, page: &str) -> Result<()> {
    f.browser.go(&format!("{page}&tab=orders&order=new"))?;
    // This one is only planned, since nothing may update this machine.
    f.browser.fill("Change", "system")?;
    f.browser.click(SOON, "button", "Show the plan")?;
    f.browser.find(SOON, "p.strong", "all nodes")?;

    f.browser.fill("Change", "option")?;
    f.browser.fill("Cluster", "main")?;
    f.browser.fill("Option", "audit-log")?;
    f.browser.fill("Value", "on")?;
    f.browser.fill("Soak time", "1s")?;
    f.browser.click(SOON, "label", "Start outside")?;
    start_rollout(f, "fleet-option")?;
    await_state(f, "done")?;
    let status = f.site.qb.json(&["fleet", "status"])?;
    let main = &status["sites"][0]["report"]["clusters"][0];
    ensure!(main["name"] == "main" && main["options"]["audit-log"] == "on", "{main}");
    f.browser.go(&format!("{page}&tab=orders"))?;
    f.browser.shows(SOON, "audit-log=on")?;
    screenshot_and_check(f, "fleet-orders")
}

fn lock(f: &mut Fixture, page: &str, words: &str) -> Result<()> {
    let (qb, paper) = (f.site.qb.clone(), f.site.dir.join("paper"));
    std::fs::write(&paper, words)?;
    qb.run_with(&["key", "from-paper", "words", "--no-passphrase"], std::fs::File::open(paper)?.into())?
        .ended(0)?;
    let recovery = || Ok::<_, anyhow::Error>(qb.json(&["fleet", "show"])?["recovery"].to_string());
    let of_words = qb.ok(&["key", "export-public", "words"])?.stdout;
    ensure!(recovery()?.contains(of_words.trim()), "the words are not the fleet's");

    f.browser.go(&format!("{page}&tab=manage"))?;
    f.browser.click(SOON, "summary", "Lock the fleet")?;
    let said = run_shown(f, "fleet lock", &["--no-passphrase", "--yes"])?.stderr;
    for part in ["passkey", "(withdrawn)", "confirmed by 1 site", "still trusted by 1 site (lyon)"] {
        ensure!(said.contains(part), "no {part:?} in {said}");
    }
    ensure!(!recovery()?.contains(of_words.trim()), "the words outlast the lock");
    f.browser.go(&format!("{page}&tab=orders&order=new"))?;
    f.browser.shows(SOON, "A locked fleet accepts no signature")?;
    at_lyon(f, "audit verify").map(drop)
}
