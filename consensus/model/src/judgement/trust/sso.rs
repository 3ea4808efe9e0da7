//! The OpenID provider that a site trusts, the people who follow from it, and the machines that renew its keys.
//!
//! These people are not among the admins: each of their signatures carries its own proof. An admin of the same name
//! always takes precedence.

use serde::{Deserialize, Serialize};

use super::state::Members;
use super::{KeyUse, Signatory, TrustState};
use crate::basics::ids::{Millis, Name, NodeId, PublicKey};
use crate::basics::limits::{DAY_MS, ISSUED_AHEAD_MS, SSO_KEY_UPDATES, SSO_LOGIN_MS};
use crate::orders::action::{RevokeReason, SsoGroup, SsoKey, SsoProvider};
use crate::orders::outcome::{Reason, refuse};
use crate::orders::sso::{
    Credential, GROUP_PREFIX, LoginError, MACHINES, PERSON_PREFIX, Person, group_subject, person_id,
};

/// What a site's trust log says about single sign-on.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sso {
    /// The provider, and the roles of its groups.
    pub provider: SsoProvider,
    /// Its signing keys. Empty until the machines have fetched them for the first time.
    pub keys: Vec<SsoKey>,
    /// Since when the site has trusted this issuer without a break, by log time.
    pub(super) since: Millis,
    /// When machines replaced the keys, within a day before they last did.
    pub(super) updates: Vec<Millis>,
}

impl Sso {
    /// How many of the provider's `machines` must sign new keys.
    pub fn quorum(&self) -> usize {
        self.provider.machines.len() / 2 + 1
    }

    /// Whether this is the key of a machine that fetches the provider's keys.
    pub(crate) fn is_machine(&self, key: &PublicKey) -> bool {
        self.provider.machines.contains(&NodeId(key.0))
    }
}

impl Person {
    /// The person as a signer of intents; none without a role.
    pub fn signatory(&self) -> Option<Signatory> {
        Some(Signatory { key: self.key, class: self.class, admin: self.admin.clone(), role: self.role? })
    }
}

impl TrustState {
    /// The provider that the site trusts.
    pub fn sso(&self) -> Option<&Sso> {
        self.members.sso.as_deref()
    }

    /// Whom a credential stands for at this site at time `now`. The caller must have proof that its key signed.
    ///
    /// # Errors
    /// The first check that fails.
    pub fn sso_person(&self, credential: &Credential, now: Millis) -> Result<Person, LoginError> {
        let sso = self.sso().ok_or(LoginError::NoProvider)?;
        if credential.site().is_some_and(|site| site != self.site) {
            return Err(LoginError::OtherSite);
        }
        let person = sso.provider.person(&sso.keys, credential, now)?;
        // The provider's clock may be ahead of the site's, and no login from before the revocation may survive it.
        let is_revoked =
            self.sso_revoked_at(&person.admin).is_some_and(|at| person.issued <= at.plus(ISSUED_AHEAD_MS));
        if is_revoked || self.is_compromised(&person.key) {
            return Err(LoginError::Revoked);
        }
        if self.key_use(&person.key).is_some() || self.admins().contains_key(&person.admin) {
            return Err(LoginError::InUse);
        }
        Ok(person)
    }

    /// Whether this name is that of a person who logs in by single sign-on, or of the machines that renew the keys.
    pub fn is_sso_name(&self, name: &Name) -> bool {
        self.sso().is_some() && name.as_str().starts_with(PERSON_PREFIX) && !self.admins().contains_key(name)
    }

    /// Whether an intent by this author is signed by the machines that renew the keys.
    pub fn is_sso_machines(&self, author: &Name) -> bool {
        author.as_str() == MACHINES && self.is_sso_name(author)
    }

    /// When owners last ended a person's logins.
    fn sso_revoked_at(&self, person: &Name) -> Option<Millis> {
        #[cfg(mutant)]
        if crate::mutant::planted("sso-revoked-logins-sign") {
            return None;
        }
        self.members.sso_revoked.get(person_id(person)?).copied()
    }

    /// Whether what a person signed with `key` at `since` still counts as their word, although that login may have expired.
    pub(crate) fn sso_stands_by(&self, person: &Name, key: &PublicKey, since: Millis) -> bool {
        self.is_sso_name(person)
            && self.key_use(key).is_none()
            && self.sso().is_some_and(|sso| sso.since <= since)
            && self.sso_revoked_at(person).is_none_or(|at| at < since)
    }

    /// The group that a grant means by the admin `group-NAME`.
    pub fn sso_group(&self, subject: &Name) -> Option<&SsoGroup> {
        let name =
            subject.as_str().strip_prefix(GROUP_PREFIX).filter(|_| !self.admins().contains_key(subject))?;
        self.sso()?.provider.groups.iter().find(|group| group.name.as_str() == name)
    }

