//! Loads, starts and removes sites.

use std::sync::Arc;

use anyhow::{Context as _, Result};
use futures::{StreamExt as _, TryStreamExt as _};
use qb_model::{Name, SiteId};
use tracing::Instrument as _;

use crate::limits::{LOADING, LOADING_GROUP};
use crate::link::refresh;
use crate::outbox;
use crate::relay::Relay;
use crate::scope::Scope;
use crate::site::LiveSite;
use crate::site::packed::{PackedSite, State};
use crate::site::trust::VerifiedSite;
use crate::site::views::StoredViews;
use crate::store::{Revision, SiteRow, Snapshot, SnapshotRow, StoreError, ViewRow};
use crate::this_instance::Note;

fn invalid(site: SiteId) -> String {
    format!("site {site} in the database does not verify")
}

/// A site of the database that is ready to be served.
struct Loaded {
    scope: Scope,
    verified: PackedSite,
    views: StoredViews,
    revision: Revision,
}

impl Loaded {
    fn new(org: Name, verified: PackedSite, rows: Vec<ViewRow>, revision: Revision) -> Self {
        let views = StoredViews::default();
        views.store_rows(rows);
        Self { scope: Scope::new(org, verified.trust.site()), verified, views, revision }
    }
}

/// Takes a site from its snapshot; none if its charter does not verify. Blocks.
fn restore(row: SnapshotRow<State>) -> Option<Loaded> {
    let verified = PackedSite::restore(&row.charter, row.state, row.log, row.people)?;
    Some(Loaded::new(row.org, verified, row.views, row.revision))
}

/// Verifies a site from its charter on. Blocks.
fn replay((id, row, views): (SiteId, SiteRow, Vec<ViewRow>)) -> Result<(Loaded, Snapshot)> {
    let mut verified = VerifiedSite::verify(&row.charter, &row.trust).with_context(|| invalid(id))?;
    verified.load_roster(row.roster).with_context(|| invalid(id))?;
    let (verified, snapshot) = PackedSite::with_snapshot(verified);
    Ok((Loaded::new(row.org, verified, views, row.revision), snapshot))
}

impl Relay {
    /// Starts to serve a site: delivers its intents and fleet entries, and reads its views.
    pub(crate) fn start_site(
        self: &Arc<Self>,
        scope: Scope,
        verified: PackedSite,
        views: StoredViews,
    ) -> Arc<LiveSite> {
        let id = scope.site();
        let site = LiveSite::new(
            scope,
            verified,
            (self.public, self.instance.clone()),
            views,
            self.cancel.child_token(),
        );
        self.sites.write().by_id.insert(id, Arc::clone(&site));
        self.index(&site);
        self.tasks.spawn(outbox::run(Arc::clone(self), Arc::clone(&site)));
        self.tasks.spawn(refresh::refresh_views(Arc::clone(self), Arc::clone(&site)));
        self.tasks.spawn(crate::fleet::delivery::run(Arc::clone(self), Arc::clone(&site)));
        site
    }

    /// Makes a site here what it is in the database: starts it, brings it up to date, or ends it.
    pub(crate) async fn load_site(self: &Arc<Self>, id: SiteId) -> Result<()> {
        let _registry = self.registry.lock().await;
        self.load(id).await
    }

    /// Starts the sites of the database that are not served yet, on all cores.
    pub(crate) async fn load_sites(self: &Arc<Self>) -> Result<()> {
        let _registry = self.registry.lock().await;
        let all = self.store.revisions().await?.into_iter().map(|(site, _)| site);
        let new = Vec::from_iter(all.filter(|site| self.site(site).is_none()));
        let groups =
            futures::stream::iter(Vec::from_iter(new.chunks(LOADING_GROUP).map(<[_]>::to_vec))).map(Ok);
        groups.try_for_each_concurrent(LOADING, |group| self.start_stored(group)).await
    }

