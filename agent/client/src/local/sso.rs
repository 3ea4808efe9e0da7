//! The logins of `qb login`: one file of mode 0600 for each, in the folder `sso`, which release 0.2 does not read.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use qb_model::action::{Role, SsoFlow, SsoProvider};
use qb_model::dsse::{SecretKey, Signer as _};
use qb_model::sso::{Credential, Person};
use qb_model::{Millis, Name, PublicKey, SiteId};
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

use super::config::Paths;
use super::files;
use crate::error::Error;

/// The name by which `--key` selects the login.
pub const KEY_NAME: &str = "sso";
/// Longest file in bytes, enough for 10,000 sites.
const MAX: u64 = 1 << 20;

/// The client as which `qb` logs in at a provider. None of it is secret.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProviderClient {
    /// The provider's issuer URL.
    pub issuer: String,
    /// The client id.
    pub id: String,
    /// The secret that Google requires of desktop clients.
    pub secret: Option<String>,
    /// The scopes besides `openid`.
    pub scopes: Vec<String>,
    /// Further certificate authorities, as base64 DER.
    pub ca_certificates: Vec<String>,
    /// Whether owners chose the implicit flow for the portal, which `qb` follows at Okta's org server. It is not stored,
    /// since the door says it at each login.
    #[serde(skip)]
    pub prefers_implicit: bool,
}

impl ProviderClient {
    /// The one in a site's settings; none if they have no client for `qb`.
    pub fn of(provider: &SsoProvider) -> Option<Self> {
        Some(Self {
            issuer: provider.issuer.clone(),
            id: provider.cli_client.clone()?,
            secret: provider.cli_client_secret.clone(),
            scopes: provider.scopes.clone(),
            ca_certificates: provider.ca_certificates.clone(),
            prefers_implicit: provider.portal_flow == SsoFlow::Implicit,
        })
    }

    /// Whether both lead to the same server and to tokens for the same audience.
    pub fn is_same(&self, other: &Self) -> bool {
        (&self.issuer, &self.id, &self.ca_certificates) == (&other.issuer, &other.id, &other.ca_certificates)
    }
}

/// Who has logged in. It is only shown: sites decide by the token.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Identity {
    /// The name in intents.
    pub admin: Name,
    /// The name at the provider.
    pub username: String,
    /// The site's groups that the person is in.
    pub groups: Vec<Name>,
    /// The role; none for somebody who only has access to clusters.
    pub role: Option<Role>,
    /// When the login expires.
    pub expires_ms: Millis,
}

impl From<Person> for Identity {
    fn from(Person { admin, username, groups, role, expires, .. }: Person) -> Self {
        Self { admin, username, groups, role, expires_ms: expires }
    }
}

/// A login's key and token.
#[derive(Clone, Serialize, Deserialize)]
pub struct Secrets {
    /// The key's seed as base64url.
    seed: Zeroizing<String>,
    token: Zeroizing<String>,
    /// The only site at which it is valid; none for all that trust the provider.
    pub bound_to: Option<SiteId>,
}

impl Secrets {
    /// From a key's seed and the ID token that names the key.
    pub fn new(seed: &[u8; 32], token: Zeroizing<String>, bound_to: Option<SiteId>) -> Self {
        Self { seed: Zeroizing::new(URL_SAFE_NO_PAD.encode(seed)), token, bound_to }
    }

    /// The key and its credential.
    ///
    /// # Errors
    /// They do not belong together.
    pub fn open(&self) -> Result<(SecretKey, Credential), Error> {
        let open = || {
            let seed = Zeroizing::new(URL_SAFE_NO_PAD.decode(self.seed.as_str()).ok()?);
            let secret = SecretKey::from_bytes(seed.as_slice().try_into().ok()?);
            let credential = Credential::new(secret.public_key(), self.bound_to, &self.token).ok()?;
            Some((secret, credential))
        };
        open().ok_or_else(|| Error::refused("The stored login is damaged.").remedy("run qb login"))
    }
}

