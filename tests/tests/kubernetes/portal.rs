//! From an empty relay to a real cluster with an add-on, colleagues, a backup, an upgrade and a restore, all in pages and
//! with the default policy. The owner has two: that of `qb portal`, at whose terminal she only answers questions, and the
//! relay's, with a passkey. `QB_STAGES=person,backup,restore` chooses among the stages after the attach.
//!
//! Passkeys do not work at an IP address. So the relay and the OpenID provider run beside the browsers on loopback, and
//! the same ports of the only host are forwarded to them.

mod people;
mod setup;
mod terminal;

use std::path::{Path, PathBuf};
use std::time::Instant;

use anyhow::{Context as _, Result, ensure};
use qb_tests::binaries::Binaries;
use qb_tests::browser::{Authenticator, Browser, accessibility};
use qb_tests::fleet::{ADMIN, Fleet, LATE, Packages};
use qb_tests::kubernetes::{Version, WEB, adapt};
use qb_tests::lab::{Host, Kind};
use qb_tests::oidc::{PORTAL_CLIENT, Provider};
use qb_tests::relay::Relay;
use serde_json::Value;
use sha2::{Digest as _, Sha256};

use self::setup::Publisher;
use self::terminal::Terminal;
use super::shell::{poll, until};

const LAB: &str = "t-portal";
/// The name that the scripts of [`until`] expect.
const CLUSTER: &str = "main";
const ORG: &str = "acme";
pub(super) const HOST: u8 = 2;
const RELAY_PORT: u16 = 18_480;

/// An add-on whose image is in the bundle of Kubernetes.
const MANIFEST: &str = "apiVersion: apps/v1
kind: DaemonSet
metadata: {name: shop, namespace: default}
spec:
  selector: {matchLabels: {app: shop}}
  template:
    metadata: {labels: {app: shop}}
    spec:
      tolerations: [{operator: Exists}]
      containers:
      - name: shop
        image: IMAGE
        imagePullPolicy: Never
        command: [/bin/sh, -c, exec httpd -f -p 8080]";

/// The cluster's tabs: path, a text that shows once it has loaded, and whether it gives orders.
const TABS: [(&str, &str, bool); 8] = [
    ("overview", "1 of 1 nodes ready", false),
    ("workloads", "kube-system", false),
    ("addons", "Needs its bundle first", true),
    ("options", "Maximum number of pods per node", true),
    ("upgrade", "Newer versions", true),
    ("backups", "once a day", true),
    ("progress", "h2", false),
    ("nodes", "Labels and taints", false),
];

type Stage = fn(&mut Portal<'_>) -> Result<()>;

const SETUP: [(&str, Stage); 4] = [
    ("site", setup::site),
    ("bundle", setup::bundle),
    ("passkey", setup::passkey),
    ("attach", setup::attach),
];

static STAGES: [(&str, Stage); 7] = [
    ("addon", addon),
    ("person", people::person),
    ("grant", people::grant),
    ("backup", backup),
    ("upgrade", upgrade),
    ("restore", restore),
    ("tabs", tabs),
];

/// A site and its people's browsers.
struct Portal<'a> {
    fleet: &'a Fleet,
    host: &'a Host,
    relay: Relay,
    provider: Provider,
    publisher: Publisher,
    terminal: Terminal,
    /// The owner's browser at `qb portal`.
    desk: Browser,
    /// The owner's browser at the relay.
    browser: Browser,
    /// The browser of a colleague who has signed in by single sign-on.
    operator: Option<Browser>,
    /// The version that the cluster should run.
    version: Version,
    /// The id of the backup that was ordered.
    backup: Option<String>,
}

