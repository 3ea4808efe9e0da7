//! The forms that `qb portal` carries out: from a site's package to its restore.

mod fleet;

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use qb_tests::process::Process;
use qb_tests::wait::eventually;
use qb_tests::{packages, small_release};

use super::access::check_and_photograph;
use super::{Fixture, SOON, founded, terminal};

/// Keeps the bytes that the page offers as a download, instead of saving them.
const CATCH_DOWNLOAD: &str = "URL.createObjectURL = (blob) => {
        blob.arrayBuffer().then((bytes) => { window.saved = [...new Uint8Array(bytes)]; });
        return '';
    };
    HTMLAnchorElement.prototype.click = () => {};";
/// Shows the page an audit log whose first record is gone. The site has it still, so its backup stands in for its signed state.
const TRIM_AUDIT: &str = "const plain = fetch;
    window.fetch = (path, ...rest) => plain(String(path).replace('/audit?from=1&', '/audit?from=2&').replace(/\\/state$/, '/backup'), ...rest);";

/// Runs `qb`, which signs without asking, and returns its output.
fn qb(f: &Fixture, line: &str) -> Result<String> {
    Ok(f.site.qb.ok(&Vec::from_iter(line.split(' ').chain(["-y"])))?.stdout.trim().to_owned())
}

/// A running `qb portal`.
struct Portal {
    _process: Process,
    origin: String,
}

impl Portal {
    fn start(f: &mut Fixture, name: &str, flags: &[&str]) -> Result<Self> {
        let log = f.site.dir.join(format!("portal-{name}.log"));
        let (process, url) = terminal::portal_with_passphrase(f, &log, "for this test's backup", flags)?;
        f.browser.go(&url)?;
        let (origin, _) = url.split_once("/#").context("the address has no token")?;
        Ok(Self { _process: process, origin: origin.to_owned() })
    }

    fn open(&self, f: &mut Fixture, path: &str) -> Result<()> {
        f.browser.go(&format!("{}{path}", self.origin))
    }
}

fn plan(f: &Fixture, shows: &str) -> Result<()> {
    f.browser.click(SOON, "button", "Show the plan")?;
    f.browser.shows(SOON, shows)
}

fn run(f: &Fixture, button: &str) -> Result<()> {
    f.browser.click(SOON, ".task-form button", button)?;
    f.browser.find(3 * SOON, ".task-form .task-done", "Done").map(drop)
}

fn download(f: &Fixture, button: &str, to: &Path) -> Result<()> {
    f.browser.js(CATCH_DOWNLOAD, &[])?;
    f.browser.click(2 * SOON, "button", button)?;
    let bytes: Vec<u8> = eventually(SOON, "the download", || {
        Ok(serde_json::from_value(f.browser.js("return window.saved", &[])?)?)
    })?;
    Ok(std::fs::write(to, bytes)?)
}

fn rehearsal_bundle(f: &Fixture) -> Result<PathBuf> {
    let file = f.site.dir.join("rehearsal.qbb");
    qb(f, &format!("bundle build --driver rehearsal -o {}", file.display())).map(|_| file)
}

#[test]
fn a_site_gets_software_and_survives_a_theft_and_the_loss_of_its_machines() -> Result<()> {
    let catalogue = tempfile::tempdir()?;
    let mirror = small_release::publish(catalogue.path()).and_then(small_release::serve)?;
    let mut f = founded(213, |site| {
        for agent in &mut site.agents {
            agent.options.push(format!("--release-mirror={mirror}"));
            agent.options.push(format!("--release-catalogue={}", catalogue.path().display()));
        }
    })?;
    let result = life_of_a_site(&mut f);
    f.told(result);
    Ok(())
}

