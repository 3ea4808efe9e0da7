//! Transfers bundles between nodes. A node that needs a bundle fetches it in chunks from the nodes that have
//! them, and verifies each chunk before it writes it; [`chunk_sources`](super::store::chunk_sources) selects
//! the source of each. Several nodes store a bundle, not only the one to which it was pushed. It is deleted
//! when it is not used any more.
//!
//! | file | what it does |
//! |---|---|
//! | `bundles/fetch.rs` | fetches one bundle |
//! | `bundles/maintenance.rs` | fetches what this node has to store, and deletes what is not used any more |
//! | `bundles/in_use.rs` | which bundles the site's state names |
//! | `bundles/ahead.rs` | gets a bundle ready before it is ordered; compresses files, and lets go of those that others hold |
//! | `bundles/offers.rs` | which bundles of Kubernetes the site has |
//! | `bundles/fleet.rs` | downloads the bundles that orders of the fleet name |
//! | `bundles/remote.rs` | asks other members for bundles, and lists theirs |
//! | `bundles/components.rs` | reads which containerd, runc and CNI plugins a bundle has |
//! | `bundles/publisher.rs` | says when the publisher of a bundle is no longer trusted |
//! | `bundles/backups.rs` | copies of clusters' backups on other machines |
//! | `bundles/push.rs` | receives and sends whole files over the API |
//! | `bundles/pieces.rs` | receives over the API only the chunks that the site lacks |
//! | `bundles/copier.rs` | copies the other chunks from bundles that the site has |
//! | `bundles/catalogue.rs` | the releases of Kubernetes that this node can download |
//! | `bundles/releases.rs` | downloads a release of Kubernetes for a publisher, and builds its bundle |
//! | `bundles/origin.rs` | reads bundles from a mirror, or from a folder into which somebody copied them |

pub mod ahead;
pub(crate) mod backups;
pub(crate) mod catalogue;
pub(crate) mod components;
mod copier;
mod fetch;
pub mod fleet;
mod in_use;
mod maintenance;
mod offers;
mod origin;
pub(crate) mod pieces;
pub(crate) mod publisher;
pub(crate) mod push;
pub(crate) mod releases;
pub(crate) mod remote;

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use qb_drivers::bundle::VerifiedHead;
use qb_model::{Digest, Name, PublicKey};
use tokio::sync::{Semaphore, watch};
use tokio::time::Instant;

use super::store::Blobs;
use super::store::bitmap::Bitmap;
use crate::context::node::Node;
use crate::messages::{BlobAnswer, BlobPart, BlobRequest};
pub use maintenance::maintain;
use remote::RemoteHeads;

/// How long a caller waits for a bundle before it gets the progress instead, and must ask again.
const MAX_WAIT: Duration = Duration::from_secs(20);
/// How long a bundle may make no progress while chunks are requested or it is verified: more than two requests may take.
const STALL_LIMIT: Duration = Duration::from_secs(300);
/// How often a caller that waits gets the progress.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);
/// Pause before the next attempt to fetch a bundle that no node had.
const RETRY_PAUSE: Duration = Duration::from_secs(2);

/// Most chunks that are read for other nodes at a time: each takes 1 MiB of memory. Further requests wait
/// until their deadline.
const MAX_READS: usize = 6;
/// Most received chunks that are verified and written at a time: each occupies a processor for some
/// milliseconds, and a machine may have only two.
const MAX_WRITES: usize = 2;

/// The bundles of this node.
pub struct Bundles {
    /// The node.
    pub node: Arc<Node>,
    /// The bundles on its disk.
    pub store: Blobs,
    fetches: Fetches,
    pushes: pieces::Pushes,
    remote_heads: RemoteHeads,
    inventories: components::Inventories,
    downloads: releases::Downloads,
    /// The progress or last error of each download for the fleet.
    fleet_progress: Mutex<BTreeMap<Digest, String>>,
}

