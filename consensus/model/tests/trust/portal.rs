//! A trusted portal: what owners' passkeys may sign, who may lock and unlock, and RS256.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use qb_model::action::{Action, KeyClass, NewKey, RevokeReason, Role, ShellPolicy, ShellUsers};
use qb_model::charter::{Charter, Founder};
use qb_model::command::{Command, Found};
use qb_model::document::{Document as _, Grant, GrantScope, TrustRecover};
use qb_model::dsse::Purpose;
use qb_model::envelope::Envelope;
use qb_model::ids::Millis;
use qb_model::judgement::shell::Rules;
use qb_model::key::{KeyId, KeyKind};
use qb_model::orders::shell::{Kind, session_target};
use qb_model::state::SiteState;

use super::documents::grant;
use super::passkeys::{BROWSER, PASSKEY, assertion, passkey, site_with, submit};
use crate::support::site::{FIRST, Site, authorize, create};
use crate::support::{
    NOW, OLGA, OPAL, OTTO, authorized, charter_body, every_action, key, name, new_key, node, policy,
    recovery, remove, sign,
};

const RECOVERY: u8 = 200;
const LAPTOP: u8 = 73;
const TRUST: Action = Action::PortalSet { trusted: true };
const LOCK: Action = Action::PortalSet { trusted: false };

fn by_passkey(purpose: Purpose, payload: Vec<u8>) -> Vec<u8> {
    let mut envelope = Envelope::sign(purpose, payload, &[]);
    envelope
        .add_signature(KeyId { kind: KeyKind::Passkey, key: passkey().key }, assertion(envelope.digest()));
    envelope.to_bytes()
}

/// A site that `qb` made, whose owners trust the portal. `admin` has the passkey.
fn unlocked(admin: &str) -> Site {
    let mut site = site_with(admin, passkey());
    site.must("olga", TRUST, &[OLGA]);
    site
}

/// A site whose founder has nothing but a passkey and recovery words.
fn made_in_a_browser() -> Site {
    let mut body = charter_body();
    body.founders = vec![Founder { admin: name("olga"), name: "Olga".into(), keys: vec![passkey()] }];
    body.recovery = Some(recovery(&[RECOVERY], 1));
    let charter =
        Charter::verify(&by_passkey(Purpose::Charter, body.to_payload())).unwrap().envelope().to_vec();
    let mut site = Site::unfounded();
    site.state = SiteState::new(&charter).unwrap();
    let envelope = by_passkey(Purpose::Intent, site.founding(vec![authorized(FIRST)]).to_payload());
    site.propose(Command::Found(Found { charter, envelope, at: site.now.plus(1_000) }));
    assert!(site.state.founded());
    site
}

fn add_laptop(class: KeyClass) -> Action {
    Action::KeyAdd { admin: name("olga"), key: new_key(LAPTOP, class) }
}

#[test]
fn an_owners_passkey_ends_every_order_as_a_key_of_qb_does() {
    let site = unlocked("olga");
    for action in every_action().into_iter().filter(|action| action.name() != "portal.set") {
        let ends = [PASSKEY, OLGA].map(|seed| submit(&mut site.clone(), "olga", action.clone(), &[seed]));
        assert_eq!(ends[0], ends[1], "{}", action.name());
    }
}

#[test]
fn browser_keys_the_passkeys_of_others_and_those_of_a_locked_site_stay_limited() {
    let mut locked = unlocked("olga");
    locked.must("olga", LOCK, &[OLGA]);
    for (site, admin, seed) in
        [(unlocked("olga"), "olga", BROWSER), (unlocked("opal"), "opal", PASSKEY), (locked, "olga", PASSKEY)]
    {
        let before = site_with(admin, passkey());
        for action in every_action() {
            let is_refused =
                |site: &Site| submit(&mut site.clone(), admin, action.clone(), &[seed]) == "key_class";
            assert_eq!(is_refused(&site), is_refused(&before), "{admin}, {seed}, {}", action.name());
        }
    }
}

#[test]
fn only_keys_that_no_page_can_use_lock_and_unlock() {
    let mut site = site_with("olga", passkey());
    site.must("olga", add_laptop(KeyClass::AgentOrigin), &[OLGA]);
    site.must("olga", policy(|policy| policy.browser_actions = vec!["portal.set".into()]), &[OLGA]);
    for action in [TRUST, LOCK] {
        for seed in [PASSKEY, BROWSER, LAPTOP] {
            assert_eq!(submit(&mut site, "olga", action.clone(), &[seed]), "key_class", "{seed}");
        }
        site.must_not("opal", action.clone(), &[OPAL], "role");
        site.must("olga", action.clone(), &[OLGA]);
        site.must_not("olga", action, &[OLGA], "no_change");
        // The refusals are stored, too.
        assert_eq!(SiteState::from_own_snapshot(&site.state.to_snapshot()).unwrap(), site.state);
    }
}

#[test]
fn what_was_signed_before_a_lock_and_arrives_after_it_is_refused() {
    let mut site = site_with("olga", passkey());
    let unlock = sign(&site.intent("olga", TRUST), &[OLGA]).to_bytes();
    site.must("olga", TRUST, &[OLGA]);
    let key = by_passkey(Purpose::Intent, site.intent("olga", add_laptop(KeyClass::Cli)).to_payload());
    site.must("olga", LOCK, &[OLGA]);
    for held in [unlock, key] {
        site.propose(Command::Intent(held));
    }
    let trust = site.state.trust();
    assert!(!trust.trusts_portal() && trust.key_use(&new_key(LAPTOP, KeyClass::Cli).key).is_none());
}

