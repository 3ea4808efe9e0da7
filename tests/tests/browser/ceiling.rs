//! A page that a relay serves can misuse the key of its origin. It signs every action outside the
//! portal set with it; the site refuses each for the key's class.

use anyhow::{Context as _, Result, ensure};
use qb_model::action::{ACTIONS, Action, KeyClass, KeyRule, PORTAL_SET, descriptions};
use qb_model::intent::{Anchor, Intent};
use qb_model::{Millis, NodeId, SiteId};
use qb_tests::signing::Signatory;
use qb_tests::site::ADMIN;
use serde_json::{Value, json};

use super::Fixture;

/// Signs payloads with the key that the page keeps, as its own code would, and sends them.
const MISUSE: &str = "const [payloads] = arguments;
    const text = b => btoa(String.fromCharCode(...new Uint8Array(b)));
    const bytes = s => new TextEncoder().encode(s);
    const db = await new Promise((ok, no) => { const r = indexedDB.open('qb', 1); r.onsuccess = () => ok(r.result); r.onerror = no; });
    const key = await new Promise((ok, no) => { const r = db.transaction('keys').objectStore('keys').get('browser'); r.onsuccess = () => ok(r.result); r.onerror = no; });
    const type = 'application/vnd.qb.intent.v1+json';
    const out = [];
    for (const payload of payloads) {
        const body = bytes(payload);
        const pae = bytes(`DSSEv1 ${type.length} ${type} ${body.length} ${payload}`);
        const sig = await crypto.subtle.sign('Ed25519', key.pair.privateKey, pae);
        const envelope = { payload: text(body), payloadType: type, signatures: [{ keyid: `ed25519:${key.public}`, sig: text(sig) }] };
        const answer = await fetch('/v1/sites/lyon/intents?wait=10s', { method: 'POST', body: JSON.stringify(envelope),
            headers: { 'Content-Type': 'application/json', Authorization: `Bearer ${sessionStorage.getItem('qb.token')}` } });
        out.push({ envelope: JSON.stringify(envelope), answer: await answer.json() });
    }
    return out;";

/// Signs and sends all of them from the page of `url`; the site refuses all and is as before.
pub(super) fn holds(f: &mut Fixture, site: SiteId, url: &str) -> Result<()> {
    let founder = f.site.founder()?;
    let node: NodeId = f.node("node-2")?["id"].as_str().context("its key")?.parse()?;
    let head = f.site.head()?;
    let mut names = Vec::new();
    let mut payloads = Vec::new();
    for action in outside(&founder, node)? {
        names.push(action.name());
        let mut intent = founder.intent(site, &head, action)?;
        if intent.action.name() == "site.found" {
            intent.anchor = Anchor::founding(site);
        }
        payloads.push(payload(&founder, &intent)?);
    }
    let as_labels =
        ["alert.silence", "alert.unsilence", "alert.acknowledge", "alert.threshold", "heal.pause"];
    let mut all: Vec<&str> = names.iter().copied().chain(PORTAL_SET).chain(as_labels).collect();
    all.extend(["proposal.open", "proposal.close"]);
    all.sort_unstable();
    let mut known = ACTIONS.to_vec();
    known.sort_unstable();
    ensure!(all == known, "an action is missing: {all:?}");

    let before = f.site.desired()?;
    f.browser.go(&format!("{url}/lyon"))?;
    f.browser.shows(super::SOON, "Mira Okafor")?;
    let script = format!(
        "return (async (...arguments_) => {{ {} }})(...arguments)",
        MISUSE.replace("= arguments;", "= arguments_;")
    );
    let answers = f.browser.js(&script, &[json!(payloads)])?;
    let answers = answers.as_array().context("no answers")?;
    ensure!(answers.len() == names.len(), "{} of {}", answers.len(), names.len());
    for (name, made) in names.iter().zip(answers) {
        // An honest relay takes none of them.
        let answer = &made["answer"];
        ensure!(answer["type"] == "key_class", "{name}: {answer}");
        // One that lies passes them on: the site refuses each for good.
        let envelope = made["envelope"].as_str().context("an envelope")?;
        let answer = f.site.send(envelope.as_bytes())?.json();
        // What begins an epoch, or needs a feature level that the site has not come to, is no entry of the log: refused,
        // and not remembered.
        let unlogged = ["site.recover", "site.restore", "policy.set"].contains(name)
            || qb_model::action::required_by_name(name).is_some_and(|class| class.level > 1);
        let epoch = unlogged && answer["type"] == "key_class";
        let rejected = answer["state"] == "rejected" && answer["reason"] == "key_class";
        ensure!(rejected || epoch, "{name}: {answer}");
    }
    ensure!(f.site.desired()? == before, "the site changed");
    Ok(())
}

/// The bytes that are signed of an intent.
fn payload(founder: &Signatory, intent: &Intent) -> Result<String> {
    use base64::Engine as _;
    let envelope: Value = serde_json::from_slice(&founder.sign(intent)?)?;
    let text = envelope["payload"].as_str().context("a payload")?;
    Ok(String::from_utf8(base64::engine::general_purpose::STANDARD.decode(text)?)?)
}

/// The example of every order that no browser key may sign, adapted to this site where that matters.
fn outside(founder: &Signatory, member: NodeId) -> Result<Vec<Action>> {
    let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH)?.as_millis() as u64;
    let mut all = Vec::new();
    let is_outside = |keys| matches!(keys, KeyRule::Lasting | KeyRule::NoPage);
    for order in descriptions().into_iter().filter(|o| is_outside(o.class.keys) && !o.class.wrapper) {
        let mut action = serde_json::from_value(order.example)?;
        match &mut action {
            // Admins may change their own keys, but not with a browser key.
            Action::KeyAdd { admin, key } => (*admin, key.class) = (ADMIN.parse()?, KeyClass::Browser),
            Action::KeyRevoke { admin, key, .. } => (*admin, *key) = (ADMIN.parse()?, founder.public_key()),
            Action::TimeAssert { seen_ms } | Action::TimeReset { seen_ms } => *seen_ms = Millis(now),
            Action::SiteRecover { node, survivors, .. } => (*node, survivors[0].node) = (member, member),
            Action::SiteRestore { node, .. } | Action::NodeRevoke { node, .. } => *node = member,
            _ => {}
        }
        all.push(action);
    }
    Ok(all)
}
