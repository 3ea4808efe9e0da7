//! A fleet's people, derived from the chain of its people entries by the rules that a site has for its admins.

mod chain;
mod portal;
pub(crate) mod short;

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

pub use chain::Chain;
use short::Compaction;

use super::state::Members;
use super::{Admin, NextRecovery, Signatory};
use crate::basics::ids::{Digest, Millis, Name, PublicKey};
use crate::basics::limits::{
    FLEET_PEOPLE_BYTES, FLEET_PEOPLE_TOTAL_BYTES, OWN_ENTRY_BYTES, TRUST_ENTRY_BYTES,
};
use crate::basics::shared::CopyOnWrite;
use crate::fleet::entry::{Binding, Body, Change, FleetError, SignedEntry};
use crate::fleet::selector::Selector;
use crate::orders::action::{FleetHead, Label, Policy, Recovery, RevokeReason, Role};
use crate::orders::charter::Founder;
use crate::orders::outcome::{FULL_FLEET_PEOPLE, Reason};
use crate::orders::validate::ensure;
use crate::signing::envelope::Envelope;
use crate::signing::key::KeyKind;

/// Who may do what in a fleet. Copies share the large parts until they change.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct People {
    fleet: Digest,
    name: Name,
    head: FleetHead,
    /// The latest time that owners or recovery keys signed. An entry that claims an earlier one is judged at this time.
    time: Millis,
    pub(super) members: CopyOnWrite<Members>,
    roles: CopyOnWrite<BTreeMap<Name, Vec<Binding>>>,
    /// The digests of all people entries, and of the proposals in them.
    applied: CopyOnWrite<BTreeSet<Digest>>,
    /// The sequence number of the last recovery. What was proposed before it is void.
    recovered: u64,
    /// An estimate of what the entries since the last compaction take in a site's trust log.
    bytes: u64,
    /// The recovery keys that were chosen while the portal was trusted, so that a page may know them. A fleet that began
    /// with a trusted portal has at least one, and any other has none. From feature level 4 on.
    #[serde(default)]
    exposed: BTreeSet<PublicKey>,
    /// The same as `bytes` for the entries before that compaction; 0 without one. From feature level 4 on.
    #[serde(default)]
    compacted: u64,
}

impl People {
    /// The people after the first entry.
    ///
    /// # Errors
    /// It does not create a fleet, or a key of a founder has not signed it.
    pub fn found(first: &SignedEntry) -> Result<Self, FleetError> {
        let entry = first.entry();
        let Body::Found(founding) = &entry.body else {
            return Err(FleetError::malformed("the first entry does not create a fleet"));
        };
        check_size(first, TRUST_ENTRY_BYTES)?;
        let mut people = Self {
            fleet: first.digest(),
            name: founding.name.clone(),
            head: first.head(),
            time: entry.issued_ms,
            members: CopyOnWrite::default(),
            roles: CopyOnWrite::default(),
            applied: CopyOnWrite::default(),
            recovered: 0,
            bytes: 0,
            exposed: BTreeSet::new(),
            compacted: 0,
        };
        people.applied.insert(first.digest());
        if founding.trusts_portal() {
            people.begin_trusting(founding.recovery.as_ref())?;
        }
        people.replace_owners(&founding.founders, founding.recovery.as_ref())?;
        ensure(people.roles.contains_key(&entry.by), "by", "is not a founder")?;
        let signed = first.signatures(&|key| people.kind_of(key, entry.issued_ms));
        for founder in &founding.founders {
            if !founder.keys.iter().all(|new| signed.iter().any(|one| one.key == new.key)) {
                return Err(FleetError::Unsigned(founder.admin.clone()));
            }
        }
        Ok(people)
    }

    /// The people after the next people entry. The entries between the two are not needed. A compaction frees no room
    /// here, since only the whole log tells how much.
    ///
    /// # Errors
    /// It does not follow, its signers may not make this change, or the change breaks a rule.
    pub fn after(&self, signed: &SignedEntry) -> Result<Self, FleetError> {
        self.authorize(signed)?;
        self.changed_by(signed)
    }

    /// Like [`Self::after`], whoever has signed.
    pub(crate) fn changed_by(&self, signed: &SignedEntry) -> Result<Self, FleetError> {
        let mut next = self.clone();
        next.apply(signed).map(|()| next)
    }

