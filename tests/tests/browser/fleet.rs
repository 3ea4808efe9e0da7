//! A fleet of two sites at a relay: the first page, a person of the fleet at one site, and a site that dies.

use anyhow::{Result, ensure};
use qb_tests::binaries::Binaries;
use qb_tests::browser::Browser;
use qb_tests::command::Qb;
use qb_tests::relay::Relay;
use qb_tests::signing::Signatory;
use qb_tests::site::{Layout, Site};
use qb_tests::wait::eventually;

use super::{Fixture, SOON, access, pictures, terminal};

/// The second byte of the sites' addresses.
const NET: u8 = 154;
const RELAY_PORT: u16 = 18_654;

#[test]
fn the_first_page_shows_a_fleet() -> Result<()> {
    let dir = tempfile::Builder::new().prefix("qb").tempdir()?;
    let binaries = Binaries::find()?.with_relay()?;
    let relay = Relay::open(dir.path(), RELAY_PORT, &binaries)?;
    let found = |name: &str, number: u8| -> Result<Site> {
        let layout = Layout { dir: dir.path().join(name), name: name.into(), net: [127, NET, number] };
        let mut site = Site::open_of(&layout, &binaries, 1)?;
        site.qb.config = dir.path().join("config.toml");
        site.ports_free()?;
        site.create()?;
        site.start()?;
        site.qb.ok(&["--site", name, "node", "authorize", "node-1", "-y"])?;
        Ok(site)
    };
    let (site, mut nice) = (found("lyon", 0)?, found("nice", 1)?);
    let browser = Browser::open(dir.path(), &site.agents[0].url())?;
    let mut f = Fixture { browser, site, door: relay.url(), _dir: dir };
    let result = log_in(&mut f, &relay).and_then(|()| at_lyon(&mut f)).and_then(|()| {
        looking_adds_no_site(&mut f, &relay)?;
        nice.kill();
        without_nice(&mut f)
    });
    f.told(result.map_err(|error| error.context(relay.tail(15))));
    Ok(())
}

/// Runs a command line that begins with `qb`, without a confirmation.
fn run(f: &Fixture, line: &str) -> Result<()> {
    f.site.qb.ok(&Vec::from_iter(["-y"].into_iter().chain(line.split(' ').skip(1)))).map(drop)
}

fn open(f: &mut Fixture, path: &str, texts: &[&str]) -> Result<()> {
    f.browser.go(&format!("{}{path}", f.door))?;
    texts.iter().try_for_each(|text| f.browser.shows(SOON, text))
}

/// One command adds the browser's key for both sites.
fn log_in(f: &mut Fixture, relay: &Relay) -> Result<()> {
    run(f, "qb key new acme --no-passphrase")?;
    let at = format!("--relay {} --relay-key={}", relay.url(), relay.key);
    run(f, &format!("qb fleet create acme {at} --org acme --admin mira --key acme"))?;
    run(f, "qb fleet join lyon nice --label region=south")?;
    run(
        f,
        &format!(
            "qb fleet admin add ann --role viewer --public-key={}",
            Signatory::fresh("ann")?.public_key()
        ),
    )?;
    open(f, "/", &[])?;
    f.browser.choose_login(SOON, "Make a key for this browser")?;
    let shown = f.browser.text_of(&f.browser.find(SOON, "code", "qb fleet admin add-key")?)?;
    run(f, &shown.replace("ADMIN", "mira"))?;
    f.browser.click(SOON, "button", "Log in")?;
    ["Fleet acme", "Sites 2", "region=south", "1 of 1"]
        .iter()
        .try_for_each(|text| f.browser.shows(SOON, text))?;
    // No site is open, so the page has no list of admins.
    f.browser.click(SOON, "button.keychip", "")?;
    f.browser.shows(SOON, "you logged in with it")?;
    f.browser.click(SOON, "button", "Close")
}

