//! Replay protection for revocations that are valid until they are delivered.
//!
//! The replay table forgets outcomes and withdrawals within days, so these are looked up in the audit chain instead, in
//! what was kept of the records that it has dropped, and in the trust log.

use std::sync::Arc;

use super::{Context, Signed};
use crate::basics::ids::{Digest, Generation, Name};
use crate::basics::shared::Sequence;
use crate::judgement::chain::AuditRecord;
use crate::judgement::trust::revocation;
use crate::orders::action::{Action, Role};
use crate::orders::intent::Intent;
use crate::orders::outcome::Outcome;
use crate::signing::envelope::Envelope;

/// The newest records of the audit chain.
pub(crate) type Audit = Sequence<Arc<AuditRecord>>;

/// Envelopes of more bytes are not read in the search for a withdrawal, which needs about 800.
const WITHDRAWAL_BYTES: usize = 4_096;

/// The final outcome that an intent had before, and the index of its record.
pub(super) fn earlier_outcome(ctx: &Context<'_>, audit: &Audit, digest: &Digest) -> Option<(Outcome, u64)> {
    #[cfg(mutant)]
    if crate::mutant::planted("revocations-repeat") {
        return None;
    }
    let mut records = audit.iter().filter(|record| record.digest == *digest);
    let recorded =
        records.find_map(|record| Some((record.outcome.clone().filter(Outcome::is_final)?, record.index)));
    let recorded = ctx.replay.past.outcome(digest).or(recorded);
    recorded
        .or_else(|| Some((Outcome::Accepted { generation: Generation(0) }, ctx.trust.applied_at(digest)?)))
}

/// Who withdrew an expired revocation: its author or an owner, but not the admin that it is about.
pub(super) fn withdrawn_by(ctx: &Context<'_>, audit: &Audit, signed: &Signed) -> Option<Name> {
    let intent = &signed.intent;
    if ctx.log_time <= intent.expires_ms {
        return None;
    }
    let is_owner = |name: &Name| ctx.trust.admins().get(name).is_some_and(|admin| admin.role == Role::Owner);
    let withdrawal = Action::IntentCancel { intent: signed.record.digest };
    let accepted = Some(Outcome::Accepted { generation: Generation(0) });
    (audit.iter().rev())
        .take_while(|record| record.index > intent.anchor.index)
        .filter(|record| record.outcome == accepted && record.body.len() <= WITHDRAWAL_BYTES)
        .filter_map(|record| Intent::parse(Envelope::parse(&record.body).ok()?.payload()).ok())
        .filter(|other| other.action == withdrawal)
        .map(|other| other.by)
        .chain(ctx.replay.past.withdrawers(signed.record.digest).cloned())
        .find(|by| Some(by) != revocation::subject(&intent.action) && (*by == intent.by || is_owner(by)))
}
