//! Views of a site: current ones from the gateway, or the last known ones with their age.

use std::sync::Arc;

use qb_model::attest::{Attestation, Proof};
use qb_model::words::{fingerprint, words};
use qb_model::{NodeId, PublicKey};
use qb_portal::Answer;
use qb_portal::view::{
    AdminKeyView, AdminView, AlertView, Counts, DoorView, Head, LinkView, NodeView, Problem, RelayView,
    SiteView,
};
use serde::de::DeserializeOwned;

use super::not_available;
use crate::clock::now;
use crate::limits::ASK;
use crate::link::request::{self, LinkRequest, SiteAnswer};
use crate::relay::Relay;
use crate::site::Link;
use crate::site::LiveSite;
use crate::site::alerts;
use crate::site::packed::PackedSite;
use crate::site::views::{ViewKind, ViewRequest};
use crate::store::Store;

/// A view, and when it was read if it is not current.
pub(super) struct Seen<T> {
    pub(super) value: T,
    pub(super) stale: Option<u64>,
}

/// Reads a view from the site, or returns the stored one.
pub(super) async fn view<T: DeserializeOwned + Send + 'static>(
    site: &Arc<LiveSite>,
    part: ViewKind,
) -> Answer<Seen<T>> {
    let (asked, shared) = (ViewRequest::new(part, site.verified()).await?, Arc::clone(site));
    let why = match request::send_to_site(site, &LinkRequest::get(asked.path.clone()), ASK).await {
        SiteAnswer::Response(mut response) if response.status.is_success() => {
            let accept = move || -> Answer<Seen<T>> {
                response.body = asked.complete(response.body);
                let value = request::decode(&response)?;
                shared.views.store(part, response.body, now());
                Ok(Seen { value, stale: None })
            };
            return part.process(accept).await?;
        }
        SiteAnswer::Response(response) if !response.status.is_server_error() => {
            return Err(request::decode::<T>(&response)
                .err()
                .unwrap_or_else(|| Problem::internal("Asking the site")));
        }
        SiteAnswer::Response(response) => format!("its gateway answers {}", response.status),
        SiteAnswer::Unreachable(why) => why,
    };
    site.load_views().await;
    match part.process(move || shared.views.get::<T>(part)).await? {
        Some((value, at)) => Ok(Seen { value, stale: Some(at) }),
        None => Err(not_available("The relay has no cached copy of this data", &why)),
    }
}

/// The site, current or as last read.
pub(super) async fn site(site: &Arc<LiveSite>) -> Answer<SiteView> {
    match view::<SiteView>(site, ViewKind::Site).await {
        Ok(seen) => Ok(checked(site, seen.value, seen.stale)),
        Err(_) => Ok(last_site(site)),
    }
}

/// The site as last read. Lists use it to avoid requests.
pub(super) fn last_site(site: &LiveSite) -> SiteView {
    match site.views.get::<SiteView>(ViewKind::Site) {
        Some((value, at)) => {
            let stale = site.links.gateway().is_none().then_some(at);
            checked(site, value, stale)
        }
        None => checked(site, blank(site), Some(0)),
    }
}

/// Replaces fields of the gateway's view with what the relay verified itself, and adds the age of the view.
fn checked(site: &LiveSite, mut view: SiteView, stale: Option<u64>) -> SiteView {
    let verified = site.verified();
    (view.id, view.name) = (site.id(), site.name.clone());
    view.words = words(&site.id().0.0).join(" ");
    let provisional = verified.trust.is_provisional();
    view.trust = if provisional { "provisional" } else { "settled" }.to_owned();
    view.trusts_portal = verified.trust.trusts_portal();
    view.relays = relays(site, &verified, view.relays);
    if let Some(at) = stale {
        view.waiting_on.insert(0, alerts::stale(site, at, now()));
    }
    view
}

/// The relays that the site trusts. For this relay, its own list of links is used.
fn relays(site: &LiveSite, verified: &PackedSite, reported: Vec<RelayView>) -> Vec<RelayView> {
    let linked = |key: &PublicKey| -> Vec<LinkView> {
        if *key != site.relay() {
            return reported.iter().find(|r| r.key == *key).map(|r| r.links.clone()).unwrap_or_default();
        }
        let view = |link: Arc<Link>| {
            let node = link.node;
            Some(LinkView { node, host: verified.roster.host(&node)?.clone(), agent: link.agent() })
        };
        site.links.live().into_iter().filter_map(view).collect()
    };
    let all = verified.trust.relays().iter();
    all.map(|(key, relay)| RelayView { url: relay.url.clone(), key: *key, links: linked(key) }).collect()
}

/// The head of a site that is not founded yet.
pub(super) fn beginning(site: &LiveSite) -> Head {
    let verified = site.verified();
    Head { index: 0, hash: site.id().0, trust: verified.trust.head(), log_time: verified.log_time() }
}

/// A site that was never read.
fn blank(site: &LiveSite) -> SiteView {
    let verified = site.verified();
    let id = site.id();
    // `relay` is a host name; the node's key is the site's own, which is nobody's.
    let host = "relay".parse().expect("relay is a host name");
    SiteView {
        v: 1,
        id,
        words: String::new(),
        name: site.name.clone(),
        founded: verified.roster.last() > 0,
        trust: String::new(),
        trusts_portal: false,
        door: DoorView { node: NodeId(id.0.0), host, agent: "none".to_owned() },
        head: beginning(site),
        voters: Vec::new(),
        leader: None,
        term: 0,
        may_fail: 0,
        relays: Vec::new(),
        counts: Counts::default(),
        clusters: 0,
        agent_upgrade: None,
        waiting_on: Vec::new(),
    }
}

