//! Compaction: owners sign a summary of the people, and the site replaces the changes that nothing rests on by placeholders.
//!
//! A placeholder keeps its change's digest, so all heads and the guards against replay stay. The changes that
//! [stay](super::droppable) lead from the charter to the owners who signed `trust.compact`, and the summary then restores what
//! the dropped changes left behind, such as revoked keys.
//!
//! A door can show any change as a placeholder. So each names its subject, whose rights end there, and the summary fixes the names.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use super::droppable::InUse;
use super::entry::rotations;
use super::state::{Former, Members};
use super::{Admin, TrustEntry, TrustState, replay_log};
use crate::basics::ids::{Digest, Generation, Millis, Name, PublicKey};
use crate::basics::wire;
use crate::orders::action::{COMPACT_LEVEL, SsoKey};
use crate::orders::charter::Charter;
use crate::orders::outcome::{Reason, refuse};

/// Separates the hashes of summaries from all others.
const SUMMARY_DOMAIN: &[u8] = b"qb/trust-summary/1\0";

/// All that droppable changes can affect. Its bytes are hashed and signed, so its fields never change.
#[derive(Serialize, Deserialize)]
#[serde(rename = "TrustSummary")]
struct Summary {
    /// The first of [`TrustState::change_digests`].
    permanent: Digest,
    /// The second of them.
    droppable: Digest,
    /// The result of [`settings_digest`].
    settings: Digest,
    admins: BTreeMap<Name, Admin>,
    gone: BTreeMap<Name, Generation>,
    own_keys: BTreeMap<Name, u16>,
    former: BTreeMap<PublicKey, Former>,
    sso_revoked: BTreeMap<String, Millis>,
    sso_since: Millis,
    sso_updates: Vec<Millis>,
    /// None after a rotation, which proves its keys itself. Further rotations then do not outdate the owners' signatures.
    sso_keys: Option<Vec<SsoKey>>,
}

fn hash(summary: &[u8]) -> Digest {
    Digest(Sha256::new().chain_update(SUMMARY_DOMAIN).chain_update(summary).finalize().into())
}

/// A hash of the present publishers and provider. Their changes stay whole, so a verifier derives them.
fn settings_digest(own: &Members) -> Digest {
    let settings = (&own.publishers, own.sso.as_deref().map(|sso| &sso.provider));
    // Serializing into memory fails for no type of the model.
    Digest(Sha256::digest(wire::plain(COMPACT_LEVEL, &settings, Vec::new()).unwrap_or_default()).into())
}

/// Replaces the entries at these positions by placeholders, which share the summary among them.
fn drop_changes(log: &mut [TrustEntry], dropped: &BTreeSet<usize>, summary: &[u8]) {
    let mut pieces = summary.chunks(summary.len().div_ceil(dropped.len().max(1)).max(1));
    for (_, entry) in log.iter_mut().enumerate().filter(|(at, _)| dropped.contains(at)) {
        *entry = entry.as_dropped(pieces.next().unwrap_or_default());
    }
}

impl TrustState {
    /// What owners sign with `trust.compact`.
    pub fn summary_digest(&self) -> Digest {
        hash(&self.summary(&self.own_members(), self.change_digests()))
    }

    /// How many changes compactions have dropped.
    pub fn dropped_changes(&self) -> usize {
        self.log.iter().filter(|entry| entry.is_dropped_change()).count()
    }

    fn summary(&self, own: &Members, (permanent, droppable): (Digest, Digest)) -> Vec<u8> {
        let sso = own.sso.as_deref();
        let summary = Summary {
            permanent,
            droppable,
            settings: settings_digest(own),
            admins: own.admins.clone(),
            gone: own.gone.clone(),
            own_keys: own.own_keys.clone(),
            former: own.former.clone(),
            sso_revoked: own.sso_revoked.clone(),
            sso_since: sso.map_or(Millis(0), |sso| sso.since),
            sso_updates: sso.map(|sso| sso.updates.clone()).unwrap_or_default(),
            sso_keys: sso.filter(|_| rotations(&self.head) == 0).map(|sso| sso.keys.clone()),
        };
        // Serializing into memory fails for no type of the model.
        wire::plain(COMPACT_LEVEL, &summary, Vec::new()).unwrap_or_default()
    }

    /// The summary that the placeholders carry.
    fn carried_summary(&self) -> Vec<u8> {
        self.log.iter().flat_map(TrustEntry::piece).collect()
    }

    /// Two hashes: of the changes of those kinds that are never dropped, and of the other changes with their subjects. The
    /// second is the same whether they were dropped or not.
    pub(super) fn change_digests(&self) -> (Digest, Digest) {
        let (mut permanent, mut droppable) = (Sha256::new(), Sha256::new());
        for (_, entry) in self.changes() {
            if let Some(subject) = entry.subject() {
                droppable.update(entry.digest.0);
                droppable.update(Sha256::digest(subject));
            } else {
                permanent.update(entry.digest.0);
            }
        }
        (Digest(permanent.finalize().into()), Digest(droppable.finalize().into()))
    }

