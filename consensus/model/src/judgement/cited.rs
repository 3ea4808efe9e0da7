//! Intents that orders cite, verified under the trust of the time when they were accepted.

use serde::{Deserialize, Serialize};

use super::judge::verify_logged;
use super::trust::TrustState;
use crate::basics::ids::{Digest, Generation, Millis};
use crate::orders::intent::Intent;

/// An intent that is cited: its digest and the index at which it was accepted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Citation {
    /// Digest of the intent.
    pub digest: Digest,
    /// Log index at which it was accepted: which entries of the trust log it was judged under.
    pub index: u64,
}

impl Citation {
    /// The generation of a standing object that this intent set. It rises with each change of the object, also across
    /// a removal, since it is the intent's place in the audit chain.
    pub fn generation(&self) -> Generation {
        Generation(self.index)
    }
}

/// The intent in an envelope, if it is the cited one and admins of its time signed it.
pub fn signed_intent(
    envelope: &[u8],
    trust: &TrustState,
    cites: &Citation,
    at: Millis,
) -> Result<Intent, String> {
    let mut past = trust.past();
    let then = past.before(cites.index).map_err(|e| e.to_string())?;
    // A founding intent is judged at the beginning, where there is no time yet.
    let verified = verify_logged(then, envelope, if cites.index == 1 { Millis(0) } else { at })
        .map_err(|e| e.to_string())?;
    if verified.digest() == cites.digest {
        Ok(verified.intent().clone())
    } else {
        Err("its digest is not the one cited".into())
    }
}
