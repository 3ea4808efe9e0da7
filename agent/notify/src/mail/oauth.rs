//! Access tokens for SMTP at Microsoft 365 and Google: the credentials that their consoles hand out, the request for a
//! token, and a cache of tokens in memory.

use std::collections::BTreeMap;
use std::io::{self, Error};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use qb_fetch::reqwest::Url;
use rustls::SignatureScheme;
use rustls::pki_types::PrivateKeyDer;
use rustls::pki_types::pem::PemObject as _;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

use crate::answer::{self, Answer};
use crate::error::{SecretError, SendError};

const MICROSOFT_AUTHORITY: &str = "https://login.microsoftonline.com";
const MICROSOFT_SCOPE: &str = "https://outlook.office365.com/.default";
const GOOGLE_TOKEN_URL: &str = "https://oauth2.googleapis.com/token";
const GOOGLE_SCOPE: &str = "https://mail.google.com/";
/// The life of an assertion, and of a token whose server names none. Google accepts no longer assertion.
const LIFE_SECONDS: u64 = 3_600;
/// Most tokens in the cache. A relay has the channels of many sites.
const CACHED: usize = 4_096;

const REMEDY: &str = "give the tenant id, client id and client secret of an application of Microsoft Entra, or the JSON \
                      key of a Google service account";

/// Microsoft's numbers for errors, which follow `AADSTS`, and what they mean.
const MICROSOFT_CAUSES: [(u32, &str); 7] = [
    (7000215, "the client secret is wrong: give the secret's Value, not its Secret ID"),
    (7000222, "the client secret has expired: create a new one, and add the channel again"),
    (700016, "the tenant has no application with this client id: check both ids"),
    (90002, "the tenant does not exist: check the tenant id"),
    (900023, "the tenant id is invalid: give the Directory (tenant) ID"),
    (500011, "the tenant has no Exchange Online: check its licence and the scope"),
    (53003, "a Conditional Access policy blocks the application: allow this site's address"),
];
/// What the error of another token server contains, and what that means. The first match counts.
const CAUSES: [(&str, &str); 8] = [
    (
        "unauthorized_client",
        "the client may not send mail: for a service account, add domain-wide delegation with the scope https://mail.google.com/",
    ),
    (
        "Invalid JWT Signature",
        "the service account's key was deleted or disabled: create a new one, and add the channel again",
    ),
    ("Invalid JWT", "it refuses the time of the request: correct this machine's clock"),
    ("Invalid email or User ID", "the sender is not a user of the Workspace: name one with --sender"),
    ("account not found", "the service account does not exist: create one, and add the channel again"),
    ("invalid_grant", "the grant has expired or was revoked: authorize again, and add the channel again"),
    ("invalid_client", "the client id or its secret is wrong: check both"),
    ("invalid_scope", "it refuses the scope: check the scope in the credentials"),
];

/// Tokens, and when each is to be renewed, by the digest of the credentials and the mailbox.
type Tokens = BTreeMap<[u8; 32], (String, Instant)>;

fn cache() -> MutexGuard<'static, Tokens> {
    static TOKENS: Mutex<Tokens> = Mutex::new(BTreeMap::new());
    TOKENS.lock().unwrap_or_else(PoisonError::into_inner)
}

/// What is exchanged for a token.
enum Grant {
    /// An application of Microsoft Entra.
    Application { id: String, secret: String },
    /// A service account of Google, which acts for the sender.
    ServiceAccount { email: String, key_id: Option<String>, key: Box<dyn rustls::sign::Signer> },
    /// A user's consent at Google.
    RefreshToken { id: String, secret: String, token: String },
}

/// Credentials for OAuth.
pub(crate) struct Credentials {
    grant: Grant,
    scope: String,
    /// Where tokens come from.
    pub(crate) url: Url,
    digest: [u8; 32],
}

/// Checks credentials in JSON, and returns them on one line: older agents would send two lines as user and password.
pub(crate) fn compact(json: &str) -> Result<String, SecretError> {
    Credentials::parse(json)?;
    Ok(parse_json(json)?.to_string())
}

fn parse_json(text: &str) -> Result<Value, SecretError> {
    serde_json::from_str(text).map_err(|error| SecretError::new(error.line(), "is not valid JSON", REMEDY))
}

fn signer(pem: &str) -> Option<Box<dyn rustls::sign::Signer>> {
    let key = PrivateKeyDer::from_pem_slice(pem.as_bytes()).ok()?;
    rustls::crypto::ring::sign::any_supported_type(&key)
        .ok()?
        .choose_scheme(&[SignatureScheme::RSA_PKCS1_SHA256])
}

