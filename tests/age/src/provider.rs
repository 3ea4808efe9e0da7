//! Single sign-on: a provider that rotates its keys, the machines that fetch them, and the people who log in there.

use anyhow::{Context as _, Result};
use qb_model::Name;
use qb_model::action::{Action, Role, SsoFlow, SsoGroup, SsoKey, SsoProvider};
use qb_model::command::Command;
use qb_model::dsse::{Purpose, Signer};
use qb_model::envelope::Envelope;
use qb_model::sso::{Credential, MACHINES, example, nonce};
use serde_json::json;

use crate::calendar::Day;
use crate::chance::Key;
use crate::replica::Replica;
use crate::staff::Person;

/// No agent asks it: the site's last order names no machine that fetches keys.
const ISSUER: &str = "https://login.invalid";
/// The machines at the first so many places fetch the keys.
pub(crate) const FETCHERS: usize = 3;

/// The provider.
pub(crate) struct Provider {
    /// The seed of its signing key.
    signing: u8,
    /// That key and the one before.
    keys: Vec<SsoKey>,
    /// User name and admin id of each person.
    pub(crate) people: Vec<(String, Name)>,
}

impl Provider {
    /// Has the site trust a provider with so many people.
    pub(crate) fn new(site: &mut Replica, owner: &Person, people: usize) -> Result<Self> {
        let mut provider = Self { signing: 0, keys: vec![example::key(0)], people: Vec::new() };
        provider.set(site, owner, FETCHERS)?;
        for _ in 0..people {
            let person = provider.hire(site)?;
            provider.people.push(person);
        }
        Ok(provider)
    }

    /// Names the first so many machines as those that fetch the keys.
    pub(crate) fn set(&self, site: &mut Replica, owner: &Person, fetchers: usize) -> Result<()> {
        let mut machines = Vec::from_iter(site.machines.iter().take(fetchers).map(|it| it.key.node()));
        machines.sort();
        let role = Some(Role::Operator);
        let provider = SsoProvider {
            issuer: ISSUER.into(),
            cli_client: Some("qb-cli".into()),
            cli_client_secret: None,
            portal_client: None,
            portal_flow: SsoFlow::Code,
            scopes: vec!["email".into()],
            username_claim: "email".into(),
            valid_for_s: Some(8 * 3_600),
            groups: vec![SsoGroup {
                name: "staff".parse()?,
                claim: "groups".into(),
                value: "staff".into(),
                role,
            }],
            machines,
            ca_certificates: Vec::new(),
        };
        site.order(owner, Action::SsoSet { provider, keys: self.keys.clone() })
    }

    /// Makes a new signing key, and has a majority of the fetching machines put it into the site.
    pub(crate) fn rotate(&mut self, site: &mut Replica) -> Result<()> {
        self.signing = self.signing.wrapping_add(1);
        self.keys = vec![example::key(self.signing), self.keys[0].clone()];
        let action = Action::SsoRotate { issuer: ISSUER.into(), keys: self.keys.clone() };
        let intent = site.intent(&MACHINES.parse()?, action)?;
        let majority = site.machines.iter().take(FETCHERS / 2 + 1);
        let envelope = intent.sign(&Vec::from_iter(majority.map(|it| &*it.key.secret as &dyn Signer)))?;
        site.apply(&Command::Intent(envelope.to_bytes())).context("a rotation of the provider's keys")
    }

    fn log_in(&self, site: &mut Replica, user: &str) -> Result<(Key, Credential)> {
        let (key, seconds) = (site.chance.key(), site.state.log_time().0 / 1_000);
        let claims = json!({
            "iss": ISSUER, "sub": user, "aud": "qb-cli", "iat": seconds, "exp": seconds + 300,
            "nonce": nonce(&key.public(), None), "email": format!("{user}@example.com"), "groups": ["staff"],
        });
        let credential = Credential::new(key.public(), None, &example::token(self.signing, &claims))?;
        Ok((key, credential))
    }

    fn hire(&self, site: &mut Replica) -> Result<(String, Name)> {
        let user = format!("u{}", site.chance.below(1_000_000));
        let (_, credential) = self.log_in(site, &user)?;
        let person =
            site.state.trust().sso_person(&credential, site.state.log_time()).context("a first login")?;
        Ok((user, person.admin))
    }

    /// Replaces those who leave today, after 900 days.
    pub(crate) fn replace_people(&mut self, site: &mut Replica, owner: &Person, day: Day) -> Result<()> {
        for place in 0..self.people.len() {
            if day.is_due(site.calendar.every(900, 20 + 73 * place as u64)) {
                let new = self.hire(site)?;
                let (_, person) = std::mem::replace(&mut self.people[place], new);
                site.order(owner, Action::SsoRevoke { person, compromised: Vec::new() })?;
            }
        }
        Ok(())
    }

    /// Somebody logs in, and signs an order with that login.
    pub(crate) fn order(&self, site: &mut Replica, action: Action) -> Result<()> {
        let (user, admin) = &self.people[site.chance.below(self.people.len())];
        let (key, credential) = self.log_in(site, user)?;
        let mut envelope = Envelope::sign(Purpose::Intent, site.intent(admin, action)?.to_payload(), &[]);
        credential.sign(&mut envelope, &*key.secret);
        site.apply(&Command::Intent(envelope.to_bytes())).context("an order by single sign-on")
    }
}
