//! What has to be checked when a site stops trusting its portal: everything that a page could have signed.

use std::collections::BTreeSet;

use qb_model::action::Recovery;
use qb_model::proofs::verified::VerifiedSite;
use qb_model::trust::{TrustState, retrace};
use qb_model::{Millis, PublicKey};
use serde::Serialize;

use super::findings::Review;
use super::item::Scope;
use super::trust::{beginning, invalid};
use super::{Report, Row, logins};
use crate::cmd::recovery::locking::SigningKey;
use crate::context::session::Session;
use crate::error::CliError;
use crate::out::Out;
use crate::out::table::{Cell, Column, Table};
use crate::sentence::role;
use crate::text::clean;

/// What the trust log says about the times in which the portal was trusted.
#[derive(Debug, Default)]
pub(in crate::cmd) struct TrustedTimes {
    /// The audit record from which on it was first trusted; none if it never was.
    from: Option<u64>,
    /// The keys of all admins of those times. A page can have added any of them, also to the charter.
    admins: BTreeSet<PublicKey>,
    /// The recovery keys of those times, which a page may know.
    recovery: BTreeSet<PublicKey>,
}

/// The recovery keys that owners chose last, even if they are not in force yet.
pub(in crate::cmd) fn chosen_recovery(trust: &TrustState) -> Option<&Recovery> {
    trust.recovery(Millis(u64::MAX))
}

impl TrustedTimes {
    /// Replays the trust log.
    ///
    /// # Errors
    /// It is not valid.
    pub(in crate::cmd) fn of(site: &VerifiedSite) -> Result<Self, CliError> {
        let (mut trust, mut times) = (beginning(site)?, Self::default());
        times.note(&trust, 0);
        for entry in site.trust.log() {
            retrace(&mut trust, entry).map_err(invalid)?;
            times.note(&trust, entry.index);
        }
        Ok(times)
    }

    /// Whether the portal was ever trusted.
    pub(in crate::cmd) fn exist(&self) -> bool {
        self.from.is_some()
    }

    /// Whether a page may know one of these recovery keys.
    pub(in crate::cmd) fn may_know(&self, recovery: Option<&Recovery>) -> bool {
        recovery.is_some_and(|recovery| recovery.keys.iter().any(|key| self.recovery.contains(key)))
    }

    fn note(&mut self, trust: &TrustState, record: u64) {
        if trust.trusts_portal() {
            self.from.get_or_insert(record);
            self.recovery.extend(chosen_recovery(trust).iter().flat_map(|recovery| &recovery.keys));
            self.admins.extend(trust.admins().values().flat_map(|admin| admin.keys.keys()));
        }
    }
}

/// The document of what to check.
#[derive(Debug, Serialize)]
pub(in crate::cmd) struct Checklist {
    /// All of them, since a page also wrote the charter.
    keys: Vec<SigningKey>,
    /// The same for the addresses of relays.
    relays: Vec<String>,
    /// What other keys than this computer's have signed since the portal was first trusted, and is still in effect.
    changes: Vec<Row>,
    /// False if audit records are missing.
    complete: bool,
}

impl Checklist {
    /// Reads the audit log.
    ///
    /// # Errors
    /// The site cannot be verified.
    pub(in crate::cmd) async fn of(session: &Session<'_>, times: &TrustedTimes) -> Result<Self, CliError> {
        let site = session.verified_with_history().await?;
        let (reviewer, at_relay) = (session.key.as_ref().map(|key| key.public), session.at_relay());
        let from = times.from.unwrap_or(u64::MAX);
        // A page can also have set up a provider whose logins are its own.
        let (people, _) = logins(session, &site).await.unwrap_or_default();
        let keys = times.admins.iter().copied().chain(people.iter().map(|(person, _)| person.key));
        let keys = keys.filter(|key| Some(*key) != reviewer).collect();
        let scope = Scope { keys, from, keep: Vec::new(), reviewer, at_relay };
        let Report { mut changes, complete, .. } = Report::of(session, &Review::of(&site, &scope)?).await?;
        changes.sort_by_key(|row| row.record);
        let keys = SigningKey::all(site.trust.admins(), |_, admin| role(admin.role).to_owned());
        let relays = site.trust.relays().values().map(|relay| relay.url.clone()).collect();
        Ok(Self { keys, relays, changes, complete })
    }

    /// Whether it has a change after this audit record.
    pub(in crate::cmd) fn has_changes_after(&self, record: u64) -> bool {
        self.changes.iter().any(|row| row.record > record)
    }

    /// The tables, and what to do about an entry that nobody recognizes.
    pub(in crate::cmd) fn text(&self, out: &Out) -> String {
        let cell = |text: &str| Cell::from(clean(text));
        let mut changes = Table::new([Column::new("TIME"), Column::new("BY"), Column::whole("CHANGE", 1)]);
        for row in &self.changes {
            changes.row([out.clock().moment(row.at).as_str(), row.by.as_str(), &row.change].map(cell));
        }
        let changes = if changes.is_empty() { "none\n".to_owned() } else { out.render(&changes) };
        let gap =
            if self.complete { "" } else { "Audit records are missing, so this list may be incomplete.\n" };
        let relays = if self.relays.is_empty() { "none".to_owned() } else { clean(&self.relays.join(", ")) };
        format!(
            "Check that you know each key that can sign:\n{}\nRelays: {relays}\n\n\
             Check that somebody meant each change since the portal was trusted:\n{changes}{gap}\n\
             If not, revoke the key with `qb admin revoke-key ADMIN KEY --compromised`, and run `qb admin revert`.\n",
            out.render(&SigningKey::table(&self.keys))
        )
    }
}
