//! Load and trouble, as the operator sees them: names of orgs and sites, numbers and times. Nothing here reads a site's views,
//! events, intents or administrators.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use axum::Json;
use axum::extract::State;
use qb_model::{Name, PublicKey, SiteId};
use qb_portal::Answer;
use qb_portal::view::{OrgMemberView, SessionView};
use serde::Serialize;
use serde_json::{Value, json};

use crate::clock::now;
use crate::config::Quota;
use crate::relay::Relay;
use crate::site::{LiveSite, alerts};
use crate::store::StoreError;

/// How a site stands with the relay.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum SiteState {
    /// It has a link.
    Connected,
    /// It lost its last link a moment ago.
    Away,
    /// It has no link for so long that the alert `site-dark` is raised, or never had one.
    Dark,
    /// Its owners no longer trust this relay.
    Left,
}

impl SiteState {
    pub(super) const ALL: [Self; 4] = [Self::Connected, Self::Away, Self::Dark, Self::Left];

    pub(super) fn of(site: &LiveSite, now: u64, dark: Duration) -> Self {
        match site.links.down_since() {
            _ if !site.is_served() => Self::Left,
            None => Self::Connected,
            Some(since) if alerts::is_over(since, now, dark) => Self::Dark,
            Some(_) => Self::Away,
        }
    }

    pub(super) fn word(self) -> &'static str {
        match self {
            Self::Connected => "connected",
            Self::Away => "away",
            Self::Dark => "dark",
            Self::Left => "left",
        }
    }
}

/// Sums over all sites.
#[derive(Default)]
pub(super) struct Totals {
    pub(super) states: BTreeMap<SiteState, usize>,
    pub(super) links: usize,
    pub(super) incidents: usize,
}

impl Totals {
    pub(super) fn of(relay: &Relay) -> Self {
        let (now, dark) = (now(), relay.settings().config.timing.dark);
        let mut totals = Self { states: SiteState::ALL.map(|state| (state, 0)).into(), ..Self::default() };
        for site in relay.all_sites() {
            *totals.states.entry(SiteState::of(&site, now, dark)).or_default() += 1;
            totals.links += site.links.live().iter().filter(|link| link.is_here()).count();
            totals.incidents += site.incidents.alerts().len();
        }
        totals
    }
}

/// A site.
#[derive(Serialize)]
pub(super) struct SiteLoad {
    id: SiteId,
    name: Name,
    org: Name,
    state: &'static str,
    links: usize,
    /// The version of the gateway's agent.
    agent: Option<String>,
    /// When it last had a link; none while it has one, or if it never had.
    last_seen_ms: Option<u64>,
    waiting_intents: u64,
    /// API requests since the relay started, and those of them that the org's rate refused.
    requests: u64,
    refused: u64,
    /// The codes of the alerts that the relay raised about cloned nodes and contradictions.
    incidents: Vec<String>,
}

async fn site_loads(relay: &Relay) -> Answer<Vec<SiteLoad>> {
    let (now, dark) = (now(), relay.settings().config.timing.dark);
    let waiting = relay.store.waiting(now).await?;
    let load = |site: &Arc<LiveSite>| SiteLoad {
        id: site.id(),
        name: site.name.clone(),
        org: site.scope().org().clone(),
        state: SiteState::of(site, now, dark).word(),
        links: site.links.live().len(),
        agent: site.links.gateway().and_then(|link| link.agent()),
        last_seen_ms: site.links.down_since().filter(|since| *since > 0),
        waiting_intents: waiting.get(&site.id()).copied().unwrap_or_default(),
        requests: site.requests.load(Ordering::Relaxed),
        refused: site.refused.load(Ordering::Relaxed),
        incidents: site.incidents.alerts().into_iter().map(|alert| alert.rule).collect(),
    };
    let mut loads: Vec<SiteLoad> = relay.all_sites().iter().map(load).collect();
    loads.sort_by(|a, b| (&a.org, &a.name).cmp(&(&b.org, &b.name)));
    Ok(loads)
}

pub(super) async fn sites(State(relay): State<Arc<Relay>>) -> Answer<Json<Vec<SiteLoad>>> {
    site_loads(&relay).await.map(Json)
}

/// An org, with the sums of its sites.
#[derive(Serialize)]
pub(super) struct OrgLoad {
    name: Name,
    keys: Vec<PublicKey>,
    members: Vec<OrgMemberView>,
    quota: Quota,
    sites: usize,
    connected: usize,
    waiting_intents: u64,
    tunnels: usize,
    event_streams: usize,
    requests: u64,
    refused: u64,
}

