//! The first page in a browser that has never seen it.

use std::time::Instant;

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;

use super::super::ms;
use super::super::portal::{LOOK, READY};
use super::{LIMIT, Samples};
use crate::browser::Browser;
use crate::command::Qb;
use crate::meter::Meter;
use crate::relay::Relay;
use crate::site::ADMIN;
use crate::wait::eventually;

/// A site's overview, through `qb portal`. Bytes are those of the API: the pages' own files are the same at every age.
pub(super) fn of_site(qb: &Qb, door: &str, samples: &mut Samples) -> Result<()> {
    let dir = tempfile::Builder::new().prefix("qb").tempdir()?;
    let log = dir.path().join("portal.log");
    let _portal = qb.start(&["-y", "-o", "json", "portal", "--no-browser"], &log)?;
    let url = eventually(LIMIT, "the portal says where it is", || {
        let said = std::fs::read_to_string(&log)?;
        let line = said.lines().find(|line| line.starts_with('{')).context(said.clone())?;
        serde_json::from_str::<Value>(line)?["url"].as_str().map(str::to_owned).context("no url")
    })?;
    let mut browser = Browser::open(dir.path(), door)?;
    browser.on_every_page(&format!("sessionStorage.setItem('awaited', 'main .overview'); {READY}"))?;
    browser.go(&url)?;
    let seen = browser.js(LOOK, &[])?;
    for (figure, member) in [("site_page_ms", "interactive"), ("site_page_bytes", "data")] {
        samples.add(figure, seen[member].as_f64().context("the page reports no figure")?.round());
    }
    Ok(())
}

/// The fleet's page at the relay, from the click on "Log in" until it has verified all sites and offers its filters.
pub(super) fn of_fleet(qb: &Qb, relay: &Relay, meter: &Meter, samples: &mut Samples) -> Result<()> {
    let dir = tempfile::Builder::new().prefix("qb").tempdir()?;
    let mut browser = Browser::open(dir.path(), "https://127.252.0.11:8443")?;
    browser.go(&relay.url())?;
    browser.choose_login(LIMIT, "Make a key for this browser")?;
    let command = browser.text_of(&browser.find(LIMIT, "code", "qb fleet admin add-key")?)?;
    // The flags come first: before a key that begins with a dash, the command has `--`.
    let line = format!("-y --no-wait {}", command.trim_start_matches("qb ").replace("ADMIN", ADMIN));
    qb.ok(&Vec::from_iter(line.split_whitespace()))?;
    let begun = Instant::now();
    let bytes = meter.count(|| {
        browser.click(LIMIT, "button", "Log in")?;
        eventually(LIMIT, "the first page shows the sites", || {
            let is_shown =
                "return !!(document.querySelector('.filters') && document.querySelector('[data-row]'))";
            ensure!(browser.js(is_shown, &[])? == true, "it does not");
            Ok(())
        })
    })?;
    samples.add("fleet_page_ms", ms(begun.elapsed()).round());
    samples.add("fleet_page_bytes", bytes as f64);
    Ok(())
}