    /// The site's own members as the `trust.compact` with this digest describes them. During a replay, they are completed
    /// from the summary in the placeholders.
    pub(super) fn summarized(&self, signed: &Digest, is_replay: bool) -> Result<Members, Reason> {
        let (mut own, digests) = (self.own_members(), self.change_digests());
        if hash(&self.summary(&own, digests)) == *signed {
            return Ok(own);
        }
        let bytes = Some(self.carried_summary()).filter(|bytes| is_replay && hash(bytes) == *signed);
        let summary = bytes.and_then(|bytes| wire::from_plain::<Summary>(COMPACT_LEVEL, &bytes).ok());
        // The changes that made somebody an admin must be whole, since `qb admin review` reads them.
        let is_derived = |(name, admin): (&Name, &Admin)| {
            let derived = own.admins.get(name).filter(|derived| derived.role == admin.role);
            derived.is_some_and(|derived| admin.keys.keys().all(|key| derived.keys.contains_key(key)))
        };
        let fits = |summary: &Summary| {
            (summary.permanent, summary.droppable) == digests
                && summary.settings == settings_digest(&own)
                && summary.admins.iter().all(is_derived)
                && summary.sso_keys.is_some() == (own.sso.is_some() && rotations(&self.head) == 0)
        };
        let Some(summary) = summary.filter(fits) else {
            let text = "the trust log is not the one that the owners signed for compaction";
            return refuse("conflict", text, "sign it again: qb admin compact");
        };
        (own.admins, own.gone, own.own_keys) = (summary.admins, summary.gone, summary.own_keys);
        (own.former, own.sso_revoked) = (summary.former, summary.sso_revoked);
        if let Some(sso) = own.sso.as_deref_mut() {
            (sso.since, sso.updates) = (summary.sso_since, summary.sso_updates);
            sso.keys = summary.sso_keys.unwrap_or_else(|| std::mem::take(&mut sso.keys));
        }
        Ok(own)
    }

    /// The compacted form of `next`, which is this state after a `trust.compact`.
    ///
    /// # Errors
    /// The log would not become smaller.
    pub(crate) fn compact(&self, next: &Self, in_use: &InUse) -> Result<Self, Reason> {
        let (mut log, summary) = (next.log.clone(), self.summary(&self.own_members(), self.change_digests()));
        drop_changes(&mut log, &self.droppable(in_use), &summary);
        if log.iter().map(|entry| entry.envelope.len() as u64).sum::<u64>() >= self.log_bytes {
            let text = "the trust log has too few changes that can be dropped";
            return refuse("nothing_to_compact", text, "first remove unused admins and keys: qb admin list");
        }
        match self.replayed(&log).filter(|short| short.members == next.members && short.fleet == next.fleet) {
            Some(short) => Ok(short),
            None => refuse(
                "not_compactable",
                "the shorter trust log would not lead to the present admins, so it was not changed",
                "report this as a fault of qb, with the output of `qb audit list`",
            ),
        }
    }

    fn replayed(&self, log: &[TrustEntry]) -> Option<Self> {
        replay_log(&Charter::verify(&self.charter).ok()?, log).ok()
    }

    /// This state with the entries that the orders of a backup rest on, if they were dropped since. `end` is the index of the
    /// backup's last audit record. None if the two logs do not fit together.
    pub(crate) fn with_entries_of(&self, backup: &Self, in_use: &InUse, end: u64) -> Option<Self> {
        if self.log.starts_with(&backup.log) {
            return Some(self.clone());
        }
        let (unused, mut log) = (backup.droppable(in_use), backup.log.clone());
        let own = BTreeMap::from_iter(self.changes().map(|(_, entry)| (entry.index, entry)));
        for (at, entry) in backup.changes().filter(|(at, _)| unused.contains(at)) {
            log[at] = TrustEntry::clone(own.get(&entry.index)?);
        }
        let later = &self.log[self.log.partition_point(|entry| entry.index <= end)..];
        if let Some(next) = later.first().filter(|next| next.parent != backup.head) {
            let time = log.last().map_or(next.log_time, |last| last.log_time);
            log.push(TrustEntry::for_rotations(backup.head, &next.parent, end + 1, time));
        }
        log.extend_from_slice(later);
        let dropped = BTreeSet::from_iter((0..log.len()).filter(|at| log[*at].is_dropped_change()));
        drop_changes(&mut log, &dropped, &self.carried_summary());
        self.replayed(&log).filter(|merged| merged.head == self.head && merged.members == self.members)
    }
}
