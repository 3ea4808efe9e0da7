//! Recovery keys. They sign one thing, a `trust-recover`, which replaces the owners at
//! once. Owners may replace them, but the old ones stay valid for another 72 h, so that a stolen owner's key
//! cannot lock a company out.

use std::collections::{BTreeMap, BTreeSet};

use super::change::Elsewhere;
use super::state::Members;
use crate::basics::ids::{Digest, Generation, Millis, Name, PublicKey};
use crate::basics::limits::{RECOVER_AGE_MS, RECOVERY_DELAY_MS};
use crate::judgement::trust::{Admin, AdminKey, KeyUse, NextRecovery, TrustState, reaches};
use crate::orders::action::{RevokeReason, Role};
use crate::orders::charter::{Founder, Recovery};
use crate::orders::document::{DocumentError, TrustRecover};
use crate::orders::outcome::Reason;
use crate::signing::dsse::Purpose;
use crate::signing::envelope::Envelope;
use crate::signing::key::{KeyId, KeyKind, verify_kind};

/// Why recovery keys do not replace the owners.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RecoverError {
    /// Not a `trust-recover`.
    #[error(transparent)]
    Document(#[from] DocumentError),
    /// Signed for another site.
    #[error("it is for another site")]
    OtherSite,
    /// The site has none.
    #[error("the site has no recovery keys")]
    NoKeys,
    /// Too few of them signed.
    #[error("{have} recovery keys signed, {need} are required")]
    Few {
        /// Recovery keys that signed.
        have: u8,
        /// Recovery keys that must sign.
        need: u8,
    },
    /// It names an old head of the trust log, or the owners were replaced since.
    #[error("it names a head of the trust log that is too old: sign it again")]
    Stale,
    /// A rule would be broken.
    #[error("{0}")]
    Refused(#[from] Reason),
}

impl RecoverError {
    /// The stable code.
    pub fn code(&self) -> &str {
        match self {
            Self::Document(_) => "malformed",
            Self::OtherSite => "wrong_site",
            Self::NoKeys => "no_recovery_keys",
            Self::Few { .. } => "recovery_signatures",
            Self::Stale => "stale_trust",
            Self::Refused(reason) => reason.code(),
        }
    }
}

/// A `trust-recover` that enough recovery keys signed. Only [`Recovered::verify`] makes one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Recovered {
    body: TrustRecover,
    digest: Digest,
    envelope: Vec<u8>,
}

impl Recovered {
    /// Verifies an envelope under `trust`. The site's time decides only which recovery keys are valid, since a thief of
    /// an owner's key may have changed it.
    ///
    /// # Errors
    /// It is not exact, for another site, signed by too few, or too old.
    pub fn verify(trust: &TrustState, bytes: &[u8], log_time: Millis) -> Result<Self, RecoverError> {
        let envelope = Envelope::parse(bytes).map_err(DocumentError::from)?;
        let body = TrustRecover::read(&envelope)?;
        if body.site != trust.site {
            return Err(RecoverError::OtherSite);
        }
        let recovery = trust.recovery(log_time).ok_or(RecoverError::NoKeys)?;
        let mut signed = BTreeMap::new();
        for line in envelope.signatures() {
            let Ok(id) = line.keyid.parse::<KeyId>() else { continue };
            let known = id.kind == KeyKind::Ed25519 && recovery.keys.contains(&id.key);
            if known && verify_kind(id.kind, Purpose::TrustRecover, envelope.payload(), &id.key, &line.sig) {
                signed.entry(id.key).or_insert_with(|| line.clone());
            }
        }
        let have = u8::try_from(signed.len()).unwrap_or(u8::MAX);
        if have < recovery.threshold {
            return Err(RecoverError::Few { have, need: recovery.threshold });
        }
        if !trust.may_recover_from(&body.trust, log_time) {
            return Err(RecoverError::Stale);
        }
        let digest = envelope.digest();
        let envelope = envelope.with_signatures(signed.into_values().collect()).to_bytes();
        Ok(Self { body, digest, envelope })
    }

    /// What it says.
    pub fn body(&self) -> &TrustRecover {
        &self.body
    }

    /// Its digest.
    pub fn digest(&self) -> Digest {
        self.digest
    }

    /// Its envelope with the signatures that count.
    pub fn envelope(&self) -> &[u8] {
        &self.envelope
    }
}

impl TrustState {
    /// Whether recovery keys may name this head: one since they replaced the owners last, so that each
    /// `trust-recover` works once, and none that is long over. Where the clock was set since, its age says
    /// nothing: else whoever stole an owner's key could make every head old.
    fn may_recover_from(&self, head: &Digest, log_time: Millis) -> bool {
        let oldest = Millis(log_time.since(Millis(RECOVER_AGE_MS)));
        let since = usize::try_from(self.recovered).unwrap_or(usize::MAX);
        let clocked = usize::try_from(self.clocked).unwrap_or(usize::MAX);
        let mut after = self.changes().filter(|(at, _)| *at >= since);
        reaches(&self.head, head)
            || after.any(|(at, e)| reaches(&e.parent, head) && (e.log_time >= oldest || at < clocked))
    }

