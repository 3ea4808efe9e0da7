//! The files of a fleet's archive: which there are, what is in them, and how the relay takes one back.
//!
//! A file has [`RUN`] entries, one on each line, or the parts of an order that has not expired. Both are compressed. Parts have
//! the values of all sites, so they are then sealed to a relay's key. A SHA-256 follows, which the site checks.

use std::ops::Range;

use anyhow::{Context as _, Result, anyhow, ensure};
use qb_link::fleet_archive::{FILE_BYTES, FileName, NAMES};
use qb_model::action::FleetHead;
use qb_model::fleet::entry::SignedEntry;
use qb_model::limits::{FLEET_ORDER_MS, ISSUED_AHEAD_MS};
use qb_model::{Millis, PublicKey};
use qb_portal::view::Problem;
use sha2::{Digest as _, Sha256};
use tokio::task::spawn_blocking;

use super::LiveFleet;
use crate::clock::now;
use crate::door::{fleet_archive, fleet_entries};
use crate::relay::Relay;

/// Entries in a file. The newest 128 are never archived, so every archived entry is in a complete run.
const RUN: u64 = 64;
/// The level of zstd.
const LEVEL: i32 = 3;

/// The numbers of the run that has this entry.
fn run_of(seq: u64) -> Range<u64> {
    let first = seq - seq % RUN;
    first..first + RUN
}

fn purpose(order: &FleetHead) -> Vec<u8> {
    format!("parts of fleet order {}", order.digest).into_bytes()
}

/// The files of a stretch of the log.
#[derive(Default)]
pub(super) struct Listing {
    /// Each with whether the relay has its content.
    pub(super) files: Vec<(FileName, bool)>,
    /// The number of the first entry after that stretch.
    pub(super) end: u64,
}

/// Reads and writes the files of one fleet.
#[derive(Clone, Copy)]
pub(super) struct Files<'a> {
    pub(super) relay: &'a Relay,
    pub(super) fleet: &'a LiveFleet,
}

impl Files<'_> {
    async fn entries(self, numbers: Range<u64>) -> Result<Vec<SignedEntry>> {
        Ok(self.fleet.archived(&self.relay.store, numbers.collect()).await?)
    }

    async fn entry(self, seq: u64) -> Result<Option<SignedEntry>> {
        Ok(self.entries(seq..seq + 1).await?.pop())
    }

    /// The next files from entry `from` on, with the parts sealed to each of the `relays`. The relay has every entry from
    /// `complete_from` on.
    pub(super) async fn list(self, from: u64, complete_from: u64, relays: &[PublicKey]) -> Result<Listing> {
        let (length, now) = (self.fleet.log().head().seq + 1, Millis(now()));
        let mut listing = Listing { files: Vec::new(), end: from };
        while listing.end < length && listing.files.len() < NAMES / 4 {
            let run = run_of(listing.end);
            let numbers = listing.end..run.end.min(length);
            listing.end = numbers.end;
            let last = self.entry(numbers.end - 1).await?;
            if numbers.end == run.end && run.start >= complete_from {
                listing.files.extend(last.as_ref().map(|last| (FileName::Entries(last.head()), true)));
            }
            // The orders before such an entry have expired, too, so they need not be read.
            let is_old =
                |last: &SignedEntry| now.since(last.entry().issued_ms) > FLEET_ORDER_MS + 2 * ISSUED_AHEAD_MS;
            if last.as_ref().is_some_and(is_old) {
                continue;
            }
            for signed in self.entries(numbers).await? {
                let Some(order) = signed.order().filter(|order| order.expires_ms > now) else { continue };
                let Some(root) = order.parts else { continue };
                let is_here = self.relay.store.has_parts(self.fleet.id, root).await?;
                let name = |key: &PublicKey| FileName::Parts {
                    order: signed.head(),
                    sealed_to: *key,
                    expires: order.expires_ms,
                };
                let useful = relays.iter().filter(|key| is_here || **key == self.relay.public);
                listing.files.extend(useful.map(|key| (name(key), is_here)));
            }
        }
        Ok(listing)
    }

    /// The file with the entry before `complete_from`; none if that is 0.
    pub(super) async fn before(self, complete_from: u64) -> Result<Option<FileName>> {
        let Some(missing) = complete_from.checked_sub(1) else { return Ok(None) };
        let seq = run_of(missing).end - 1;
        let digest = match seq == missing {
            true => self.entry(complete_from).await?.map(|next| next.entry().parent),
            false => self.entry(seq).await?.map(|last| last.digest()),
        };
        Ok(digest.map(|digest| FileName::Entries(FleetHead { seq, digest })))
    }

    /// The content of a file.
    ///
    /// # Errors
    /// The database fails, or no longer has it.
    pub(super) async fn read(self, name: FileName) -> Result<Vec<u8>> {
        let plain = match name {
            FileName::Entries(last) => {
                let stored = self.relay.store.fleet_entries(self.fleet.id, run_of(last.seq), RUN).await?;
                ensure!(stored.len() as u64 == RUN, "the database lacks entries before entry {}", last.seq);
                Vec::from_iter(stored.into_iter().map(|(_, envelope)| envelope)).join(&b'\n')
            }
            FileName::Parts { order, .. } => {
                let root = self.entry(order.seq).await?.and_then(|signed| signed.order()?.parts);
                let lacking = || format!("the database lacks the parts of order {}", order.seq);
                self.relay
                    .store
                    .parts(self.fleet.id, root.with_context(lacking)?)
                    .await?
                    .with_context(lacking)?
            }
        };
        let pack = move || {
            let packed = zstd::bulk::compress(&plain, LEVEL)?;
            let mut file = match name {
                FileName::Entries(_) => packed,
                FileName::Parts { order, sealed_to, .. } => {
                    qb_backup::seal_bytes(sealed_to, &packed, &purpose(&order))?
                }
            };
            file.extend(Sha256::digest(&file));
            Ok(file)
        };
        spawn_blocking(pack).await?
    }

    /// Verifies a file that a site has sent, and stores what the relay lacks of it.
    ///
    /// # Errors
    /// It does not fit the log, the fleet's quota is used up, or the database fails.
    pub(super) async fn take(self, name: FileName, bytes: Vec<u8>) -> Result<()> {
        let seed = self.relay.seed;
        let unpack = move || -> Result<String> {
            let (bytes, _) = bytes.split_last_chunk::<32>().context("it is too short")?;
            let unzip = |packed: &[u8]| zstd::bulk::decompress(packed, FILE_BYTES as usize);
            Ok(String::from_utf8(match name {
                FileName::Entries(_) => unzip(bytes)?,
                FileName::Parts { order, .. } => unzip(
                    &qb_backup::open_bytes(&seed, bytes, &purpose(&order))
                        .context("it cannot be decrypted")?,
                )?,
            })?)
        };
        let (text, refused) = (spawn_blocking(unpack).await??, |problem: Problem| anyhow!(problem.detail));
        match name {
            FileName::Entries(last) => {
                let lines = text.lines().take(RUN as usize).map(str::to_owned).collect();
                let from =
                    fleet_archive::add_entries(self.relay, self.fleet, lines).await.map_err(refused)?;
                ensure!(from <= run_of(last.seq).start, "its entries do not lead to entry {from}");
                Ok(())
            }
            FileName::Parts { order, .. } => {
                let signed = self.entry(order.seq).await?.context("the database no longer has its order")?;
                fleet_entries::add_parts(self.relay, self.fleet, &signed, text).await.map_err(refused)
            }
        }
    }
}
