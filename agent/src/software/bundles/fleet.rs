//! Downloads the bundles that orders of the fleet name, from the mirror or else from a relay. Only one node of a site does
//! this, so a bundle crosses the site's line once and a bandwidth limit holds for the whole site. The other nodes fetch it
//! from that node. Chunks that the site has in other bundles are copied instead.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use qb_drivers::bundle::CHUNK_BYTES;
use qb_model::Digest;
use tokio::time::Instant;

use super::copier::Copier;
use super::maintenance::CHECK_INTERVAL;
use super::origin::{Origin, Transfer};
use super::{Bundles, fetch, publish_arrival, publishers, remote};
use crate::context::events;
use crate::software::store::Partial;
use crate::uplink::RelayRoute;
use crate::uplink::table::Uplinks;

/// Longest pause after a failed download. Thousands of sites may wait for the same missing bundle.
const MAX_PAUSE: Duration = Duration::from_secs(300);
/// Smallest request in bytes: below this, the handshakes of the requests would cost too much of the bandwidth.
const MIN_REQUEST: u64 = 64 * 1024;
/// Most chunks that are downloaded between two steps of copying.
const ROUND_CHUNKS: usize = 8;

/// The last failure to download a bundle.
struct Failure {
    at: Instant,
    pause: Duration,
}

struct Downloader {
    bundles: Arc<Bundles>,
    uplinks: Arc<Uplinks>,
    route: RelayRoute,
    failures: BTreeMap<Digest, Failure>,
}

/// Downloads bundles for as long as the agent runs.
pub async fn run(bundles: Arc<Bundles>, uplinks: Arc<Uplinks>, route: RelayRoute) {
    let node = bundles.node.clone();
    let mut downloader = Downloader { bundles, uplinks, route, failures: BTreeMap::new() };
    let (mut state, mut accepted) = (node.state.clone(), Vec::new());
    loop {
        // A bundle that was rejected may be acceptable with a new publisher.
        if std::mem::replace(&mut accepted, publishers(&node)) != accepted {
            downloader.failures.clear();
        }
        node.cancel.run_until_cancelled(downloader.download_missing()).await;
        tokio::select! {
            changed = state.changed() => if changed.is_err() { return },
            () = node.next_round(CHECK_INTERVAL) => {}
            () = node.cancel.cancelled() => return,
        }
    }
}

impl Downloader {
    /// Whether this node has the lowest key among those with a link to a relay.
    fn is_responsible(&self) -> bool {
        let (me, up) = (self.bundles.node.id(), self.uplinks.up());
        !up.is_empty() && up.iter().flat_map(|relay| self.uplinks.others(relay, &me)).all(|other| me < other)
    }

    async fn download_missing(&mut self) {
        let node = self.bundles.node.clone();
        let mut wanted = node.site().fleet_bundles();
        wanted.retain(|digest, _| self.is_responsible() && !self.bundles.store.has(digest));
        if !wanted.is_empty() {
            let holders = remote::holders(&node).await;
            wanted.retain(|digest, _| !holders.contains_key(digest));
        }
        self.failures.retain(|digest, _| wanted.contains_key(digest));
        self.bundles.fleet_progress.lock().retain(|digest, _| wanted.contains_key(digest));
        for digest in wanted.into_keys() {
            if self.failures.get(&digest).is_some_and(|last| last.at.elapsed() < last.pause) {
                continue;
            }
            let before = self.received(&digest);
            let Err(why) = self.download(&digest).await else { continue };
            let text = format!("cannot be downloaded: {why}");
            let last = self.failures.get(&digest).filter(|_| self.received(&digest) == before);
            if !self.failures.contains_key(&digest) {
                tracing::warn!(%digest, "a bundle {text}");
                node.events.publish(events::now(), "bundle", &digest.short(), &text);
            }
            let pause = last.map_or(CHECK_INTERVAL / 2, |last| (last.pause * 2).min(MAX_PAUSE));
            self.failures.insert(digest, Failure { at: Instant::now(), pause });
            self.bundles.fleet_progress.lock().insert(digest, text);
        }
    }

    /// The number of chunks of an unfinished bundle.
    fn received(&self, digest: &Digest) -> u32 {
        self.bundles.store.partial(digest).map_or(0, |partial| partial.have().count())
    }

    /// Tries the mirror, and then each relay. The error names the failure of each.
    async fn download(&self, digest: &Digest) -> Result<(), String> {
        let (node, mut errors) = (&self.bundles.node, Vec::new());
        match Origin::at_mirror(node, digest).await {
            Ok(Some(mirror)) => match self.copy(&mirror, digest).await {
                Ok(()) => return Ok(()),
                Err(why) => errors.push(format!("the mirror's copy: {why}")),
            },
            Ok(None) => {
                errors.extend(node.config.bundle_mirror.iter().map(|_| "the mirror lacks it".to_owned()));
            }
            Err(why) => errors.push(why),
        }
        if let Some(why) = errors.first().filter(|_| !self.failures.contains_key(digest)) {
            node.events.publish(
                events::now(),
                "bundle",
                &digest.short(),
                format!("is requested from the relay: {why}"),
            );
        }
        let urls: Vec<String> =
            node.site().trust().relays().values().map(|relay| relay.url.clone()).collect();
        let path = qb_portal::fleet_bundles::download_path(&node.enrolment.site, digest);
        for url in urls {
            let copied = match Origin::at_relay(self.route.dial(&url), path.clone()).await {
                Ok(relay) => self.copy(&relay, digest).await,
                Err(why) => Err(why),
            };
            match copied {
                Ok(()) => return Ok(()),
                Err(why) => errors.push(format!("{url}: {why}")),
            }
        }
        Err(format!("{}; `qb fleet bundle list` shows what the relay has", errors.join("; ")))
    }

