//! A site that is made in the browser and trusts its portal: from an invitation to a cluster, then locked, then recovered
//! without its relay.

use anyhow::{Context as _, Result, ensure};
use qb_tests::binaries::Binaries;
use qb_tests::browser::{Authenticator, Browser};
use qb_tests::relay::Relay;
use qb_tests::site::{Layout, Site};
use qb_tests::wait::eventually;
use qb_tests::{packages, small_release};
use serde_json::json;

use super::new_site::CATCH_DOWNLOAD;
use super::{Fixture, SOON, access};

/// Gets the enrolment file that the relay's packages contain.
const ENROLMENT: &str = "return fetch('/enroll/lyon', { headers: { Authorization: `Bearer ${sessionStorage.getItem('qb.token')}` } })
    .then((answer) => answer.text())";
/// Declines the passkey prompt after so many signatures, once.
const DECLINE: &str = "let [left] = arguments; const get = navigator.credentials.get.bind(navigator.credentials);
    navigator.credentials.get = (options) => (left-- === 0 ? Promise.reject(new DOMException('', 'NotAllowedError')) : get(options))";

#[test]
fn from_an_invitation_to_a_cluster_a_lock_and_a_recovery() -> Result<()> {
    with_relay(187, story)
}

/// Runs a story with a relay, a browser with a passkey, and three machines that have not started. Each test has its own `net`:
/// the machines have the addresses 127.`net`.0.*, and the relay the port 18,500 + `net`.
pub(super) fn with_relay(net: u8, story: fn(&mut Fixture, &mut Relay) -> Result<()>) -> Result<()> {
    let dir = tempfile::Builder::new().prefix("qb").tempdir()?;
    let binaries = Binaries::find()?.with_relay()?;
    let mut relay = Relay::open(dir.path(), 18_500 + u16::from(net), &binaries)?;
    packages::stock(&relay.packages(), 2_000)?;
    // A relay reads its packages when it starts.
    relay.kill();
    relay.start()?;
    let catalogue = dir.path().join("catalogue");
    let mirror = small_release::publish(&catalogue).and_then(small_release::serve)?;
    let layout = Layout { dir: dir.path().join("lyon"), name: "lyon".into(), net: [127, net, 0] };
    let mut site = Site::open_of(&layout, &binaries, 3)?;
    for agent in &mut site.agents {
        agent.options.push(format!("--release-mirror={mirror}"));
        agent.options.push(format!("--release-catalogue={}", catalogue.display()));
    }
    site.ports_free()?;
    let browser = Browser::open(dir.path(), &site.agents[0].url())?;
    if Authenticator::plug_in(&browser)?.is_none() {
        qb_tests::skipped("only Chromium has a virtual passkey");
        return Ok(());
    }
    let mut f = Fixture { browser, site, door: relay.url(), _dir: dir };
    let result = story(&mut f, &mut relay);
    f.told(result);
    Ok(())
}

fn story(f: &mut Fixture, relay: &mut Relay) -> Result<()> {
    let words = create_site(f, relay)?;
    authorize(f)?;
    create_cluster(f)?;
    rename(f, "node-3", "Sign and")?;
    lock(f)?;
    rename(f, "node-2", "Propose to")?;
    let refused = f.browser.refused()?;
    ensure!(refused.is_empty(), "the policy refused: {refused:?}");
    relay.kill();
    recover(f, &words)
}

pub(super) fn screenshot_and_check(f: &Fixture, name: &str) -> Result<()> {
    f.browser.js("scrollTo(0, 0)", &[])?;
    access::check_and_photograph(f, &format!("trusted-{name}"))
}

/// Returns the recovery words.
pub(super) fn create_site(f: &mut Fixture, relay: &Relay) -> Result<String> {
    f.browser.go(&relay.invite("acme")?)?;
    let b = &f.browser;
    b.shows(SOON, "could then become root on your machines")?;
    ensure!(b.js("return location.hash", &[])? == "", "the token stays in the address bar");
    ensure!(b.js("return document.querySelector(':checked')", &[])?.is_null(), "an answer is preselected");
    b.click(SOON, "label", "Do not trust it")?;
    b.find(SOON, "code", "qb portal")?;
    let words = b.describe_trusted_site("lyon", "mira")?;
    screenshot_and_check(f, "question")?;

    // The invitation is used and the charter is signed, but the site is not registered.
    b.js(DECLINE, &[json!(1)])?;
    b.click(SOON, "button", "Create the site")?;
    b.shows(SOON, "The prompt was cancelled")?;
    b.click(SOON, "button", "Create the site")?;
    b.find(SOON, "code", "sha256sum")?;
    screenshot_and_check(f, "install")?;
    let file = b.js(ENROLMENT, &[])?;
    std::fs::create_dir_all(&f.site.dir)?;
    std::fs::write(&f.site.enrolment, file.as_str().context("there is no enrolment file")?)?;
    f.site.start().map(|()| words)
}

pub(super) fn authorize(f: &mut Fixture) -> Result<()> {
    for agent in &f.site.agents {
        let words = eventually(SOON, "the machine prints its words", || {
            let log = agent.tail(20);
            let line = log.lines().find_map(|line| line.split_once("the words of this node are: "));
            Ok(line.context("it does not")?.1.to_owned())
        })?;
        f.browser.type_last_words(&agent.spec.name, &words)?;
    }
    screenshot_and_check(f, "authorize")?;
    f.browser.click(SOON, "button", "Authorize 3 machines")?;
    eventually(SOON * 2, "all three vote", || {
        let site = f.get("")?;
        ensure!(site["voters"].as_array().is_some_and(|voters| voters.len() == 3), "{site}");
        ensure!(site["trusts_portal"] == true && site["trust"] == "settled", "{site}");
        Ok(())
    })
}

