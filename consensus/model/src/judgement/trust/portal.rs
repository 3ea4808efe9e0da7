//! A trusted portal: the owners accept that the pages which use their passkeys can sign in their name.
//!
//! Keys are stored with the class that they were added with. [`TrustState::signatory`] gives an owner's passkey the class
//! [`KeyClass::TrustedPasskey`] while the site trusts its portal, so every check of a signer follows a lock at once.
//!
//! Invariant: a locked site is never in a fleet that trusts its portal.

use super::state::Members;
use super::{Admin, Membership, People, Signatory, TrustState};
use crate::basics::ids::Millis;
use crate::orders::action::{KeyClass, PORTAL_LEVEL, Role};
use crate::orders::outcome::Reason;

impl TrustState {
    /// Whether the passkeys of the site's own owners may sign every order. Otherwise the site is locked.
    pub fn trusts_portal(&self) -> bool {
        self.members.trusts_portal
    }

    /// The feature level at which a site with this trust begins.
    pub(crate) fn first_level(&self) -> u32 {
        if self.trusts_portal() { PORTAL_LEVEL } else { 1 }
    }

    /// A signer with the class that counts now. For a person of the fleet, the fleet's choice decides.
    pub(super) fn with_present_class(&self, who: Signatory, log_time: Millis) -> Signatory {
        if !self.is_fleet_admin(&who.admin) {
            return self.members.with_present_class(who);
        }
        let in_fleet = (who.class == KeyClass::Passkey).then(|| self.fleet_signatory(&who.key, log_time));
        Signatory { class: in_fleet.flatten().map_or(who.class, |person| person.class), ..who }
    }
}

impl Membership {
    /// Whether the fleet trusts its portal, as far as its people count at this site.
    pub fn trusts_portal(&self) -> bool {
        self.active().is_some_and(People::trusts_portal)
    }
}

impl Members {
    pub(super) fn with_present_class(&self, who: Signatory) -> Signatory {
        let is_trusted = self.trusts_portal && (who.class, who.role) == (KeyClass::Passkey, Role::Owner);
        if is_trusted { Signatory { class: KeyClass::TrustedPasskey, ..who } } else { who }
    }

    /// Keeps a locked site out of a fleet that trusts its portal, where a page could add any key as an owner. The site
    /// leaves. One that cannot sign without the fleet has the fleet's owners as its own, and follows their choice.
    pub(super) fn follow_or_leave(&mut self, fleet: &mut Option<Box<Membership>>) {
        if self.trusts_portal || !fleet.as_ref().is_some_and(|fleet| fleet.trusts_portal()) {
            return;
        }
        if self.keeps_an_owner().is_ok() {
            *fleet = None;
        } else {
            self.trusts_portal = true;
        }
    }

    pub(super) fn portal_set(&mut self, trusted: bool) -> Result<(), Reason> {
        if self.trusts_portal == trusted {
            return Err(Reason::NoChange { what: "the trust in the portal".into() });
        }
        self.trusts_portal = trusted;
        Ok(())
    }

    /// Whether an admin is an owner who can sign for ever, if only with a trusted passkey.
    pub(super) fn is_lasting_owner(&self, admin: &Admin) -> bool {
        let has_passkey =
            admin.keys.values().any(|key| key.class == KeyClass::Passkey && key.expires.is_none());
        admin.is_lasting_owner() || (self.trusts_portal && admin.role == Role::Owner && has_passkey)
    }
}
