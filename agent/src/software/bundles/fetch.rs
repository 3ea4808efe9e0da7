//! Fetches one bundle: finds its head, gets its chunks, and stores it.

mod chunks;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use qb_mesh::Lane;
use qb_model::basics::driver::capabilities;
use qb_model::{Digest, NodeId};
use tokio::sync::watch;

use super::copier::Copier;
use super::in_use::references;
use super::origin::Origin;
use super::remote::{CHUNK_DEADLINE, ask, holders};
use super::{Fetching, RETRY_PAUSE, publishers, verify_head};
use crate::context::node::Node;
use crate::messages::BlobPart;
use crate::software::bundles::Bundles;
use crate::software::store::Partial;
/// The longest deadline, for slower lines: the most that the mesh allows.
const SLOW_CHUNK_DEADLINE: Duration = Duration::from_secs(120);
/// Deadline of a request for the status of a node.
pub(super) const STATUS_DEADLINE: Duration = Duration::from_secs(3);
/// Interval of these requests. Each takes 250 bytes.
const CHECK_INTERVAL: Duration = Duration::from_millis(300);
/// Most nodes that are asked for their status.
const MAX_ASKED: usize = 32;

/// Fetches a bundle until it is complete, or until the site does not use it any more.
pub(super) async fn run(bundles: &Arc<Bundles>, digest: &Digest, fetching: &Arc<Fetching>) {
    let needed = || references(&bundles.node.site()).iter().any(|named| named.bundle == *digest);
    let attempt = || async {
        let fetched = try_fetch(bundles, digest, fetching).await;
        fetching.active.store(false, Ordering::Relaxed);
        fetched
    };
    fetch_until(digest, &fetching.progress, attempt, needed).await;
}

