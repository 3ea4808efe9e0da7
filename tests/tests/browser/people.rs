//! People join by invitation links: with passkeys at a relay that restarts and swaps a key, and with a browser key at a machine.

use anyhow::{Context as _, Result, ensure};
use qb_model::charter::Charter;
use qb_model::trust::TrustState;
use qb_tests::binaries::Binaries;
use qb_tests::browser::{Authenticator, Browser};
use qb_tests::command::{Qb, Ran};
use qb_tests::relay::Relay;
use qb_tests::signing::Signatory;
use qb_tests::site::{Layout, Site};
use qb_tests::views::Head;
use qb_tests::wait::eventually;

use super::proxy::Proxy;
use super::{Fixture, SOON, access};

const NET: u8 = 234;
const RELAY_PORT: u16 = 18_176;
/// The proxy's port, at which everybody reaches the relay.
const PUBLIC_PORT: u16 = 18_576;

#[test]
fn people_join_by_links() {
    let (mut f, mut relay, proxy) = prepared().expect("a site starts");
    let result = story(&mut f, &mut relay, &proxy);
    f.told(result);
}

fn prepared() -> Result<(Fixture, Relay, Proxy)> {
    let dir = tempfile::Builder::new().prefix("qb").tempdir()?;
    let binaries = Binaries::find()?.with_relay()?;
    let layout = Layout { dir: dir.path().join("s"), name: "lyon".into(), net: [127, 0, NET] };
    let mut site = Site::open(&layout, &binaries)?;
    site.agents.truncate(1);
    site.ports_free()?;
    site.create()?;
    let proxy = Proxy::open(PUBLIC_PORT, RELAY_PORT)?;
    let relay = Relay::open_behind(dir.path(), RELAY_PORT, PUBLIC_PORT, &binaries)?;
    let envelope = site.trust_relay(&relay.url(), relay.key, false)?;
    let charter = Charter::verify(&envelope)?;
    let (id, trust) = (charter.site_id(), TrustState::from_charter(&charter).head().to_string());
    relay.register(&envelope, &site.founder()?, id, &Head { index: 0, hash: id.0.to_string(), trust })?;
    site.start()?;
    eventually(SOON, "the machine waits", || site.nodes()?.pop().context("it is not listed"))?;
    site.qb.ok(&["node", "authorize", "node-1", "-y"])?;
    let door = site.agents[0].url();
    let browser = Browser::open(dir.path(), &door)?;
    Ok((Fixture { browser, site, door, _dir: dir }, relay, proxy))
}

fn story(f: &mut Fixture, relay: &mut Relay, proxy: &Proxy) -> Result<()> {
    browser_key_at_a_machine(f)?;
    if Authenticator::plug_in(&f.browser)?.is_none() {
        qb_tests::skipped("only Chromium has a virtual passkey");
        return Ok(());
    }
    first_passkey_of_an_owner(f, relay)?;
    colleague(f, relay, proxy)
}

/// Runs `qb admin LINE` at a door.
fn admin(qb: &Qb, door: &str, line: &str) -> Result<Ran> {
    qb.run(&Vec::from_iter(["--door", door, "admin"].into_iter().chain(line.split(' '))))
}

fn waiting_key(qb: &Qb, door: &str) -> Result<String> {
    eventually(SOON, "a key waits", || {
        let all = admin(qb, door, "requests -o json")?.json()?;
        all[0]["key"].as_str().map(str::to_owned).context("none is listed")
    })
}

