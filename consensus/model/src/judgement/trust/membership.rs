//! A site's membership in a fleet, and the admins that follow from it.
//!
//! The fleet's people are among the site's admins under [`site_name`]. They are taken out before each change of trust
//! and derived again after it, so that the site's own orders see and change only its own admins.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::state::Members;
use super::{Admin, KeyUse, People, Signatory, TrustState};
use crate::basics::ids::{Digest, Millis, Name, PublicKey};
use crate::basics::limits::LABELS;
use crate::fleet::bootstrap;
use crate::fleet::entry::{ADMIN_PREFIX, FleetError, SignedEntry, site_name};
use crate::orders::action::{Action, FleetHead, FleetLimits, Label, Recovery, RevokeReason, Role};
use crate::orders::outcome::{Reason, refuse};

/// What a site's trust log says about its fleet.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Membership {
    /// The fleet's id.
    pub fleet: Digest,
    /// The fleet's name.
    pub name: Name,
    /// The head that `fleet.join` named. Only later orders apply.
    pub joined: FleetHead,
    /// The people entry that it named.
    pub joined_people: Digest,
    /// Its index in the audit chain.
    pub joined_at: u64,
    /// The site's labels, sorted by key.
    pub labels: Vec<Label>,
    /// What the fleet may do here.
    pub limits: FleetLimits,
    /// The people, as far as their entries have arrived.
    pub people: Option<People>,
    /// Every key of the fleet that has ever had a role here, and its admin.
    pub(super) keys: BTreeMap<PublicKey, Name>,
}

impl Membership {
    /// The people, once the entry named at joining has arrived. Before that, some of them may have been removed.
    pub fn active(&self) -> Option<&People> {
        #[cfg(mutant)]
        if crate::mutant::planted("fleet-people-count-early") {
            return self.people.as_ref();
        }
        self.people.as_ref().filter(|people| people.contains(&self.joined_people))
    }

    /// A person's role at this site.
    pub fn role_of(&self, person: &Name) -> Option<Role> {
        Some(self.active()?.role_at(person, &self.labels)?.min(self.limits.role))
    }

    /// Checks that the next people entry fits the head named at joining.
    pub(super) fn check_place(&self, signed: &SignedEntry) -> Result<(), FleetError> {
        // Up to that head, the entries must lead to the people named there, and no further.
        let has_arrived = self.people.iter().any(|people| people.contains(&self.joined_people));
        // Otherwise a fork could carry the named entry as a proposal, and its people would count.
        let is_carried = signed.proposal() == self.joined_people && signed.digest() != self.joined_people;
        if (signed.entry().seq > self.joined.seq) != has_arrived || is_carried {
            return Err(FleetError::Conflict { head: self.joined.seq });
        }
        Ok(())
    }

    /// A person as an admin of a site with these members; none without a role here.
    fn admin_of(&mut self, person: &Name, members: &Members) -> Option<Admin> {
        let mut admin = Admin { role: self.role_of(person)?, ..self.active()?.admins().get(person)?.clone() };
        self.keys.extend(admin.keys.keys().map(|key| (*key, site_name(person))));
        admin.keys.retain(|key, _| members.key_use(key).is_none() && members.is_open_to_fleet(key));
        Some(admin)
    }

    /// Brings one person up to date among the site's admins.
    pub(super) fn derive_admin(&mut self, person: &Name, members: &mut Members) {
        members.admins.remove(&site_name(person));
        let admin = self.admin_of(person, members);
        members.admins.extend(admin.map(|admin| (site_name(person), admin)));
    }

    fn relabel(&mut self, set: &[Label], remove: &[String]) -> Result<(), Reason> {
        self.labels.retain(|old| !remove.contains(&old.key) && set.iter().all(|new| new.key != old.key));
        self.labels.extend_from_slice(set);
        self.labels.sort();
        if self.labels.len() > LABELS {
            return Err(Reason::Cap { what: "labels of the site".into(), max: LABELS as u64 });
        }
        Ok(())
    }
}