impl Portal<'_> {
    /// Loads a page of the site, which closes any dialog.
    fn open(&mut self, path: &str) -> Result<()> {
        self.browser.go(&format!("{}/lyon/{path}", self.relay.url()))
    }

    fn open_at_desk(&mut self, path: &str) -> Result<()> {
        let (origin, _) = self.terminal.url.split_once("/#").context("the address has no token")?;
        self.desk.go(&format!("{origin}/lyon/{path}"))
    }

    fn open_tab(&mut self, tab: &str) -> Result<()> {
        self.open(&format!("clusters/{CLUSTER}/{tab}"))
    }

    fn shows(&self, css: &str, text: &str) -> Result<()> {
        self.browser.find(LATE, css, text).map(drop)
    }

    fn picture(&self, name: &str) -> Result<()> {
        self.browser.picture(&picture_path(name))
    }

    /// Signs the open dialog with the passkey.
    fn sign(&self) -> Result<()> {
        self.browser.click(LATE, ".df button", "Sign and")?;
        self.shows(".outcome", "Accepted by lyon")
    }

    /// Signs the open dialog of `qb portal`. The terminal must name this action.
    fn sign_at_desk(&mut self, action: &str) -> Result<()> {
        self.desk.click(LATE, ".df button", "Sign and")?;
        self.terminal.approve(action)?;
        self.desk.find(LATE, ".outcome", "Accepted by lyon").map(drop)
    }

    /// Approves the proposal of this action in `qb portal`.
    fn approve(&mut self, action: &str) -> Result<()> {
        self.open_at_desk("intents")?;
        self.desk.click(LATE, "button", "Review")?;
        if action == "cluster.restore" {
            confirm_cluster(&self.desk)?;
        }
        self.sign_at_desk(action)
    }

    /// Proposes the order of the open dialog with the passkey, and approves it.
    fn propose_and_approve(&mut self, action: &str) -> Result<()> {
        propose(&self.browser, action)?;
        self.approve(action)?;
        self.shows(".outcome", &format!("approved by {ADMIN}"))
    }

    /// The cluster as the host's own agent shows it.
    fn cluster(&self) -> Result<Value> {
        self.fleet.local(self.host, &format!("/clusters/{CLUSTER}"))
    }

    /// Waits until the agent, Kubernetes and the open tab all show a ready cluster of the expected version.
    fn await_ready(&self) -> Result<()> {
        poll(self.host, "the cluster is ready", || {
            let cluster = self.cluster()?;
            ensure!(cluster["state"] == "ready", "{cluster}");
            Ok(())
        })?;
        self.fleet.await_nodes(self.host, CLUSTER, &[HOST], self.version)?;
        self.shows("h1", "ready")?;
        self.shows(".ph .sub", &number(self.version))
    }

    /// Runs a stage and returns whether it passed. A failure prints the pages, the terminal and the journals.
    fn passes(&mut self, name: &str, stage: Stage) -> bool {
        eprintln!("stage {name} begins");
        let begun = Instant::now();
        let Err(error) = stage(self) else {
            eprintln!("stage {name} passed in {} s", begun.elapsed().as_secs());
            return true;
        };
        eprintln!("stage {name} FAILED after {} s: {error:#}", begun.elapsed().as_secs());
        let browsers = [
            ("desk", Some(&self.desk)),
            ("relay", Some(&self.browser)),
            ("operator", self.operator.as_ref()),
        ];
        for (whose, browser) in browsers {
            let Some(browser) = browser else { continue };
            let shown = browser.js(
                "return document.querySelector('dialog[open]')?.innerText ?? document.body.innerText",
                &[],
            );
            eprintln!(
                "--- {whose}\n{}",
                shown.map_or_else(|e| format!("{e:#}"), |text| text.to_string().replace("\\n", " | "))
            );
            if let Err(error) = browser.picture(&picture_path(&format!("failed-{name}-{whose}"))) {
                eprintln!("no screenshot: {error:#}");
            }
        }
        eprintln!("--- terminal\n{}\n--- relay\n{}", self.terminal.tail(20), self.relay.tail(20));
        eprintln!("{}{}", self.fleet.journals(), self.fleet.kubernetes_journals(CLUSTER));
        false
    }
}

/// A version as the pages write it.
fn number(version: Version) -> String {
    version.to_string().trim_start_matches('v').to_owned()
}

/// A browser with its own profile and an empty authenticator.
pub(super) fn browser_of(fleet: &Fleet, person: &str) -> Result<Browser> {
    let dir = fleet.dir.path().join(format!("browser-{person}"));
    std::fs::create_dir(&dir)?;
    let browser = Browser::open(&dir, "https://127.0.0.1")?;
    Authenticator::plug_in(&browser)?.context("this test needs Chromium: unset QB_BROWSER")?;
    Ok(browser)
}

pub(super) fn picture_path(name: &str) -> PathBuf {
    Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("browser/portal-{name}.png"))
}

