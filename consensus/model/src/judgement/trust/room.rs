//! How much a trust log holds. Only new changes are checked, since a replay does not see what was dropped at that time.

use super::change::Accepted;
use super::people::short::OVERHEAD_BYTES;
use super::{TrustEntry, TrustState, is_own, required};
use crate::basics::limits::{ENVELOPE_BYTES, OWN_ENTRY_BYTES, TRUST_BYTES, TRUST_ENTRIES, TRUST_ENTRY_BYTES};
use crate::orders::action::Action;
use crate::orders::outcome::{FULL_TRUST_LOG, Reason, refuse};

/// Bytes that a placeholder takes in a message besides its text.
const PLACEHOLDER_BYTES: usize = 128;

impl TrustState {
    /// The entries and bytes that count against the log's limits.
    pub fn usage(&self) -> (usize, usize) {
        let placeholders = || self.log.iter().filter(|entry| entry.is_placeholder());
        let overhead =
            placeholders().map(|it| if it.is_short() { OVERHEAD_BYTES } else { PLACEHOLDER_BYTES });
        let bytes = usize::try_from(self.log_bytes).unwrap_or(usize::MAX);
        (self.log.len() - placeholders().count(), bytes.saturating_add(overhead.sum()))
    }

    /// The share of [`Self::usage`] that the provider's keys have.
    fn key_set_usage(&self) -> (usize, usize) {
        let is_key_set = |entry: &&TrustEntry| {
            matches!(entry.action(), Some(Action::SsoKeys { .. } | Action::SsoRotate { .. }))
        };
        self.log
            .iter()
            .filter(is_key_set)
            .fold((0, 0), |(count, bytes), entry| (count + 1, bytes + entry.envelope.len()))
    }

    /// Whether the log has room for one more change. Removals, recoveries, locks, rotations and compactions always have room. Changes of admins to
    /// their own keys need one signer only, and machines sign `sso.keys` alone, so these may use half of the log at most.
    pub(super) fn has_room(&self, accepted: Accepted<'_>) -> Result<(), Reason> {
        let (action, size) = (&accepted.intent.action, accepted.envelope.len());
        let own = is_own(accepted.intent);
        let (most, share) = if own { (OWN_ENTRY_BYTES, 2) } else { (TRUST_ENTRY_BYTES, 1) };
        let share = if self.is_sso_machines(&accepted.intent.by) { 2 } else { share };
        // A derived intent carries its whole fleet order.
        let most = if accepted.intent.fleet_order().is_some() { ENVELOPE_BYTES } else { most };
        if size > most {
            return refuse(
                "too_large",
                format!("a change of trust has {size} bytes, {most} are allowed"),
                "sign it with `qb`, which writes no more than it must",
            );
        }
        let recovers = matches!(
            action,
            Action::SiteRecover { .. }
                | Action::SiteRestore { .. }
                | Action::RecoverySet { .. }
                | Action::PortalSet { trusted: false }
                | Action::SsoRotate { .. }
                | Action::TrustCompact { .. }
        );
        let reserved = required(action).removal || recovers;
        #[cfg(mutant)]
        let reserved = reserved && !crate::mutant::planted("full-for-removals");
        let (entries, bytes) = self.usage();
        let fits = |(less, fewer): (usize, usize), share: usize| {
            entries.saturating_sub(less) < TRUST_ENTRIES / share
                && bytes.saturating_sub(fewer).saturating_add(size) <= TRUST_BYTES / share
        };
        // Once machines rotate keys, those that they signed earlier no longer take the admins' half.
        let has_rotated = || self.kept_rotations().next().is_some();
        let fits_own = || own && has_rotated() && fits((0, 0), 1) && fits(self.key_set_usage(), share);
        if reserved || fits((0, 0), share) || fits_own() {
            return Ok(());
        }
        if own {
            return refuse(
                "own_keys",
                "half of the trust log is full: what is left is for changes that owners make",
                "ask an owner to add it: qb admin add-key ADMIN KEY",
            );
        }
        Err(Reason::Cap { what: FULL_TRUST_LOG.into(), max: TRUST_ENTRIES as u64 })
    }
}