impl Credentials {
    /// Reads the JSON of Google's console and tools, or of `az ad sp create-for-rbac` in either of its forms.
    pub(crate) fn parse(text: &str) -> Result<Self, SecretError> {
        let json = parse_json(text)?;
        let wrong = |why: &str| SecretError::new(None, why, REMEDY);
        let optional = |names: &[&str]| {
            let value = names.iter().find_map(|name| json[name].as_str());
            value.map(str::trim).filter(|value| !value.is_empty()).map(str::to_owned)
        };
        let required = |names: &[&str]| optional(names).ok_or_else(|| wrong(&format!("lacks {}", names[0])));
        let id = || required(&["client_id", "clientId", "appId"]);
        let secret = || required(&["client_secret", "clientSecret", "password"]);
        let tenant = ["tenant_id", "tenantId", "tenant"];
        let google_url = || optional(&["token_uri"]).unwrap_or_else(|| GOOGLE_TOKEN_URL.to_owned());
        let (grant, url, scope) = if json["installed"].is_object() || json["web"].is_object() {
            return Err(wrong("describes an OAuth client of Google, and has no refresh token"));
        } else if json["type"] == "service_account" {
            let key =
                signer(&required(&["private_key"])?).ok_or_else(|| wrong("has an invalid private_key"))?;
            let (email, key_id) = (required(&["client_email"])?, optional(&["private_key_id"]));
            (Grant::ServiceAccount { email, key_id, key }, google_url(), GOOGLE_SCOPE)
        } else if let Some(token) = optional(&["refresh_token"]) {
            if optional(&tenant).is_some() {
                return Err(wrong("has a refresh token of Microsoft, which would expire"));
            }
            (Grant::RefreshToken { id: id()?, secret: secret()?, token }, google_url(), GOOGLE_SCOPE)
        } else {
            let tenant = required(&tenant)?;
            if !tenant.chars().all(|c| c.is_ascii_alphanumeric() || ".-".contains(c)) {
                return Err(wrong("has a tenant that is neither an id nor a domain"));
            }
            let host = optional(&["authority_host", "activeDirectoryEndpointUrl"]);
            let host = host.as_deref().unwrap_or(MICROSOFT_AUTHORITY).trim_end_matches('/');
            let scheme = if host.contains("://") { "" } else { "https://" };
            let url = format!("{scheme}{host}/{tenant}/oauth2/v2.0/token");
            (Grant::Application { id: id()?, secret: secret()? }, url, MICROSOFT_SCOPE)
        };
        let url = Url::parse(&url).ok().filter(|url| url.scheme() == "https");
        Ok(Self {
            grant,
            url: url.ok_or_else(|| wrong("names a token server without https://"))?,
            scope: optional(&["scope"]).unwrap_or_else(|| scope.to_owned()),
            digest: Sha256::digest(text).into(),
        })
    }

    /// What helps if the mail server refuses a new token.
    pub(super) fn remedy(&self) -> &'static str {
        match self.grant {
            Grant::Application { .. } => {
                "the application needs SMTP.SendAsApp with admin consent, New-ServicePrincipal, and Add-MailboxPermission for the sender"
            }
            _ => "the credentials must be those of the sender, with the scope https://mail.google.com/",
        }
    }

    fn key(&self, user: &str) -> [u8; 32] {
        Sha256::new().chain_update(self.digest).chain_update(user).finalize().into()
    }

    /// The token for a mailbox, if there is one that is not due for renewal.
    pub(super) fn cached(&self, user: &str) -> Option<String> {
        let mut tokens = cache();
        tokens.retain(|_, (_, renew_at)| Instant::now() < *renew_at);
        tokens.get(&self.key(user)).map(|(token, _)| token.clone())
    }

    /// Drops the token for a mailbox, after the mail server has refused it.
    pub(super) fn forget(&self, user: &str) {
        cache().remove(&self.key(user));
    }

    /// Requests a token for a mailbox, and keeps it for three quarters of its life. `trust` is PEM.
    pub(super) async fn fetch(&self, user: &str, trust: &str) -> Result<String, SendError> {
        let host = self.url.host_str().unwrap_or_default();
        let failed = |error: SendError| error.reworded(|why| format!("no OAuth token from {host}: {why}"));
        let request = qb_fetch::client(trust).map_err(Error::other)?.post(self.url.clone());
        let request =
            request.header("content-type", "application/x-www-form-urlencoded").body(self.form(user)?);
        let answer = answer::send(request).await.map_err(|error| failed(error.into()))?;
        let (token, life) = token(&answer).map_err(failed)?;
        let mut tokens = cache();
        if tokens.len() >= CACHED {
            tokens.pop_first();
        }
        tokens.insert(self.key(user), (token.clone(), Instant::now() + life * 3 / 4));
        Ok(token)
    }

    fn form(&self, user: &str) -> io::Result<String> {
        let mut url = self.url.clone();
        let mut form = url.query_pairs_mut();
        form.clear();
        match &self.grant {
            Grant::Application { id, secret } => form
                .append_pair("grant_type", "client_credentials")
                .extend_pairs([("client_id", id), ("client_secret", secret), ("scope", &self.scope)]),
            Grant::RefreshToken { id, secret, token } => form
                .append_pair("grant_type", "refresh_token")
                .extend_pairs([("client_id", id), ("client_secret", secret), ("refresh_token", token)]),
            Grant::ServiceAccount { email, key_id, key } => {
                let now = jiff::Timestamp::now().as_second().unsigned_abs();
                let mut header = json!({"alg": "RS256", "typ": "JWT"});
                if let Some(id) = key_id {
                    header["kid"] = json!(id);
                }
                let claims = json!({
                    "iss": email, "sub": user, "scope": self.scope, "aud": self.url.as_str(),
                    "iat": now, "exp": now + LIFE_SECONDS,
                });
                let signed = [header, claims].map(|part| URL_SAFE_NO_PAD.encode(part.to_string())).join(".");
                let signature = URL_SAFE_NO_PAD.encode(key.sign(signed.as_bytes()).map_err(Error::other)?);
                form.append_pair("grant_type", "urn:ietf:params:oauth:grant-type:jwt-bearer")
                    .append_pair("assertion", &format!("{signed}.{signature}"))
            }
        };
        drop(form);
        Ok(url.query().unwrap_or_default().to_owned())
    }
}

