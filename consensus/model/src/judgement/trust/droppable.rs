//! Which changes a compaction drops: those that neither the present trust nor an order in force rests on.
//!
//! Whatever gave an owner a role or a key stays, since it leads from the charter to the owners who sign the compaction.

use std::collections::{BTreeMap, BTreeSet};

use super::TrustState;
use super::entry::signing_keys;
use super::outdated::{Actions, Outdated};
use crate::basics::ids::{Name, PublicKey};
use crate::orders::action::{Action, Role};
use crate::orders::charter::Charter;
use crate::orders::document::TrustRecover;
use crate::signing::envelope::Envelope;

/// What the orders in force rest on.
#[derive(Debug, Clone, Default)]
pub(crate) struct InUse {
    /// The keys that signed them.
    pub(crate) keys: BTreeSet<PublicKey>,
    /// The audit indexes of those that logins signed.
    pub(crate) logins: BTreeSet<u64>,
}

/// The admin whom a change is about, and the keys that it adds.
fn subject(action: &Action) -> Option<(&Name, Vec<PublicKey>)> {
    match action {
        Action::AdminAdd { admin, keys, .. } => Some((admin, keys.iter().map(|new| new.key).collect())),
        Action::KeyAdd { admin, key } => Some((admin, vec![key.key])),
        Action::AdminRemove { admin, .. }
        | Action::AdminRole { admin, .. }
        | Action::KeyRevoke { admin, .. } => Some((admin, Vec::new())),
        _ => None,
    }
}

impl TrustState {
    /// The positions of the changes that can be dropped, or that were.
    pub(super) fn droppable(&self, in_use: &InUse) -> BTreeSet<usize> {
        let actions =
            BTreeMap::from_iter(self.changes().filter_map(|(at, entry)| Some((at, entry.action()?))));
        // Whether such a key counts for the fleet depends on what the site did with it.
        let of_fleet = self.fleet().into_iter().flat_map(|fleet| fleet.keys.keys());
        let mut keys = BTreeSet::from_iter(in_use.keys.iter().chain(of_fleet).copied());
        let owners = self.owners_ever(&actions);
        let mut dropped = self.droppable_people(&actions, &owners, &mut keys);
        dropped.extend(Outdated::new(self, &actions, &owners).positions(&in_use.logins));
        dropped.extend(self.droppable_key_sets(&actions, &in_use.logins));
        dropped.extend(self.changes().filter(|(_, entry)| entry.is_dropped_change()).map(|(at, _)| at));
        for (at, action) in &actions {
            let is_unused = match action {
                Action::SsoRevoke { compromised, .. } => !compromised.iter().any(|key| keys.contains(key)),
                other => matches!(other, Action::TrustCompact { .. }),
            };
            dropped.extend(is_unused.then_some(*at));
        }
        dropped
    }

    /// Removed admins and revoked keys, unless they were an owner's or signed something that stays. Their keys join `keys` then.
    fn droppable_people(
        &self,
        actions: &Actions,
        owners: &BTreeSet<Name>,
        keys: &mut BTreeSet<PublicKey>,
    ) -> BTreeSet<usize> {
        // Changes that stay or go together, each group with the keys whose use keeps it.
        let mut admins = BTreeMap::<&Name, (Vec<usize>, Vec<PublicKey>)>::new();
        let (mut added, mut pairs) = (BTreeMap::new(), Vec::new());
        for (&at, action) in actions {
            let Some((name, new)) = subject(action).filter(|(name, _)| !owners.contains(*name)) else {
                continue;
            };
            let admin = admins.entry(name).or_default();
            admin.0.push(at);
            admin.1.extend(new);
            match action {
                Action::KeyAdd { key, .. } => {
                    added.insert((name, key.key), at);
                }
                Action::KeyRevoke { key, .. } => {
                    pairs.extend(added.remove(&(name, *key)).map(|add| (vec![add, at], vec![*key])));
                }
                Action::AdminRemove { .. } => added.retain(|(of, _), _| *of != name),
                _ => {}
            }
        }
        let removed = admins.iter().filter(|(name, _)| !self.admins().contains_key(**name));
        let groups = Vec::from_iter(pairs.iter().chain(removed.map(|(_, group)| group)));
        let mut unread = BTreeSet::from_iter(admins.values().flat_map(|(all, _)| all.iter().copied()));
        loop {
            let unused = groups.iter().filter(|(_, used)| !used.iter().any(|key| keys.contains(key)));
            let dropped = BTreeSet::from_iter(unused.flat_map(|(all, _)| all.iter().copied()));
            // Admins sign changes of their own keys, so a change that stays can keep further keys.
            let staying = Vec::from_iter(unread.difference(&dropped).copied());
            if staying.is_empty() {
                return dropped;
            }
            keys.extend(staying.iter().flat_map(|at| signing_keys(&self.log[*at].envelope)));
            unread.retain(|at| dropped.contains(at));
        }
    }

    /// The names of all who are or were owners.
    fn owners_ever(&self, actions: &Actions) -> BTreeSet<Name> {
        let charter = Charter::verify(&self.charter).ok();
        let founders = charter.into_iter().flat_map(|charter| charter.body().founders.clone());
        let others = self.changes().filter(|(at, _)| !actions.contains_key(at));
        let recoveries =
            others.filter_map(|(_, entry)| TrustRecover::read(&Envelope::parse(&entry.envelope).ok()?).ok());
        let named = founders.chain(recoveries.flat_map(|recovery| recovery.owners)).map(|owner| owner.admin);
        let appointed = actions.values().filter_map(|action| match action {
            Action::AdminAdd { admin, role: Role::Owner, .. }
            | Action::AdminRole { admin, role: Role::Owner } => Some(admin.clone()),
            _ => None,
        });
        named.chain(appointed).collect()
    }

    /// Each `sso.keys` that a later one replaced before a login signed an order in force, or an `sso.set` took its keys over.
    fn droppable_key_sets(&self, actions: &Actions, logins: &BTreeSet<u64>) -> Vec<usize> {
        let (mut dropped, mut last) = (Vec::new(), None::<usize>);
        for (&at, action) in actions {
            match action {
                Action::SsoKeys { .. } => {
                    let is_unused =
                        |old: &usize| logins.range(self.log[*old].index..self.log[at].index).next().is_none();
                    dropped.extend(last.replace(at).filter(is_unused));
                }
                Action::SsoSet { .. } => last = None,
                _ => {}
            }
        }
        dropped
    }
}
