//! A log that lacks its archived entries: reading one, and taking archived entries back in.

use std::collections::BTreeMap;

use super::FleetLog;
use crate::basics::ids::Digest;
use crate::fleet::entry::{FleetError, SignedEntry};
use crate::orders::action::FleetHead;

impl FleetLog {
    /// Like [`Self::replay`], for entries between which others may be missing. Signers and the chain of people entries are
    /// verified. That no other entry in force is missing is not: the caller has stored the entries itself, or compares them
    /// with a [checkpoint](crate::fleet::checkpoint).
    ///
    /// # Errors
    /// As there.
    pub fn resume(
        id: Digest,
        entries: impl IntoIterator<Item = impl AsRef<[u8]>>,
    ) -> Result<Self, FleetError> {
        let mut entries = entries.into_iter();
        let mut log = Self::replay(id, entries.next())?;
        for entry in entries {
            log.append_kept(entry.as_ref())?;
        }
        Ok(log)
    }

    /// Like [`Self::resume`], for exactly the entries of a log that the caller has verified. **No signature is verified again**,
    /// so the caller must be sure that they have not changed.
    ///
    /// # Errors
    /// The log is empty or of another fleet, or an entry is not well-formed.
    pub fn retrace(
        id: Digest,
        entries: impl IntoIterator<Item = impl AsRef<[u8]>>,
    ) -> Result<Self, FleetError> {
        let mut entries = entries.into_iter();
        let mut log = Self::replay(id, entries.next())?;
        for entry in entries {
            let (signed, mut chain) = (SignedEntry::skim(entry.as_ref())?, log.chain.clone());
            chain.retrace(&log.people, &signed);
            if signed.entry().body.is_people() {
                let compaction = log.compaction_by(&signed)?;
                log.people.apply(&signed)?;
                compaction.iter().for_each(|compaction| log.people.count_compaction(compaction));
            }
            log.store(chain, signed);
        }
        Ok(log)
    }

    /// Like [`Self::append`], but archived entries may lie between the head and this one. See [`Self::resume`].
    ///
    /// # Errors
    /// As there.
    pub fn append_kept(&mut self, bytes: &[u8]) -> Result<&SignedEntry, FleetError> {
        let (signed, mut chain) = (SignedEntry::parse(bytes)?, self.chain.clone());
        let parent = FleetHead { seq: signed.entry().seq.saturating_sub(1), digest: signed.entry().parent };
        if signed.entry().seq == u64::MAX {
            return Err(FleetError::malformed("its sequence number is too large"));
        }
        if parent.seq > self.head().seq {
            chain.skip_to(parent);
        }
        self.push(chain, signed)
    }

    /// The number from which the log holds every entry; 0 if none is archived.
    pub fn complete_from(&self) -> u64 {
        let newest = self.entries.iter().rev().zip((0..=self.head().seq).rev());
        newest.take_while(|(signed, seq)| signed.entry().seq == *seq).last().map_or(0, |(_, seq)| seq)
    }

    /// Whether the fleet has an entry with this number that this log does not hold.
    pub fn is_archived(&self, seq: u64) -> bool {
        seq < self.head().seq && self.get(seq).is_none()
    }

    /// Whether this is or was the head, or is too old to tell.
    pub fn may_contain(&self, head: &FleetHead) -> bool {
        self.contains(head) || self.is_archived(head.seq)
    }

    /// Whether it is the result of [`Self::with_history`]. Such a log is not compacted, and has no checkpoint.
    pub fn has_history(&self) -> bool {
        self.has_history
    }

    /// The same log with as many of the `archived` entries as lead to [`Self::complete_from`] without a gap. The chain of
    /// digests proves them, so they may come from anywhere, in any sequence. All others are ignored.
    ///
    /// # Errors
    /// One of them is not signed as it must be, or the checkpoint from which this log began has named an entry that the
    /// fleet never had.
    pub fn with_history(&self, archived: &[SignedEntry]) -> Result<Self, FleetError> {
        let own = || self.entries.iter().map(|signed| &**signed);
        let by_digest =
            BTreeMap::from_iter(archived.iter().chain(own()).map(|signed| (signed.digest(), signed)));
        let mut all = BTreeMap::from_iter(own().map(|signed| (signed.entry().seq, signed)));
        let mut oldest = self.get(self.complete_from());
        while let Some(parent) = oldest.and_then(|signed| by_digest.get(&signed.entry().parent).copied()) {
            let seq = parent.entry().seq;
            if all.insert(seq, parent).is_some_and(|kept| kept.digest() != parent.digest()) {
                let text = format!("the checkpoint has another entry {seq} than the fleet's log");
                return Err(FleetError::refused("checkpoint", text, "tell the relay's operator"));
            }
            oldest = Some(parent);
        }
        if all.len() == self.entries.len() {
            return Ok(self.clone());
        }
        let log = Self::resume(self.id(), all.values().map(|signed| signed.to_bytes()))?;
        Ok(Self { has_history: true, ..log })
    }
}
