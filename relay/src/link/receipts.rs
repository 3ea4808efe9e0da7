//! Receipts that nodes of a site sign for intents.

use std::sync::Arc;

use qb_link::NextRecord;
use qb_model::statement::{Receipt, SignedBytes};

use crate::clock::now;
use crate::limits::RECEIPTS_SITE;
use crate::outbox::receipt::{outcome_of, read_receipt};
use crate::outbox::undelivered;
use crate::relay::Relay;
use crate::signed_copies;
use crate::site::{Incident, LiveSite};
use crate::store::{NewReceipt, PutReceipt, StoreError};

/// Stores a verified receipt, and its record if that continues the copy of the audit. The first final outcome stands; a
/// different one raises an alert.
pub(crate) async fn store_receipt(
    relay: &Arc<Relay>,
    site: &Arc<LiveSite>,
    (receipt, signed): (&Receipt, &SignedBytes),
    record: Option<NextRecord>,
) -> Result<(), StoreError> {
    let digest = receipt.intent;
    let record = record.and_then(|record| signed_copies::record_of(receipt, record));
    let new =
        NewReceipt { digest, signed: signed.to_bytes(), is_final: outcome_of(receipt).0.is_final(), record };
    let record_bytes = match relay.store.put_receipt(site.id(), new, (now(), RECEIPTS_SITE)).await? {
        PutReceipt::Stored { record_bytes } => record_bytes,
        PutReceipt::Held(held) => {
            if read_receipt(Some(&held)).is_some_and(|held| outcome_of(&held) != outcome_of(receipt)) {
                site.incidents.add(Incident::SplitView(digest), now());
                site.notify_changed();
            }
            return Ok(());
        }
    };
    undelivered::note_rejection(&relay.store, site, receipt, now()).await?;
    relay.counters.lock().receipts += 1;
    tracing::debug!(site = %site.name, intent = %digest, node = %receipt.node, "stored a receipt");
    site.outbox_changed();
    signed_copies::limit_size(&relay.store, site, record_bytes).await
}
