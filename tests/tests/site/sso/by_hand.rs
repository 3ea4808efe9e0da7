//! Logins and signatures made by hand: what `qb` sends, and what it never would.

use anyhow::{Context as _, Result, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use qb_model::action::{Action, Role, SsoFlow, SsoGroup, SsoProvider};
use qb_model::document::{Document as _, Login};
use qb_model::dsse::{Purpose, Signer as _};
use qb_model::envelope::Envelope;
use qb_model::key::{KeyId, KeyKind};
use qb_model::sso::{self, Credential};
use qb_model::{Digest, NodeId, SiteId};
use qb_tests::http::Answer;
use qb_tests::oidc::{CLI_CLIENT, PORTAL_CLIENT, Provider};
use qb_tests::relay::Door;
use qb_tests::signing::{Signatory, now};
use qb_tests::views::Head;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

/// The provider as both sites trust it.
pub(super) fn trusted(provider: &Provider, machines: Vec<NodeId>) -> Result<SsoProvider> {
    let group = |name: &str, role| {
        anyhow::Ok(SsoGroup { name: name.parse()?, claim: "groups".into(), value: name.into(), role })
    };
    Ok(SsoProvider {
        issuer: provider.issuer().to_owned(),
        cli_client: Some(CLI_CLIENT.into()),
        cli_client_secret: None,
        portal_client: Some(PORTAL_CLIENT.into()),
        portal_flow: SsoFlow::Code,
        scopes: Vec::new(),
        username_claim: "email".into(),
        valid_for_s: None,
        groups: vec![
            group("ops", Some(Role::Operator))?,
            group("shop-devs", None)?,
            group("support", Some(Role::Viewer))?,
        ],
        machines,
        ca_certificates: Vec::new(),
    })
}

/// A key with a token, which need not fit it.
pub(super) struct Holder {
    pub(super) signer: Signatory,
    /// The site that its signatures say the token is for.
    pub(super) site: SiteId,
    pub(super) token: String,
}

impl Holder {
    /// Ana with a new key, and a token of the provider whose claims `change` has altered.
    pub(super) fn minted(provider: &Provider, site: SiteId, change: impl FnOnce(&mut Value)) -> Result<Self> {
        Self::minted_for("ana", provider, site, change)
    }

    /// The same for any member of the group `ops`.
    pub(super) fn minted_for(
        account: &str,
        provider: &Provider,
        site: SiteId,
        change: impl FnOnce(&mut Value),
    ) -> Result<Self> {
        let mut signer = Signatory::fresh(account)?;
        let mut claims =
            provider.claims(account, &["ops"], CLI_CLIENT, &sso::nonce(&signer.public_key(), Some(site)));
        let honest = Credential::new(signer.public_key(), Some(site), &provider.mint(&claims)?)?;
        let keys = sso::parse_jwks(&provider.jwks()?)?;
        signer.admin = trusted(provider, Vec::new())?.person(&keys, &honest, now())?.admin;
        change(&mut claims);
        Ok(Self { signer, site, token: provider.mint(&claims)? })
    }

    /// Ana as the portal's page logs her in, by the implicit flow.
    pub(super) fn of_portal(provider: &Provider, site: SiteId, origin: &str) -> Result<Self> {
        let holder = Self::minted(provider, site, |_| {})?;
        provider.allow_portal(origin)?;
        let url = format!(
            "{}/auth?client_id={PORTAL_CLIENT}&response_type=id_token&scope=openid&redirect_uri={origin}/sso&nonce={}",
            provider.issuer(),
            holder.nonce()
        );
        let back = provider.redirect(&url, "ana")?;
        let token = back.split_once("id_token=").and_then(|(_, rest)| rest.split('&').next());
        Ok(Self { token: token.context("the provider sent no token")?.to_owned(), ..holder })
    }

    pub(super) fn nonce(&self) -> String {
        sso::nonce(&self.signer.public_key(), Some(self.site))
    }

    /// Signs without the checks of [`Credential`].
    pub(super) fn sign(&self, mut envelope: Envelope) -> Vec<u8> {
        let proof = [&self.site.0.0[..], self.token.as_bytes()].concat();
        let message = [&envelope.digest().0[..], &Sha256::digest(&proof)[..]].concat();
        let signature = self.signer.key().sign(Purpose::SsoSignature, &message);
        let id = KeyId { kind: KeyKind::Sso, key: self.signer.public_key() };
        envelope.add_signature(id, [&signature[..], &proof].concat());
        envelope.to_bytes()
    }

    pub(super) fn order(&self, site: SiteId, head: &Head, action: Action) -> Result<Vec<u8>> {
        Ok(self.sign(self.signer.intent(site, head, action)?.sign(&[])?))
    }

    /// The answer to a new challenge of the door at `origin`.
    pub(super) fn login(&self, door: &Door, origin: &str) -> Result<Vec<u8>> {
        let challenge: Value = door.get("/v1/login")?;
        let login = Login {
            origin: origin.to_owned(),
            server_key: challenge["server_key"].as_str().context("no key")?.parse()?,
            nonce: challenge["nonce"].as_str().context("no challenge")?.parse()?,
            issued_ms: now(),
            expires_ms: now().plus(60_000),
            session_key: Signatory::fresh("session")?.public_key(),
        };
        Ok(self.sign(login.sign(&[])))
    }

    /// The door with a session.
    pub(super) fn enter(&self, door: &Door, origin: &str) -> Result<Door> {
        let answer = door.post("/v1/login", &self.login(door, origin)?)?;
        ensure!(answer.status == 200, "no login at {origin}: {}", answer.json());
        Ok(door.clone().with_token(answer.text("token")))
    }
}

/// Logins that no door may accept, each with the code that a site refuses their orders with.
pub(super) fn invalid(
    provider: &Provider,
    site: SiteId,
) -> Result<Vec<(&'static str, Holder, &'static str)>> {
    let with = |claim: &str, value: Value| Holder::minted(provider, site, |claims| claims[claim] = value);
    let honest = || Holder::minted(provider, site, |_| {});
    let claims_of = |holder: &Holder| provider.claims("ana", &["ops"], CLI_CLIENT, &holder.nonce());
    let yesterday = now().0 / 1_000 - 25 * 3_600;
    let expired = Holder::minted(provider, site, |claims| {
        (claims["iat"], claims["exp"]) = (json!(yesterday), json!(yesterday + 3_600));
    })?;
    let elsewhere = || Holder::minted(provider, SiteId(Digest([7; 32])), |_| {});
    let mut forged = honest()?;
    forged.token = provider.forge(&claims_of(&forged))?;
    let encode = |part: &Value| URL_SAFE_NO_PAD.encode(part.to_string());
    let mut unsigned = honest()?;
    unsigned.token = format!("{}.{}.", encode(&json!({"alg": "none"})), encode(&claims_of(&unsigned)));
    let mut promoted = with("groups", json!(["support"]))?;
    let parts = Vec::from_iter(promoted.token.split('.'));
    promoted.token = [parts[0], &encode(&claims_of(&promoted)), parts[2]].join(".");
    Ok(vec![
        ("expired", expired, "sso_expired"),
        ("for another audience", with("aud", json!("wiki"))?, "sso_audience"),
        ("of another issuer", with("iss", json!("https://login.example"))?, "sso_provider"),
        ("for another site", elsewhere()?, "sso_site"),
        ("for another site, and said to be for this one", Holder { site, ..elsewhere()? }, "unsigned"),
        ("replayed with another key", Holder { token: honest()?.token, ..honest()? }, "unsigned"),
        ("without a nonce", with("nonce", Value::Null)?, "unsigned"),
        ("of a person in no group", with("groups", json!(["owner", "admins"]))?, "sso_no_group"),
        ("signed by another key", forged, "sso_signature"),
        ("with a group written in", promoted, "sso_signature"),
        ("not signed", unsigned, "sso_token"),
    ])
}

/// `done`, or the code with which an order was refused or rejected.
pub(super) fn outcome(answer: &Answer) -> String {
    ["type", "reason", "state"]
        .map(|member| answer.text(member))
        .into_iter()
        .find(|text| !text.is_empty())
        .unwrap_or_default()
}
