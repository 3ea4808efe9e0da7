//! Asks nodes which chunks of a bundle they have, requests the missing ones, and verifies and writes them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use qb_mesh::Lane;
use qb_model::{Digest, NodeId};
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::{CHECK_INTERVAL, CHUNK_DEADLINE, STATUS_DEADLINE, ask, connected, next_deadline};
use crate::messages::{BlobAnswer, BlobPart};
use crate::software::bundles::origin::Origin;
use crate::software::bundles::{Bundles, Fetching, SharedStatus};
use crate::software::store::Partial;
use crate::software::store::bitmap::Bitmap;
use crate::software::store::chunk_sources::{self, Peer, SETTLE_FROM, SETTLE_MS, SILENCE_MS, Source, View};

/// How long a source is not used after an error, in milliseconds.
const REST_MS: u64 = 3_000;

/// The result of a request.
enum Reply {
    Status(NodeId, Option<BlobAnswer>),
    /// With the time that the request took.
    Chunk(u32, Source, Result<BlobAnswer, String>, Duration),
}

/// Fetches all chunks that `partial` lacks.
///
/// # Errors
/// No node has the rest.
pub(super) async fn fetch(
    bundles: &Arc<Bundles>,
    digest: &Digest,
    origin: Option<Origin>,
    partial: &Arc<Partial>,
    fetching: &Arc<Fetching>,
) -> Result<(), String> {
    Fetch {
        bundles,
        digest,
        origin: origin.map(Arc::new),
        partial: Arc::clone(partial),
        fetching,
        start: Instant::now(),
        peers: BTreeMap::new(),
        resting: BTreeMap::new(),
        requested: BTreeMap::new(),
        status_requests: 0,
        all_answered: false,
        was_shared: false,
        progressed: 0,
        deadline: CHUNK_DEADLINE,
        running: JoinSet::new(),
    }
    .run()
    .await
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
    /// Whether another node was seen to fetch the bundle, too.
    was_shared: bool,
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
        if is_shared
            && !std::mem::replace(&mut self.was_shared, true)
            && let Err(error) = self.bundles.store.keep_frames(&self.partial)
        {
            tracing::debug!("chunks will be compressed again for other nodes: {error}");
        }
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
        if is_packed { partial.write_packed(chunk, &bytes) } else { partial.write_chunk(chunk, &bytes) }
    });
    let written = written.await;
    written.map_err(|e| e.to_string())?.map_err(|e| e.to_string())?;
    Ok(answer)
}