fn check_and_photograph(browser: &Browser, name: &str) -> Result<()> {
    for width in [390, 1440] {
        let name = format!("{name}-{width}");
        browser.set_viewport(width, 900, "light")?;
        browser.picture(&picture_path(&name))?;
        accessibility::check(browser, &name)?;
    }
    Ok(())
}

/// Proposes the order of the open dialog. `name` is for the screenshot.
fn propose(browser: &Browser, name: &str) -> Result<()> {
    browser.click(LATE, ".df button", "Propose to")?;
    browser.find(LATE, ".outcome", "waiting for approval")?;
    browser.picture(&picture_path(&format!("proposed-{name}")))
}

pub(super) fn confirm_cluster(browser: &Browser) -> Result<()> {
    let name = format!("lyon/{CLUSTER}");
    browser.fill(&format!("Type {name} to confirm"), &name)
}

fn addon(p: &mut Portal<'_>) -> Result<()> {
    p.open_tab("addons")?;
    p.browser.click(LATE, "button", "Add a manifest")?;
    // The name comes last, so that no plan is made for half a manifest.
    p.browser.fill("Manifest", &MANIFEST.replace("IMAGE", WEB))?;
    p.browser.fill("Name of the add-on", "shop")?;
    p.propose_and_approve("cluster.addon.set")?;
    p.open_tab("addons")?;
    until(p.host, "the add-on runs", "k get daemonset shop -o jsonpath={.status.numberReady} | grep -x 1")?;
    p.shows(".entries p.row", "own manifest")?;
    p.shows(".entries p.row", "applied")
}

/// The operator asks for it.
fn backup(p: &mut Portal<'_>) -> Result<()> {
    let mut ana = p.operator.take().context("this stage needs the stage person")?;
    p.host.kubectl(CLUSTER, &["create", "configmap", "before"])?.ended(0)?;
    ana.go(&format!("{}/lyon/clusters/{CLUSTER}/backups", p.relay.url()))?;
    ana.click(LATE, "button", "Back up now")?;
    propose(&ana, "cluster.backup")?;
    p.approve("cluster.backup")?;
    ana.find(LATE, ".outcome", &format!("approved by {ADMIN}"))?;
    drop(ana);
    p.open_tab("backups")?;
    let taken = poll(p.host, "the ordered backup is taken", || {
        let cluster = p.cluster()?;
        let upkeep = &cluster["members"][0]["upkeep"];
        let ordered = upkeep["backups"].as_array().into_iter().flatten().find(|one| one["asked"].is_string());
        ordered.and_then(|one| one["taken"].as_u64()).with_context(|| upkeep.to_string())
    })?;
    let hash = Sha256::digest(format!("{CLUSTER}@{taken}"));
    let id = format!("{:08x}", u32::from_be_bytes([hash[0], hash[1], hash[2], hash[3]]));
    p.backup = Some(id.clone());
    p.shows(".backup-line .restorable", &id)
}

fn upgrade(p: &mut Portal<'_>) -> Result<()> {
    let next = Version::second()?;
    p.open_at_desk(&format!("clusters/{CLUSTER}/upgrade"))?;
    p.desk.click(LATE, "a", "Upload a bundle")?;
    setup::upload(p, &p.publisher.bundle(next))?;
    p.open_tab("upgrade")?;
    p.browser.click(LATE, "button", "Plan the upgrade")?;
    p.propose_and_approve("cluster.upgrade")?;
    p.version = next;
    p.open_tab("upgrade")?;
    p.shows(".ch h2", &format!("Upgrade to {}", number(next)))?;
    p.picture("upgrading")?;
    poll(p.host, "the upgrade is done", || {
        let cluster = p.cluster()?;
        ensure!(cluster["upgrade"]["state"] == "done", "{cluster}");
        Ok(())
    })?;
    p.await_ready()?;
    p.shows(".ch", "finished")
}

/// Restores the backup from before the upgrade, which is not the newest.
fn restore(p: &mut Portal<'_>) -> Result<()> {
    let id = p.backup.clone().context("this stage needs the stage backup")?;
    p.host.kubectl(CLUSTER, &["create", "configmap", "after"])?.ended(0)?;
    p.open_tab("backups")?;
    // The other button of its row deletes the copies.
    p.browser.click(LATE, ".backup-line button:not(.dz)", &id)?;
    p.shows("dialog .field-notes", &format!("verified the signature of {}", p.host.name()))?;
    confirm_cluster(&p.browser)?;
    p.propose_and_approve("cluster.restore")?;
    p.open_tab("progress")?;
    poll(p.host, "the objects are those of the backup", || {
        let names = p.host.kubectl(CLUSTER, &["get", "configmap", "-o", "name"])?.ended(0)?.stdout;
        ensure!(names.contains("configmap/before") && !names.contains("configmap/after"), "it has {names}");
        Ok(())
    })?;
    p.picture("restoring")?;
    p.await_ready()
}

