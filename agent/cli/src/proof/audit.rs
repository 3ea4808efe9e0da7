//! The audit log, verified on this computer: the site's members and its trust state are derived from it.

use std::collections::BTreeSet;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use qb_model::action::Action;
use qb_model::chain::{AuditKind, AuditRecord, ChainProof, verify_chain};
use qb_model::charter::Charter;
use qb_model::envelope::Envelope;
use qb_model::intent::Intent;
use qb_model::outcome::Outcome;
use qb_model::trust::{self, TrustEntry, TrustState, required};
use qb_model::{NodeId, SiteId};
use qb_portal::view::AuditExport;

use crate::context::session::Session;
use crate::error::{CliError, sentence};
use crate::local::memory::{Memory, SeenHead};
use crate::text::{count, short_hash};

/// Decodes the records of an exported log.
///
/// # Errors
/// A record is damaged.
pub fn records(export: &AuditExport) -> Result<Vec<AuditRecord>, CliError> {
    let mut out = Vec::with_capacity(export.records.len());
    for view in &export.records {
        let wrong = || CliError::failed(format!("Cannot decode entry {} of the log.", view.number));
        let bytes = STANDARD.decode(&view.record).map_err(|_| wrong())?;
        out.push(decode_record(&bytes).ok_or_else(wrong)?);
    }
    Ok(out)
}

fn decode_record(bytes: &[u8]) -> Option<AuditRecord> {
    postcard::from_bytes(bytes).ok()
}

fn charter(export: &AuditExport, site: Option<SiteId>) -> Result<Charter, CliError> {
    let charter =
        Charter::verify(export.charter.as_bytes()).map_err(|e| CliError::failed(sentence(&e.to_string())))?;
    if site.is_some_and(|id| id != charter.site_id()) || charter.site_id() != export.site {
        return Err(CliError::failed(format!("The log belongs to another site: {}.", charter.site_id()))
            .remedy("choose the site with --site NAME"));
    }
    Ok(charter)
}

/// Verifies a log: that every signer was allowed to sign at that time, and that no entry is missing or changed.
///
/// # Errors
/// The first entry that is not valid.
pub fn verify(export: &AuditExport, site: Option<SiteId>) -> Result<ChainProof, CliError> {
    let charter = charter(export, site)?;
    let records = records(export)?;
    let proof = verify_chain(charter.site_id(), &charter, &records)
        .map_err(|e| CliError::failed(sentence(&e.to_string())))?;
    if proof.head.hash != export.head {
        return Err(CliError::failed(format!(
            "The log ends at {}, but its head is {}.",
            short_hash(&proof.head.hash.0),
            short_hash(&export.head.0)
        ))
        .remedy(
            "entries are missing at the end: export the log again, or connect to another machine with --door",
        ));
    }
    Ok(proof)
}

/// The members of a site according to its verified log.
///
/// # Errors
/// The log is not valid.
pub fn roster(export: &AuditExport, site: SiteId) -> Result<BTreeSet<NodeId>, CliError> {
    let mut nodes = BTreeSet::new();
    if export.records.is_empty() {
        return Ok(nodes);
    }
    verify(export, Some(site))?;
    for record in records(export)? {
        if record.kind == AuditKind::TokenEntry
            && let Ok(entry) = qb_model::token::Entry::open(&record.body)
        {
            // The verification has checked that the token was valid and had a use left.
            nodes.insert(entry.node());
            continue;
        }
        let ordered = matches!(record.kind, AuditKind::Intent | AuditKind::Approval);
        if !ordered || !matches!(record.outcome, Some(Outcome::Accepted { .. })) {
            continue;
        }
        let intent = Envelope::parse(&record.body).ok().and_then(|e| Intent::parse(e.payload()).ok());
        match intent.map(|intent| intent.action) {
            Some(Action::SiteFound { nodes: let_in } | Action::NodeAuthorize { nodes: let_in }) => {
                nodes.extend(let_in.iter().map(|n| n.node));
            }
            Some(Action::SiteRestore { node, .. }) => {
                nodes.insert(node);
            }
            Some(Action::NodeRevoke { node, .. }) => {
                nodes.remove(&node);
            }
            _ => {}
        }
    }
    Ok(nodes)
}