fn browser_key_at_a_machine(f: &mut Fixture) -> Result<()> {
    let (qb, door) = (&f.site.qb, format!("unix:{}", f.site.agents[0].socket().display()));
    let link = admin(qb, &door, "invite bob")?.ended(0)?.stdout;
    let words = f.browser.make_key(&link, "Use a browser key")?;
    access::check(f, "the words of a new key")?;
    waiting_key(qb, &door)?;
    for (line, refusal) in [
        (format!("eve --role viewer --words {words}"), "No key of eve is waiting"),
        (format!("bob --words {words}"), "needs a role"),
        (format!("bob --role viewer --words {words}"), "not a passkey"),
        (format!("bob --role viewer --browser-key --words {words}x"), "No waiting key has these words"),
    ] {
        let said = admin(qb, &door, &format!("confirm {line} -y"))?.stderr;
        ensure!(said.contains(refusal), "{line}: {said}");
    }
    admin(qb, &door, &format!("confirm bob --name Roberto --role viewer --browser-key --words {words} -y"))?
        .ended(0)?;
    f.browser.shows(SOON, "Roberto")?;

    f.browser.js("localStorage.clear()", &[])?;
    f.browser.go(link.trim())?;
    f.browser.shows(SOON, "This link was used already")
}

fn first_passkey_of_an_owner(f: &mut Fixture, relay: &mut Relay) -> Result<()> {
    let (qb, door) = (&f.site.qb, format!("relay:{}", relay.url()));
    let link = admin(qb, &door, "invite mira")?.ended(0)?.stdout;
    let words = f.browser.make_key(&link, "Create a passkey")?;
    let key = waiting_key(qb, &door)?;
    relay.kill();
    relay.start()?;
    ensure!(waiting_key(qb, &door)? == key, "another key waits after the restart");
    let confirm = format!("confirm mira --words {words}");
    eventually(SOON, "the site is linked and takes passkeys", || {
        admin(qb, &door, &format!("{confirm} --plan"))?.ended(0)
    })?;
    let said = admin(qb, &door, &format!("{confirm} --role viewer -y"))?.stderr;
    ensure!(said.contains("mira exists already"), "{said}");
    admin(qb, &door, &format!("{confirm} -y"))?.ended(0)?;
    f.browser.click(SOON, "button", "Log in to lyon")?;
    f.browser.shows(SOON, "Mira Okafor")?;
    let secret = link.trim().rsplit('.').next().context("the link has no MAC")?;
    ensure!(!std::fs::read_to_string(&relay.log)?.contains(secret), "the relay logged the link");
    Ok(())
}

fn colleague(f: &mut Fixture, relay: &Relay, proxy: &Proxy) -> Result<()> {
    f.browser.go(&format!("{}/lyon/keys", relay.url()))?;
    let (owner, qb) = (&f.browser, &f.site.qb);
    let link = owner.invite("ana")?;

    let profile = tempfile::Builder::new().prefix("qb").tempdir()?;
    let mut ana = Browser::open(profile.path(), &f.door)?;
    Authenticator::plug_in(&ana)?;
    let words = ana.make_key(&link, "Create a passkey")?.replace('-', " ");
    let key = waiting_key(qb, &format!("relay:{}", relay.url()))?;

    proxy.swap("/lyon/join-requests", &key, &Signatory::fresh("eve")?.public_key().to_string())?;
    owner.confirm_operator("ana", &words)?;
    owner.shows(SOON, "No waiting key has these words")?;
    let can_sign = owner.js("return !document.querySelector('.df .btn.p').disabled", &[])?;
    ensure!(can_sign == false, "a swapped key can be signed");
    ensure!(proxy.honest() > 0, "nothing was swapped");
    owner.click(SOON, "dialog button", "Cancel")?;

    // By default a passkey may only propose a new person.
    owner.confirm_operator("ana", &words)?;
    owner.shows(SOON, "add admin ana (ana) as operator")?;
    access::check(f, "the confirmation of a person")?;
    owner.click(SOON, ".df .btn.p:enabled", "Propose")?;
    owner.shows(SOON, "Proposed")?;
    let proposal = owner.text_of(&owner.find(SOON, ".dlg-id", "")?)?;
    ana.shows(SOON, "Waiting for an owner")?;
    qb.ok(&["intent", "approve", &proposal, "-y", "--confirm", &words])?;
    ana.click(SOON, "button", "Log in to lyon")?;
    ana.click(SOON, "a[href$='/keys']", "People")?;
    for text in ["operator", "this browser", "passkey (claimed)", &words] {
        ana.find(SOON, "[aria-label='Person ana']", text)?;
    }
    Ok(())
}