/// Saves screenshots of the tabs, and checks the accessibility and layout of those that give orders.
fn tabs(p: &mut Portal<'_>) -> Result<()> {
    let mut faults = Vec::new();
    for (tab, text, gives_orders) in TABS {
        p.open_tab(tab)?;
        faults.extend(p.shows("main", text).err());
        for width in [390, 1440] {
            let name = format!("{tab}-{width}");
            p.browser.set_viewport(width, 900, "light")?;
            if gives_orders {
                faults.extend(accessibility::check(&p.browser, &name).err());
            }
            p.picture(&name)?;
        }
    }
    ensure!(faults.is_empty(), "{}", Vec::from_iter(faults.iter().map(|e| format!("{e:#}"))).join("\n"));
    Ok(())
}

/// A relay without sites, which has the vendor's packages of the agent.
pub(super) fn empty_relay(fleet: &Fleet, binaries: &Binaries) -> Result<Relay> {
    let mut relay = Relay::open(fleet.dir.path(), RELAY_PORT, binaries)?;
    std::fs::create_dir_all(relay.packages())?;
    for file in [fleet.packages.deb("qb-agent")?, fleet.packages.rpm("qb-agent")?] {
        std::fs::copy(&file, relay.packages().join(file.file_name().context("a package has no name")?))?;
    }
    // A relay reads its packages when it starts.
    relay.kill();
    relay.start()?;
    fleet.lab.forward_from(HOST, RELAY_PORT).map(|()| relay)
}

fn company_provider(fleet: &Fleet, relay: &Relay) -> Result<Provider> {
    let provider = Provider::open(&fleet.dir.path().join("provider"))?;
    provider.allow_redirect(PORTAL_CLIENT, &format!("{}/sso/{ORG}", relay.url()))?;
    let (_, port) = provider.issuer().rsplit_once(':').context("the issuer has no port")?;
    fleet.lab.forward_from(HOST, port.parse()?).map(|()| provider)
}

/// Runs on the hosts' network. The servers and the browsers end with this thread.
fn story(fleet: &Fleet, host: &Host, binaries: &Binaries, publisher: Publisher) -> Result<()> {
    let stages = qb_tests::stages::chosen(&STAGES)?;
    let relay = empty_relay(fleet, binaries)?;
    let mut p = Portal {
        fleet,
        host,
        provider: company_provider(fleet, &relay)?,
        relay,
        publisher,
        terminal: Terminal::open(&fleet.qb, fleet.dir.path())?,
        desk: browser_of(fleet, "desk")?,
        browser: browser_of(fleet, ADMIN)?,
        operator: None,
        version: Version::first()?,
        backup: None,
    };
    ensure!(SETUP.iter().all(|(name, stage)| p.passes(name, *stage)), "the other stages need a cluster");
    let failed =
        Vec::from_iter(stages.iter().filter(|(name, stage)| !p.passes(name, *stage)).map(|(name, _)| name));
    ensure!(failed.is_empty(), "these stages failed: {failed:?}");
    p.open("audit")?;
    p.shows("main", "Chain verified in this browser")?;
    let refused = [p.desk.refused()?, p.browser.refused()?].concat();
    ensure!(refused.is_empty(), "the content security policy refused {refused:?}");
    Ok(())
}

#[test]
fn from_an_empty_relay_to_a_restored_cluster() -> Result<()> {
    let binaries = Binaries::find()?.with_relay()?;
    let fleet = Fleet::without_relay(LAB, "lyon", Packages::find()?, binaries.qb.clone())?;
    let publisher = Publisher::prepare(&fleet)?;
    let host = fleet.machines([HOST], &Kind::chosen_for_kubernetes()?)?.remove(0);
    adapt(&fleet.lab, &host)?;
    fleet.lab.in_net(|| story(&fleet, &host, &binaries, publisher))
}
