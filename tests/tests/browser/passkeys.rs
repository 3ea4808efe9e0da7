//! Passkeys of all three algorithms log in at a relay and sign there. Relay, replicas, executors, `qb` and the page verify them.

use anyhow::{Context as _, Result, ensure};
use qb_model::charter::Charter;
use qb_model::dsse::Purpose;
use qb_model::envelope::Envelope;
use qb_model::trust::TrustState;
use qb_tests::binaries::Binaries;
use qb_tests::browser::{Authenticator, Browser};
use qb_tests::relay::Relay;
use qb_tests::site::{ADMIN, Layout, Site};
use qb_tests::views::Head;
use qb_tests::wait::eventually;
use serde_json::json;

use super::{Fixture, SOON, access, pictures};

const NET: u8 = 161;
const RELAY_PORT: u16 = 18_161;
/// COSE numbers of the algorithms.
const ES256: i32 = -7;
const EDDSA: i32 = -8;
const RS256: i32 = -257;
/// Acts like an authenticator that supports only one of the algorithms that the page offers.
const ONLY_ALGORITHM: &str = "const [wanted] = arguments, create = navigator.credentials.create.bind(navigator.credentials);
    navigator.credentials.create = ({ publicKey }) =>
        create({ publicKey: { ...publicKey, pubKeyCredParams: publicKey.pubKeyCredParams.filter(p => p.alg === wanted) } })";
const CLEAR_STORAGE: &str = "sessionStorage.clear(); localStorage.clear();
    return new Promise(done => { indexedDB.deleteDatabase('qb').onsuccess = () => done(null) })";
/// Has the stored EdDSA passkey sign any digest, as a page could. Returns key id and signature.
const SIGN_DIGEST: &str = "return (async digest => {
    const result = request => new Promise(done => { request.onsuccess = () => done(request.result) });
    const db = await result(indexedDB.open('qb'));
    const key = await result(db.transaction('keys').objectStore('keys').get('passkey'));
    db.close();
    const publicKey = { challenge: new Uint8Array(digest), userVerification: 'required' };
    const { signature, authenticatorData: data, clientDataJSON } = (await navigator.credentials.get({ publicKey })).response;
    const parts = [key.candidates[0], signature, [data.byteLength], data, clientDataJSON];
    return [`passkey:${key.public}`, parts.flatMap(part => [...new Uint8Array(part)])];
})(arguments[0])";

#[test]
fn passkeys_log_in_and_sign() {
    let (mut f, relay) = prepared().expect("a site starts");
    let result = story(&mut f, &relay.url());
    f.told(result);
}

/// Two nodes in the pool, and a relay on `localhost`: WebAuthn refuses IP addresses.
fn prepared() -> Result<(Fixture, Relay)> {
    let dir = tempfile::Builder::new().prefix("qb").tempdir()?;
    let binaries = Binaries::find()?.with_relay()?;
    let layout = Layout { dir: dir.path().join("s"), name: "lyon".into(), net: [127, 0, NET] };
    let mut site = Site::open(&layout, &binaries)?;
    site.agents.truncate(2);
    site.ports_free()?;
    site.create()?;
    let relay = Relay::open(dir.path(), RELAY_PORT, &binaries)?;
    let envelope = site.trust_relay(&relay.url(), relay.key, true)?;
    let charter = Charter::verify(&envelope)?;
    let (id, trust) = (charter.site_id(), TrustState::from_charter(&charter).head().to_string());
    relay.register(&envelope, &site.founder()?, id, &Head { index: 0, hash: id.0.to_string(), trust })?;
    site.start()?;
    eventually(SOON, "both machines wait", || {
        ensure!(site.nodes()?.len() == 2, "one is missing");
        Ok(())
    })?;
    site.qb.ok(&["node", "authorize", "node-1", "node-2", "-y"])?;
    let door = site.agents[0].url();
    let browser = Browser::open(dir.path(), &door)?;
    Ok((Fixture { browser, site, door, _dir: dir }, relay))
}

