//! What `qb` and relays agree on when a fleet's log goes to another relay.

use qb_model::action::{Action, Role};
use qb_model::fleet::entry::{FleetError, SignedEntry};
use qb_model::fleet::log::FleetLog;
use qb_model::fleet::step::Step;
use qb_model::{Digest, Name, Nonce, PublicKey};
use sha2::{Digest as _, Sha256};

/// The series of the order that moves a fleet. To sites it is an ordinary order that adds a relay.
pub const SERIES: &str = "qb-fleet-move";

/// The nonce of the login in a [`crate::view::FleetRestore`]. No door issues it as a challenge, so that login opens no session.
pub fn restore_nonce(org: &Name, fleet: Digest, head: Digest) -> Nonce {
    Nonce(Sha256::digest(format!("qb-fleet-restore {org} {fleet} {head}")).into())
}

/// The same for the login in a [`crate::view::SiteClaim`].
pub fn claim_nonce(org: &Name, fleet: Option<Digest>) -> Nonce {
    let fleet = fleet.map_or_else(|| "none".to_owned(), |id| id.to_string());
    Nonce(Sha256::digest(format!("qb-claim {org} {fleet}")).into())
}

/// A log of the changes of people in `live` before the entry `last`, and of that entry. Its [`FleetLog::with_history`] verifies
/// a piece of the archive that ends there, without the rest of the archive in memory.
///
/// # Errors
/// `last` is not signed as it must be.
pub fn log_until(live: &FleetLog, last: &SignedEntry) -> Result<FleetLog, FleetError> {
    let earlier = live.entries().iter().take_while(|signed| signed.entry().seq < last.entry().seq);
    let people = earlier.filter(|signed| signed.entry().body.is_people()).map(|signed| signed.to_bytes());
    FleetLog::resume(live.id(), people.chain([last.to_bytes()]))
}

/// The address and key of the relay to which an entry moves its fleet. Only an owner of all sites in `log` can order that.
pub fn destination<'a>(log: &FleetLog, signed: &'a SignedEntry) -> Option<(&'a str, PublicKey)> {
    let order =
        signed.order().filter(|order| order.series.as_ref().is_some_and(|it| it.as_str() == SERIES))?;
    let roles = log.people().roles(&signed.entry().by);
    let is_owner = roles.iter().any(|binding| binding.role == Role::Owner && binding.sites.is_all());
    match order.steps.first() {
        Some(Step::Do(Action::RelayAdd { url, key })) if is_owner => Some((url, *key)),
        _ => None,
    }
}

/// The [`destination`] of a log's last entry. At any other relay, the log ends there.
pub fn moved_to(log: &FleetLog) -> Option<(&str, PublicKey)> {
    destination(log, log.get(log.head().seq)?)
}
