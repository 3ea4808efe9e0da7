//! The audit log, verified on this computer: the site's members and its trust state are derived from it.

use std::collections::BTreeSet;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use qb_model::action::Action;
use qb_model::chain::{AuditRecord, ChainProof};
use qb_model::charter::Charter;
use qb_model::envelope::Envelope;
use qb_model::intent::Intent;
use qb_model::outcome::Outcome;
use qb_model::proofs::verified::VerifiedSite;
use qb_model::trust::TrustState;
use qb_model::{NodeId, SiteId};
use qb_portal::view::AuditExport;

use crate::context::session::Session;
use crate::error::{Error, sentence};
use crate::local::memory::SeenHead;
use crate::proof::history::Verifier;
use crate::text::{count, short_hash};

/// Decodes the records of an exported log.
///
/// # Errors
/// A record is damaged.
pub fn records(export: &AuditExport) -> Result<Vec<AuditRecord>, Error> {
    let mut out = Vec::with_capacity(export.records.len());
    for view in &export.records {
        let wrong = || Error::failed(format!("Cannot decode entry {} of the log.", view.number));
        let bytes = STANDARD.decode(&view.record).map_err(|_| wrong())?;
        out.push(decode_record(&bytes).ok_or_else(wrong)?);
    }
    Ok(out)
}

fn decode_record(bytes: &[u8]) -> Option<AuditRecord> {
    postcard::from_bytes(bytes).ok()
}

/// The charter that comes with a log.
///
/// # Errors
/// It is not valid, or not that of `site`.
pub fn charter(export: &AuditExport, site: Option<SiteId>) -> Result<Charter, Error> {
    let charter =
        Charter::verify(export.charter.as_bytes()).map_err(|e| Error::failed(sentence(&e.to_string())))?;
    if site.is_some_and(|id| id != charter.site_id()) || charter.site_id() != export.site {
        return Err(Error::failed(format!("The log belongs to another site: {}.", charter.site_id()))
            .remedy("choose the site with --site NAME"));
    }
    Ok(charter)
}

/// Verifies a log: that every signer was allowed to sign at that time, and that no entry is missing or changed.
///
/// # Errors
/// The first entry that is not valid.
pub fn verify(export: &AuditExport, site: Option<SiteId>) -> Result<ChainProof, Error> {
    let mut verifier = Verifier::new(charter(export, site)?, None);
    records(export)?.iter().try_for_each(|record| verifier.push(record))?;
    Ok(verifier.finish(export.head)?.proof)
}

/// The members of a site according to its verified log.
///
/// # Errors
/// The log is not valid.
pub fn roster(export: &AuditExport, site: SiteId) -> Result<BTreeSet<NodeId>, Error> {
    let mut verified = VerifiedSite::new(&charter(export, Some(site))?);
    for record in records(export)? {
        verified.apply(&record).map_err(|e| Error::failed(sentence(&e.to_string())))?;
    }
    if verified.head.hash != export.head {
        return Err(Error::failed("The log ends before its head."));
    }
    Ok(verified.nodes.into_keys().collect())
}

/// Checks that a log contains the head that this computer has seen before.
///
/// # Errors
/// The log was shortened or changed.
pub fn check_grown(export: &AuditExport, known: Option<SeenHead>) -> Result<Option<SeenHead>, Error> {
    let mut growth = Growth::new(known);
    records(export)?.iter().for_each(|record| growth.note(record));
    growth.check()
}

/// [`check_grown`] for records that arrive one by one.
pub struct Growth {
    known: Option<SeenHead>,
    is_found: bool,
    /// The numbers of the first and the last record so far.
    range: Option<(u64, u64)>,
    /// The number of the last record that restored the site.
    restore: Option<u64>,
}

fn is_restore(record: &AuditRecord) -> bool {
    let intent = Envelope::parse(&record.body).ok().and_then(|e| Intent::parse(e.payload()).ok());
    matches!(record.outcome, Some(Outcome::Accepted { .. }))
        && intent.is_some_and(|intent| matches!(intent.action, Action::SiteRestore { .. }))
}

impl Growth {
    /// Starts before the first record, with the head that this computer has seen before.
    pub fn new(known: Option<SeenHead>) -> Self {
        Self { known, is_found: known.is_none_or(|known| known.index == 0), range: None, restore: None }
    }

    /// Takes the next record.
    pub fn note(&mut self, record: &AuditRecord) {
        self.range = Some((self.range.map_or(record.index, |(first, _)| first), record.index));
        self.is_found |= self.known == Some(SeenHead { index: record.index, hash: record.head });
        if !self.is_found && is_restore(record) {
            self.restore = Some(record.index);
        }
    }

    /// The known head; none if there is none, or if the log begins after it.
    ///
    /// # Errors
    /// The log was shortened or changed.
    pub fn check(&self) -> Result<Option<SeenHead>, Error> {
        let Some(known) = self.known.filter(|_| !self.is_found) else { return Ok(self.known) };
        let (first, have) = self.range.unwrap_or_default();
        if known.index < first {
            return Ok(None);
        }
        if let Some(restore) = self.restore.filter(|restore| *restore <= known.index) {
            let text = format!(
                "An owner restored the site from a backup at entry {}. This computer has seen entry {} before, which is lost.",
                count(restore),
                count(known.index)
            );
            return Err(Error::failed(text)
                .remedy("repeat what was ordered after that backup; with your next order, this computer accepts the new history"));
        }
        if have < known.index {
            let text = format!(
                "The log ends at entry {}, but this computer has seen entry {} before.",
                count(have),
                count(known.index)
            );
            return Err(Error::failed(text)
                .remedy("the machine lags behind, the file is older, or the site was rolled back: connect to another machine with --door"));
        }
        let text = format!(
            "The log does not contain head {} of entry {}, which this computer has seen before.",
            short_hash(&known.hash.0),
            count(known.index)
        );
        Err(Error::failed(text)
            .remedy("the site's history was changed: compare with another machine and another administrator"))
    }
}

/// Administrators, keys, relays and policy of the site, derived from its verified log.
///
/// # Errors
/// The site cannot be reached, or its log is not valid.
pub async fn trust_state(session: &Session) -> Result<TrustState, Error> {
    Ok(session.verified().await?.trust.clone())
}
