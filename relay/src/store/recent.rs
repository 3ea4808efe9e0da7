//! What is known of each outbox without a query. Most sites have no intent on its way, or a single one, which is read
//! half a dozen times before its receipt is back.
//!
//! Only SQLite has this, because there one thread does all writes. That thread notes each after its commit and before its
//! answer, so this is never ahead of the disk, and never behind what a caller was told.

use std::collections::BTreeMap;

use qb_model::{Digest, NodeId, SiteId};

use crate::scope::Scope;

/// Bytes of an envelope that stays in memory. Most have less than 1,000.
pub(super) const ENVELOPE_BYTES: usize = 2_048;

/// An intent that has to be delivered.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Due {
    pub(crate) digest: Digest,
    /// Whether the site reported that it needs more signatures, so that another receipt will follow.
    pub(crate) waits: bool,
    /// The size of its envelope, which grows with each signature.
    pub(crate) bytes: u64,
}

/// An intent in the outbox.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Item {
    pub(crate) digest: Digest,
    pub(crate) envelope: Vec<u8>,
    pub(crate) queued: u64,
    pub(crate) expires: u64,
    /// The gateway that received it last, and when.
    pub(crate) handed: Option<(NodeId, u64)>,
    /// The gateway's answer, which is not signed.
    pub(crate) last_result: Option<String>,
    /// The site's receipt, verified when it came.
    pub(crate) receipt: Option<Vec<u8>>,
}

/// The latest intent of a site whose other intents are all done.
struct Latest {
    scope: Scope,
    /// Its receipt is final, if it has one.
    item: Item,
    /// The number of the audit record that was stored with the receipt.
    record: Option<u64>,
}

/// A site without an entry has no intent that is not done. For one with none in its entry, the database must be asked.
pub(super) struct Recent(BTreeMap<SiteId, Option<Box<Latest>>>);

impl Recent {
    /// `open` are the sites that have an intent that is not done.
    pub(super) fn new(open: impl IntoIterator<Item = SiteId>) -> Self {
        Self(open.into_iter().map(|site| (site, None)).collect())
    }

    fn latest(&self, scope: &Scope) -> Option<&Latest> {
        self.0.get(&scope.site())?.as_deref().filter(|latest| latest.scope == *scope)
    }

    fn latest_mut(&mut self, site: SiteId) -> Option<&mut Latest> {
        self.0.get_mut(&site)?.as_deref_mut()
    }

    /// An intent, if it is the latest.
    pub(super) fn item(&self, scope: &Scope, digest: Digest) -> Option<&Item> {
        self.latest(scope).map(|latest| &latest.item).filter(|item| item.digest == digest)
    }

    /// The intent that is not done, if any; none if that is not known.
    pub(super) fn open(&self, scope: &Scope) -> Option<Option<&Item>> {
        if !self.0.contains_key(&scope.site()) {
            return Some(None);
        }
        self.latest(scope).map(|latest| Some(&latest.item).filter(|item| item.receipt.is_none()))
    }

    /// The intents that have to be delivered; none if that is not known.
    pub(super) fn due(&self, scope: &Scope, now: u64) -> Option<Vec<Due>> {
        let due = |item: &Item| Due { digest: item.digest, waits: false, bytes: item.envelope.len() as u64 };
        Some(Vec::from_iter(self.open(scope)?.filter(|item| item.expires > now).map(due)))
    }

    /// Whether this audit record was stored with the latest receipt.
    pub(super) fn has_record(&self, site: SiteId, number: u64) -> bool {
        matches!(self.0.get(&site), Some(Some(latest)) if latest.record == Some(number))
    }

    /// Notes an intent that was added without a receipt, when all others were done.
    pub(super) fn queued_alone(&mut self, scope: Scope, item: Item) {
        self.0.insert(scope.site(), Some(Box::new(Latest { scope, item, record: None })));
    }

    /// Notes the result of a delivery.
    pub(super) fn handed(
        &mut self,
        scope: &Scope,
        digest: Digest,
        taken: Option<(NodeId, u64)>,
        result: Option<String>,
    ) {
        let is_it = |latest: &&mut Latest| latest.scope == *scope && latest.item.digest == digest;
        if let Some(Latest { item, .. }) = self.latest_mut(scope.site()).filter(is_it) {
            (item.handed, item.last_result) = (taken.or(item.handed), result);
        }
    }

    /// Notes a final receipt, the time at which its intent expires at the latest, and the record that was stored with it.
    pub(super) fn done(
        &mut self,
        site: SiteId,
        digest: Digest,
        (receipt, expires): (Vec<u8>, u64),
        record: Option<u64>,
    ) {
        if let Some(latest) = self.latest_mut(site).filter(|latest| latest.item.digest == digest) {
            latest.item.expires = latest.item.expires.min(expires);
            (latest.item.receipt, latest.record) = (Some(receipt), record);
        }
    }

    /// Notes any other change of a site's outbox. The database is asked until an intent is alone again.
    pub(super) fn forget(&mut self, site: SiteId) {
        self.0.insert(site, None);
    }

    /// Notes that the intents of a site may have moved to another org.
    pub(super) fn forget_latest(&mut self, site: SiteId) {
        self.0.entry(site).and_modify(|latest| *latest = None);
    }

    /// Notes that a site was deleted.
    pub(super) fn remove(&mut self, site: SiteId) {
        self.0.remove(&site);
    }

    /// Notes that audit records of a site may have been deleted.
    pub(super) fn forget_record(&mut self, site: SiteId) {
        self.latest_mut(site).into_iter().for_each(|latest| latest.record = None);
    }

