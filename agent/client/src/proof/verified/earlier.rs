//! The earlier values of settings. The signed state holds only the present ones, and the cache those of two weeks, so
//! they are read from the audit archive. They are kept for one session, and never cached.

use std::sync::Arc;

use qb_model::audit::{ChainBreak, ChainFault};
use qb_model::chain::AuditRecord;
use qb_model::limits::ANCHOR_KEEP_MS;
use qb_model::proofs::verified::VerifiedSite;
use qb_portal::paths;
use qb_portal::view::AuditExport;

use super::Snapshot;
use super::load::invalid;
use crate::context::session::Session;
use crate::error::{Error, Exit};
use crate::proof::audit;

impl Session {
    /// Like [`Self::verified`], but from now on with the earlier values of settings as far as the site still has them.
    /// That takes as long as verifying the whole log.
    ///
    /// # Errors
    /// See [`Self::verified`].
    pub async fn verified_with_history(&self) -> Result<Arc<Snapshot>, Error> {
        let site = self.verified().await?;
        if site.incomplete.is_some() || self.history.lock().await.is_some() {
            return Ok(site);
        }
        let path = paths::audit(&self.site.config.id.to_string(), 1, 1);
        let oldest = match self.api.client.get::<AuditExport>(&path).await {
            // A relay of 0.2.0 has no records while the site is offline.
            Err(error) if error.exit == Exit::Unreachable && site.is_from_relay => return Ok(site),
            oldest => oldest?,
        };
        let is_known = |first: &AuditRecord| {
            first.index == 1
                && !first.lacks_body()
                && site.head.log_time.since(first.log_time) <= ANCHOR_KEEP_MS
        };
        if audit::records(&oldest)?.iter().all(is_known) {
            return Ok(site);
        }
        let mut folded = VerifiedSite::new(&self.ctx.charter(&self.site)?);
        if !self.fold_up_to(&mut folded, &site).await? {
            return Ok(site);
        }
        *self.history.lock().await = Some(folded);
        self.refresh_verified().await
    }

    /// Adds the earlier values to a snapshot, if this session has asked for them.
    pub(super) async fn add_history(&self, site: &mut Snapshot) -> Result<(), Error> {
        if let Some(folded) = self.history.lock().await.as_mut() {
            if !self.fold_up_to(folded, site).await? {
                return Err(invalid("the door no longer returns its archived records"));
            }
            site.site.keep_history_of(folded);
        }
        Ok(())
    }

    /// Applies the archived records up to the head of `site`. Returns false if some are gone.
    async fn fold_up_to(&self, folded: &mut VerifiedSite, site: &VerifiedSite) -> Result<bool, Error> {
        while folded.head.index < site.head.index {
            let from = folded.head.index + 1;
            let records = audit::records(&self.api.audit_page(from).await?)?;
            for record in records.iter().take_while(|record| record.index <= site.head.index) {
                match folded.apply(record) {
                    Err(ChainBreak { why: ChainFault::Absent | ChainFault::Gap(_), .. }) => return Ok(false),
                    other => other.map_err(invalid)?,
                }
            }
            if folded.head.index < from {
                return Ok(false);
            }
        }
        if folded.head.hash != site.head.hash {
            return Err(invalid("its archived records do not lead to the verified head"));
        }
        Ok(true)
    }
}
