//! The changes that a compaction drops a year after they have ended: former publishers, replaced settings of single sign-on,
//! and the revocations of owners' retired keys. Until then, a review of a stolen key needs them to find what was there before.

use std::collections::{BTreeMap, BTreeSet};

use super::TrustState;
use super::entry::{PROVIDER_KEYS, SIGN_ON, signing_keys};
use crate::basics::ids::{Name, PublicKey};
use crate::basics::limits::DAY_MS;
use crate::orders::action::{Action, RevokeReason};
use crate::orders::charter::Charter;

/// That year in milliseconds.
const REVIEW_MS: u64 = 366 * DAY_MS;

/// The orders of the whole changes, by their positions in the log.
pub(super) type Actions = BTreeMap<usize, Action>;

impl TrustState {
    /// Whether the entry at this position came more than a year before the last one. The year begins again when owners set
    /// the site's time, since a thief could otherwise skip it.
    pub(super) fn is_old(&self, at: usize) -> bool {
        let clocked = usize::try_from(self.clocked.saturating_sub(1)).unwrap_or(usize::MAX);
        let span = self.log.last().zip(self.log.get(at.max(clocked)));
        span.is_some_and(|(last, first)| last.log_time.since(first.log_time) > REVIEW_MS)
    }
}

/// Finds these changes in a log.
pub(super) struct Outdated<'a> {
    trust: &'a TrustState,
    actions: &'a Actions,
    /// All who are or were owners.
    owners: &'a BTreeSet<Name>,
    /// The changes that stay so that each owner's key keeps a signature in the log. By it, a relay tells the keys of a site's
    /// admins, also removed ones, from those that the site merely lists.
    evidence: BTreeSet<usize>,
}

impl<'a> Outdated<'a> {
    pub(super) fn new(trust: &'a TrustState, actions: &'a Actions, owners: &'a BTreeSet<Name>) -> Self {
        let charter = Charter::verify(&trust.charter).ok();
        let founders = charter.iter().flat_map(|charter| &charter.body().founders);
        let mut proved = BTreeSet::from_iter(founders.flat_map(|founder| &founder.keys).map(|new| new.key));
        let mut first_signed = BTreeMap::new();
        for (&at, action) in actions {
            let signers = signing_keys(&trust.log[at].envelope);
            match action {
                Action::KeyRevoke { admin, .. } if !owners.contains(admin) => {}
                Action::KeyRevoke { .. }
                | Action::PublisherAdd { .. }
                | Action::PublisherRemove { .. }
                | Action::SsoSet { .. }
                | Action::SsoRemove { .. } => {
                    for key in signers {
                        first_signed.entry(key).or_insert(at);
                    }
                }
                Action::AdminAdd { admin, .. } | Action::KeyAdd { admin, .. } if owners.contains(admin) => {
                    proved.extend(signers);
                }
                _ => {}
            }
        }
        let evidence =
            first_signed.iter().filter(|(key, _)| !proved.contains(*key)).map(|(_, at)| *at).collect();
        Self { trust, actions, owners, evidence }
    }

    /// The position from which the site was in no fleet but its present one, if any.
    fn after_former_fleets(&self) -> usize {
        let is_join = |(_, action): &(&usize, &Action)| matches!(action, Action::FleetJoin { .. });
        let mut joins = self.actions.iter().filter(is_join).map(|(at, _)| *at);
        let Some(last) = joins.next_back() else { return 0 };
        if self.trust.fleet().is_some() {
            return if joins.next().is_some() { last } else { 0 };
        }
        let leave = self.actions.range(last..).find(|(_, it)| matches!(it, Action::FleetLeave { .. }));
        leave.map_or(usize::MAX, |(at, _)| *at)
    }

    /// Their positions. `logins` has the audit indexes of the orders in force that logins signed.
    pub(super) fn positions(&self, logins: &BTreeSet<u64>) -> BTreeSet<usize> {
        let (mut dropped, mut publishers) = (BTreeSet::new(), BTreeMap::new());
        // Whether a key counts for a fleet depends on what the site did with it. The keys of former fleets are not known.
        let (first, fleet) = (self.after_former_fleets(), self.trust.fleet());
        let is_own =
            |key: &PublicKey, at: usize| at >= first && fleet.is_none_or(|it| !it.keys.contains_key(key));
        for (&at, action) in self.actions {
            let may_go = self.trust.is_old(at) && !self.evidence.contains(&at);
            match action {
                Action::PublisherAdd { key, .. } => drop(publishers.insert(key, at)),
                // Bundles are always checked against the present publishers.
                Action::PublisherRemove { key } if may_go && is_own(key, at) => {
                    let added = publishers.remove(key);
                    if added.is_none_or(|added| !self.evidence.contains(&added) && is_own(key, added)) {
                        dropped.extend(added.into_iter().chain([at]));
                    }
                }
                // Its placeholder ends the key at the same place.
                Action::KeyRevoke { admin, key, reason: RevokeReason::Retired }
                    if self.owners.contains(admin) =>
                {
                    dropped.extend((may_go && is_own(key, at)).then_some(at));
                }
                Action::SsoRemove { .. } => dropped.extend(may_go.then_some(at)),
                _ => {}
            }
        }
        self.add_providers(&mut dropped, logins);
        dropped
    }

    fn is_about(&self, at: usize, subject: &str) -> bool {
        self.trust.log[at].subject().is_some_and(|it| it == subject)
    }

    /// Whether a login signed an order in force between the entries at these positions.
    fn has_login(&self, logins: &BTreeSet<u64>, from: usize, to: usize) -> bool {
        logins.range(self.trust.log[from].index..self.trust.log[to].index).next().is_some()
    }

    /// Adds each replaced `sso.set` with its `sso.keys`, unless a login or a later entry rests on it.
    fn add_providers(&self, dropped: &mut BTreeSet<usize>, logins: &BTreeSet<u64>) {
        let settings = self.trust.changes().map(|(at, _)| at).filter(|at| self.is_about(*at, SIGN_ON));
        let rotations = BTreeSet::from_iter(self.trust.kept_rotations());
        for &[at, next] in Vec::from_iter(settings).array_windows().rev() {
            let stays = !self.trust.is_old(next)
                || self.evidence.contains(&at)
                || rotations.range(at..next).next().is_some()
                || self.has_login(logins, at, next)
                || (!dropped.contains(&next) && self.needs_earlier_setting(next, logins));
            if !stays {
                let between = self.actions.range(at..next);
                let key_sets = between.filter(|(_, action)| matches!(action, Action::SsoKeys { .. }));
                dropped.extend(key_sets.map(|(at, _)| *at).chain([at]));
            }
        }
    }

    /// Whether the entry at this position removes the provider, or takes over keys that something rests on.
    fn needs_earlier_setting(&self, at: usize, logins: &BTreeSet<u64>) -> bool {
        let Some(Action::SsoSet { provider, keys }) = self.actions.get(&at) else {
            return self.actions.contains_key(&at);
        };
        let mut until_next = (at + 1..self.trust.log.len()).take_while(|it| !self.is_about(*it, SIGN_ON));
        let replaced = until_next.find(|it| self.trust.is_rotation(*it) || self.is_about(*it, PROVIDER_KEYS));
        // Without machines, an `sso.set` that finds no keys is refused.
        keys.is_empty()
            && (provider.machines.is_empty() || replaced.is_none_or(|end| self.has_login(logins, at, end)))
    }
}
