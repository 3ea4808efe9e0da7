//! The replay of a trust log: one entry per applied action on trust, chained by hashes.

use super::change::Accepted;
use super::history::compacted_at;
use super::people::short::ShortEntry;
use super::shortening::unvouched;
use crate::fleet::entry::{FleetError, SignedEntry};
use crate::judgement::judge::{LoggedError, verify_logged};
use crate::judgement::trust::{RecoverError, Recovered, TrustEntry, TrustState};
use crate::orders::action::{Action, Role};
use crate::orders::charter::Charter;
use crate::orders::intent::Intent;
use crate::orders::outcome::Reason;
use crate::signing::dsse::Purpose;
use crate::signing::envelope::Envelope;

/// Why a trust log does not follow from its charter.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("trust log: entry {at} (audit index {index}): {why}: take the log from another node")]
pub struct TrustError {
    /// Its number in the log, 0 for the first.
    pub at: usize,
    /// Its record in the audit chain.
    pub index: u64,
    /// What is wrong.
    pub why: TrustFault,
}

/// What is wrong with an entry of a trust log.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TrustFault {
    /// It does not name the head before it.
    #[error("it does not follow the entry before it")]
    Parent,
    /// Its digest is not that of its envelope.
    #[error("its digest is not that of its envelope")]
    Digest,
    /// Index or time run backwards.
    #[error("its index or its time is not after the entry before it")]
    Order,
    /// Its signatures do not suffice under the trust of that time.
    #[error("{0}")]
    Unsigned(#[from] LoggedError),
    /// Recovery keys of that time did not replace the owners so.
    #[error("{0}")]
    Recovery(#[from] RecoverError),
    /// The action breaks a rule under the trust of that time.
    #[error("{0}")]
    Refused(#[from] Reason),
    /// It is not the next people entry of the site's fleet.
    #[error("{0}")]
    Fleet(#[from] FleetError),
    /// It is a placeholder, and no later entry makes up for what was dropped.
    #[error("it was dropped, and no later entry replaces it")]
    Dropped,
}

/// Derives the trust state from a charter and a log, verifying every entry under the state before it.
///
/// # Errors
/// The first entry that does not follow.
pub fn replay_log(charter: &Charter, entries: &[TrustEntry]) -> Result<TrustState, TrustError> {
    replay_log_with(charter, entries, &[], |_, _| ())
}

/// Derives the trust state from a log that this program verified before it stored it. No signature is verified again.
///
/// # Errors
/// The first entry that does not follow.
pub fn retrace_log(charter: &Charter, entries: &[TrustEntry]) -> Result<TrustState, TrustError> {
    replay_log_with(charter, entries, entries, |_, _| ())
}

/// [`replay_log`] for a reader who has verified `known`. What both logs begin with is not verified again.
///
/// # Errors
/// The first entry that does not follow.
pub fn replay_log_after(
    charter: &Charter,
    entries: &[TrustEntry],
    known: &TrustState,
) -> Result<TrustState, TrustError> {
    if known.site() != charter.site_id() {
        return replay_log(charter, entries);
    }
    if entries.starts_with(known.log()) {
        return walk(known.clone(), entries, known.log().len(), |_, _| ());
    }
    replay_log_with(charter, entries, known.log(), |_, _| ())
}

/// [`replay_log`], which shows `visit` each entry with the trust before it. That trust is proved only if the replay succeeds.
/// `verified` is a log of this charter whose signatures were verified.
pub(crate) fn replay_log_with(
    charter: &Charter,
    entries: &[TrustEntry],
    verified: &[TrustEntry],
    visit: impl FnMut(&TrustState, &TrustEntry),
) -> Result<TrustState, TrustError> {
    let shared = entries.iter().zip(verified).take_while(|(entry, known)| entry == known).count();
    walk(TrustState::from_charter(charter), entries, shared, visit)
}

/// Applies the entries that `trust` lacks. The first `verified` ones of the log were verified before.
fn walk(
    mut trust: TrustState,
    entries: &[TrustEntry],
    verified: usize,
    mut visit: impl FnMut(&TrustState, &TrustEntry),
) -> Result<TrustState, TrustError> {
    for (at, entry) in entries.iter().enumerate().skip(trust.log().len()) {
        visit(&trust, entry);
        let apply = if at < verified || entry.is_placeholder() { retrace } else { step };
        apply(&mut trust, entry).map_err(|why| TrustError { at, index: entry.index, why })?;
    }
    let change =
        entries.iter().rposition(TrustEntry::is_dropped_change).filter(|_| compacted_at(entries).is_none());
    let last = entries.len().checked_sub(1).filter(|last| entries[*last].is_placeholder());
    match change.or_else(|| unvouched(entries)).or(last) {
        Some(at) => Err(TrustError { at, index: entries[at].index, why: TrustFault::Dropped }),
        None => Ok(trust),
    }
}

/// Applies the next entry of a log that [`replay_log`] has accepted, **without verifying its signatures**. It also takes
/// placeholders: until the compaction that follows them, the trust lacks the list of revoked keys.
///
/// # Errors
/// The entry does not follow. The trust is unchanged, unless the entry is short.
pub fn retrace(trust: &mut TrustState, entry: &TrustEntry) -> Result<(), TrustFault> {
    if entry.is_placeholder() {
        return skip(trust, entry);
    }
    if entry.parent != trust.head() {
        return Err(TrustFault::Parent);
    }
    let Some(intent) = entry.intent() else {
        // Recoveries are rare, so they have no short way.
        let Ok(signed) = SignedEntry::skim(&entry.envelope) else { return step(trust, entry) };
        trust.change_people(&signed, |_| entry.envelope.clone(), entry.index, entry.log_time)?;
        return Ok(());
    };
    let role = trust.admins().get(&intent.by).map_or(Role::Viewer, |author| author.role);
    let accepted = Accepted { intent: &intent, digest: entry.digest, envelope: &entry.envelope, role };
    trust.change(accepted, entry.index, entry.log_time, None)?;
    Ok(())
}

/// Applies a placeholder.
fn skip(trust: &mut TrustState, entry: &TrustEntry) -> Result<(), TrustFault> {
    if entry.parent != trust.head() {
        return Err(TrustFault::Parent);
    }
    if trust.log().last().is_some_and(|last| entry.index <= last.index || entry.log_time < last.log_time) {
        return Err(TrustFault::Order);
    }
    let text = std::str::from_utf8(&entry.envelope).ok();
    if let Some(short) = ShortEntry::parse(&entry.envelope).filter(|short| short.digest == entry.digest) {
        trust.apply_short(&short)?;
    } else if text.and_then(TrustEntry::placeholder_digest) != Some(entry.digest) {
        return Err(TrustFault::Digest);
    } else if entry.is_dropped_change() {
        trust.members.settle_recovery(entry.log_time);
        entry.end_rights(&mut trust.members);
    } else {
        trust.members.forget_sso_keys();
    }
    trust.append(entry.clone(), entry.head());
    Ok(())
}

/// Verifies the next entry of a log under the trust before it, and applies it.
///
/// # Errors
/// The entry does not follow, or is a placeholder. The trust is unchanged.
pub fn step(trust: &mut TrustState, entry: &TrustEntry) -> Result<(), TrustFault> {
    if entry.is_placeholder() {
        return Err(TrustFault::Dropped);
    }
    if entry.parent != trust.head() {
        return Err(TrustFault::Parent);
    }
    let last = trust.log().last().map(|last| (last.index, last.log_time));
    if last.is_some_and(|(index, _)| entry.index <= index) {
        return Err(TrustFault::Order);
    }
    let back = last.is_some_and(|(_, time)| entry.log_time < time);
    // The log does not have the keys of nodes and tokens. They were compared when the entry was applied.
    let elsewhere = &|_: &_| None;
    let purpose = Envelope::parse(&entry.envelope).map(|envelope| envelope.purpose());
    if purpose == Ok(Purpose::FleetEntry) {
        let signed = SignedEntry::parse(&entry.envelope)?;
        if signed.digest() != entry.digest {
            return Err(TrustFault::Digest);
        }
        if back {
            return Err(TrustFault::Order);
        }
        trust.apply_fleet(&signed, entry.index, entry.log_time)?;
        return Ok(());
    }
    if purpose == Ok(Purpose::TrustRecover) {
        let recovered = Recovered::verify(trust, &entry.envelope, entry.log_time)?;
        if recovered.digest() != entry.digest {
            return Err(TrustFault::Digest);
        }
        // A thief of an owner's key may have changed the site's clock, so a recovery sets it again.
        if back && entry.log_time != recovered.body().issued_ms {
            return Err(TrustFault::Order);
        }
        trust.recover(&recovered, entry.index, entry.log_time, elsewhere)?;
        return Ok(());
    }
    let verified = verify_logged(trust, &entry.envelope, entry.log_time)?;
    if verified.digest() != entry.digest {
        return Err(TrustFault::Digest);
    }
    let (action, issued) = (&verified.intent().action, verified.intent().issued_ms);
    let clocks = action.sets_time().is_some();
    if (back && !matches!(action, Action::TimeReset { .. })) || (clocks && entry.log_time != issued) {
        return Err(TrustFault::Order);
    }
    trust.apply_logged(&verified, entry.index, entry.log_time)?;
    Ok(())
}

/// Whether an entry of the log may turn the site's time back.
pub fn may_turn_time(envelope: &[u8]) -> bool {
    let Ok(envelope) = Envelope::parse(envelope) else { return false };
    let resets =
        || Intent::parse(envelope.payload()).is_ok_and(|i| matches!(i.action, Action::TimeReset { .. }));
    envelope.purpose() == Purpose::TrustRecover || resets()
}