fn life_of_a_site(f: &mut Fixture) -> Result<()> {
    f.site.agents[3..].iter_mut().for_each(qb_tests::agent::Agent::kill);
    let portal = Portal::start(f, "first", &[])?;
    package(f, &portal)?;
    bundles(f, &portal)?;
    review(f, &portal)?;
    without_old_records(f, &portal)?;
    recover(f)?;
    restore(f)?;
    let refused = f.browser.refused()?;
    ensure!(refused.is_empty(), "the policy refused: {refused:?}");
    Ok(())
}

fn package(f: &mut Fixture, portal: &Portal) -> Result<()> {
    let (folder, built) = (f.site.dir.join("vendor"), f.site.dir.join("lyon.deb"));
    packages::stock(&folder, 2_000)?;
    let mut files = std::fs::read_dir(&folder)?.flatten().map(|entry| entry.path());
    let vendor = files.find(|path| path.extension().is_some_and(|it| it == "deb")).context("no deb")?;
    portal.open(f, "/lyon/add")?;
    f.browser.choose_file("The vendor's package", &f.site.enrolment)?;
    f.browser.shows(SOON, "There is no package")?;
    f.browser.choose_file("The vendor's package", &vendor)?;
    download(f, "Download the deb", &built)?;
    qb(f, &format!("package verify {} --vendor {}", built.display(), vendor.display()))?;
    check_and_photograph(f, "task-package")
}

fn bundles(f: &mut Fixture, portal: &Portal) -> Result<()> {
    let file = rehearsal_bundle(f)?;
    portal.open(f, "/lyon/bundles")?;
    f.browser.click(SOON, "a", "Upload a bundle")?;
    f.browser.choose_file("Bundle file", &file)?;
    plan(f, "does not trust this publisher")?;

    portal.open(f, "/lyon/bundles")?;
    f.browser.click(SOON, "a", "Add a Kubernetes version")?;
    f.browser.fill("Version", "Another")?;
    f.browser.fill("Version number", small_release::VERSION)?;
    f.browser.fill("Architecture", "amd64")?;
    f.browser.fill("Download on", "A node")?;
    plan(f, "Accept bundles of publisher lyon-publisher")?;
    run(f, "Download and store it")?;
    check_and_photograph(f, "task-kubernetes")?;

    portal.open(f, "/lyon/actions/upload-bundle")?;
    f.browser.choose_file("Bundle file", &file)?;
    plan(f, "signed by lyon-publisher")?;
    check_and_photograph(f, "task-upload")?;
    run(f, "Send it to the site")?;
    let listed = qb(f, "bundle list")?;
    ensure!(listed.contains("rehearsal") && listed.contains(small_release::VERSION), "{listed}");
    Ok(())
}

fn review(f: &mut Fixture, portal: &Portal) -> Result<()> {
    qb(f, "key new ana --no-passphrase")?;
    let key = qb(f, "key export-public ana")?;
    qb(f, &format!("admin add ana --role operator --public-key={key}"))?;
    qb(f, "--key ana node label node-1 rack=r1")?;
    qb(f, "--key ana node label node-1 by=thief")?;
    qb(f, &format!("admin revoke-key ana {key} --compromised"))?;
    portal.open(f, "/lyon/actions")?;
    f.browser.click(SOON, "button", "Review a compromised key")?;
    f.browser.click(SOON, ".picker label", "rack")?;
    plan(f, "still in effect")?;
    f.browser.fill("Type lyon to confirm", "lyon")?;
    check_and_photograph(f, "task-review")?;
    run(f, "Revert and close the review")?;
    let labels = f.node("node-1")?["labels"].to_string();
    ensure!(labels.contains("rack") && !labels.contains("thief"), "{labels}");
    ensure!(qb(f, "admin review")?.contains("No compromised key"), "the review is still open");
    f.browser.fill("Revoked public key", &key)?;
    plan(f, "signed with")
}

