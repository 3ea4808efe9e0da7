//! A fleet that a passkey has made: which sites join it, and how several owners lock it and one of its sites.

use anyhow::{Context as _, Result, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ed25519_dalek::{Signer as _, SigningKey};
use qb_model::action::{KeyClass, NewKey, Recovery};
use qb_model::charter::Founder;
use qb_model::dsse::{Purpose, SecretKey};
use qb_model::envelope::Envelope;
use qb_model::fleet::entry::{Body, Change, Entry, Founding};
use qb_model::fleet::log::FleetLog;
use qb_model::key::{KeyId, KeyKind};
use qb_model::signing::passkey::{EDDSA, key_of};
use qb_model::{Digest, Name, Nonce16};
use qb_tests::signing::{Signatory, now};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

use super::Fleet;

const HOST: &str = "relay.example";
/// The seed of the passkey.
const SEED: [u8; 32] = [71; 32];

/// The passkey's credential, and the key under which fleets list it.
fn passkey() -> Result<([u8; 33], NewKey)> {
    let mut credential = [EDDSA; 33];
    credential[1..].copy_from_slice(SigningKey::from_bytes(&SEED).verifying_key().as_bytes());
    let key = key_of(&credential, &format!("https://{HOST}")).context("the credential has no key")?;
    Ok((credential, NewKey { key, class: KeyClass::Passkey, expires_ms: None }))
}

/// Signs as a browser does with an EdDSA passkey, and returns the envelope.
fn by_passkey(purpose: Purpose, payload: Vec<u8>) -> Result<String> {
    let ((credential, NewKey { key, .. }), mut envelope) =
        (passkey()?, Envelope::sign(purpose, payload, &[]));
    let (challenge, origin) = (URL_SAFE_NO_PAD.encode(envelope.digest().0), format!("https://{HOST}"));
    let client = json!({"type": "webauthn.get", "challenge": challenge, "origin": origin}).to_string();
    let authenticator = [&Sha256::digest(HOST)[..], &[5, 0, 0, 0, 0]].concat();
    let message = [&authenticator[..], &Sha256::digest(&client)[..]].concat();
    let signature = SigningKey::from_bytes(&SEED).sign(&message).to_bytes();
    let assertion = [&credential[..], &signature, &[37], &authenticator, client.as_bytes()].concat();
    envelope.add_signature(KeyId { kind: KeyKind::Passkey, key }, assertion);
    Ok(String::from_utf8(envelope.to_bytes())?)
}

/// Makes the fleet `shops` as its page does, with the recovery key `fleet-words`, and adds the laptop's key `acme` to its owner. Returns its id.
fn make_with_passkey(f: &Fleet) -> Result<Digest> {
    let mira: Name = "mira".parse()?;
    let founders = vec![Founder { admin: mira.clone(), name: "Mira".into(), keys: vec![passkey()?.1] }];
    f.qb.ok(&["key", "new", "fleet-words", "--kind", "recovery", "--no-passphrase"])?;
    let words = f.qb.ok(&["key", "export-public", "fleet-words"])?.stdout.trim().parse()?;
    let recovery = Some(Recovery { threshold: 1, keys: vec![words] });
    let founding = Founding { name: "shops".parse()?, nonce: Nonce16([1; 16]), founders, recovery };
    let first = by_passkey(Purpose::FleetEntry, Entry::first(mira.clone(), now(), founding).to_payload())?;
    let door = f.relay.door();
    let made = door.post("/v1/fleets", json!({"org": "shops", "entry": first}).to_string().as_bytes())?;
    ensure!(made.status == 201, "{}", made.json());

    let challenge: Value = door.get("/v1/login")?;
    let nonce = challenge["nonce"].as_str().context("the challenge has no nonce")?.parse()?;
    let anybody = Signatory::of_key("mira", SecretKey::from_bytes(&SEED))?;
    let login = Envelope::parse(&anybody.login(&f.relay.url(), f.relay.key, nonce)?)?.payload().to_vec();
    let token = door.post("/v1/login", by_passkey(Purpose::Login, login)?.as_bytes())?.text("token");

    let log = FleetLog::new(first.as_bytes())?;
    let key = f.qb.ok(&["key", "export-public", "acme"])?.stdout.trim().parse()?;
    let change =
        Change::KeyAdd { admin: mira.clone(), key: NewKey { key, class: KeyClass::Cli, expires_ms: None } };
    let entry = by_passkey(Purpose::FleetEntry, log.next(mira, now(), Body::People(change)).to_payload())?;
    let body = json!({"entry": entry, "parts": null}).to_string();
    let added = door.with_token(token).post(&format!("/v1/fleets/{}/log", log.id()), body.as_bytes())?;
    ensure!(matches!(added.status, 200 | 201), "{}", added.json());
    Ok(log.id())
}

impl Fleet {
    /// Has the laptop forget `acme`, and use the fleet `shops` that trusts its portal, with the same keys.
    pub(crate) fn replace_by_trusted(&self) -> Result<()> {
        let id = make_with_passkey(self)?;
        self.shell(&format!(
            r#"qb fleet forget acme -y
            qb fleet use --relay "$RELAY" --relay-key="$RELAY_KEY" --key acme --publisher acme-publisher -- {id}"#
        ))
    }
}

#[test]
fn two_owners_lock_a_fleet_and_a_site_and_an_unlock_takes_no_locked_site_along() {
    Fleet::test(191, |f| {
        f.shell("fails 3 'command line stays locked' qb fleet unlock --confirm acme; fails 0 'locked already' qb fleet lock")?;
        let id = make_with_passkey(f)?;
        f.shell(&format!(r#"qb fleet use --relay "$RELAY" --relay-key="$RELAY_KEY" --key acme -- {id}"#))?;
        f.found("lyon", 1)?;
        f.found("nice", 1)?;
        // Approves with Ana's key what the last command has left waiting at the relay.
        let approve =
            r#"approve() { qb fleet approve "$(sed -n 's/.*qb fleet approve //p' said)" --key ana -y; }"#;
        f.shell(&format!(
            r#"{approve}
            fails 3 'qb --site lyon site unlock' qb fleet join lyon -y
            qb key new words --kind recovery --no-passphrase
            qb --site lyon recovery set -y -- "$(qb key export-public words)"
            qb --site lyon site unlock --confirm lyon
            qb fleet join lyon -y
            fails 0 'portal: trusted by the fleet, and by lyon' qb fleet status; grep '^lyon .* trusted' said
            fails 0 'leave fleet shops, which trusts the portal' qb --site lyon site lock --plan
            qb key new ana --no-passphrase
            qb fleet admin add ana --role owner --public-key="$(qb key export-public ana)" -y
            fails 7 'qb fleet approve' qb fleet policy --owners-needed 2 -y; approve

            fails 0 'Nothing was sent' qb fleet lock --plan; grep passkey said; grep 'and trust the portal' said
            fails 7 'then repeat this command' qb fleet lock --no-passphrase -y
            fails 7 'waits for signatures' qb fleet lock --no-passphrase -y; approve
            fails 0 '^recovery keys *none' qb fleet show; grep '^portal *locked' said
            fails 7 'qb key paper shops-recovery' qb fleet lock --no-passphrase -y; approve
            fails 0 'locked already' qb fleet lock
            qb fleet show -o json | grep -F -e "$(qb key export-public shops-recovery)"
            fails 0 'the fleet is locked, but the portal is trusted by lyon' qb fleet status
            fails 0 'feature level 4' qb fleet join nice -y"#
        ))?;
        f.shell(
            r#"lyon() { qb --site lyon "$@"; }
            approve() { lyon intent approve "$(sed -n 's/.*intent approve \([0-9A-Za-z]*\).*/\1/p' said | head -1)" --key otto -y; }
            qb key new otto --no-passphrase
            lyon admin add otto --name Otto --role owner --public-key="$(qb key export-public otto)" -y
            fails 7 approve lyon policy set --owners-needed 2 --confirm lyon -y --no-wait; approve
            fails 7 'then repeat this command' lyon site lock --no-passphrase -y --no-wait; cp said first
            fails 7 'waits for signatures' lyon site lock --no-passphrase -y; cp first said; approve
            fails 7 'qb key paper lyon-recovery' lyon site lock --no-passphrase -y --no-wait; approve
            fails 0 'locked already' lyon site lock
            fails 0 '"trusts_portal": false' lyon site status -o json"#,
        )?;
        f.soon(r#"test "$(qb fleet status --where portal:locked -o name | sort | xargs)" = 'lyon nice'"#)?;
        f.shell(
            r#"fails 7 'locked: 2 sites (lyon, nice)' qb fleet unlock --confirm shops
            qb fleet approve "$(sed -n 's/.*qb fleet approve //p' said)" --key ana -y --no-wait
            qb fleet status -o json | grep '^  "trusts_portal": true'"#,
        )?;
        f.soon(r#"test "$(qb --site nice admin list -o name)" = mira; qb --site nice audit verify"#)
    });
}

#[test]
fn the_words_of_the_page_replace_the_owners_once() {
    Fleet::test(188, |f| {
        let id = make_with_passkey(f)?;
        f.shell(&format!(
            r#"qb key new laptop --no-passphrase
            qb fleet use --relay "$RELAY" --relay-key="$RELAY_KEY" --key fleet-words -- {id}
            fails 0 'locks the fleet' qb fleet recovery use "mira=$(qb key export-public laptop)" --with fleet-words --confirm shops
            qb fleet use shops --key laptop
            fails 0 '^recovery keys *none' qb fleet show; grep '^portal *locked' said
            fails 0 'qb key paper shops-recovery' qb fleet lock --no-passphrase -y
            fails 0 '^recovery keys *1 of' qb fleet show"#
        ))
    });
}
