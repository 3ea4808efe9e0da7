//! The stages of the judgement from "site" on. A failure is final, or the intent is held.

use super::{Context, Signed, late};
use crate::basics::ids::{Digest, Generation, Millis, SiteId};
use crate::basics::limits::{
    FLEET_ORDER_MS, ISSUED_AHEAD_MS, LIFETIME_MANY_MS, LIFETIME_MAX_MS, LIFETIME_MIN_MS,
};
use crate::judgement::trust::{Shortfall, TrustState, authority, required, revocation, takes_many};
use crate::orders::action::{Action, Role};
use crate::orders::intent::{Anchor, Expect, Intent, ObjectRef};
use crate::orders::outcome::{Reason, refuse};

/// Why the stages ended early.
pub(super) enum Stop {
    Hold(Reason),
    Reject(Reason),
    Pending { have: u8, need: u8 },
}

impl From<Reason> for Stop {
    fn from(reason: Reason) -> Self {
        Self::Reject(reason)
    }
}

/// The stages from "site" on, in order.
///
/// `audit` is given for a revocation that is valid until it is delivered. It skips the checks that a long wait, or the
/// admin that it removes, could make fail: label, age of anchor and trust head, and generations.
pub(super) fn stages(ctx: &Context<'_>, signed: &Signed, audit: Option<&late::Audit>) -> Result<Role, Stop> {
    let (intent, lasting) = (&signed.intent, audit.is_some());
    check_site(ctx.site, intent)?;
    #[cfg(mutant)]
    let ctx = &if crate::mutant::planted("no-issued-floor") {
        Context { issued_floor: Millis(0), ..*ctx }
    } else {
        Context { ..*ctx }
    };
    if intent.issued_ms < ctx.issued_floor {
        return Err(Reason::IssuedFloor { issued: intent.issued_ms, floor: ctx.issued_floor }.into());
    }
    let subject = revocation::subject(&intent.action).filter(|_| lasting);
    if let Some(by) = ctx.replay.cancelled_except(&signed.record.digest, &intent.by, subject) {
        return Err(Reason::Cancelled { by: by.clone() }.into());
    }
    window(ctx.trust, intent, ctx.log_time, lasting)?;
    let unknown = intent.after().iter().find(|d| ctx.replay.get(d).is_none());
    if let Some(missing) = unknown {
        return Err(Stop::Hold(Reason::After { missing: *missing }));
    }
    if !lasting {
        check_label(ctx, signed)?;
    }
    if !is_derived(ctx.trust, intent) {
        check_anchor(ctx, intent, lasting)?;
    }
    let role = match authority(ctx.trust, intent, &signed.signers) {
        Ok(authority) => authority.role,
        Err(Shortfall::Refused(reason)) => return Err(reason.into()),
        Err(Shortfall::Pending { have, need }) if is_derived(ctx.trust, intent) => {
            let text = format!("the site requires {need} signatures, and the fleet order has {have}");
            return refuse("signatures", text, "order it at this site, or see `qb fleet policy`")
                .map_err(Stop::Reject);
        }
        Err(Shortfall::Pending { have, need }) => return Err(Stop::Pending { have, need }),
    };
    expectations(ctx, intent, lasting)?;
    if let Some(by) = audit.and_then(|audit| late::withdrawn_by(ctx, audit, signed)) {
        return Err(Reason::Cancelled { by }.into());
    }
    Ok(role)
}

/// Whether a signed intent is a step of a fleet order. In a fleet, no other intent that says so gets this far.
fn is_derived(trust: &TrustState, intent: &Intent) -> bool {
    trust.fleet().is_some() && intent.fleet_order().is_some()
}

pub(super) fn check_site(site: SiteId, intent: &Intent) -> Result<(), Reason> {
    #[cfg(mutant)]
    if crate::mutant::planted("any-site") {
        return Ok(());
    }
    if intent.site == site { Ok(()) } else { Err(Reason::WrongSite { site: intent.site }) }
}

/// Whether this is the founding intent of a site that has no time yet.
fn is_beginning(intent: &Intent, log_time: Millis) -> bool {
    log_time == Millis(0) && matches!(intent.action, Action::SiteFound { .. })
}

