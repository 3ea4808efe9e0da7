//! Audit records as the API shows and exports them.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use qb_model::action::{Action, Placement};
use qb_model::assignment::{NodeResult, Stage};
use qb_model::chain::{AuditKind, AuditRecord};
use qb_model::dsse::Purpose;
use qb_model::fleet::entry::{SignedEntry, site_name};
use qb_model::outcome::Outcome;
use qb_model::state::SiteState;
use qb_model::statement::{NodeCommand, SignedBytes, Statement as _};
use qb_model::token::Entry;
use qb_model::{NodeId, sentence};
use qb_portal::limits::AUDIT_LINK_BYTES;
use qb_portal::view::AuditView;

use super::intents;
use crate::site::records;

/// A record in the form of the export: base64 of postcard.
pub fn encode(record: &AuditRecord) -> String {
    STANDARD.encode(postcard::to_vec(record).unwrap_or_default())
}

/// Whether a client can derive settings and clusters from the audit alone: no record with an effect was deleted, the site was
/// never restored, and the leader never chose members. Parses every intent, so call it on a thread for blocking work.
pub(super) fn is_sufficient(state: &SiteState) -> bool {
    state.audit().first().is_none_or(|first| first.index == 1)
        && state.audit().iter().all(|record| shows_its_effect(record))
}

fn shows_its_effect(record: &AuditRecord) -> bool {
    if record.body.is_empty() {
        return record.is_refused() || record.kind == AuditKind::Tick;
    }
    let is_accepted = matches!(record.outcome, Some(Outcome::Accepted { .. }));
    let intent = is_accepted.then(|| records::intent_in(&record.body)).flatten();
    intent.is_none_or(|intent| match intent.action.base() {
        Action::SiteRestore { .. } => false,
        Action::ClusterAttach { placement, .. } => matches!(placement, Placement::Explicit { .. }),
        Action::ClusterRestore { others, .. } => others.is_empty(),
        _ => true,
    })
}

/// Up to `limit` records from number `from` on: the `archived` ones if there are any, or else those of the state. The page
/// ends early with the record that reaches [`AUDIT_LINK_BYTES`] of JSON. Call it on a thread for blocking work.
pub(super) fn page(
    state: &SiteState,
    archived: Option<&[AuditRecord]>,
    from: u64,
    limit: u32,
) -> Vec<AuditView> {
    let recent = state.audit().iter().map(AsRef::as_ref).filter(|record| record.index >= from);
    let records = archived.map_or_else(|| Vec::from_iter(recent.take(limit as usize)), Vec::from_iter);
    let (mut page, mut bytes) = (Vec::new(), 0);
    for record in records {
        let shown = view(state, record);
        bytes += shown.record.len() + shown.sentence.len();
        page.push(shown);
        if bytes >= AUDIT_LINK_BYTES {
            break;
        }
    }
    page
}

/// A record as the API shows it.
pub fn view(state: &SiteState, record: &AuditRecord) -> AuditView {
    let (by, text) = match record.kind {
        _ if record.body.is_empty() => {
            (String::new(), "the site does not store its text any more".to_owned())
        }
        AuditKind::Intent | AuditKind::Approval => match records::intent_of(record) {
            Some(intent) => (intent.by.to_string(), sentence::of(&intent.action, state)),
            None => (String::new(), "an intent that this agent cannot read".to_owned()),
        },
        AuditKind::Recovery => ("recovery keys".to_owned(), intents::recovery_of(record).unwrap_or_default()),
        AuditKind::Fleet => match SignedEntry::parse(&record.body) {
            Ok(signed) => (site_name(&signed.entry().by).to_string(), signed.entry().body.sentence()),
            Err(_) => (String::new(), "a fleet entry that this agent cannot read".to_owned()),
        },
        AuditKind::NodeCommand => of_command(state, record),
        AuditKind::TokenEntry => of_entry(state, record),
        AuditKind::Tick => ("site".to_owned(), "the site's time was advanced".to_owned()),
    };
    let outcome = match &record.outcome {
        None => String::new(),
        Some(Outcome::Accepted { .. }) => "accepted".to_owned(),
        Some(outcome) if outcome.is_queued() => "pending: queued".to_owned(),
        Some(Outcome::Pending { have, need }) => format!("pending: {have} of {need}"),
        Some(Outcome::Rejected(reason)) => format!("rejected: {}", reason.code()),
        Some(Outcome::Duplicate { .. }) => "duplicate".to_owned(),
    };
    AuditView {
        number: record.index,
        index: record.index,
        at: record.log_time,
        by,
        sentence: text,
        outcome,
        digest: record.digest,
        head: record.head,
        record: encode(record),
    }
}

