//! Passkeys: which assertions are signatures, and that a passkey has exactly the rights of a browser key.

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use ed25519_dalek::{Signer as _, SigningKey};
use qb_model::action::{Action, KeyClass, NewKey, RevokeReason};
use qb_model::charter::CharterBody;
use qb_model::command::Command;
use qb_model::document::{Document as _, TrustRecover};
use qb_model::dsse::Purpose;
use qb_model::ids::{Digest, Millis, PublicKey};
use qb_model::key::{KeyId, KeyKind, check_public_key, verify_kind};
use qb_model::outcome::Outcome;
use qb_model::signing::passkey::{EDDSA, key_of};
use qb_model::state::Applied;
use serde::Deserialize;
use serde_json::json;
use sha2::{Digest as _, Sha256};

use crate::support::site::{Site, authorize, create};
use crate::support::{
    NOW, OLGA, VERA, charter, charter_body, every_action, name, new_key, policy, rejection, sign,
};

const ORIGIN: &str = "https://relay.example";
pub(super) const PASSKEY: u8 = 71;
pub(super) const BROWSER: u8 = 72;

/// A line that `tests/golden/passkeys.py` wrote.
#[derive(Deserialize)]
struct Vector {
    name: String,
    valid: bool,
    key: PublicKey,
    sig: String,
}

#[test]
fn only_unaltered_assertions_of_the_document_are_valid() {
    let vectors: Vec<Vector> = serde_json::from_str(include_str!("../golden/passkeys.json")).unwrap();
    for Vector { name, valid, key, sig } in vectors {
        let holds = |sig: &[u8]| verify_kind(KeyKind::Passkey, Purpose::Intent, b"{}", &key, sig);
        let sig = STANDARD.decode(sig).unwrap();
        assert_eq!((holds(&sig), check_public_key(&key)), (valid, Ok(())), "{name}");
        for at in (0..sig.len()).filter(|_| name.ends_with("plain")) {
            let mut altered = sig.clone();
            altered[at] ^= 1;
            assert!(!holds(&altered) && !holds(&sig[..at]), "{name}, byte {at}");
        }
    }
}

fn credential() -> [u8; 33] {
    let mut bytes = [EDDSA; 33];
    bytes[1..].copy_from_slice(SigningKey::from_bytes(&[PASSKEY; 32]).verifying_key().as_bytes());
    bytes
}

pub(super) fn passkey() -> NewKey {
    NewKey { key: key_of(&credential(), ORIGIN).unwrap(), class: KeyClass::Passkey, expires_ms: None }
}

pub(super) fn assertion(digest: Digest) -> Vec<u8> {
    let challenge = URL_SAFE_NO_PAD.encode(digest.0);
    let client = json!({"type": "webauthn.get", "challenge": challenge, "origin": ORIGIN}).to_string();
    let authenticator = [&Sha256::digest("relay.example")[..], &[5, 0, 0, 0, 0]].concat();
    let message = [&authenticator[..], &Sha256::digest(&client)[..]].concat();
    let signature = SigningKey::from_bytes(&[PASSKEY; 32]).sign(&message).to_bytes();
    [&credential()[..], &signature, &[37], &authenticator, client.as_bytes()].concat()
}

/// Submits an action signed with the keys of these seeds, and returns `accepted`, `unsigned` or the rejection's code.
pub(super) fn submit(site: &mut Site, by: &str, action: Action, seeds: &[u8]) -> String {
    let plain = Vec::from_iter(seeds.iter().copied().filter(|seed| *seed != PASSKEY));
    let mut envelope = sign(&site.intent(by, action), &plain);
    if seeds.contains(&PASSKEY) {
        envelope.add_signature(
            KeyId { kind: KeyKind::Passkey, key: passkey().key },
            assertion(envelope.digest()),
        );
    }
    match site.propose(Command::Intent(envelope.to_bytes())) {
        Applied::Intent { outcome: Outcome::Accepted { .. }, .. } => "accepted".into(),
        Applied::Intent { outcome, .. } => rejection(&outcome).unwrap_or("pending").into(),
        _ => "unsigned".into(),
    }
}

