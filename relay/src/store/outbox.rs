//! The outbox: intents that have to be delivered. Every query that returns one names org and site.

use std::collections::{BTreeMap, BTreeSet};

use qb_model::limits::{ISSUED_AHEAD_MS, LIFETIME_MANY_MS};
use qb_model::{Digest, IntentId, NodeId, SiteId};

use super::recent::{Due, ENVELOPE_BYTES, Item};
use super::signed_copies::{NewRecord, append};
use super::sql::{Db, Row, values};
use super::{Store, StoreError};
use crate::scope::Scope;

/// A new intent for the outbox.
pub(crate) struct NewItem {
    pub(crate) digest: Digest,
    pub(crate) label: IntentId,
    pub(crate) envelope: Vec<u8>,
    pub(crate) queued: u64,
    pub(crate) expires: u64,
}

/// A verified receipt.
pub(crate) struct NewReceipt {
    pub(crate) digest: Digest,
    pub(crate) signed: Vec<u8>,
    pub(crate) is_final: bool,
    pub(crate) record: Option<NewRecord>,
}

/// What became of a receipt.
pub(crate) enum PutReceipt {
    /// It was stored, and so many bytes of its record.
    Stored { record_bytes: usize },
    /// This final receipt was there before.
    Held(Vec<u8>),
}

/// The columns of an [`Item`].
const ITEM: &str =
    "SELECT o.digest, o.envelope, o.queued_ms, o.expires_ms, o.gateway, o.handed_ms, o.said, r.receipt
    FROM outbox o LEFT JOIN receipts r ON r.site = o.site AND r.digest = o.digest
    WHERE o.org = ?1 AND o.site = ?2";

/// Which rows of `outbox o` wait for a receipt at the time `?1`.
const WAITING: &str = "o.is_done = 0 AND o.expires_ms > ?1
    AND NOT EXISTS (SELECT 1 FROM receipts r WHERE r.site = o.site AND r.digest = o.digest)";

/// Milliseconds within which every intent expires, except a revocation that is valid until it is delivered.
const LONGEST_MS: u64 = LIFETIME_MANY_MS + ISSUED_AHEAD_MS;

fn item(row: &Row) -> Result<Item, StoreError> {
    Ok(Item {
        digest: Digest(row.id(0)?),
        envelope: row.bytes(1)?,
        queued: row.number(2)?,
        expires: row.number(3)?,
        handed: row.optional(4, Row::id)?.map(NodeId).zip(row.optional(5, Row::number)?),
        last_result: row.optional(6, Row::text)?,
        receipt: row.optional(7, Row::bytes)?,
    })
}

/// The sites that have an intent that is not done.
pub(super) fn open_sites(db: &mut Db<'_>) -> Result<Vec<SiteId>, StoreError> {
    db.all("SELECT DISTINCT site FROM outbox WHERE is_done = 0", &[], |row| row.site(0))
}

