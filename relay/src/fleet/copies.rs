//! Has each site keep a copy of its fleet's log, from which an owner can rebuild the relay with nothing but a key.
//!
//! A copy has what an owner's new computer reads: the entries of an owner's checkpoint, and all later ones. Its pieces travel
//! with the exchanges of `delivery`.

use std::collections::BTreeMap;
use std::sync::Arc;

use qb_link::fleet::{CopyPiece, CopyPosition};
use qb_model::action::FleetHead;
use qb_model::fleet::checkpoint::SignedCheckpoint;
use qb_model::fleet::log::FleetLog;
use qb_model::{Millis, PublicKey};
use tokio::sync::{Mutex, OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;

use super::LiveFleet;
use crate::clock::now;
use crate::limits::{COPY_FILLS, COPY_PAUSE, COPY_PIECE_BYTES, COPY_RENEWAL, SYNC_REST};
use crate::site::LiveSite;
use crate::store::{Store, StoreError};

/// The most entries of a piece.
const PIECE_ENTRIES: usize = 64;
/// So many entries are sent without a place among the [`COPY_FILLS`].
const FEW_ENTRIES: usize = 8;
/// How many pieces a site may fail to store before it gets none for a while. One is lost whenever another voter takes over.
const ATTEMPTS: u8 = 3;

/// A checkpoint at which copies begin.
struct Base {
    signer: PublicKey,
    seq: u64,
    envelope: String,
    /// The numbers of the entries that it names, ascending.
    numbers: Vec<u64>,
}

/// The newest checkpoint of an owner, as it was last read.
struct Newest {
    base: Option<Arc<Base>>,
    /// The head of the log then.
    head: FleetHead,
    /// When it is read again, since a key may expire, and another instance may store a checkpoint.
    until: Instant,
}

/// What the sites of a fleet share.
pub(super) struct Copies {
    newest: Mutex<Option<Newest>>,
    fills: Arc<Semaphore>,
}

impl Default for Copies {
    fn default() -> Self {
        Self { newest: Mutex::default(), fills: Arc::new(Semaphore::new(COPY_FILLS)) }
    }
}

/// The numbers of the entries that continue a copy, up to `head`. None if the `newest` should replace it: its checkpoint no longer
/// counts, or that saves about half of it.
fn continuation(
    copy: &CopyPosition,
    newest: Option<&Base>,
    head: u64,
    is_owner: impl Fn(&PublicKey) -> bool,
) -> Option<Vec<u64>> {
    let (next, own) = (copy.last?.seq.checked_add(1)?, copy.checkpoint.map_or(0, |(_, seq)| seq));
    if let Some(same) = newest.filter(|newest| copy.checkpoint == Some((newest.signer, newest.seq))) {
        return Some(numbers(Some(same), next, head));
    }
    // Without a newer checkpoint, even a void copy is continued: a computer that has its beginning needs only the rest.
    let is_replaced = newest.is_some_and(|newest| {
        copy.checkpoint.is_some_and(|(signer, _)| !is_owner(&signer))
            || newest.seq.saturating_sub(own) >= COPY_RENEWAL.max(newest.numbers.len() as u64)
    });
    (next > own && !is_replaced).then(|| numbers(None, next, head))
}

/// The numbers from `first` to `head` that fit into a piece of a copy with this base.
fn numbers(base: Option<&Base>, first: u64, head: u64) -> Vec<u64> {
    let named = base.into_iter().flat_map(|base| &base.numbers).copied().filter(|seq| *seq >= first);
    let later = base.map_or(0, |base| base.seq + 1).max(first)..=head;
    named.chain(later).take(PIECE_ENTRIES).collect()
}

impl LiveFleet {
    /// Has the copies of its sites compared with a checkpoint that was just stored.
    pub(crate) async fn note_checkpoint(&self) {
        *self.copies.newest.lock().await = None;
        self.wake_sites();
    }

    async fn newest_base(&self, store: &Store, log: &FleetLog) -> Result<Option<Arc<Base>>, StoreError> {
        let mut cached = self.copies.newest.lock().await;
        if let Some(newest) = cached.as_ref().filter(|it| it.head == log.head() && it.until > Instant::now())
        {
            return Ok(newest.base.clone());
        }
        let mut base = None;
        let signers = store.checkpoints(self.id).await?.into_iter().map(|(key, _)| key);
        for key in signers.filter(|key| log.people().is_full_owner(key, Millis(now()))) {
            let Some((envelope, numbers)) = store.checkpoint(self.id, key).await? else { continue };
            let Ok(signed) = SignedCheckpoint::parse(&envelope) else { continue };
            // With its own key as the reader, this checks that the signer was an owner then, too.
            if signed.head().seq <= log.head().seq
                && signed.check_signer(log.people(), Some(&key), Millis(now())).is_ok()
            {
                let envelope = String::from_utf8_lossy(&envelope).into_owned();
                base = Some(Arc::new(Base { signer: key, seq: signed.head().seq, envelope, numbers }));
                break;
            }
        }
        *cached = Some(Newest { base: base.clone(), head: log.head(), until: Instant::now() + SYNC_REST });
        Ok(base)
    }

    /// The lines of the first of these entries that fill a piece, and the last of them. None if the archive lacks one.
    async fn lines(
        &self,
        store: &Store,
        log: &FleetLog,
        numbers: &[u64],
    ) -> Result<Option<(String, FleetHead)>, StoreError> {
        let archived = self
            .archived(store, numbers.iter().copied().filter(|seq| log.is_archived(*seq)).collect())
            .await?;
        let archived = BTreeMap::from_iter(archived.iter().map(|signed| (signed.entry().seq, signed)));
        let (mut lines, mut last) = (String::new(), None);
        for seq in numbers {
            let Some(signed) = log.get(*seq).or_else(|| archived.get(seq).copied()) else { return Ok(None) };
            lines += &String::from_utf8_lossy(&signed.to_bytes());
            lines.push('\n');
            last = Some(signed.head());
            if lines.len() >= COPY_PIECE_BYTES {
                break;
            }
        }
        Ok(last.map(|last| (lines, last)))
    }
}

/// What is known of one site's copy.
#[derive(Default)]
pub(super) struct Copying {
    /// None until the site has told it.
    position: Option<CopyPosition>,
    failures: u8,
    paused_until: Option<Instant>,
    /// Whether the database failed at the last attempt, which was logged.
    is_unreadable: bool,
    /// Whether the last piece has to be tried again soon: it waits for those of other sites, or could not be read.
    pub(super) is_waiting: bool,
}

impl Copying {
    /// Has the site asked again, since its copy may be lost.
    pub(super) fn forget(&mut self) {
        (self.position, self.failures, self.is_waiting) = (None, 0, false);
    }

    /// A piece that only asks for the position, if that is unknown.
    pub(super) fn question(&self) -> Option<CopyPiece> {
        self.position.is_none().then(CopyPiece::default)
    }

    /// What the copy of a site that is at `head` lacks. A long way to go needs a place among the fills, which is put into `fill`.
    ///
    /// An error of the database only delays the copy: orders must still reach the site.
    pub(super) async fn next_piece(
        &mut self,
        from: (&Store, &LiveFleet),
        (site, head): (&LiveSite, &FleetHead),
        fill: &mut Option<OwnedSemaphorePermit>,
    ) -> Option<CopyPiece> {
        // Without a position nothing is read, which says nothing about the database.
        self.position?;
        let read = self.read_piece(from, head, fill).await;
        let is_known = std::mem::replace(&mut self.is_unreadable, read.is_err());
        self.is_waiting |= read.is_err();
        if let (Err(error), false) = (&read, is_known) {
            tracing::warn!(site = %site.name, "cannot read the fleet's log for the site's copy of it: {error}; check the relay's database");
        }
        read.ok().flatten()
    }

    async fn read_piece(
        &mut self,
        (store, fleet): (&Store, &LiveFleet),
        head: &FleetHead,
        fill: &mut Option<OwnedSemaphorePermit>,
    ) -> Result<Option<CopyPiece>, StoreError> {
        let log = fleet.log();
        // A site that is ahead of the relay, or on a fork, may have the only copy of its entries.
        let may_write = log.contains(head) && self.paused_until.is_none_or(|until| until <= Instant::now());
        let Some(copy) = self.position.filter(|_| may_write) else { return Ok(None) };
        let (newest, end) = (fleet.newest_base(store, &log).await?, log.head().seq);
        let is_owner = |key: &PublicKey| log.people().is_full_owner(key, Millis(now()));
        let mut choices = Vec::new();
        if let Some(last) = &copy.last
            && fleet.has_entry(store, &log, last).await?
            && let Some(numbers) = continuation(&copy, newest.as_deref(), end, is_owner)
        {
            if numbers.is_empty() {
                return Ok(None);
            }
            choices.push((Some(copy), numbers));
        }
        choices.push((None, numbers(newest.as_deref(), 0, end)));
        for (after, numbers) in choices {
            if numbers.len() > FEW_ENTRIES && fill.is_none() {
                *fill = Arc::clone(&fleet.copies.fills).try_acquire_owned().ok();
                self.is_waiting = fill.is_none();
                if self.is_waiting {
                    return Ok(None);
                }
            }
            // Without a checkpoint, a copy needs the whole archive.
            if after.is_none() && newest.is_none() && store.complete_from(fleet.id).await? > 0 {
                break;
            }
            let Some((entries, last)) = fleet.lines(store, &log, &numbers).await? else { continue };
            let base = newest.as_ref().filter(|_| after.is_none());
            let checkpoint = after.map_or(base.map(|base| (base.signer, base.seq)), |after| after.checkpoint);
            let reaches = CopyPosition { checkpoint, last: Some(last) };
            return Ok(Some(CopyPiece {
                after,
                reaches,
                checkpoint: base.map(|base| base.envelope.clone()),
                entries,
            }));
        }
        Ok(None)
    }

    /// Takes note of the position that a site has answered to a piece. `expected` is none if that piece only asked.
    pub(super) fn record(
        &mut self,
        site: &LiveSite,
        expected: Option<CopyPosition>,
        position: Option<CopyPosition>,
    ) {
        self.position = position;
        self.failures += u8::from(expected.is_some() && expected != position);
        if self.failures >= ATTEMPTS {
            (self.failures, self.paused_until) = (0, Some(Instant::now() + COPY_PAUSE));
            tracing::warn!(
                site = %site.name,
                "the site does not store its copy of the fleet's log; check the disks of its voters, and have an owner run any fleet command, which signs a checkpoint"
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use qb_model::Digest;

    use super::*;

    const OWNER: PublicKey = PublicKey([1; 32]);
    const REMOVED: PublicKey = PublicKey([2; 32]);

    #[test]
    fn a_copy_is_continued_until_its_checkpoint_is_void_or_far_behind() {
        let base =
            |seq| Base { signer: OWNER, seq, envelope: String::new(), numbers: vec![0, 7, seq - 1, seq] };
        let cases = [
            ("empty", None, None, None, None),
            ("whole", None, Some(998), None, Some(vec![999, 1000])),
            ("current", None, Some(1000), Some(511), Some(vec![])),
            ("whole and long", None, Some(998), Some(512), None),
            ("being filled", Some((OWNER, 999)), Some(7), Some(999), Some(vec![998, 999, 1000])),
            ("being filled from a replaced checkpoint", Some((OWNER, 900)), Some(7), Some(999), None),
            ("a little behind", Some((OWNER, 488)), Some(999), Some(999), Some(vec![1000])),
            ("far behind", Some((OWNER, 487)), Some(999), Some(999), None),
            ("void", Some((REMOVED, 990)), Some(1000), Some(900), None),
            ("void, and nothing replaces it", Some((REMOVED, 990)), Some(999), None, Some(vec![1000])),
            ("impossible", None, Some(u64::MAX), None, None),
        ];
        for (name, checkpoint, last, newest, expected) in cases {
            let copy =
                CopyPosition { checkpoint, last: last.map(|seq| FleetHead { seq, digest: Digest([0; 32]) }) };
            assert_eq!(
                continuation(&copy, newest.map(base).as_ref(), 1000, |key| *key == OWNER),
                expected,
                "{name}"
            );
        }
    }
}