/// A site at which `admin` has a browser key and `key`.
pub(super) fn site_with(admin: &str, key: NewKey) -> Site {
    let mut site = Site::staffed();
    site.propose(Command::Level(qb_model::limits::FEATURE_LEVEL));
    for key in [key, new_key(BROWSER, KeyClass::Browser)] {
        site.must("olga", Action::KeyAdd { admin: name(admin), key }, &[OLGA]);
    }
    site
}

#[test]
fn every_action_ends_as_with_a_browser_key() {
    for (admin, creation) in [("olga", "accepted"), ("vera", "role")] {
        let mut site = site_with(admin, passkey());
        for action in every_action() {
            let ends =
                [PASSKEY, BROWSER].map(|seed| submit(&mut site.clone(), admin, action.clone(), &[seed]));
            assert_eq!(ends[0], ends[1], "{admin}, {}", action.name());
        }
        assert_eq!(submit(&mut site, admin, create("blue"), &[PASSKEY]), creation);
    }
}

#[test]
fn it_adds_no_stronger_key_even_if_the_policy_lets_it_add_keys() {
    let mut site = site_with("vera", passkey());
    let add = |seed, class| Action::KeyAdd { admin: name("vera"), key: new_key(seed, class) };
    assert_eq!(submit(&mut site, "vera", add(73, KeyClass::Browser), &[PASSKEY]), "key_class");
    site.must("olga", policy(|policy| policy.browser_actions = vec!["key.add".into()]), &[OLGA]);
    assert_eq!(submit(&mut site, "vera", add(73, KeyClass::Cli), &[PASSKEY]), "key_class");
    assert_eq!(submit(&mut site, "vera", add(73, KeyClass::Browser), &[PASSKEY]), "accepted");
    let revoke = Action::KeyRevoke { admin: name("vera"), key: passkey().key, reason: RevokeReason::Retired };
    site.must("vera", revoke, &[VERA]);
    assert_eq!(submit(&mut site, "vera", add(74, KeyClass::Browser), &[PASSKEY]), "unsigned");
}

#[test]
fn a_passkey_that_is_listed_under_another_class_signs_nothing() {
    let mut site = site_with("olga", NewKey { class: KeyClass::Cli, ..passkey() });
    assert_eq!(submit(&mut site, "olga", create("blue"), &[PASSKEY]), "unsigned");
}

#[test]
fn its_nodes_are_on_probation_unless_a_cli_key_signs_too() {
    let mut site = site_with("olga", passkey());
    submit(&mut site, "olga", authorize(&[102]), &[PASSKEY]);
    submit(&mut site, "olga", authorize(&[103]), &[PASSKEY, OLGA]);
    assert_eq!([102, 103].map(|seed| site.record(seed).probation), [true, false]);
}

#[test]
fn nothing_that_older_agents_must_read_names_a_passkey() {
    let mut site = Site::staffed();
    site.propose(Command::Level(2));
    let intent = site.intent("olga", Action::KeyAdd { admin: name("olga"), key: passkey() });
    let why = site.ignored(Command::Intent(sign(&intent, &[OLGA]).to_bytes()));
    assert!(why.contains("class passkey needs feature level 3"), "{why}");

    let mut body = charter_body();
    (body.founders[0].keys, body.recovery) = (vec![passkey()], None);
    assert!(CharterBody::parse(&body.to_payload()).unwrap_err().to_string().contains("class passkey"));
    let (site, trust, owners) = (charter().site_id(), Digest([0; 32]), body.founders);
    let recovery = TrustRecover { v: 1, site, trust, owners, recovery: None, issued_ms: Millis(NOW) };
    assert!(recovery.check().unwrap_err().to_string().contains("class passkey"));
}
