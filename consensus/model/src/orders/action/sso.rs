//! Orders about single sign-on: the OpenID provider that a site trusts, its keys, and the roles of its groups.

use std::collections::BTreeSet;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use crate::orders::action::{COMPACT_LEVEL, Role};
use crate::orders::registry::prelude::*;
use crate::orders::sentence::role_word;
use crate::orders::sso::{GROUP_PREFIX, example, is_person};

orders! {
    /// Trusts an OpenID provider for single sign-on, in place of the present one.
    "sso.set" => SsoSet {
        /// The provider, and the roles of its groups.
        provider: SsoProvider,
        /// The provider's signing keys. Empty keeps the present keys of the same issuer.
        keys: Vec<SsoKey> = range(0, SSO_KEYS),
    }
    rights: TRUST.since(3),
    example: {
        "keys": [example::key(1)],
        "provider": {
            "ca_certificates": [], "cli_client": "qb-cli", "cli_client_secret": null,
            "groups": [{"claim": "groups", "name": "ops", "role": "operator", "value": "k8s-ops"}],
            "issuer": "https://login.example", "machines": [], "portal_client": "qb-portal", "portal_flow": "code",
            "scopes": ["email"], "username_claim": "email", "valid_for_s": 28_800
        }
    },
    sentence: |_| sentence(provider),
    validate: provider.validate().and_then(|()| validate_keys(keys)),
    trust: |trust, with| trust.sso_set(provider, keys, with.log_time).map(|()| None),

    /// Replaces the signing keys of the OpenID provider. A majority of the machines that `sso.set` names may sign it, too.
    "sso.keys" => SsoKeys {
        /// The provider's issuer URL.
        issuer: String = range(1, URL_BYTES),
        /// All keys that count from now on.
        keys: Vec<SsoKey> = range(1, SSO_KEYS),
    }
    rights: TRUST.since(3),
    example: {"issuer": "https://login.example", "keys": [example::key(2)]},
    sentence: "replace the signing keys of the identity provider {issuer}",
    validate: validate_keys(keys),
    trust: |trust, _| trust.sso_keys(issuer, keys).map(|()| None),

    /// Like `sso.keys`, but the trust log drops it once no order rests on it. The machines that `sso.set` names sign it.
    "sso.rotate" => SsoRotate {
        /// The provider's issuer URL.
        issuer: String = range(1, URL_BYTES),
        /// All keys that count from now on.
        keys: Vec<SsoKey> = range(1, SSO_KEYS),
    }
    rights: TRUST.since(COMPACT_LEVEL),
    example: {"issuer": "https://login.example", "keys": [example::key(2)]},
    sentence: "take over the rotated signing keys of the identity provider {issuer}",
    validate: validate_keys(keys),
    trust: |trust, _| trust.sso_keys(issuer, keys).map(|()| None),

    /// Ends all logins that a person has by single sign-on. Only the provider can keep them from logging in again.
    "sso.revoke" => SsoRevoke {
        /// The person, as their intents name them.
        person: Name,
        /// Keys of their logins that are in wrong hands. Unfinished orders that these signed are held.
        compromised: Vec<PublicKey> = set(0, 64),
    }
    rights: TRUST.removal().urgent().since(3),
    example: {"compromised": [example_key(41)], "person": "sso-ana-q3v7k2m5xa"},
    sentence: "end all logins of {person}, and hold the unfinished orders signed with {compromised}",
    if_empty(compromised): "end all logins of {person}",
    validate: ensure(is_person(person), "person", "is not the name of a person who logs in by single sign-on"),
    trust: |trust, with| {
        trust.sso_revoke(person, compromised, with.log_time);
        Ok(None)
    },

    /// Stops trusting the OpenID provider. Its logins and the grants to its groups end.
    "sso.remove" => SsoRemove {
        /// The provider's issuer URL.
        issuer: String = range(1, URL_BYTES),
    }
    rights: TRUST.removal().urgent().since(3),
    example: {"issuer": "https://login.example"},
    sentence: "stop trusting the identity provider {issuer}",
    trust: |trust, _| trust.sso_remove(issuer).map(|()| None),
}

