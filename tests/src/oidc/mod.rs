//! A real OpenID provider on loopback: npm's `oidc-provider`, as `tests/oidc/provider.mjs` configures it.
//! `.ci/setup oidc` installs it.
//!
//! Both clients are public and need PKCE with a code. [`CLI_CLIENT`] redirects to `/callback/127.0.0.1` on any port of
//! `127.0.0.1`, and has the device flow. [`PORTAL_CLIENT`] redirects to what [`Provider::allow_portal`] adds,
//! and also has the implicit flow. Tokens are signed with RS256 and live for an hour.
//!
//! | account | claim `groups` |
//! |---|---|
//! | `ana` | `ops` |
//! | `vic` | `support` |
//! | `dev` | `shop-devs` |
//! | `nobody` | none |
//!
//! `sub` and `preferred_username` are the account, and `email` is `ACCOUNT@example.com`. In a real browser, type the account
//! into `input[name=login]` and press the button "Sign in".

mod walk;

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};

pub use self::walk::Page;
use crate::process::{self, Process};
use crate::wait::eventually;

/// The client of `qb login`.
pub const CLI_CLIENT: &str = "qb-cli";
/// The client of the portal's pages.
pub const PORTAL_CLIENT: &str = "qb-portal";

/// How long the provider may take to start.
const START: Duration = Duration::from_secs(60);

/// The provider. Its process ends with this value, or with the thread that started it.
///
/// Every method that asks it fails if it is stopped or refuses.
#[derive(Debug)]
pub struct Provider {
    dir: PathBuf,
    issuer: String,
    process: Option<Process>,
}

impl Provider {
    /// Starts a provider with a new key on a free port, over plain HTTP. `dir` is made for its state and its log.
    ///
    /// # Errors
    /// It is not installed, or does not start.
    pub fn open(dir: &Path) -> Result<Self> {
        fs::create_dir_all(dir)?;
        let mut provider = Self { dir: dir.to_owned(), issuer: String::new(), process: None };
        provider.start()?;
        Ok(provider)
    }

    /// The same over https, with a certificate of an authority of its own: see [`Self::authority`].
    ///
    /// # Errors
    /// As for [`Self::open`].
    pub fn open_https(dir: &Path) -> Result<Self> {
        let authority = crate::fleet::Issuer::new("company")?;
        let issued = authority.issue(&["127.0.0.1".to_owned()])?;
        fs::create_dir_all(dir)?;
        fs::write(dir.join("authority.pem"), authority.pem())?;
        fs::write(dir.join("cert.pem"), issued.certificate)?;
        fs::write(dir.join("key.pem"), issued.key)?;
        Self::open(dir)
    }

    /// Its URL, without a slash at the end.
    pub fn issuer(&self) -> &str {
        &self.issuer
    }

    /// The PEM file of the authority that [`Self::open_https`] made.
    pub fn authority(&self) -> PathBuf {
        self.dir.join("authority.pem")
    }

    /// Kills it. Its port, keys and accounts stay for [`Self::start`].
    pub fn stop(&mut self) {
        self.process = None;
    }

    /// Starts it again, and waits until it listens.
    ///
    /// # Errors
    /// As for [`Self::open`].
    pub fn start(&mut self) -> Result<()> {
        self.stop();
        let tests = Path::new(env!("CARGO_MANIFEST_DIR"));
        let packages = tests.join("../target/oidc");
        ensure!(packages.join("installed.json").is_file(), "oidc-provider is missing: .ci/setup oidc");
        let (ready, log) = (self.dir.join("issuer"), self.dir.join("log"));
        if ready.exists() {
            fs::remove_file(&ready)?;
        }
        let args = [&tests.join("oidc/provider.mjs"), &packages, &self.dir];
        let process = Process::spawn(Path::new("node"), args, &log)?;
        self.issuer = eventually(START, "the provider listens", || {
            fs::read_to_string(&ready).with_context(|| process::tail(&log, 10))
        })?;
        self.process = Some(process);
        Ok(())
    }

    /// Lets the portal at `origin` use [`PORTAL_CLIENT`]: redirects to `ORIGIN/sso`, and requests from its pages.
    pub fn allow_portal(&self, origin: &str) -> Result<()> {
        self.allow_redirect(PORTAL_CLIENT, &format!("{origin}/sso"))
    }

