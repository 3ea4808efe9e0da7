//! The last views that were read of a site. The relay shows them while the site is not connected.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use qb_model::SiteId;
use qb_model::attest::{Attestation, known_log};
use qb_model::trust::TrustEntry;
use qb_portal::view::{AdminView, AlertView, BundleView, ClusterView, Head, IntentView, NodeView, SiteView};
use qb_portal::{Answer, paths};
use serde::de::DeserializeOwned;
use tokio::sync::Notify;

use super::packed::PackedSite;

/// A view of a site that the relay stores.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ViewKind {
    Site,
    Nodes,
    Clusters,
    Admins,
    Bundles,
    Intents,
    Alerts,
    Head,
    Attestation,
}

impl ViewKind {
    pub(crate) const ALL: [Self; 9] = [
        Self::Site,
        Self::Nodes,
        Self::Clusters,
        Self::Admins,
        Self::Bundles,
        Self::Intents,
        Self::Alerts,
        Self::Head,
        Self::Attestation,
    ];

    /// The name under which it is stored.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Site => "site",
            Self::Nodes => "nodes",
            Self::Clusters => "clusters",
            Self::Admins => "admins",
            Self::Bundles => "bundles",
            Self::Intents => "intents",
            Self::Alerts => "alerts",
            Self::Head => "head",
            Self::Attestation => "attestation",
        }
    }

    /// The path of the view in the API.
    pub(crate) fn path(self, site: SiteId) -> String {
        let site = site.to_string();
        match self {
            Self::Site => paths::site(&site),
            Self::Nodes => paths::nodes(&site),
            Self::Clusters => paths::clusters(&site),
            Self::Admins => paths::admins(&site),
            Self::Bundles => paths::bundles(&site),
            Self::Intents => paths::intents(&site),
            Self::Alerts => paths::alerts(&site),
            Self::Head => paths::head(&site),
            Self::Attestation => paths::attestation(&site),
        }
    }

    /// Runs work on a view of this kind. The attestation has the whole trust log, so it takes a thread for blocking work.
    pub(crate) async fn process<T: Send + 'static>(
        self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Answer<T> {
        if self != Self::Attestation {
            return Ok(work());
        }
        qb_portal::compute("Reading the attestation", work).await
    }

    /// Whether the JSON is a valid view of this kind.
    fn is_valid(self, json: &[u8]) -> bool {
        fn is<T: DeserializeOwned>(json: &[u8]) -> bool {
            serde_json::from_slice::<T>(json).is_ok()
        }
        match self {
            Self::Site => is::<SiteView>(json),
            Self::Nodes => is::<Vec<NodeView>>(json),
            Self::Clusters => is::<Vec<ClusterView>>(json),
            Self::Admins => is::<Vec<AdminView>>(json),
            Self::Bundles => is::<Vec<BundleView>>(json),
            Self::Intents => is::<Vec<IntentView>>(json),
            Self::Alerts => is::<Vec<AlertView>>(json),
            Self::Head => is::<Head>(json),
            Self::Attestation => is::<Attestation>(json),
        }
    }
}

/// A request for a view. The site need not send the trust log that the relay has.
pub(crate) struct ViewRequest {
    pub(crate) path: String,
    /// The log that the path names; empty if it names none.
    known: Vec<TrustEntry>,
}

impl ViewRequest {
    pub(crate) async fn new(part: ViewKind, site: Arc<PackedSite>) -> Answer<Self> {
        let prepare = move || {
            let log = if part == ViewKind::Attestation { site.whole_log() } else { Vec::new() };
            let digest = known_log(&log);
            let known = if digest.is_some() { log } else { Vec::new() };
            Self { path: paths::without_log(&part.path(site.trust.site()), digest), known }
        };
        part.process(prepare).await
    }

    /// The whole view from the site's answer. One that cannot be read stays as it is. Call it within
    /// [`ViewKind::process`].
    pub(crate) fn complete(&self, json: Bytes) -> Bytes {
        let whole = || {
            let mut document = serde_json::from_slice::<Attestation>(&json).ok()?;
            document.put_back(&self.known);
            serde_json::to_vec(&document).ok()
        };
        let whole = if self.known.is_empty() { None } else { whole() };
        whole.map_or(json, Bytes::from)
    }
}

/// The last views of a site, with when they were read. The attestation has the whole trust log, so it is here only until the
/// database has it.
#[derive(Default)]
pub(crate) struct StoredViews {
    views: Mutex<BTreeMap<ViewKind, (Bytes, u64)>>,
    refresh: Notify,
    /// Bytes of audit records that may be copied before their total size is checked again, which reads all rows.
    pub(crate) audit_room: Mutex<usize>,
    /// Locked while audit records are requested and copied.
    pub(crate) copying: tokio::sync::Mutex<()>,
}

impl StoredViews {
    /// Takes those views of the database that are newer. Those that this version cannot read are left out.
    pub(crate) fn store_rows(&self, rows: Vec<(String, Vec<u8>, u64)>) {
        for (word, json, at) in rows {
            let is_newer = |part: &ViewKind| self.views.lock().get(part).is_none_or(|(_, held)| *held < at);
            if let Some(part) = ViewKind::ALL.into_iter().find(|part| part.name() == word).filter(is_newer) {
                self.store(part, json.into(), at);
            }
        }
    }

    /// When the view was read that is oldest, apart from the attestation; 0 if one is missing.
    pub(crate) fn oldest(&self) -> u64 {
        let views = self.views.lock();
        let held = ViewKind::ALL.iter().filter(|part| **part != ViewKind::Attestation);
        held.map(|part| views.get(part).map_or(0, |(_, at)| *at)).min().unwrap_or_default()
    }

    /// Stores a view. False if the bytes are not a valid view.
    pub(crate) fn store(&self, part: ViewKind, json: Bytes, at: u64) -> bool {
        let is_held = self.views.lock().get(&part).is_some_and(|(held, _)| *held == json);
        // Parsing may take long, and readers of other views must not wait for it.
        let valid = is_held || part.is_valid(&json);
        if valid {
            self.views.lock().insert(part, (json, at));
        }
        valid
    }

    /// Drops the attestation, unless it was read after the one that the database now has from the time `stored`.
    pub(crate) fn release_attestation(&self, stored: u64) {
        self.views.lock().retain(|part, (_, at)| *part != ViewKind::Attestation || *at > stored);
    }

    /// A view and when it was read.
    pub(crate) fn get<T: DeserializeOwned>(&self, part: ViewKind) -> Option<(T, u64)> {
        let (json, at) = self.views.lock().get(&part).cloned()?;
        Some((serde_json::from_slice(&json).ok()?, at))
    }

    /// When a view was last read; 0 if none was.
    pub(crate) fn newest(&self) -> u64 {
        self.views.lock().values().map(|(_, at)| *at).max().unwrap_or_default()
    }

    /// Reads the views again soon, because the site changed.
    pub(crate) fn refresh_soon(&self) {
        self.refresh.notify_one();
    }

    /// Returns when the views should be read again.
    pub(crate) async fn refresh_requested(&self) {
        self.refresh.notified().await;
    }
}