payload! {
    /// An OpenID provider, as the owners of a site trust it.
    pub struct SsoProvider {
        /// The issuer URL, exactly as in its tokens.
        issuer: String,
        /// The id of the client for `qb login`, which must allow loopback redirects only. Its logins have class `cli`.
        #[serde(deserialize_with = "required_nullable")]
        cli_client: Option<String> = range(1, 256),
        /// What Google calls the secret of a desktop client. Anybody can read it.
        #[serde(deserialize_with = "required_nullable")]
        cli_client_secret: Option<String> = range(1, 256),
        /// The id of the client for the portal. Its logins have class `browser`.
        #[serde(deserialize_with = "required_nullable")]
        portal_client: Option<String> = range(1, 256),
        /// How the portal gets its token.
        portal_flow: SsoFlow,
        /// The scopes to ask for besides `openid`.
        scopes: Vec<String> = range(0, 8).each(1, 128),
        /// The claim that has a person's user name, such as `email`.
        username_claim: String = range(1, 128),
        /// Seconds for which a login lasts after its token was issued; null for as long as the token itself, up to a day.
        #[serde(deserialize_with = "required_nullable")]
        valid_for_s: Option<u32> = range(60, 86_400),
        /// The groups whose members may log in, sorted by name.
        groups: Vec<SsoGroup> = set(0, SSO_GROUPS),
        /// The machines that fetch the provider's keys. A majority of them must agree. Empty if owners pin the keys.
        machines: Vec<NodeId> = set(0, 7),
        /// Certificate authorities of the provider besides the public ones, each as base64 of its DER form.
        ca_certificates: Vec<String> = range(0, 2).each(1, 4096),
    }

    /// A group of the provider's people.
    pub struct SsoGroup {
        /// Its name at the site. Grants name it as the admin `group-NAME`.
        name: Name,
        /// The claim that lists a person's groups, such as `groups`, `roles` or `hd`.
        claim: String = range(1, 128),
        /// The group, exactly as that claim has it.
        value: String = range(1, 256),
        /// The role of its members, never `owner`; null if they get only the group's grants in clusters.
        #[serde(deserialize_with = "required_nullable")]
        role: Option<Role>,
    }

    /// A public key with which an OpenID provider signs its tokens.
    pub struct SsoKey {
        /// Its `kid`; empty if it has none.
        id: String = range(0, 128),
        /// How it signs.
        algorithm: SsoAlgorithm,
        /// As base64url: the RSA modulus, whose exponent is 65537; or x and y of the P-256 point.
        key: String = range(1, 700),
    }

    /// The algorithm of a provider's key.
    pub enum SsoAlgorithm {
        /// RSA with PKCS #1 v1.5 and SHA-256, of 2,048 to 4,096 bits.
        #[serde(rename = "RS256")]
        Rs256,
        /// ECDSA with P-256 and SHA-256.
        #[serde(rename = "ES256")]
        Es256,
    }

    /// How a page gets its token from the provider.
    #[serde(rename_all = "kebab-case")]
    pub enum SsoFlow {
        /// An authorization code with PKCE.
        Code,
        /// `response_type=id_token`, for providers that exchange a page's code only with a client secret.
        Implicit,
    }
}

impl SsoProvider {
    fn validate(&self) -> Result<(), ValueError> {
        validate::url("issuer", &self.issuer)?;
        let has_client = self.cli_client.is_some() || self.portal_client.is_some();
        ensure(has_client, "cli_client", "and portal_client are both missing: give at least one")?;
        let rule = "must differ from cli_client, or a web page could sign with the rights of `qb`";
        ensure(self.cli_client != self.portal_client, "portal_client", rule)?;
        let is_used = self.cli_client_secret.is_none() || self.cli_client.is_some();
        ensure(is_used, "cli_client_secret", "needs a cli_client")?;
        let is_word = |scope: &String| scope.bytes().all(|c| c.is_ascii_graphic());
        ensure(self.scopes.iter().all(is_word), "scopes", "must each be one word of ASCII")?;
        let is_base64 = |text: &String| STANDARD.decode(text).is_ok();
        ensure(self.ca_certificates.iter().all(is_base64), "ca_certificates", "must each be base64")?;
        self.machines.iter().try_for_each(|node| validate::key("machines:", &node.public_key()))?;
        self.groups.iter().try_for_each(|group| {
            let rule = "is owner, which single sign-on never gives: add owners with `qb admin add`";
            ensure(group.role != Some(Role::Owner), "groups.role", rule)?;
            validate::text("groups.name", group.name.as_str(), 1, 63 - GROUP_PREFIX.len())
        })
    }
}

fn validate_keys(keys: &[SsoKey]) -> Result<(), ValueError> {
    let rule = "holds a key that is neither RSA with 2,048 to 4,096 bits nor a point of P-256";
    ensure(keys.iter().all(SsoKey::is_valid), "keys", rule)?;
    let distinct = BTreeSet::from_iter(keys.iter().map(|one| (&one.id, &one.key)));
    ensure(distinct.len() == keys.len(), "keys", "holds a key twice")
}

/// Names every group, since each may make people root on the site's machines.
fn sentence(provider: &SsoProvider) -> String {
    let group =
        |group: &SsoGroup| format!("{} ({})", group.name, group.role.map_or("grants only", role_word));
    let groups = match provider.groups.as_slice() {
        [] => "no group".to_owned(),
        all => format!("group{} {}", plural(all.len()), Vec::from_iter(all.iter().map(group)).join(", ")),
    };
    format!("trust the identity provider {} for {groups}", provider.issuer)
}