/// Whether the intent of a record changes administrators, keys or policy.
fn changes_trust(record: &AuditRecord) -> bool {
    let envelope = Envelope::parse(&record.body);
    let intent = envelope.ok().and_then(|e| Intent::parse(e.payload()).ok());
    intent.is_some_and(|intent| required(&intent.action).trust)
}

/// Checks that a log contains the head that this computer has seen before.
///
/// # Errors
/// The log was shortened or changed.
pub fn check_grown(export: &AuditExport, known: Option<SeenHead>) -> Result<Option<SeenHead>, CliError> {
    let Some(known) = known else { return Ok(None) };
    let same =
        known.index == 0 || export.records.iter().any(|r| r.number == known.index && r.head == known.hash);
    if same {
        return Ok(Some(known));
    }
    let is_restore = |record: &&AuditRecord| {
        let intent = Envelope::parse(&record.body).ok().and_then(|e| Intent::parse(e.payload()).ok());
        matches!(record.outcome, Some(Outcome::Accepted { .. }))
            && intent.is_some_and(|intent| matches!(intent.action, Action::SiteRestore { .. }))
    };
    if let Some(restore) = records(export)?.iter().rfind(is_restore).filter(|r| r.index <= known.index) {
        let text = format!(
            "An owner restored the site from a backup at entry {}. This computer has seen entry {} before, which is lost.",
            count(restore.index),
            count(known.index)
        );
        return Err(CliError::failed(text)
            .remedy("repeat what was ordered after that backup; with your next order, this computer accepts the new history"));
    }
    let have = export.records.last().map_or(0, |r| r.number);
    if have < known.index {
        let text = format!(
            "The log ends at entry {}, but this computer has seen entry {} before.",
            count(have),
            count(known.index)
        );
        return Err(CliError::failed(text)
            .remedy("the machine lags behind, the file is older, or the site was rolled back: connect to another machine with --door"));
    }
    let text = format!(
        "The log does not contain head {} of entry {}, which this computer has seen before.",
        short_hash(&known.hash.0),
        count(known.index)
    );
    Err(CliError::failed(text)
        .remedy("the site's history was changed: compare with another machine and another administrator"))
}

/// Administrators, keys, relays and policy of the site, derived from its verified log.
///
/// # Errors
/// The site cannot be reached, or its log is not valid.
pub async fn trust_state(session: &Session<'_>) -> Result<TrustState, CliError> {
    let charter = session.ctx.charter(&session.site)?;
    let export = session.api.audit().await?;
    let mut trust = TrustState::from_charter(&charter);
    if export.records.is_empty() {
        return Ok(trust);
    }
    verify(&export, Some(session.site.config.id))?;
    for record in records(&export)? {
        if !matches!(record.outcome, Some(Outcome::Accepted { .. })) {
            continue;
        }
        if record.kind != AuditKind::Recovery && !changes_trust(&record) {
            continue;
        }
        let (parent, digest, index, log_time) = (trust.head(), record.digest, record.index, record.log_time);
        let entry = TrustEntry { parent, digest, index, log_time, envelope: record.body };
        trust::step(&mut trust, &entry)
            .map_err(|e| CliError::failed(sentence(&format!("entry {index}: {e}"))))?;
    }
    Ok(trust)
}

impl Session<'_> {
    /// The members of the site according to its verified log. If the log is not available: the nodes that this
    /// computer authorized.
    pub(crate) async fn roster(&self) -> Result<BTreeSet<NodeId>, CliError> {
        let export = self.api.audit().await;
        let proven = export.and_then(|e| roster(&e, self.site.config.id));
        match proven {
            Ok(roster) => Ok(roster),
            Err(error) => {
                let known = Memory::load(&self.ctx.paths.memory(&self.site.name))?.nodes;
                if known.is_empty() {
                    self.ctx.out.trace(&format!("cannot read the members from the log: {}", error.text));
                }
                Ok(known)
            }
        }
    }
}
