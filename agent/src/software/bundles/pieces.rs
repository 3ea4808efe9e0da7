//! Receives a bundle in [pieces](piece), and tells the sender after each which chunks are still needed.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use qb_drivers::bundle::VerifiedHead;
use qb_drivers::bundle::piece::{self, Piece};
use qb_model::Digest;
use qb_portal::Answer;
use qb_portal::view::{BundleProgress, Problem};
use tokio::sync::Semaphore;

use super::copier::Copier;
use super::push::problem;
use super::{Bundles, publish_arrival, publishers};
use crate::software::store::BlobError;

/// Most pieces that are verified and written at a time: those that one sender has under way.
const MAX_WRITES: usize = 2;
/// Most chunks that an answer names: more than a sender has under way and sends next.
const MAX_NAMED: usize = 8 * piece::MAX_CHUNKS;

/// The pushes whose head this process has accepted. Each has a partial bundle, which bounds their number.
#[derive(Debug)]
pub(super) struct Pushes {
    begun: Mutex<BTreeMap<Digest, Arc<tokio::sync::Mutex<Copier>>>>,
    writes: Arc<Semaphore>,
}

impl Default for Pushes {
    fn default() -> Self {
        Self { begun: Mutex::default(), writes: Arc::new(Semaphore::new(MAX_WRITES)) }
    }
}

/// What a piece held.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Content {
    Nothing,
    /// The head of a bundle that is not complete here.
    Head,
    Chunks,
}

/// Receives a piece. Returns the progress, or none once the bundle is complete. A sender on this machine (`is_local`) is
/// faster than any member, so no member is asked for chunks.
///
/// # Errors
/// No accepted publisher signed the bundle, the piece is damaged, or the disk cannot be written.
pub(crate) async fn receive(
    bundles: &Arc<Bundles>,
    digest: Digest,
    piece: Bytes,
    is_local: bool,
) -> Answer<Option<BundleProgress>> {
    // The semaphore is never closed.
    let turn = Arc::clone(&bundles.pushes.writes).acquire_owned().await;
    let in_turn = move |bundles: &Bundles| {
        let _turn = turn;
        write(bundles, &digest, &piece)
    };
    let content = blocking(bundles, in_turn).await?;
    let begun = {
        let mut all = bundles.pushes.begun.lock();
        if content == Content::Head {
            all.entry(digest).or_default();
        }
        all.retain(|digest, _| bundles.store.partial(digest).is_some());
        all.get(&digest).cloned()
    };
    // One request at a time copies chunks and completes the bundle.
    let mut copier = match begun {
        Some(copier) => Some(copier.lock_owned().await),
        None => None,
    };
    if let (Some(copier), Content::Head) = (copier.as_deref_mut(), content) {
        *copier = if is_local { Copier::default() } else { Copier::with_members(bundles).await };
    }
    blocking(bundles, move |bundles| advance(bundles, &digest, copier.as_deref_mut(), content)).await
}

/// Hashing and writing would block other tasks.
async fn blocking<T: Send + 'static>(
    bundles: &Arc<Bundles>,
    work: impl FnOnce(&Bundles) -> Result<T, BlobError> + Send + 'static,
) -> Answer<T> {
    let bundles = Arc::clone(bundles);
    let done = tokio::task::spawn_blocking(move || work(&bundles)).await;
    done.map_err(|_| Problem::internal("receiving the bundle was interrupted"))?.map_err(problem)
}

/// Verifies and writes what a piece holds. Chunks are ignored unless their head came first.
fn write(bundles: &Bundles, digest: &Digest, bytes: &[u8]) -> Result<Content, BlobError> {
    match piece::parse(bytes)? {
        Piece::Head(bytes) => {
            let head = VerifiedHead::verify(bytes, &publishers(&bundles.node))?;
            head.is(digest)?;
            if bundles.store.open_file(digest)?.is_some() {
                return Ok(Content::Nothing);
            }
            bundles.store.create(Arc::new(head), bytes)?.mark_pushed();
            Ok(Content::Head)
        }
        Piece::Chunks(chunks) if chunks.is_empty() => Ok(Content::Nothing),
        Piece::Chunks(chunks) => {
            let is_begun = bundles.pushes.begun.lock().contains_key(digest);
            if let Some(partial) = bundles.store.partial(digest).filter(|_| is_begun) {
                for (chunk, bytes) in chunks {
                    partial.write_chunk(chunk, &piece::plain(partial.head(), chunk, bytes)?)?;
                }
            }
            Ok(Content::Chunks)
        }
    }
}

/// Copies what the site has already, and returns the progress. Completing a bundle can take minutes on a slow machine,
/// so only a request without chunks does it: the sender waits longer for such a one.
fn advance(
    bundles: &Bundles,
    digest: &Digest,
    copier: Option<&mut Copier>,
    content: Content,
) -> Result<Option<BundleProgress>, BlobError> {
    let (Some(partial), Some(copier)) = (bundles.store.partial(digest), copier) else {
        // After a restart, or if the relay has changed to this node, the head must come first.
        let unknown = BundleProgress { begun: false, stored: 0, missing: Vec::new(), bundle: None };
        return Ok(bundles.store.open_file(digest)?.is_none().then_some(unknown));
    };
    let mut missing = copier.step(bundles, &partial)?;
    if partial.is_complete() && content != Content::Chunks {
        bundles.store.finish(&partial)?;
        bundles.pushes.begun.lock().remove(digest);
        publish_arrival(bundles, digest);
        return Ok(None);
    }
    missing.truncate(MAX_NAMED);
    Ok(Some(BundleProgress { begun: true, stored: partial.have().count(), missing, bundle: None }))
}
