//! Reads which containerd, runc and CNI plugins a bundle has, from this node's copy or another member's. That takes its head
//! and the chunk with `origins.json`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use qb_drivers::bundle::components::{Inventory, origins_range};
use qb_drivers::bundle::{CHUNK_BYTES, packed};
use qb_mesh::Lane;
use qb_model::{Digest, NodeId};
use tokio::time::{Instant, timeout};

use super::{Bundles, remote, serve, verify_head};
use crate::messages::{BlobPart, BlobRequest};

/// How long reading may take in all, and one request of it.
const DEADLINE: Duration = Duration::from_secs(20);
const REQUEST_DEADLINE: Duration = Duration::from_secs(8);
/// The pause before a bundle that could not be read is tried again in the background.
const RETRY_PAUSE: Duration = Duration::from_secs(60);
/// The number of bundles at which the cache is emptied.
const MAX_CACHED: usize = 128;

#[derive(Debug)]
enum Cached {
    Read(Arc<Inventory>),
    Tried(Instant),
}

/// What was read of bundles, which never change.
#[derive(Debug, Default)]
pub(super) struct Inventories(Mutex<BTreeMap<Digest, Cached>>);

impl Inventories {
    fn insert(&self, digest: Digest, entry: Cached) {
        let mut all = self.0.lock();
        if all.len() >= MAX_CACHED {
            all.clear();
        }
        all.insert(digest, entry);
    }
}

/// A part of the bundle as `holder` has it, not verified yet.
async fn part(
    bundles: &Arc<Bundles>,
    holder: NodeId,
    bundle: Digest,
    part: BlobPart,
) -> Result<Vec<u8>, String> {
    let answer = if holder == bundles.node.id() {
        serve(bundles, BlobRequest { bundle, part, takes_packed: false }).await?
    } else {
        remote::ask(&bundles.node, Lane::Blob, holder, &bundle, part, REQUEST_DEADLINE).await?
    };
    if !answer.is_packed {
        return Ok(answer.bytes);
    }
    packed::unpack(&answer.bytes).ok_or_else(|| "a chunk is damaged".to_owned())
}

async fn read_from(bundles: &Arc<Bundles>, holder: NodeId, digest: Digest) -> Result<Inventory, String> {
    let head = verify_head(&part(bundles, holder, digest, BlobPart::Head).await?, &bundles.node)?;
    head.is(&digest).map_err(|e| e.to_string())?;
    let (mut origins, size) = (Vec::new(), CHUNK_BYTES as u64);
    let mut left = origins_range(head.manifest()).unwrap_or_default();
    while !left.is_empty() {
        let chunk = u32::try_from(left.start / size).map_err(|e| e.to_string())?;
        let bytes = part(bundles, holder, digest, BlobPart::Chunk(chunk)).await?;
        head.check_chunk(chunk, &bytes).map_err(|e| e.to_string())?;
        let from = left.start % size;
        let length = (left.end - left.start).min(size - from);
        origins.extend(bytes.iter().skip(from as usize).take(length as usize));
        left.start += length;
    }
    Ok(Inventory::new(head.manifest(), &origins))
}

async fn read_from_any(bundles: &Arc<Bundles>, digest: Digest) -> Result<Inventory, String> {
    let mut holders = Vec::from_iter(bundles.store.has(&digest).then(|| bundles.node.id()));
    holders.extend(remote::holders(&bundles.node).await.remove(&digest).unwrap_or_default());
    holders.truncate(remote::MAX_ASKED);
    let mut why = "no node has it; send it with `qb bundle push FILE`".to_owned();
    for holder in holders {
        match read_from(bundles, holder, digest).await {
            Ok(inventory) => return Ok(inventory),
            Err(error) => why = error,
        }
    }
    Err(why)
}

/// What a bundle has.
///
/// # Errors
/// No node that answers has it, or the site does not accept its publisher: a sentence that names the bundle.
pub(crate) async fn read(bundles: Arc<Bundles>, digest: Digest) -> Result<Arc<Inventory>, String> {
    if let Some(Cached::Read(known)) = bundles.inventories.0.lock().get(&digest) {
        return Ok(known.clone());
    }
    let late = |_| Err("the nodes that have it do not answer".to_owned());
    let read = timeout(DEADLINE, read_from_any(&bundles, digest)).await.unwrap_or_else(late);
    let inventory = Arc::new(read.map_err(|why| format!("cannot read bundle {}: {why}", digest.short()))?);
    bundles.inventories.insert(digest, Cached::Read(inventory.clone()));
    Ok(inventory)
}

/// The same without waiting. If it is not known yet, it is read in the background for a later call.
pub(crate) fn known(bundles: &Arc<Bundles>, digest: Digest) -> Option<Arc<Inventory>> {
    match bundles.inventories.0.lock().get(&digest) {
        Some(Cached::Read(known)) => return Some(known.clone()),
        Some(Cached::Tried(at)) if at.elapsed() < RETRY_PAUSE => return None,
        _ => {}
    }
    bundles.inventories.insert(digest, Cached::Tried(Instant::now()));
    let (reading, cancel) = (read(bundles.clone(), digest), bundles.node.cancel.clone());
    bundles.node.tasks.spawn(async move {
        tokio::select! {
            result = reading => if let Err(why) = result { tracing::debug!("{why}") },
            () = cancel.cancelled() => {}
        }
    });
    None
}
