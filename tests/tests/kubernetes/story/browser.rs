//! The story in a browser alone, at a portal that the site trusts. The only command is the install line.

use std::time::Instant;

use anyhow::{Context as _, Result, ensure};
use qb_tests::browser::Browser;
use qb_tests::fleet::{ADMIN, ENTER, Id, LATE};
use qb_tests::relay::Relay;

use crate::portal::{confirm_cluster, picture_path};
use crate::ways::{ADDON, CLUSTER, LABEL, OPTION, ORG, SITE, Way};

/// Counts the clicks of this tab, except those that put the cursor into a text field.
const COUNT_CLICKS: &str = "addEventListener('click', ({ target }) => {
    if (!target.matches('input, textarea')) sessionStorage.clicks = Number(sessionStorage.clicks ?? 0) + 1 }, true)";
/// The most clicks from the invitation to the order for a pod.
const CLICKS: u64 = 12;

/// The owner's browser at the relay.
pub(super) struct Pages {
    browser: Browser,
    url: String,
    begun: Instant,
}

impl Pages {
    /// Follows an invitation, and creates the site.
    pub(super) fn create_site(browser: Browser, relay: &Relay) -> Result<Self> {
        browser.on_every_page(COUNT_CLICKS)?;
        let mut pages = Self { browser, url: relay.url(), begun: Instant::now() };
        pages.browser.go(&relay.invite(ORG)?)?;
        pages.browser.describe_trusted_site(SITE, ADMIN)?;
        pages.press("Create the site").map(|()| pages)
    }

    /// Saves a screenshot, and returns the page's text.
    pub(super) fn describe(&self) -> String {
        let picture = self.browser.picture(&picture_path("failed-story"));
        format!("{picture:?}\n{}", self.browser.text().unwrap_or_default())
    }

    fn open_tab(&mut self, tab: &str) -> Result<()> {
        self.browser.go(&format!("{}/{SITE}/clusters/{CLUSTER}/{tab}", self.url))
    }

    fn press(&self, button: &str) -> Result<()> {
        self.browser.click(LATE, "button", button)
    }

    fn sign(&self) -> Result<()> {
        self.browser.click(LATE, ".df button", "Sign and")?;
        self.browser.find(LATE, ".outcome", "Accepted by lyon").map(drop)
    }
}

impl Way for Pages {
    fn install_line(&mut self) -> Result<String> {
        let line = self.browser.text_of(&self.browser.find(LATE, "code", "sha256sum")?)?;
        self.browser.click(LATE, "[aria-current] .cmd button", "").map(|()| line)
    }

    fn authorize(&mut self, node: &str, id: &Id) -> Result<()> {
        self.browser.type_last_words(node, &id.words)?;
        self.press("Authorize 1 machine")
    }

    fn create(&mut self, version: &str) -> Result<()> {
        self.browser.find(LATE, "select", version)?;
        self.press("Create the cluster")
    }

    fn attach(&mut self, _: &str) -> Result<()> {
        self.browser.click(ENTER, "button", "Choose the nodes")?;
        self.sign()?;
        self.browser.click(LATE, "dialog button", "Follow the attach")
    }

    fn set_addon(&mut self, manifest: &str) -> Result<()> {
        self.browser.click(LATE, "a", "Add-ons")?;
        self.press("Add a manifest")?;
        // The name comes last, so that no plan is made for half a manifest.
        self.browser.fill("Manifest", manifest)?;
        self.browser.fill("Name of the add-on", ADDON)?;
        self.sign()
    }

    fn pod_runs(&mut self) -> Result<()> {
        let clicks = self.browser.js("return Number(sessionStorage.clicks)", &[])?;
        let clicks = clicks.as_u64().context("no click was counted")?;
        eprintln!("from the invitation to a pod: {clicks} clicks, {} s", self.begun.elapsed().as_secs());
        ensure!(clicks <= CLICKS, "it took {clicks} clicks");
        Ok(())
    }

    fn set_option(&mut self) -> Result<()> {
        self.open_tab("options")?;
        self.press("Nodes and pods")?;
        self.browser.fill(OPTION.0, OPTION.1)?;
        self.browser.find(LATE, ".df", &format!("{}={}", OPTION.0, OPTION.1))?;
        self.sign()
    }

    fn label(&mut self, node: &str) -> Result<()> {
        self.browser.go(&format!("{}/{SITE}/nodes/{node}", self.url))?;
        self.press("Label")?;
        let label = format!("{}={}", LABEL.0, LABEL.1);
        self.browser.type_into(&self.browser.find(LATE, "dialog textarea", "")?, &label)?;
        self.browser.find(LATE, ".df", &label)?;
        self.sign()
    }

    fn upgrade(&mut self, version: &str) -> Result<()> {
        self.open_tab("upgrade")?;
        self.browser.click(LATE, "a", "Add a Kubernetes version")?;
        self.browser.find(LATE, "select", version)?;
        self.press("Download it")?;
        self.browser.find(LATE, ".transfer", "Keep this page open")?;
        self.browser.picture(&picture_path("story-download"))?;
        self.browser.click(ENTER, "button", "Plan the upgrade")?;
        self.sign()
    }

    fn back_up(&mut self) -> Result<()> {
        self.open_tab("backups")?;
        self.press("Back up now")?;
        self.sign()
    }

    fn restore(&mut self, backup: &str) -> Result<()> {
        self.open_tab("backups")?;
        // The other button of its row deletes the copies.
        self.browser.click(LATE, ".backup-line button:not(.dz)", backup)?;
        self.browser.find(LATE, "dialog .field-notes", "verified the signature of")?;
        confirm_cluster(&self.browser)?;
        self.sign()
    }
}
