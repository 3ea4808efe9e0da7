//! What each action on trust changes, and the rules that hold after the change.

use crate::basics::ids::{Digest, Generation, Millis, Name, PublicKey, Version};
use crate::basics::limits::{ADMIN_KEYS, ADMINS, OWN_KEYS, PUBLISHERS, RELAYS, VERSION_FLOORS};
use crate::judgement::judge::Verified;
use crate::judgement::trust::state::{Former, Members};
use crate::judgement::trust::{
    Admin, AdminKey, EpochRoot, KeyUse, Publisher, Relay, TrustEntry, TrustState, next_trust_head, required,
};
use crate::orders::action::{Action, NewKey, Policy, RevokeReason, Role, apply_order};
use crate::orders::intent::{Intent, ObjectRef};
use crate::orders::outcome::{Reason, refuse};

/// Finds uses of a key that the trust state does not know: nodes and join tokens.
pub(super) type Elsewhere<'a> = &'a dyn Fn(&PublicKey) -> Option<KeyUse>;

/// What the `trust` of an order's declaration can read besides its fields.
struct Context<'a> {
    log_time: Millis,
    elsewhere: Elsewhere<'a>,
}

/// An intent whose signers may order it.
#[derive(Clone, Copy)]
pub(super) struct Accepted<'a> {
    pub(super) intent: &'a Intent,
    pub(super) digest: Digest,
    /// With the signatures that count.
    pub(super) envelope: &'a [u8],
    /// The role of its author.
    pub(super) role: Role,
}

impl<'a> From<&'a Verified> for Accepted<'a> {
    fn from(verified: &'a Verified) -> Self {
        let (digest, envelope) = (verified.digest(), verified.envelope());
        Self { intent: verified.intent(), digest, envelope, role: verified.role() }
    }
}

impl TrustState {
    /// Applies an action on trust. On a refusal nothing has changed.
    ///
    /// `index` is the number of its record in the audit chain. `elsewhere` says which keys are nodes
    /// or tokens. The generation returned is that of the admin, or of the trust log.
    ///
    /// # Errors
    /// A rule that would be broken; the intent is then rejected for good.
    pub fn apply(
        &mut self,
        verified: &Verified,
        index: u64,
        log_time: Millis,
        elsewhere: Elsewhere<'_>,
    ) -> Result<Generation, Reason> {
        self.change(verified.into(), index, log_time, Some(elsewhere))
    }

    /// Applies an action that a log says was applied. It skips the checks that depend on entries which may be dropped, or on
    /// keys that the trust log does not know.
    pub(crate) fn apply_logged(
        &mut self,
        verified: &Verified,
        index: u64,
        log_time: Millis,
    ) -> Result<Generation, Reason> {
        self.change(verified.into(), index, log_time, None)
    }

    /// `elsewhere` is none in a replay.
    pub(super) fn change(
        &mut self,
        accepted: Accepted<'_>,
        index: u64,
        log_time: Millis,
        elsewhere: Option<Elsewhere<'_>>,
    ) -> Result<Generation, Reason> {
        let (is_replay, elsewhere) = (elsewhere.is_none(), elsewhere.unwrap_or(&|_| None));
        let action = &accepted.intent.action;
        let class = required(action);
        let undeclared =
            || Reason::Malformed { what: format!("{} does not change the trust log", class.name) };
        if !class.trust {
            return Err(undeclared());
        }
        if !is_replay {
            self.has_room(accepted)?;
        }
        if let Action::SsoRotate { issuer, keys } = action {
            if !is_replay {
                self.check_new_rotation(keys, log_time)?;
            }
            self.rotate(accepted, (issuer, keys), index, log_time)?;
            return Ok(Generation(self.length()));
        }
        if accepted.intent.fleet_order().is_some() && self.applied_at(&accepted.digest).is_some() {
            return refuse("duplicate", "this step of the fleet order was applied before", "qb audit");
        }
        let root = self.begins(action, accepted.digest)?;
        let mut next = match action {
            Action::TrustCompact { summary } => self.summarized(summary, is_replay)?,
            _ => self.own_members(),
        };
        // The keys that these replaced may be dropped, and older ones may equal the new ones.
        if is_replay
            && matches!(action, Action::SsoKeys { keys, .. } | Action::SsoSet { keys, .. } if !keys.is_empty())
        {
            next.forget_sso_keys();
        }
        // A head does not fix the keys of a rotation, so machines that are replaced could sign others in its place.
        if let Action::SsoSet { provider, .. } = action
            && self.sso().is_some_and(|old| old.provider.machines != provider.machines)
            && self.changes().count() < self.log.len()
        {
            next.forget_sso_keys();
        }
        let fleet = self.fleet_after(action, index, &mut next)?;
        // Setting the clock must not make new recovery keys valid early.
        next.settle_recovery(action.sets_time().map_or(log_time, |seen| seen.min(log_time)));
        if class.own && !class.removal && accepted.role < Role::Owner {
            next.count_own_key(&accepted.intent.by)?;
        }
        next.turn_back_sso(log_time);
        if self.is_sso_machines(&accepted.intent.by) {
            next.count_sso_update(log_time)?;
        }
        let changed = apply_order!(trust: action, &mut next, Context { log_time, elsewhere });
        let subject = changed.ok_or_else(undeclared)??.cloned();
        next.check_sso_names()?;
        next.keeps_owners_with(fleet.as_deref(), action)?;
        self.set_members(next, fleet);
        self.root = root.or(self.root);
        self.push(accepted.digest, index, log_time, accepted.envelope.to_vec());
        if action.sets_time().is_some() {
            self.clocked = self.log.len() as u64;
        }
        let object = subject.map_or(ObjectRef::Trust, ObjectRef::Admin);
        Ok(self.generation(&object).unwrap_or_default())
    }