    /// Like [`Self::changed_by`], without a copy. After an error the people may be half changed.
    pub(crate) fn apply(&mut self, signed: &SignedEntry) -> Result<(), FleetError> {
        let entry = signed.entry();
        self.head = signed.head();
        // Any viewer can sign an entry about their own keys, and a date in the future would expire the keys of others.
        if !entry.is_own() {
            self.time = self.time.max(entry.issued_ms);
        }
        self.members.settle_recovery(self.time);
        self.applied.extend([signed.digest(), signed.proposal()]);
        match &entry.body {
            Body::People(change) => {
                self.take_room(signed, change)?;
                self.change(change)?;
                self.members.keeps_an_owner()?;
            }
            Body::Recover { owners, recovery } => {
                check_size(signed, TRUST_ENTRY_BYTES)?;
                // The owners' keys may have been stolen through the portal.
                self.members.trusts_portal = false;
                self.replace_owners(owners, recovery.as_ref())?;
                self.recovered = entry.seq;
            }
            _ => return Err(FleetError::malformed("it does not change the fleet's people")),
        }
        self.end_exposed_recovery();
        Ok(())
    }

    /// Frees the room that a compaction makes, after its entry was applied.
    pub(crate) fn count_compaction(&mut self, compaction: &Compaction) {
        (self.compacted, self.bytes) = (self.compacted.saturating_add(compaction.bytes), 0);
        self.members.own_keys.clear();
    }

    /// Bytes that the entries since the last compaction may take.
    fn room(&self) -> u64 {
        FLEET_PEOPLE_BYTES.min(FLEET_PEOPLE_TOTAL_BYTES.saturating_sub(self.compacted))
    }

    /// Removals, locks and compactions always have room. People who add their own keys may use half of it.
    fn take_room(&mut self, signed: &SignedEntry, change: &Change) -> Result<(), FleetError> {
        let (by, is_own) = (&signed.entry().by, signed.entry().is_own());
        check_size(signed, if is_own { OWN_ENTRY_BYTES } else { TRUST_ENTRY_BYTES })?;
        self.bytes += signed.stored_bytes(self.owners_needed()) as u64;
        if matches!(
            change,
            Change::Remove { .. }
                | Change::KeyRevoke { .. }
                | Change::Recovery { .. }
                | Change::Portal { trusted: false }
                | Change::Compact {}
        ) {
            return Ok(());
        }
        if is_own && self.admins().get(by).is_some_and(|admin| admin.role < Role::Owner) {
            self.members.count_own_key(by)?;
        }
        let max = if is_own { self.room() / 2 } else { self.room() };
        if self.bytes > max {
            return Err(Reason::Cap { what: FULL_FLEET_PEOPLE.into(), max }.into());
        }
        Ok(())
    }

    fn change(&mut self, change: &Change) -> Result<(), Reason> {
        match change {
            Change::Add { admin, name, roles, keys } => {
                self.roles.insert(admin.clone(), roles.clone());
                self.members.admin_add(admin, name, role_everywhere(roles), keys, &|_| None)
            }
            Change::Remove { admin, reason } => {
                self.roles.remove(admin);
                self.members.admin_remove(admin, *reason)
            }
            Change::Roles { admin, roles } => {
                let person = self.members.admin(admin)?;
                (person.role, person.generation) = (role_everywhere(roles), person.generation.next());
                if self.roles.insert(admin.clone(), roles.clone()).as_ref() == Some(roles) {
                    return Err(Reason::NoChange { what: format!("the role of {admin}") });
                }
                Ok(())
            }
            Change::KeyAdd { admin, key } => self.members.key_add(admin, key, &|_| None),
            Change::KeyRevoke { admin, key, reason } => self.members.key_revoke(admin, key, *reason),
            Change::Policy { owners_needed } => {
                self.members.policy_set(&Policy { owners_needed: *owners_needed, ..Policy::default() })
            }
            Change::Recovery { recovery } => {
                self.note_exposed(recovery.as_ref());
                self.members.recovery_set(recovery.as_ref(), self.time, &|_| None)
            }
            Change::Portal { trusted } => self.portal_set(*trusted),
            Change::Compact {} => Ok(()),
        }
    }

    fn replace_owners(&mut self, owners: &[Founder], recovery: Option<&Recovery>) -> Result<(), Reason> {
        // A thief could otherwise stay as the owner of a selector that matches every site.
        for (name, roles) in self.roles.iter() {
            if roles.iter().any(|binding| binding.role == Role::Owner) {
                self.members.admin(name)?.role = Role::Owner;
            }
        }
        for (name, _) in self.members.replace_owners(owners, recovery, &|_| None)? {
            self.roles.remove(&name);
        }
        let everywhere = Binding { role: Role::Owner, sites: Selector::all() };
        self.roles.extend(owners.iter().map(|owner| (owner.admin.clone(), vec![everywhere.clone()])));
        Ok(())
    }

    /// The fleet's id.
    pub fn fleet(&self) -> Digest {
        self.fleet
    }

    /// The fleet's name.
    pub fn name(&self) -> &Name {
        &self.name
    }