    /// Replaces the owners, locks the site, and leaves the fleet. Returns the keys of former owners that no new owner has, by admin.
    ///
    /// # Errors
    /// A key is weak, revoked, or has another use. Nothing has changed then.
    pub fn recover(
        &mut self,
        recovered: &Recovered,
        index: u64,
        log_time: Millis,
        elsewhere: Elsewhere<'_>,
    ) -> Result<Vec<(Name, Vec<PublicKey>)>, Reason> {
        let mut next = self.own_members();
        next.settle_recovery(log_time);
        // The owners' keys may have been stolen through the portal.
        next.trusts_portal = false;
        let gone =
            next.replace_owners(&recovered.body.owners, recovered.body.recovery.as_ref(), elsewhere)?;
        // A thief of an owner's key may have joined a fleet, or trusted a provider of their own, in order to stay.
        next.sso = None;
        next.turn_back_sso(log_time);
        self.set_members(next, None);
        self.push(recovered.digest, index, log_time, recovered.envelope.clone());
        self.recovered = self.log.len() as u64;
        Ok(gone)
    }
}

impl Members {
    /// Makes newly chosen recovery keys valid when their delay is over.
    pub(super) fn settle_recovery(&mut self, log_time: Millis) {
        let due = self.next_recovery.take_if(|next| next.from <= log_time);
        if let Some(next) = due {
            self.put_recovery(next.recovery);
        }
    }

    /// Replaces the recovery keys now.
    pub(super) fn put_recovery(&mut self, new: Option<Recovery>) {
        let old = std::mem::replace(&mut self.recovery, new);
        for key in old.into_iter().flat_map(|r| r.keys) {
            if self.key_use(&key).is_none() {
                self.retire(key, KeyUse::Recovery, RevokeReason::Retired);
            }
        }
    }

    /// Schedules other recovery keys. Naming the current ones cancels a change that is scheduled.
    pub(super) fn recovery_set(
        &mut self,
        new: Option<&Recovery>,
        log_time: Millis,
        elsewhere: Elsewhere<'_>,
    ) -> Result<(), Reason> {
        let chosen =
            self.next_recovery.as_ref().map_or(self.recovery.as_ref(), |next| next.recovery.as_ref());
        if chosen == new {
            return Err(Reason::NoChange { what: "the choice of recovery keys".into() });
        }
        // The scheduled keys were never valid: forget them.
        self.next_recovery = None;
        if self.recovery.as_ref() == new {
            return Ok(());
        }
        let held: BTreeSet<PublicKey> = self.recovery.iter().flat_map(|r| r.keys.clone()).collect();
        for key in new.iter().flat_map(|r| &r.keys).filter(|key| !held.contains(*key)) {
            self.usable(key, KeyUse::Recovery, elsewhere)?;
        }
        if self.recovery.is_none() {
            self.put_recovery(new.cloned());
        } else {
            let from = log_time.plus(RECOVERY_DELAY_MS);
            #[cfg(mutant)]
            let from = if crate::mutant::planted("no-recovery-delay") { log_time } else { from };
            self.next_recovery = Some(NextRecovery { recovery: new.cloned(), from });
        }
        Ok(())
    }

    /// Starts the delay of new recovery keys again after the site's time was set, which could shorten it otherwise.
    pub(super) fn restart_delay(&mut self, log_time: Millis) {
        if let Some(next) = &mut self.next_recovery {
            next.from = log_time.plus(RECOVERY_DELAY_MS);
        }
    }

    /// Makes these the only owners. Keys of former owners that no new owner has count as compromised.
    pub(super) fn replace_owners(
        &mut self,
        owners: &[Founder],
        recovery: Option<&Recovery>,
        elsewhere: Elsewhere<'_>,
    ) -> Result<Vec<(Name, Vec<PublicKey>)>, Reason> {
        let kept: BTreeSet<PublicKey> = owners.iter().flat_map(|o| &o.keys).map(|k| k.key).collect();
        let replaced: Vec<Name> = self
            .admins
            .iter()
            .filter(|(name, admin)| admin.role == Role::Owner || owners.iter().any(|o| o.admin == **name))
            .map(|(name, _)| name.clone())
            .collect();
        let mut gone = Vec::new();
        for name in replaced {
            let Some(admin) = self.admins.remove(&name) else { continue };
            let lost: Vec<PublicKey> = admin.keys.into_keys().filter(|k| !kept.contains(k)).collect();
            for key in &lost {
                self.retire(*key, KeyUse::Admin, RevokeReason::Compromised);
            }
            self.gone.insert(name.clone(), admin.generation.next());
            gone.push((name, lost));
        }
        for owner in owners {
            self.put_owner(owner, elsewhere)?;
        }
        self.next_recovery = None;
        let held: BTreeSet<PublicKey> = self.recovery.iter().flat_map(|r| r.keys.clone()).collect();
        for key in recovery.iter().flat_map(|r| &r.keys).filter(|key| !held.contains(*key)) {
            self.usable(key, KeyUse::Recovery, elsewhere)?;
        }
        self.put_recovery(recovery.cloned());
        // The policy must not demand more owners than there are now.
        let lasting = self.admins.values().filter(|a| a.is_lasting_owner()).count();
        let lasting = u8::try_from(lasting).unwrap_or(u8::MAX);
        self.policy.owners_needed = self.policy.owners_needed.min(lasting.max(1));
        self.keeps_an_owner()?;
        Ok(gone)
    }

    fn put_owner(&mut self, owner: &Founder, elsewhere: Elsewhere<'_>) -> Result<(), Reason> {
        for key in &owner.keys {
            self.usable(&key.key, KeyUse::Admin, elsewhere)?;
        }
        let generation = self.gone.remove(&owner.admin).unwrap_or(Generation(0)).next();
        let keys = owner.keys.iter().map(|k| (k.key, AdminKey::from(k))).collect();
        let admin = Admin { name: owner.name.clone(), role: Role::Owner, keys, generation };
        self.admins.insert(owner.admin.clone(), admin);
        Ok(())
    }
}