impl TrustState {
    /// The fleet that the site has joined.
    pub fn fleet(&self) -> Option<&Membership> {
        self.fleet.as_deref()
    }

    /// Whether this name is that of a person of the site's fleet, or reserved for one.
    pub fn is_fleet_admin(&self, admin: &Name) -> bool {
        self.fleet.is_some() && has_prefix(admin)
    }

    /// The fleet's person with this key and a role here, even if one of the site's own admins has the same key.
    pub fn fleet_signatory(&self, key: &PublicKey, log_time: Millis) -> Option<Signatory> {
        let fleet = self.fleet()?;
        let person =
            fleet.active()?.signatory(key, log_time).filter(|_| self.members.is_open_to_fleet(key))?;
        Some(Signatory { role: fleet.role_of(&person.admin)?, admin: site_name(&person.admin), ..person })
    }

    /// The fleet's recovery keys, if they can give this site new owners without limits.
    pub fn fleet_recovery(&self, log_time: Millis) -> Option<&Recovery> {
        self.fleet().filter(|fleet| fleet.limits.is_unlimited())?.active()?.recovery(log_time)
    }

    /// How many admins must sign this author's intent if it needs a quorum. The fleet's people also need the fleet's.
    pub fn owners_needed_by(&self, author: &Name) -> u8 {
        let people = self.fleet().and_then(Membership::active).filter(|_| has_prefix(author));
        self.policy().owners_needed.max(people.map_or(0, People::owners_needed))
    }

    /// Applies the fleet's next people entry, which becomes an entry of the trust log. Returns the keys that it revokes
    /// as compromised and that had a role here, by admin.
    ///
    /// # Errors
    /// It is not the next people entry of the site's fleet. Nothing has changed then.
    pub fn apply_fleet(
        &mut self,
        signed: &SignedEntry,
        index: u64,
        log_time: Millis,
    ) -> Result<Vec<(Name, Vec<PublicKey>)>, FleetError> {
        let before = self.fleet().ok_or(FleetError::OtherFleet)?.people.as_ref();
        let valid = before.map(|people| people.authorize(signed)).transpose()?;
        let envelope = |first: &People| match valid {
            Some(lines) => signed.envelope().with_signatures(lines).to_bytes(),
            None => first.without_padding(signed).to_bytes(),
        };
        self.change_people(signed, envelope, index, log_time)
    }

    /// Applies a people entry whose signers may make it. `envelope` is given the new people, and returns what is stored.
    pub(super) fn change_people(
        &mut self,
        signed: &SignedEntry,
        envelope: impl FnOnce(&People) -> Vec<u8>,
        index: u64,
        log_time: Millis,
    ) -> Result<Vec<(Name, Vec<PublicKey>)>, FleetError> {
        let compaction = self.compaction_by(signed)?;
        let fleet = self.fleet.as_deref_mut().ok_or(FleetError::OtherFleet)?;
        let mut people = match &fleet.people {
            Some(before) => before.changed_by(signed)?,
            None if signed.digest() == fleet.fleet => People::found(signed)?,
            None => return Err(FleetError::OtherFleet),
        };
        fleet.check_place(signed)?;
        compaction.iter().for_each(|compaction| people.count_compaction(compaction));
        let envelope = envelope(&people);
        let is_new = |key: &&PublicKey| !fleet.people.iter().any(|before| before.is_compromised(key));
        let compromised = Vec::from_iter(people.compromised_keys().filter(is_new).copied());
        fleet.people = Some(people);
        let stolen = self.follow_people(&compromised);
        compaction.into_iter().for_each(|compaction| self.shorten(compaction));
        self.push(signed.digest(), index, log_time, envelope);
        Ok(stolen)
    }

