//! What an intent waits for until enough admins have signed it.

use crate::basics::ids::{Digest, Millis, Name};
use crate::judgement::trust::required;
use crate::orders::action::Role;
use crate::orders::intent::Intent;
use crate::orders::sentence;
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
    able.map(|(name, _)| name.clone()).collect()
}

/// Whose signature an open intent waits for, and the command that adds it.
pub fn of(state: &SiteState, digest: &Digest, open: &Pending) -> WaitingOn {
    let names: Vec<String> = missing(state, open).iter().map(Name::to_string).collect();
    let left = open.need.saturating_sub(open.have);
    let role = sentence::role_word(role(open));
    let who = match names.as_slice() {
        [] => format!("and no other {role} is there: qb admin add"),
        few if few.len() <= NAMED => format!("of {}", few.join(", ")),
        many => format!("of {} and {} more", many[..NAMED].join(", "), many.len() - NAMED),
    };
    let text = format!("waits for {left} more to sign, {who}");
    let id = open.id.short();
    let command = format!("qb intent approve {digest}");
    WaitingOn::person("intent.signatures", &id, text, open.since, (role, command))
}

/// What all open intents wait for, the oldest first.
pub fn all(state: &SiteState) -> Vec<WaitingOn> {
    let mut all: Vec<(Millis, WaitingOn)> =
        state.pending().iter().map(|(digest, open)| (open.since, of(state, digest, open))).collect();
    all.sort_by_key(|(since, _)| *since);
    all.into_iter().map(|(_, cause)| cause).collect()
}
