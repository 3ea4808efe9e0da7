//! What an intent waits for until enough admins have signed it.

use crate::basics::ids::{Digest, Name};
use crate::basics::words::{count, listed};
use crate::judgement::trust::required;
use crate::orders::action::Role;
use crate::orders::intent::Intent;
use crate::orders::sentence;
use crate::plan::text;
use crate::plan::waiting::WaitingOn;
use crate::signing::envelope::Envelope;
use crate::site::state::{Pending, SiteState};

/// Names of admins in one sentence.
const NAMED: usize = 3;

/// The role that signers of an open intent need.
pub fn role(open: &Pending) -> Role {
    let payload = Envelope::parse(&open.envelope).map(|e| e.payload().to_vec()).unwrap_or_default();
    Intent::parse(&payload).map_or(Role::Owner, |intent| required(&intent.action).role)
}

/// Admins who may sign an open intent and have not, sorted.
pub fn missing(state: &SiteState, open: &Pending) -> Vec<Name> {
    let (role, signed) = (role(open), state.approvals(open));
    let able = state.trust().admins().iter().filter(|(name, a)| a.role >= role && !signed.contains(name));
    let is_of_fleet = |name: &Name| state.trust().is_fleet_admin(name);
    able.filter(|(name, _)| is_of_fleet(name) == is_of_fleet(&open.by))
        .map(|(name, _)| name.clone())
        .collect()
}

/// Whose signature an open intent waits for, and the command that adds it.
pub fn of(state: &SiteState, digest: &Digest, open: &Pending) -> WaitingOn {
    let left = count(open.need.saturating_sub(open.have) as usize, "more signature");
    let role = sentence::role_word(role(open));
    let text = match missing(state, open).as_slice() {
        [] => text::no_signer(left, role),
        admins => text::unsigned(left, listed(admins, NAMED)),
    };
    let id = open.id.short();
    let command = format!("qb intent approve {digest}");
    WaitingOn::person("intent.signatures", &id, text, open.since, (role, command))
}

/// What all intents that lack signatures wait for, the oldest first.
pub fn all(state: &SiteState) -> Vec<WaitingOn> {
    let unsigned = state.pending().iter().filter(|(_, open)| !open.is_queued());
    let mut all = Vec::from_iter(unsigned.map(|(digest, open)| of(state, digest, open)));
    all.sort_by_key(|cause| cause.since);
    all
}