    async fn load(self: &Arc<Self>, id: SiteId) -> Result<()> {
        let Some(site) = self.site(&id) else { return self.start_stored(vec![id]).await };
        let has = site.verified();
        let mut row = self.store.site(id, (has.trust_length(), has.roster.last())).await?;
        let made = row.as_ref().map(|row| row.revision.made);
        if made.is_none() || site.revision().is_some_and(|own| Some(own.made) != made) {
            // It was removed, and perhaps registered again.
            self.end_site(&site);
            return self.start_stored(vec![id]).await;
        }
        if row.as_ref().is_some_and(|row| row.is_behind) {
            let failed = || format!("cannot repair what the database has lost of site {id}");
            site.repair(&self.store).await.with_context(failed)?;
            row = self.store.site(id, (0, 0)).await?;
        }
        let Some(row) = row else { return Ok(()) };
        let revision = row.revision;
        site.adopt(row).await.with_context(|| invalid(id))?;
        self.index(&site);
        self.finish_loading(&site, revision).await
    }

    /// Starts sites that are not served yet: from their snapshots, or else from their logs. Skips those that the database lacks.
    async fn start_stored(self: &Arc<Self>, mut ids: Vec<SiteId>) -> Result<()> {
        let rows = self.store.snapshots::<State>(ids.clone()).await?;
        let restored =
            tokio::task::spawn_blocking(move || Vec::from_iter(rows.into_iter().filter_map(restore)));
        for site in restored.await? {
            ids.retain(|id| *id != site.scope.site());
            self.start_loaded(site).await?;
        }
        if ids.is_empty() {
            return Ok(());
        }
        let rows = self.store.whole_sites(ids).await?;
        let replayed =
            tokio::task::spawn_blocking(move || rows.into_iter().map(replay).collect::<Result<Vec<_>>>());
        let mut snapshots = Vec::new();
        for (site, snapshot) in replayed.await?? {
            snapshots.push(self.store.put_snapshot(snapshot, site.revision));
            self.start_loaded(site).await?;
        }
        // Together, so that they can share one sync of the disk.
        if let Some(error) = futures::future::join_all(snapshots).await.into_iter().find_map(Result::err) {
            tracing::warn!(%error, "cannot store what was verified of a site; the next start verifies it again");
        }
        Ok(())
    }

    async fn start_loaded(self: &Arc<Self>, loaded: Loaded) -> Result<()> {
        let site = self.start_site(loaded.scope, loaded.verified, loaded.views);
        self.finish_loading(&site, loaded.revision).await
    }

    async fn finish_loading(&self, site: &LiveSite, revision: Revision) -> Result<()> {
        if let Some(instance) = &self.instance {
            site.set_elsewhere(self.store.presence(site.id(), instance.id).await?);
        }
        site.set_revision(revision);
        Ok(())
    }

    /// Stops serving a site that is no longer in the database.
    fn end_site(&self, site: &LiveSite) {
        let id = site.id();
        let mut sites = self.sites.write();
        sites.by_id.remove(&id);
        sites.forget_keys(&id);
        drop(sites);
        site.mark_removed();
        self.packages.forget(id);
    }

    /// Deletes all that the relay has of a site, and ends its links. Its owners can register it again.
    pub(crate) async fn remove_site(self: &Arc<Self>, site: Arc<LiveSite>) -> Result<(), StoreError> {
        let relay = Arc::clone(self);
        let removal = async move {
            let _registry = relay.registry.lock().await;
            if site.is_removed() {
                return Ok(());
            }
            let id = site.id();
            let listing = relay.fleets.matching(|fleet| fleet.log().sites().contains_key(&id));
            relay.store.remove_site(id, listing.iter().map(|fleet| fleet.id).collect()).await?;
            relay.end_site(&site);
            site.tell(Note::Site);
            tracing::info!(site = %id, org = %site.scope().org(), "the site {} was removed", site.name);
            Ok(())
        };
        // In a task of its own, so that database and memory agree even if the client goes away meanwhile.
        self.tasks.spawn(removal.in_current_span()).await.unwrap_or(Err(StoreError::Lost))
    }
}