    /// The last people entry.
    pub fn head(&self) -> FleetHead {
        self.head
    }

    /// How much of the room for changes of people is used since the last compaction, in percent. From 50 on, only owners can
    /// add keys; from 100 on, people and keys can only be removed.
    pub fn room_used(&self) -> u64 {
        self.bytes.saturating_mul(100).checked_div(self.room()).unwrap_or(100)
    }

    /// How much of all room that the fleet will ever have is taken by compacted changes, in percent. Nothing frees it.
    pub fn room_compacted(&self) -> u64 {
        self.compacted.saturating_mul(100) / FLEET_PEOPLE_TOTAL_BYTES
    }

    /// About the bytes that all changes of people take in the trust log of a site.
    pub fn bytes_at_sites(&self) -> u64 {
        self.compacted.saturating_add(self.bytes)
    }

    /// Whether owners have ever compacted the changes of people.
    pub fn is_compacted(&self) -> bool {
        self.compacted > 0
    }

    /// Whether the people entry with this digest was applied.
    pub fn contains(&self, digest: &Digest) -> bool {
        self.applied.contains(digest)
    }

    /// Everybody, with the role that they have at all sites; viewer if they have none there.
    pub fn admins(&self) -> &BTreeMap<Name, Admin> {
        &self.members.admins
    }

    /// A person's roles; empty for a stranger.
    pub fn roles(&self, person: &Name) -> &[Binding] {
        self.roles.get(person).map(Vec::as_slice).unwrap_or_default()
    }

    /// A person's role at a site with these labels, before that site's limits.
    pub fn role_at(&self, person: &Name, labels: &[Label]) -> Option<Role> {
        self.roles(person).iter().filter(|one| one.sites.matches(labels)).map(|one| one.role).max()
    }

    /// The person with this key, with the role of [`Self::admins`] and the class that counts now, unless the key has expired.
    pub fn signatory(&self, key: &PublicKey, now: Millis) -> Option<Signatory> {
        self.members.signatory(key, now).map(|who| self.members.with_present_class(who))
    }

    /// Whether a key is a [full owner](Signatory::is_full_owner) of all sites at this time.
    pub fn is_full_owner(&self, key: &PublicKey, now: Millis) -> bool {
        self.signatory(key, now).is_some_and(|who| who.is_full_owner())
    }

    /// Whether a key that counts at an entry's time has expired by `now`. Its holder may have backdated the entry.
    pub fn has_expired_signer(&self, signed: &SignedEntry, now: Millis) -> bool {
        let is_valid = |key, at| self.signatory(&key, at).is_some();
        signed
            .envelope()
            .key_ids()
            .any(|id| is_valid(id.key, signed.entry().issued_ms) && !is_valid(id.key, now))
    }

    fn kind_of(&self, key: &PublicKey, now: Millis) -> Option<KeyKind> {
        self.signatory(key, now).map(|who| KeyKind::of(who.class))
    }

    /// How many owners must sign what needs a quorum.
    pub fn owners_needed(&self) -> u8 {
        self.members.policy.owners_needed
    }

    /// The recovery keys that are valid at this time.
    pub fn recovery(&self, now: Millis) -> Option<&Recovery> {
        self.members.recovery_at(now)
    }

    /// The recovery keys that owners chose and that are not valid yet.
    pub fn next_recovery(&self, now: Millis) -> Option<&NextRecovery> {
        self.members.next_recovery.as_ref().filter(|next| next.from > now)
    }

    /// The keys that were revoked as compromised, sorted.
    pub fn compromised_keys(&self) -> impl Iterator<Item = &PublicKey> {
        let former = self.members.former.iter();
        former.filter(|(_, former)| former.reason == RevokeReason::Compromised).map(|(key, _)| key)
    }

    pub(super) fn is_compromised(&self, key: &PublicKey) -> bool {
        self.members.former.get(key).is_some_and(|former| former.reason == RevokeReason::Compromised)
    }

    /// The envelope of the next entry with only the signatures that are valid, so that padding is not stored.
    pub fn without_padding(&self, signed: &SignedEntry) -> Envelope {
        let lines = self.valid_signatures(signed).into_iter().map(|one| one.line);
        signed.envelope().with_signatures(lines.collect())
    }
}

fn role_everywhere(roles: &[Binding]) -> Role {
    roles.iter().filter(|one| one.sites.is_all()).map(|one| one.role).max().unwrap_or(Role::Viewer)
}

/// Checks the size of the payload in base64.
fn check_size(signed: &SignedEntry, max: usize) -> Result<(), FleetError> {
    let size = signed.stored_bytes(0);
    Ok(ensure(size <= max, "a change of people", format_args!("has {size} bytes, allowed are {max}"))?)
}
