//! Who may do what: every route and every order, for every kind of caller, on a real agent and a real relay.
//!
//! The cases come from the API's document and the registry of orders. The expected answers are the tables in
//! `docs/security.md`, so a route or an order that they lack fails the test. Passkeys and the keys beside them are tried again
//! at a site that trusts its portal, and at one that was locked after that.

pub(crate) mod fleet;
mod orders;
mod routes;

use std::collections::BTreeMap;

use anyhow::{Context as _, Result, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ed25519_dalek::{Signer as _, SigningKey};
use qb_model::PublicKey;
use qb_model::action::{Action, KeyClass, NewKey, Role};
use qb_model::charter::{Charter, CharterBody, CharterRelay, Founder, Recovery};
use qb_model::dsse::{Purpose, SecretKey, Signer as _};
use qb_model::envelope::Envelope;
use qb_model::key::{KeyId, KeyKind, sk_message};
use qb_model::signing::passkey::{EDDSA, key_of};
use qb_tests::binaries::Binaries;
use qb_tests::relay::Relay;
use qb_tests::signing::{Signatory, now};
use qb_tests::wait::eventually;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

use super::SOON;
use super::hostile_relay::Taken;

const ROLES: [(Role, &str); 3] =
    [(Role::Viewer, "viewer"), (Role::Operator, "operator"), (Role::Owner, "owner")];
const CLASSES: [KeyClass; 6] = [
    KeyClass::Cli,
    KeyClass::Hardware,
    KeyClass::AgentOrigin,
    KeyClass::Browser,
    KeyClass::Passkey,
    KeyClass::Automation,
];
/// The host whose pages use the passkeys.
const PAGES: &str = "relay.example";

/// What the site's owners have decided about its portal.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Portal {
    NeverTrusted,
    Trusted,
    /// The callers log in while it is trusted, and keep their sessions.
    LockedAgain,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    Admin(Role, KeyClass),
    /// An owner of the site who also owns its org.
    OrgOwner(KeyClass),
    Recovery,
    /// A former owner of the site.
    Removed,
    Stranger,
    /// The owner of another org and its site at the same relay.
    OtherOrg,
}

impl Kind {
    /// Role and class of key in the site under test.
    fn admin(self) -> Option<(Role, KeyClass)> {
        match self {
            Self::Admin(role, class) => Some((role, class)),
            Self::OrgOwner(class) => Some((Role::Owner, class)),
            _ => None,
        }
    }

    /// The same with the class that counts at this site.
    fn rights(self, portal: Portal) -> Option<(Role, KeyClass)> {
        match self.admin()? {
            (Role::Owner, KeyClass::Passkey) if portal == Portal::Trusted => {
                Some((Role::Owner, KeyClass::TrustedPasskey))
            }
            other => Some(other),
        }
    }
}

/// The credential of an EdDSA passkey.
fn credential(seed: &[u8; 32]) -> [u8; 33] {
    let mut bytes = [EDDSA; 33];
    bytes[1..].copy_from_slice(SigningKey::from_bytes(seed).verifying_key().as_bytes());
    bytes
}

/// What a browser returns for a passkey's signature of a digest.
fn assertion(seed: &[u8; 32], digest: &[u8; 32]) -> Vec<u8> {
    let (challenge, origin) = (URL_SAFE_NO_PAD.encode(digest), format!("https://{PAGES}"));
    let client = json!({"type": "webauthn.get", "challenge": challenge, "origin": origin}).to_string();
    let authenticator = [&Sha256::digest(PAGES)[..], &[5, 0, 0, 0, 0]].concat();
    let signature =
        SigningKey::from_bytes(seed).sign(&[&authenticator[..], &Sha256::digest(&client)[..]].concat());
    [&credential(seed)[..], &signature.to_bytes(), &[37], &authenticator, client.as_bytes()].concat()
}

/// Somebody who sends requests.
struct Caller {
    kind: Kind,
    /// With the first key.
    admin: Signatory,
    /// Two keys, because a site accepts only 60 rejected intents a minute from each.
    seeds: [[u8; 32]; 2],
}

impl Caller {
    fn new(kind: Kind, number: u8) -> Result<Self> {
        let seeds = [[number; 32], [number + 100; 32]];
        let admin = Signatory::of_key(&format!("caller-{number}"), SecretKey::from_bytes(&seeds[0]))?;
        Ok(Self { kind, admin, seeds })
    }

    fn class(&self) -> Option<KeyClass> {
        self.kind.admin().map(|(_, class)| class)
    }

    fn key(&self, seed: &[u8; 32]) -> PublicKey {
        match self.class() {
            Some(KeyClass::Passkey) => {
                key_of(&credential(seed), &format!("https://{PAGES}")).expect("it has a hash")
            }
            _ => SecretKey::from_bytes(seed).public_key(),
        }
    }

    fn keys(&self) -> Vec<PublicKey> {
        let mut keys = self.seeds.map(|seed| self.key(&seed));
        keys.sort();
        keys.to_vec()
    }

