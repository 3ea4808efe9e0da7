//! Fetches one bundle: requests nodes which chunks they have, requests chunks, verifies and writes them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use qb_drivers::bundle::packed;
use qb_mesh::Lane;
use qb_model::basics::driver::capabilities;
use qb_model::{Digest, NodeId};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::origin::Origin;
use super::remote::holders;
use super::{Fetching, RETRY_PAUSE, SharedStatus, publishers, references, verify_head};
use crate::context::node::Node;
use crate::messages::{BlobAnswer, BlobPart, BlobRequest, kind};
use crate::software::bundles::Bundles;
use crate::software::store::Partial;
use crate::software::store::bitmap::Bitmap;
use crate::software::store::chunk_sources::{self, Peer, SETTLE_FROM, SETTLE_MS, SILENCE_MS, Source, View};

/// Deadline of a request for a chunk or a head: 1 MiB at 1 Mbit/s, and the wait behind other requests.
pub(super) const CHUNK_DEADLINE: Duration = Duration::from_secs(30);
/// The longest deadline, for slower lines: the most that the mesh allows.
const SLOW_CHUNK_DEADLINE: Duration = Duration::from_secs(120);
/// Deadline of a request for the status of a node.
pub(super) const STATUS_DEADLINE: Duration = Duration::from_secs(3);
/// Interval of these requests. Each takes 250 bytes.
const CHECK_INTERVAL: Duration = Duration::from_millis(300);
/// Most nodes that are asked for their status.
const MAX_ASKED: usize = 32;
/// How long a source is not used after an error, in milliseconds.
const REST_MS: u64 = 3_000;

/// The result of a request.
enum Reply {
    Status(NodeId, Option<BlobAnswer>),
    /// With the time that the request took.
    Chunk(u32, Source, Result<BlobAnswer, String>, Duration),
}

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
    Fetch {
        bundles,
        digest,
        origin: origin.map(Arc::new),
        partial: Arc::clone(&partial),
        fetching,
        start: Instant::now(),
        peers: BTreeMap::new(),
        resting: BTreeMap::new(),
        requested: BTreeMap::new(),
        status_requests: 0,
        all_answered: false,
        progressed: 0,
        deadline: CHUNK_DEADLINE,
        running: JoinSet::new(),
    }
    .run()
    .await?;
    finish(bundles, &partial, fetching).await?;
    super::publish_arrival(bundles, digest);
    if capabilities(partial.head().manifest().driver.as_str()).kubernetes
        && let Err(error) = bundles.store.mark_fetched(digest)
    {
        // Without the mark, this node keeps the file.
        tracing::warn!("{error}");
    }
    Ok(())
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

/// Opens the partial bundle. If there is none, fetches its head from another node or the mirror.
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

pub(super) async fn ask(
    node: &Node,
    lane: Lane,
    peer: NodeId,
    bundle: &Digest,
    part: BlobPart,
    deadline: Duration,
) -> Result<BlobAnswer, String> {
    let request = BlobRequest { bundle: *bundle, part, takes_packed: true };
    node.request_on(lane, peer, kind::BLOB, &request, deadline).await.map_err(|e| e.to_string())
}

/// The state of fetching one bundle.
struct Fetch<'a> {
    bundles: &'a Arc<Bundles>,
    digest: &'a Digest,
    origin: Option<Arc<Origin>>,
    partial: Arc<Partial>,
    fetching: &'a Arc<Fetching>,
    start: Instant,
    peers: BTreeMap<NodeId, Peer>,
    /// The sources that failed, and until when they are not used.
    resting: BTreeMap<Source, u64>,
    requested: BTreeMap<u32, Source>,
    /// The number of status requests without an answer.
    status_requests: usize,
    /// Whether all nodes have answered a status request once.
    all_answered: bool,
    progressed: u64,
    /// The deadline of the next request for a chunk.
    deadline: Duration,
    running: JoinSet<Reply>,
}