impl Store {
    /// Adds an intent. False if it exists already, none if `most` intents wait.
    pub(crate) async fn queue(
        &self,
        scope: &Scope,
        new: NewItem,
        most: usize,
    ) -> Result<Option<bool>, StoreError> {
        let ((org, site), scope) = (scope.parts(), scope.clone());
        let (digest, queued, expires) = (new.digest, new.queued, new.expires);
        let small = (new.envelope.len() <= ENVELOPE_BYTES).then(|| new.envelope.clone());
        let add = move |db: &mut Db<'_>| {
            let others =
                "SELECT (SELECT count(*) FROM outbox WHERE site = ?1 AND is_done = 0 AND expires_ms >= 0)
                          + (SELECT count(*) FROM receipts WHERE site = ?1 AND digest = ?2)";
            let is_alone = most > 0 && db.count(others, values![site, digest])? == 0;
            if !is_alone {
                let known = "SELECT 1 FROM outbox WHERE org = ?1 AND site = ?2 AND digest = ?3";
                if db.first(known, values![&org, site, digest])?.is_some() {
                    return Ok((Some(false), false));
                }
                let waiting =
                    format!("SELECT count(*) FROM outbox o WHERE {WAITING} AND org = ?2 AND site = ?3");
                if db.count(&waiting, values![queued, &org, site])? >= most as u64 {
                    return Ok((None, false));
                }
            }
            let added = db.execute(
                "INSERT INTO outbox (org, site, digest, label, envelope, queued_ms, expires_ms, is_done)
                 VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7,
                     (SELECT count(*) FROM receipts WHERE site = ?2 AND digest = ?3 AND is_final = 1)) ON CONFLICT DO NOTHING",
                values![
                    &org,
                    site,
                    new.digest,
                    new.label.to_string(),
                    &new.envelope,
                    new.queued,
                    new.expires
                ],
            )?;
            Ok((Some(added > 0), is_alone))
        };
        let added = self.write_and_note(add, move |recent, added| match (added, small) {
            (Some((Some(true), true)), Some(envelope)) => {
                let item = Item {
                    digest,
                    envelope,
                    queued,
                    expires,
                    handed: None,
                    last_result: None,
                    receipt: None,
                };
                recent.queued_alone(scope, item);
            }
            (Some((Some(false) | None, _)), _) => {}
            _ => recent.forget(site),
        });
        Ok(added.await?.0)
    }

    /// Runs a write after which nothing is known of a site's outbox without a query.
    async fn change_outbox(
        &self,
        site: SiteId,
        work: impl Fn(&mut Db<'_>) -> Result<(), StoreError> + Send + 'static,
    ) -> Result<(), StoreError> {
        self.write_and_note(work, move |recent, _| recent.forget(site)).await
    }

    /// Replaces a pending intent with one that has more signatures, so that it is delivered again.
    pub(crate) async fn approve(
        &self,
        scope: &Scope,
        digest: Digest,
        envelope: Vec<u8>,
    ) -> Result<(), StoreError> {
        let (org, site) = scope.parts();
        self.change_outbox(site, move |db| {
            db.execute(
                "DELETE FROM receipts WHERE site = ?1 AND digest = ?2 AND is_final = 0",
                values![site, digest],
            )?;
            let sql = "UPDATE outbox SET envelope = ?4, gateway = NULL, handed_ms = NULL, said = NULL
                       WHERE org = ?1 AND site = ?2 AND digest = ?3";
            db.execute(sql, values![&org, site, digest, &envelope]).map(drop)
        })
        .await
    }

    /// The intents without a final receipt that have not expired, oldest first.
    pub(crate) async fn due(&self, scope: &Scope, now: u64) -> Result<Vec<Due>, StoreError> {
        if let Some(due) = self.recall(|recent| recent.due(scope, now)) {
            return Ok(due);
        }
        let (org, site) = scope.parts();
        let sql = "SELECT o.digest, r.digest IS NOT NULL, length(o.envelope) FROM outbox o
                   LEFT JOIN receipts r ON r.site = o.site AND r.digest = o.digest
                   WHERE o.org = ?1 AND o.site = ?2 AND o.is_done = 0 AND o.expires_ms > ?3 AND coalesce(r.is_final, 0) = 0
                   ORDER BY o.queued_ms, o.digest";
        let due = |row: &Row| {
            Ok(Due { digest: Digest(row.id(0)?), waits: row.number(1)? == 1, bytes: row.number(2)? })
        };
        self.read(move |db| db.all(sql, values![&org, site, now], due)).await
    }

    /// The number of intents without a receipt that have not expired, for each site that has any.
    pub(crate) async fn waiting(&self, now: u64) -> Result<BTreeMap<SiteId, u64>, StoreError> {
        let sql = format!("SELECT site, count(*) FROM outbox o WHERE {WAITING} GROUP BY site");
        let counts =
            self.read(move |db| db.all(&sql, values![now], |row| Ok((row.site(0)?, row.number(1)?))));
        Ok(counts.await?.into_iter().collect())
    }

    /// The envelopes of the waiting intents that came after the first `quota`.
    pub(crate) async fn beyond_quota(
        &self,
        scope: &Scope,
        now: u64,
        quota: usize,
    ) -> Result<Vec<Vec<u8>>, StoreError> {
        let (org, site) = scope.parts();
        let sql = format!(
            "SELECT o.envelope FROM outbox o WHERE {WAITING} AND org = ?2 AND site = ?3
             ORDER BY o.queued_ms LIMIT 4096 OFFSET ?4"
        );
        self.read(move |db| db.all(&sql, values![now, &org, site, quota], |row| row.bytes(0))).await
    }

    /// Revocations that are valid until they are delivered and still wait, then intents that expired and are not done.
    pub(crate) async fn overdue(
        &self,
        scope: &Scope,
        now: u64,
        most: usize,
    ) -> Result<Vec<Item>, StoreError> {
        let is_in_time = |item: &Item| item.expires > now && item.expires <= item.queued + LONGEST_MS;
        if self.recall(|recent| Some(recent.open(scope)?.is_none_or(is_in_time))) == Some(true) {
            return Ok(Vec::new());
        }
        let (org, site) = scope.parts();
        // Without a bound on the time, SQLite reads all intents of the site instead of the index of the open ones.
        let sql = format!(
            "{ITEM} AND o.is_done = 0 AND o.expires_ms >= 0
             AND (o.expires_ms <= ?3 OR o.expires_ms > o.queued_ms + {LONGEST_MS})
             ORDER BY o.expires_ms <= ?3, o.queued_ms LIMIT {most}"
        );
        self.read(move |db| db.all(&sql, values![&org, site, now], item)).await
    }

    /// The sites that have an intent that is not done, whether it has expired or not.
    pub(crate) async fn sites_with_open_intents(&self) -> Result<BTreeSet<SiteId>, StoreError> {
        Ok(self.read(open_sites).await?.into_iter().collect())
    }

    /// Marks an intent as expired without success, so that it is not delivered again and raises an alert.
    pub(crate) async fn expire(&self, scope: &Scope, digest: Digest, now: u64) -> Result<(), StoreError> {
        let (org, site) = scope.parts();
        let sql =
            "UPDATE outbox SET is_done = 0, expires_ms = ?4 WHERE org = ?1 AND site = ?2 AND digest = ?3";
        self.change_outbox(site, move |db| db.execute(sql, values![&org, site, digest, now]).map(drop)).await
    }

    /// Marks an intent as done, which ends its alert.
    pub(crate) async fn close(&self, scope: &Scope, digest: Digest) -> Result<(), StoreError> {
        let (org, site) = scope.parts();
        let sql = "UPDATE outbox SET is_done = 1 WHERE org = ?1 AND site = ?2 AND digest = ?3";
        self.change_outbox(site, move |db| db.execute(sql, values![&org, site, digest]).map(drop)).await
    }

    /// An intent by its digest.
    pub(crate) async fn item(&self, scope: &Scope, digest: Digest) -> Result<Option<Item>, StoreError> {
        if let Some(item) = self.recall(|recent| recent.item(scope, digest).cloned()) {
            return Ok(Some(item));
        }
        let ((org, site), sql) = (scope.parts(), format!("{ITEM} AND o.digest = ?3"));
        self.read(move |db| Ok(db.all(&sql, values![&org, site, digest], item)?.pop())).await
    }

    /// The latest intent with a label.
    pub(crate) async fn labelled(&self, scope: &Scope, label: &IntentId) -> Result<Option<Item>, StoreError> {
        let ((org, site), label) = (scope.parts(), label.to_string());
        let sql = format!("{ITEM} AND o.label = ?3 ORDER BY o.queued_ms DESC LIMIT 1");
        self.read(move |db| Ok(db.all(&sql, values![&org, site, label.as_str()], item)?.pop())).await
    }

    /// The latest intents, newest first.
    pub(crate) async fn latest(&self, scope: &Scope, most: usize) -> Result<Vec<Item>, StoreError> {
        let ((org, site), sql) = (scope.parts(), format!("{ITEM} ORDER BY o.queued_ms DESC LIMIT ?3"));
        self.read(move |db| db.all(&sql, values![&org, site, most], item)).await
    }

    /// Stores the result of a delivery, unless the intent is known to have a final receipt, which says more.
    pub(crate) async fn handed(
        &self,
        scope: &Scope,
        digest: Digest,
        taken: Option<(NodeId, u64)>,
        last_result: Option<String>,
    ) -> Result<(), StoreError> {
        if self.recall(|recent| Some(recent.item(scope, digest)?.receipt.is_some())) == Some(true) {
            return Ok(());
        }
        let ((org, site), scope, result) = (scope.parts(), scope.clone(), last_result.clone());
        let (gateway, at) = taken.map(|(node, at)| (node.0, at)).unzip();
        let sql = "UPDATE outbox SET gateway = coalesce(?4, gateway), handed_ms = coalesce(?5, handed_ms), said = ?6
                   WHERE org = ?1 AND site = ?2 AND digest = ?3";
        let put = move |db: &mut Db<'_>| {
            db.execute(sql, values![&org, site, digest, gateway, at, last_result.as_deref()]).map(drop)
        };
        self.write_and_note(put, move |recent, stored| match stored {
            Some(()) => recent.handed(&scope, digest, taken, result),
            None => recent.forget(site),
        })
        .await
    }

    /// The receipt of an intent.
    pub(crate) async fn receipt(&self, site: SiteId, digest: Digest) -> Result<Option<Vec<u8>>, StoreError> {
        let sql = "SELECT receipt FROM receipts WHERE site = ?1 AND digest = ?2";
        self.read(move |db| Ok(db.all(sql, values![site, digest], |row| row.bytes(0))?.pop())).await
    }

    /// Stores a receipt, unless a final one is stored. Keeps about the newest `most` receipts.
    pub(crate) async fn put_receipt(
        &self,
        site: SiteId,
        new: NewReceipt,
        (now, most): (u64, usize),
    ) -> Result<PutReceipt, StoreError> {
        let (digest, is_final, signed) = (new.digest, new.is_final, new.signed.clone());
        let number = new.record.as_ref().map(|record| record.number);
        let put = move |db: &mut Db<'_>| {
            let stored = db.execute(
                "INSERT INTO receipts (site, digest, receipt, at_ms, is_final) VALUES (?1, ?2, ?3, ?4, ?5)
                 ON CONFLICT (site, digest) DO UPDATE SET receipt = ?3, at_ms = ?4, is_final = ?5 WHERE receipts.is_final = 0",
                values![site, digest, &new.signed, now, is_final],
            )?;
            if stored == 0 {
                let sql = "SELECT receipt FROM receipts WHERE site = ?1 AND digest = ?2";
                let held = db.all(sql, values![site, digest], |row| row.bytes(0))?.pop();
                return Ok(PutReceipt::Held(held.unwrap_or_default()));
            }
            if is_final {
                let sql =
                    "UPDATE outbox SET is_done = 1 WHERE site = ?1 AND digest = ?2 AND expires_ms <= ?3";
                // Setting the time rewrites an index, so that is done only for the few that would expire too late.
                if db.execute(sql, values![site, digest, now + LONGEST_MS])? == 0 {
                    let sql =
                        "UPDATE outbox SET is_done = 1, expires_ms = ?3 WHERE site = ?1 AND digest = ?2";
                    db.execute(sql, values![site, digest, now + LONGEST_MS])?;
                }
            }
            // Finding the oldest means counting all: one time in 64 is enough.
            if now % 64 == u64::from(digest.0[0] % 64) {
                let sql = "DELETE FROM receipts WHERE site = ?1
                           AND at_ms < (SELECT at_ms FROM receipts WHERE site = ?1 ORDER BY at_ms DESC LIMIT 1 OFFSET ?2)";
                db.execute(sql, values![site, most])?;
            }
            let record_bytes = new.record.as_ref().map_or(Ok(0), |record| append(db, site, record))?;
            Ok(PutReceipt::Stored { record_bytes })
        };
        self.write_and_note(put, move |recent, put| match put {
            Some(PutReceipt::Held(_)) => {}
            Some(PutReceipt::Stored { record_bytes }) if is_final => {
                recent.done(site, digest, (signed, now + LONGEST_MS), number.filter(|_| *record_bytes > 0));
            }
            _ => recent.forget(site),
        })
        .await
    }

    /// Whether it is known without a query that this audit record was stored with its receipt.
    pub(crate) fn came_with_receipt(&self, site: SiteId, record: u64) -> bool {
        self.recall(|recent| Some(recent.has_record(site, record))) == Some(true)
    }

    /// Whether it is known without a query that this intent, and no other of its site, is not done.
    pub(crate) fn is_only_open(&self, scope: &Scope, digest: Digest) -> bool {
        self.recall(|recent| Some(recent.open(scope)??.digest)) == Some(digest)
    }

    /// Deletes intents that expired before a time.
    pub(crate) async fn forget_intents(&self, before: u64) -> Result<(), StoreError> {
        let delete = move |db: &mut Db<'_>| {
            db.execute("DELETE FROM outbox WHERE expires_ms < ?1", values![before]).map(drop)
        };
        self.write_and_note(delete, move |recent, _| recent.forget_expired(before)).await
    }
}