    /// Signs with key number `turn` modulo two, as a FIDO2 key or a passkey does if it has that class.
    fn sign(&self, purpose: Purpose, payload: Vec<u8>, turn: usize) -> Vec<u8> {
        let seed = &self.seeds[turn % 2];
        let mut envelope = Envelope::sign(purpose, payload.clone(), &[]);
        let (kind, signature) = match self.class() {
            Some(KeyClass::Passkey) => (KeyKind::Passkey, assertion(seed, &envelope.digest().0)),
            Some(KeyClass::Hardware) => {
                let signature = SigningKey::from_bytes(seed).sign(&sk_message(1, 0, &envelope.digest()));
                (KeyKind::SkEd25519, [&[1, 0, 0, 0, 0][..], &signature.to_bytes()].concat())
            }
            _ => return Envelope::sign(purpose, payload, &[&SecretKey::from_bytes(seed)]).to_bytes(),
        };
        envelope.add_signature(KeyId { kind, key: self.key(seed) }, signature);
        envelope.to_bytes()
    }
}

/// Reads the table of `docs/security.md` with this first heading: for each name in backticks in the first column, the other cells.
fn documented(heading: &str) -> Result<BTreeMap<String, Vec<String>>> {
    let manual = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/security.md"))?;
    let table = manual.lines().skip_while(|line| !line.starts_with(&format!("| {heading} |")));
    let mut all = BTreeMap::new();
    for row in table.take_while(|line| line.starts_with('|')).skip(2) {
        let cells: Vec<String> = row.split('|').skip(1).map(|cell| cell.trim().to_owned()).collect();
        for name in cells[0].split('`').skip(1).step_by(2) {
            ensure!(all.insert(name.to_owned(), cells[1..].to_vec()).is_none(), "{name} is listed twice");
        }
    }
    Ok(all)
}

/// The answer that a row's role and its list of further keys give an admin; a recovery key has no class.
fn expected_for(row: &[String], role: Role, class: Option<KeyClass>) -> Result<&'static str> {
    let (need, _) =
        ROLES.into_iter().find(|(_, word)| row[0].starts_with(word)).context("a row has no role")?;
    let lists = |word: &str| row[1] == "all" || row[1].contains(word);
    let is_listed = match class {
        Some(KeyClass::Cli | KeyClass::Hardware) => true,
        Some(KeyClass::AgentOrigin | KeyClass::TrustedPasskey) => {
            !row[1].contains("only `cli` and `hardware`")
        }
        Some(KeyClass::Browser | KeyClass::Passkey) => lists("browser"),
        Some(KeyClass::Automation) => lists("automation"),
        None => lists("recovery"),
    };
    Ok(match (role >= need, is_listed) {
        (false, _) => "role",
        (true, false) => "key_class",
        (true, true) => "allowed",
    })
}

/// Has the founder order something.
fn order(taken: &mut Taken, action: Action) -> Result<()> {
    let intent = taken.mira.intent(taken.id, &taken.site.head()?, action)?;
    let answer = taken.site.send(&taken.mira.sign(&intent)?)?;
    ensure!(answer.text("state") == "done", "{:?}: {}", intent.action, answer.json());
    Ok(())
}

/// Registers a site by its charter alone.
fn register(relay: &Relay, charter: &[u8], founder: &Signatory, org: &str) -> Result<()> {
    let site = Charter::verify(charter)?.site_id();
    let head = serde_json::from_value(json!({ "index": 0, "hash": site.0, "trust": site.0, "log_time": 0 }))?;
    let intent = founder.intent(site, &head, Action::RelayRegister { org: org.parse()?, key: relay.key })?;
    let intent = String::from_utf8(founder.sign(&intent)?)?;
    relay.take(&serde_json::to_vec(
        &json!({ "v": 1, "charter": std::str::from_utf8(charter)?, "trust": [], "intent": intent }),
    )?)
}

/// Gives a caller its place in the site or at the relay.
fn introduce(taken: &mut Taken, relay: &Relay, caller: &Caller) -> Result<()> {
    let (role, class) = caller.kind.admin().unwrap_or((Role::Owner, KeyClass::Cli));
    let (admin, name) = (caller.admin.admin.clone(), "Test".to_owned());
    let keys: Vec<NewKey> =
        caller.keys().into_iter().map(|key| NewKey { key, class, expires_ms: None }).collect();
    match caller.kind {
        Kind::Admin(..) | Kind::OrgOwner(_) => order(taken, Action::AdminAdd { admin, name, role, keys }),
        Kind::Removed => {
            order(taken, Action::AdminAdd { admin: admin.clone(), name, role, keys })?;
            order(taken, Action::AdminRemove { admin, reason: qb_model::action::RevokeReason::Retired })
        }
        Kind::Recovery => order(
            taken,
            Action::RecoverySet { recovery: Some(Recovery { threshold: 1, keys: caller.keys() }) },
        ),
        Kind::Stranger => Ok(()),
        Kind::OtherOrg => {
            let keys = vec![NewKey { key: caller.admin.public_key(), class, expires_ms: None }];
            let charter = CharterBody {
                v: 1,
                name: "mill".parse()?,
                nonce: qb_model::Nonce16([1; 16]),
                founders: vec![Founder { admin, name, keys }],
                recovery: None,
                relays: vec![CharterRelay { url: relay.url(), key: relay.key }],
                issued_ms: now(),
            };
            register(relay, &charter.sign(&[caller.admin.key()]).to_bytes(), &caller.admin, "bolt")
        }
    }
}