    /// The epoch that an action starts, if it starts one. Its number must be higher than the current one.
    fn begins(&self, action: &Action, digest: Digest) -> Result<Option<EpochRoot>, Reason> {
        let (number, node) = match action {
            Action::SiteRecover { epoch, node, .. } | Action::SiteRestore { epoch, node, .. } => {
                (*epoch, *node)
            }
            _ => return Ok(None),
        };
        #[cfg(mutant)]
        let number = if crate::mutant::planted("epochs-begin-again") { u64::MAX } else { number };
        if number > self.epoch() {
            return Ok(Some(EpochRoot { number, node, digest }));
        }
        refuse(
            "epoch",
            format!("the site is in epoch {} already, this would begin epoch {number}", self.epoch()),
            "look at the site again, then sign anew: qb site status",
        )
    }

    /// Appends a change.
    pub(super) fn push(&mut self, digest: Digest, index: u64, log_time: Millis, envelope: Vec<u8>) {
        let head = next_trust_head(&self.head, &digest, index, log_time);
        self.append(TrustEntry { parent: self.head, digest, index, log_time, envelope }, head);
    }

    /// Appends an entry that leads to this head.
    pub(super) fn append(&mut self, entry: TrustEntry, head: Digest) {
        self.log_bytes = self.log_bytes.saturating_add(entry.envelope.len() as u64);
        self.head = head;
        self.log.push(entry);
    }
}

impl Members {
    fn set_role(&mut self, admin: &Name, role: Role) -> Result<(), Reason> {
        let entry = self.admin(admin)?;
        if entry.role == role {
            return Err(Reason::NoChange { what: format!("the role of admin {admin}") });
        }
        entry.role = role;
        entry.generation = entry.generation.next();
        Ok(())
    }

    fn publisher_add(
        &mut self,
        publisher: &Name,
        key: &PublicKey,
        elsewhere: Elsewhere<'_>,
    ) -> Result<(), Reason> {
        self.usable(key, KeyUse::Publisher, elsewhere)?;
        cap("publishers", self.publishers.len(), PUBLISHERS)?;
        self.publishers.insert(*key, Publisher { name: publisher.clone() });
        Ok(())
    }

    fn publisher_remove(&mut self, key: &PublicKey) -> Result<(), Reason> {
        self.publishers.remove(key).ok_or(Reason::UnknownPublisher { key: *key })?;
        self.retire(*key, KeyUse::Publisher, RevokeReason::Retired);
        Ok(())
    }

    fn relay_add(&mut self, url: &str, key: &PublicKey, elsewhere: Elsewhere<'_>) -> Result<(), Reason> {
        self.usable(key, KeyUse::Relay, elsewhere)?;
        cap("relays", self.relays.len(), RELAYS)?;
        self.relays.insert(*key, Relay { url: url.to_owned(), org: None });
        Ok(())
    }

    fn relay_remove(&mut self, key: &PublicKey) -> Result<(), Reason> {
        self.relays.remove(key).ok_or(Reason::UnknownRelay { key: *key })?;
        self.retire(*key, KeyUse::Relay, RevokeReason::Retired);
        Ok(())
    }

    fn relay_register(&mut self, org: &Name, key: &PublicKey) -> Result<(), Reason> {
        let relay = self.relays.get_mut(key).ok_or(Reason::UnknownRelay { key: *key })?;
        if relay.org.replace(org.clone()).as_ref() == Some(org) {
            return Err(Reason::NoChange { what: format!("the org at relay {key}") });
        }
        Ok(())
    }

    pub(super) fn admin(&mut self, admin: &Name) -> Result<&mut Admin, Reason> {
        self.admins.get_mut(admin).ok_or_else(|| Reason::UnknownAdmin { admin: admin.clone() })
    }

    pub(super) fn admin_add(
        &mut self,
        admin: &Name,
        name: &str,
        role: Role,
        keys: &[NewKey],
        elsewhere: Elsewhere<'_>,
    ) -> Result<(), Reason> {
        if self.admins.contains_key(admin) {
            return Err(Reason::AdminExists { admin: admin.clone() });
        }
        cap("admins", self.admins.len(), ADMINS)?;
        for key in keys {
            self.usable(&key.key, KeyUse::Admin, elsewhere)?;
        }
        let generation = self.gone.remove(admin).unwrap_or_default().next();
        let keys = keys.iter().map(|k| (k.key, AdminKey::from(k))).collect();
        self.admins.insert(admin.clone(), Admin { name: name.to_owned(), role, keys, generation });
        Ok(())
    }

