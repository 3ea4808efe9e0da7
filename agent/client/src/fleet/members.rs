//! The machines of a fleet's sites that may get secrets.
//!
//! One voter signs a site's report, and could name any key in it. So members and roles come from the orders in the site's
//! audit chain, as far as a majority of its voters has confirmed it. The report only says how far that chain must reach.

use std::collections::BTreeMap;

use futures::StreamExt as _;
use qb_model::SiteId;
use qb_model::fleet::report::REPORT_STALE_MS;
use qb_model::fleet::summary::SiteInput;
use qb_orders::Site;

use super::FleetSession;
use super::select::{is_fresh, member_report};
use crate::error::Error;
use crate::proof::verified::Need;
use crate::text::now;

/// How many sites are verified at a time.
const PARALLEL: usize = 16;

impl FleetSession {
    async fn verified_site(&self, site: &SiteInput) -> Result<Site, Error> {
        let report = member_report(&self.log, site).filter(|report| is_fresh(report)).ok_or_else(|| {
            Error::refused(format!("It has not reported in the last {} minutes.", REPORT_STALE_MS / 60_000))
        })?;
        let ctx = self.site_context(&site.name).await?;
        let current = ctx.current_site()?;
        let doors = ctx.doors(&current);
        let session = Box::pin(ctx.session_as(current, doors, None)).await?;
        let verified = Box::pin(session.source().load_confirmed(Need::Record(report.index))).await?;
        // An old or partial history could lack the revocation of a machine.
        if let Some(why) = &verified.incomplete {
            return Err(Error::refused(why.clone()));
        }
        if verified.signed_at.is_none_or(|at| now().since(at) > REPORT_STALE_MS) {
            let minutes = REPORT_STALE_MS / 60_000;
            return Err(Error::refused(format!(
                "The relay shows no checkpoint of the last {minutes} minutes."
            )));
        }
        Ok(Site { voters: verified.voters.clone(), ..Site::verified(&verified)? })
    }

    /// Each of these sites as its own log describes it, or why that cannot be verified now. The first call of a computer
    /// reads each site's audit chain, and later ones only the new records.
    pub async fn verified_sites(&self, sites: &[&SiteInput]) -> BTreeMap<SiteId, Result<Site, Error>> {
        let mut all = Vec::new();
        for &site in sites {
            all.push(async move { (site.id, Box::pin(self.verified_site(site)).await) });
        }
        futures::stream::iter(all).buffer_unordered(PARALLEL).collect().await
    }
}