#[test]
fn a_passkey_founds_a_site_whose_machines_vote_and_whose_history_outlasts_a_lock() {
    let mut site = made_in_a_browser();
    assert_eq!((site.state.feature_level(), site.state.trust().trusts_portal()), (4, true));
    for action in [authorize(&[102]), create("blue"), add_laptop(KeyClass::Cli)] {
        assert_eq!(submit(&mut site, "olga", action, &[PASSKEY]), "accepted");
    }
    assert!(site.record(102).may_vote && !site.record(102).probation);
    site.must("olga", LOCK, &[LAPTOP]);
    let fresh = SiteState::new(site.state.trust().charter()).unwrap();
    assert_eq!(SiteState::from_snapshot(&site.state.to_snapshot(), &fresh).unwrap(), site.state);
    let revoke =
        Action::KeyRevoke { admin: name("olga"), key: key_of(LAPTOP), reason: RevokeReason::Retired };
    site.must_not("olga", revoke, &[LAPTOP], "last_owner");
}

fn key_of(seed: u8) -> qb_model::PublicKey {
    new_key(seed, KeyClass::Cli).key
}

#[test]
fn the_last_owner_keeps_a_key_that_can_sign() {
    let mut site = made_in_a_browser();
    let revoke = Action::KeyRevoke { admin: name("olga"), key: passkey().key, reason: RevokeReason::Retired };
    let demote = Action::AdminRole { admin: name("olga"), role: Role::Operator };
    for action in [revoke, demote] {
        assert_eq!(submit(&mut site, "olga", action, &[PASSKEY]), "last_owner");
    }
    let key = NewKey { expires_ms: Some(Millis(NOW * 2)), ..new_key(LAPTOP, KeyClass::Cli) };
    submit(&mut site, "olga", Action::KeyAdd { admin: name("olga"), key }, &[PASSKEY]);
    site.must_not("olga", LOCK, &[LAPTOP], "last_owner");
}

#[test]
fn recovery_words_lock_the_site() {
    let mut site = made_in_a_browser();
    let keys = vec![new_key(LAPTOP, KeyClass::Cli)];
    let owners = vec![Founder { admin: name("olga"), name: "Olga".into(), keys }];
    let (id, trust) = (site.id(), site.state.trust().head());
    let document = TrustRecover { v: 1, site: id, trust, owners, recovery: None, issued_ms: site.now };
    site.propose(Command::Recover(document.sign(&[&key(RECOVERY)]).to_bytes()));
    assert!(!site.state.trust().trusts_portal());
    site.must("olga", create("blue"), &[LAPTOP]);
}

#[test]
fn a_trusted_passkey_opens_no_shell() {
    let site = unlocked("olga");
    let policy = ShellPolicy { allow: ShellUsers::Owners, renew_s: 900 };
    let rules = Rules { node: node(FIRST), trust: site.state.trust().clone(), policy };
    let (scope, target) = (GrantScope::Node(node(FIRST)), session_target(&[7; 32], Kind::Shell));
    let grant = Grant { scope, target, admin_key: passkey().key, ..grant() };
    let envelope = by_passkey(Purpose::Grant, grant.sign(&[]).payload().to_vec());
    assert_eq!(rules.judge(&envelope, Millis(NOW)).unwrap_err().code, "key_class");
}

#[test]
fn no_document_can_claim_the_class_of_a_trusted_passkey() {
    let key = serde_json::to_string(&new_key(LAPTOP, KeyClass::TrustedPasskey)).unwrap();
    let why = serde_json::from_str::<NewKey>(&key).unwrap_err().to_string();
    assert_eq!(why.matches("trusted-passkey").count(), 1, "{why}");
}

#[test]
fn a_long_signature_changes_nothing_below_level_4() {
    let vectors: Vec<serde_json::Value> =
        serde_json::from_str(include_str!("../golden/passkeys.json")).unwrap();
    let vector = vectors.iter().find(|vector| vector["name"] == "RS256: plain").unwrap();
    let keyid = format!("passkey:{}", vector["key"].as_str().unwrap());
    let mut site = Site::staffed();
    site.propose(Command::Level(3));
    let mut envelope = sign(&site.intent("olga", create("blue")), &[OLGA]);
    envelope.add_signature(keyid.parse().unwrap(), STANDARD.decode(vector["sig"].as_str().unwrap()).unwrap());
    // Replicas of 0.3 cannot read the envelope.
    site.ignored(Command::Intent(envelope.to_bytes()));
    site.propose(Command::Level(4));
    site.propose(Command::Intent(envelope.to_bytes()));
    assert!(site.state.clusters().contains_key(&name("blue")));
}

#[test]
fn nor_does_an_approval_that_is_padded_with_one() {
    let mut site = Site::staffed();
    site.propose(Command::Level(3));
    site.must("olga", policy(|policy| policy.owners_needed = 2), &[OLGA, OTTO]);
    let intent = site.intent("olga", remove("vera"));
    site.send(&intent, &[OLGA]);
    let mut approval = sign(&intent, &[OTTO]);
    approval.add_signature(KeyId { kind: KeyKind::Passkey, key: passkey().key }, vec![0; 600]);
    site.ignored(Command::Intent(approval.to_bytes()));
    site.send(&intent, &[OTTO]);
    assert!(!site.state.trust().admins().contains_key(&name("vera")));
}
