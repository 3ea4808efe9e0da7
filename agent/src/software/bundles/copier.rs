//! Copies the chunks of an arriving bundle that the site has in other bundles, so that they need not cross its line.
//! [`Reuse`] decides which; this reads them from the disk, or from a member that has such a bundle.

use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use qb_drivers::bundle::reuse::Reuse;
use qb_drivers::bundle::{Manifest, packed, peek};
use qb_mesh::Lane;
use qb_model::Digest;

use super::Bundles;
use super::remote::{self, Holders};
use crate::messages::BlobPart;
use crate::software::store::{BlobError, Partial};

/// Deadline of a request to a member for a chunk. A member that misses it is not asked for that bundle again.
const CHUNK_DEADLINE: Duration = Duration::from_secs(5);
/// How long one step may take before members are given up as too slow. The sender waits for its answer meanwhile.
const STEP_DEADLINE: Duration = Duration::from_secs(30);

/// The copying for one bundle. By default it reads only this node's bundles.
#[derive(Debug, Default)]
pub(super) struct Copier {
    /// Made by the first step.
    reuse: Option<Reuse>,
    /// The bundles that only other members have.
    of_members: Vec<(Digest, Manifest)>,
    /// The members that may still be asked for each bundle.
    holders: Mutex<Holders>,
}

impl Copier {
    /// One that also reads the bundles of other members: the node at the site's door may have none of its own.
    pub(super) async fn with_members(bundles: &Arc<Bundles>) -> Self {
        let holders = remote::holders(&bundles.node).await;
        let heads = remote::heads_at(bundles, &holders, &bundles.store.list()).await;
        let of_members = heads.iter().filter_map(|head| peek(&head.bytes).ok()).collect();
        Self { reuse: None, of_members, holders: Mutex::new(holders) }
    }

    /// Copies some chunks, and returns those that have to be transferred: see [`Reuse::step`]. It blocks, so call it
    /// in `spawn_blocking`.
    ///
    /// # Errors
    /// The disk cannot be written.
    pub(super) fn step(&mut self, bundles: &Bundles, partial: &Partial) -> Result<Vec<u32>, BlobError> {
        let Self { reuse, of_members, holders } = self;
        let (holders, ends) = (&*holders, Instant::now() + STEP_DEADLINE);
        let read = |digest: &Digest, chunk: u32| {
            let own = bundles.store.get(digest).and_then(|stored| stored.chunk(chunk).ok().flatten());
            own.or_else(|| from_member(bundles, holders, (digest, chunk), ends))
        };
        let reuse = reuse.get_or_insert_with(|| {
            let manifest_of = |digest: &Digest| peek(&bundles.store.head(digest).ok()??.0).ok();
            let mut stored: Vec<_> = bundles.store.list().iter().filter_map(manifest_of).collect();
            stored.append(of_members);
            Reuse::new(partial.head().digest(), partial.head().manifest(), &stored, &read)
        });
        let mut write = |chunk: u32, bytes: &[u8]| match partial.write_chunk(chunk, bytes) {
            Ok(()) => Ok(true),
            Err(BlobError::Bundle(_)) => Ok(false),
            Err(error) => Err(error),
        };
        let have = partial.have();
        reuse.step(&|chunk| have.has(chunk), &read, &mut write)
    }

    /// Repeats [`Self::step`] for as long as it copies something.
    ///
    /// # Errors
    /// The disk cannot be written.
    pub(super) fn copy_all(&mut self, bundles: &Bundles, partial: &Partial) -> Result<(), BlobError> {
        while !partial.is_complete() {
            let before = partial.have().count();
            self.step(bundles, partial)?;
            if partial.have().count() <= before {
                break;
            }
        }
        Ok(())
    }
}

/// A chunk from the first member that sends it; none if no member is left. It is not verified.
fn from_member(
    bundles: &Bundles,
    holders: &Mutex<Holders>,
    (digest, chunk): (&Digest, u32),
    ends: Instant,
) -> Option<Vec<u8>> {
    let node = &bundles.node;
    while Instant::now() < ends {
        let member = *holders.lock().get(digest)?.first()?;
        let request = remote::ask(node, Lane::Blob, member, digest, BlobPart::Chunk(chunk), CHUNK_DEADLINE);
        match tokio::runtime::Handle::current().block_on(node.cancel.run_until_cancelled(request))? {
            Ok(answer) if answer.is_packed => return packed::unpack(&answer.bytes),
            Ok(answer) => return Some(answer.bytes),
            Err(why) => tracing::debug!(%member, %digest, "cannot copy a chunk from a member: {why}"),
        }
        holders.lock().get_mut(digest)?.remove(&member);
    }
    holders.lock().clear();
    None
}
