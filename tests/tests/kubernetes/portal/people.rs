//! Colleagues sign in with their company accounts: an operator, and a developer with one namespace.

use anyhow::{Context as _, Result, ensure};
use qb_tests::browser::Browser;
use qb_tests::fleet::LATE;
use qb_tests::oidc::{CLI_CLIENT, PORTAL_CLIENT};
use qb_tests::wait::eventually;
use serde_json::Value;

use super::super::shell::until;
use super::{CLUSTER, ORG, Portal, browser_of, check_and_photograph};

/// Name in qb, value of the provider's claim, and role.
const GROUPS: [(&str, &str, &str); 2] = [("ops", "ops", "operator"), ("shop", "shop-devs", "none")];

/// Signs in at the relay's page, in a browser of this person's own.
fn sign_in(p: &Portal<'_>, account: &str, path: &str) -> Result<Browser> {
    let mut browser = browser_of(p.fleet, account)?;
    browser.go(&format!("{}/{path}?org={ORG}", p.relay.url()))?;
    browser.click(LATE, "button.p", "Sign in with your company")?;
    browser.type_into(&browser.find(LATE, "input[name=login]", "")?, account)?;
    browser.click(LATE, "button", "Sign in")?;
    browser.shows(LATE, &format!("{account}@example.com"))?;
    Ok(browser)
}

/// The owner has the site trust the provider, whose keys the host fetches. Then an operator signs in.
pub(super) fn person(p: &mut Portal<'_>) -> Result<()> {
    p.open("keys")?;
    p.browser.click(LATE, "button", "Set up single sign-on")?;
    p.browser.fill("Issuer URL", p.provider.issuer())?;
    p.browser.fill("Client id for the portal", PORTAL_CLIENT)?;
    p.browser.fill("Client id for qb", CLI_CLIENT)?;
    for (at, (name, value, role)) in GROUPS.into_iter().enumerate() {
        if at > 0 {
            p.browser.click(LATE, "button", "Add a group")?;
        }
        let field =
            |css: &str| p.browser.find(LATE, &format!(".sso-group:nth-of-type({}) {css}", at + 1), "");
        p.browser.type_into(&field("input")?, name)?;
        p.browser.type_into(&field(".fld:last-of-type input")?, value)?;
        let choose =
            format!("arguments[0].value = '{role}'; arguments[0].dispatchEvent(new Event('change'))");
        p.browser.js_of(&field("select")?, &choose)?;
    }
    p.shows(".df", "for groups ops (operator), shop (grants only)")?;
    p.propose_and_approve("sso.set")?;
    p.open("keys")?;
    p.shows("[aria-label='Single sign-on']", "1 key")?;
    eventually(LATE, "the relay knows the provider", || {
        let listed: Value = p.relay.door().get(&format!("/v1/sso?site={ORG}"))?;
        listed["providers"].get(0).map(drop).context("it lists none")
    })?;
    let ana = sign_in(p, "ana", "lyon/clusters")?;
    ana.find(LATE, ".keychip", "operator")?;
    ana.find(LATE, "main a", CLUSTER)?;
    p.operator = Some(ana);
    Ok(())
}

pub(super) fn grant(p: &mut Portal<'_>) -> Result<()> {
    p.open("keys")?;
    p.browser.click(LATE, "[aria-label='Group shop'] button", "Grant cluster role")?;
    p.browser.click(LATE, ".picker label", CLUSTER)?;
    p.browser.fill("Namespace", "shop")?;
    p.browser.fill("Role", "edit")?;
    p.shows(".why", "can become root on the nodes")?;
    p.shows(".df button", "Propose to")?;
    check_and_photograph(&p.browser, "grant")?;
    p.propose_and_approve("cluster.grant")?;
    let can =
        |flags: &str| format!("k auth can-i create configmap --as dev --as-group qb:group:shop {flags}");
    until(
        p.host,
        "the group has its namespace only",
        &format!("{} && ! {}", can("-n shop"), can("-n default")),
    )?;
    p.open("keys")?;
    p.shows("[aria-label='Group shop']", "namespace shop")?;

    let dev = sign_in(p, "dev", "")?;
    dev.shows(LATE, &format!("qb kubectl {CLUSTER} -- get pods -n shop"))?;
    // Whole words, since the fingerprint of the login's key can contain a name as short as `h2`.
    let text = dev.text()?;
    let names_host = text.split(|c: char| !c.is_alphanumeric()).any(|word| word == p.host.name());
    ensure!(!names_host, "a developer sees the site's machines: {text}");
    check_and_photograph(&dev, "developer")
}
