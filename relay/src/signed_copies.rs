//! Keeps copies of a site's audit records and bundle manifests. Clients build their intents from these signed documents, so
//! they need them while the site is offline, too. The clients verify them; the relay only stores them.

use std::time::Duration;

use qb_link::NextRecord;
use qb_link::limits::RECORD_BYTES;
use qb_model::statement::Receipt;
use qb_portal::limits::AUDIT_RECORDS;
use qb_portal::view::{AuditExport, AuditView, BundleView, Head, ManifestView};
use qb_portal::{Answer, paths};

use crate::limits::{ANSWER_BYTES, ASK_LONG, AUDIT_COPY_BYTES, AUDIT_COPY_PAGES};
use crate::link::request::{self, LinkRequest, fetch_audit, is_unavailable};
use crate::site::LiveSite;
use crate::site::views::ViewKind;
use crate::store::{NewRecord, Store, StoreError};

/// How long the outcome of an intent waits for the copy of its record.
const COPY_WAIT: Duration = Duration::from_secs(2);

/// Updates the copies of one site.
#[derive(Default)]
pub(crate) struct Copier {
    /// The bundles whose manifests are stored.
    bundles: Option<Vec<BundleView>>,
    state: crate::state_copy::StateCopier,
}

impl Copier {
    /// Fetches what is new. Call it after the views were read. What fails is tried again at the next call.
    pub(crate) async fn refresh(&mut self, store: &Store, site: &LiveSite) {
        let head = site.views.get::<Head>(ViewKind::Head).map_or(u64::MAX, |(head, _)| head.index);
        let audit = copy_audit(store, site, head).await;
        let manifests = self.copy_manifests(store, site).await;
        let results = [audit, manifests, Box::pin(self.state.refresh(store, site)).await];
        for problem in results.into_iter().filter_map(Result::err) {
            tracing::debug!(site = %site.name, "cannot copy the site's signed documents: {}", problem.detail);
        }
    }

    async fn copy_manifests(&mut self, store: &Store, site: &LiveSite) -> Answer<()> {
        let bundles = site.views.get::<Vec<BundleView>>(ViewKind::Bundles).map(|(bundles, _)| bundles);
        if bundles != self.bundles {
            let all = fetch_manifests(site).await?;
            store.put_manifests(site.id(), &all).await?;
            // A member that holds one may have been too slow to answer.
            self.bundles =
                bundles.filter(|listed| listed.iter().all(|b| all.iter().any(|m| m.digest == b.digest)));
        }
        Ok(())
    }
}

/// The record that came with a receipt, if it is valid and the one that the receipt names.
pub(crate) fn record_of(receipt: &Receipt, NextRecord { previous, json }: NextRecord) -> Option<NewRecord> {
    let view: AuditView = serde_json::from_slice(&json).ok().filter(|_| json.len() <= RECORD_BYTES)?;
    let is_named = (view.number, view.head) == (receipt.index, receipt.head);
    is_named.then_some(NewRecord { number: view.number, previous, json })
}

/// Copies the audit up to a record before a client learns of it, so that the client can build on its own change even if
/// the site goes offline at once. A failure is only logged: the client must still get its outcome.
pub(crate) async fn copy_through(store: &Store, site: &LiveSite, record: u64) {
    if store.came_with_receipt(site.id(), record) {
        return;
    }
    let copy = async {
        let _copying = site.views.copying.lock().await;
        let last = store.last_audit_record(site.id(), u64::MAX).await?;
        let is_copied = match &last {
            Some(last) if last.number > record => {
                store.last_audit_record(site.id(), record).await?.is_some_and(|found| found.number == record)
            }
            last => last.as_ref().is_some_and(|last| last.number == record),
        };
        let is_empty = last.is_none();
        if is_copied { Ok(()) } else { copy_after(store, site, last, is_empty).await }
    };
    if !matches!(tokio::time::timeout(COPY_WAIT, Box::pin(copy)).await, Ok(Ok(()))) {
        tracing::debug!(site = %site.name, record, "the audit record of an outcome is not copied yet");
    }
}