pub(super) fn create_cluster(f: &mut Fixture) -> Result<()> {
    f.browser.find(SOON, "select", small_release::VERSION)?;
    screenshot_and_check(f, "cluster")?;
    f.browser.click(SOON, "button", "Create the cluster")?;
    f.browser.find(SOON * 2, "button", "Choose the nodes")?;
    let cluster = f.get("/clusters/main")?;
    ensure!(cluster["driver"] == "kubeadm" && cluster["version"] == small_release::VERSION, "{cluster}");
    f.browser.click(SOON, "a", "Open the site")?;
    f.browser.find(SOON, "a", "Trusts its portal").map(drop)
}

/// Renames a node, which no browser of a locked site may do. `button` begins the text of the dialog's button.
fn rename(f: &mut Fixture, node: &str, button: &str) -> Result<()> {
    f.browser.go(&format!("{}/lyon/nodes/{node}", f.door))?;
    f.browser.click(SOON, "button", "Rename")?;
    f.browser.fill("name", &format!("{node}-new"))?;
    f.browser.click(SOON, ".df button", button)?;
    let is_signed = button == "Sign and";
    f.browser.find(SOON, ".outcome", if is_signed { "Accepted by lyon" } else { "waiting for approval" })?;
    eventually(SOON, "the name follows only a signed order", || {
        ensure!(f.node(&format!("{node}-new")).is_ok() == is_signed, "it does not");
        Ok(())
    })
}

/// Runs the command that the page shows, in the site's folder.
pub(super) fn run_shown(f: &Fixture, part: &str, more: &[&str]) -> Result<qb_tests::command::Ran> {
    let line = f.browser.text_of(&f.browser.find(SOON, ".cmd code", part)?)?;
    let line = line.replace("lyon.enroll.json", &f.site.dir.join("saved.json").display().to_string());
    f.site.qb.ok(&Vec::from_iter(line.split(' ').skip(1).chain(more.iter().copied())))
}

/// Follows the steps on the page Policy.
fn lock(f: &mut Fixture) -> Result<()> {
    f.browser.go(&format!("{}/lyon/policy", f.door))?;
    f.browser.click(SOON, "summary", "Lock the site")?;
    screenshot_and_check(f, "lock")?;
    run_shown(f, "key new", &["--no-passphrase"])?;
    let (b, qb) = (&f.browser, &f.site.qb);
    b.js(CATCH_DOWNLOAD, &[])?;
    b.click(SOON, "button", "Download lyon.enroll.json")?;
    let saved = eventually(SOON, "the file is saved", || {
        b.js("return window.saved", &[])?.as_str().map(str::to_owned).context("it is not")
    })?;
    std::fs::write(f.site.dir.join("saved.json"), saved)?;
    run_shown(f, "site use", &[])?;
    b.click(SOON, "button", "Add a key")?;
    b.click(SOON, "dialog button", "Continue")?;
    b.fill("Public key", qb.ok(&["key", "export-public", "lyon"])?.stdout.trim())?;
    b.click(SOON, ".df button", "Sign and")?;
    b.find(SOON, ".outcome", "Accepted by lyon")?;
    b.click(SOON, "dialog button", "Close")?;

    let status = eventually(SOON, "the relay knows the key", || qb.ok(&["site", "status"]))?.stdout;
    ensure!(status.contains("portal    trusted: whoever controls"), "{status}");
    let plan = qb.ok(&["site", "lock", "--plan"])?.stdout;
    for part in [
        "passkey",
        "download-1-35-2",
        "node-2",
        "create cluster main",
        "Locking cannot undo",
        "Nothing was sent",
    ] {
        ensure!(plan.contains(part), "no {part:?} in {plan}");
    }
    let said = run_shown(f, "site lock", &["--no-passphrase", "--yes"])?.stderr;
    ensure!(
        said.contains("qb key paper lyon-recovery") && said.contains("qb cluster rotate-ca main"),
        "{said}"
    );
    let new = qb.ok(&["key", "export-public", "lyon-recovery"])?.stdout;
    let recovery = qb.json(&["recovery", "show"])?.to_string();
    ensure!(recovery.contains(new.trim()), "{recovery}");
    ensure!(qb.ok(&["site", "lock"])?.stdout.contains("locked already"), "a second lock does something");
    ensure!(qb.json(&["site", "status"])?["trusts_portal"] == false, "the status does not say locked");
    b.shows(SOON, "The site is locked")
}

/// The words of the page, which stay valid for 72 hours, work on a new computer at a machine's door.
fn recover(f: &Fixture, words: &str) -> Result<()> {
    let (paper, mut qb) = (f.site.dir.join("paper"), f.site.qb.clone());
    qb.config = f.site.dir.join("new-laptop/config.toml");
    std::fs::write(&paper, words)?;
    let from_paper = ["key", "from-paper", "words", "--no-passphrase"];
    qb.run_with(&from_paper, std::fs::File::open(paper)?.into())?.ended(0)?;
    qb.ok(&["key", "new", "laptop", "--no-passphrase"])?;
    let (enrolment, door) = (f.site.enrolment.display().to_string(), f.site.agents[0].url());
    qb.ok(&["site", "use", &enrolment, "--key", "laptop", "--add-door", &door])?;
    let owner = format!("mira={}", qb.ok(&["key", "export-public", "laptop"])?.stdout.trim());
    let said = qb.ok(&["recovery", "use", &owner, "--with", "words", "--confirm", "lyon"])?.stderr;
    ensure!(said.contains("may know them"), "{said}");
    qb.ok(&["site", "unlock", "--confirm", "lyon"])?;
    ensure!(qb.json(&["site", "status"])?["trusts_portal"] == true, "the site is still locked");
    qb.ok(&["audit", "verify"]).map(drop)
}