impl Bundles {
    /// The bundles in `store`. Nothing is being fetched yet.
    pub fn new(node: Arc<Node>, store: Blobs) -> Self {
        Self {
            node,
            store,
            fetches: Fetches::default(),
            pushes: pieces::Pushes::default(),
            remote_heads: RemoteHeads::default(),
            inventories: components::Inventories::default(),
            downloads: releases::Downloads::default(),
            fleet_progress: Mutex::default(),
        }
    }

    /// The progress or last error of a download for an order of the fleet; none unless this node downloads the bundle.
    pub fn download_progress(&self, digest: &Digest) -> Option<String> {
        self.fleet_progress.lock().get(digest).cloned()
    }
}

/// The bundles that are being fetched, with their progress.
#[derive(Debug)]
pub struct Fetches {
    running: Mutex<BTreeMap<Digest, Arc<Fetching>>>,
    /// Limits how many chunks are read for other nodes.
    serves: Arc<Semaphore>,
    /// Limits how many chunks are verified and written.
    writes: Arc<Semaphore>,
}

impl Default for Fetches {
    fn default() -> Self {
        let turns = |count| Arc::new(Semaphore::new(count));
        Self { running: Mutex::default(), serves: turns(MAX_READS), writes: turns(MAX_WRITES) }
    }
}

/// A bundle that is being fetched.
#[derive(Debug)]
pub struct Fetching {
    /// The progress, or the last error, as text; none when fetching has ended.
    progress: watch::Sender<Option<String>>,
    /// How many chunks are here, and then also how many of them are verified again.
    received: AtomicU32,
    /// Whether chunks are requested or the whole is verified, rather than no source known.
    active: AtomicBool,
    /// What other nodes are told of it.
    shared: Mutex<SharedStatus>,
}

/// What this node tells others about a bundle that it is fetching.
#[derive(Debug, Clone)]
struct SharedStatus {
    /// Whether this node reaches a complete copy or a mirror. Assumed until it was checked.
    reaches: bool,
    /// The chunks that it has requested from such sources.
    coming: Bitmap,
}

impl Fetching {
    /// Waits until fetching ends. Returns its progress if it stands still before, or if `go_on` says no.
    async fn wait(&self, go_on: impl Fn(&str) -> bool) -> Option<String> {
        let mut progress = self.progress.subscribe();
        let mut received = self.received.load(Ordering::Relaxed);
        let (mut advanced, mut was_active) = (Instant::now(), Instant::now());
        loop {
            let _ = tokio::time::timeout(PROGRESS_INTERVAL, progress.wait_for(Option::is_none)).await;
            let words = progress.borrow().clone()?;
            let before = std::mem::replace(&mut received, self.received.load(Ordering::Relaxed));
            if received > before {
                advanced = Instant::now();
            }
            if received > before || self.active.load(Ordering::Relaxed) {
                was_active = Instant::now();
            }
            if advanced.elapsed() >= STALL_LIMIT {
                return Some(format!("{words}, and no progress for {} s", advanced.elapsed().as_secs()));
            }
            if was_active.elapsed() >= MAX_WAIT || !go_on(&words) {
                return Some(words);
            }
        }
    }

    fn shared(&self) -> parking_lot::MutexGuard<'_, SharedStatus> {
        self.shared.lock()
    }
}

impl Fetches {
    /// The bundle, if it is being fetched.
    fn get(&self, digest: &Digest) -> Option<Arc<Fetching>> {
        self.running.lock().get(digest).cloned()
    }

    /// The bundles that are being fetched.
    fn digests(&self) -> BTreeSet<Digest> {
        self.running.lock().keys().copied().collect()
    }
}

/// The keys of the publishers that the site accepts.
pub(crate) fn publishers(node: &Node) -> Vec<PublicKey> {
    node.site().trust().publishers().keys().copied().collect()
}