    pub(super) fn admin_remove(&mut self, admin: &Name, reason: RevokeReason) -> Result<(), Reason> {
        let entry = self.admins.remove(admin).ok_or_else(|| Reason::UnknownAdmin { admin: admin.clone() })?;
        for key in entry.keys.into_keys() {
            self.retire(key, KeyUse::Admin, reason);
        }
        self.gone.insert(admin.clone(), entry.generation.next());
        Ok(())
    }

    pub(super) fn key_add(
        &mut self,
        admin: &Name,
        key: &NewKey,
        elsewhere: Elsewhere<'_>,
    ) -> Result<(), Reason> {
        self.admin(admin)?;
        self.usable(&key.key, KeyUse::Admin, elsewhere)?;
        let entry = self.admin(admin)?;
        cap("keys of that admin", entry.keys.len(), ADMIN_KEYS)?;
        entry.keys.insert(key.key, AdminKey::from(key));
        entry.generation = entry.generation.next();
        Ok(())
    }

    pub(super) fn key_revoke(
        &mut self,
        admin: &Name,
        key: &PublicKey,
        reason: RevokeReason,
    ) -> Result<(), Reason> {
        #[cfg(mutant)]
        if crate::mutant::planted("revoked-keys-sign") {
            return self.admin(admin).map(drop);
        }
        let entry = self.admin(admin)?;
        entry.keys.remove(key).ok_or(Reason::UnknownKey { key: *key })?;
        entry.generation = entry.generation.next();
        self.retire(*key, KeyUse::Admin, reason);
        Ok(())
    }

    pub(super) fn policy_set(&mut self, policy: &Policy) -> Result<(), Reason> {
        if self.policy == *policy {
            return Err(Reason::NoChange { what: "the policy".into() });
        }
        self.policy = policy.clone();
        Ok(())
    }

    fn set_floor(&mut self, driver: &Name, version: Option<&Version>) -> Result<(), Reason> {
        if self.floors.get(driver) == version {
            return Err(Reason::NoChange { what: format!("the oldest version of {driver}") });
        }
        match version {
            None => {
                self.floors.remove(driver);
            }
            Some(version) => {
                if !self.floors.contains_key(driver) {
                    cap("oldest versions", self.floors.len(), VERSION_FLOORS)?;
                }
                self.floors.insert(driver.clone(), version.clone());
            }
        }
        Ok(())
    }

    /// Counts a key that an admin below the role owner adds to their own account.
    pub(super) fn count_own_key(&mut self, admin: &Name) -> Result<(), Reason> {
        let made = self.own_keys.entry(admin.clone()).or_default();
        if *made >= OWN_KEYS {
            return refuse(
                "own_keys",
                format!("admin {admin} added {OWN_KEYS} keys alone, which is all that a site takes"),
                "ask an owner to add it: qb admin add-key ADMIN KEY",
            );
        }
        *made += 1;
        Ok(())
    }

    pub(super) fn retire(&mut self, key: PublicKey, used_as: KeyUse, reason: RevokeReason) {
        self.former.insert(key, Former { used_as, reason });
    }

    /// Whether a key may be added for this use: not in use, never used for another thing, not compromised. A document
    /// with a weak key is refused when it is parsed.
    pub(super) fn usable(
        &self,
        key: &PublicKey,
        used_as: KeyUse,
        elsewhere: Elsewhere<'_>,
    ) -> Result<(), Reason> {
        if let Some(used_as) = self.key_use(key).or_else(|| elsewhere(key)) {
            return Err(Reason::KeyInUse { key: *key, used_as });
        }
        match self.former.get(key) {
            Some(former) if former.reason == RevokeReason::Compromised => {
                Err(Reason::KeyRevoked { key: *key })
            }
            Some(former) if former.used_as != used_as => {
                Err(Reason::KeyInUse { key: *key, used_as: former.used_as })
            }
            _ => Ok(()),
        }
    }

    /// The last-owner rule: after every change, enough owners with a lasting key remain to sign.
    pub(super) fn keeps_an_owner(&self) -> Result<(), Reason> {
        let need = u32::from(self.policy.owners_needed.max(1));
        let left = self.admins.values().filter(|admin| self.is_lasting_owner(admin)).count();
        let left = u32::try_from(left).unwrap_or(u32::MAX);
        #[cfg(mutant)]
        let need = if crate::mutant::planted("no-last-owner") { 0 } else { need };
        if left < need { Err(Reason::LastOwner { left, need }) } else { Ok(()) }
    }
}

fn cap(what: &str, have: usize, max: usize) -> Result<(), Reason> {
    if have < max { Ok(()) } else { Err(Reason::Cap { what: what.to_owned(), max: max as u64 }) }
}