fn story(f: &mut Fixture, url: &str) -> Result<()> {
    f.browser.go(&f.door)?;
    f.browser.shows(SOON, "Passkeys do not work at an IP address")?;
    let Some(authenticator) = Authenticator::plug_in(&f.browser)? else {
        qb_tests::skipped("only Chromium has a virtual passkey");
        return Ok(());
    };
    eventually(SOON, "both nodes have reported", || {
        for name in ["node-1", "node-2"] {
            let node = f.node(name)?;
            ensure!(node["state"] == "pool" && node["waiting_on"].is_null(), "{node}");
        }
        Ok(())
    })?;
    f.browser.go(url)?;
    for (algorithm, cluster) in [(EDDSA, "green"), (ES256, "blue")] {
        f.browser.js(CLEAR_STORAGE, &[])?;
        f.browser.go(url)?;
        authenticator.reset(&f.browser)?;
        f.site.qb.ok(&["cluster", "create", cluster, "-y"])?;
        enrol(f, url, algorithm)?;
        attach(f, url, cluster)?;
        if algorithm == EDDSA {
            policy_limits_the_page(f)?;
        }

        // A session that has ended waits for a click.
        let before = authenticator.signatures(&f.browser)?;
        f.browser.js("sessionStorage.clear()", &[])?;
        f.browser.go(url)?;
        f.browser.shows(SOON, "not logged in")?;
        ensure!(authenticator.signatures(&f.browser)? == before, "the page prompted by itself");
        log_in_elsewhere(f, url, algorithm)?;
    }
    f.browser.js(CLEAR_STORAGE, &[])?;
    authenticator.reset(&f.browser)?;
    f.browser.go(url)?;
    enrol(f, url, RS256)?;
    f.browser.click(SOON, "button", "Create a cluster")?;
    f.browser.shows(SOON, "uses RS256, so the site rises to feature level 4")?;
    f.browser.click(SOON, ".df button", "Sign and create")?;
    f.browser.shows(SOON, "Accepted by lyon")?;
    f.browser.js("sessionStorage.clear()", &[])?;
    f.browser.go(url)?;
    log_in_elsewhere(f, url, RS256)?;
    f.site.qb.ok(&["audit", "verify"]).map(drop)
}

/// From the login page, uses the same passkey in a browser that has never seen it. All but ES256 need their link there.
fn log_in_elsewhere(f: &mut Fixture, url: &str, algorithm: i32) -> Result<()> {
    let b = &mut f.browser;
    b.shows(SOON, "not logged in")?;
    let link = b.js("return document.querySelector('a[href*=\"#passkey=\"]')?.href ?? null", &[])?;
    ensure!(link.is_null() == (algorithm == ES256), "the link is {link}");
    b.js(CLEAR_STORAGE, &[])?;
    b.go(url)?;
    b.click(SOON, "button", "Log in with a passkey")?;
    if let Some(link) = link.as_str() {
        b.shows(SOON, "needs its link in a new browser")?;
        b.go(link)?;
        b.click(SOON, "button", "Log in with a passkey")?;
    }
    b.shows(SOON, "Mira Okafor")
}

/// Creates a passkey, adds it with the command that the page shows, and logs in.
fn enrol(f: &Fixture, url: &str, algorithm: i32) -> Result<()> {
    let b = &f.browser;
    b.js(ONLY_ALGORITHM, &[json!(algorithm)])?;
    b.choose_login(SOON, "Create a passkey")?;
    let command = b.text_of(&b.find(SOON, "code", "--class passkey")?)?.replace("ADMIN", ADMIN);
    b.click(SOON, "button", "Log in")?;
    b.shows(SOON, "no signature belongs to an administrator")?;
    access::check(f, "a new passkey")?;
    b.picture(&pictures().join("passkey.png"))?;
    f.site.qb.ok(&Vec::from_iter(["-y"].into_iter().chain(command.split(' ').skip(1))))?;
    let key = command.rsplit(' ').next().context("the command has no key")?;
    eventually(SOON, "the relay knows the passkey", || {
        let admins = f.site.qb.json(&["--door", &format!("relay:{url}"), "admin", "list"])?;
        ensure!(admins.to_string().contains(key), "{admins}");
        Ok(())
    })?;
    b.click(SOON, "button", "Log in")?;
    b.shows(SOON, "Mira Okafor")
}

/// The cluster becomes ready only if the node's executor accepts the signature.
fn attach(f: &mut Fixture, url: &str, cluster: &str) -> Result<()> {
    let b = &mut f.browser;
    b.go(&format!("{url}/lyon/clusters/{cluster}"))?;
    b.click(SOON, "button", "Attach nodes")?;
    b.shows(SOON, "You sign: attach node-")?;
    b.click(SOON, "button", "Sign and attach")?;
    b.shows(SOON, "Accepted by lyon")?;
    b.click(SOON, "button", "Follow the attach")?;
    b.find(SOON, "h1", "ready").map(drop)
}

/// A valid signature of an owner's passkey does not count for an action that the policy does not list.
fn policy_limits_the_page(f: &mut Fixture) -> Result<()> {
    let site = serde_json::from_value(f.get("")?["id"].take())?;
    let action = serde_json::from_value(json!({"admin.role": {"admin": ADMIN, "role": "viewer"}}))?;
    let intent = f.site.founder()?.intent(site, &f.site.head()?, action)?;
    let mut envelope = Envelope::sign(Purpose::Intent, intent.to_payload(), &[]);
    let signed = f.browser.js(SIGN_DIGEST, &[json!(envelope.digest().0)])?;
    let (keyid, signature): (String, Vec<u8>) = serde_json::from_value(signed)?;
    envelope.add_signature(keyid.parse()?, signature);
    let answer = f.site.send(&envelope.to_bytes())?.json();
    ensure!(answer["state"] == "rejected" && answer["reason"] == "key_class", "{answer}");
    Ok(())
}