    /// Adds a redirect URI to a client.
    pub fn allow_redirect(&self, client: &str, uri: &str) -> Result<()> {
        self.control("redirect", &json!({"client": client, "uri": uri})).map(drop)
    }

    /// Signs with a new key from now on. The old keys stay published.
    pub fn rotate(&self) -> Result<()> {
        self.control("rotate", &json!({})).map(drop)
    }

    /// Publishes only the key that signs.
    pub fn drop_old_keys(&self) -> Result<()> {
        self.control("drop-old-keys", &json!({})).map(drop)
    }

    /// Adds or enables an account, or changes its groups.
    pub fn set_account(&self, account: &str, groups: &[&str]) -> Result<()> {
        self.control("account", &json!({"name": account, "groups": groups})).map(drop)
    }

    /// Answers further logins of an account with `access_denied`.
    pub fn disable(&self, account: &str) -> Result<()> {
        self.control("disable", &json!({"name": account})).map(drop)
    }

    /// Leaves the nonce out of the device flow's tokens from now on, as the unchanged library does.
    pub fn omit_device_nonce(&self) -> Result<()> {
        self.control("set", &json!({"deviceNonce": false})).map(drop)
    }

    /// Stands in for another product from now on. `provider.mjs` describes `how` as the type `Play`.
    pub fn play(&self, how: &Value) -> Result<()> {
        self.control("set", &json!({"play": how})).map(drop)
    }

    /// The JWKS that it publishes.
    pub fn jwks(&self) -> Result<Vec<u8>> {
        Ok(walk::request(&format!("{}/jwks", self.issuer), None, "")?.ok()?.body.into_bytes())
    }

    /// The claims of a token that is issued now and valid for an hour, to be changed and given to [`Self::mint`].
    pub fn claims(&self, account: &str, groups: &[&str], client: &str, nonce: &str) -> Value {
        let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs();
        json!({
            "iss": self.issuer, "aud": client, "nonce": nonce, "iat": now, "exp": now + 3600,
            "sub": account, "preferred_username": account, "groups": groups,
            "email": format!("{account}@example.com"), "email_verified": true,
        })
    }

    /// A token with exactly these claims, signed by the provider's newest key.
    pub fn mint(&self, claims: &Value) -> Result<String> {
        self.control("mint", &json!({"claims": claims, "forged": false}))
    }

    /// A token that names the provider's newest key, but that another key signed.
    pub fn forge(&self, claims: &Value) -> Result<String> {
        self.control("mint", &json!({"claims": claims, "forged": true}))
    }

    /// Opens an authorization URL as a new browser would, logs in, and follows the redirect to the client. Returns the
    /// client's page, whatever its status. An account that is disabled arrives there with `error=access_denied`.
    pub fn login(&self, authorization_url: &str, account: &str) -> Result<Page> {
        walk::request(&self.redirect(authorization_url, account)?, None, "")
    }

    /// The same for `qb login` by the implicit flow. It does what the script of `qb`'s page does: it posts the address.
    pub fn login_implicit(&self, authorization_url: &str, account: &str) -> Result<Page> {
        let address = self.redirect(authorization_url, account)?;
        let page = walk::request(&address, None, "")?.ok()?;
        ensure!(page.body.contains("<script>"), "the page has no script: {}", page.body);
        walk::request(&address, Some(&address), "")?.ok()
    }

    /// Like [`Self::login`], but returns the URL at the client, with its code or token, and does not open it.
    pub fn redirect(&self, authorization_url: &str, account: &str) -> Result<String> {
        let page = walk::log_in(&self.issuer, authorization_url, account)?;
        page.location.with_context(|| format!("the provider did not redirect to the client: {}", page.body))
    }

    /// Enters the code that a device shows, and logs in.
    ///
    /// # Errors
    /// The provider does not accept the code or the account.
    pub fn login_device(&self, user_code: &str, account: &str) -> Result<()> {
        let url = format!("{}/device?user_code={user_code}", self.issuer);
        let page = walk::log_in(&self.issuer, &url, account)?;
        ensure!(page.body.contains("Device signed in"), "the provider refused the device: {}", page.body);
        Ok(())
    }

    fn control(&self, name: &str, body: &Value) -> Result<String> {
        let url = format!("{}/control/{name}", self.issuer);
        Ok(walk::request(&url, Some(&body.to_string()), "")?.ok()?.body)
    }
}
