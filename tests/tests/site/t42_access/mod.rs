//! Who may do what: every route and every order, for every kind of caller, on a real agent and a real relay.
//!
//! The cases come from the API's document and the registry of orders. The expected answers are the tables in
//! `docs/security.md`, so a route or an order that they lack fails the test.

mod orders;
mod routes;

use std::collections::BTreeMap;

use anyhow::{Context as _, Result, ensure};
use ed25519_dalek::{Signer as _, SigningKey};
use qb_model::PublicKey;
use qb_model::action::{Action, KeyClass, NewKey, Role};
use qb_model::charter::{Charter, CharterBody, CharterRelay, Founder, Recovery};
use qb_model::dsse::{Purpose, SecretKey, Signer as _};
use qb_model::envelope::Envelope;
use qb_model::key::{KeyId, KeyKind, sk_message};
use qb_tests::binaries::Binaries;
use qb_tests::relay::Relay;
use qb_tests::signing::{Signatory, now};
use qb_tests::wait::eventually;
use serde_json::{Value, json};

use super::SOON;
use super::t45_hostile::Taken;

const ROLES: [(Role, &str); 3] =
    [(Role::Viewer, "viewer"), (Role::Operator, "operator"), (Role::Owner, "owner")];
const CLASSES: [KeyClass; 5] =
    [KeyClass::Cli, KeyClass::Hardware, KeyClass::AgentOrigin, KeyClass::Browser, KeyClass::Automation];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    Admin(Role, KeyClass),
    /// An owner of the site with a key of class `cli`, who also owns its org.
    OrgOwner,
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
            Self::OrgOwner => Some((Role::Owner, KeyClass::Cli)),
            _ => None,
        }
    }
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

    fn keys(&self) -> Vec<PublicKey> {
        let mut keys = self.seeds.map(|seed| SecretKey::from_bytes(&seed).public_key());
        keys.sort();
        keys.to_vec()
    }

    /// Signs with key number `turn` modulo two. A key of class `hardware` signs as a FIDO2 key does.
    fn sign(&self, purpose: Purpose, payload: Vec<u8>, turn: usize) -> Vec<u8> {
        let seed = &self.seeds[turn % 2];
        let key = SecretKey::from_bytes(seed);
        if !matches!(self.kind, Kind::Admin(_, KeyClass::Hardware)) {
            return Envelope::sign(purpose, payload, &[&key]).to_bytes();
        }
        let mut envelope = Envelope::sign(purpose, payload, &[]);
        let mut signature = vec![1, 0, 0, 0, 0];
        signature.extend(SigningKey::from_bytes(seed).sign(&sk_message(1, 0, &envelope.digest())).to_bytes());
        envelope.add_signature(KeyId { kind: KeyKind::SkEd25519, key: key.public_key() }, signature);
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
        Kind::Admin(..) | Kind::OrgOwner => order(taken, Action::AdminAdd { admin, name, role, keys }),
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

/// Registers the site under test to the org `acme`, makes `owner` an owner of that org, and waits for the link.
fn connect(taken: &mut Taken, relay: &Relay, owner: &Caller) -> Result<()> {
    order(taken, Action::RelayAdd { url: relay.url(), key: relay.key })?;
    taken.site.qb.ok(&["relay", "register", &relay.url(), "--org", "acme", "-y"])?;
    let door = relay.log_in(&taken.mira)?;
    let link = door.post("/v1/orgs/acme/invitations", br#"{"role":"owner"}"#)?.text("link");
    let join = json!({ "token": link.split('#').nth(1), "key": owner.admin.public_key() });
    ensure!(
        door.post("/v1/invitations", &serde_json::to_vec(&join)?)?.status == 200,
        "the invitation was refused"
    );
    eventually(SOON, "both relays have a link", || {
        let orgs: Value = door.get("/v1/orgs")?;
        ensure!(orgs[0]["sites"][0]["connected"] == true && taken.relay.is_linked(), "{orgs}");
        Ok(())
    })
}

fn check_all(taken: &mut Taken) -> Result<()> {
    let mut relay = Relay::open(&taken.site.dir.join("r"), 18_642, &Binaries::find()?)?;
    let admins = ROLES.into_iter().flat_map(|(role, _)| CLASSES.map(|class| Kind::Admin(role, class)));
    let kinds = [Kind::OrgOwner, Kind::Recovery, Kind::Removed, Kind::Stranger, Kind::OtherOrg]
        .into_iter()
        .chain(admins);
    let callers =
        kinds.zip(30..).map(|(kind, number)| Caller::new(kind, number)).collect::<Result<Vec<_>>>()?;
    callers.iter().try_for_each(|caller| introduce(taken, &relay, caller))?;
    connect(taken, &relay, &callers[0])?;
    let mut wrong = routes::mismatches(taken, &relay, &callers)?;
    let cases = orders::cases(taken, &callers)?;
    // Site and relay take turns: while they are connected, the relay would read all views after each intent.
    relay.kill();
    wrong.extend(orders::at_site(taken, &cases)?);
    taken.site.kill();
    relay.start()?;
    wrong.extend(orders::at_relay(taken, &relay, &cases)?);
    ensure!(wrong.is_empty(), "{} answers differ from docs/security.md:\n{}", wrong.len(), wrong.join("\n"));
    Ok(())
}

#[test]
fn t42_every_route_and_order_answers_every_caller_as_documented() {
    let mut taken = Taken::founded(142).expect("a site of one node");
    let result = check_all(&mut taken);
    taken.or_logs(result);
}