impl Fetch<'_> {
    async fn run(mut self) -> Result<(), String> {
        let mut tick = tokio::time::interval(CHECK_INTERVAL);
        tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        while !self.partial.is_complete() {
            tokio::select! {
                _ = tick.tick() => self.request_status()?,
                Some(reply) = self.running.join_next() => self.handle(reply.map_err(|e| e.to_string())?)?,
            }
            self.request();
        }
        Ok(())
    }

    fn now(&self) -> u64 {
        u64::try_from(self.start.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    /// Requests the status of all connected nodes, and publishes the progress.
    fn request_status(&mut self) -> Result<(), String> {
        let near = connected(&self.bundles.node, self.digest);
        self.peers.retain(|peer, _| near.contains(peer));
        self.publish_progress();
        let idle = self.now().saturating_sub(self.progressed) > 5 * SILENCE_MS;
        if idle && self.requested.is_empty() {
            return Err(format!("{}, but no node has the rest: run `qb bundle push FILE`", self.progress()));
        }
        if self.status_requests > 0 {
            return Ok(());
        }
        for peer in near {
            let (node, digest) = (self.bundles.node.clone(), *self.digest);
            self.status_requests += 1;
            self.running.spawn(async move {
                Reply::Status(
                    peer,
                    ask(&node, Lane::Control, peer, &digest, BlobPart::Have, STATUS_DEADLINE).await.ok(),
                )
            });
        }
        Ok(())
    }

    fn progress(&self) -> String {
        let (have, all) = (u64::from(self.partial.have().count()), u64::from(self.partial.head().chunks()));
        let from = self.peers.values().filter(|peer| !peer.have.is_empty()).count();
        format!("{have} of {all} MiB received, {from} nodes have more")
    }

    fn publish_plan(&self) {
        let mut coming = Bitmap::empty(self.partial.head().chunks());
        let of_seed = |source: &Source| match source {
            Source::Peer(peer) => self.peers.get(peer).is_some_and(|peer| peer.seed),
            Source::Mirror => true,
        };
        self.requested.iter().filter(|(_, source)| of_seed(source)).for_each(|(chunk, _)| coming.set(*chunk));
        let reaches = !self.all_answered || chunk_sources::reaches(&self.peers, self.origin.is_some());
        *self.fetching.shared() = SharedStatus { reaches, coming };
    }

    fn publish_progress(&self) {
        self.fetching.received.store(self.partial.have().count(), Ordering::Relaxed);
        self.fetching.active.store(!self.requested.is_empty(), Ordering::Relaxed);
        self.fetching.progress.send_replace(Some(self.progress()));
    }

    fn handle(&mut self, reply: Reply) -> Result<(), String> {
        match reply {
            Reply::Status(peer, answer) => {
                self.status_requests -= 1;
                self.all_answered |= self.status_requests == 0;
                match answer {
                    Some(answer) => self.update_peer(peer, answer),
                    None => drop(self.peers.remove(&peer)),
                }
            }
            Reply::Chunk(chunk, source, answer, took) => {
                self.deadline = next_deadline(took);
                self.requested.remove(&chunk);
                let failed = match answer {
                    Ok(answer) if self.partial.have().has(chunk) => {
                        self.progressed = self.now();
                        if let Source::Peer(peer) = source {
                            self.update_peer(peer, answer);
                        }
                        return Ok(());
                    }
                    Ok(_) => "the chunk was not stored".to_owned(),
                    Err(why) => why,
                };
                tracing::debug!(?source, chunk, "cannot fetch a chunk of a bundle: {failed}");
                self.resting.insert(source, self.now() + REST_MS);
            }
        }
        Ok(())
    }

    fn update_peer(&mut self, peer: NodeId, answer: BlobAnswer) {
        let now = self.now();
        let BlobAnswer { have, coming, wants, reaches, .. } = answer;
        if have.is_empty() && !wants {
            self.peers.remove(&peer);
            return;
        }
        match self.peers.get_mut(&peer) {
            None => {
                drop(
                    self.peers
                        .insert(peer, Peer { have, coming, seed: !wants, wants, reaches, progressed: now }),
                );
            }
            Some(known) => {
                let progressed = if known.have == have { known.progressed } else { now };
                *known = Peer { have, coming, seed: known.seed, wants, reaches, progressed };
            }
        }
    }

    /// Requests the next chunks. Waits first until all nodes were asked for their status, by which they learn
    /// that this node needs the bundle, and a little longer if others need it, too.
    fn request(&mut self) {
        let now = self.now();
        let is_shared =
            self.partial.head().chunks() >= SETTLE_FROM && self.peers.values().any(|peer| peer.wants);
        if !(self.all_answered || self.status_requests == 0 && self.peers.is_empty())
            || now < SETTLE_MS && is_shared
        {
            return;
        }
        self.resting.retain(|_, until| *until > now);
        let rested = |source: &Source| !self.resting.contains_key(source);
        let peers: BTreeMap<NodeId, Peer> = self
            .peers
            .iter()
            .filter(|(id, _)| rested(&Source::Peer(**id)))
            .map(|(id, peer)| (*id, peer.clone()))
            .collect();
        let requests = chunk_sources::next(&View {
            bundle: self.digest,
            me: self.bundles.node.id(),
            chunks: self.partial.head().chunks(),
            have: &self.partial.have(),
            requested: &self.requested,
            peers: &peers,
            mirror: self.origin.is_some() && rested(&Source::Mirror),
            progressed: self.progressed,
            now,
        });
        self.requested.extend(requests.iter().copied());
        self.publish_plan();
        for (chunk, source) in requests {
            let (bundles, digest) = (self.bundles.clone(), *self.digest);
            let (partial, origin) = (Arc::clone(&self.partial), self.origin.clone());
            let (deadline, begun) = (self.deadline, Instant::now());
            self.running.spawn(async move {
                let answer = match (source, origin) {
                    (Source::Peer(peer), _) => {
                        ask(&bundles.node, Lane::Blob, peer, &digest, BlobPart::Chunk(chunk), deadline).await
                    }
                    (Source::Mirror, Some(origin)) => match partial.head().chunk(chunk) {
                        Some(range) => origin
                            .read(range)
                            .await
                            .map(|bytes| BlobAnswer { bytes, ..BlobAnswer::default() }),
                        None => Err("the bundle has no such chunk".to_owned()),
                    },
                    (Source::Mirror, None) => Err("no mirror is configured".to_owned()),
                };
                let took = begun.elapsed();
                Reply::Chunk(chunk, source, write_chunk(&bundles, partial, chunk, answer).await, took)
            });
        }
    }
}

/// Verifies and writes a received chunk.
async fn write_chunk(
    bundles: &Bundles,
    partial: Arc<Partial>,
    chunk: u32,
    answer: Result<BlobAnswer, String>,
) -> Result<BlobAnswer, String> {
    let mut answer = answer?;
    let (bytes, is_packed) = (std::mem::take(&mut answer.bytes), answer.is_packed);
    // The semaphore is never closed.
    let turn = bundles.fetches.writes.clone().acquire_owned().await;
    // Hashing and writing would block other tasks, and must not occupy all processors.
    let written = tokio::task::spawn_blocking(move || {
        let _turn = turn;
        let bytes = if is_packed { packed::unpack(&bytes) } else { Some(bytes) };
        let bytes = bytes.ok_or_else(|| "the chunk cannot be decompressed".to_owned())?;
        partial.write_chunk(chunk, &bytes).map_err(|e| e.to_string())
    });
    let written = written.await;
    written.map_err(|e| e.to_string())??;
    Ok(answer)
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
