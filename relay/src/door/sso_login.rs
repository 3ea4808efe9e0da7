//! Logins by single sign-on, and the list of providers that clients read before.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use axum::http::StatusCode;
use qb_model::Name;
use qb_model::action::SsoKey;
use qb_model::sso::{Credential, LoginError, Person};
use qb_portal::view::{Problem, SsoLogin};
use qb_portal::{Answer, LoginOk, sso};

use super::sso_refresh::{self, Wait};
use crate::config::Signup;
use crate::limits::SSO_PROVIDERS;
use crate::relay::Relay;
use crate::site::LiveSite;
use crate::sso_clients::client_of;
use crate::store::OrgSeniority;

/// An org with its sites that trust the client of a token.
struct Candidate {
    org: Name,
    sites: Vec<Arc<LiveSite>>,
    seniority: Option<OrgSeniority>,
}

/// Logs in the holder of a credential, who has proved possession of its key. If no site has the key of the token, this waits
/// for it.
pub(super) async fn log_in(relay: &Relay, credential: Credential) -> Answer<LoginOk> {
    let mut result = try_log_in(relay, credential.clone()).await?;
    let mut wait = None;
    if matches!(result, Err(LoginError::UnknownKey)) {
        wait = Wait::for_key(relay, &credential).await;
        if wait.is_some() {
            result = try_log_in(relay, credential).await?;
        }
    }
    match (&result, wait) {
        (Ok(LoginOk { sso: Some(session), .. }), wait) => sso_refresh::spread(relay, session, wait).await,
        (Err(LoginError::UnknownKey), Some(wait)) => wait.run_out().await,
        _ => {}
    }
    result.map_err(|error| refusal(&error))
}

/// Checks a credential against the keys that the sites have now.
///
/// The session belongs to the org that accepts the credential and has trusted its client longest. So an org that copies
/// another's provider cannot change who that org's people are. A first login would prove nothing: any site can pin a key of its own.
async fn try_log_in(relay: &Relay, credential: Credential) -> Answer<Result<LoginOk, LoginError>> {
    let client = client_of(&credential);
    let mut by_org = BTreeMap::<Name, Vec<Arc<LiveSite>>>::new();
    for site in relay.sso_candidates(&credential) {
        by_org.entry(site.scope().org().clone()).or_default().push(site);
    }
    let known = if by_org.len() > 1 { relay.store.org_seniority(client).await? } else { BTreeMap::new() };
    let candidate = |(org, sites)| Candidate { seniority: known.get(&org).copied(), org, sites };
    let mut orgs = Vec::from_iter(by_org.into_iter().map(candidate));
    orgs.sort_by_key(|one| {
        one.seniority.map_or((u64::MAX, u64::MAX), |org| (org.trusts_since.unwrap_or(u64::MAX), org.made))
    });
    let verify = move || {
        let chosen = choose_org(orgs, &credential);
        chosen.map(|(org, person)| LoginOk::of_person(credential, &person, Some(org)))
    };
    let verified = tokio::task::spawn_blocking(verify).await;
    verified.map_err(|_| Problem::internal("Verifying the ID token"))
}

/// The first org that accepts a credential, with the person at the site where their role is highest. Otherwise, the most
/// useful error of the first org that has verified the token.
fn choose_org(orgs: Vec<Candidate>, credential: &Credential) -> Result<(Name, Person), LoginError> {
    let (mut first_error, mut wrong_keys) = (None, Vec::new());
    for Candidate { org, sites, .. } in orgs {
        let (mut people, mut errors) = (Vec::new(), Vec::new());
        for site in sites {
            match check(&site, credential, &mut wrong_keys) {
                Ok(person) => people.push(person),
                Err(error) => errors.extend(Some(error).filter(follows_signature)),
            }
        }
        if let Some(person) = people.into_iter().max_by_key(|person| person.role) {
            return Ok((org, person));
        }
        match errors.into_iter().max_by_key(has_ended) {
            // Another org must not keep a login alive whose holder should get a new one.
            Some(error) if has_ended(&error) => return Err(error),
            error => first_error = first_error.or(error),
        }
    }
    Err(first_error.unwrap_or(LoginError::UnknownKey))
}

/// Asks one site. `wrong_keys` has the sets of keys that did not sign the token, so that thousands of sites with the same set
/// cost a forged token one attempt.
fn check(
    site: &LiveSite,
    credential: &Credential,
    wrong_keys: &mut Vec<Vec<SsoKey>>,
) -> Result<Person, LoginError> {
    let verified = site.verified();
    let keys = &verified.trust.sso().ok_or(LoginError::NoProvider)?.keys;
    if wrong_keys.contains(keys) {
        return Err(LoginError::UnknownKey);
    }
    let result = site.sso_person(credential);
    if result == Err(LoginError::UnknownKey) && credential.verified_by().is_none() {
        wrong_keys.push(keys.clone());
    }
    result
}

/// Whether an error is found only in a token that the site's provider has signed. Any other would tell a stranger which
/// providers and sites this relay knows.
fn follows_signature(error: &LoginError) -> bool {
    has_ended(error)
        || matches!(
            error,
            LoginError::Audience
                | LoginError::Claim(_)
                | LoginError::UnverifiedEmail
                | LoginError::Early(_)
                | LoginError::InUse
                | LoginError::TooManyGroups
                | LoginError::NoGroup
        )
}

fn has_ended(error: &LoginError) -> bool {
    matches!(error, LoginError::Expired(_) | LoginError::Revoked)
}

fn refusal(error: &LoginError) -> Problem {
    if follows_signature(error) {
        return sso::refusal(error);
    }
    let detail = "No site at this relay trusts the provider, client and signing key of this ID token.";
    let remedy =
        "if the provider has new keys, log in again in a few minutes; or ask an owner to check `qb sso show`";
    Problem::new(error.code(), StatusCode::UNAUTHORIZED, "Login refused", detail, remedy)
}

/// The providers of a site by its id, or of an org by its name; the most used comes first. Without either, those of a relay's
/// only org, unless anybody can create an org there.
pub(super) fn providers(relay: &Relay, site_or_org: Option<&str>) -> Vec<SsoLogin> {
    let by_id = site_or_org.and_then(|text| relay.site(&text.parse().ok()?));
    let sites = by_id.map_or_else(|| sites_of_org(relay, site_or_org), |site| vec![site]);
    let mut counted = Vec::<(SsoLogin, usize)>::new();
    for site in sites.iter().filter(|site| site.is_served()) {
        let Some(login) = site.verified().trust.sso().map(|sso| SsoLogin::from(&sso.provider)) else {
            continue;
        };
        match counted.iter().position(|(known, _)| *known == login) {
            Some(at) => counted[at].1 += 1,
            None if counted.len() < SSO_PROVIDERS => counted.push((login, 1)),
            None => {}
        }
    }
    counted.sort_by_key(|(_, sites)| Reverse(*sites));
    counted.into_iter().map(|(login, _)| login).collect()
}

fn sites_of_org(relay: &Relay, org: Option<&str>) -> Vec<Arc<LiveSite>> {
    let mut sites = relay.all_sites();
    let has_one_org = || sites.windows(2).all(|pair| pair[0].scope().org() == pair[1].scope().org());
    match org {
        Some(org) => sites.retain(|site| site.scope().org().as_str() == org),
        None if relay.settings().signup() != Signup::Open && has_one_org() => {}
        None => sites.clear(),
    }
    sites
}
