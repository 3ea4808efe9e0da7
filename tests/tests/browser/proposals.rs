//! A browser's key proposes what it may not sign. `qb intent approve` and `qb portal` carry it out.

use anyhow::{Result, ensure};
use qb_tests::wait::eventually;
use serde_json::json;

use super::{Fixture, SOON, access, founded, terminal};

#[test]
fn a_browser_proposes_and_a_terminal_approves() {
    let mut fixture = founded(164, |_| {}).expect("a site starts");
    let result = approved_by_qb(&mut fixture)
        .and_then(|()| approved_in_qb_portal(&mut fixture))
        .and_then(|()| unreadable_window(&mut fixture));
    fixture.told(result);
}

/// Runs a command that must fail, and checks its error.
fn fails_with(f: &Fixture, args: &[&str], text: &str) -> Result<()> {
    let error = f.site.qb.ok(args).err().map(|error| format!("{error:#}")).unwrap_or_default();
    ensure!(error.contains(text), "qb {args:?} did not fail with {text:?}: {error}");
    Ok(())
}

fn approved_by_qb(f: &mut Fixture) -> Result<()> {
    f.site.qb.ok(&["cluster", "create", "shop", "-y"])?;
    fails_with(f, &["cluster", "delete", "shop", "--propose", "-y"], "qb intent approve")?;
    f.sign_in()?;
    f.browser.go(&format!("{}/lyon/maintenance", f.door))?;
    f.browser.click(SOON, "button", "Edit healing policy")?;
    f.browser.type_into(&f.browser.find(SOON, "dialog input", "")?, "3")?;
    f.browser.shows(SOON, "3 at a time")?;
    f.browser.click(SOON, "button", "Propose to set the policy")?;
    f.browser.shows(SOON, "waiting for approval")?;
    ensure!(f.get("/care")?["healing"]["budget"] != 3, "the proposal took effect by itself");

    let id = f.browser.text_of(&f.browser.find(SOON, ".dlg-id", "")?)?;
    f.site.qb.ok(&["intent", "approve", &id, "-y"])?;
    f.browser.shows(SOON, "approved by mira")?;
    ensure!(f.get("/care")?["healing"]["budget"] == 3, "the approval had no effect");
    fails_with(f, &["intent", "approve", &id, "-y"], "was approved by mira")
}

fn approved_in_qb_portal(f: &mut Fixture) -> Result<()> {
    let log = f.site.dir.join("portal.log");
    let (_portal, url) = terminal::portal(f, &log, &[])?;
    f.browser.go(&url)?;
    f.browser.shows(SOON, "mira proposes to delete cluster shop")?;
    f.browser.click(SOON, "a", "Review the proposal")?;
    f.browser.click(SOON, "button", "Review")?;
    f.browser.shows(SOON, "Type lyon/shop to confirm.")?;
    let id = f.browser.js("return document.querySelector('.fd .mono').title", &[])?;
    fails_with(f, &["intent", "approve", id.as_str().unwrap_or_default(), "-y"], "--confirm shop")?;
    f.browser.type_into(&f.browser.find(SOON, "dialog input", "")?, "lyon/shop")?;
    f.browser.click(SOON, "button", "Sign and delete the cluster")?;
    f.browser.shows(SOON, "Accepted by lyon")?;
    access::check(f, "an approved proposal")?;
    ensure!(f.get("/clusters")?.as_array().is_some_and(Vec::is_empty), "the cluster is still there");
    let printed = std::fs::read_to_string(&log)?;
    ensure!(printed.contains("Proposed by mira"), "the terminal did not name the proposer: {printed}");
    Ok(())
}

/// No form and no command proposes such a window, and the site accepts any text.
fn unreadable_window(f: &mut Fixture) -> Result<()> {
    let policy = json!({"maintenance.set": {"window": "soon", "consent": false, "drain_upgrades": true}});
    let action = serde_json::from_value(json!({"proposal.open": {"order": policy}}))?;
    let founder = f.site.founder()?;
    let intent = founder.intent(f.site.view()?.id.parse()?, &f.site.head()?, action)?;
    f.site.send(&founder.sign(&intent)?)?;
    eventually(SOON, "the approval is refused", || {
        fails_with(f, &["intent", "approve", intent.id.as_str(), "-y"], "Invalid maintenance window")
    })
}
