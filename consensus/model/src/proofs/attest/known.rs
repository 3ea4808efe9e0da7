//! Leaves the trust log out of a proof for a reader who has it. In an old site it is most of the proof.

use sha2::{Digest as _, Sha256};

use super::Attestation;
use super::document::EntryLine;
use crate::basics::ids::{Digest, Millis};
use crate::judgement::trust::TrustEntry;

/// A shorter log is always sent.
const LEAST_ENTRIES: usize = 16;

/// The head of a log does not say which entries were dropped, so this covers their bytes.
fn digest<'a>(entries: impl Iterator<Item = (u64, Millis, &'a [u8])>) -> Digest {
    let mut hash = Sha256::new();
    for (index, log_time, envelope) in entries {
        for number in [index, log_time.0, envelope.len() as u64] {
            hash.update(number.to_be_bytes());
        }
        hash.update(envelope);
    }
    Digest(hash.finalize().into())
}

/// The digest by which a reader tells a door that it has this log. None if the log is too short for that to matter.
pub fn known_log(log: &[TrustEntry]) -> Option<Digest> {
    let entries = log.iter().map(|entry| (entry.index, entry.log_time, entry.envelope.as_slice()));
    (log.len() >= LEAST_ENTRIES).then(|| digest(entries))
}

impl Attestation {
    /// Removes the trust log if the reader has named it by [`known_log`]. Returns whether it did.
    pub fn leave_out(&mut self, known: Option<Digest>) -> bool {
        let lines = self.trust.iter().map(|line| (line.index, line.log_time, line.envelope.as_bytes()));
        let is_known = known.is_some_and(|known| known == digest(lines));
        if is_known {
            self.trust = Vec::new();
        }
        is_known
    }

    /// Puts back the log that the reader has named, if the door left it out. A door gains nothing by that: it could have
    /// sent the same log.
    pub fn put_back(&mut self, known: &[TrustEntry]) {
        if self.trust.is_empty() && known.len() >= LEAST_ENTRIES {
            self.trust = known.iter().map(EntryLine::from).collect();
        }
    }
}