/// Repeats `fetch` until it succeeds, or until it fails and the bundle is not needed any more. If it is
/// needed later, fetching starts again.
async fn fetch_until<F: Future<Output = Result<(), String>>>(
    digest: &Digest,
    progress: &watch::Sender<Option<String>>,
    fetch: impl Fn() -> F,
    needed: impl Fn() -> bool,
) {
    while let Err(why) = fetch().await {
        tracing::debug!(%digest, "cannot fetch a bundle: {why}");
        progress.send_replace(Some(why));
        if !needed() {
            return;
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

async fn try_fetch(bundles: &Arc<Bundles>, digest: &Digest, fetching: &Arc<Fetching>) -> Result<(), String> {
    // It may have been pushed to this node since it was found missing, or since the last attempt.
    if bundles.store.path(digest).exists() {
        return Ok(());
    }
    let origin = Origin::of(&bundles.node, digest).await;
    let partial = partial(bundles, digest, &origin, fetching).await?;
    copy_own(bundles, &partial, fetching).await?;
    chunks::fetch(bundles, digest, origin, &partial, fetching).await?;
    // It is not new if its compressed file was expanded, or if it was pushed here meanwhile.
    let is_new = !bundles.store.has(digest);
    finish(bundles, &partial, fetching).await?;
    if !is_new {
        return Ok(());
    }
    super::publish_arrival(bundles, digest);
    if capabilities(partial.head().manifest().driver.as_str()).kubernetes
        && !partial.is_pushed()
        && let Err(error) = bundles.store.mark_fetched(digest)
    {
        // Without the mark, this node keeps the file.
        tracing::warn!("{error}");
    }
    Ok(())
}

/// Fills in the chunks that this node has: in the bundle's compressed file, or in the equal files of other bundles.
async fn copy_own(bundles: &Arc<Bundles>, partial: &Arc<Partial>, fetching: &Fetching) -> Result<(), String> {
    if partial.head().manifest().driver.as_str() == qb_backup::DRIVER {
        return Ok(());
    }
    let (bundles, partial) = (Arc::clone(bundles), Arc::clone(partial));
    let copy = move || {
        bundles.store.expand(&partial)?;
        Copier::default().copy_all(&bundles, &partial)
    };
    fetching.active.store(true, Ordering::Relaxed);
    tokio::task::spawn_blocking(copy).await.map_err(|e| e.to_string())?.map_err(|e| e.to_string())
}

/// Completes the bundle. A copy of a backup is read again for that: publishes how far that is.
async fn finish(bundles: &Bundles, partial: &Arc<Partial>, fetching: &Fetching) -> Result<(), String> {
    let (blobs, complete, all) = (bundles.store.clone(), Arc::clone(partial), partial.head().chunks());
    let mut finished = tokio::task::spawn_blocking(move || blobs.finish(&complete));
    fetching.active.store(true, Ordering::Relaxed);
    loop {
        let verified = partial.verified_chunks();
        fetching.received.store(all.saturating_add(verified), Ordering::Relaxed);
        fetching.progress.send_replace(Some(format!("{verified} of {all} MiB verified")));
        if let Ok(finished) = tokio::time::timeout(CHECK_INTERVAL, &mut finished).await {
            return finished.map_err(|e| e.to_string())?.map_err(|e| e.to_string());
        }
    }
}

/// The deadline of the next request for a chunk, after one that took so long, with or without success. With a fixed one, no
/// chunk would ever arrive over a line that is slower than it assumes.
fn next_deadline(took: Duration) -> Duration {
    took.saturating_mul(3).clamp(CHUNK_DEADLINE, SLOW_CHUNK_DEADLINE)
}

/// Opens the partial bundle. If there is none, takes its head from its compressed file, another node or the mirror.
async fn partial(
    bundles: &Arc<Bundles>,
    digest: &Digest,
    origin: &Option<Origin>,
    fetching: &Fetching,
) -> Result<Arc<Partial>, String> {
    let (blobs, requested, keys) = (bundles.store.clone(), *digest, publishers(&bundles.node));
    // The chunks that are here already are verified again, which takes its time. No publisher signs a copy of a backup:
    // that is resumed below, once its head was fetched and verified again.
    fetching.active.store(true, Ordering::Relaxed);
    let resumed = tokio::task::spawn_blocking(move || blobs.resume(&requested, &keys)).await;
    fetching.active.store(false, Ordering::Relaxed);
    if let Some(partial) = resumed.map_err(|e| e.to_string())? {
        return Ok(partial);
    }
    let (mut asked, mut why) = (0, String::new());
    if let Some(Ok(bytes)) = bundles.store.compressed(digest).map(|stored| stored.head_bytes()) {
        match start_partial(bundles, digest, bytes).await {
            Ok(partial) => return Ok(partial),
            Err(error) => why = format!("; this node's compressed copy cannot be expanded: {error}"),
        }
    }
    // First the nodes that report the bundle, then connected ones, which may have just received it.
    let mut peers: Vec<_> =
        holders(&bundles.node).await.remove(digest).unwrap_or_default().into_iter().collect();
    peers.truncate(MAX_ASKED);
    let mut near = connected(&bundles.node, digest);
    near.retain(|peer| !peers.contains(peer));
    peers.append(&mut near);
    for peer in peers {
        asked += 1;
        let bytes = match ask(&bundles.node, Lane::Blob, peer, digest, BlobPart::Head, CHUNK_DEADLINE).await {
            Ok(answer) => answer.bytes,
            Err(_) => continue,
        };
        match start_partial(bundles, digest, bytes).await {
            Ok(partial) => return Ok(partial),
            Err(error) => {
                why = format!("; the copy of {} is rejected: {error}", host(&bundles.node, &peer));
            }
        }
    }
    if let Some(origin) = origin {
        return start_partial(bundles, digest, origin.head().await?).await;
    }
    Err(format!("none of the {asked} nodes that were asked has the bundle{why}"))
}

/// Verifies the head of a bundle, and creates its partial file or continues the one that exists.
pub(super) async fn start_partial(
    bundles: &Arc<Bundles>,
    digest: &Digest,
    bytes: Vec<u8>,
) -> Result<Arc<Partial>, String> {
    let (blobs, requested, node) = (bundles.store.clone(), *digest, bundles.node.clone());
    let started = tokio::task::spawn_blocking(move || {
        let head = verify_head(&bytes, &node)?;
        head.is(&requested).map_err(|e| e.to_string())?;
        blobs.create(Arc::new(head), &bytes).map_err(|e| e.to_string())
    });
    started.await.map_err(|e| e.to_string())?
}

pub(super) fn host(node: &Node, peer: &NodeId) -> String {
    node.site().node(peer).map_or_else(|| peer.to_string(), |record| record.host.to_string())
}

/// The connected nodes that are asked for a bundle.
fn connected(node: &Node, digest: &Digest) -> Vec<NodeId> {
    let voters = node.voters();
    let reporting: BTreeSet<NodeId> = {
        let board = node.board();
        let reports = board.iter().map(|entry| &entry.report);
        reports.filter(|report| report.bundles.contains(digest)).map(|report| report.node).collect()
    };
    likeliest(node.connected(), &voters, &reporting)
}

/// At most [`MAX_ASKED`] nodes: voters first, then those that report the bundle. A voter is connected to all nodes of its
/// site, of which only a few keep the file.
fn likeliest(connected: BTreeSet<NodeId>, voters: &[NodeId], reporting: &BTreeSet<NodeId>) -> Vec<NodeId> {
    let mut all = Vec::from_iter(connected);
    all.sort_by_key(|peer| (!voters.contains(peer), !reporting.contains(peer)));
    all.truncate(MAX_ASKED);
    all
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    #[test]
    fn a_slow_line_gets_longer_deadlines() {
        let next = |seconds| next_deadline(Duration::from_secs(seconds)).as_secs();
        assert_eq!([0, 10, 30, 90].map(next), [30, 30, 90, 120]);
    }

    #[test]
    fn the_few_nodes_that_keep_a_bundle_are_asked_in_a_large_site() {
        let node = |n: u8| NodeId([n; 32]);
        let asked = likeliest((0..250).map(node).collect(), &[node(249)], &BTreeSet::from([node(200)]));
        assert_eq!(asked.len(), MAX_ASKED);
        assert_eq!(asked[..3], [249, 200, 0].map(node));
    }

    #[tokio::test(start_paused = true)]
    async fn a_bundle_that_nothing_names_any_more_is_given_up() {
        let (progress, tries) = (watch::Sender::new(None), Cell::new(0));
        let fetch = || {
            tries.set(tries.get() + 1);
            std::future::ready(Err("nobody has it".to_owned()))
        };
        let fetched = fetch_until(&Digest([1; 32]), &progress, fetch, || tries.get() < 3);
        let ended = tokio::time::timeout(RETRY_PAUSE * 10, fetched).await;
        assert!(ended.is_ok(), "it is fetched for ever");
        assert_eq!((tries.get(), progress.borrow().as_deref()), (3, Some("nobody has it")));
    }
}
