//! A fleet that trusts its portal: the passkeys of the owners of all sites sign entries like any other key.
//!
//! Only a fleet that began so can ever do that. In any other, such an entry would stop every site and `qb` of release 0.3,
//! and the log cannot tell whether there are any.

use super::People;
use crate::basics::ids::PublicKey;
use crate::fleet::entry::FleetError;
use crate::judgement::trust::KeyUse;
use crate::orders::action::{Recovery, RevokeReason};
use crate::orders::outcome::{Reason, refuse};
use crate::orders::validate::ensure;

impl People {
    /// Whether the passkeys of the owners of all sites may sign entries. Otherwise the fleet is locked.
    pub fn trusts_portal(&self) -> bool {
        self.members.trusts_portal
    }

    /// Whether the fleet began with a trusted portal. Its sites then need feature level 4, and it can be unlocked.
    pub fn began_trusting(&self) -> bool {
        !self.exposed.is_empty()
    }

    /// Whether this recovery key was chosen while the portal was trusted, so that a page may know it.
    pub fn is_exposed(&self, key: &PublicKey) -> bool {
        self.exposed.contains(key)
    }

    pub(super) fn begin_trusting(&mut self, recovery: Option<&Recovery>) -> Result<(), FleetError> {
        let why = "is null, but the founders have only passkeys, which work at one relay";
        ensure(recovery.is_some(), "recovery", why)?;
        self.members.trusts_portal = true;
        self.note_exposed(recovery);
        Ok(())
    }

    pub(super) fn portal_set(&mut self, trusted: bool) -> Result<(), Reason> {
        if trusted && !self.began_trusting() {
            return refuse(
                "made_by_qb",
                "a fleet that was made on the command line stays locked, because release 0.3 cannot read what a passkey signs",
                "make a new fleet in the relay's portal, and move the sites there",
            );
        }
        self.members.portal_set(trusted)
    }

    /// Remembers the keys that a choice of recovery keys adds while the portal is trusted. Keys that are in force already
    /// do not count: otherwise a thief of an owner's key could end them at once, by unlocking and locking.
    pub(super) fn note_exposed(&mut self, chosen: Option<&Recovery>) {
        if self.trusts_portal() {
            let is_new = |key: &&PublicKey| self.members.recovery.iter().all(|old| !old.keys.contains(key));
            self.exposed.extend(chosen.iter().flat_map(|new| &new.keys).filter(is_new));
        }
    }

    /// Leaves a locked fleet no recovery keys that a page may know. The usual delay would never end for a dishonest relay:
    /// it is measured by the times in entries, which only the relay compares with a clock.
    pub(super) fn end_exposed_recovery(&mut self) {
        if self.trusts_portal() {
            return;
        }
        let (members, exposed) = (&mut self.members, &self.exposed);
        let has_exposed = |recovery: &Recovery| recovery.keys.iter().any(|key| exposed.contains(key));
        members.next_recovery.take_if(|next| next.recovery.as_ref().is_some_and(has_exposed));
        if members.recovery.as_ref().is_some_and(has_exposed) {
            let next = members.next_recovery.take().and_then(|next| next.recovery);
            members.put_recovery(next);
        }
        for key in exposed {
            members.retire(*key, KeyUse::Recovery, RevokeReason::Compromised);
        }
    }
}