/// The pages verify an audit chain with people entries and a derived intent, and sign on top of it.
fn at_lyon(f: &mut Fixture) -> Result<()> {
    run(f, "qb alert silence --for 1h --reason stocktaking --all-sites --wait")?;
    open(f, "/lyon/audit", &["Chain verified in this browser", "add ann", "stocktaking"])?;
    open(f, "/lyon/alerts", &["fleet-mira"])?;
    f.browser.click(SOON, "td button", "End")?;
    f.browser.shows(SOON, "qb --site lyon alert unsilence")?;
    f.browser.click(SOON, "button", "Sign and end the silence")?;
    f.browser.shows(SOON, "Accepted by lyon")?;
    // The relay can show of a dead site only what it has read before.
    open(f, "/nice", &["The site signed its state"])
}

/// A read-only `qb portal`, on a computer that has only the fleet.
fn looking_adds_no_site(f: &mut Fixture, relay: &Relay) -> Result<()> {
    let other = Qb { config: f.site.dir.join("other/config.toml"), ..f.site.qb.clone() };
    std::fs::create_dir_all(other.keys())?;
    std::fs::copy(f.site.qb.keys().join("acme.key"), other.keys().join("acme.key"))?;
    let text = |value: &serde_json::Value| value.as_str().unwrap_or_default().to_owned();
    let fleet = text(&f.site.qb.json(&["fleet", "show"])?["id"]);
    let site = text(&f.site.qb.json(&["--site", "lyon", "site", "status"])?["id"]);
    other.ok(&["fleet", "use", &fleet, "--relay", &relay.url(), &format!("--relay-key={}", relay.key)])?;
    let (_portal, url) = terminal::portal_of(&other, &f.site.dir.join("other.log"), &[])?;
    f.browser.go(&url.replace("/#", &format!("/?setup={site}#")))?;
    f.browser.shows(SOON, "Set up lyon")?;
    f.browser.go(&url.replace("/#", "/lyon/actions/site.recover#"))?;
    f.browser.click(SOON, "button", "Show the plan")?;
    f.browser.shows(SOON, "Cannot ask for confirmation")?;
    let config = std::fs::read_to_string(&other.config).unwrap_or_default();
    ensure!(!config.contains("lyon"), "the configuration has gained a site: {config}");
    Ok(())
}

fn without_nice(f: &mut Fixture) -> Result<()> {
    run(f, "qb fleet admin remove ann --confirm ann --no-wait")?;
    run(f, "qb heal pause --all-sites --no-wait")?;
    let pages: [(&str, &str, &[&str]); 4] = [
        ("sites", "/", &["has no link to the relay", "1 site has not confirmed: remove ann"]),
        ("versions", "/?tab=versions", &["agent ", "nice, lyon"]),
        ("orders", "/?tab=orders", &["pause healing, at all sites", "1 unconfirmed"]),
        ("dead-site", "/nice", &["Last contact", "state unknown"]),
    ];
    for (name, path, texts) in pages {
        open(f, path, texts)?;
        for (width, scheme) in [(390, "dark"), (1440, "light")] {
            f.browser.set_viewport(width, 900, scheme)?;
            access::check(f, &format!("{path} at {width} px"))?;
            f.browser.picture(&pictures().join(format!("fleet-{name}-{width}.png")))?;
        }
    }
    let green = f.browser.js("return document.querySelectorAll('main .t-ok').length", &[])?;
    ensure!(green == 0, "{green} states of the dead site are green");
    open(f, "/", &[])?;
    f.browser.click(SOON, "summary", "has no link to the relay")?;
    f.browser.find(SOON, "a", "Show the site")?;
    access::check(f, "the remedies")?;
    let checked = f.browser.text_of(&f.browser.find(SOON, ".ph .sub", "Signatures checked")?)?;
    eventually(SOON, "the list is refreshed while it is open", || {
        ensure!(!f.browser.text()?.contains(&checked), "it is the same");
        Ok(())
    })?;
    f.browser.click(SOON, "a", "Show the site")?;
    f.browser.shows(SOON, "Last contact")?;
    let refused = f.browser.refused()?;
    ensure!(refused.is_empty(), "the policy refused: {refused:?}");
    Ok(())
}
