//! Waits for a provider's new key. The relay cannot fetch keys: it asks sites to, and their trust logs bring the result.
//!
//! Anybody can send a token with an unknown key. So few requests wait at a time, such a token reaches only a few sites, and its
//! refusal comes after the same time whether or not any site trusts its provider.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use axum::http::Method;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use qb_model::envelope::Envelope;
use qb_model::sso::{Credential, LoginError};
use qb_model::{Millis, Name};
use qb_portal::sso::{self, KEY_WAIT, SsoSession};
use tokio::time::{Instant, timeout_at};

use crate::clock::now;
use crate::limiter::{Rate, Slot};
use crate::limits::PROBE;
use crate::link::request::{self, LinkRequest};
use crate::relay::Relay;
use crate::site::LiveSite;

/// Logins that may wait at a time, and as many orders.
const WAITING: usize = 64;
/// Orders of one site among them.
const WAITING_SITE: usize = 8;
/// Sites of one org that an unverified token reaches.
const SAMPLE_ORG: usize = 3;
/// The same of all orgs together.
const SAMPLE: usize = 12;
/// How often a site is asked while no request waits for it. Its machines fetch no more often anyway.
const RATE: Rate = Rate { every: Duration::from_secs(10), burst: 1 };
/// Sites that are asked at the same time.
const PARALLEL: usize = 32;

/// A login that waits for the key of its token.
pub(super) struct Wait<'a> {
    relay: &'a Relay,
    until: Instant,
    _place: Slot<()>,
}

impl<'a> Wait<'a> {
    /// Has some sites fetch their provider's keys, and waits until one has the key of this token, or the time is over. `None` at once
    /// if the token is too old for that, or too many logins wait.
    pub(super) async fn for_key(relay: &'a Relay, credential: &Credential) -> Option<Self> {
        if !sso::is_recent(credential, Millis(now())) {
            return None;
        }
        let until = Instant::now() + KEY_WAIT;
        let sites = sample(relay, credential);
        let Ok(place) = relay.limiters.sso_logins.reserve((), WAITING, WAITING) else {
            ask_soon(relay, sites);
            return None;
        };
        let mut all: FuturesUnordered<_> = sites.iter().map(|site| fetches(site, credential)).collect();
        within(relay, until, all.next()).await;
        Some(Self { relay, until, _place: place })
    }

    /// Lets the rest of the time pass, before a refusal.
    pub(super) async fn run_out(self) {
        within(self.relay, self.until, std::future::pending::<()>()).await;
    }
}

/// Asks the sites of a new session's org that lack the key of its token. A login that has waited waits for them, too, since
/// its first request may be for any of them.
pub(super) async fn spread(relay: &Relay, session: &SsoSession, wait: Option<Wait<'_>>) {
    let credential = &*session.credential;
    let Some(signer) = credential.verified_by().filter(|_| sso::is_recent(credential, Millis(now()))) else {
        return;
    };
    let is_behind = |site: &Arc<LiveSite>| {
        site.verified().trust.sso().is_some_and(|sso| sso.keys.iter().all(|key| key.key != signer.key))
            && site.is_in_org_of(session)
            && can_fetch(site)
    };
    let behind = Vec::from_iter(relay.sso_candidates(credential).filter(is_behind));
    let Some(wait) = wait else { return ask_soon(relay, behind) };
    ask_all(relay, behind.clone());
    let arrived = async {
        for site in &behind {
            has_key(site, credential).await;
        }
    };
    within(relay, wait.until, arrived).await;
}

/// Has a site fetch its provider's keys after it refused the token of an order, and waits for the key. The sender has a session
/// there, so the time reveals nothing.
pub(super) async fn for_order(relay: &Relay, site: &Arc<LiveSite>, envelope: &[u8]) {
    let credential = Envelope::parse(envelope).ok().and_then(|parsed| Credential::of(&parsed));
    let Some(credential) = credential.filter(|_| can_fetch(site)) else { return };
    let verified = site.verified();
    let may_help =
        verified.trust.sso().is_some_and(|sso| sso::may_have_new_key(&credential, &sso.keys, Millis(now())));
    match relay.limiters.sso_orders.reserve(site.id(), WAITING_SITE, WAITING) {
        Ok(_place) if may_help => within(relay, Instant::now() + KEY_WAIT, fetches(site, &credential)).await,
        _ => ask_soon(relay, vec![Arc::clone(site)]),
    }
}

/// A few of the sites that could fetch the key of a token.
fn sample(relay: &Relay, credential: &Credential) -> Vec<Arc<LiveSite>> {
    let mut by_org = BTreeMap::<Name, usize>::new();
    let has_room = |site: &Arc<LiveSite>| {
        let count = by_org.entry(site.scope().org().clone()).or_default();
        *count += 1;
        *count <= SAMPLE_ORG
    };
    relay.sso_candidates(credential).filter(|site| can_fetch(site)).filter(has_room).take(SAMPLE).collect()
}

/// Whether a site is connected, and has machines that fetch keys.
fn can_fetch(site: &LiveSite) -> bool {
    site.verified().trust.sso().is_some_and(|sso| !sso.provider.machines.is_empty())
        && site.links.gateway().is_some()
}

/// Asks a site to fetch, and waits until it has the key.
async fn fetches(site: &LiveSite, credential: &Credential) {
    ask(site).await;
    has_key(site, credential).await;
}

/// Waits until a site has the key of a token, for [`KEY_WAIT`] at most. The token is verified once for each head of the trust log.
async fn has_key(site: &LiveSite, credential: &Credential) {
    let mut tried = None;
    let find = || {
        let head = site.verified().trust.head();
        let is_known =
            tried.replace(head) != Some(head) && site.sso_person(credential) != Err(LoginError::UnknownKey);
        std::future::ready(is_known.then_some(()))
    };
    site.wait_for(KEY_WAIT, find).await;
}

/// The answer does not matter: an agent of 0.3 refuses, and a site that misses the request fetches within minutes.
async fn ask(site: &LiveSite) {
    request::send_to_site(site, &LinkRequest::new(Method::POST, sso::REFRESH_PATH.to_owned()), PROBE).await;
}

/// Asks those sites in the background that were not asked this way lately.
fn ask_soon(relay: &Relay, mut sites: Vec<Arc<LiveSite>>) {
    sites.retain(|site| {
        relay.limiters.sso_refreshes.admit(&site.id(), RATE, std::time::Instant::now()).is_ok()
    });
    ask_all(relay, sites);
}

fn ask_all(relay: &Relay, sites: Vec<Arc<LiveSite>>) {
    if !sites.is_empty() {
        let all = futures::stream::iter(sites)
            .for_each_concurrent(PARALLEL, |site| async move { ask(&site).await });
        relay.tasks.spawn(relay.cancel.clone().run_until_cancelled_owned(all));
    }
}

/// Runs `work` until a deadline, or until the relay closes.
async fn within<T>(relay: &Relay, until: Instant, work: impl Future<Output = T>) {
    relay.closing.run_until_cancelled(timeout_at(until, work)).await;
}