    /// Derives the admins again after the fleet's people have changed, and bans the keys that the change has revoked as
    /// compromised. Returns those of them that had a role here, by admin.
    pub(super) fn follow_people(&mut self, compromised: &[PublicKey]) -> Vec<(Name, Vec<PublicKey>)> {
        let (mut members, mut stolen) = (self.own_members(), Vec::new());
        let Some(fleet) = self.fleet.take() else { return stolen };
        for key in compromised {
            let Some(admin) = fleet.keys.get(key).filter(|_| members.is_open_to_fleet(key)) else { continue };
            stolen.push((admin.clone(), vec![*key]));
            // A fleet can list any public key. That must not let it revoke those of the site's own admins.
            let was_own = members.former.contains_key(key) && !fleet.limits.is_unlimited();
            if members.key_use(key).is_none() && !was_own {
                members.retire(*key, KeyUse::Admin, RevokeReason::Compromised);
            }
        }
        self.set_members(members, Some(fleet));
        stolen
    }

    /// A copy of the members without the fleet's people.
    pub(super) fn own_members(&self) -> Members {
        let mut own = self.members.clone();
        own.admins.retain(|admin, _| !self.is_fleet_admin(admin));
        own
    }

    /// Stores the site's own members and its fleet, and adds the fleet's people to the admins.
    pub(super) fn set_members(&mut self, mut members: Members, mut fleet: Option<Box<Membership>>) {
        members.follow_or_leave(&mut fleet);
        if let Some(fleet) = &mut fleet {
            let people =
                Vec::from_iter(fleet.active().into_iter().flat_map(|it| it.admins().keys().cloned()));
            let admin = |person: &Name| Some((site_name(person), fleet.admin_of(person, &members)?));
            let admins = Vec::from_iter(people.iter().filter_map(admin));
            members.admins.extend(admins);
        }
        (self.members, self.fleet) = (members, fleet);
    }

    /// The membership after an action on trust. `own` is a copy of the site's own members.
    pub(super) fn fleet_after(
        &self,
        action: &Action,
        index: u64,
        own: &mut Members,
    ) -> Result<Option<Box<Membership>>, Reason> {
        let mut next = self.fleet.clone();
        match (action, next.as_deref_mut()) {
            (Action::FleetJoin { fleet, name, head, people, labels, limits }, before) => {
                check_join(fleet, before.as_deref(), own)?;
                let founder = own.admins.keys().find(|admin| self.bootstrap_name(admin).is_some()).cloned();
                founder.iter().try_for_each(|admin| own.admin_remove(admin, RevokeReason::Retired))?;
                // Known people are kept unless they are on a fork, so that joining again undoes no removal.
                let continues = |known: &People| {
                    known.head().digest == *people || (known.contains(people) && known.head().seq > head.seq)
                };
                return Ok(Some(Box::new(Membership {
                    fleet: *fleet,
                    name: name.clone(),
                    joined: *head,
                    joined_people: *people,
                    joined_at: index,
                    labels: labels.clone(),
                    limits: limits.clone(),
                    people: before.as_ref().and_then(|old| old.people.clone()).filter(continues),
                    keys: before.map(|old| old.keys.clone()).unwrap_or_default(),
                })));
            }
            (Action::FleetLeave { fleet }, Some(current)) if *fleet == current.fleet => return Ok(None),
            (Action::PortalSet { trusted: false }, Some(current)) if current.trusts_portal() => {
                return Ok(None);
            }
            (Action::FleetLabel { set, remove }, Some(current)) => current.relabel(set, remove)?,
            (Action::FleetLimit { limits }, Some(current)) => current.limits = limits.clone(),
            (Action::FleetLeave { .. } | Action::FleetLabel { .. } | Action::FleetLimit { .. }, _) => {
                return refuse("no_fleet", "the site is not in this fleet", "qb fleet status");
            }
            _ => return self.check_own_subject(action).map(|()| self.fleet.clone()),
        }
        if next == self.fleet {
            return Err(Reason::NoChange { what: "the site's membership in the fleet".into() });
        }
        Ok(next)
    }

