//! Decides which chunks of a bundle to request from which nodes. Pure: the known state and the time are
//! passed in.
//!
//! ```text
//!   seeds (have it complete)       nodes that need it
//!     origin ──chunk c──> its primary ──chunk c──> all others
//! ```
//!
//! Each chunk has a primary among the nodes that need the bundle and reach a seed. It is determined by
//! rendezvous hashing, so all nodes agree on it without messages. The primary gets the chunk from a seed; the
//! others get it from any node that needs the bundle and has the chunk. Thus a seed sends each chunk about
//! once, however many nodes need the bundle. If the primary is gone or makes no progress, the next node in
//! the hash order replaces it. A node that has received nothing new for a while requests chunks from any
//! source.

use std::collections::BTreeMap;

use qb_model::{Digest, NodeId};
use sha2::{Digest as _, Sha256};

use super::bitmap::Bitmap;

/// Most open requests to seeds: enough for a fast network, few enough that a node that dies wastes little of
/// a slow one.
pub const MAX_SEED_REQUESTS: usize = 4;
/// Most open requests to nodes that also need the bundle.
pub const MAX_PEER_REQUESTS: usize = 4;
/// Most open requests to one node: it reads the next chunk while it sends one.
pub const MAX_NODE_REQUESTS: usize = 2;
/// After this time without progress, in milliseconds, a node is not a primary. A chunk takes 4 s at 2 Mbit/s.
pub const SILENCE_MS: u64 = 6_000;

/// The source of a chunk.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Source {
    /// Another node.
    Peer(NodeId),
    /// The configured mirror.
    Mirror,
}

/// What this node knows of a connected node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Peer {
    /// The chunks that it has.
    pub have: Bitmap,
    /// The chunks that it has requested from seeds and will have soon.
    pub coming: Bitmap,
    /// Whether it had the complete bundle when it was first asked. Never changes.
    pub seed: bool,
    /// Whether it is fetching the bundle.
    pub wants: bool,
    /// Whether it reaches a seed or a mirror.
    pub reaches: bool,
    /// When it last made progress, in milliseconds of this node's clock.
    pub progressed: u64,
}

/// The state on which the decision is based.
#[derive(Debug, Clone)]
pub struct View<'a> {
    /// The digest of the bundle.
    pub bundle: &'a Digest,
    /// This node.
    pub me: NodeId,
    /// The number of its chunks.
    pub chunks: u32,
    /// The chunks that this node has.
    pub have: &'a Bitmap,
    /// The open requests, by chunk.
    pub requested: &'a BTreeMap<u32, Source>,
    /// The connected nodes.
    pub peers: &'a BTreeMap<NodeId, Peer>,
    /// Whether a mirror is available.
    pub mirror: bool,
    /// When this node last made progress, in milliseconds.
    pub progressed: u64,
    /// The current time of the same clock.
    pub now: u64,
}

/// Why a chunk may be requested, most urgent first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Rank {
    /// This node is the chunk's primary: others wait for it.
    Primary,
    /// Another node that needs the bundle has the chunk.
    Shared,
    /// This node has made no progress for too long: any source is allowed.
    Late,
}

/// How long a node waits before it requests seeds if others fetch the bundle, too, in milliseconds. Meanwhile
/// they learn that it needs the bundle, and it learns what they have requested.
pub const SETTLE_MS: u64 = 500;
/// Bundles with fewer chunks are fetched without that wait.
pub const SETTLE_FROM: u32 = 16;

/// Whether this node reaches a seed or a mirror.
pub fn reaches(peers: &BTreeMap<NodeId, Peer>, mirror: bool) -> bool {
    mirror || peers.values().any(|peer| peer.seed)
}

/// The chunks to request now, with the source of each.
pub fn next(view: &View<'_>) -> Vec<(u32, Source)> {
    let seeds: BTreeMap<NodeId, u64> =
        view.peers.keys().chain([&view.me]).map(|id| (*id, seed(view.bundle, id))).collect();
    let of = |id: &NodeId| seeds.get(id).copied().unwrap_or_default();
    let (ring, mine) = (ring(view).into_iter().map(|id| (of(&id), id)).collect::<Vec<_>>(), of(&view.me));
    let mut missing: Vec<(Rank, u64, u32)> = (0..view.chunks)
        .filter(|chunk| !view.have.has(*chunk) && !view.requested.contains_key(chunk))
        .filter_map(|chunk| Some((rank(view, &ring, chunk)?, score(mine, chunk), chunk)))
        .collect();
    // Sorted by score, so that two nodes that need the same chunks request them in different orders.
    missing.sort_unstable();
    let mut load = Load::of(view);
    let mut requests = Vec::new();
    for (rank, _, chunk) in missing {
        if let Some(source) = source(view, (rank, chunk), &load, &of) {
            load.add(view, source);
            requests.push((chunk, source));
        }
    }
    requests
}

