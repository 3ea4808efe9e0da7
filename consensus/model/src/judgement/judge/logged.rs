//! Verifies again what a log says was accepted: for snapshots, executors and audits.

use super::stages::{Stop, check_site, check_trust_head, window};
use super::{Record, Refusal, Signed, Verified, read, signed};
use crate::basics::ids::Millis;
use crate::judgement::trust::{Shortfall, Signatory, TrustState, authority, revocation};
use crate::orders::action::Role;
use crate::orders::intent::{Expect, Intent};
use crate::orders::outcome::Reason;

/// Why an intent in a log cannot have been accepted at its place.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum LoggedError {
    /// No admin who could sign had signed it.
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// It would have been rejected.
    #[error(transparent)]
    Rejected(#[from] Reason),
    /// Too few admins had signed.
    #[error("{have} admins signed, {need} are required")]
    Pending {
        /// Admins with the needed role who signed.
        have: u8,
        /// Admins who had to sign.
        need: u8,
    },
}

/// Verifies an intent that a log says was accepted at `log_time` under `trust`: signatures, author,
/// site, window, authority, trust head. Replay table, anchors, `after` and generations of that time are not
/// known any more. The audit chain and the checkpoints prove them.
///
/// # Errors
/// It cannot have been accepted.
pub fn verify_logged(trust: &TrustState, envelope: &[u8], log_time: Millis) -> Result<Verified, LoggedError> {
    let envelope = read(envelope)?;
    let digest = envelope.digest();
    let Signed { intent, record, signers } = signed(&envelope, digest, trust, log_time)?;
    check_site(trust.site(), &intent)?;
    let lasting = revocation::is_lasting(&intent, trust) && trust.applied_at(&digest).is_none();
    match window(trust, &intent, log_time, lasting) {
        Ok(()) => {}
        Err(Stop::Hold(reason) | Stop::Reject(reason)) => return Err(reason.into()),
        Err(Stop::Pending { have, need }) => return Err(LoggedError::Pending { have, need }),
    }
    let role = allowed(trust, &intent, &signers)?;
    for expect in &intent.expect {
        if let Expect::Trust { hash } = expect {
            check_trust_head(trust, &intent, hash, lasting)?;
        }
    }
    Ok(Verified { intent, record, role, signers })
}

/// Verifies that the signers may order this: signatures, author, site, roles, classes of keys and their number.
/// Used where the rest can only be judged later, by others.
///
/// # Errors
/// They may not order it, or more admins must sign.
pub fn verify_authority(trust: &TrustState, envelope: &[u8], at: Millis) -> Result<(), LoggedError> {
    let envelope = read(envelope)?;
    let Signed { intent, signers, .. } = signed(&envelope, envelope.digest(), trust, at)?;
    check_site(trust.site(), &intent)?;
    allowed(trust, &intent, &signers).map(drop)
}

fn allowed(trust: &TrustState, intent: &Intent, signers: &[Signatory]) -> Result<Role, LoggedError> {
    match authority(trust, intent, signers) {
        Ok(authority) => Ok(authority.role),
        Err(Shortfall::Refused(reason)) => Err(reason.into()),
        Err(Shortfall::Pending { have, need }) => Err(LoggedError::Pending { have, need }),
    }
}

/// Who signed an envelope of an intent validly under `trust`, with its digest, whatever became of it.
///
/// # Errors
/// Nobody who might sign had signed it.
pub fn verify_author(trust: &TrustState, envelope: &[u8], log_time: Millis) -> Result<Record, Refusal> {
    let envelope = read(envelope)?;
    signed(&envelope, envelope.digest(), trust, log_time).map(|s| s.record)
}