/// Verifies the beginning of a bundle that another node has. Machines sign copies of backups, and publishers all else.
///
/// # Errors
/// It is damaged, or not signed by anybody who may sign it.
fn verify_head(bytes: &[u8], node: &Node) -> Result<VerifiedHead, String> {
    let (_, manifest) = qb_drivers::bundle::peek(bytes).map_err(|e| e.to_string())?;
    if manifest.driver.as_str() != qb_backup::DRIVER {
        return VerifiedHead::verify(bytes, &publishers(node)).map_err(|e| e.to_string());
    }
    backups::verify_head(bytes, &node.site())
        .ok_or_else(|| format!("no control plane node of {} signed this backup", manifest.name))
}

/// Publishes that a complete bundle has arrived.
fn publish_arrival(bundles: &Bundles, digest: &Digest) {
    let head = bundles.store.head(digest).ok().flatten();
    // If somebody deletes the file at this moment, the digest is shown instead of the name.
    let name = head.and_then(|(head, _)| qb_drivers::bundle::peek(&head).ok());
    let name = name.map_or_else(|| digest.short(), |(_, m)| format!("{} {}", m.name, m.version));
    tracing::info!(%digest, "a bundle was received and verified");
    bundles.node.events.publish(crate::context::events::now(), "bundle", &name, "was received and verified");
}

/// Opens a bundle's file. Fetches the bundle from other nodes first if it is missing, and expands it if it is compressed.
///
/// # Errors
/// The bundle is not complete yet: the progress, or why it cannot be fetched.
pub async fn get(bundles: &Arc<Bundles>, digest: &Digest) -> Result<Arc<File>, String> {
    let begun = Instant::now();
    get_while(bundles, digest, |_| begun.elapsed() < MAX_WAIT).await
}

/// As [`get`], but waits for as long as chunks arrive.
///
/// # Errors
/// As for [`get`].
pub async fn await_file(bundles: &Arc<Bundles>, digest: &Digest) -> Result<Arc<File>, String> {
    get_while(bundles, digest, |_| true).await
}

/// As [`get`], but a slow line is no failure: while chunks arrive, `go_on` is told the progress and decides.
///
/// # Errors
/// As for [`get`].
pub async fn get_while(
    bundles: &Arc<Bundles>,
    digest: &Digest,
    go_on: impl Fn(&str) -> bool,
) -> Result<Arc<File>, String> {
    let open = || bundles.store.open_file(digest).map_err(|e| e.to_string());
    if let Some(file) = open()? {
        return Ok(file);
    }
    let fetching = start_fetch(bundles, digest);
    let stopped = fetching.wait(go_on).await;
    open()?.ok_or_else(|| stopped.unwrap_or_else(|| "fetching the bundle was interrupted".to_owned()))
}

/// As [`get_while`], for an order of this node's `cluster`. None if the file is missing or compressed and the executor has
/// the bundle unpacked, so that it is not needed.
///
/// # Errors
/// As for [`get`].
pub async fn get_unless_unpacked(
    bundles: &Arc<Bundles>,
    (cluster, digest): (&Name, &Digest),
    go_on: impl Fn(&str) -> bool,
) -> Result<Option<Arc<File>>, String> {
    if !bundles.store.path(digest).exists() {
        // An executor that cannot say gets the file.
        let unpacked = ahead::unpacked(&bundles.node, Some(cluster.clone())).await;
        if unpacked.is_ok_and(|unpacked| unpacked.bundles.contains(digest)) {
            return Ok(None);
        }
    }
    get_while(bundles, digest, go_on).await.map(Some)
}

/// A number that rises while the download of a bundle advances; none if it is not being fetched.
pub fn received(bundles: &Bundles, digest: &Digest) -> Option<u32> {
    bundles.fetches.get(digest).map(|fetching| fetching.received.load(Ordering::Relaxed))
}

