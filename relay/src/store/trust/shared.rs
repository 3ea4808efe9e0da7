//! A fleet's entries in the trust log of one site. As in the database, a site has only their places, and the entries are
//! held once for all sites.

use std::sync::Arc;

use qb_model::dsse::Purpose;
use qb_model::envelope::Envelope;
use qb_model::trust::{TrustEntry, next_trust_head};
use qb_model::{Digest, Millis, SiteId};
use sha2::{Digest as _, Sha256};

use crate::store::pool::Pool;

/// An entry's number in the history, its audit index and its log time in milliseconds. Each is stored as the difference to
/// the shared entry before it; that wraps, since a site's time can be set back.
pub(super) type Place = [u64; 3];

/// An entry with its number in the history.
pub(super) type Numbered<'a> = (u64, &'a TrustEntry);

/// What is the same of an entry at all sites.
pub(super) struct FleetEntry {
    /// The SHA-256 of the id before it, the digest and the envelope, so it names a whole sequence.
    pub(super) id: [u8; 32],
    pub(super) digest: Digest,
    pub(super) envelope: Vec<u8>,
}

/// Entries, oldest first.
pub(super) type Sequence = Vec<Arc<FleetEntry>>;

static ENTRIES: Pool<FleetEntry> = Pool::new();
/// By the id of the newest entry.
pub(super) static SEQUENCES: Pool<Sequence> = Pool::new();

/// The sequence of these digests and envelopes. Only what no site has yet is copied.
pub(super) fn sequence<'a>(entries: impl Iterator<Item = (Digest, &'a [u8])>) -> Arc<Sequence> {
    let (mut id, mut all) = ([0_u8; 32], Sequence::new());
    for (digest, envelope) in entries {
        id = Sha256::new().chain_update(id).chain_update(digest.0).chain_update(envelope).finalize().into();
        all.push(ENTRIES.share(id, || FleetEntry { id, digest, envelope: envelope.to_vec() }));
    }
    SEQUENCES.share(id, || all)
}

pub(super) fn is_of_fleet(entry: &TrustEntry) -> bool {
    entry.is_short()
        || Envelope::parse(&entry.envelope).is_ok_and(|envelope| envelope.purpose() == Purpose::FleetEntry)
}

/// The fleet's entries of a whole log, and the site's own.
pub(super) fn partition(log: &[TrustEntry]) -> (Vec<Numbered<'_>>, Vec<Numbered<'_>>) {
    let numbers =
        log.iter().scan(0, |next: &mut u64, entry| Some(std::mem::replace(next, *next + entry.span())));
    numbers.zip(log).partition(|(_, entry)| is_of_fleet(entry))
}

/// Makes a log of entries in their order, each with whether it is shared. Those get their parents.
pub(super) fn link(site: SiteId, entries: impl IntoIterator<Item = (TrustEntry, bool)>) -> Vec<TrustEntry> {
    let (mut log, mut follows_shared) = (Vec::<TrustEntry>::new(), false);
    for (mut entry, is_shared) in entries {
        if is_shared {
            entry.parent = match log.last() {
                // The same as its `head`, without parsing its envelope.
                Some(last) if follows_shared => {
                    next_trust_head(&last.parent, &last.digest, last.index, last.log_time)
                }
                Some(last) => last.head(),
                None => site.0,
            };
        }
        follows_shared = is_shared;
        log.push(entry);
    }
    log
}

/// The fleet's entries in a site's trust log.
pub(crate) struct SharedEntries {
    pub(super) sequence: Arc<Sequence>,
    /// A [`Place`] for each, encoded: a few bytes instead of 24.
    pub(super) places: Box<[u8]>,
}

impl SharedEntries {
    pub(super) fn new(sequence: Arc<Sequence>, places: &[Place]) -> Self {
        // Serializing numbers into memory cannot fail.
        Self { sequence, places: Box::from(postcard::to_vec(places).unwrap_or_default().as_slice()) }
    }

    pub(super) fn of(entries: &[Numbered<'_>]) -> Self {
        let (mut places, mut last) = (Vec::<Place>::new(), [0_u64; 3]);
        for (seq, entry) in entries {
            let at = [*seq, entry.index, entry.log_time.0];
            places.push(std::array::from_fn(|part| at[part].wrapping_sub(last[part])));
            last = at;
        }
        let contents = entries.iter().map(|(_, entry)| (entry.digest, entry.envelope.as_slice()));
        Self::new(sequence(contents), &places)
    }

    /// Divides a whole log into the site's own entries and those of its fleets.
    pub(crate) fn split(log: &[TrustEntry]) -> (Vec<TrustEntry>, Self) {
        let (shared, own) = partition(log);
        (own.iter().map(|&(_, entry)| entry.clone()).collect(), Self::of(&shared))
    }

    /// The log that [`Self::split`] has divided into `own` and these.
    pub(crate) fn merge(&self, site: SiteId, own: &[TrustEntry]) -> Vec<TrustEntry> {
        let (mut own, mut all, mut next) = (own.iter(), Vec::new(), 0_u64);
        for (seq, entry) in self.numbered() {
            while next < seq
                && let Some(earlier) = own.next()
            {
                next += earlier.span();
                all.push((earlier.clone(), false));
            }
            next += 1;
            all.push((entry, true));
        }
        all.extend(own.map(|entry| (entry.clone(), false)));
        link(site, all)
    }

    /// Copies of the entries, with their numbers in the history. Their parents are zeros.
    pub(super) fn numbered(&self) -> Vec<(u64, TrustEntry)> {
        // Only `new` writes these bytes.
        let places: Vec<Place> = postcard::from_bytes(&self.places).unwrap_or_default();
        let (mut at, mut entries) = ([0_u64; 3], Vec::new());
        for (entry, place) in self.sequence.iter().zip(places) {
            at = std::array::from_fn(|part| at[part].wrapping_add(place[part]));
            let [seq, index, time] = at;
            let (parent, digest, envelope) = (Digest([0; 32]), entry.digest, entry.envelope.clone());
            entries.push((seq, TrustEntry { parent, digest, index, log_time: Millis(time), envelope }));
        }
        entries
    }

    /// The number of entries.
    pub(crate) fn count(&self) -> usize {
        self.sequence.len()
    }

    /// A hash of every byte of the log that these form with `own`. A head would not do: it fixes neither signatures, nor
    /// rotations, nor which entries were dropped.
    pub(crate) fn log_digest(&self, own: &[TrustEntry]) -> Digest {
        let log = (own, self.sequence.last().map(|newest| newest.id), &self.places);
        // Serializing into memory fails for no type of the model.
        Digest(Sha256::digest(postcard::to_vec(&log).unwrap_or_default()).into())
    }
}