/// Continues from the last copied record whose number is at most `known`.
async fn copy_audit(store: &Store, site: &LiveSite, known: u64) -> Answer<()> {
    let _copying = site.views.copying.lock().await;
    // A restored site can have fewer records than the copy.
    let last = store.last_audit_record(site.id(), known).await?;
    let is_empty = last.is_none() && store.last_audit_record(site.id(), u64::MAX).await?.is_none();
    copy_after(store, site, last, is_empty).await
}

/// Continues from `last`, or begins anew. A copy that `is_empty` is not cleared first: another instance may be filling it
/// at the same time.
async fn copy_after(
    store: &Store,
    site: &LiveSite,
    mut last: Option<AuditView>,
    is_empty: bool,
) -> Answer<()> {
    for page in 0..AUDIT_COPY_PAGES {
        let from = last.as_ref().map_or(1, |record| record.number);
        let AuditExport { mut records, head, .. } = fetch_audit(site, from, AUDIT_RECORDS).await?;
        let Some(first) = records.first() else { return Ok(()) };
        match &last {
            Some(known) if known.head == first.head => drop(records.remove(0)),
            // The site was restored to another history, or has deleted records that the copy lacks.
            Some(_) => {
                last = None;
                continue;
            }
            None if is_empty && page == 0 => {}
            None => store.trim_audit(site.id(), 0).await?,
        }
        let Some(newest) = records.last().cloned() else { return Ok(()) };
        let added = store.put_audit(site.id(), records).await?;
        limit_size(store, site, added).await?;
        if newest.head == head {
            return Ok(());
        }
        last = Some(newest);
    }
    site.views.refresh_soon();
    Ok(())
}

/// Counts bytes that were added to the copy of the audit, and deletes its oldest records if it may be too large.
pub(crate) async fn limit_size(store: &Store, site: &LiveSite, added: usize) -> Result<(), StoreError> {
    let is_full = {
        let mut room = site.views.audit_room.lock();
        *room = room.saturating_sub(added);
        added > 0 && *room == 0
    };
    if is_full {
        store.trim_audit(site.id(), AUDIT_COPY_BYTES - ANSWER_BYTES).await?;
        *site.views.audit_room.lock() = ANSWER_BYTES;
    }
    Ok(())
}

async fn fetch_manifests(site: &LiveSite) -> Answer<Vec<ManifestView>> {
    request::fetch(site, LinkRequest::get(paths::manifests(&site.id().to_string())), ASK_LONG).await
}

/// Audit records from the site, or from the copy while the site cannot be reached. Readers see their age from the signed
/// checkpoint.
pub(crate) async fn audit(store: &Store, site: &LiveSite, from: u64, limit: u32) -> Answer<AuditExport> {
    or_copy(fetch_audit(site, from, limit).await, store, site, from, limit).await
}

/// The same with the site's archived records, which the relay does not copy.
pub(crate) async fn audit_archive(
    store: &Store,
    site: &LiveSite,
    from: u64,
    limit: u32,
) -> Answer<AuditExport> {
    let question = LinkRequest::get(paths::audit_archive(&site.id().to_string(), from, limit));
    or_copy(request::fetch(site, question, ASK_LONG).await, store, site, from, limit).await
}

async fn or_copy(
    answer: Answer<AuditExport>,
    store: &Store,
    site: &LiveSite,
    from: u64,
    limit: u32,
) -> Answer<AuditExport> {
    match answer {
        Err(problem) if is_unavailable(&problem) => {
            let last = store.last_audit_record(site.id(), u64::MAX).await?.ok_or(problem)?;
            let records = store.audit_page(site.id(), from, limit).await?;
            let charter = String::from_utf8_lossy(site.verified().charter.envelope()).into_owned();
            Ok(AuditExport { v: 1, site: site.id(), charter, records, head: last.head })
        }
        answer => answer,
    }
}

/// Manifests from the site, or from the copy while the site cannot be reached.
pub(crate) async fn manifests(store: &Store, site: &LiveSite) -> Answer<Vec<ManifestView>> {
    match fetch_manifests(site).await {
        Err(problem) if is_unavailable(&problem) => store.manifests(site.id()).await?.ok_or(problem),
        answer => answer,
    }
}