/// The nodes of the site, and those that wait at the relay.
pub(super) async fn nodes(site: &Arc<LiveSite>) -> Answer<Vec<NodeView>> {
    let knocks = site.knocks.views();
    let mut nodes = match view::<Vec<NodeView>>(site, ViewKind::Nodes).await {
        Ok(seen) => aged(site, seen),
        Err(problem) if knocks.is_empty() => return Err(problem),
        Err(_) => Vec::new(),
    };
    // What the site heard itself counts for more.
    let unknown = knocks.into_iter().filter(|knock| nodes.iter().all(|node| node.id != knock.id));
    let unknown: Vec<NodeView> = unknown.collect();
    nodes.extend(unknown);
    nodes.sort_by(|a, b| (&a.name, &a.id).cmp(&(&b.name, &b.id)));
    Ok(nodes)
}

/// Adds the age of the view to the ages of the nodes' reports.
fn aged(site: &LiveSite, seen: Seen<Vec<NodeView>>) -> Vec<NodeView> {
    let mut nodes = seen.value;
    if let Some(at) = seen.stale {
        let (now, age) = (now(), now().saturating_sub(at));
        for node in &mut nodes {
            node.report_age_ms = node.report_age_ms.map(|ms| ms.saturating_add(age));
            node.waiting_on.get_or_insert_with(|| alerts::stale(site, at, now));
        }
    }
    nodes
}

/// The administrators, from the verified trust log.
pub(super) fn admins(site: &LiveSite) -> Vec<AdminView> {
    let verified = site.verified();
    let key = |(key, entry): (&PublicKey, &qb_model::trust::AdminKey)| AdminKeyView {
        key: *key,
        fingerprint: fingerprint(&key.0),
        class: entry.class,
        expires: entry.expires,
    };
    let admins = verified.trust.admins().iter();
    let view = |(id, admin): (&qb_model::Name, &qb_model::trust::Admin)| AdminView {
        admin: id.clone(),
        name: admin.name.clone(),
        role: admin.role,
        generation: admin.generation,
        keys: admin.keys.iter().map(key).collect(),
    };
    admins.map(view).collect()
}

/// The signed checkpoint, current or as last read. Readers verify it themselves and see its age from the signed time.
///
/// While the site is offline it comes with the relay's own trust log if that is longer, so that clients can remove an
/// administrator whose audit record was not copied any more.
pub(super) async fn attestation(store: &Store, site: &Arc<LiveSite>) -> Answer<Attestation> {
    let (held, at) = match view::<Attestation>(site, ViewKind::Attestation).await {
        Ok(Seen { value, stale: None }) => return Ok(value),
        Ok(Seen { value, stale: Some(at) }) => (Ok(value), at),
        Err(problem) if problem.code == qb_portal::error::code::UNAVAILABLE => (Err(problem), 0),
        Err(problem) => return Err(problem),
    };
    let newer = store.attestation(site.id(), at).await.unwrap_or_else(|error| {
        tracing::warn!(site = %site.name, %error, "cannot read the site's stored attestation");
        None
    });
    let site = Arc::clone(site);
    let combine = move || {
        let newer = newer.and_then(|json| serde_json::from_slice::<Attestation>(&json).ok());
        with_own_log(&site, newer.map_or(held, Ok))
    };
    ViewKind::Attestation.process(combine).await?
}

/// The attestation of a site that is offline: the `stored` one, with the relay's trust log where that continues it.
fn with_own_log(site: &LiveSite, stored: Answer<Attestation>) -> Answer<Attestation> {
    let stored = match stored {
        Err(problem) if site.is_unfounded() => return Err(problem),
        found => found.ok(),
    };
    let verified = site.verified().unpack();
    let own = Attestation::from(&Proof {
        charter: verified.charter.envelope().to_vec(),
        trust: verified.trust.log().to_vec(),
        founding: None,
        roster: Vec::new(),
        voters: Vec::new(),
        checkpoint: None,
        why: None,
    });
    // The relay's log may have dropped rotations since. After a compaction it would not fit the stored checkpoint.
    let is_continued = |stored: &Attestation| {
        let head =
            stored.decode().ok().and_then(|proof| proof.trust.last().map(qb_model::trust::TrustEntry::head));
        let fits = |head| verified.trust.contains(&head) && !verified.trust.is_compacted_after(&head);
        own.trust.starts_with(&stored.trust) || head.is_some_and(fits)
    };
    let value = match stored {
        Some(stored) if is_continued(&stored) => Attestation { trust: own.trust, ..stored },
        Some(stored) => stored,
        None => own,
    };
    Ok(Attestation { why: Some("the relay has no link to the site".to_owned()), ..value })
}

/// The charter's envelope.
pub(super) fn charter(site: &LiveSite) -> Answer<String> {
    let charter = site.verified().charter.envelope().to_vec();
    String::from_utf8(charter).map_err(|_| Problem::internal("Reading the charter"))
}

/// The site's alerts as last known, and the relay's own.
pub(super) async fn alerts(relay: &Arc<Relay>, site: &Arc<LiveSite>) -> Answer<Vec<AlertView>> {
    let mut own = alerts::of_site(site, now(), relay.settings().config.timing.dark);
    own.extend(crate::outbox::undelivered::alerts(&relay.store, site, now()).await?);
    own.extend(relay.validity().and_then(|validity| alerts::of_certificate(validity, now())));
    let mut all = match view::<Vec<AlertView>>(site, ViewKind::Alerts).await {
        Ok(seen) => seen.value,
        Err(_) => Vec::new(),
    };
    all.splice(0..0, own);
    Ok(all)
}
