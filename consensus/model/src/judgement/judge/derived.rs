//! Verifies the envelope of a derived intent: who signed its fleet order, and that the order is meant for this site.

use super::{Refusal, Signed};
use crate::basics::ids::Millis;
use crate::fleet::derive::{check_implied, order_of};
use crate::fleet::entry::{FleetError, SignedEntry};
use crate::fleet::step::Step;
use crate::judgement::trust::{Signatory, TrustEntry, TrustState};
use crate::orders::action::Action;
use crate::orders::intent::Intent;
use crate::orders::validate::{ValueError, ensure};
use crate::signing::envelope::Envelope;
use crate::signing::key::KeyKind;

/// The fleet's people who signed the order and have a role here, and the envelope with only their signatures.
pub(super) fn signers_of(envelope: &Envelope, trust: &TrustState, at: Millis) -> (Vec<Signatory>, Envelope) {
    let valid = order_of(envelope).map(|order| {
        order.signatures(&|key| trust.fleet_signatory(key, at).map(|who| KeyKind::of(who.class)))
    });
    let known =
        valid.into_iter().flatten().filter_map(|one| Some((trust.fleet_signatory(&one.key, at)?, one.line)));
    let (signers, lines) = known.unzip();
    (signers, envelope.with_signatures(lines))
}

/// Checks that an intent is derived exactly if it says so. `kept` is its envelope with the signatures that count.
pub(super) fn check(kept: &Envelope, signed: &Signed, trust: &TrustState) -> Result<(), Refusal> {
    if !kept.is_derived() {
        // Executors would take it for a fleet order. Outside a fleet, its anchor is rejected as in every release.
        let pretends = trust.fleet().is_some() && signed.intent.fleet_order().is_some();
        return if pretends { Err(refusal("is missing")) } else { Ok(()) };
    }
    let checked = order_of(kept).and_then(|order| {
        check_approver(&order, &signed.signers)?;
        check_meant(&order, &signed.intent, trust)?;
        let step = check_implied(kept, &order, &signed.intent)?;
        Ok(check_policy(step, &signed.intent, trust)?)
    });
    checked.map_err(|why| refusal(&format!("does not allow it: {why}")))
}

pub(super) fn refusal(rule: &str) -> Refusal {
    Refusal::Intent(ValueError::new("its fleet order", rule).into())
}

/// Checks that a step leaves the rest of the policy as it is in the trust log. Its intent would get a new digest after any
/// other change of the policy, so a repetition is recognized by the id.
fn check_policy(step: Step, intent: &Intent, trust: &TrustState) -> Result<(), ValueError> {
    let Step::SetPolicy(changes) = step else { return Ok(()) };
    let mut logged = trust.log().iter().filter_map(TrustEntry::intent);
    if let Some(first) = logged.find(|old| old.id == intent.id && old.anchor.hash == intent.anchor.hash) {
        return ensure(first.action == intent.action, "its step", "was applied before");
    }
    let expected = Action::PolicySet { policy: changes.apply(trust.policy().clone()) };
    ensure(intent.action == expected, "the policy", "differs in a setting that the step does not name")
}

/// Without this check, anybody could wrap an old order and give it a new sequence number.
fn check_approver(order: &SignedEntry, signers: &[Signatory]) -> Result<(), ValueError> {
    if !order.is_approval() {
        return Ok(());
    }
    let valid =
        order.signatures(&|key| signers.iter().find(|who| who.key == *key).map(|who| KeyKind::of(who.class)));
    ensure(valid.iter().any(|one| one.covers_place), "its approver", "lacks the role at this site")
}

fn check_meant(order: &SignedEntry, intent: &Intent, trust: &TrustState) -> Result<(), FleetError> {
    let entry = order.entry();
    let membership = trust.fleet().filter(|own| own.fleet == entry.fleet).ok_or(FleetError::OtherFleet)?;
    ensure(entry.seq > membership.joined.seq, "it", "was signed before the site joined")?;
    let is_known = membership.active().is_some_and(|people| people.contains(&entry.people));
    ensure(is_known, "it", "follows a change of people that the site does not have")?;
    let is_selected = order.order().is_some_and(|body| body.selector.matches(&membership.labels));
    #[cfg(mutant)]
    let is_selected = is_selected || crate::mutant::planted("derived-for-any-site");
    Ok(ensure(is_selected && intent.site == trust.site(), "it", "does not select this site")?)
}
