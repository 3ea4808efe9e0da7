//! Reads the views of a site over its links, so that the relay can show them while the site is not connected.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt as _;
use qb_model::attest::Attestation;
use tokio::time::{sleep, timeout};

use crate::clock::now;
use crate::limits::{ASK, FLEET_REFRESH_FACTOR, FLEET_REFRESH_SPREAD, REFRESH_MIN, RUSH_MS, RUSH_SPREAD};
use crate::link::request::{self, LinkRequest};
use crate::relay::Relay;
use crate::site::LiveSite;
use crate::site::views::{ViewKind, ViewRequest};

/// Reads a site's views after each change and at regular intervals, as long as the relay serves it.
pub(crate) async fn refresh_views(relay: Arc<Relay>, site: Arc<LiveSite>) {
    let mut channels = None;
    let mut copier = crate::signed_copies::Copier::default();
    let (every, mut generation) = (relay.settings().config.timing.refresh, relay.store.generation());
    let kept_ms = u64::try_from((every * FLEET_REFRESH_FACTOR * 2).as_millis()).unwrap_or(u64::MAX);
    loop {
        tokio::select! {
            () = site.stop.cancelled() => return,
            () = wait(&relay, &site, every) => {}
        }
        if site.links.own_gateway().is_none() {
            // The instance that has the gateway's link stores a newer one in each interval.
            if site.links.gateway().is_some() {
                site.views.release_attestation(now().saturating_sub(kept_ms));
            }
            continue;
        }
        if generation != relay.store.generation() {
            (generation, channels, copier) = (relay.store.generation(), None, Default::default());
        }
        let new = Box::pin(read_all(&site)).await;
        let attested =
            new.iter().find(|(part, ..)| *part == ViewKind::Attestation.name()).map(|(.., at)| *at);
        if !new.is_empty() {
            match relay.store.put_views(site.id(), new).await {
                Ok(()) => site.views.release_attestation(attested.unwrap_or_default()),
                Err(error) => tracing::warn!(site = %site.name, %error, "cannot store the site's views"),
            }
        }
        Box::pin(copier.refresh(&relay.store, &site)).await;
        Box::pin(crate::notify::read_channels(&relay, &site, &mut channels)).await;
    }
}

/// Waits for a change or the next interval. Several changes within a short time count as one.
async fn wait(relay: &Relay, site: &LiveSite, every: Duration) {
    let fleet = relay.fleets.of_site(site);
    let rest = if fleet.is_some() { every * FLEET_REFRESH_FACTOR } else { every };
    if timeout(rest, site.views.refresh_requested()).await.is_ok() {
        let sites = fleet.map_or(0, |fleet| fleet.log().sites().len());
        sleep(delay(sites, site.id().0.0[0], every)).await;
    }
    if now().saturating_sub(relay.started) < RUSH_MS && Box::pin(relay.limiters.turns.give_way(every)).await {
        // Otherwise all sites would be read at the same moment, now and in every interval after.
        let spread = RUSH_SPREAD.mul_f64(relay.count(None) as f64).min(every);
        sleep(spread * u32::from(site.id().0.0[0]) / 256).await;
    }
    // The read that follows covers the changes that were announced in the meantime.
    site.views.refresh_requested().now_or_never();
}

/// The time from a change to the read, at most `longest`. One order changes all `sites` of a fleet, so the first third of
/// the time is left to its delivery, and the reads are spread over the rest by `position`.
fn delay(sites: usize, position: u8, longest: Duration) -> Duration {
    let shortest = REFRESH_MIN.min(longest);
    let spread = FLEET_REFRESH_SPREAD.mul_f64(sites as f64).min(longest.saturating_sub(shortest));
    shortest + spread * (128 + u32::from(position)) / 384
}

/// Stores a view, and compares the checkpoint of an attestation with earlier ones. Returns the view if it is valid.
fn accept(site: &LiveSite, part: ViewKind, json: &Bytes, at: u64) -> Option<Vec<u8>> {
    if part == ViewKind::Attestation
        && let Ok(document) = serde_json::from_slice::<Attestation>(json)
    {
        site.checkpoints.compare(&site.verified(), &document, at, &site.incidents);
        site.notify_changed();
    }
    site.views.store(part, json.clone(), at).then(|| json.to_vec())
}

/// Reads all views. Returns the new ones with their names and times.
async fn read_all(site: &Arc<LiveSite>) -> Vec<(&'static str, Vec<u8>, u64)> {
    let mut new = Vec::new();
    for part in ViewKind::ALL {
        let Some(link) = site.links.gateway() else { break };
        let at = now();
        let Ok(asked) = ViewRequest::new(part, site.verified()).await else { continue };
        match request::send(&link, LinkRequest::get(asked.path.clone()), ASK).await {
            Ok(response) if response.status.is_success() => {
                let shared = Arc::clone(site);
                match part.process(move || accept(&shared, part, &asked.complete(response.body), at)).await {
                    Ok(json) => new.extend(json.map(|json| (part.name(), json, at))),
                    Err(_) => tracing::warn!("the comparison of signed checkpoints was interrupted"),
                }
            }
            Ok(response) => {
                tracing::debug!(site = %site.name, part = part.name(), status = %response.status, "the site did not answer with a view");
            }
            Err(error) => {
                tracing::debug!(site = %site.name, part = part.name(), "{error}");
                break;
            }
        }
    }
    new
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limits::REFRESH;

    #[test]
    fn the_views_of_a_large_fleet_are_read_after_the_order_and_not_all_at_once() {
        assert_eq!(delay(0, 255, REFRESH), REFRESH_MIN);
        for sites in [2_000, 20_000] {
            let delays = Vec::from_iter((0..=255).map(|position| delay(sites, position, REFRESH)));
            assert!(delays.is_sorted_by(|a, b| a < b), "{delays:?}");
            assert!(delays[0] >= REFRESH / 3 && delays[255] <= REFRESH);
        }
    }
}
