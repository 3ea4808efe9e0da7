//! A trusted portal: the owners accept that the pages which use their passkeys can sign in their name.
//!
//! Keys are stored with the class that they were added with. [`TrustState::signatory`] gives an owner's passkey the class
//! [`KeyClass::TrustedPasskey`] while the site trusts its portal, so every check of a signer follows a lock at once.

use super::state::Members;
use super::{Admin, Signatory, TrustState};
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

    /// A signer with the class that counts now. The people of a fleet have agreed to nothing, so theirs stays.
    pub(super) fn with_present_class(&self, who: Signatory) -> Signatory {
        let is_trusted = self.trusts_portal()
            && (who.class, who.role) == (KeyClass::Passkey, Role::Owner)
            && !self.is_fleet_admin(&who.admin);
        if is_trusted { Signatory { class: KeyClass::TrustedPasskey, ..who } } else { who }
    }
}

impl Members {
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
