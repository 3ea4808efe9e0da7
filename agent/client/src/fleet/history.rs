//! Reads archived entries of a fleet's log from the relay. The chain of digests proves them, from the newest backwards.

use qb_model::Millis;
use qb_model::fleet::entry::{FleetError, SignedEntry};
use qb_model::fleet::log::FleetLog;
use qb_model::fleet::report::{OrderProgress, SiteReport};
use qb_portal::fleet_move::log_until;
use qb_portal::paths;
use qb_portal::view::FleetLogView;

use super::{FleetSession, ORDER_LIFE_MS};
use crate::error::Error;
use crate::local::fleet_archive::Archive;
use crate::text::now;

/// How many entries back one step goes, if only a time says where to stop, or the entries go to a file.
const STEP: u64 = 512;

/// The number of the oldest order that a site may not have finished.
fn oldest_open(report: Option<&SiteReport>) -> u64 {
    let Some(position) = report.and_then(|report| report.fleet.as_ref()) else { return 0 };
    let open =
        position.orders.iter().filter(|it| !matches!(it.state, OrderProgress::Done | OrderProgress::Skipped));
    open.map(|order| order.seq).fold(position.seq.saturating_add(1), u64::min)
}

impl FleetSession {
    fn unverified_archive(&self, why: &FleetError) -> Error {
        Error::refused(format!("The archive of fleet {} does not verify: {why}.", self.config.name))
            .remedy("tell the relay's operator")
    }

    /// `log` with the archived entries from number `from` on, or from about the time `since` on if that is later. If the
    /// relay lacks some, the observer is told, and the result has those after them.
    ///
    /// # Errors
    /// The relay cannot be reached, or an entry does not verify.
    pub async fn with_history(&self, log: &FleetLog, from: u64, since: Millis) -> Result<FleetLog, Error> {
        let unverified = |why| self.unverified_archive(&why);
        let (mut oldest, mut archived) = (log.complete_from(), Vec::new());
        let mut time = log.get(oldest).map(|signed| signed.entry().issued_ms);
        while oldest > from && time >= Some(since) {
            let first = if since == Millis(0) { from } else { oldest.saturating_sub(STEP).max(from) };
            let (mut next, count) = (first, archived.len());
            while next < oldest {
                let page: FleetLogView =
                    self.client.get(&paths::fleet_log(&self.config.id.to_string(), next)).await?;
                let asked = next;
                for entry in &page.entries {
                    let signed = SignedEntry::parse(entry.as_bytes()).map_err(unverified)?;
                    if (next..oldest).contains(&signed.entry().seq) {
                        next = signed.entry().seq + 1;
                        archived.push(signed);
                    }
                }
                if next == asked {
                    break;
                }
            }
            (oldest, time) = (first, archived.get(count).map(|signed| signed.entry().issued_ms));
        }
        let log = log.with_history(&archived).map_err(unverified)?;
        if log.complete_from() > oldest {
            self.ctx.observer.notice(&format!(
                "The relay does not have all entries of the fleet's log before entry {}, as after a repair from a computer that lacked them.",
                log.complete_from()
            ));
        }
        Ok(log)
    }

    /// The log with every order that sites with these reports may still carry out, even if later ones replace it.
    ///
    /// # Errors
    /// See [`Self::with_history`].
    pub async fn with_open_orders(&self, reports: &[Option<&SiteReport>]) -> Result<FleetLog, Error> {
        let from = reports.iter().map(|report| oldest_open(*report)).min().unwrap_or(u64::MAX);
        self.with_history(&self.log, from, Millis(now().0.saturating_sub(ORDER_LIFE_MS))).await
    }

    /// Adds the archived entries from number `from` on to this session's log.
    ///
    /// # Errors
    /// See [`Self::with_history`].
    pub async fn read_history(&mut self, from: u64) -> Result<(), Error> {
        self.log = self.with_history(&self.log, from, Millis(0)).await?;
        Ok(())
    }

    /// Adds what this computer's archive lacks from the relay's, one verified step at a time, and opens it. After an
    /// interruption it continues where it has stopped.
    ///
    /// # Errors
    /// See [`Self::with_history`]; or the archive cannot be read or written.
    pub async fn fetch_archive(&self) -> Result<Archive, Error> {
        let known = self.config.open_archive(&self.ctx.paths, &self.log)?;
        if known.complete_from() == 0 {
            return Ok(known);
        }
        let mut next = Some(known.get(known.complete_from())?);
        while let Some(last) = next {
            let (end, from) = (last.entry().seq, last.entry().seq.saturating_sub(STEP));
            let base = log_until(&self.log, &last).map_err(|why| self.unverified_archive(&why))?;
            let step = self.with_history(&base, from, Millis(0)).await?;
            let is_new = |seq: u64| seq < end && self.log.is_archived(seq);
            let new = step.entries().iter().filter(|signed| is_new(signed.entry().seq));
            self.config.archive(&self.ctx.paths, &Vec::from_iter(new.cloned()))?;
            let oldest = step.complete_from();
            next = step.get(oldest).filter(|_| (1..=from).contains(&oldest)).cloned();
        }
        self.config.open_archive(&self.ctx.paths, &self.log)
    }

    /// All entries that this computer or the relay has. If those are all, the copy no longer rests on a checkpoint.
    ///
    /// # Errors
    /// See [`Self::with_history`]; or the copy cannot be read or written.
    pub async fn whole_log(&mut self) -> Result<FleetLog, Error> {
        let known = self.config.with_archive(&self.ctx.paths, &self.log)?;
        let whole = self.with_history(&known, 0, Millis(0)).await?;
        if whole.complete_from() > 0 || self.config.load_checkpoints(&self.ctx.paths)?.basis.is_none() {
            return Ok(whole);
        }
        let own = self.config.replace_log(&self.ctx.paths, &whole)?;
        let hidden = own.entries().iter().find(|signed| !self.log.contains(&signed.head()));
        if let Some(hidden) = hidden {
            self.ctx.observer.notice(&format!(
                "The checkpoint from which this computer began left out entry {}, which is in force. Its signer's key and the relay may both be compromised. This computer's copy is complete now.",
                hidden.entry().seq
            ));
        }
        self.log = own;
        self.maintain_checkpoint().await.map(|()| whole)
    }
}
