//! When a site's trust log is worth compacting. Only owners can sign that, so `qb` tells them, long before the log is full.

use qb_model::action::{Action, Role};
use qb_model::envelope::Envelope;
use qb_model::intent::Intent;
use qb_model::trust::TrustState;

/// After so many removals. A site with twenty people has them in about a year.
const REMOVALS: usize = 16;

/// Whether enough people and keys were removed since the last compaction. Every new computer and machine verifies their changes.
pub fn is_due(trust: &TrustState) -> bool {
    let whole = trust.log().iter().rev().filter(|entry| !entry.is_placeholder());
    let actions = whole.filter_map(|entry| {
        Some(Intent::parse(Envelope::parse(&entry.envelope).ok()?.payload()).ok()?.action)
    });
    let recent = actions.take_while(|action| !matches!(action, Action::TrustCompact { .. }));
    let removals = recent.filter(|action| match action {
        // The changes of owners stay for a year at least.
        Action::KeyRevoke { admin, .. } => trust.admins().get(admin).is_none_or(|it| it.role != Role::Owner),
        other => matches!(other, Action::AdminRemove { .. } | Action::SsoRevoke { .. }),
    });
    removals.take(REMOVALS).count() == REMOVALS
}