    fn check_own_subject(&self, action: &Action) -> Result<(), Reason> {
        match action {
            Action::AdminAdd { admin, .. }
            | Action::AdminRemove { admin, .. }
            | Action::AdminRole { admin, .. }
            | Action::KeyAdd { admin, .. }
            | Action::KeyRevoke { admin, .. }
                if self.is_fleet_admin(admin) =>
            {
                refuse(
                    "fleet_admin",
                    format!("admins whose names begin with {ADMIN_PREFIX} are managed by the site's fleet"),
                    "use `qb fleet admin`, or restrict the fleet with `qb fleet limit`",
                )
            }
            _ => Ok(()),
        }
    }

    /// The full name of an admin who is the founder of a [`bootstrap`], which says what that founder may sign.
    pub(super) fn bootstrap_name(&self, admin: &Name) -> Option<&str> {
        let entry = self.admins().get(admin).filter(|_| admin.as_str() == bootstrap::FOUNDER)?;
        // Replicas of earlier releases restrict nobody, so an admin who was added later must not be restricted.
        let is_in_charter = || {
            let charter = crate::orders::charter::Charter::verify(&self.charter);
            charter.is_ok_and(|charter| charter.body().founders.iter().any(|one| one.name == entry.name))
        };
        (bootstrap::is_founder(&entry.name) && is_in_charter()).then_some(entry.name.as_str())
    }
}

impl Members {
    /// Whether a key may count for a person of the fleet: the site has no other use for it, and has not banned it.
    fn is_open_to_fleet(&self, key: &PublicKey) -> bool {
        let former = self.former.get(key);
        self.key_use(key).is_none_or(|used_as| used_as == KeyUse::Admin)
            && former.is_none_or(|old| old.used_as == KeyUse::Admin && old.reason == RevokeReason::Retired)
    }

    /// The last-owner rule after an action. The owners of a fleet without limits can stand in for the site's own.
    pub(super) fn keeps_owners_with(
        &self,
        fleet: Option<&Membership>,
        action: &Action,
    ) -> Result<(), Reason> {
        let Err(too_few) = self.keeps_an_owner() else { return Ok(()) };
        let can_sign = |person: &&Admin| {
            person.role == Role::Owner
                && person.keys.iter().any(|(key, entry)| entry.is_lasting() && self.is_open_to_fleet(key))
        };
        let has_enough = |people: &People| {
            let need = self.policy.owners_needed.max(people.owners_needed());
            people.admins().values().filter(can_sign).count() >= usize::from(need)
        };
        match (fleet.filter(|fleet| fleet.limits.is_unlimited()), action) {
            (Some(_), Action::FleetJoin { .. }) => Ok(()),
            (Some(fleet), _) if fleet.active().is_some_and(has_enough) => Ok(()),
            (None, Action::FleetJoin { .. } | Action::FleetLimit { .. } | Action::FleetLeave { .. }) => {
                refuse(
                    "last_owner",
                    "the site needs owners of its own before it can limit or leave its fleet",
                    "add one with `qb admin add`",
                )
            }
            _ => Err(too_few),
        }
    }
}

fn has_prefix(admin: &Name) -> bool {
    admin.as_str().starts_with(ADMIN_PREFIX)
}

fn check_join(fleet: &Digest, before: Option<&Membership>, own: &Members) -> Result<(), Reason> {
    if let Some(other) = before.filter(|before| before.fleet != *fleet) {
        let text = format!("the site is already in fleet {} ({})", other.name, other.fleet.short());
        return refuse("other_fleet", text, "leave that one first: qb fleet leave");
    }
    match own.admins.keys().find(|admin| has_prefix(admin)) {
        Some(admin) => refuse(
            "fleet_admin",
            format!(
                "the name of admin {admin} begins with {ADMIN_PREFIX}, which a fleet needs for its people"
            ),
            "remove that admin, and add them again under another name",
        ),
        None => Ok(()),
    }
}
