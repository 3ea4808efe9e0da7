//! Reads the copy of a fleet's log that a site keeps. It is verified like a relay's log, so the site is trusted with nothing
//! more than a relay is.

use std::collections::BTreeSet;
use std::sync::Arc;

use qb_model::fleet::checkpoint::{SignedCheckpoint, Voucher};
use qb_model::fleet::entry::{FleetError, SignedEntry};
use qb_model::fleet::log::FleetLog;
use qb_model::{Digest, Name, PublicKey, SiteId};
use qb_portal::paths;
use qb_portal::view::FleetCopyView;

use crate::client::Client;
use crate::error::Error;
use crate::local::config::Paths;
use crate::local::fleet_log::{Checkpoints, extend};
use crate::local::fleets::FleetConfig;
use crate::text::now;

/// The most pages of a copy: more than a site stores.
const PAGES: usize = 1024;

/// A site's verified copy.
#[derive(Debug)]
pub struct SiteCopy {
    /// The entries in force.
    pub log: FleetLog,
    /// Who has written the entries that neither this computer nor an owner's checkpoint had.
    pub authors: BTreeSet<Name>,
    /// Those of them with a key that has expired since. Only a relay's clock has kept it from backdating an entry.
    pub expired: BTreeSet<Name>,
    archived: Vec<Arc<SignedEntry>>,
    /// Who signed its checkpoint; none if it continues this computer's log, or has every entry.
    basis: Option<Voucher>,
}

impl SiteCopy {
    /// Where a site's copy ends, without its entries. Nothing of that is verified.
    ///
    /// # Errors
    /// The site cannot be reached, has no copy, or refuses the key.
    pub async fn end(client: &Client, site: SiteId) -> Result<FleetCopyView, Error> {
        client.get(&paths::fleet_copy(&site.to_string(), u64::MAX)).await
    }

    /// Reads a site's copy of a fleet's log, and verifies it for the holder of the key `reader`. It must continue the `known` log.
    ///
    /// # Errors
    /// The site cannot be reached, or its copy does not verify.
    pub async fn read(
        client: &Client,
        (site, fleet): (SiteId, Digest),
        known: Option<&FleetLog>,
        reader: &PublicKey,
    ) -> Result<Self, Error> {
        let (mut entries, mut checkpoint, mut next) = (Vec::new(), None, Some(0));
        for _ in 0..PAGES {
            let Some(offset) = next else { break };
            let page: FleetCopyView = client.get(&paths::fleet_copy(&site.to_string(), offset)).await?;
            entries.extend(page.entries);
            (checkpoint, next) = (page.checkpoint, page.next);
        }
        Self::verify(fleet, checkpoint.as_deref(), &entries, known, reader)
            .map_err(|why| Error::refused(format!("Its copy of the fleet's log does not verify: {why}.")))
    }

    /// Whether it lacks entries that follow the known log, or entry 0, because it begins at a later checkpoint.
    pub fn has_gap(&self) -> bool {
        self.basis.is_some()
    }

    fn verify(
        id: Digest,
        checkpoint: Option<&str>,
        envelopes: &[String],
        known: Option<&FleetLog>,
        reader: &PublicKey,
    ) -> Result<Self, FleetError> {
        let entries = envelopes.iter().map(|envelope| SignedEntry::parse(envelope.as_bytes()));
        let entries = entries.collect::<Result<Vec<_>, _>>()?;
        let until = |seq: u64| entries.iter().take_while(|signed| signed.entry().seq <= seq).count();
        let last = entries.last().map_or(0, |signed| signed.entry().seq);
        let has_all_after = |seq: u64| Some((entries.len() - until(seq)) as u64) == last.checked_sub(seq);
        let (mut log, checkpoint) = match (known.filter(|known| has_all_after(known.head().seq)), checkpoint)
        {
            (Some(known), _) => (known.clone(), None),
            (None, None) => (FleetLog::replay(id, envelopes.first())?, None),
            (None, Some(envelope)) => {
                let checkpoint = SignedCheckpoint::parse(envelope.as_bytes())?;
                let log = FleetLog::resume(id, &envelopes[..until(checkpoint.head().seq)])?;
                checkpoint.check_entries(&log)?;
                (log, Some(checkpoint))
            }
        };
        let (first_new, mut archived) = (until(log.head().seq), Vec::new());
        extend(&mut log, &envelopes[first_new..], &mut archived)?;
        if let Some(known) =
            known.filter(|it| !log.may_contain(&it.head()) || !log.contains(&it.people().head()))
        {
            return Err(FleetError::Conflict { head: known.head().seq });
        }
        let basis = checkpoint.map(|it| it.check_signer(log.people(), Some(reader), now())).transpose()?;
        let author = |signed: &SignedEntry| signed.entry().by.clone();
        let expired = entries[first_new..]
            .iter()
            .filter(|signed| log.people().has_expired_signer(signed, now()))
            .map(author)
            .collect();
        Ok(Self { authors: entries[first_new..].iter().map(author).collect(), expired, log, archived, basis })
    }

    /// Makes it this computer's copy, and returns its log.
    ///
    /// # Errors
    /// A file cannot be written.
    pub fn store(self, config: &FleetConfig, paths: &Paths) -> Result<FleetLog, Error> {
        config.archive(paths, &self.archived)?;
        config.save_log(paths, &self.log)?;
        if self.basis.is_some() {
            config.save_checkpoints(paths, &Checkpoints { basis: self.basis, signed: None })?;
        }
        Ok(self.log)
    }
}