/// Checks by log time that an intent is valid now and not for too long.
pub(super) fn window(
    trust: &TrustState,
    intent: &Intent,
    log_time: Millis,
    lasting: bool,
) -> Result<(), Stop> {
    let many = takes_many(trust, required(&intent.action)) && trust.owners_needed_by(&intent.by) > 1;
    let max_ms = if many { LIFETIME_MANY_MS } else { LIFETIME_MAX_MS };
    let max_ms = if is_derived(trust, intent) { FLEET_ORDER_MS } else { max_ms };
    let ms = intent.lifetime();
    if !(LIFETIME_MIN_MS..=max_ms).contains(&ms) {
        return Err(Reason::Lifetime { ms, min_ms: LIFETIME_MIN_MS, max_ms }.into());
    }
    // An action that corrects the site's time cannot be judged by that time.
    if is_beginning(intent, log_time) || intent.action.sets_time().is_some() {
        return Ok(());
    }
    #[cfg(mutant)]
    if crate::mutant::planted("never-expires") {
        return Ok(());
    }
    let expires = if lasting { revocation::deadline(intent, trust) } else { intent.expires_ms };
    if log_time > expires {
        return Err(Reason::Expired { expires, log_time }.into());
    }
    if intent.issued_ms > log_time.plus(ISSUED_AHEAD_MS) {
        return Err(Stop::Hold(Reason::NotYetValid { issued: intent.issued_ms, log_time }));
    }
    Ok(())
}

/// Refuses a second intent with the same id by the same key. Intents of different keys may share an id.
fn check_label(ctx: &Context<'_>, signed: &Signed) -> Result<(), Reason> {
    let own = signed.signers.iter().filter(|s| s.admin == signed.intent.by);
    let first = own.filter_map(|s| ctx.replay.by_id(&s.key, &signed.intent.id)).next();
    match first {
        Some(first) => Err(Reason::IdReused { id: signed.intent.id.clone(), first }),
        None => Ok(()),
    }
}

fn check_anchor(ctx: &Context<'_>, intent: &Intent, lasting: bool) -> Result<(), Reason> {
    let anchor = &intent.anchor;
    if matches!(intent.action, Action::SiteFound { .. }) {
        let beginning = *anchor == Anchor::founding(ctx.site);
        return if beginning { Ok(()) } else { Err(Reason::AnchorUnknown { index: anchor.index }) };
    }
    #[cfg(mutant)]
    if crate::mutant::planted("any-anchor") {
        return Ok(());
    }
    if lasting && ctx.anchors.iter().next().is_some_and(|oldest| anchor.index < oldest.index) {
        return Ok(());
    }
    let head = ctx.anchors.find(anchor).ok_or(Reason::AnchorUnknown { index: anchor.index })?;
    if lasting || intent.action.sets_time().is_some() {
        return Ok(());
    }
    let age_ms = intent.issued_ms.since(head.log_time);
    let max_ms = ctx.trust.policy().anchor_max_age_ms;
    if age_ms > max_ms {
        return Err(Reason::AnchorTooOld { index: anchor.index, age_ms, max_ms });
    }
    Ok(())
}

fn expectations(ctx: &Context<'_>, intent: &Intent, lasting: bool) -> Result<(), Reason> {
    for expect in &intent.expect {
        match expect {
            Expect::Trust { hash } => check_trust_head(ctx.trust, intent, hash, lasting)?,
            Expect::Generation { .. } if lasting => {}
            Expect::Generation { object, generation: expected } => {
                let actual = match object {
                    ObjectRef::Admin(_) => ctx.trust.generation(object),
                    _ => (ctx.generation)(object),
                };
                match actual {
                    None if *expected == Generation(0) => {}
                    None => return Err(Reason::UnknownObject { object: object.clone() }),
                    Some(actual) if actual == *expected => {}
                    Some(actual) => {
                        let (object, expected) = (object.clone(), *expected);
                        return Err(Reason::StaleGeneration { object, expected, actual });
                    }
                }
            }
        }
    }
    Ok(())
}

pub(super) fn check_trust_head(
    trust: &TrustState,
    intent: &Intent,
    hash: &Digest,
    lasting: bool,
) -> Result<(), Reason> {
    if is_derived(trust, intent) {
        // It names a people entry, which was checked with its signatures.
        return Ok(());
    }
    let oldest =
        Millis(if lasting { 0 } else { intent.issued_ms.since(Millis(trust.policy().anchor_max_age_ms)) });
    if trust.is_recent(hash, oldest) { Ok(()) } else { Err(Reason::StaleTrust { hash: *hash }) }
}