/// The voter that admitted a node by a join token, and a sentence about it.
pub fn of_entry(state: &SiteState, record: &AuditRecord) -> (String, String) {
    let Ok(entry) = Entry::open(&record.body) else {
        return (String::new(), "an admission by a join token that this agent cannot read".to_owned());
    };
    let voter = host_of(state, &entry.said().voter);
    let token = qb_model::words::fingerprint(&entry.token().0);
    let node = entry.said();
    (voter, format!("admitted {} from {} by join token {token}, on probation", node.host, node.address))
}

/// The host name of a present or former node, or else the fingerprint of its key.
pub(super) fn host_of(state: &SiteState, node: &NodeId) -> String {
    let live = state.node(node).map(|n| n.host.to_string());
    live.or_else(|| state.tombstones().get(node).map(|t| t.host.to_string()))
        .unwrap_or_else(|| qb_model::words::fingerprint(&node.0))
}

/// The node that submitted a command, and a sentence about it.
pub fn of_command(state: &SiteState, record: &AuditRecord) -> (String, String) {
    let command = SignedBytes::from_bytes(Purpose::Command, &record.body, NodeCommand::MAX)
        .and_then(|s| s.open::<NodeCommand>());
    let Ok(command) = command else {
        return (String::new(), "a node's command that this agent cannot read".to_owned());
    };
    let command = command.into_value();
    let host = host_of(state, &command.node);
    let text = match postcard::from_bytes::<NodeResult>(&command.result) {
        Ok(NodeResult::Hello { address, .. }) => format!("has the address {address}"),
        Ok(NodeResult::Done { .. }) => {
            let stages = [
                Stage::Prepare,
                Stage::Initialize,
                Stage::Join,
                Stage::Leave,
                Stage::Upgrade,
                Stage::Restore,
                Stage::HandBack,
                Stage::Adopt,
                Stage::Manage,
            ];
            let stage = stages.into_iter().find(|s| *s as u8 == command.stage).map_or("a stage", Stage::word);
            format!("finished {stage}")
        }
        Ok(NodeResult::SecretOffered { .. }) => "issued join credentials".to_owned(),
        Ok(NodeResult::AgentUpgraded { version, .. }) => format!("runs agent {version}"),
        Ok(NodeResult::AgentReturned { version, why }) => {
            format!("was not upgraded and runs agent {version}: {why}")
        }
        Ok(NodeResult::UpgradeReturned { why }) => {
            format!("{host} was not upgraded: {why}")
        }
        Ok(NodeResult::Removed { node, .. }) => {
            format!("removed {} from its cluster", qb_model::words::fingerprint(&node.0))
        }
        Ok(NodeResult::Rotated(progress)) => format!("took the step {} of a rotation", progress.step.word()),
        Ok(NodeResult::AddonReady { addon, .. }) => format!("saw add-on {addon} become ready"),
        Ok(NodeResult::Healed(step)) => step.sentence(state),
        Ok(NodeResult::AuditLog(head)) => format!("recorded the {head}"),
        Ok(NodeResult::Access(records)) => {
            let lines: Vec<String> = records.iter().map(ToString::to_string).collect();
            format!("recorded access: {}", lines.join("; "))
        }
        Err(_) => "submitted a result that this agent cannot read".to_owned(),
    };
    (host, text)
}
