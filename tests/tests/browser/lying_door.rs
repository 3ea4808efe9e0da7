//! The portal behind a door that alters its answers: it signs what it signs behind an honest one, or nothing.
//!
//! All forms run under Node.js, where a lie takes milliseconds. One runs in the browser, through `qb portal`.

use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use qb_tests::lying_door::{Address, Case, Proxy};
use qb_tests::wait::eventually;
use serde_json::json;

use super::{Fixture, SOON, founded, terminal};

#[test]
fn forms_sign_only_what_was_typed() {
    let mut fixture = founded(235, |_| {}).expect("a site starts");
    let result = every_form(&fixture).and_then(|()| in_a_browser(&mut fixture));
    fixture.told(result);
}

/// Runs `relay/portal/web/test/lying_door.site.ts`, which also gives the site its clusters and policies.
fn every_form(f: &Fixture) -> Result<()> {
    let status = Command::new("node")
        .args(["scripts/test.mjs", ".site.ts"])
        .current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../relay/portal/web"))
        .env("QB_PROGRAM", &f.site.qb.program)
        .env("QB_CONFIG", &f.site.qb.config)
        .env("QB_SOCKET", f.site.agents[0].socket())
        .env_remove("QB_SITE")
        .env_remove("QB_DOOR")
        .env_remove("QB_KEY")
        .status()
        .context("cannot run Node.js")?;
    ensure!(status.success(), "the test of the forms failed: see its output");
    Ok(())
}

/// A door that shows a replacement delay must not get it signed: it would allow the site to erase workers.
fn in_a_browser(f: &mut Fixture) -> Result<()> {
    let socket = f.site.dir.join("lying.sock");
    let proxy = Proxy::start(&Address::Unix(socket.clone()), Address::Unix(f.site.agents[0].socket()))?;
    let door = format!("--door=unix:{}", socket.display());
    let (_portal, url) = terminal::portal(f, &f.site.dir.join("portal.log"), &[door.as_str()])?;
    let (origin, _) = url.split_once("/#").context("the address has no token")?;
    f.browser.go(&url)?;
    f.browser.shows(SOON, "qb portal")?;
    let always = vec![
        "GET /care /healing/replace_after_s: set 1",
        "GET /care /healing/cordon_after_s: set 7201",
        "GET /audit?from=1&* /records/1: drop",
    ];
    let case = Case { name: "the healing policy's form", sample: Some(0), always, ..Case::default() };
    let report = proxy.check(&case, || {
        f.browser.go(&format!("{origin}/lyon/maintenance"))?;
        f.browser.click(SOON, "button", "Edit healing policy")?;
        let is_refused = eventually(SOON, "the page has verified the site", || {
            let text = f.browser.text()?;
            let is_refused = text.contains("answers do not verify");
            ensure!(is_refused || text.contains("qb --site lyon heal set"), "{text}");
            Ok(is_refused)
        })?;
        if is_refused {
            return Ok(());
        }
        f.browser.type_into(&f.browser.find(SOON, "dialog input", "")?, "3")?;
        f.browser.shows(SOON, "3 at a time")?;
        f.browser.click(SOON, "button", "Sign and set the policy")?;
        f.browser.shows(SOON, "Plan again")
    })?;
    let expected = json!({"heal.set": {"budget": 3, "cordon_after_s": 7200, "replace_after_s": null}});
    ensure!(report.honest.first().is_some_and(|intent| intent["action"] == expected), "{:?}", report.honest);
    ensure!(report.tried >= 3, "only {} lies were tried", report.tried);
    ensure!(report.faults.is_empty(), "{}", report.faults.join("\n"));
    Ok(())
}