/// A stored login.
#[derive(Clone, Serialize, Deserialize)]
pub struct SsoLogin {
    /// 1.
    pub v: u8,
    /// The public key.
    pub key: PublicKey,
    /// When it was made.
    pub made_ms: Millis,
    /// Where it was made.
    pub provider: ProviderClient,
    /// Who logged in.
    pub identity: Identity,
    /// The sites for which this computer uses it.
    pub sites: BTreeSet<SiteId>,
    /// Its key and token.
    pub secrets: Secrets,
}

fn load(path: &Path) -> Result<SsoLogin, Error> {
    let login = serde_json::from_slice::<SsoLogin>(&Zeroizing::new(files::read_private(path, MAX)?)).ok();
    login.filter(|login| login.v == 1).ok_or_else(|| {
        Error::refused(format!("The login in {} is damaged.", path.display())).remedy("run qb login")
    })
}

/// All files of logins, each with its content or the reason why it is unusable.
pub fn list(paths: &Paths) -> Vec<(PathBuf, Result<SsoLogin, Error>)> {
    let files = std::fs::read_dir(paths.sso()).into_iter().flatten().flatten().map(|entry| entry.path());
    let files = BTreeSet::from_iter(files.filter(|path| path.extension().is_some_and(|end| end == "json")));
    files.into_iter().map(|path| (path.clone(), load(&path))).collect()
}

/// The newest login for a site, also if it has expired.
///
/// # Errors
/// There is none, but a file that cannot be read.
pub fn of_site(paths: &Paths, site: SiteId) -> Result<Option<SsoLogin>, Error> {
    let (mut found, mut failure) = (Vec::new(), None);
    for (_, login) in list(paths) {
        match login {
            Ok(login) => found.extend(login.sites.contains(&site).then_some(login)),
            Err(error) => failure = Some(error),
        }
    }
    match found.into_iter().max_by_key(|login| login.made_ms) {
        None => failure.map_or(Ok(None), Err),
        newest => Ok(newest),
    }
}

impl SsoLogin {
    /// Stores it in place of the older logins for its sites, and deletes unusable files.
    ///
    /// # Errors
    /// A file cannot be written or deleted.
    pub fn save(&self, paths: &Paths) -> Result<(), Error> {
        // The older ones are listed first, so that two logins at once cannot delete each other.
        let older = list(paths);
        self.write(&paths.sso().join(format!("{}.json", qb_model::words::fingerprint(&self.key.0))))?;
        for (path, login) in older {
            match login {
                Ok(old) if old.sites.is_disjoint(&self.sites) => {}
                Ok(old) if !old.sites.is_subset(&self.sites) => {
                    Self { sites: &old.sites - &self.sites, ..old }.write(&path)?;
                }
                _ => files::remove(&path)?,
            }
        }
        self.sites.iter().try_for_each(|site| paths.remove_credentials(*site))
    }

    fn write(&self, path: &Path) -> Result<(), Error> {
        files::write(path, &Zeroizing::new(serde_json::to_vec(self).map_err(Error::json)?), 0o600, false)
    }
}

/// Deletes the logins for a site, or all, with the certificates for clusters. Returns the deleted logins.
///
/// # Errors
/// A file cannot be deleted.
pub fn remove(paths: &Paths, site: Option<SiteId>) -> Result<Vec<SsoLogin>, Error> {
    let mut removed = Vec::new();
    for (path, login) in list(paths) {
        let login = login.ok();
        if login.as_ref().zip(site).is_some_and(|(login, site)| !login.sites.contains(&site)) {
            continue;
        }
        login.iter().flat_map(|login| &login.sites).try_for_each(|site| paths.remove_credentials(*site))?;
        files::remove(&path)?;
        removed.extend(login);
    }
    Ok(removed)
}
