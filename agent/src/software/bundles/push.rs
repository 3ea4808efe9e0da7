//! Receives and sends whole bundle files over the API. The signature of the manifest is checked first, and each chunk is
//! verified before it is written.

use std::io;
use std::os::unix::fs::FileExt as _;
use std::sync::Arc;

use bytes::Bytes;
use futures::StreamExt as _;
use qb_drivers::bundle::{BundleError, Intake, Received};
use qb_model::{Digest, PublicKey};
use qb_portal::view::Problem;
use qb_portal::{Answer, Upload};

use super::{in_use, publishers};
use crate::software::bundles::Bundles;
use crate::software::store::{BlobError, Blobs, Partial};

/// Bytes that are read and sent at a time.
const PIECE: usize = 256 * 1024;

/// Receives a bundle and returns its digest.
///
/// # Errors
/// No accepted publisher signed the bundle, it is damaged or too large, or the disk cannot be written.
pub(crate) async fn receive(bundles: &Arc<Bundles>, mut upload: Upload) -> Answer<Digest> {
    let mut receiver = Receiver::new(bundles);
    while let Some(piece) = upload.body.next().await {
        let piece = piece?;
        // Hashing and writing would block other tasks.
        let written = tokio::task::spawn_blocking(move || receiver.write(&piece).map(|()| receiver)).await;
        receiver = written
            .map_err(|_| Problem::internal("receiving the bundle was interrupted"))?
            .map_err(problem)?;
    }
    let finished = tokio::task::spawn_blocking(move || receiver.finish()).await;
    let digest =
        finished.map_err(|_| Problem::internal("receiving the bundle was interrupted"))?.map_err(problem)?;
    super::publish_arrival(bundles, &digest);
    Ok(digest)
}

/// As [`send`], for a bundle that an order of the site's fleet has named. Only those may reach a relay: any other may never have
/// passed through one.
///
/// # Errors
/// No such order is in force, or as for [`send`].
pub(crate) async fn send_of_fleet(bundles: &Arc<Bundles>, digest: &Digest, offset: u64) -> Answer<Upload> {
    let (site, wanted) = (bundles.node.site(), *digest);
    let is_named = tokio::task::spawn_blocking(move || in_use::is_of_fleet(&site, wanted)).await;
    if !is_named.map_err(|_| Problem::internal("Reading the site's orders"))? {
        let shown = digest.to_string();
        return Err(Problem::not_found::<&str>("bundle of the fleet", &shown, &[], "qb bundle list"));
    }
    send(bundles, digest, offset).await
}

/// Sends the file of a bundle in pieces, from `offset` bytes on.
///
/// # Errors
/// This node does not have the bundle, or cannot read it.
pub(crate) async fn send(bundles: &Arc<Bundles>, digest: &Digest, offset: u64) -> Answer<Upload> {
    if let Some(stored) = bundles.store.compressed(digest) {
        return Ok(read_rest(offset, stored.size(), Arc::new(move |at| stored.part_at(at))));
    }
    let mut here = bundles.store.open_file(digest).map_err(|e| problem(e.into()))?;
    if here.is_none() && super::remote::holders(&bundles.node).await.contains_key(digest) {
        // Another node has it: whoever asks here need not know which one.
        let fetched = super::get(bundles, digest).await;
        here = Some(fetched.map_err(|why| {
            Problem::unavailable(
                "The bundle",
                why,
                "the bundle is being downloaded from another node: repeat the command",
            )
        })?);
    }
    let shown = digest.to_string();
    let file = here.ok_or_else(|| Problem::not_found::<&str>("bundle", &shown, &[], "qb bundle list"))?;
    let size = file.metadata().map_err(unreadable)?.len();
    let read = move |at: u64| -> io::Result<Vec<u8>> {
        let mut piece = vec![0; PIECE];
        let filled = file.read_at(&mut piece, at)?;
        piece.truncate(filled);
        Ok(piece)
    };
    Ok(read_rest(offset, size, Arc::new(read)))
}

