//! Compares the signed checkpoints that gateways send. Two that contradict each other raise an alert.

use parking_lot::Mutex;
use qb_model::attest::{Attestation, Memory, ProvedVoters, Verdict, Verifier, judge};
use qb_model::{Digest, Millis};

use super::packed::PackedSite;
use super::{Incident, Incidents};
use crate::limits::REFRESH;

/// The newest checkpoint that the relay verified.
#[derive(Default)]
pub(crate) struct Checkpoints {
    inner: Mutex<(Option<Memory>, Option<u64>)>,
    /// The digest of its set of voters.
    voters: Mutex<Option<Digest>>,
    proved: Mutex<Option<ProvedVoters>>,
}

impl Checkpoints {
    /// Verifies what a gateway handed out, at most once in the time between two reads of the views. Records an incident
    /// for two states that cannot both be true.
    pub(crate) fn compare(&self, site: &PackedSite, document: &Attestation, now: u64, incidents: &Incidents) {
        {
            let mut inner = self.inner.lock();
            let every = u64::try_from(REFRESH.as_millis()).unwrap_or(u64::MAX);
            if inner.1.is_some_and(|last| now.saturating_sub(last) < every) {
                return;
            }
            inner.1 = Some(now);
        }
        // An invalid checkpoint is still shown: readers verify it themselves and see why it is invalid.
        let mut verifier = Verifier::knowing(site.unpack().trust);
        verifier.voters = self.proved.lock().take();
        let Ok(seen) = document.decode().and_then(|proof| verifier.verify(&proof)) else { return };
        *self.proved.lock() = verifier.voters;
        let mut inner = self.inner.lock();
        if let Verdict::Split { index, .. } = judge(inner.0.as_ref(), &seen, Millis(now)) {
            incidents.add(Incident::Heads(index), now);
        }
        Memory::advance(&mut inner.0, &seen);
        *self.voters.lock() = Some(seen.voters.digest);
    }

    /// The digest of the set of voters that signed the last checkpoint; none before the first.
    pub(crate) fn voters(&self) -> Option<Digest> {
        *self.voters.lock()
    }
}
