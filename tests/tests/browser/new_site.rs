//! `qb portal` on a computer without a site: through a relay to a first cluster, and then a rollout.

use anyhow::{Context as _, Result, ensure};
use qb_tests::binaries::Binaries;
use qb_tests::browser::Browser;
use qb_tests::packages;
use qb_tests::process::Process;
use qb_tests::relay::Relay;
use qb_tests::site::{Layout, Site};

use super::{Fixture, SOON, access, terminal};

/// The second byte of the site's addresses.
const NET: u8 = 179;
const RELAY_PORT: u16 = 18_679;
/// Keeps what the page offers as a download, instead of saving it.
pub(super) const CATCH_DOWNLOAD: &str =
    "URL.createObjectURL = (blob) => { window.saved = blob.text(); return ''; };
    HTMLAnchorElement.prototype.click = () => {};";

#[test]
fn from_no_site_to_a_cluster_and_a_rollout() -> Result<()> {
    let dir = tempfile::Builder::new().prefix("qb").tempdir()?;
    let binaries = Binaries::find()?.with_relay()?;
    let mut relay = Relay::open(dir.path(), RELAY_PORT, &binaries)?;
    packages::stock(&relay.packages(), 2_000)?;
    // A relay reads its packages when it starts.
    relay.kill();
    relay.start()?;
    let layout = Layout { dir: dir.path().join("lyon"), name: "lyon".into(), net: [127, NET, 0] };
    let site = Site::open_of(&layout, &binaries, 1)?;
    site.ports_free()?;
    let browser = Browser::open(dir.path(), &site.agents[0].url())?;
    let mut f = Fixture { browser, site, door: relay.url(), _dir: dir };
    let result = set_up(&mut f, &relay).and_then(|()| roll_out(&mut f, &relay));
    f.told(result);
    Ok(())
}

/// Opens a portal that signs without asking, and gives new keys no passphrase.
fn open_empty_portal(f: &mut Fixture) -> Result<Process> {
    let (portal, url) = terminal::portal_with_passphrase(f, &f.site.dir.join("setup.log"), "", &[])?;
    f.browser.go(&url).map(|()| portal)
}

fn set_up(f: &mut Fixture, relay: &Relay) -> Result<()> {
    let _portal = open_empty_portal(f)?;
    f.browser.fill("Name of the site", "lyon")?;
    f.browser.fill("Your admin id", "mira")?;
    f.browser.click(SOON, "button", "Through a relay")?;
    f.browser.fill("Address of the relay", &relay.url())?;
    f.browser.fill("Public key of the relay", &relay.key.to_string())?;
    f.browser.click(SOON, "button", "Create the site")?;
    f.browser.fill("Your org", "acme")?;
    f.browser.click(SOON, "button", "Register the site")?;
    f.browser.click(SOON, "button", "Show the install command")?;
    f.browser.find(SOON, "code", "sha256sum")?;
    f.browser.js(CATCH_DOWNLOAD, &[])?;
    f.browser.click(SOON, "button", "Download lyon.enroll.json")?;
    let file = f.browser.js("return window.saved", &[])?;
    std::fs::write(&f.site.enrolment, file.as_str().context("nothing was downloaded")?)?;
    f.site.start()?;

    // A reload finds the step again.
    let address = f.browser.js("return location.href", &[])?;
    f.browser.go(address.as_str().context("the page has no address")?)?;
    f.browser.fill("Last two words of node-1", "not these")?;
    f.browser.shows(SOON, "These words do not match")?;
    access::check(f, "the checklist")?;
    let nodes: serde_json::Value = f.site.get("/nodes")?;
    let last_words = nodes[0]["words"].as_str().and_then(|all| all.splitn(5, ' ').last());
    f.browser.fill("Last two words of node-1", last_words.context("the machine has no words")?)?;
    f.browser.click(SOON, "button", "Authorize 1 machine")?;
    f.browser.fill("Name of the cluster", "shop")?;
    f.browser.fill("What it runs", "A rehearsal")?;
    f.browser.click(SOON, "button", "Create the cluster")?;
    f.browser.find(SOON, "button", "Choose the nodes")?;
    ensure!(f.site.cluster("shop")?.state == "empty", "the site has no empty cluster shop");
    Ok(())
}

fn roll_out(f: &mut Fixture, relay: &Relay) -> Result<()> {
    let (qb, log) = (f.site.qb.clone(), f.site.dir.join("portal.log"));
    let run = |line: &str| qb.ok(&Vec::from_iter(line.split(' ').chain(["-y"])));
    run(&format!(
        "fleet create acme --relay {} --relay-key={} --org acme --admin mira",
        relay.url(),
        relay.key
    ))?;
    run("fleet join lyon")?;
    let (_portal, url) = terminal::portal(f, &log, &["--all-sites"])?;
    f.browser.go(&url)?;
    for link in ["Status of all its sites", "Rollouts", "New rollout"] {
        f.browser.click(SOON, "a", link)?;
    }
    f.browser.fill("Change", "Set a cluster option")?;
    f.browser.fill("Cluster", "shop")?;
    f.browser.fill("Option", "audit-log")?;
    f.browser.fill("Value", "on")?;
    // The order then stays open, however slow the test is.
    f.site.kill();
    f.browser.click(SOON, "button", "Show the plan")?;
    f.browser.shows(SOON, "Wave 1: 1 site")?;
    f.browser.click(SOON, "button", "Start the rollout")?;
    f.browser.find(SOON, ".waves", "1 unconfirmed")?;
    access::check(f, "a rollout")?;
    for (button, state) in [("Pause", "paused"), ("Resume", "running"), ("Withdraw", "withdrawn")] {
        f.browser.click(SOON, "button", button)?;
        f.browser.find(SOON, ".ch", state)?;
        let orders = run("fleet order list -o json")?.json()?;
        ensure!(orders[0]["state"] == state, "{orders}");
    }
    let printed = std::fs::read_to_string(&log)?;
    ensure!(
        printed.contains("qb cluster set shop audit-log=on --all-sites")
            && printed.contains("wave 1: 1 site (lyon)"),
        "{printed}"
    );
    let refused = f.browser.refused()?;
    ensure!(refused.is_empty(), "the policy refused: {refused:?}");
    Ok(())
}