fn without_old_records(f: &mut Fixture, portal: &Portal) -> Result<()> {
    qb(f, "cluster create shop --driver rehearsal")?;
    let proposed = f.site.qb.run(&["cluster", "delete", "shop", "--propose", "-y"])?;
    proposed.ended(7)?;
    portal.open(f, "/lyon/actions")?;
    f.browser.js(TRIM_AUDIT, &[])?;
    f.browser.click(SOON, "button", "Label a node")?;
    f.browser.click(SOON, "button", "Continue")?;
    let field = f.browser.find(SOON, "textarea", "")?;
    let labels = f.browser.js_of(&field, "return arguments[0].value")?;
    ensure!(labels == "rack=r1", "the form has the labels {labels}");
    f.browser.type_into(&field, "rack=r2")?;
    f.browser.click(SOON, ".df button", "Sign and")?;
    f.browser.shows(SOON, "Accepted by lyon")?;
    f.browser.press("\u{e00c}")?;
    f.browser.click(SOON, "nav a", "Intents")?;
    f.browser.click(SOON, "button", "Review")?;
    f.browser.fill("Type lyon/shop to confirm", "lyon/shop")?;
    f.browser.click(SOON, "button", "Sign and delete the cluster")?;
    f.browser.shows(SOON, "Accepted by lyon")?;
    let asked =
        "return performance.getEntriesByType('resource').some(({ name }) => name.endsWith('/backup'))";
    ensure!(f.browser.js(asked, &[])? == true, "the page did not read the signed state");
    Ok(())
}

fn recover(f: &mut Fixture) -> Result<()> {
    qb(f, "node authorize node-2 node-3")?;
    eventually(2 * SOON, "three machines vote", || {
        ensure!(f.site.view()?.voters.len() == 3, "not yet");
        Ok(())
    })?;
    // It is committed after the change of voters.
    qb(f, "node label node-1 voters=3")?;
    f.site.agents[1..].iter_mut().for_each(qb_tests::agent::Agent::kill);
    let portal = Portal::start(f, "recover", &[])?;
    portal.open(f, "/lyon/actions/site.recover")?;
    f.browser.shows(SOON, "may come back")?;
    f.browser.click(SOON, "label", "Exclude voters")?;
    plan(f, "continues the site")?;
    f.browser.fill("Type lyon to confirm", "lyon")?;
    check_and_photograph(f, "task-recover")?;
    run(f, "Recover the site")?;
    eventually(SOON, "the site takes orders", || qb(f, "node label node-1 voters=1").map(drop))
}

fn restore(f: &mut Fixture) -> Result<()> {
    let file = f.site.dir.join("lyon.backup");
    let portal = Portal::start(f, "backup", &[])?;
    portal.open(f, "/lyon/actions")?;
    f.browser.click(SOON, "a", "Back up the site")?;
    f.browser.click(SOON, "button", "Make a backup")?;
    download(f, "Download lyon", &file)?;
    check_and_photograph(f, "task-backup")?;
    f.site.kill();
    // The portal starts while nothing answers, and a machine that was never a member takes over.
    let _portal = Portal::start(f, "restore", &["--all-sites"])?;
    f.browser.click(SOON, "a", "Restore")?;
    std::fs::remove_dir_all(&f.site.agents[4].state)?;
    f.site.start_one("node-5")?;
    f.browser.choose_file("Backup file", &file)?;
    f.browser.fill("Machine", "Another address")?;
    f.browser.fill("IP address", &f.site.agents[4].spec.address.to_string())?;
    plan(f, "node-5 would continue the site")?;
    f.browser.fill("Type lyon to confirm", "lyon")?;
    check_and_photograph(f, "task-restore")?;
    run(f, "Restore the site")?;
    check_and_photograph(f, "task-restored")?;
    f.browser.click(SOON, "button", "Resume the site")?;
    f.browser.click(SOON, ".df button", "Sign and")?;
    f.browser.shows(SOON, "Accepted by lyon")?;
    let labels = f.node("node-1")?["labels"].to_string();
    ensure!(labels.contains("r2"), "the restored site has the labels {labels}");
    Ok(())
}