    /// Notes that the intents that expired before a time may have been deleted.
    pub(super) fn forget_expired(&mut self, before: u64) {
        self.0.values_mut().for_each(|entry| drop(entry.take_if(|latest| latest.item.expires < before)));
    }
}

#[cfg(test)]
mod tests {
    use qb_model::{Millis, PublicKey};
    use qb_portal::view::AuditView;

    use super::super::{NewItem, NewReceipt, NewRecord, NewSite, Store};
    use super::*;

    const SITE: SiteId = SiteId(Digest([9; 32]));

    async fn registered(dir: &tempfile::TempDir) -> (Store, Scope) {
        let (store, scope) = (Store::open(dir.path()).unwrap(), Scope::new("acme".parse().unwrap(), SITE));
        let (org, signers) = (scope.org().clone(), vec![PublicKey([1; 32])]);
        let site = NewSite {
            id: SITE,
            org,
            charter: vec![1],
            registration: vec![1],
            trust: vec![],
            snapshot: None,
            signers,
            now: 1,
        };
        assert!(store.register(site).await.unwrap());
        (store, scope)
    }

    fn receipt(number: u8, is_final: bool, record: Option<NewRecord>) -> NewReceipt {
        NewReceipt { digest: Digest([number; 32]), signed: vec![number], is_final, record }
    }

    #[tokio::test]
    async fn memory_answers_like_the_database_after_every_write() {
        // A letter is a write, and the digit after it names the intent.
        for steps in [
            "q1 h1 f1 q2 h2 f2 f2",
            "q1 q1 q2 f1 f2 q3",
            "f1 q1 p2 q2",
            "q1 p1 a1 h1 f1",
            "q1 f2 e1 c1 q2 f2 e2",
            "q1 f1 d0 q2 d0",
        ] {
            let dir = tempfile::tempdir().unwrap();
            let (store, scope) = registered(&dir).await;
            for step in steps.split(' ').map(str::as_bytes) {
                let (number, label) = (step[1], "01ARZ3NDEKTSV4RRFFQ69G5FAV".parse().unwrap());
                let digest = Digest([number; 32]);
                match step[0] {
                    b'q' => {
                        let new = NewItem { digest, label, envelope: vec![number], queued: 10, expires: 100 };
                        assert!(store.queue(&scope, new, 8).await.unwrap().is_some());
                    }
                    b'h' => store
                        .handed(&scope, digest, Some((NodeId([2; 32]), 11)), Some("taken".into()))
                        .await
                        .unwrap(),
                    b'f' | b'p' => {
                        store
                            .put_receipt(SITE, receipt(number, step[0] == b'f', None), (12, 8))
                            .await
                            .unwrap();
                    }
                    b'a' => store.approve(&scope, digest, vec![number; 2]).await.unwrap(),
                    b'e' => store.expire(&scope, digest, 13).await.unwrap(),
                    b'c' => store.close(&scope, digest).await.unwrap(),
                    _ => store.forget_intents(101).await.unwrap(),
                }
                let plain = Store::open(dir.path()).unwrap();
                plain.0.recent.as_ref().unwrap().lock().forget(SITE);
                for now in [20, 100] {
                    assert_eq!(
                        store.due(&scope, now).await.unwrap(),
                        plain.due(&scope, now).await.unwrap(),
                        "{steps}"
                    );
                    assert_eq!(
                        store.overdue(&scope, now, 8).await.unwrap(),
                        plain.overdue(&scope, now, 8).await.unwrap(),
                        "{steps}"
                    );
                }
                for digest in b"123".map(|number| Digest([number; 32])) {
                    assert_eq!(
                        store.item(&scope, digest).await.unwrap(),
                        plain.item(&scope, digest).await.unwrap(),
                        "{steps}"
                    );
                }
            }
        }
    }

    #[tokio::test]
    async fn the_record_of_a_receipt_is_copied_only_if_it_continues_the_copy() {
        let dir = tempfile::tempdir().unwrap();
        let (store, _) = registered(&dir).await;
        let view = |number: u8| AuditView {
            number: number.into(),
            index: number.into(),
            at: Millis(1),
            by: String::new(),
            sentence: String::new(),
            outcome: String::new(),
            digest: Digest([0; 32]),
            head: Digest([number; 32]),
            record: String::new(),
        };
        store.put_audit(SITE, vec![view(1)]).await.unwrap();
        // After a gap, of another history, the next, and the next again.
        for (intent, number, previous, last) in [(1, 3_u8, 1, 1_u8), (2, 2, 7, 1), (3, 2, 1, 2), (4, 3, 2, 3)]
        {
            let json = serde_json::to_vec(&view(number)).unwrap();
            let record = NewRecord { number: number.into(), previous: Digest([previous; 32]), json };
            store.put_receipt(SITE, receipt(intent, true, Some(record)), (12, 8)).await.unwrap();
            assert_eq!(store.last_audit_record(SITE, u64::MAX).await.unwrap(), Some(view(last)));
        }

        // A signed state replaces the oldest records.
        let label = crate::store::StateLabel { at: 5, voters: Digest([6; 32]) };
        store.put_signed_state(SITE, (vec![0, 255], label), 2).await.unwrap();
        assert_eq!(store.audit_page(SITE, 1, 9).await.unwrap(), [view(2), view(3)]);
        assert_eq!(store.signed_state(SITE).await.unwrap(), Some(vec![0, 255]));
        assert_eq!(store.state_label(SITE).await.unwrap(), Some(label));
    }
}
