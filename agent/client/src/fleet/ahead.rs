//! Keeps an order from forking the log of a relay that was restored. A computer that keeps no state notices that only by the
//! reports of the sites.

use qb_model::fleet::summary::SiteInput;

use super::FleetSession;
use super::select::{member_report, site_list};
use crate::error::Error;

impl FleetSession {
    /// The sites whose reports name an entry beyond the end of the log.
    fn ahead<'a>(&self, sites: &'a [SiteInput]) -> Vec<&'a str> {
        let is_ahead = |site: &&SiteInput| {
            let position = member_report(&self.log, site).and_then(|report| report.fleet.as_ref());
            position.is_some_and(|at| at.seq > self.log.head().seq)
        };
        sites.iter().filter(is_ahead).map(|site| site.name.as_str()).collect()
    }

    /// Checks that the relay has every entry that one of these sites has. This session's log stays as it is, so that an entry
    /// which came in the meantime is still checked against the new one.
    ///
    /// # Errors
    /// It lacks some, and `confirmed` is not `FLEET/fork`; or the relay cannot be reached.
    pub async fn check_not_behind(&self, sites: &[SiteInput], confirmed: Option<&str>) -> Result<(), Error> {
        let word = format!("{}/fork", self.config.name);
        if self.ahead(sites).is_empty() || confirmed == Some(&word) {
            return Ok(());
        }
        let ahead = self.ctx.fleet().await?.ahead(sites);
        if ahead.is_empty() {
            return Ok(());
        }
        let text = format!(
            "The relay lacks entries of the fleet log that {} received, so a new order would fork the log. Nothing was signed.",
            site_list(&ahead, false)
        );
        Err(Error::refused(text).remedy(format!(
            "an owner takes them from the sites: qb fleet repair\nif they are lost permanently, repeat the command with --confirm {word}"
        )))
    }
}