    /// Copies the missing chunks. Stops without an error if no order needs the bundle any more, or another node takes over.
    async fn copy(&self, origin: &Origin, digest: &Digest) -> Result<(), String> {
        let bundles = &self.bundles;
        let partial = fetch::start_partial(bundles, digest, origin.head().await?).await?;
        // It enters the site here, as with a push.
        partial.mark_pushed();
        let (have, all) = (partial.have(), partial.head().chunks());
        tracing::info!(%digest, "downloading a bundle, of which {} of {all} MiB are here", have.count());
        let (mut copier, mut sent) = (Copier::with_members(bundles).await, 0);
        while !partial.is_complete() {
            let (back, missing) = copy_stored(bundles, &partial, copier).await?;
            copier = back;
            for chunk in missing.into_iter().take(ROUND_CHUNKS) {
                let wanted = bundles.node.site().fleet_bundles().remove(digest);
                let Some(limit) = wanted.filter(|_| self.is_responsible()) else { return Ok(()) };
                let progress = format!("{} of {all} MiB downloaded", partial.have().count());
                bundles.fleet_progress.lock().insert(*digest, progress);
                let range = partial.head().chunk(chunk).ok_or("the bundle has no such chunk")?;
                let transfer = read_limited(range, limit, |part| origin.transfer(part)).await?;
                sent += transfer.sent;
                let partial = Arc::clone(&partial);
                let write = move || partial.write_chunk(chunk, &transfer.bytes);
                let written = tokio::task::spawn_blocking(write).await;
                written.map_err(|e| e.to_string())?.map_err(|e| e.to_string())?;
            }
        }
        tracing::info!(%digest, "downloaded {} MiB for a bundle of {all} MiB", u64::div_ceil(sent, 1 << 20));
        let store = bundles.store.clone();
        let finished = tokio::task::spawn_blocking(move || store.finish(&partial)).await;
        finished.map_err(|e| e.to_string())?.map_err(|e| e.to_string())?;
        publish_arrival(bundles, digest);
        bundles.node.report_now.notify_one();
        Ok(())
    }
}

/// One step of copying. Returns the copier, and the chunks that have to be downloaded.
async fn copy_stored(
    bundles: &Arc<Bundles>,
    partial: &Arc<Partial>,
    mut copier: Copier,
) -> Result<(Copier, Vec<u32>), String> {
    let (bundles, partial) = (Arc::clone(bundles), Arc::clone(partial));
    let step = move || copier.step(&bundles, &partial).map(|missing| (copier, missing));
    tokio::task::spawn_blocking(step).await.map_err(|e| e.to_string())?.map_err(|e| e.to_string())
}

/// Reads a range with at most `kbit` kbit/s on average, counting the bytes as they are sent. Each request takes at most about
/// a second of that bandwidth, so that the line is never full for long.
async fn read_limited<F: Future<Output = Result<Transfer, String>>>(
    range: std::ops::Range<u64>,
    kbit: Option<u32>,
    read: impl Fn(std::ops::Range<u64>) -> F,
) -> Result<Transfer, String> {
    let Some(kbit) = kbit else { return read(range).await };
    let per_second = u64::from(kbit.max(1)) * 125;
    let (mut all, mut from) = (Transfer { bytes: Vec::with_capacity(CHUNK_BYTES), sent: 0 }, range.start);
    while from < range.end {
        let (to, begun) = (range.end.min(from + per_second.max(MIN_REQUEST)), Instant::now());
        let Transfer { bytes, sent } = read(from..to).await?;
        all.bytes.extend(bytes);
        all.sent += sent;
        tokio::time::sleep_until(begun + Duration::from_micros(sent * 1_000_000 / per_second)).await;
        from = to;
    }
    Ok(all)
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_download_stays_within_its_bandwidth() {
        let content = |range: std::ops::Range<u64>| Vec::from_iter(range.map(|at| at.to_le_bytes()[1]));
        // The limit, the seconds that a request takes, and the factor of compression; then the seconds and requests for a
        // million bytes.
        for (kbit, line, factor, expected) in [
            (None, 0, 1, (0, 1)),
            (Some(1_000), 0, 1, (8, 8)),
            (Some(1_000), 0, 4, (2, 8)),
            (Some(1_000), 3, 1, (24, 8)),
            (Some(100), 0, 1, (80, 16)),
        ] {
            let (begun, requests) = (Instant::now(), Cell::new(0));
            let read = |range| {
                requests.set(requests.get() + 1);
                async move {
                    tokio::time::sleep(Duration::from_secs(line)).await;
                    let bytes: Vec<u8> = content(range);
                    Ok(Transfer { sent: bytes.len() as u64 / factor, bytes })
                }
            };
            let whole = Transfer { bytes: content(7..1_000_007), sent: 1_000_000 / factor };
            assert!(read_limited(7..1_000_007, kbit, read).await == Ok(whole));
            assert_eq!((begun.elapsed().as_secs(), requests.get()), expected, "{kbit:?}");
        }
    }
}
