//! Derived intents: a site turns each step of a fleet order into an ordinary intent.
//!
//! Nobody signs such an intent. Its envelope carries the order with its signatures, and the site's part. Everything in
//! the intent follows from those, except for the values that the step leaves open. Anybody can assemble the envelope,
//! so it proves that people ordered this, but not that its turn has come: only the site's queue submits one.

use crate::basics::ids::{Digest, IntentId, Millis, SiteId};
use crate::fleet::entry::{FleetError, SignedEntry, site_name};
use crate::fleet::parts::PartProof;
use crate::fleet::step::{Order, Step};
use crate::orders::action::{Action, required};
use crate::orders::intent::{Anchor, Expect, Intent};
use crate::orders::statement::{SignedBytes, Statement as _, TokenUse};
use crate::orders::validate::ensure;
use crate::signing::dsse::Purpose;
use crate::signing::envelope::{Derivation, Envelope};
use crate::signing::key::KeyId;

/// The envelope of the intent for one step, numbered as by [`Order::steps_with`]. `token_uses` is for [`Step::implies`].
///
/// # Errors
/// The step does not exist or does not allow this action, or the intent would be too large.
pub fn derive(
    site: SiteId,
    order: &SignedEntry,
    part: Option<&PartProof>,
    step: usize,
    action: Action,
    token_uses: Vec<SignedBytes>,
) -> Result<Envelope, FleetError> {
    let payload = intent_for(site, order, step, action)?.to_payload();
    let part = part.map(|proof| serde_json::to_vec(&proof.with_only(step)));
    let derivation = Derivation {
        order: order.envelope().payload().to_vec(),
        part: part.transpose().map_err(FleetError::malformed)?.unwrap_or_default(),
        token_uses: token_uses.into_iter().map(|used| used.to_bytes()).collect(),
    };
    let envelope = Envelope::derived(payload, derivation, order.envelope().signatures().to_vec());
    let envelope = Envelope::parse(&envelope.to_bytes()).map_err(FleetError::malformed)?;
    let intent = Intent::parse(envelope.payload()).map_err(FleetError::malformed)?;
    check_implied(&envelope, order, &intent)?;
    Ok(envelope)
}

/// The intent for one step. Its anchor names the order instead of a head of the audit chain.
///
/// # Errors
/// The entry is not an order.
pub fn intent_for(
    site: SiteId,
    order: &SignedEntry,
    step: usize,
    action: Action,
) -> Result<Intent, FleetError> {
    let entry = order.entry();
    Ok(Intent {
        v: 1,
        site,
        id: intent_id(entry.issued_ms, order.digest(), step)?,
        by: site_name(&entry.by),
        issued_ms: entry.issued_ms,
        expires_ms: body_of(order)?.expires_ms,
        anchor: Anchor { index: 0, hash: order.digest() },
        after: None,
        expect: Vec::from_iter(required(&action).names_trust.then_some(Expect::Trust { hash: entry.people })),
        action,
        note: Some(Intent::fleet_note(entry.seq, step)),
    })
}

/// The order inside the envelope of a derived intent. No signature is verified.
///
/// # Errors
/// The envelope is not derived, or its order is not well-formed.
pub fn order_of(envelope: &Envelope) -> Result<SignedEntry, FleetError> {
    let unsigned = Envelope::sign(Purpose::FleetEntry, derivation_of(envelope)?.order.clone(), &[]);
    SignedEntry::from_envelope(unsigned.with_signatures(envelope.signatures().to_vec()))
}

/// Whether this key has signed the order inside the envelope of a derived intent.
pub fn is_signed_by(envelope: &Envelope, id: KeyId) -> bool {
    order_of(envelope).is_ok_and(|order| order.is_signed_by(id))
}

/// Checks that `intent`, the envelope's payload, is exactly one that [`derive`] can make of `order`. Returns its step.
pub(crate) fn check_implied(
    envelope: &Envelope,
    order: &SignedEntry,
    intent: &Intent,
) -> Result<Step, FleetError> {
    let derivation = derivation_of(envelope)?;
    let (_, number) = intent.fleet_step().ok_or_else(|| FleetError::malformed("the intent names no step"))?;
    // Bytes are compared, so that other white space cannot give an old intent a new digest.
    let expected = intent_for(intent.site, order, number, intent.action.clone())?.to_payload();
    ensure(envelope.payload() == expected.as_slice(), "the intent", "does not follow from its order")?;
    let step = step_of(body_of(order)?, &derivation.part, &intent.site, number)?;
    let uses = derivation
        .token_uses
        .iter()
        .map(|bytes| SignedBytes::from_bytes(Purpose::TokenUse, bytes, TokenUse::MAX));
    let is_implied =
        step.implies(intent, &uses.collect::<Result<Vec<_>, _>>().map_err(FleetError::malformed)?);
    #[cfg(mutant)]
    let is_implied = is_implied || crate::mutant::planted("any-derived-action");
    // These are accepted outside the queue, or would replace it.
    let is_local = intent.action.sets_time().is_some()
        || ["site.found", "site.recover", "site.restore", "fleet.join"].contains(&intent.action.name());
    ensure(!is_local, "the action", "must be signed for one site")?;
    ensure(is_implied, "the action", "does not follow from its step")?;
    Ok(step)
}

fn step_of(order: &Order, part: &[u8], site: &SiteId, number: usize) -> Result<Step, FleetError> {
    let mut common = number;
    if let Some(root) = &order.parts {
        let proof: PartProof = serde_json::from_slice(part).map_err(FleetError::malformed)?;
        ensure(proof.is_of(root, site)?, "the order", "has no part for this site")?;
        match number.checked_sub(proof.step_count()) {
            Some(after_part) => common = after_part,
            None => return proof.only_step(number),
        }
    }
    order.steps.get(common).cloned().ok_or_else(|| FleetError::malformed("the order does not have this step"))
}

fn body_of(order: &SignedEntry) -> Result<&Order, FleetError> {
    order.order().ok_or_else(|| FleetError::malformed("it is not an order"))
}

fn derivation_of(envelope: &Envelope) -> Result<&Derivation, FleetError> {
    envelope.derivation().ok_or_else(|| FleetError::malformed("the intent is not derived"))
}

/// A ULID of the order's time plus the step in milliseconds, so that short ids differ, and of the order's digest.
fn intent_id(issued: Millis, order: Digest, step: usize) -> Result<IntentId, FleetError> {
    const DIGITS: &[u8; 32] = b"0123456789ABCDEFGHJKMNPQRSTVWXYZ";
    let time = u128::from(issued.plus(step as u64).0);
    let bits = order.0[..10].iter().fold(time, |bits, byte| (bits << 8) | u128::from(*byte));
    let text: String =
        (0..26u32).rev().map(|at| char::from(DIGITS[((bits >> (5 * at)) & 31) as usize])).collect();
    text.parse().map_err(FleetError::malformed)
}
