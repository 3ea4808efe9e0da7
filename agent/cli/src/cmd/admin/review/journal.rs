//! Orders of stolen keys that no order reverts, such as a deleted cluster. They are read from the audit log and only shown.

use qb_model::action::Action;
use qb_model::chain::{AuditKind, AuditRecord, Head};
use qb_model::fields::{self, ObjectId};
use qb_model::outcome::Outcome;
use qb_model::proofs::verified::{SignedOrder, VerifiedSite};
use qb_model::sentence;
use qb_model::trust::step;

use super::findings::{Decision, Finding, Scope};
use super::trust::{beginning, invalid, item_name, signed_order};
use crate::error::CliError;

/// The records that the verified head commits to, oldest first.
fn proved<'a>(site: &VerifiedSite, records: &'a [AuditRecord]) -> Vec<&'a AuditRecord> {
    let mut newest_first =
        records.iter().rev().skip_while(|record| record.index > site.head.index).peekable();
    let (mut expected, mut proved) = (site.head.hash, Vec::new());
    while let Some(record) = newest_first.next() {
        let before = newest_first.peek().map_or(Head::beginning(site.trust.site()), |before| before.head());
        let head = before.next(record.log_time, &record.digest, record.outcome.as_ref());
        if (head.index, head.hash) != (record.index, expected) {
            break;
        }
        expected = before.hash;
        proved.push(record);
    }
    proved.reverse();
    proved
}

/// The findings, and whether every record of the scope could be verified.
pub(super) fn findings(
    site: &VerifiedSite,
    scope: &Scope,
    records: &[AuditRecord],
) -> Result<(Vec<Finding>, bool), CliError> {
    let records = proved(site, records);
    let mut is_complete = records.first().is_some_and(|first| first.index <= scope.from.max(1));
    let (mut trust, mut log, mut found) = (beginning(site)?, site.trust.log().iter().peekable(), Vec::new());
    for record in records {
        let is_other_document = matches!(record.kind, AuditKind::Recovery | AuditKind::Fleet)
            && site.trust.applied_at(&record.digest).is_some();
        if record.index < scope.from
            || is_other_document
            || !matches!(record.outcome, Some(Outcome::Accepted { .. }))
        {
            continue;
        }
        while let Some(entry) = log.next_if(|entry| entry.index < record.index) {
            step(&mut trust, entry).map_err(invalid)?;
        }
        let order = signed_order(&trust, &record.body, record.index, record.log_time);
        let order = order.filter(|order| order.origin.cites.digest == record.digest);
        is_complete &= order.is_some();
        found.extend(
            order.filter(|order| scope.is_stolen(&order.origin)).and_then(|order| finding(site, &order)),
        );
    }
    Ok((found, is_complete))
}

/// None for an order that another part of the review covers. An order that is new in the registry is listed by default.
fn finding(site: &VerifiedSite, SignedOrder { origin, action }: &SignedOrder) -> Option<Finding> {
    let is_setting =
        ObjectId::of(action).is_some_and(|id| site.objects.contains_key(&id) || !fields::removes(action));
    let advice = match action.inner() {
        _ if is_setting || item_name(action).is_some() => return None,
        Action::SiteFound { .. }
        | Action::NodeAuthorize { .. }
        | Action::TokenMint { .. }
        | Action::ClusterCreate { .. } => {
            return None;
        }
        Action::NodeRename { .. } => "to undo it: qb node rename".to_owned(),
        Action::NodeRevoke { .. } => {
            "to admit the machine again, run on it: qb-agent identity reset".to_owned()
        }
        _ if action.goes_on() => {
            format!("if it is unfinished, it is held; to continue: qb intent release {}", origin.id)
        }
        _ => "it cannot be reverted".to_owned(),
    };
    Some(Finding::new(
        format!("order/{}", action.name()),
        origin,
        sentence::of(action, site),
        Decision::Manual(advice),
    ))
}