/// Starts to fetch a bundle in the background, unless that is under way.
fn start_fetch(bundles: &Arc<Bundles>, digest: &Digest) -> Arc<Fetching> {
    let mut all = bundles.fetches.running.lock();
    if let Some(fetching) = all.get(digest) {
        return Arc::clone(fetching);
    }
    let progress = watch::Sender::new(Some("no node was asked for the bundle yet".to_owned()));
    let shared = Mutex::new(SharedStatus { reaches: true, coming: Bitmap::default() });
    let fetching = Arc::new(Fetching { progress, received: AtomicU32::new(0), active: false.into(), shared });
    all.insert(*digest, Arc::clone(&fetching));
    let (task_bundles, digest, fetched) = (bundles.clone(), *digest, Arc::clone(&fetching));
    bundles.node.tasks.spawn(async move {
        tokio::select! {
            () = fetch::run(&task_bundles, &digest, &fetched) => {}
            () = task_bundles.node.cancel.cancelled() => {}
        }
        task_bundles.fetches.running.lock().remove(&digest);
        fetched.progress.send_replace(None);
    });
    fetching
}

/// Answers another node's request for a part of a bundle. Limits how many are answered at a time.
///
/// # Errors
/// The chunk is missing, or cannot be read.
pub async fn serve(bundles: &Arc<Bundles>, request: BlobRequest) -> Result<BlobAnswer, String> {
    let turn = match request.part {
        BlobPart::Have => None,
        // The semaphore is never closed.
        _ => bundles.fetches.serves.clone().acquire_owned().await.ok(),
    };
    let bundles = bundles.clone();
    let read = move || {
        let _turn = turn;
        answer(&bundles, &request)
    };
    tokio::task::spawn_blocking(read).await.map_err(|e| e.to_string())?
}

/// Reads a part of a bundle from the disk.
///
/// # Errors
/// The chunk is missing, or cannot be read.
fn answer(bundles: &Bundles, request: &BlobRequest) -> Result<BlobAnswer, String> {
    let fetching = bundles.fetches.get(&request.bundle);
    let stored = bundles.store.get(&request.bundle);
    let (bytes, is_packed) = match (request.part, &stored) {
        (BlobPart::Have, _) => (Vec::new(), false),
        (_, None) => return Err("this node does not have the bundle".into()),
        (BlobPart::Head, Some(stored)) => (stored.head_bytes().map_err(|e| e.to_string())?, false),
        (BlobPart::Chunk(chunk), Some(stored)) => {
            let chunk = if request.takes_packed {
                stored.packed_chunk(chunk)
            } else {
                stored.chunk(chunk).map(|plain| plain.map(|plain| (plain, false)))
            };
            chunk.map_err(|e| e.to_string())?.ok_or("this node does not have the chunk")?
        }
    };
    let wants = fetching.is_some();
    let shared = fetching.map(|fetching| fetching.shared().clone());
    let (reaches, coming) =
        shared.map_or((false, Bitmap::default()), |shared| (shared.reaches, shared.coming));
    Ok(BlobAnswer {
        have: stored.map(|stored| stored.have()).unwrap_or_default(),
        coming,
        wants,
        reaches,
        bytes,
        is_packed,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_slow_line_is_waited_for_and_a_dead_one_is_not() {
        let (brisk, slow) = (MAX_WAIT * 3 / 4, STALL_LIMIT * 3 / 4);
        for (chunks, each, active, ends, expected) in [
            (9, brisk, false, true, None),
            (2, brisk, false, false, Some("slow")),
            (0, brisk, false, false, Some("slow")),
            // The last chunk waits for the disk, and then the whole is verified.
            (3, slow, true, true, None),
            (3, slow, true, false, Some("slow, and no progress for 300 s")),
        ] {
            let shared = Mutex::new(SharedStatus { reaches: true, coming: Bitmap::default() });
            let progress = watch::Sender::new(Some("slow".to_owned()));
            let fetching = Fetching { progress, received: AtomicU32::new(0), active: active.into(), shared };
            let line = async {
                for _ in 0..chunks {
                    tokio::time::sleep(each).await;
                    fetching.received.fetch_add(1, Ordering::Relaxed);
                }
                if ends {
                    fetching.progress.send_replace(None);
                }
            };
            let (stopped, ()) = tokio::join!(fetching.wait(|_| true), line);
            assert_eq!(stopped.as_deref(), expected, "{chunks} chunks, one in {each:?}");
        }
    }
}