/// Reads the next bytes of a bundle from an offset; none at its end.
type ReadFrom = dyn Fn(u64) -> io::Result<Vec<u8>> + Send + Sync;

fn unreadable(error: io::Error) -> Problem {
    Problem::unavailable("the bundle folder", error, "check this node's disk")
}

/// The body with the bytes from `offset` on, of a bundle that has `size`.
fn read_rest(offset: u64, size: u64, read: Arc<ReadFrom>) -> Upload {
    let offset = offset.min(size);
    let body = futures::stream::unfold(Some((read, offset)), |state| async move {
        let (read, at) = state?;
        let from = Arc::clone(&read);
        let piece = tokio::task::spawn_blocking(move || from(at).map(Bytes::from));
        match piece.await.unwrap_or_else(|e| Err(io::Error::other(e))) {
            Ok(piece) if piece.is_empty() => None,
            Ok(piece) => {
                let at = at + piece.len() as u64;
                Some((Ok(piece), Some((read, at))))
            }
            Err(error) => Some((Err(unreadable(error)), None)),
        }
    });
    Upload { length: Some(size - offset), body: body.boxed() }
}

/// A bundle that is being received.
pub(super) struct Receiver {
    intake: Intake,
    blobs: Blobs,
    partial: Option<Arc<Partial>>,
}

impl Receiver {
    /// Starts to receive a bundle, which a publisher of the site must have signed.
    pub(super) fn new(bundles: &Bundles) -> Self {
        Self::signed_by(bundles, publishers(&bundles.node))
    }

    /// Starts to receive a bundle that one of these keys must have signed.
    pub(super) fn signed_by(bundles: &Bundles, signers: Vec<PublicKey>) -> Self {
        Self { intake: Intake::new(signers), blobs: bundles.store.clone(), partial: None }
    }

    /// Verifies and writes the next bytes.
    pub(super) fn write(&mut self, mut bytes: &[u8]) -> Result<(), BlobError> {
        while let Some(part) = self.intake.take(&mut bytes)? {
            match (part, &self.partial) {
                (Received::Head(head, bytes), _) => {
                    let here = self.blobs.open_file(&head.digest())?.is_some();
                    // A complete copy exists: the rest is only read to check that it is the same bundle.
                    if !here {
                        self.partial.insert(self.blobs.create(Arc::clone(head), bytes)?).mark_pushed();
                    }
                }
                (Received::Chunk(chunk, bytes), Some(partial)) => partial.write_received(chunk, bytes)?,
                (Received::Chunk(..), None) => {}
            }
        }
        Ok(())
    }

    /// Completes the bundle and returns its digest.
    pub(super) fn finish(self) -> Result<Digest, BlobError> {
        let head = self.intake.finish()?;
        if let Some(partial) = &self.partial {
            self.blobs.finish(partial)?;
        }
        Ok(head.digest())
    }
}

/// The answer to a sender whose bundle was not stored.
pub(super) fn problem(error: BlobError) -> Problem {
    match error {
        BlobError::Bundle(error) => {
            let remedy = match error {
                BundleError::Unsigned { .. } => {
                    "qb bundle trust NAME KEY, which an owner signs; `qb bundle verify FILE` shows the key"
                }
                _ => "qb bundle verify FILE",
            };
            Problem::refused("bundle", error.to_string(), remedy)
        }
        error => Problem::unavailable("the bundle folder", error, "check this node's disk"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bundle_that_is_not_taken_has_a_way_out() {
        let remedy = |error: BundleError| problem(error.into()).remedy.unwrap_or_default();
        let unsigned = remedy(BundleError::Unsigned { tried: 2 });
        assert!(unsigned.starts_with("qb bundle trust NAME KEY"), "{unsigned}");
        assert_eq!(remedy(BundleError::Damaged("it ends early")), "qb bundle verify FILE");
    }
}
