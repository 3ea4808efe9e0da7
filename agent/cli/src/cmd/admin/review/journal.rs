//! Orders of stolen keys that no order reverts, such as a deleted cluster. They are read from the audit log and only shown.

use std::collections::BTreeMap;

use qb_model::action::Action;
use qb_model::chain::{AuditKind, AuditRecord, Head};
use qb_model::envelope::Envelope;
use qb_model::fields::{self, ObjectId};
use qb_model::outcome::Outcome;
use qb_model::proofs::verified::{SignedOrder, VerifiedSite};
use qb_model::sentence;
use qb_model::sso::{Credential, Person};
use qb_model::trust::{TrustState, retrace};

use super::item::{Decision, Finding, Scope};
use super::sso;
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

/// Calls `visit` for each accepted order from record `from` on, with the trust before it. Returns whether all of these
/// records could be verified.
pub(super) fn replay(
    site: &VerifiedSite,
    records: &[AuditRecord],
    from: u64,
    mut visit: impl FnMut(&TrustState, &AuditRecord, SignedOrder),
) -> Result<bool, CliError> {
    let records = proved(site, records);
    let mut is_complete = records.first().is_some_and(|first| first.index <= from.max(1));
    let (mut trust, mut log) = (beginning(site)?, site.trust.log().iter().peekable());
    for record in records {
        let is_other_document = matches!(record.kind, AuditKind::Recovery | AuditKind::Fleet)
            && site.trust.applied_at(&record.digest).is_some();
        if record.index < from
            || is_other_document
            || !matches!(record.outcome, Some(Outcome::Accepted { .. }))
        {
            continue;
        }
        while let Some(entry) = log.next_if(|entry| entry.index < record.index) {
            retrace(&mut trust, entry).map_err(invalid)?;
        }
        let order = signed_order(&trust, &record.body, record.index, record.log_time);
        match order.filter(|order| order.origin.cites.digest == record.digest) {
            Some(order) => visit(&trust, record, order),
            None => is_complete = false,
        }
    }
    Ok(is_complete)
}

/// The login by single sign-on that signed a record, if any.
pub(super) fn login(trust: &TrustState, record: &AuditRecord) -> Option<(Credential, Person)> {
    let credential = Credential::of(&Envelope::parse(&record.body).ok()?)?;
    let person = trust.sso_person(&credential, record.log_time).ok()?;
    Some((credential, person))
}

/// The findings, and whether every record of the scope could be verified.
pub(super) fn findings(
    site: &VerifiedSite,
    scope: &Scope,
    records: &[AuditRecord],
) -> Result<(Vec<Finding>, bool), CliError> {
    let (mut found, mut logins) = (Vec::new(), BTreeMap::new());
    // While a thief's settings of single sign-on are in force: those that would be without them.
    let mut rightful = None;
    let is_complete = replay(site, records, scope.from, |trust, record, order| {
        let is_about_sso = item_name(&order.action).is_some_and(|item| item == sso::ITEM);
        if scope.is_stolen(&order.origin) {
            found.extend(finding(site, &order));
            if is_about_sso {
                rightful.get_or_insert_with(|| sso::value(trust));
            }
        } else if is_about_sso {
            rightful.take_if(|earlier| !sso::carry_over(earlier, sso::value(trust).as_ref(), &order.action));
        } else if let Some((earlier, (credential, person))) = rightful.as_ref().zip(login(trust, record))
            && !site.trust.is_compromised(&person.key)
            && sso::owes_rights_to_thief(earlier.as_ref(), (&credential, &person), record.log_time)
        {
            let change = format!("{} signed with rights that the key's single sign-on gave", person.username);
            let advice = Decision::Manual(format!(
                "to review their orders: qb sso revoke {} --compromised",
                person.admin
            ));
            let item = format!("login/{}", person.admin);
            logins.entry(person.admin).or_insert_with(|| Finding::new(item, &order.origin, change, advice));
        }
    })?;
    found.extend(logins.into_values());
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