/// The nodes that can be primaries.
fn ring(view: &View<'_>) -> Vec<NodeId> {
    let mine = reaches(view.peers, view.mirror).then_some(view.me);
    let takes = |peer: &Peer| peer.wants && !peer.seed && peer.reaches && live(view, peer);
    mine.into_iter().chain(view.peers.iter().filter(|(_, p)| takes(p)).map(|(id, _)| *id)).collect()
}

/// Whether a node made progress recently.
fn live(view: &View<'_>, peer: &Peer) -> bool {
    view.now.saturating_sub(peer.progressed) < SILENCE_MS
}

fn rank(view: &View<'_>, ring: &[(u64, NodeId)], chunk: u32) -> Option<Rank> {
    if view.peers.values().any(|peer| !peer.seed && peer.have.has(chunk)) {
        return Some(Rank::Shared);
    }
    let late = (view.now.saturating_sub(view.progressed) >= SILENCE_MS).then_some(Rank::Late);
    let coming = |peer: &Peer| !peer.seed && peer.coming.has(chunk) && live(view, peer);
    if view.peers.values().any(coming) {
        return late;
    }
    let primary = ring.iter().max_by_key(|(seed, id)| (score(*seed, chunk), *id));
    if primary.is_some_and(|(_, id)| *id == view.me) {
        return Some(Rank::Primary);
    }
    late
}

/// The source with the fewest open requests. Equal ones are ordered by a hash with the chunk, which spreads
/// the load.
fn source(
    view: &View<'_>,
    (rank, chunk): (Rank, u32),
    load: &Load,
    of: &dyn Fn(&NodeId) -> u64,
) -> Option<Source> {
    let seeds = rank != Rank::Shared;
    if if seeds { load.seeds >= MAX_SEED_REQUESTS } else { load.peers >= MAX_PEER_REQUESTS } {
        return None;
    }
    let holders = view.peers.iter().filter(|(_, peer)| peer.seed == seeds && peer.have.has(chunk));
    let best =
        holders.map(|(id, _)| (load.at(&Source::Peer(*id)), score(of(id), chunk), Source::Peer(*id))).min();
    match best {
        Some((load, _, source)) => (load < MAX_NODE_REQUESTS).then_some(source),
        None => {
            (seeds && view.mirror && load.at(&Source::Mirror) < MAX_NODE_REQUESTS).then_some(Source::Mirror)
        }
    }
}

/// The number of open requests to each source.
struct Load {
    by: BTreeMap<Source, usize>,
    seeds: usize,
    peers: usize,
}

impl Load {
    fn of(view: &View<'_>) -> Self {
        let mut load = Self { by: BTreeMap::new(), seeds: 0, peers: 0 };
        view.requested.values().for_each(|source| load.add(view, *source));
        load
    }

    fn add(&mut self, view: &View<'_>, source: Source) {
        *self.by.entry(source).or_default() += 1;
        let shared = matches!(&source, Source::Peer(id) if view.peers.get(id).is_some_and(|p| !p.seed));
        if shared { self.peers += 1 } else { self.seeds += 1 }
    }

    fn at(&self, source: &Source) -> usize {
        self.by.get(source).copied().unwrap_or_default()
    }
}

/// The seed of a node's scores for a bundle. Nobody can choose it.
fn seed(bundle: &Digest, node: &NodeId) -> u64 {
    let mut hash = Sha256::new();
    hash.update(b"qb/blob/1\0");
    hash.update(bundle.as_bytes());
    hash.update(node.0);
    let hash: [u8; 32] = hash.finalize().into();
    hash.first_chunk::<8>().map_or(0, |first| u64::from_be_bytes(*first))
}

/// The score of a node for a chunk. In rendezvous hashing, the node with the highest score is the chunk's
/// primary. It is computed for every chunk and node, so it uses the cheap mixing of splitmix64 instead of a
/// hash.
fn score(seed: u64, chunk: u32) -> u64 {
    let mut z = seed.wrapping_add((u64::from(chunk) + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15));
    z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    z ^ (z >> 31)
}

#[cfg(test)]
#[path = "chunk_sources_tests.rs"]
mod tests;