pub(super) async fn orgs(State(relay): State<Arc<Relay>>) -> Answer<Json<Vec<OrgLoad>>> {
    let (rows, settings) = (relay.store.orgs(None).await?, relay.settings());
    let mut by_org: BTreeMap<Name, Vec<SiteLoad>> = BTreeMap::new();
    for site in site_loads(&relay).await? {
        by_org.entry(site.org.clone()).or_default().push(site);
    }
    let loads = rows.into_iter().map(|org| {
        let sites = by_org.remove(&org.name).unwrap_or_default();
        OrgLoad {
            keys: org.members.iter().map(|member| member.key).collect(),
            members: org.members,
            quota: settings.quota(&org.name),
            sites: sites.len(),
            connected: sites.iter().filter(|site| site.links > 0).count(),
            waiting_intents: sites.iter().map(|site| site.waiting_intents).sum(),
            tunnels: relay.limiters.org_tunnels.of(&org.name),
            event_streams: relay.limiters.org_event_streams.of(&org.name),
            requests: sites.iter().map(|site| site.requests).sum(),
            refused: sites.iter().map(|site| site.refused).sum(),
            name: org.name,
        }
    });
    Ok(Json(loads.collect()))
}

pub(super) async fn invitations(State(relay): State<Arc<Relay>>) -> Answer<Json<Vec<Value>>> {
    let all = relay.store.invitations(now()).await?;
    Ok(Json(all.into_iter().map(|(org, expires)| json!({ "org": org, "expires_ms": expires })).collect()))
}

/// A session, and the orgs whose sites it may see.
#[derive(Serialize)]
pub(super) struct OrgSession {
    #[serde(flatten)]
    session: SessionView,
    orgs: Vec<Name>,
}

/// The sessions whose key still belongs to an administrator, or whose org still accepts their single sign-on.
pub(super) async fn valid_sessions(relay: &Relay) -> Result<Vec<OrgSession>, StoreError> {
    let with_orgs = |(row, session): (crate::store::SessionRow, SessionView)| {
        let mut orgs: Vec<Name> = match &row.login.sso {
            Some(sso) => Vec::from_iter(sso.org.clone().filter(|_| relay.accepts(sso))),
            None => relay.sites_of(&session.key).iter().map(|site| site.scope().org().clone()).collect(),
        };
        orgs.sort();
        orgs.dedup();
        (!orgs.is_empty()).then_some(OrgSession { session, orgs })
    };
    Ok(relay.sessions.valid(None).await?.into_iter().filter_map(with_orgs).collect())
}

pub(super) async fn sessions(State(relay): State<Arc<Relay>>) -> Answer<Json<Vec<OrgSession>>> {
    Ok(Json(valid_sessions(&relay).await?))
}

pub(super) async fn status(State(relay): State<Arc<Relay>>) -> Answer<Json<Value>> {
    let (orgs, waiting) = (relay.store.count_orgs().await?, relay.store.waiting(now()).await?);
    let (totals, settings) = (Totals::of(&relay), relay.settings());
    let sessions = valid_sessions(&relay).await?.len();
    let crate::counters::Counts { reload_failed, acme_failure, .. } = relay.counters.lock().clone();
    let sites = |state| totals.states.get(&state).copied().unwrap_or_default();
    let (dark, incidents) = (sites(SiteState::Dark), totals.incidents);
    let warnings = [
        relay.certificate_warning(),
        acme_failure,
        relay
            .instance
            .as_ref()
            .and_then(|instance| instance.check_writes().err())
            .map(|error| error.to_string()),
        relay.instance.as_ref().and_then(|instance| instance.address_warning()),
        reload_failed.then(|| "the last reload failed: qb-relay reload says why".to_owned()),
        relay.draining.is_cancelled().then(|| "the relay is shutting down".to_owned()),
        (dark > 0).then(|| format!("disconnected sites: {dark}; see qb-relay site list")),
        (incidents > 0).then(|| format!("incidents at sites: {incidents}; see qb-relay site list")),
    ];
    Ok(Json(json!({
        "v": 1,
        "version": env!("CARGO_PKG_VERSION"),
        "url": settings.config.url,
        "key": relay.public,
        "started_ms": relay.started,
        "signup": settings.signup(),
        "certificate_expires_ms": relay.validity().map(|validity| validity.until),
        "orgs": orgs,
        "sites": relay.count(None),
        "connected": sites(SiteState::Connected),
        "links": totals.links,
        "waiting_intents": waiting.values().sum::<u64>(),
        "sessions": sessions,
        "instances": relay.instances(),
        "tunnels": relay.limiters.org_tunnels.total(),
        "event_streams": relay.limiters.org_event_streams.total(),
        "warnings": warnings.into_iter().flatten().collect::<Vec<_>>(),
    })))
}

pub(super) async fn fleets(State(relay): State<Arc<Relay>>) -> Answer<Json<Vec<Value>>> {
    let mut rows = Vec::new();
    for fleet in relay.fleets.all_stored() {
        let (log, bytes) = (fleet.log(), relay.store.fleet_bytes(fleet.id).await?);
        rows.push(json!({
            "v": 1, "id": fleet.id, "name": fleet.name, "org": fleet.org,
            "sites": log.sites().len(), "entries": log.head().seq + 1, "bytes": bytes,
        }));
    }
    Ok(Json(rows))
}