/// Explains a refusal. Its own text is not repeated, since it can quote the request.
fn cause(text: &str) -> Option<String> {
    let number = text.split_once("AADSTS").and_then(|(_, rest)| rest.split_once(':')?.0.parse::<u32>().ok());
    let Some(number) = number else {
        return CAUSES.iter().find(|(words, _)| text.contains(words)).map(|(_, cause)| (*cause).to_owned());
    };
    let known = MICROSOFT_CAUSES.iter().find(|(known, _)| *known == number);
    Some(format!("AADSTS{number}, {}", known.map_or("look this error up at Microsoft", |(_, cause)| *cause)))
}

/// The token in an answer, and its life.
fn token(answer: &Answer) -> Result<(String, Duration), SendError> {
    if !answer.status.is_success() {
        return Err(answer.refusal(cause(&answer.text).as_deref()));
    }
    let json: Value = serde_json::from_str(&answer.text).unwrap_or_default();
    let token =
        json["access_token"].as_str().filter(|token| !token.is_empty() && !token.contains(char::is_control));
    let token =
        token.ok_or_else(|| SendError::new("its answer has no token: check the token server's address"))?;
    let life = json["expires_in"].as_u64().unwrap_or(LIFE_SECONDS).min(24 * LIFE_SECONDS);
    Ok((token.to_owned(), Duration::from_secs(life)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Kind, read_secret};

    #[test]
    fn the_files_of_the_consoles_lead_to_their_token_servers() {
        let microsoft = "https://login.microsoftonline.com/t-1/oauth2/v2.0/token";
        let client = "client_id=a&client_secret=s%7E%2B%26";
        for (file, url) in [
            (
                "{\n\"appId\": \"a\", \"displayName\": \"qb\",\n\"password\": \"s~+&\", \"tenant\": \"t-1\"}",
                microsoft,
            ),
            (r#"{"clientId": "a", "clientSecret": "s~+&", "tenantId": "t-1"}"#, microsoft),
            ("AZURE_TENANT_ID=t-1\nAZURE_CLIENT_ID=a\nexport AZURE_CLIENT_SECRET='s~+&'\n", microsoft),
            (
                r#"{"type": "authorized_user", "client_id": "a", "client_secret": "s~+&", "refresh_token": "r"}"#,
                GOOGLE_TOKEN_URL,
            ),
        ] {
            let secret = read_secret(Kind::Mail, file).unwrap();
            let credentials = Credentials::parse(&secret).unwrap();
            assert_eq!((secret.lines().count(), credentials.url.as_str()), (1, url));
            assert!(credentials.form("ops@example.com").unwrap().contains(client), "{file}");
        }
        let plain = r#"{"client_id": "a", "client_secret": "s", "refresh_token": "r", "token_uri": "http://x.example"}"#;
        assert!(compact(plain).unwrap_err().why.contains("without https"));
    }
}
