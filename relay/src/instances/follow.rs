//! What this instance learns from the others.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use qb_model::SiteId;
use tokio::sync::mpsc;
use tokio::time::{MissedTickBehavior, interval, sleep, timeout};

use super::Note;
use crate::clock::now;
use crate::limits::{INSTANCE_CHECK, NOTES};
use crate::relay::Relay;
use crate::store::{Server, StoreError};

/// The notes of a notification, unless it is this instance's own.
pub(super) fn unpack(own: u64, text: &str) -> Vec<Note> {
    let mut lines = text.lines();
    if lines.next() == Some(&own.to_string()) {
        return Vec::new();
    }
    lines.filter_map(|line| serde_json::from_str(line).ok()).collect()
}

/// Receives notifications. Sites that have to be read again go to `changed`.
pub(super) async fn listen(relay: Arc<Relay>, own: u64, server: Server, changed: mpsc::Sender<SiteId>) {
    let hear = |note| match note {
        // The periodic check finds what has no room.
        Note::Site(site) => drop(changed.try_send(site)),
        Note::Outbox(site) => relay.site(&site).iter().for_each(|site| site.wake()),
        Note::Event(site, event) => drop(relay.site(&site).and_then(|site| site.events.append(event))),
        Note::JoinRequest(request) => {
            relay.site(&request.invitation.site).iter().for_each(|site| site.add_join_request(&request));
        }
        Note::Claim(claim) => relay.claims.add(claim),
        Note::Fleets => relay.fleets.changed.notify_one(),
        Note::Sessions => relay.sessions_changed.notify_one(),
    };
    loop {
        let error = server.listen(|text| unpack(own, text).into_iter().for_each(hear)).await;
        tracing::warn!(%error, "no notifications arrive; until they do, changes are found every {INSTANCE_CHECK:?}");
        sleep(INSTANCE_CHECK / 4).await;
    }
}

/// Reads sites again that were notified, and regularly those that differ from the database.
pub(super) async fn catch_up(relay: Arc<Relay>, mut changed: mpsc::Receiver<SiteId>) {
    let mut checks = interval(INSTANCE_CHECK);
    checks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        let mut sites = Vec::new();
        tokio::select! {
            _ = checks.tick() => match missed(&relay).await {
                Ok(missed) => sites = missed,
                Err(error) => tracing::warn!(%error, "cannot check for changes by other instances"),
            },
            count = changed.recv_many(&mut sites, NOTES) => if count == 0 {
                return;
            },
        }
        for site in BTreeSet::from_iter(sites) {
            if let Err(error) = relay.load_site(site).await {
                tracing::warn!(%site, "cannot read what another instance has stored: {error:#}");
            }
        }
    }
}

/// Wakes the outboxes in which intents wait, and returns the sites that differ from the database.
async fn missed(relay: &Relay) -> Result<Vec<SiteId>, StoreError> {
    relay.store.waiting(now()).await?.keys().filter_map(|site| relay.site(site)).for_each(|site| site.wake());
    let mut stored = BTreeMap::from_iter(relay.store.revisions().await?);
    let held = relay.all_sites().into_iter().filter(|site| {
        let stored = stored.remove(&site.id());
        stored.is_none() || stored != site.revision()
    });
    let differing: Vec<SiteId> = held.map(|site| site.id()).collect();
    Ok(differing.into_iter().chain(stored.into_keys()).collect())
}

/// Ends the copies of sessions that are over.
pub(super) async fn check_sessions(relay: Arc<Relay>) {
    loop {
        // Notified or not.
        let _ = timeout(INSTANCE_CHECK, relay.sessions_changed.notified()).await;
        if let Err(error) = relay.sessions.refresh().await {
            tracing::warn!(%error, "cannot check for ended sessions");
        }
    }
}
