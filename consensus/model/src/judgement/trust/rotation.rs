//! Rotations of the identity provider's keys, and how the site drops old ones without anybody's signature.
//!
//! Invariants: a rotation changes nothing but those keys; it follows only the head that it names, so it cannot be replayed;
//! after a placeholder the provider has no keys until the next set, so dropping a rotation revives none.

use std::collections::BTreeSet;

use super::change::Accepted;
use super::entry::{reaches, rotated};
use super::{TrustEntry, TrustState};
use crate::basics::ids::{Digest, Millis};
use crate::basics::limits::{DAY_MS, SSO_KEY_UPDATES};
use crate::orders::action::{Action, SsoKey};
use crate::orders::intent::Expect;
use crate::orders::outcome::{Reason, refuse};

impl TrustState {
    /// Applies an `sso.rotate`.
    pub(super) fn rotate(
        &mut self,
        accepted: Accepted<'_>,
        (issuer, keys): (&str, &[SsoKey]),
        index: u64,
        log_time: Millis,
    ) -> Result<(), Reason> {
        let sso = self.members.sso_of(issuer)?;
        if !accepted.intent.expect.contains(&Expect::Trust { hash: self.head }) {
            return refuse(
                "conflict",
                "the trust log has changed since these keys were signed",
                "qb sso show",
            );
        }
        sso.keys = keys.to_vec();
        let (parent, digest, envelope) = (self.head, accepted.digest, accepted.envelope.to_vec());
        self.append(TrustEntry { parent, digest, index, log_time, envelope }, rotated(&parent, 1));
        Ok(())
    }

    /// Refuses a new rotation that changes nothing, or that exceeds the daily limit. A replay cannot check either.
    pub(super) fn check_new_rotation(&self, keys: &[SsoKey], log_time: Millis) -> Result<(), Reason> {
        if self.sso().is_some_and(|sso| sso.keys == keys) {
            return Err(Reason::NoChange { what: "the set of the provider's keys".into() });
        }
        let is_today = |at: &usize| {
            let time = self.log[*at].log_time;
            time <= log_time && log_time.since(time) < DAY_MS
        };
        if self.kept_rotations().filter(is_today).count() < SSO_KEY_UPDATES {
            return Ok(());
        }
        let text = format!("machines have replaced the provider's keys {SSO_KEY_UPDATES} times within a day");
        refuse("sso_key_updates", text, "have an owner replace them: qb sso keys")
    }

    /// The head after the entry at this position.
    pub(super) fn head_after(&self, at: usize) -> Digest {
        self.log.get(at + 1).map_or(self.head, |next| next.parent)
    }

    /// Whether the entry at this position is a rotation, or their placeholder.
    pub(super) fn is_rotation(&self, at: usize) -> bool {
        self.log.get(at).is_some_and(|entry| reaches(&self.head_after(at), &entry.parent))
    }

    /// The entries that are no rotations, with their positions.
    pub(super) fn changes(&self) -> impl Iterator<Item = (usize, &TrustEntry)> {
        self.log.iter().enumerate().filter(|(at, _)| !self.is_rotation(*at))
    }

    /// The positions of the rotations that were not dropped.
    pub(super) fn kept_rotations(&self) -> impl Iterator<Item = usize> {
        (0..self.log.len()).filter(|at| self.is_rotation(*at) && !self.log[*at].is_placeholder())
    }

    /// Drops the rotations that nothing rests on, except the newest. `logins` has the audit indexes of the orders in force
    /// that logins signed.
    pub(crate) fn drop_rotations(&mut self, logins: &BTreeSet<u64>) {
        let kept = Vec::from_iter(self.kept_rotations());
        let mut dropped = BTreeSet::new();
        for &at in &kept[..kept.len().saturating_sub(SSO_KEY_UPDATES)] {
            let next = (at + 1..self.log.len()).find(|next| self.is_rotation(*next)).unwrap_or(at + 1);
            let uses_keys = |at: usize| match self.log[at].action() {
                // To revert it, a review needs the keys that it replaced.
                Some(Action::SsoSet { .. }) => !self.is_old(at),
                other => matches!(other, Some(Action::TrustCompact { .. })),
            };
            let is_cited = logins.range(self.log[at].index..self.log[next].index).next().is_some();
            if !is_cited && !(at + 1..next).any(uses_keys) {
                dropped.insert(at);
            }
        }
        let mut log: Vec<TrustEntry> = Vec::with_capacity(self.log.len());
        for (at, entry) in self.log.iter().enumerate() {
            if !dropped.contains(&at) && entry.dropped_rotations().is_none() {
                log.push(entry.clone());
                continue;
            }
            let before = log.pop_if(|last| last.dropped_rotations().is_some());
            let first = before.as_ref().unwrap_or(entry);
            log.push(TrustEntry::for_rotations(
                first.parent,
                &self.head_after(at),
                first.index,
                first.log_time,
            ));
        }
        // Both marks count the entries up to a change, which stays in the log.
        for mark in [&mut self.recovered, &mut self.clocked] {
            let marked = mark.checked_sub(1).and_then(|at| self.log.get(usize::try_from(at).ok()?));
            if let Some(marked) = marked {
                *mark = log.partition_point(|entry| entry.index <= marked.index) as u64;
            }
        }
        self.log_bytes = log.iter().map(|entry| entry.envelope.len() as u64).sum();
        self.log = log;
    }
}
