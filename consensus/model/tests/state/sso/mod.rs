//! Single sign-on: which tokens count, what their people may sign, and who may replace the provider's keys.

mod aging;
mod dropping;
mod golden;
mod keys;
mod people;
mod settings;
mod tokens;

use qb_model::action::{Action, Role, SsoFlow, SsoGroup, SsoKey, SsoProvider};
use qb_model::audit::verify_chain;
use qb_model::chain::AuditRecord;
use qb_model::command::Command;
use qb_model::dsse::Purpose;
use qb_model::envelope::Envelope;
use qb_model::ids::{Millis, Name, SiteId};
use qb_model::intent::Intent;
use qb_model::judge::Verdict;
use qb_model::outcome::Outcome;
use qb_model::proofs::verified::VerifiedSite;
use qb_model::sso::{Credential, MACHINES, example, nonce};
use qb_model::state::{Applied, SiteState};
use serde_json::{Value, json};

use crate::support::site::{Site, sorted};
use crate::support::{OLGA, charter, key, name, public, rejection, sign};

const ISSUER: &str = "https://login.example";
/// The machines that fetch the provider's keys.
const FETCHERS: [u8; 3] = [101, 102, 103];
/// The seed of the provider's first key.
const SIGNING: u8 = 1;
/// Seeds of the keys of logins.
const ANA: u8 = 61;
const VIC: u8 = 62;
const DEV: u8 = 63;

fn group(called: &str, claim: &str, value: &str, role: Option<Role>) -> SsoGroup {
    SsoGroup { name: name(called), claim: claim.into(), value: value.into(), role }
}

fn provider() -> SsoProvider {
    SsoProvider {
        issuer: ISSUER.into(),
        cli_client: Some("qb-cli".into()),
        cli_client_secret: None,
        portal_client: Some("qb-portal".into()),
        portal_flow: SsoFlow::Code,
        scopes: vec!["email".into()],
        username_claim: "email".into(),
        valid_for_s: Some(8 * 3_600),
        groups: vec![
            group("boss", "email", "boss@example.com", Some(Role::Operator)),
            group("devs", "groups", "shop-devs", None),
            group("ops", "groups", "k8s-ops", Some(Role::Operator)),
            group("support", "groups", "support", Some(Role::Viewer)),
        ],
        machines: sorted(&FETCHERS),
        ca_certificates: vec![],
    }
}

fn set(change: impl FnOnce(&mut SsoProvider)) -> Action {
    let mut provider = provider();
    change(&mut provider);
    Action::SsoSet { provider, keys: vec![] }
}

fn new_keys(keys: Vec<SsoKey>) -> Action {
    Action::SsoKeys { issuer: ISSUER.into(), keys }
}

fn trusting(mut site: Site) -> Site {
    site.propose(Command::Level(qb_model::limits::FEATURE_LEVEL));
    site.must("olga", Action::SsoSet { provider: provider(), keys: vec![example::key(SIGNING)] }, &[OLGA]);
    site
}

fn site() -> Site {
    trusting(Site::with_pool(3))
}

fn claims(user: &str, group: &str, seed: u8, site: Option<SiteId>, now: Millis) -> Value {
    json!({
        "iss": ISSUER, "sub": format!("id-{user}"), "aud": "qb-cli", "iat": now.0 / 1_000, "exp": now.0 / 1_000 + 300,
        "nonce": nonce(&public(seed), site), "email": format!("{user}@example.com"), "groups": ["all", group],
    })
}

/// Claims with these members replaced; null removes one.
fn with(mut claims: Value, changes: &Value) -> Value {
    let members = claims.as_object_mut().unwrap();
    members.extend(changes.as_object().unwrap().clone());
    members.retain(|_, value| !value.is_null());
    claims
}

struct Login {
    seed: u8,
    admin: Name,
    credential: Credential,
}

impl Login {
    fn new(site: &Site, user: &str, group: &str, seed: u8) -> Self {
        Self::of(site, seed, &example::token(SIGNING, &claims(user, group, seed, None, site.now)))
    }

    fn of(site: &Site, seed: u8, token: &str) -> Self {
        let credential = Credential::new(public(seed), None, token).unwrap();
        Self { seed, admin: site.state.trust().sso_person(&credential, site.now).unwrap().admin, credential }
    }

    fn sign(&self, purpose: Purpose, payload: Vec<u8>) -> Envelope {
        let mut envelope = Envelope::sign(purpose, payload, &[]);
        self.credential.sign(&mut envelope, &key(self.seed));
        envelope
    }

    fn signed(&self, site: &mut Site, action: Action) -> (Intent, Envelope) {
        let intent = site.intent(self.admin.as_str(), action);
        let envelope = self.sign(Purpose::Intent, intent.to_payload());
        (intent, envelope)
    }

    fn order(&self, site: &mut Site, action: Action) -> String {
        let (_, envelope) = self.signed(site, action);
        send(site, &envelope)
    }
}

/// `ok`, `pending`, `duplicate`, the code of a rejection, or `refused` and the code of a refusal, which leaves no trace.
fn send(site: &mut Site, envelope: &Envelope) -> String {
    let command = Command::Intent(envelope.to_bytes());
    if let Verdict::Refused(refusal) = site.state.judge(&envelope.to_bytes()) {
        site.ignored(command);
        return format!("refused {}", refusal.code());
    }
    match site.propose(command) {
        Applied::Intent { outcome: Outcome::Accepted { .. }, .. } => "ok".into(),
        Applied::Intent { outcome: Outcome::Duplicate { .. }, .. } => "duplicate".into(),
        Applied::Intent { outcome, .. } => rejection(&outcome).unwrap_or("pending").into(),
        other => panic!("{other:?}"),
    }
}

fn by_machines(site: &mut Site, action: Action, seeds: &[u8]) -> String {
    let intent = site.intent(MACHINES, action);
    send(site, &sign(&intent, seeds))
}

fn records(site: &Site) -> Vec<AuditRecord> {
    site.state.audit().iter().map(|record| (**record).clone()).collect()
}

/// An auditor, a signer and a new replica all accept the site's history.
fn assert_verifiable(site: &Site) {
    verify_chain(site.id(), &charter(), &records(site)).unwrap();
    super::verified::follow(&mut VerifiedSite::new(&charter()), &site.state);
    assert!(SiteState::from_snapshot(&site.state.to_snapshot(), &site.state).unwrap() == site.state);
}