    /// Whether a grant can name this admin or group.
    pub fn can_be_granted(&self, subject: &Name) -> bool {
        self.admins().contains_key(subject) || self.sso_group(subject).is_some()
    }
}

impl Members {
    pub(super) fn sso_set(
        &mut self,
        provider: &SsoProvider,
        keys: &[SsoKey],
        log_time: Millis,
    ) -> Result<(), Reason> {
        let same_issuer = self.sso.as_deref().filter(|old| old.provider.issuer == provider.issuer).cloned();
        let (old_keys, since, updates) =
            same_issuer.map_or((Vec::new(), log_time, Vec::new()), |old| (old.keys, old.since, old.updates));
        let keys = if keys.is_empty() { old_keys } else { keys.to_vec() };
        if keys.is_empty() && provider.machines.is_empty() {
            let text = "the order has neither the provider's keys nor machines that fetch them";
            return refuse("sso_no_keys", text, "name machines, or pin the keys: qb sso set --pin");
        }
        let next = Some(Box::new(Sso { provider: provider.clone(), keys, since, updates }));
        if next == self.sso {
            return Err(Reason::NoChange { what: "the identity provider".into() });
        }
        self.sso = next;
        Ok(())
    }

    /// Leaves the provider without keys, so that no login counts.
    pub(super) fn forget_sso_keys(&mut self) {
        self.sso.iter_mut().for_each(|sso| sso.keys.clear());
    }

    pub(super) fn sso_of(&mut self, issuer: &str) -> Result<&mut Sso, Reason> {
        match self.sso.as_deref_mut().filter(|sso| sso.provider.issuer == issuer) {
            Some(sso) => Ok(sso),
            None => refuse("no_provider", "the site does not trust this identity provider", "qb sso show"),
        }
    }

    pub(super) fn sso_keys(&mut self, issuer: &str, keys: &[SsoKey]) -> Result<(), Reason> {
        let sso = self.sso_of(issuer)?;
        if sso.keys == keys {
            return Err(Reason::NoChange { what: "the set of the provider's keys".into() });
        }
        sso.keys = keys.to_vec();
        Ok(())
    }

    pub(super) fn sso_remove(&mut self, issuer: &str) -> Result<(), Reason> {
        self.sso_of(issuer)?;
        self.sso = None;
        Ok(())
    }

    /// Ends a person's logins. Nothing refuses it, since a thief could otherwise give their key a use that prevents it.
    pub(super) fn sso_revoke(&mut self, person: &Name, compromised: &[PublicKey], log_time: Millis) {
        for key in compromised {
            let was_other = self.former.get(key).is_some_and(|old| old.used_as != KeyUse::Admin);
            if self.key_use(key).is_none() && !was_other {
                self.retire(*key, KeyUse::Admin, RevokeReason::Compromised);
            }
        }
        // Proposals outlast the login that signed them, and end with it if it is revoked.
        let kept_ms = crate::judgement::proposals::OPEN_MS + SSO_LOGIN_MS + ISSUED_AHEAD_MS;
        self.sso_revoked.retain(|_, at| log_time.since(*at) <= kept_ms);
        self.sso_revoked.extend(person_id(person).map(|id| (id.to_owned(), log_time)));
    }

    /// Moves what was recorded under a clock that was ahead to the site's time now.
    pub(super) fn turn_back_sso(&mut self, log_time: Millis) {
        let since = self.sso.as_deref_mut().map(|sso| &mut sso.since);
        self.sso_revoked.values_mut().chain(since).for_each(|at| *at = log_time.min(*at));
    }

    /// Counts a change of keys by machines. A provider whose servers disagree must not fill the trust log.
    pub(super) fn count_sso_update(&mut self, log_time: Millis) -> Result<(), Reason> {
        let Some(sso) = &mut self.sso else { return Ok(()) };
        sso.updates.retain(|at| *at <= log_time && log_time.since(*at) < DAY_MS);
        if sso.updates.len() >= SSO_KEY_UPDATES {
            let text =
                format!("machines have replaced the provider's keys {SSO_KEY_UPDATES} times within a day");
            return refuse("sso_key_updates", text, "have an owner replace them: qb sso keys");
        }
        sso.updates.push(log_time);
        Ok(())
    }

    /// Refuses an admin and a group of one name, since the one would inherit the other's grants.
    pub(super) fn check_sso_names(&self) -> Result<(), Reason> {
        let Some(sso) = &self.sso else { return Ok(()) };
        let groups = Vec::from_iter(sso.provider.groups.iter().map(|group| group_subject(&group.name)));
        match self.admins.keys().find(|admin| admin.as_str() == MACHINES || groups.contains(admin)) {
            Some(admin) => refuse(
                "sso_name",
                format!("the name {admin} cannot belong to both an admin and single sign-on"),
                "give the admin or the group another name",
            ),
            None => Ok(()),
        }
    }
}
