//! Providers that differ from the usual one: the stand-ins for Authentik and for Okta's org server.

use anyhow::{Context as _, Result, ensure};
use qb_model::action::{KeyClass, SsoKey, SsoProvider};
use qb_model::dsse::{SecretKey, Signer as _};
use qb_model::sso::{self, Credential};
use qb_tests::oidc::{PORTAL_CLIENT, Provider};
use qb_tests::signing::now;
use qb_tests::site::Site;
use qb_tests::wait::eventually;
use serde_json::json;

use super::login::{log_in, script};
use super::{SOON, made, or_logs, started, waiting};

const CLIENTS: &str = "--cli-client qb-cli --portal-client qb-portal --group ops:operator -y";

/// Ana's `qb login` over SSH. Returns all output.
fn paste(site: &Site, provider: &Provider) -> Result<String> {
    log_in(site, ("ana", "--no-open", "/authorize?"), |url| {
        Ok(format!("{}\n", provider.redirect(url, "ana")?))
    })
}

fn says(said: &str, words: &str) -> Result<()> {
    ensure!(said.contains(words), "{words:?} is not in: {said}");
    Ok(())
}

/// Authentik as it is installed: each refusal names a way out, and that works.
fn authentik_with_an_issuer_for_each_client(site: &Site, provider: &Provider) -> Result<()> {
    let set = |slug: &str| {
        let line = format!("qb sso set --issuer {{issuer}}/application/o/{slug}/ --pin {CLIENTS}");
        script(site, provider, &format!("fails 0 'only one client can log in' {line}; rm -rf ana"))
    };
    set("qb-portal")?;
    says(&paste(site, provider)?, "Same identifier is used for all providers")?;
    set("qb-cli")?;
    says(&paste(site, provider)?, "qb sso set --username-claim preferred_username")?;
    script(site, provider, "qb sso set --username-claim preferred_username -y")?;
    says(&paste(site, provider)?, "Logged in as ana\n")
}

fn authentik_with_a_shared_issuer(site: &Site, provider: &Provider) -> Result<()> {
    let set = |code: u8, words: &str| {
        let line = format!("qb sso set --issuer {{issuer}}/ {CLIENTS}");
        script(site, provider, &format!("fails {code} '{words}' {line}; rm -rf ana"))
    };
    set(1, "Same identifier is used for all providers")?;
    provider.play(&json!({"product": "authentik", "sharedIssuer": true, "portalSlug": "portal"}))?;
    set(1, "must be its id, qb-portal")?;
    provider.play(&json!({"product": "authentik", "sharedIssuer": true, "portalKeyDiffers": true}))?;
    set(1, "the same signing key")?;
    provider.play(&json!({"product": "authentik", "sharedIssuer": true}))?;
    set(0, "single sign-on is set")?;
    let (settings, keys) = eventually(SOON, "the machine has fetched the keys", || {
        let shown = site.qb.ok(&["sso", "show", "-o", "json"])?.json()?;
        let keys: Vec<SsoKey> = serde_json::from_value(shown["keys"].clone())?;
        ensure!(!keys.is_empty(), "the site has none");
        Ok((serde_json::from_value::<SsoProvider>(shown["provider"].clone())?, keys))
    })?;
    let said = paste(site, provider)?;
    // A browser's key may not sign this order.
    script(site, provider, "as ana node rename node-1 first -y")?;

    provider.allow_portal("http://127.0.0.1:9")?;
    let key = SecretKey::from_bytes(&[7; 32]).public_key();
    let url = format!(
        "{}/application/o/authorize?client_id={PORTAL_CLIENT}&response_type=id_token&scope=openid\
         &redirect_uri=http://127.0.0.1:9/sso&nonce={}",
        provider.issuer(),
        sso::nonce(&key, None)
    );
    let back = provider.redirect(&url, "ana")?;
    let token =
        back.split_once("id_token=").and_then(|(_, rest)| rest.split('&').next()).context("no token")?;
    let person = settings.person(&keys, &Credential::new(key, None, token)?, now())?;
    ensure!(person.class == KeyClass::Browser, "the portal's login has the class {:?}", person.class);
    // One revocation must end both logins.
    says(&said, person.admin.as_str())
}

fn okta_org_server(site: &Site, provider: &Provider) -> Result<()> {
    let set_up = format!(
        "fails 1 'needs API Access Management' qb sso set --issuer {{issuer}}/oauth2/default {CLIENTS}
        qb sso set --issuer {{issuer}} --pin {CLIENTS}; rm -rf ana"
    );
    script(site, provider, &set_up)?;
    says(&paste(site, provider)?, "qb sso set --portal-flow implicit")?;
    script(site, provider, "qb sso set --portal-flow implicit -y")?;
    says(&paste(site, provider)?, "role    operator")?;
    let in_a_browser = |url: &str| provider.login_implicit(url, "vic").map(|_| String::new());
    provider.set_account("vic", &["ops"])?;
    says(&log_in(site, ("vic", "--no-open", "/authorize?"), in_a_browser)?, "role    operator")?;
    script(site, provider, "as vic node rename first second -y; qb audit verify")
}

fn story(site: &mut Site) -> Result<()> {
    let provider = Provider::open(&site.dir.join("provider"))?;
    waiting(site, 1)?;
    site.qb.ok(&["node", "authorize", "node-1", "-y"])?;
    provider.play(&json!({"product": "authentik"}))?;
    authentik_with_an_issuer_for_each_client(site, &provider)?;
    authentik_with_a_shared_issuer(site, &provider)?;
    provider.play(&json!({"product": "okta"}))?;
    okta_org_server(site, &provider)
}

#[test]
fn qb_and_the_portal_log_in_at_authentik_and_at_oktas_org_server() {
    let mut fixture = made(194).expect("a site is made");
    fixture.site.agents.truncate(1);
    let mut fixture = started(fixture).expect("a site starts");
    let result = story(&mut fixture.site);
    or_logs(&fixture, result);
}
