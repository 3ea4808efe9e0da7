//! The web UI in a real browser, against a real site: its own door over TLS, its own pages.
//!
//! Needs Chromium and its driver (`.ci/setup browser`), and the pages (`just web`).

mod access;
mod ceiling;
mod cluster;
mod day;
mod fleet;
mod hostile;
mod layout;
mod lying_door;
mod maintenance;
mod new_site;
mod operations;
mod orders;
mod passkeys;
mod people;
mod preflight;
mod proposals;
mod proxy;
mod relay;
mod sso;
mod tasks;
mod terminal;
mod trusted;
mod trusted_fleet;

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use qb_tests::age::{Age, delete_cluster};
use qb_tests::binaries::Binaries;
use qb_tests::browser::Browser;
use qb_tests::site::{Layout, Site};
use qb_tests::wait::eventually;
use serde_json::Value;

/// How long anything may take that should take a second or so.
const SOON: Duration = Duration::from_secs(30);

/// A site, a browser on the door of its first node, and their files, which are removed in the end.
struct Fixture {
    browser: Browser,
    site: Site,
    door: String,
    _dir: tempfile::TempDir,
}

/// Starts a site with addresses 127.0.`net`.11 to .15 and founds it with its first node; the other
/// four wait. `prepare` may change what the agents are told before they start. With `QB_AGE`, the site is an old one.
fn founded(net: u8, prepare: impl FnOnce(&mut Site)) -> Result<Fixture> {
    let dir = tempfile::Builder::new().prefix("qb").tempdir()?;
    let layout = Layout { dir: dir.path().join("s"), name: "lyon".into(), net: [127, 0, net] };
    let mut site = Site::open(&layout, &Binaries::find()?)?;
    prepare(&mut site);
    site.ports_free()?;
    let age = Age::chosen();
    age.as_ref().map_or_else(|| site.create(), |age| age.create_site(&site))?;
    site.start()?;
    eventually(SOON, "the new machines knock", || {
        let waiting = site.nodes()?.iter().filter(|n| n.state == "waiting").count();
        ensure!(waiting == if age.is_some() { 4 } else { 5 }, "{waiting}");
        Ok(())
    })?;
    if age.is_some() {
        delete_cluster(&mut site)?;
    } else {
        site.qb.ok(&["node", "authorize", "node-1", "-y"])?;
    }
    let door = site.agents[0].url();
    let browser = Browser::open(dir.path(), &door)?;
    Ok(Fixture { browser, site, door, _dir: dir })
}

impl Fixture {
    /// Makes a key in the browser, has it added in a terminal as the page says, and logs in.
    fn sign_in(&mut self) -> Result<()> {
        let door = format!("{}/", self.door);
        self.browser.sign_in(&self.site.qb, &door)
    }

    /// A document of the site, by its first door.
    fn get(&mut self, leaf: &str) -> Result<Value> {
        self.site.get(leaf)
    }

    /// Intents that the site has heard of.
    fn intents(&mut self) -> Result<usize> {
        Ok(self.get("/intents")?.as_array().map(Vec::len).unwrap_or_default())
    }

    /// A node by its name.
    fn node(&mut self, name: &str) -> Result<Value> {
        let nodes = self.get("/nodes")?;
        let found = nodes.as_array().into_iter().flatten().find(|n| n["name"] == name).cloned();
        found.with_context(|| format!("{name} is not there"))
    }

    /// Fails with the agents' last words and a picture of the page.
    fn told<T>(&self, result: Result<T>) -> T {
        match result {
            Ok(value) => value,
            Err(e) => {
                let test = std::thread::current().name().unwrap_or("test").replace("::", "-");
                let picture = pictures().join(format!("failed-{test}.png"));
                let taken = self.browser.picture(&picture).is_ok();
                let taken = if taken { picture.display().to_string() } else { "no picture".to_owned() };
                panic!("picture: {taken}\n{}\n{e:#}", self.site.tails(10));
            }
        }
    }
}

/// Where pictures go: below the build's own folder, which no tree holds.
fn pictures() -> PathBuf {
    PathBuf::from(env!("CARGO_TARGET_TMPDIR")).join("browser")
}