/// Registers the site under test to the org `acme`, adds the owners of that org, and waits for the link.
fn connect(taken: &mut Taken, relay: &Relay, callers: &[Caller]) -> Result<()> {
    order(taken, Action::RelayAdd { url: relay.url(), key: relay.key })?;
    taken.site.qb.ok(&["relay", "register", &relay.url(), "--org", "acme", "-y"])?;
    let door = relay.log_in(&taken.mira)?;
    for owner in callers.iter().filter(|caller| matches!(caller.kind, Kind::OrgOwner(_))) {
        let link = door.post("/v1/orgs/acme/invitations", br#"{"role":"owner"}"#)?.text("link");
        let join = json!({ "token": link.split('#').nth(1), "key": owner.key(&owner.seeds[0]) });
        ensure!(
            door.post("/v1/invitations", &serde_json::to_vec(&join)?)?.status == 200,
            "the invitation was refused"
        );
    }
    eventually(SOON, "both relays have a link", || {
        let orgs: Value = door.get("/v1/orgs")?;
        ensure!(orgs[0]["sites"][0]["connected"] == true && taken.relay.is_linked(), "{orgs}");
        Ok(())
    })
}

/// Has the founder trust the portal or lock the site, and waits until the relay has verified that.
fn set_portal(taken: &mut Taken, relay: &Relay, trusted: bool) -> Result<()> {
    order(taken, Action::PortalSet { trusted })?;
    let door = relay.log_in(&taken.mira)?;
    eventually(SOON, "the relay knows whether the portal is trusted", || {
        let site: Value = door.get(&taken.site.path(""))?;
        ensure!(site["trusts_portal"] == trusted, "{site}");
        Ok(())
    })
}

/// Everybody; or, to save time, the passkeys and those keys of owners that must not gain from a trusted portal.
fn kinds(portal: Portal) -> Vec<Kind> {
    let admins = ROLES.into_iter().flat_map(|(role, _)| CLASSES.map(|class| Kind::Admin(role, class)));
    let others = [KeyClass::Cli, KeyClass::Passkey].map(Kind::OrgOwner);
    let all = others
        .into_iter()
        .chain([Kind::Recovery, Kind::Removed, Kind::Stranger, Kind::OtherOrg])
        .chain(admins);
    let is_concerned = |kind: &Kind| {
        matches!(
            kind.admin(),
            Some((_, KeyClass::Passkey) | (Role::Owner, KeyClass::Browser | KeyClass::Automation))
        )
    };
    all.filter(|kind| portal == Portal::NeverTrusted || is_concerned(kind)).collect()
}

fn check_all(taken: &mut Taken, portal: Portal, relay_port: u16) -> Result<()> {
    let mut relay = Relay::open(&taken.site.dir.join("r"), relay_port, &Binaries::find()?)?;
    let callers = kinds(portal).into_iter().zip(30..).map(|(kind, number)| Caller::new(kind, number));
    let callers = callers.collect::<Result<Vec<_>>>()?;
    callers.iter().try_for_each(|caller| introduce(taken, &relay, caller))?;
    connect(taken, &relay, &callers)?;
    if portal != Portal::NeverTrusted {
        set_portal(taken, &relay, true)?;
    }
    let sessions = routes::sessions(taken, &relay, &callers)?;
    if portal == Portal::LockedAgain {
        set_portal(taken, &relay, false)?;
    }
    let mut wrong = routes::mismatches(taken, &relay, &sessions, portal)?;
    let cases = orders::cases(taken, &callers, portal)?;
    // Site and relay take turns: while they are connected, the relay would read all views after each intent.
    relay.kill();
    wrong.extend(orders::at_site(taken, &cases)?);
    taken.site.kill();
    relay.start()?;
    wrong.extend(orders::at_relay(taken, &relay, &cases)?);
    ensure!(wrong.is_empty(), "{} answers differ from docs/security.md:\n{}", wrong.len(), wrong.join("\n"));
    Ok(())
}

fn check(net: u8, portal: Portal) {
    let mut taken = Taken::founded(net).expect("a site of one node");
    let result = check_all(&mut taken, portal, 18_500 + u16::from(net));
    taken.or_logs(result);
}

#[test]
fn every_route_and_order_answers_every_caller_as_documented() {
    check(142, Portal::NeverTrusted);
}

#[test]
fn at_a_trusted_portal_only_the_passkeys_of_owners_gain_rights() {
    check(223, Portal::Trusted);
}

#[test]
fn a_lock_takes_those_rights_away_also_from_open_sessions() {
    check(224, Portal::LockedAgain);
}
